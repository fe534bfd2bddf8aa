//! `beanpole cluster recovery-key`.

use serde_json::json;

use crate::commands::connection::{ConnectionArguments, Purpose, block_on};
use crate::commands::exit::{Step, print, setup_failed};
use beanpole_protocol::admin::{AccessReply, AccessRequest, Reply, Request};
use beanpole_setup::SetupError;

pub(super) fn run(connection: &ConnectionArguments) -> Step {
    let member = connection.target_for(Purpose::Vouch)?.member();
    let key = match block_on(member.ask(&Request::Access(AccessRequest::RecoveryKey))) {
        Ok(Reply::Access(AccessReply::RecoveryKey { key })) => key.0,
        Ok(reply) => return Err(setup_failed(SetupError::of_reply(reply))),
        Err(error) => return Err(setup_failed(error.into())),
    };
    let text = if connection.json { json!({"recovery_key": key}).to_string() } else { key };
    print(&format!("{text}\n"));
    Ok(())
}
