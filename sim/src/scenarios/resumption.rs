//! Sessions and keys survive the end of the leader, a snapshot instead of the log, and the end of all members.

use anyhow::{Result, bail, ensure};
use beanpole_raft::CheckpointLimits;

use super::clients::{roles, three, three_of};
use super::harm::recover;
use super::trunk::{Resumed, Trunk, put_of};
use crate::client::{Client, id_in};
use crate::cluster::{Cluster, Setup};
use crate::world::{observer, sleep, within};

/// The session with a reserved job, other tubes, and a waiting reserve.
const KEEPER: u32 = 1;
/// The number of that reserve.
const WAIT: u64 = 6;
/// The sessions with puts, a delete and a reserve under way.
const PRODUCER: u32 = 2;
const DELETER: u32 = 3;
const TAKER: u32 = 4;
/// The numbers of the puts under way, which are also their bodies. No more are allowed.
const PUTS: std::ops::Range<u64> = 2..34;
/// By then, the commands under way are carried out, milliseconds.
const SETTLED: u64 = 100;

/// Sessions whose last commands are under way, and the ids of their jobs.
struct Sessions {
    trunk: Trunk,
    keyed: u64,
    held: u64,
    doomed: u64,
    taken: u64,
}

impl Sessions {
    async fn begin(cluster: &Cluster, member: usize) -> Result<Self> {
        let mut client = cluster.client(member).await?;
        let keyed = id_in(&put_once(&mut client, "first").await?, "INSERTED")?;
        client.expect(&format!("delete {keyed}"), "DELETED").await?;
        let mut trunk = Trunk::to(cluster, member).await?;
        for session in [KEEPER, PRODUCER, DELETER, TAKER] {
            trunk.open(session, 10_000).await?;
        }
        let tubes = [
            ("use kept", "USING kept"),
            ("watch kept", "WATCHING 2"),
            ("ignore default", "WATCHING 1"),
        ];
        trunk.expect(KEEPER, 1, &tubes).await?;
        let held = trunk.put(KEEPER, 4, "held").await?;
        trunk.expect(KEEPER, 5, &[("reserve", &format!("RESERVED {held} 4|held"))]).await?;
        trunk.send(KEEPER, WAIT, "reserve").await?;
        trunk.expect(DELETER, 1, &[("use doomed", "USING doomed")]).await?;
        let doomed = trunk.put(DELETER, 2, "doomed").await?;
        id_in(&trunk.ask(DELETER, 3, &format!("reserve-job {doomed}")).await?, "RESERVED")?;
        let tubes = [("watch taken", "WATCHING 2"), ("use taken", "USING taken")];
        trunk.expect(TAKER, 1, &tubes).await?;
        let taken = trunk.put(TAKER, 3, "taken").await?;
        trunk.expect(PRODUCER, 1, &[("use produced", "USING produced")]).await?;
        client.expect_stats("stats", "current-waiting", 1).await?;
        for number in PUTS {
            trunk.send_behind(PRODUCER, number, 1, &put_of(&number.to_string())).await?;
        }
        trunk.send(DELETER, 4, &format!("delete {doomed}")).await?;
        trunk.send(TAKER, 4, "reserve").await?;
        Ok(Self { trunk, keyed, held, doomed, taken })
    }

    /// Resumes all sessions at `member`, and checks that each command was carried out once. If `is_settled`, all of
    /// them were in the log before the fault.
    async fn check(&self, cluster: &Cluster, member: usize, is_settled: bool) -> Result<()> {
        let trunk = &mut Trunk::to(cluster, member).await?;
        let client = &mut cluster.client(member).await?;
        let keeper = trunk.resume(KEEPER, WAIT - 1).await?;
        let producer = trunk.resume(PRODUCER, 1).await?;
        let (deleter, taker) = (trunk.resume(DELETER, 3).await?, trunk.resume(TAKER, 3).await?);
        ensure!(keeper == Resumed { last: WAIT, waiting: WAIT, kept: Vec::new() }, "{keeper:?}");
        let lasts = [producer.last, deleter.last, taker.last];
        ensure!(!is_settled || lasts == [PUTS.end - 1, 4, 4], "commands are lost: {lasts:?}");
        let inserted = &format!("INSERTED {}", self.keyed)[..];
        for (body, wanted) in [("first", inserted), ("second", "KEY_IN_USE"), ("first", inserted)] {
            let reply = put_once(client, body).await?;
            ensure!(reply == wanted, "the key with the {body} body got {reply}");
        }
        client.expect(&format!("peek {}", self.keyed), "NOT_FOUND").await?;
        self.check_keeper(trunk, client).await?;
        check_producer(&producer, trunk, client).await?;
        let delete = &format!("delete {}", self.doomed);
        match &deleter.kept[..] {
            [] => trunk.expect(DELETER, 5, &[(delete, "DELETED")]).await?,
            [(4, reply)] if reply == "DELETED" => {}
            _ => bail!("{deleter:?}"),
        }
        trunk.expect(DELETER, 6, &[(delete, "NOT_FOUND")]).await?;
        self.check_taker(&taker, trunk, client).await
    }

