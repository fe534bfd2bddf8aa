//! `agent --join`, and later starts of such an agent.

use std::path::PathBuf;

use crate::commands::AgentArguments;
use crate::commands::connection::block_on;
use crate::commands::setup::AgentEnrolment;
use beanpole_setup::{JoinToken, Profile, Role, Service, SetupError, state_dir};

/// Who runs the agent.
pub(crate) enum Start {
    /// This process, with a profile or with the flags of a manual set-up.
    Here(Option<Profile>),
    /// The systemd unit, which has been started.
    Service,
}

pub(crate) fn prepare(
    agent: &AgentArguments,
    enrolment: AgentEnrolment,
) -> Result<Start, SetupError> {
    if !agent.members.is_empty() {
        return Ok(Start::Here(None));
    }
    // The unit would not get these flags.
    let has_flags = agent.listen != "127.0.0.1:11300"
        || agent.metrics.is_some()
        || agent.lease != 10
        || agent.verbose;
    // systemd sets the variable for the unit's own process.
    let named =
        enrolment.state_dir.or_else(|| std::env::var_os("STATE_DIRECTORY").map(PathBuf::from));
    let is_service = enrolment.join.is_some()
        && named.is_none()
        && !enrolment.foreground
        && Service::AGENT.is_available();
    if is_service && has_flags {
        let why = "the systemd unit takes its options from /etc/beanpole/agent.env: set OPTIONS there, or pass --foreground";
        return Err(SetupError::Invalid(why.to_owned()));
    }
    let dir =
        named.or_else(|| if is_service { Some(Service::AGENT.dir()) } else { state_dir("agent") });
    let missing = || {
        SetupError::Invalid(
            "no cluster specified: pass --join TOKEN or --members HOST:PORT,..".to_owned(),
        )
    };
    let Some(token) = enrolment.join else {
        let dir = dir.filter(|dir| Profile::exists(dir)).ok_or_else(missing)?;
        return Ok(Start::Here(Some(Profile::open(dir)?)));
    };
    let dir = dir.ok_or_else(|| {
        SetupError::Invalid("there is no home directory: pass --state-dir DIR".to_owned())
    })?;
    let profile = block_on(Profile::join(dir.clone(), &JoinToken::read(&token, Role::Agent)?))?;
    match is_service {
        true => Service::AGENT.start(&dir).map(|()| Start::Service),
        false => Ok(Start::Here(Some(profile))),
    }
}
