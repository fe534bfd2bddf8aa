//! `beanpole cluster rotate`.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use clap::Args;
use serde_json::json;

use crate::commands::connection::{ConnectionArguments, block_on};
use crate::commands::exit::{Step, failed, print, request_failed, say_now};
use beanpole_admin::RequestError;
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, Reply, Request, RotationReply, RotationRequest, RotationStatus,
    RotationStep,
};
use beanpole_protocol::parse_seconds;
use beanpole_setup::Profile;

/// How often a request is tried, and the pause in between. That outlasts a failover or the restart of a member.
const ATTEMPTS_MAX: u32 = 20;
const PAUSE: Duration = Duration::from_millis(500);

/// The most requests to advance. An undisturbed rotation needs three, and one for each member.
const STEPS_MAX: u32 = 50;

/// The time for a fleet to reconnect to one member, before the next one closes its connections. Agents that another
/// member serves redial at about 125 per second.
const RECONNECT_PER_AGENT: Duration = Duration::from_millis(10);

/// The agents of a larger fleet poll and redial no less often than those of this one.
const FLEET_MAX: u32 = 4000;

const AGAIN: &str = "repeat this command, which continues where it has stopped";

/// Replace the cluster's CA and shared secret while it runs, or resume an interrupted rotation
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Stop waiting for agents, operators and monitors when none has followed for this long. 0 also skips the wait for
    /// declared agents
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = parse_seconds)]
    wait: u32,

    /// Only show which members and hosts have not followed yet
    #[arg(long, conflicts_with = "wait")]
    status: bool,

    /// Go on even if that locks out hosts which have missed the last four rotations
    #[arg(long, conflicts_with = "status")]
    force: bool,
}

impl Arguments {
    pub(super) fn run(self, connection: &ConnectionArguments) -> Step {
        let mut status = ask(connection, &Request::Rotation(RotationRequest::Status))?
            .and_then(status_in)
            .map_err(request_failed)?;
        if self.status {
            let state = if status.is_under_way { "A rotation is" } else { "No rotation is" };
            print(&match connection.json {
                true => format!("{}\n", as_json(&status)),
                false => format!("{state} under way.\n{}", laggards(&status)),
            });
            return Ok(());
        }
        if status.is_under_way {
            say_now(
                "Resuming an interrupted rotation. Its new keys exist already: if keys have leaked since it began, \
                 rotate once more afterwards.",
            );
        }
        // This repeats only when a member has been removed, so it ends.
        loop {
            self.refuse_lockout(connection, status.clone())?;
            let recipients;
            (status, recipients) = self.rotate(connection, status)?;
            if recipients.is_subset(&status.members) {
                break;
            }
            say_now("A member that has received the new keys was removed since: rotating again.");
        }
        announce(connection, &status)
    }

    /// Members that have just restarted learn only at the next poll of a running agent which CA it trusts.
    fn refuse_lockout(&self, connection: &ConnectionArguments, mut status: RotationStatus) -> Step {
        let is_safe =
            |it: &RotationStatus| self.force || it.is_under_way || it.hosts_at_risk.is_empty();
        for second in 0..self.wait {
            if is_safe(&status) {
                break;
            }
            if second == 0 {
                say_now("Waiting for hosts to report their CA.");
            }
            sleep(Duration::from_secs(1));
            status = ask_patiently(connection, RotationRequest::Status)?;
        }
        if is_safe(&status) {
            return Ok(());
        }
        Err(failed(format!(
            "another rotation may lock out these hosts, which are not known to have followed any of the last four: \
             {}. Start or upgrade each agent, run any command on each operator's host, and use `beanpole token revoke \
             NAME` for those that are gone. To rotate anyway, pass --force",
            status.hosts_at_risk.join(", ")
        )))
    }

    /// Replaces `status.ca`. Also returns the members that may have received the new keys.
    fn rotate(
        &self,
        connection: &ConnectionArguments,
        mut status: RotationStatus,
    ) -> Step<(RotationStatus, BTreeSet<u64>)> {
        let (ca, mut recipients, mut retired_max) =
            (status.ca.clone(), status.recipients.clone(), 0);
        let mut agents = 0;
        for _ in 0..STEPS_MAX {
            let before = status.step;
            agents = agents.max(status.trunks).min(FLEET_MAX);
            status = ask_patiently(
                connection,
                RotationRequest::Advance { ca: ca.clone(), retired_max },
            )?;
            recipients.extend(&status.recipients);
            if !status.is_under_way && status.ca != ca && status.members_behind.is_empty() {
                return Ok((status, recipients));
            }
            match status.step.filter(|step| Some(*step) != before) {
                Some(RotationStep::Trust) => say_now("All members accept the new keys."),
                Some(RotationStep::Sign) => say_now("All members use the new keys."),
                _ => {}
            }
            retired_max = match status.step {
                // This can follow the end of an interrupted rotation, which an unreachable member had hidden.
                Some(RotationStep::Trust | RotationStep::Sign) => 0,
                _ if retired_max > 0 => {
                    sleep(RECONNECT_PER_AGENT * agents);
                    retired_max + 1
                }
                Some(RotationStep::Announce) => {
                    if status.is_declared {
                        self.wait_for_declared(agents);
                    }
                    self.wait_for_hosts(connection)?;
                    1
                }
                _ => 0,
            };
        }
        let why =
            format!("the rotation makes no progress: see `beanpole cluster status`, then {AGAIN}");
        Err(request_failed(RequestError::Refused(why)))
    }

