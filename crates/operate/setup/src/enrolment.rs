//! Gives an agent, an operator or a monitor its credentials, for a join token or a declared secret.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::cluster::Cluster;
use super::error::SetupError;
use super::files::Directory;
use super::member_list::MemberList;
use super::renewal::{CA, CERTIFICATE, KEY, certificate};
use super::token::{JoinToken, Role};
use super::trust::{Lineage, Relation, compare, compare_keys};
use beanpole_admin::survey;
use beanpole_protocol::admin::{AccessReply, Reply};
use beanpole_tls::{Generations, KeyFiles, Tls, is_replaced, new_key, signing_request};

/// The other files of a profile.
pub(crate) const TOKEN: &str = "token";
pub(crate) const MEMBERS: &str = "members";
/// Member addresses that the user has given and the cluster does not list, such as public ones.
pub(crate) const OTHER_ADDRESSES: &str = "other-addresses";
/// An agent's join token, for when its own token has expired or was lost in a restore.
pub(crate) const JOIN_TOKEN: &str = "join-token";

const ASK_LIMIT: Duration = Duration::from_secs(5);

/// When a profile may move to a cluster that does not continue the one that it knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leaving {
    /// An agent takes an application's jobs with it, so it leaves only a cluster that is gone.
    IfGone,
    /// Another `login` replaces an operator's profile.
    ForUnrelated,
    /// The operator has passed `--force`.
    Always,
}

impl Leaving {
    pub(crate) fn of(is_agent: bool, is_forced: bool) -> Self {
        match (is_agent, is_forced) {
            (false, _) => Self::ForUnrelated,
            (true, false) => Self::IfGone,
            (true, true) => Self::Always,
        }
    }
}

/// Returns the cluster if the profile in `dir` may use it. A host that `is_invited_anew` may also return to a
/// superseded cluster, which is the way back from a mistaken restore.
pub(crate) async fn admit(
    dir: &Directory,
    cluster: Cluster,
    leaving: Leaving,
    is_invited_anew: bool,
) -> Result<Cluster, SetupError> {
    let Some(ca) = dir.find_lossy(CA)? else { return Ok(cluster) };
    let known = known_lineage(dir, &ca, &cluster)?;
    // systemd makes the state directory a link.
    let (place, address) =
        (dir.0.canonicalize().unwrap_or_else(|_| dir.0.clone()), cluster.addresses[0].clone());
    let place = place.display();
    // Only the same secret suggests that a declared cluster with another CA was restored from the known one.
    let saved_token = dir.find_lossy(TOKEN)?.unwrap_or_default();
    let has_same_secret =
        saved_token.split_whitespace().nth(1) == Some(cluster.credentials.token());
    let offered = cluster.lineage().await;
    let has_other_keys = compare_keys(&known, &offered) == Relation::Unrelated;
    // Whoever has a replaced CA can claim any generation. Only a new invitation or a declared secret vouches for that.
    let relation = match compare(&known, &offered) {
        Relation::Successor if !is_invited_anew && !offered.is_declared => {
            compare_keys(&known, &offered)
        }
        Relation::Successor if has_other_keys && !has_same_secret => Relation::Unrelated,
        relation => relation,
    };
    match (relation, leaving) {
        (Relation::Same | Relation::Rotated | Relation::Successor, _)
        | (Relation::Unrelated, Leaving::ForUnrelated)
        | (Relation::Unrelated | Relation::Superseded, Leaving::Always) => Ok(cluster),
        // An older join token pins the replaced CA, so the members must prove that they have the present one.
        (Relation::BeforeRotation, _) => cluster.verified_by(ca).await.map_err(|_| {
            SetupError::Refused(format!(
                "{address} has a CA that a rotation has replaced: use a current token or address. To trust that CA \
                 again, empty {place}"
            ))
        }),
        (Relation::Superseded, _) if is_invited_anew && answering_member(dir).await.is_none() => Ok(cluster),
        (Relation::Superseded, _) if has_other_keys => Err(other_cluster(&address, &place.to_string(), leaving)),
        (Relation::Superseded, _) => Err(SetupError::Refused(format!(
            "{address} belongs to a cluster that a restore or recovery has superseded. If it is the right one, delete \
             all files in {place}/, and start again"
        ))),
        (Relation::Unrelated, Leaving::IfGone) => match answering_member(dir).await {
            Some(member) => Err(SetupError::Refused(format!(
                "{address} belongs to an unrelated cluster, and this agent's own cluster still answers at {member}. Its \
                 jobs would be left behind. To move the agent anyway, pass --force"
            ))),
            None => {
                tracing::warn!(target: "beanpole", "no member of the known cluster answers: moving to the unrelated cluster at {address}, which has its jobs only if it was restored from a backup");
                Ok(cluster)
            }
        },
    }
}