    async fn check_keeper(&self, trunk: &mut Trunk, client: &mut Client) -> Result<()> {
        client.expect("use kept", "USING kept").await?;
        let (held, next) = (self.held, client.put("0 0 600", "next").await?);
        let reply = trunk.reply(KEEPER, WAIT).await?;
        ensure!(reply == format!("RESERVED {next} 4|next"), "the wait got {reply:?}");
        let transcript = [
            ("list-tube-used", "USING kept"),
            ("list-tubes-watched", "OK 11|---\n- kept\n"),
            (&format!("touch {held}"), "TOUCHED"),
            (&format!("bury {next} 7"), "BURIED"),
            (&format!("release {held} 7 0"), "RELEASED"),
            ("reserve", &format!("RESERVED {held} 4|held")),
            (&format!("delete {held}"), "DELETED"),
        ];
        trunk.expect(KEEPER, WAIT + 1, &transcript).await
    }

    async fn check_taker(
        &self,
        resumed: &Resumed,
        trunk: &mut Trunk,
        client: &mut Client,
    ) -> Result<()> {
        let id = self.taken;
        let (command, word) = match &resumed.kept[..] {
            [] => ("reserve".to_owned(), "RESERVED"),
            [(4, reply)] if *reply == format!("RESERVED {id}") => (format!("peek {id}"), "FOUND"),
            _ => bail!("{resumed:?}"),
        };
        trunk.expect(TAKER, 5, &[(&command, &format!("{word} {id} 5|taken"))]).await?;
        client.expect_stats(&format!("stats-job {id}"), "reserves", 1).await?;
        trunk.expect(TAKER, 6, &[(&format!("delete {id}"), "DELETED")]).await
    }
}

/// The first of the puts were carried out, without a gap. The others are sent again.
async fn check_producer(resumed: &Resumed, trunk: &mut Trunk, client: &mut Client) -> Result<()> {
    let inserted = resumed.kept.iter().filter(|(_, reply)| reply.starts_with("INSERTED "));
    ensure!(inserted.map(|(number, _)| *number).eq(PUTS.start..=resumed.last), "{resumed:?}");
    for (number, body) in (PUTS.end..).zip(resumed.last + 1..PUTS.end) {
        trunk.put(PRODUCER, number, &body.to_string()).await?;
    }
    client.expect_stats("stats-tube produced", "total-jobs", PUTS.count()).await?;
    client.expect("watch produced", "WATCHING 2").await?;
    for wanted in PUTS {
        client.send("reserve-with-timeout 0").await?;
        let (line, body) = client.reply_with_body().await?;
        ensure!(body == wanted.to_string().as_bytes(), "{line} is in the place of put {wanted}");
    }
    Ok(())
}

async fn put_once(client: &mut Client, body: &str) -> Result<String> {
    client.expect("key order/1", "KEYED").await?;
    client.ask(&put_of(body)).await
}

pub(super) async fn sessions_of_the_leader_go_on_when_it_is_killed() -> Result<()> {
    let cluster = three().await?;
    let [leader, other, _] = roles(&cluster).await?;
    let sessions = Sessions::begin(&cluster, leader).await?;
    sleep(SETTLED).await;
    cluster.kill(leader);
    sessions.check(&cluster, other, true).await
}

/// The last commands may still get into the log. `resume` reports those that did.
pub(super) async fn sessions_of_a_follower_go_on_when_the_leader_is_killed() -> Result<()> {
    let cluster = three().await?;
    let [leader, carrier, other] = roles(&cluster).await?;
    let sessions = Sessions::begin(&cluster, carrier).await?;
    sleep(within(0..5)).await;
    cluster.kill(leader);
    sessions.check(&cluster, other, false).await
}

/// No client could have resumed its session meanwhile.
pub(super) async fn sessions_go_on_when_all_members_were_down_for_longer_than_the_lease()
-> Result<()> {
    let cluster = three().await?;
    let sessions = Sessions::begin(&cluster, 0).await?;
    sleep(SETTLED).await;
    cluster.members().into_iter().for_each(|member| cluster.kill(member));
    sleep(12_000).await;
    for member in [2, 0, 1] {
        cluster.spawn(member);
        sleep(500).await;
    }
    cluster.until_serving(2).await?;
    sessions.check(&cluster, 2, true).await
}

