//! What `cluster create` and `join` share: they write the files of a member, and start its server.

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use clap::Args;
use serde_json::Value;

use super::agent::SharedHost;
use super::announcement::announce;
use super::connection::block_on;
use super::exit::{Step, end, keep_files_private, print, say_now, setup_failed, setup_status};
use super::image::is_in_image;
use super::server;
use super::without_root::confirm_member;
use beanpole_config::{MemberFlags, PORT_DEFAULT, SharedAgent, check_new_member};
use beanpole_planted::Bug;
use beanpole_setup::{
    HostLock, Layout, MemberAddress, NewInvitation, Role, Service, SetupError, establish,
    has_peers, recovery_key,
};
use beanpole_system::stderr;

/// The first invitation of a cluster is for the other two members of three, within an hour.
const FIRST_USES: u32 = 2;
const FIRST_SECONDS: u32 = 3600;

#[derive(Debug, Args)]
pub(super) struct MemberArguments {
    /// The DNS name or IP address by which other hosts reach this one
    #[arg(long, value_name = "HOST")]
    address: String,

    /// The base port: TLS clients use the next one, metrics the 80th after it, and members the 90th (default: 11300, or
    /// this host's previous one for `join --replace`)
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,

    /// Run the server in this process, even if the systemd unit is installed
    #[arg(long)]
    foreground: bool,

    /// Also run an agent here for plain clients on other hosts, as in '0.0.0.0:11300 from=10.0.0.0/24 put=* work=* look=*'
    #[arg(long, value_name = "'ADDRESS from=NETWORK,.. PERMISSION..'", value_parser = SharedAgent::read)]
    pub(super) shared_agent: Option<SharedAgent>,

    #[command(flatten)]
    pub(super) flags: MemberFlags,
}

/// A member whose files are written.
pub(super) struct Prepared {
    /// The files of a server that this process has to run; `None` if another process does.
    foreground: Option<Layout>,
    /// Waits for the server, and makes it a voter.
    finish: Box<dyn FnOnce() -> Result<(), SetupError> + Send>,
}

impl MemberArguments {
    /// Locks the member's files, and returns its address. With `keeps_port`, the configured port is the default.
    pub(super) fn place(
        &self,
        config: Option<PathBuf>,
        data_dir: Option<PathBuf>,
        keeps_port: bool,
    ) -> Result<(HostLock, MemberAddress), SetupError> {
        let layout = Layout::choose(config, data_dir, self.foreground)?;
        let port = self.port.or(layout.base_port().filter(|_| keeps_port));
        let address = MemberAddress::new(&self.address, port.unwrap_or(PORT_DEFAULT))?;
        self.check(&layout)?;
        confirm_member(&layout, self.foreground)?;
        if let Some(agent) = &self.shared_agent {
            SharedHost::beside((&layout, &address), agent)?;
        }
        if !layout.is_service && !self.foreground && Service::MEMBER.is_available() {
            say_now(
                "warning: with these paths, the unit beanpole is not used, and the server ends with this command. For \
                 the unit, set data_dir in /etc/beanpole/config.toml instead: see Files in docs/reference/settings.md.",
            );
        }
        Ok((HostLock::take(&layout)?, address))
    }

    /// Refuses settings with which the server would not start. Returns the configured lifetime of certificates, seconds.
    pub(super) fn check(&self, layout: &Layout) -> Result<u32, SetupError> {
        check_new_member(&layout.config, &self.flags)
            .map_err(|error| SetupError::Invalid(error.to_string()))
    }
}

impl Prepared {
    /// Completes the set-up of the member, beside its server if that runs in this process.
    pub(super) fn run(self, bug: Option<Bug>) -> Step {
        let Self { foreground, finish } = self;
        let Some(layout) = foreground else {
            return finish().map_err(setup_failed);
        };
        let is_member = layout.has_data();
        let Layout { config, data_dir, .. } = layout;
        std::thread::spawn(move || match finish() {
            Ok(()) => {}
            // The others may need this member for their quorum.
            Err(error) if is_member => {
                say_now(&format!("warning: {error}. The server keeps running."))
            }
            Err(error) => {
                // This thread cannot return the status.
                let _ = end(setup_status(&error), &error);
                stderr::finish();
                // Like a crash, this loses nothing.
                std::process::exit(setup_status(&error).into());
            }
        });
        // As the unit does. On a volume, the data directory itself may be open to others.
        keep_files_private();
        // BEANPOLE_DATA_DIR would override the file.
        server::run(vec!["--config".into(), config.into(), "-b".into(), data_dir.into()], bug)
    }
}

