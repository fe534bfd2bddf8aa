//! What a declared member does while its server runs: it answers questions, and as the leader, it makes the membership
//! and the tube rules follow the declaration.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::time::sleep;

use crate::declaration::{CORE_PEERS, Declaration};
use crate::fate::{self, Fate};
use crate::member::Member;
use crate::peers::{Peers, ROUND, SHORT_ROUND, Source};
use crate::report::{Answer, Introduction, MemberReport, Question, Survey, members};
use crate::{exemptions, plan, rules, wire};
use beanpole_protocol::INHERITANCE_LEVEL;
use beanpole_protocol::admin::{ClusterStatus, PHASE_SERVING, Reply, Request, Role};
use beanpole_tls::Stream;

/// For how many rounds a member whose server has ended asks the others about its fate.
const FATE_ROUNDS: u32 = 5;

impl Peers {
    /// Answers a connection to the member port that begins with [`PROBE_BYTE`](crate::PROBE_BYTE).
    pub async fn answer(&self, stream: Stream, member: &dyn Member) {
        let declaration = &self.declaration();
        let answer = async |asker: usize, question| match (asker.checked_sub(1), question) {
            (None, Question::Report { asker }) => {
                let mut own = self.member_report(member, &member.local_status());
                own.is_asker_removed = asker
                    .is_some_and(|(cluster, id)| cluster == own.cluster && member.is_removed(id));
                Answer::Report(self.report(Some(own)))
            }
            (None, Question::Enrol { address }) => {
                self.enrol(member, &address).await.unwrap_or_else(Answer::Refused)
            }
            (Some(client), Question::Introduction) => introduce(member, declaration, client),
            (Some(_), Question::Replaced) => {
                member.note_replacement().await;
                Answer::Noted
            }
            (None, _) => Answer::Refused(
                "this is the members' secret: declare an agent or an operator with its own"
                    .to_owned(),
            ),
            (Some(_), _) => {
                Answer::Refused("this is a client's secret, not the members'".to_owned())
            }
        };
        drop(wire::serve(stream, &declaration.secrets(), answer).await);
    }

    async fn enrol(&self, member: &dyn Member, address: &str) -> Result<Answer, String> {
        if !self.admitted.lock().contains(address) {
            return Err(format!(
                "the members do not list {address} yet, or their lists differ: see `beanpole cluster status`"
            ));
        }
        let cluster = member.local_status().cluster;
        Ok(Answer::Enrolled { cluster, member: member.enrol().await? })
    }

    fn member_report(&self, member: &dyn Member, status: &ClusterStatus) -> MemberReport {
        let (ca, generation) = member.ca();
        let leader = status.members.iter().find(|it| it.role == Role::Leader);
        let voters = status.members.iter().filter(|it| it.role != Role::Learner);
        MemberReport {
            cluster: status.cluster.clone(),
            id: status.this_member,
            generation,
            ca,
            leader: leader.filter(|_| status.phase == PHASE_SERVING).map(|it| it.address.clone()),
            voters: voters.map(|it| (it.id, it.address.clone())).collect(),
            log_end: member.log_end(),
            is_asker_removed: false,
            stop: *self.stop.lock(),
            // Below that level, it has not compared its declaration yet.
            has_old_rules: member.has_old_rules() && status.level >= Some(INHERITANCE_LEVEL),
        }
    }

    /// Has the member accept the declared clients. If it starts alone after a restore, it refuses puts until a peer joins
    /// it: another one may have been restored too, and only the jobs of one remain.
    pub fn admit_clients(&self, member: &dyn Member) {
        let declaration = self.declaration();
        member.admit(&declaration.clients);
        if self.takes_puts.load(Ordering::Relaxed) {
            return;
        }
        let own = self.member_report(member, &member.local_status());
        // There are no voters until the log is read.
        let is_starting = own.generation > 0 && own.voters.is_empty();
        let is_alone =
            declaration.peers.len() > 1 && (is_starting || fate::is_restored_alone(&own));
        self.takes_puts.store(!is_alone, Ordering::Relaxed);
        member.refuse_puts(is_alone);
        let why = "puts get DRAINING until a second peer joins this restored member: start the others empty";
        self.note(Source::Restore, (is_alone && !is_starting).then(|| why.to_owned()));
    }

    /// Follows the declaration. Never completes.
    pub async fn follow(self: Arc<Self>, member: Arc<dyn Member>) {
        let member = &*member;
        // A change of the membership can take minutes, and must not delay a revocation.
        let admit = async {
            loop {
                self.admit_clients(member);
                sleep(SHORT_ROUND).await;
            }
        };
        let converge = async {
            loop {
                let is_busy = self.round(member).await;
                sleep(if is_busy { SHORT_ROUND } else { ROUND }).await;
            }
        };
        tokio::join!(admit, converge);
    }