    /// Declared agents share a name, so nobody knows which have followed. If a large fleet is cut off before it has, its
    /// requests for certificates overload the members.
    fn wait_for_declared(&self, agents: u32) {
        if let Some(time) = Profile::time_to_poll(agents).filter(|_| self.wait > 0) {
            say_now(&format!("Waiting {} s for {agents} agents to follow.", time.as_secs()));
            sleep(time);
        }
    }

    fn wait_for_hosts(&self, connection: &ConnectionArguments) -> Step {
        let behind =
            || ask_patiently(connection, RotationRequest::Status).map(|it| it.hosts_behind_count);
        let (mut fewest, mut idle_seconds) = (behind()?, 0);
        if fewest > 0 && self.wait > 0 {
            say_now(&format!("Waiting for hosts to follow: {fewest} to go."));
        }
        // The agents of a large fleet ask less often, so the time counts from the last one that has followed.
        while fewest > 0 && idle_seconds < self.wait {
            sleep(Duration::from_secs(1));
            let count = behind()?;
            idle_seconds = if count < fewest { 0 } else { idle_seconds + 1 };
            fewest = fewest.min(count);
        }
        Ok(())
    }
}

/// Only the recovery key goes to stdout, so that it can be saved.
fn announce(connection: &ConnectionArguments, status: &RotationStatus) -> Step {
    let key =
        patiently(connection, &Request::Access(AccessRequest::RecoveryKey))?.and_then(|reply| {
            match reply {
                Reply::Access(AccessReply::RecoveryKey { key }) => Ok(key.0),
                _ => Err(unexpected()),
            }
        });
    let key = key.map_err(|error| {
        failed(format!("the keys are rotated, but the new recovery key is missing: {error}. Run `beanpole cluster recovery-key`"))
    })?;
    if connection.json {
        let mut json = as_json(status);
        json["recovery_key"] = key.into();
        print(&format!("{json}\n"));
        return Ok(());
    }
    say_now(&format!(
        "The keys are rotated: the old ones grant no access, and all member join tokens are cancelled.\n{}\
         Take a backup now: hosts with the new keys do not trust a cluster restored from an earlier backup.\n\
         It needs this new recovery key. Store it apart from the members and the backups:",
        laggards(status)
    ));
    print(&format!("{key}\n"));
    Ok(())
}

fn as_json(status: &RotationStatus) -> serde_json::Value {
    json!({
        "ca": status.ca,
        "is_under_way": status.is_under_way,
        "members_behind": status.members_behind,
        "hosts_behind": status.hosts_behind,
        "hosts_behind_count": status.hosts_behind_count,
        "fleets_to_renew": status.fleets_to_renew,
    })
}

/// Whole lines about the members and hosts that have not followed.
fn laggards(status: &RotationStatus) -> String {
    let mut text: String =
        status.members_behind.iter().map(|it| format!("Not finished: {it}.\n")).collect();
    if status.hosts_behind_count > 0 {
        let unnamed = status.hosts_behind_count.saturating_sub(status.hosts_behind.len());
        let more = if unnamed > 0 { format!(" and {unnamed} more") } else { String::new() };
        text += &format!(
            "These hosts have not followed yet: {}{more}.\nEach follows when it next connects. \
             Until then it also trusts the old CA. Revoke those that are gone.\n",
            status.hosts_behind.join(", ")
        );
    }
    if status.is_declared {
        text += "Declared clients are not tracked: each follows when it next connects. The bootstrap secret obtains \
                 the current keys, so change it first if it has leaked.\n";
    }
    for fleet in &status.fleets_to_renew {
        text += &format!(
            "The join token of the fleet {fleet} admits no more hosts: renew its invitation as `beanpole cluster \
             status` advises, and update the launch template.\n"
        );
    }
    text
}

fn ask_patiently(
    connection: &ConnectionArguments,
    request: RotationRequest,
) -> Step<RotationStatus> {
    patiently(connection, &Request::Rotation(request))?.and_then(status_in).map_err(|error| {
        request_failed(match error {
            RequestError::Refused(why) => {
                RequestError::Refused(format!("{why}; once that is resolved, {AGAIN}"))
            }
            unanswered @ RequestError::Unanswered(_) => unanswered,
        })
    })
}

fn patiently(
    connection: &ConnectionArguments,
    request: &Request,
) -> Step<Result<Reply, RequestError>> {
    for attempt in 1..ATTEMPTS_MAX {
        match ask(connection, request)? {
            Ok(reply) => return Ok(Ok(reply)),
            // One failure is normal, because the last step closes all connections.
            Err(error) if attempt == 2 => say_now(&format!("Retrying: {error}")),
            Err(_) => {}
        }
        sleep(PAUSE);
    }
    ask(connection, request)
}

/// Finds the target anew for each request, because an operator's own profile has to follow the rotation.
fn ask(connection: &ConnectionArguments, request: &Request) -> Step<Result<Reply, RequestError>> {
    let member = connection.target()?.member();
    Ok(match block_on(member.ask(request)) {
        Ok(Reply::Refused { reason, .. }) => Err(RequestError::Refused(reason)),
        answered => answered.map_err(RequestError::from),
    })
}

fn status_in(reply: Reply) -> Result<RotationStatus, RequestError> {
    match reply {
        Reply::Rotation(RotationReply::Status(status)) => Ok(status),
        _ => Err(unexpected()),
    }
}

fn unexpected() -> RequestError {
    RequestError::Refused("unexpected response from the member".to_owned())
}