/// Adds settings to the configuration file, which a running server does not read again.
pub(super) fn configure(
    host: &HostLock,
    flags: &MemberFlags,
    must_start: bool,
) -> Result<(), SetupError> {
    host.configure(flags.values())?;
    if !must_start && !flags.values().is_empty() {
        say_now("The server is already running: changed settings apply from its next start.");
    }
    Ok(())
}

/// Starts the shared agent, if one was asked for. The member must be serving.
pub(super) fn share(
    agent: Option<SharedAgent>,
    layout: &Layout,
    address: &MemberAddress,
) -> Result<(), SetupError> {
    let Some(agent) = agent else { return Ok(()) };
    SharedHost::beside((layout, address), &agent)?.start_created((layout, address), &agent)
}

/// Starts the systemd unit, if the member has one. `finish` gets the lock once the server runs.
pub(super) fn start(
    host: HostLock,
    must_start: bool,
    finish: impl FnOnce(HostLock, &Layout) -> Result<(), SetupError> + Send + 'static,
) -> Result<Prepared, SetupError> {
    let layout = host.layout().clone();
    match layout.is_service {
        true if must_start => layout.start_service()?,
        // Root may have written some.
        true => layout.hand_over()?,
        false => {}
    }
    let foreground = (must_start && !layout.is_service).then(|| layout.clone());
    Ok(Prepared {
        foreground,
        finish: Box::new(move || {
            block_on(host.wait_for_server());
            finish(host, &layout)
        }),
    })
}

/// Waits for the first member of a cluster, and prints the recovery key and the command for the other members. With
/// `json`, they are added to that object. A command that `is_start` of the server prints them only until another
/// member has joined, because a supervisor repeats it. Without a unit, its output is the server's log, so it
/// prints them only to a terminal.
pub(super) fn invite_members(
    layout: &Layout,
    is_start: bool,
    mut json: Option<Value>,
) -> Result<(), SetupError> {
    // Programs rely on the token in the JSON.
    if is_start && json.is_none() && block_on(has_peers(layout))? {
        say_now(
            "This member's cluster already exists. `beanpole cluster invite` adds members to it.",
        );
        return Ok(());
    }
    if layout.is_rotating() {
        block_on(establish(layout))?;
        let text = "The cluster is running, but a key rotation is unfinished. Run `beanpole cluster rotate`, which \
                    prints the recovery key, and then `beanpole cluster invite` for each other member.";
        conclude(text, json);
        return Ok(());
    }
    // A container engine logs the terminal too.
    let may_be_logged = is_in_image() || !io::stdout().is_terminal() || !io::stderr().is_terminal();
    if is_start && !layout.is_service && json.is_none() && may_be_logged {
        block_on(establish(layout))?;
        say_now(&format!(
            "The cluster is running, with the configuration {}.\nRun `beanpole cluster recovery-key`, and store that key \
             apart from the cluster and its backups. Run `beanpole cluster invite` for each other member. This output \
             may be logged, so it has no secrets.",
            layout.config.display()
        ));
        return Ok(());
    }
    let invitation = NewInvitation::new(Role::Member, None, FIRST_SECONDS, FIRST_USES);
    let token = block_on(beanpole_setup::found(layout, &invitation))?;
    say_now(&format!(
        "The cluster is running, with the configuration {}.",
        layout.config.display()
    ));
    if let Some(key) = block_on(recovery_key(layout))? {
        match &mut json {
            Some(json) => json["recovery_key"] = key.into(),
            None => say_now(&format!(
                "Store this recovery key apart from the cluster and its backups. Without it, you must invite all \
                 hosts again after a restore:\n{key}"
            )),
        }
    }
    announce(&token, (FIRST_SECONDS, Some(FIRST_USES)), json);
    Ok(())
}

/// Prints a result that has no invitation.
pub(super) fn conclude(text: &str, json: Option<Value>) {
    say_now(text);
    if let Some(json) = json {
        print(&format!("{json}\n"));
    }
}

/// For a first member, whose address no leader checks. It is only a warning, because that may belong to a NAT gateway.
pub(super) fn warn_of_foreign(address: &MemberAddress, layout: &Layout) {
    if !address.is_local() {
        say_now(&format!(
            "warning: {} is not an address of this host, so other hosts may be unable to join. If you have mistyped it, \
             stop the server, delete `address` from {}, and run `cluster create` with the right one, and the \
             same paths and port",
            address.member(),
            layout.config.display()
        ));
    }
}
