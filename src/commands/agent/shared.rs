//! Sets up the shared agent of a member's host. It is an ordinary agent, whose state directory also has its line.

use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::commands::connection::block_on;
use crate::commands::exit::say_now;
use crate::commands::member::known_address;
use beanpole_config::{
    DeclaredSharedAgent, PORT_DEFAULT, SharedAgent, read_shared_agent, shell_word,
};
use beanpole_setup::{
    DeclaredAccess, Layout, MemberAddress, Profile, Service, SetupError, admit_shared_agent,
    clear_state, read_state, state_dir, write_state,
};

/// The files beside the profile: the line, and for a declared agent, its peers and its secret.
const LINE: &str = "shared";
const PEERS: &str = "declared-peers";
const SECRET: &str = "declared-secret";

const UNIT_DIR: &str = "/etc/beanpole";
const UNIT_OPTIONS: &str = "agent.env";

/// A declaration counts when two reads agree, because a file that is being written can be valid without its last lines.
const READ_PAUSE: Duration = Duration::from_millis(500);
const READS_MAX: u32 = 120;

/// The agent's state directory, and who runs its process.
pub(in crate::commands) struct SharedHost {
    pub(super) dir: PathBuf,
    pub(super) is_service: bool,
}

impl SharedHost {
    /// The place for this agent of a member, if it can run there.
    pub(in crate::commands) fn beside(
        (layout, address): (&Layout, &MemberAddress),
        agent: &SharedAgent,
    ) -> Result<Self, SetupError> {
        agent.check_beside(address).map_err(SetupError::Invalid)?;
        require_own_address(agent)?;
        let is_service = layout.is_service;
        let dir = if is_service { Some(Service::AGENT.dir()) } else { state_dir("agent") };
        let homeless = "there is no home directory for the shared agent: set XDG_STATE_HOME";
        let host = Self { dir: dir.ok_or(SetupError::Invalid(homeless.to_owned()))?, is_service };
        host.require_no_other_agent().map(|()| host)
    }

    /// Like [`Self::start_created`], for the member of this host.
    pub(super) fn start_on_member(agent: &SharedAgent) -> Result<(), SetupError> {
        let layout = Layout::of_member(None, None, false)?;
        let Some(address) = Layout::address_of(&layout.data_dir) else {
            return Err(SetupError::Invalid(format!(
                "{} has no member: run this on a member's host, with sudo or as its user. For another data directory, \
                 set BEANPOLE_DATA_DIR",
                layout.data_dir.display()
            )));
        };
        let address = MemberAddress::of_peer(&address, PORT_DEFAULT)?;
        Self::beside((&layout, &address), agent)?.start_created((&layout, &address), agent)
    }

    /// Lets the running member invite the agent, and starts that.
    pub(in crate::commands) fn start_created(
        &self,
        member: (&Layout, &MemberAddress),
        agent: &SharedAgent,
    ) -> Result<(), SetupError> {
        if self.dir.join(PEERS).exists() {
            let why = "the declaration manages this host's shared agent: change shared_agent there";
            return Err(SetupError::Refused(why.to_owned()));
        }
        // First, so that a repetition does not take the profile for another agent's.
        if self.saved().ok().flatten().is_none() {
            write_state(&self.dir, LINE, &agent.to_string())?;
        }
        let lost = block_on(admit_shared_agent(member, &agent.allow, &self.dir))?;
        if !lost.is_empty() {
            say_now(&format!(
                "Removed the permissions that the line does not have: {}",
                lost.join(" ")
            ));
        }
        let has_moved = self.save(agent)?;
        if self.is_service && (has_moved || !Service::AGENT.is_active()) {
            self.start_unit()?;
        }
        let (name, listen, networks) =
            (member.1.shared_agent_name(), &agent.listen, agent.networks());
        let runner = match self.is_service {
            true => "It runs as the systemd unit beanpole-agent.".to_owned(),
            false => format!(
                "Let your supervisor start or restart it: `beanpole agent --state-dir {}`",
                shell_word(&self.dir)
            ),
        };
        say_now(&format!("The shared agent {name} serves {networks} at {listen}. {runner}"));
        Ok(())
    }

    /// Makes the unit follow a declaration. It reads that again at the end, because systemd reports no change meanwhile.
    /// A host whose `address` is no longer among the peers has no shared agent.
    pub(super) fn follow(
        &self,
        declaration: &Path,
        address: Option<&str>,
    ) -> Result<(), SetupError> {
        let own = known_address(address)
            .map(|it| MemberAddress::of_peer(&it, PORT_DEFAULT))
            .transpose()?;
        let is_listed = |it: &DeclaredSharedAgent| {
            own.as_ref().is_none_or(|own| it.peers.contains(&own.member()))
        };
        let (mut last, mut applied) = (None, None);
        for _ in 0..READS_MAX {
            let read =
                read_shared_agent(declaration).map_err(SetupError::Invalid)?.filter(is_listed);
            if applied.as_ref() == Some(&read) {
                return Ok(());
            }
            if last.replace(read.clone()).as_ref() == Some(&read) {
                self.apply(read.as_ref())?;
                applied = Some(read);
            } else {
                std::thread::sleep(READ_PAUSE);
            }
        }
        Err(SetupError::Refused(format!("{} keeps changing", declaration.display())))
    }