    /// Returns whether it has changed the membership.
    async fn round(&self, member: &dyn Member) -> bool {
        let before = member.local_status();
        *self.own.lock() = Some(self.member_report(member, &before));
        let mut survey = self.survey(before.members.into_iter().map(|it| it.address)).await;
        let status = member.local_status();
        let own = self.member_report(member, &status);
        if let Some(fate) = fate::decide(&own, false, &self.declaration(), &survey) {
            *self.own.lock() = Some(own);
            member.expel(&fate.to_string());
            return false;
        }
        // The leader must not follow a later declaration than it has compared here.
        let declaration = self.declaration();
        exemptions::update_mark(member, status.level, &declaration, &survey).await;
        if own.leader.as_ref() != Some(&self.address) {
            self.admitted.lock().clear();
            self.note(Source::Rules, None);
            self.note(Source::Change, None);
            let word = fate::recovery_word(&own, &self.declaration(), &survey);
            self.note(Source::Membership, word.map(recovery_advice));
            return false;
        }
        survey.insert(self.address.clone(), Ok(self.report(Some(own))));
        // This leader may have an old list, without the peers that the others have added to theirs.
        let listed = plan::agreed_list(&status, &survey).unwrap_or_default();
        if listed.iter().any(|address| !survey.contains_key(address)) {
            survey.extend(self.survey(listed).await);
        }
        let followed = rules::follow(member, &declaration, &survey).await;
        self.note(Source::Rules, followed.err());
        let planned = self.plan(&status, &survey);
        self.note(Source::Membership, planned.as_ref().err().cloned());
        let reply = match planned {
            Ok(Some(request)) => Some(member.execute(request).await),
            _ => None,
        };
        let Some(Reply::Refused { reason, .. }) = reply else {
            self.note(Source::Change, None);
            return reply.is_some();
        };
        self.note(
            Source::Change,
            Some(format!("the membership cannot follow the peer list yet: {reason}")),
        );
        false
    }

    fn plan(&self, status: &ClusterStatus, survey: &Survey) -> Result<Option<Request>, String> {
        let agreed = plan::agreed_list(status, survey);
        let known = || status.members.iter().map(|it| it.address.clone()).collect();
        *self.admitted.lock() = agreed.clone().unwrap_or_else(|_| known());
        plan::next(status, agreed.as_ref(), survey)
    }

    /// Whether a [`Fate::Recover`] of an earlier process still holds. The lost data may have returned since.
    pub async fn may_still_recover(&self, (cluster, id): (u128, u64)) -> bool {
        self.declaration().recover == Some(fate::word_of(&format!("{cluster:032x}"), id))
            && members(&self.survey(None).await).all(|(_, it)| it.leader.is_none())
    }

    /// After the server has been expelled: what is to become of its data. `None` if an operator has to decide.
    pub async fn fate(&self, identity: (u128, u64), is_rolled_back: bool) -> Option<Fate> {
        let (cluster, id) = (format!("{:032x}", identity.0), identity.1);
        // A server that ends before its first round has no report. It cannot be superseded without knowing its generation.
        let unknown = MemberReport { cluster, id, generation: u64::MAX, ..MemberReport::default() };
        let own = self.own.lock().get_or_insert(unknown).clone();
        for _ in 0..FATE_ROUNDS {
            let survey = self.survey(own.voters.values().cloned()).await;
            if let Some(fate) = fate::decide(&own, is_rolled_back, &self.declaration(), &survey) {
                return Some(fate);
            }
            sleep(ROUND).await;
        }
        None
    }
}

/// A new client has to wait until its jobs would survive the loss of the first member.
fn introduce(member: &dyn Member, declaration: &Declaration, client: usize) -> Answer {
    let (status, (ca, generation)) = (member.local_status(), member.ca());
    let voters = status.members.iter().filter(|it| it.role != Role::Learner).count();
    if 2 * voters <= declaration.peers.len().min(CORE_PEERS) {
        let listed = declaration.peers.len();
        return Answer::Refused(format!(
            "only {voters} of {listed} listed peers have joined the cluster"
        ));
    }
    let members = status.members.into_iter().map(|it| it.address).collect();
    let name = declaration.clients[client].name.clone();
    Answer::Introduction(Introduction { name, ca, generation, members })
}

fn recovery_advice(word: String) -> String {
    format!(
        "too many members have lost their data, so the cluster has no quorum. If their data still exists, put \
         it back. Otherwise, set recover = \"{word}\" in the declaration: this member then founds a new cluster with \
         its own jobs, which may lack the last acknowledged writes. That needs free space for two more copies of them"
    )
}
