//! `beanpole cluster remove` and `replace`.

use clap::Args;

use crate::commands::answer::{CommandError, Exchange};
use crate::commands::exit::say_now;
use crate::commands::values::read_member;
use beanpole_admin::membership::{is_conclusive, obstacle_to_removal};
use beanpole_config::read_dialled;
use beanpole_protocol::admin::{
    AccessReply, AccessRequest, ClusterStatus, Contact, Reply, Request, Role, Setup,
};

const FORCE_HELP: &str =
    "Go on even if that member is running while another one is down, or is in a peer list";

/// How often the status is read again before a refusal, and the pause in between. A member may just have stopped or returned.
const RECHECKS_MAX: u32 = 6;
const RECHECK_PAUSE: std::time::Duration = std::time::Duration::from_millis(500);

/// Remove a member permanently
#[derive(Debug, Args)]
pub(super) struct Remove {
    /// Its id
    #[arg(value_name = "ID", value_parser = read_member)]
    member: u64,

    #[arg(long, help = FORCE_HELP)]
    force: bool,
}

/// Manual setup: replace a member with a waiting server
#[derive(Debug, Args)]
pub(super) struct Replace {
    /// The member to replace
    #[arg(value_name = "ID", value_parser = read_member)]
    member: u64,

    /// The member address of the waiting server, HOST:PORT
    #[arg(value_name = "ADDRESS", value_parser = read_dialled)]
    address: String,

    #[arg(long, help = FORCE_HELP)]
    force: bool,
}

impl Remove {
    pub(super) async fn run(&self, exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
        // Beforehand, because a member that removes itself exits.
        let before = match check(exchange, self.member, self.force).await? {
            Ok(status) => status,
            Err(refusal) => return exchange.show(&refusal),
        };
        let has_ca_key = has_ca_key(exchange).await?;
        if !exchange.ask_and_show(Request::Remove { member: self.member }).await? {
            return Ok(false);
        }
        if before.setup == Some(Setup::Declared) {
            say_now(
                "note: unless you also remove it from the peer list, `peers`, its host joins again when it runs",
            );
        }
        if let Some(warning) = fragility(&before, self.member) {
            say_now(&warning);
        }
        say_now(&keys_warning(self.member, has_ca_key));
        Ok(true)
    }
}

impl Replace {
    pub(super) async fn run(&self, exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
        if let Err(refusal) = check(exchange, self.member, self.force).await? {
            return exchange.show(&refusal);
        }
        let request = Request::Replace { member: self.member, address: self.address.clone() };
        let has_ca_key = has_ca_key(exchange).await?;
        let is_done = exchange.ask_and_show(request).await?;
        if is_done {
            say_now(&keys_warning(self.member, has_ca_key));
        }
        Ok(is_done)
    }
}

/// The status before `member` leaves, or the refusal if that is probably a mistake.
async fn check(
    exchange: &Exchange<'_>,
    member: u64,
    is_forced: bool,
) -> Result<Result<ClusterStatus, Reply>, CommandError> {
    let (mut verdict, mut is_certain) = (Ok(ClusterStatus::default()), false);
    for _ in 0..RECHECKS_MAX {
        // The change itself gets the same refusal.
        let Reply::Status(status) = exchange.ask(Request::Status).await? else { break };
        if is_forced {
            return Ok(Ok(status));
        }
        let is_better = is_conclusive(&status, Some(member));
        if is_better || !is_certain {
            is_certain = is_better;
            verdict = obstacle_to_removal(&status, member).map_or(Ok(status), Err);
        }
        if is_certain && verdict.is_ok() {
            break;
        }
        tokio::time::sleep(RECHECK_PAUSE).await;
    }
    Ok(verdict.map_err(Reply::refused))
}

async fn has_ca_key(exchange: &Exchange<'_>) -> Result<bool, CommandError> {
    let members = exchange.ask(Request::Access(AccessRequest::Members)).await?;
    Ok(matches!(members, Reply::Access(AccessReply::Members { certificate_seconds: Some(_), .. })))
}

/// Says that the removal of a member does not take its keys away.
pub(in crate::commands) fn keys_warning(removed: u64, has_ca_key: bool) -> String {
    let (keys, fix) = match has_ca_key {
        true => ("the CA key and the secret", "run `beanpole cluster rotate`"),
        false => ("the secret", "change the secret, and revoke the member's certificate"),
    };
    format!(
        "warning: the disk of member {removed} still has {keys}, so whoever reads it can act as a member. Unless \
         that disk is destroyed, {fix}"
    )
}

/// A warning if one more failure would stop the cluster, once `removed` has left it.
fn fragility(status: &ClusterStatus, removed: u64) -> Option<String> {
    let voters = status.members.iter().filter(|it| it.id != removed && it.role != Role::Learner);
    let is_down = |contact| matches!(contact, Contact::Silent | Contact::Dead);
    let (all, up) = (voters.clone().count(), voters.filter(|it| !is_down(it.contact)).count());
    (up <= all / 2 + 1).then(|| {
        format!(
            "warning: the cluster can no longer survive the failure of a member: {up} of {all} voters are \
             reachable, and a quorum needs {}. Add a member",
            all / 2 + 1
        )
    })
}