    /// Saves what an agent needs of a declaration, whose other secrets it must not have. Returns whether the agent
    /// has to be restarted: its port is new, or it has a token from before the cluster was declared.
    pub(super) fn declare(&self, declared: &DeclaredSharedAgent) -> Result<bool, SetupError> {
        self.require_no_other_agent()?;
        require_own_address(&declared.agent)?;
        let was_declared = self.dir.join(PEERS).exists();
        write_state(&self.dir, PEERS, &declared.peers.join("\n"))?;
        write_state(&self.dir, SECRET, &declared.secret)?;
        Ok(self.save(&declared.agent)? || !was_declared)
    }

    /// The line of the shared agent in this directory, if it has one.
    pub(super) fn saved(&self) -> Result<Option<SharedAgent>, SetupError> {
        let invalid =
            |why| SetupError::Invalid(format!("{}: {why}", self.dir.join(LINE).display()));
        read_state(&self.dir, LINE)?
            .map(|line| SharedAgent::read(&line).map_err(invalid))
            .transpose()
    }

    /// How the agent in this directory joins, if a declaration has set it up.
    pub(super) fn declared_access(&self) -> Result<Option<DeclaredAccess>, SetupError> {
        let Some(peers) = read_state(&self.dir, PEERS)? else { return Ok(None) };
        let peers = peers.lines().map(str::to_owned).collect();
        DeclaredAccess::new(peers, self.dir.join(SECRET)).map(Some)
    }

    /// The networks of a shared agent must not get the permissions of another token.
    pub(super) fn require_no_shared_agent(&self) -> Result<(), SetupError> {
        if !self.dir.join(LINE).exists() {
            return Ok(());
        }
        Err(SetupError::Refused(format!(
            "this host has a shared agent, which needs no invitation. To repair it, use --shared. To replace it with a \
             local agent, stop it, and delete the files in {}/",
            self.dir.display()
        )))
    }

    fn start_unit(&self) -> Result<(), SetupError> {
        Service::AGENT.start(&self.dir).map(|()| warn_of_enabled_servers())
    }

    /// A unit that is merely stopped stays so, because an operator may have moved a floating address away.
    fn apply(&self, declared: Option<&DeclaredSharedAgent>) -> Result<(), SetupError> {
        match declared {
            Some(declared) if self.declare(declared)? || !Service::AGENT.is_enabled() => {
                self.start_unit()
            }
            None if self.dir.join(PEERS).exists() => {
                Service::AGENT.disable()?;
                clear_state(&self.dir)
            }
            _ => Ok(()),
        }
    }

    /// Returns whether the agent has to be restarted for it.
    fn save(&self, agent: &SharedAgent) -> Result<bool, SetupError> {
        let before = self.saved().ok().flatten();
        write_state(&self.dir, LINE, &agent.to_string())?;
        Ok(!before.is_some_and(|it| it.has_port_of(agent)))
    }

    /// That agent's applications would lose their address and their permissions.
    fn require_no_other_agent(&self) -> Result<(), SetupError> {
        if self.is_service && unit_has_own_target()? {
            return Err(SetupError::Refused(format!(
                "{UNIT_DIR}/{UNIT_OPTIONS} describes another agent than the shared one: remove its address and its members there"
            )));
        }
        let has_agent =
            Profile::exists(&self.dir) || self.is_service && Service::AGENT.is_enabled();
        if !has_agent || self.dir.join(LINE).exists() {
            return Ok(());
        }
        let step = if self.is_service {
            "run `systemctl disable --now beanpole-agent`"
        } else {
            "stop it"
        };
        Err(SetupError::Refused(format!(
            "this host already has an agent, which the shared agent would replace. To allow that, {step}, and delete the \
             files in {}/",
            self.dir.display()
        )))
    }
}

pub(super) fn warn_of_enabled_servers() {
    if let Some(units) = Service::stopped_but_enabled_servers() {
        say_now(&format!(
            "warning: another queue server is stopped, but can take the agent's port at the next boot. Run \
             `systemctl disable {units}`"
        ));
    }
}

/// Without this check, a working agent would be restarted for an address that it cannot bind.
fn require_own_address(agent: &SharedAgent) -> Result<(), SetupError> {
    let Ok(address) = agent.listen.parse::<SocketAddr>() else { return Ok(()) };
    UdpSocket::bind((address.ip(), 0)).map(drop).map_err(|error| {
        SetupError::Invalid(format!(
            "the shared agent cannot listen on {address}: {error}. For a floating address, listen on 0.0.0.0"
        ))
    })
}

/// Whether the unit's options would override the line.
fn unit_has_own_target() -> Result<bool, SetupError> {
    let text = read_state(UNIT_DIR.as_ref(), UNIT_OPTIONS)?.unwrap_or_default();
    let mut lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
    Ok(lines.any(|line| {
        ["MEMBERS=", "--members", "--peers", "--listen"].iter().any(|it| line.contains(it))
    }))
}