/// Whether `cluster` has formed from empty disks, at an address of the cluster that the profile in `dir` knows.
pub(crate) async fn has_replaced_known(
    dir: &Directory,
    cluster: &Cluster,
) -> Result<bool, SetupError> {
    // A damaged file proves nothing about the cluster.
    let is_other = |ca: &String| *ca != cluster.ca && Tls::trusting(CA, ca).is_ok();
    let Some(ca) = dir.find_lossy(CA)?.filter(is_other) else { return Ok(false) };
    let known = known_lineage(dir, &ca, cluster)?;
    let members = MemberList::parse(&dir.find_lossy(MEMBERS)?.unwrap_or_default());
    let addresses = members.member_addresses();
    let is_in_its_place = cluster.listed.iter().flatten().any(|it| addresses.contains(it));
    let is_restored = cluster.generation() > 0;
    Ok(is_in_its_place
        && !is_restored
        && compare_keys(&known, &cluster.lineage().await) == Relation::Unrelated
        && answering_member(dir).await.is_none())
}

/// A profile knows the former CAs only from the chain of its certificate.
fn known_lineage(dir: &Directory, ca: &str, offered: &Cluster) -> Result<Lineage, SetupError> {
    let chain = dir.find_lossy(CERTIFICATE)?.unwrap_or_default();
    let former = Some(offered.ca.as_str()).filter(|it| is_replaced(it, &chain));
    Ok(Lineage::of(ca, former.into_iter(), KeyFiles::generation_in(&dir.0).unwrap_or(0)))
}

/// Refuses a declared cluster that cannot have been restored from the known one. It may be unrelated, or have formed from
/// empty disks, so its generation does not show that it was superseded.
fn other_cluster(address: &str, place: &str, leaving: Leaving) -> SetupError {
    let next_step = match leaving {
        Leaving::ForUnrelated => {
            "To use both clusters, repeat this command with --profile and a new name"
        }
        Leaving::IfGone | Leaving::Always => {
            "Check --peers. To move the agent anyway, and leave the jobs of its cluster behind, start it once with --force"
        }
    };
    SetupError::Refused(format!(
        "{address} belongs to another cluster than the credentials in {place}, which are unchanged. {next_step}"
    ))
}

/// A member of the profile's cluster that is running.
pub(crate) async fn answering_member(dir: &Directory) -> Option<String> {
    let generations = Generations::new(KeyFiles::generation_in(&dir.0).ok()?, |_| {});
    let tls =
        Arc::new(Tls::trusting(CA, &dir.read(CA).ok()?).ok()?.remembering(Arc::new(generations)));
    let listed = MemberList::parse(&dir.read(MEMBERS).ok()?).member_addresses();
    let addresses = [read_other_addresses(dir).ok()?, listed].concat();
    timeout(ASK_LIMIT, survey(&addresses, &tls)).await.ok()?.ok()?.into_iter().next()
}

/// Writes the CA, a certificate, the members and the token. Without a join `token`, the cluster's credentials are
/// those of a declared secret.
pub(crate) async fn enrol(
    dir: &Directory,
    cluster: Cluster,
    token: Option<&JoinToken>,
) -> Result<(), SetupError> {
    let key = dir.find(KEY)?.unwrap_or_else(new_key);
    let (certificate, line) = match token {
        None => (
            certificate(&cluster.remote, &key).await?,
            format!("{} {}\n", cluster.credentials.name(), cluster.credentials.token()),
        ),
        Some(token) => match cluster.redeem(token, dir, Some(signing_request(&key)?)).await? {
            (AccessReply::Client { name, certificate }, secret) => {
                (certificate, format!("{name} {}\n", secret.text()))
            }
            (reply, _) => return Err(SetupError::of_reply(Reply::Access(reply))),
        },
    };
    token.iter().try_for_each(|token| save_join_token(dir, token))?;
    dir.write(KEY, &key)?;
    dir.write(CA, &cluster.ca)?;
    dir.write(CERTIFICATE, &certificate)?;
    cluster.listed.iter().try_for_each(|it| dir.write(MEMBERS, &it.join("\n")))?;
    dir.write(KeyFiles::GENERATION, &format!("{}\n", cluster.generation()))?;
    // Last, because a running agent then reads the others again.
    dir.write(TOKEN, &line)
}

/// Only agents join again by themselves.
pub(crate) fn save_join_token(dir: &Directory, token: &JoinToken) -> Result<(), SetupError> {
    match token.role() == Role::Agent {
        true => dir.write(JOIN_TOKEN, &token.reveal()),
        false => Ok(()),
    }
}

pub(crate) fn read_other_addresses(dir: &Directory) -> Result<Vec<String>, SetupError> {
    let text = dir.find(OTHER_ADDRESSES)?.unwrap_or_default();
    Ok(text.split_whitespace().map(str::to_owned).collect())
}