pub(super) async fn sessions_go_on_at_a_member_that_was_given_a_snapshot() -> Result<()> {
    let checkpoints = CheckpointLimits { log_bytes_min: 32 << 10, replay_ops_max: 200 };
    let cluster = three_of(Setup { checkpoints, ..Setup::of(3) }).await?;
    let [leader, away, carrier] = roles(&cluster).await?;
    cluster.kill(away);
    let sessions = Sessions::begin(&cluster, carrier).await?;
    let mut client = cluster.client(leader).await?;
    for _ in 0..60 {
        // A silent client would count as dead.
        sessions.trunk.client.send("ping 1").await?;
        let id = client.put("0 0 60", &"x".repeat(20_000)).await?;
        client.expect(&format!("delete {id}"), "DELETED").await?;
        sleep(100).await;
    }
    let snapshots = || observer::counts().remove("snapshot installed");
    let before = snapshots();
    recover(&cluster, &[away]).await?;
    ensure!(snapshots() > before, "the member has caught up from the log");
    cluster.kill(leader);
    sessions.check(&cluster, away, true).await
}

/// A trunk whose only session, on channel 1, has put and reserved a job with its first two commands.
async fn holder(cluster: &Cluster, member: usize, lease_millis: u64) -> Result<(Trunk, u64)> {
    let mut trunk = Trunk::to(cluster, member).await?;
    trunk.open(1, lease_millis).await?;
    let job = trunk.put(1, 1, "job").await?;
    trunk.expect(1, 2, &[("reserve", &format!("RESERVED {job} 3|job"))]).await?;
    Ok((trunk, job))
}

pub(super) async fn a_lease_that_ended_at_a_new_leader_leaves_the_job_to_another() -> Result<()> {
    let cluster = three().await?;
    let [leader, other, _] = roles(&cluster).await?;
    let (_lost, job) = holder(&cluster, leader, 1_000).await?;
    let mut next = cluster.waiter(other, "default").await?;
    cluster.kill(leader);
    // That allows for the election, two seconds until the member counts as dead, and the lease.
    ensure!(id_in(&next.reply_within(5_000).await?, "RESERVED")? == job, "it got another job");
    let mut trunk = Trunk::to(&cluster, other).await?;
    trunk.send_resume(1, 2).await?;
    trunk.expect_frame("lapsed 1").await?;
    // Neither the expired session nor a new one with its token holds the job.
    let (touch, delete) = (&format!("touch {job}")[..], &format!("delete {job}")[..]);
    trunk.send(1, 3, delete).await?;
    trunk.open(1, 10_000).await?;
    let commands = [touch, delete, &format!("release {job} 0 0")];
    trunk.expect(1, 1, &commands.map(|command| (command, "NOT_FOUND"))).await?;
    next.expect(touch, "TOUCHED").await?;
    next.expect(delete, "DELETED").await
}

pub(super) async fn commands_at_a_frozen_member_have_no_effect_after_its_session_has_moved()
-> Result<()> {
    let cluster = three().await?;
    let [leader, frozen, _] = roles(&cluster).await?;
    let (mut old, job) = holder(&cluster, frozen, 10_000).await?;
    cluster.set_frozen(frozen, true);
    old.send(1, 3, &format!("delete {job}")).await?;
    old.send(1, 4, &put_of("late")).await?;
    let mut new = Trunk::to(&cluster, leader).await?;
    let resumed = new.resume(1, 2).await?;
    ensure!(resumed == Resumed { last: 2, ..Resumed::default() }, "{resumed:?}");
    new.expect(1, 5, &[(&format!("release {job} 0 0"), "RELEASED")]).await?;
    let mut next = cluster.client(leader).await?;
    next.expect("reserve-with-timeout 1", &format!("RESERVED {job} ")).await?;
    cluster.set_frozen(frozen, false);
    old.expect_frame("moved 1").await?;
    sleep(SETTLED).await;
    next.expect_stats("stats", "total-jobs", 1).await?;
    next.expect(&format!("touch {job}"), "TOUCHED").await
}

pub(super) async fn the_end_of_a_session_is_confirmed_only_when_others_know_it() -> Result<()> {
    let cluster = three().await?;
    let [leader, followers @ ..] = roles(&cluster).await?;
    let (mut trunk, job) = holder(&cluster, leader, 10_000).await?;
    followers.iter().for_each(|member| cluster.set_frozen(*member, true));
    trunk.client.send("close 1").await?;
    // This is shorter than the lease of the leader, so it could still answer.
    trunk.client.expect_silence(150).await?;
    followers.iter().for_each(|member| cluster.set_frozen(*member, false));
    trunk.expect_frame("closed 1").await?;
    cluster.kill(leader);
    // The job must come before any lease could expire.
    let mut next = cluster.client(followers[0]).await?;
    next.expect("reserve-with-timeout 2", &format!("RESERVED {job} ")).await
}
