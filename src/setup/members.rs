//! `cluster create`, `cluster invite`, `join` and `login`.

use std::io::Write;
use std::path::PathBuf;

use serde_json::json;

use crate::commands::connection::{Target, block_on};
use crate::commands::line::Shared;
use crate::commands::setup::{CreateArguments, InviteArguments, JoinArguments, MemberArguments};
use beanpole_config::shell_word;
use beanpole_protocol::format_seconds;
use beanpole_setup::{
    JoinToken, Layout, MemberAddress, NewInvitation, Profile, Role, SetupError,
    is_running_as_member,
};

/// The invitation that `create` prints is for the other two members of three, within an hour.
const FIRST_USES: u32 = 2;
const FIRST_SECONDS: u32 = 3600;

const ADMIN_PERMISSIONS: [&str; 5] = ["admin", "put=*", "work=*", "look=*", "manage=*"];

/// A member whose files are written.
pub(crate) struct Prepared {
    /// The configuration of a server that this process has to run; `None` if another process does.
    pub(crate) foreground: Option<PathBuf>,
    /// Waits for the server, and makes it a voter.
    pub(crate) settle: Box<dyn FnOnce() -> Result<(), SetupError> + Send>,
}

pub(crate) fn create(arguments: &CreateArguments, shared: Shared) -> Result<Prepared, SetupError> {
    let (layout, address) = place(&arguments.member, shared.config, shared.data_dir)?;
    let must_start = must_start(&layout)?;
    beanpole_setup::prepare_first(&layout, &address, arguments.certificate_life)?;
    start(layout, must_start, move |layout| {
        let invitation = NewInvitation::new(Role::Member, None, FIRST_SECONDS, FIRST_USES);
        let token = block_on(beanpole_setup::found(layout, &invitation))?;
        say(&format!(
            "The cluster is running, with the configuration {}.",
            layout.config.display()
        ));
        announce(&token, Role::Member, (FIRST_SECONDS, FIRST_USES), shared.json);
        Ok(())
    })
}

pub(crate) fn join(arguments: JoinArguments) -> Result<Prepared, SetupError> {
    let token = JoinToken::read(&arguments.token, Role::Member)?;
    let (layout, address) = place(&arguments.member, arguments.config, arguments.data_dir)?;
    let must_start = must_start(&layout)?;
    block_on(beanpole_setup::prepare_joining(&layout, &address, &token))?;
    start(layout, must_start, move |layout| {
        let id =
            block_on(beanpole_setup::join(layout, (&address, &token), arguments.replace, say))?;
        let config = layout.config.display().to_string();
        print(&match arguments.json {
            true => json!({"config": config, "member": id}).to_string(),
            false => format!("This host is member {id}, with the configuration {config}."),
        });
        Ok(())
    })
}

fn place(
    arguments: &MemberArguments,
    config: Option<PathBuf>,
    data_dir: Option<PathBuf>,
) -> Result<(Layout, MemberAddress), SetupError> {
    let address = MemberAddress::new(&arguments.address, arguments.port)?;
    Ok((Layout::choose(config, data_dir, arguments.foreground)?, address))
}

/// False if an earlier attempt has started the server.
fn must_start(layout: &Layout) -> Result<bool, SetupError> {
    match block_on(is_running_as_member(layout)) {
        Some(false) if !layout.is_service => Err(SetupError::Refused(format!(
            "a server is running in {}: stop it, and repeat this command",
            layout.data_dir.display()
        ))),
        is_member => Ok(is_member != Some(true)),
    }
}

fn start(
    layout: Layout,
    must_start: bool,
    settle: impl FnOnce(&Layout) -> Result<(), SetupError> + Send + 'static,
) -> Result<Prepared, SetupError> {
    match layout.is_service {
        true if must_start => layout.start_service()?,
        // The certificate was written again, by root.
        true => layout.hand_over()?,
        false => {}
    }
    let foreground = (must_start && !layout.is_service).then(|| layout.config.clone());
    Ok(Prepared { foreground, settle: Box::new(move || settle(&layout)) })
}

pub(crate) fn invite(
    arguments: InviteArguments,
    target: &Target,
    is_json: bool,
) -> Result<(), SetupError> {
    let InviteArguments { agent, allow, admin, expires, uses } = arguments;
    if allow.iter().any(|permission| permission.eq_ignore_ascii_case("admin")) {
        return Err(SetupError::Invalid(
            "an agent cannot have the permission admin: use --admin NAME".to_owned(),
        ));
    }
    let (role, client) = match (agent, admin) {
        (Some(name), _) => (Role::Agent, Some((name, allow))),
        (None, Some(name)) => {
            (Role::Admin, Some((name, ADMIN_PERMISSIONS.map(str::to_owned).to_vec())))
        }
        (None, None) => (Role::Member, None),
    };
    let invitation = NewInvitation::new(role, client, expires, uses);
    let token = invitation.token(block_on(target.member().ask(&invitation.request()))?)?;
    announce(&token, role, (expires, uses), is_json);
    Ok(())
}

/// Prints the command for the invited hosts. Only that goes to stdout, so that it can be saved as a token file.
fn announce(token: &JoinToken, role: Role, (seconds, uses): (u32, u32), is_json: bool) {
    let address = if role == Role::Member { " --address HOST" } else { "" };
    let command = format!("{} {}{address}", role.command(), shell_word(token.reveal().as_ref()));
    if is_json {
        let (name, token) = (token.name(), token.reveal());
        return print(&json!({"name": name, "token": token, "command": command, "seconds": seconds, "uses": uses}).to_string());
    }
    let hosts =
        if uses == 1 { "the new host".to_owned() } else { format!("up to {uses} new hosts") };
    let own = if role == Role::Member { ", with its own name or IP address as HOST" } else { "" };
    say(&format!(
        "Run this on {hosts} within {}{own}. Keep the token secret.",
        format_seconds(seconds)
    ));
    print(&command);
}

pub(crate) fn login(token: &str, dir: PathBuf, is_json: bool) -> Result<(), SetupError> {
    let profile = block_on(Profile::join(dir.clone(), &JoinToken::read(token, Role::Admin)?))?;
    let (name, dir) = (profile.credentials.name(), dir.display().to_string());
    print(&match is_json {
        true => json!({"name": name, "profile": dir}).to_string(),
        false => format!("Logged in as {name}. The profile is in {dir}."),
    });
    Ok(())
}

/// Errors are ignored, because the reader may have closed the stream.
fn print(line: &str) {
    drop(writeln!(std::io::stdout(), "{line}"));
}

fn say(line: &str) {
    drop(writeln!(std::io::stderr(), "{line}"));
}
