//! The order of commands and replies while the leader changes.

use std::cell::Cell;

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;

use super::clients::{roles, three};
use super::harm::{Harm, recover, transfer};
use super::load::Load;
use crate::client::{Client, id_in};
use crate::cluster::{AGENT, AgentFlags, Cluster, RESTORED};
use crate::world::{pick, sleep, within};

/// How many commands a server accepts on one connection before it answers.
const UNDER_WAY: usize = 256;
/// The statistics that depend on time, or on the files of the server.
const CHANGING: [&str; 3] = ["age: ", "time-left: ", "file: "];

/// There is only one connection, so its replies do not depend on time. Its member may be the leader.
pub(super) async fn commands_under_way_are_answered_as_by_one_server_when_the_leader_changes()
-> Result<()> {
    let cluster = three().await?;
    let mut client = cluster.client(0).await?;
    let (mut jobs, mut batches) = (0, Vec::new());
    for is_kill in [[false; 9].as_slice(), &[true; 3]].concat() {
        let next = if is_kill { pick(&[1, 2]) } else { roles(&cluster).await?[1] };
        if is_kill {
            transfer(&cluster, next).await?;
        }
        let is_over = Cell::new(false);
        let commands = async {
            while !is_over.get() {
                let batch = Vec::from_iter((0..UNDER_WAY).map(|_| any_command(&mut jobs)));
                batches.push((replies_to(&mut client, &batch).await?, batch));
            }
            anyhow::Ok(())
        };
        let fault = async {
            sleep(within(1..40)).await;
            match is_kill {
                true => cluster.kill(next),
                false => transfer(&cluster, next).await?,
            }
            is_over.set(true);
            Ok(())
        };
        tokio::try_join!(commands, fault)?;
        recover(&cluster, &cluster.members()).await?;
    }
    client.expect_silence(1_000).await?;
    cluster.hosts[RESTORED].machine.state.lock().is_foreign = true;
    cluster.spawn(RESTORED);
    cluster.until_serving(RESTORED).await?;
    let mut single = cluster.client(RESTORED).await?;
    for (replies, batch) in batches {
        let wanted = replies_to(&mut single, &batch).await?;
        for ((command, reply), wanted) in batch.iter().zip(replies).zip(wanted) {
            ensure!(reply == wanted, "{command:?} got {reply:?}, not {wanted:?}");
        }
    }
    Ok(())
}

/// `jobs` counts the puts so far.
fn any_command(jobs: &mut u64) -> String {
    // Some of these jobs are deleted or not put yet, so that `NOT_FOUND` is compared too.
    let job = within(jobs.saturating_sub(60)..*jobs + 3);
    match within(0..8) {
        0..3 => {
            *jobs += 1;
            format!("put {} 0 1000 5\r\n{}", within(0..5), within(10_000..100_000))
        }
        3..5 => "reserve-with-timeout 0".to_owned(),
        5 => format!("stats-job {job}"),
        _ => format!("delete {job}"),
    }
}

/// Sends all commands at once. The replies lack what is [`CHANGING`].
async fn replies_to(client: &mut Client, commands: &[String]) -> Result<Vec<String>> {
    client.send(&commands.join("\r\n")).await?;
    let mut replies = Vec::new();
    for _ in commands {
        let (line, body) = client.reply_with_body().await?;
        let body = String::from_utf8(body)?;
        let kept = body.lines().filter(|it| !CHANGING.iter().any(|name| it.starts_with(name)));
        let head = if line.starts_with("OK ") { "OK" } else { &line };
        replies.push(Vec::from_iter([head].into_iter().chain(kept)).join("|"));
    }
    Ok(replies)
}

/// A read must see the earlier writes of its connection, and all writes that were acknowledged to others.
pub(super) async fn reads_see_earlier_writes_while_the_leader_changes() -> Result<()> {
    let (cluster, is_over) = (three().await?, Cell::new(false));
    let pairs = [(0, 1), (1, 2), (2, 0), (1, 0)].map(async |(own, other)| {
        let tube = format!("pair-{own}-{other}");
        let (mut own, mut other) = (cluster.client(own).await?, cluster.client(other).await?);
        own.enter(&tube).await?;
        while !is_over.get() {
            read_behind_writes(&mut own, &tube).await?;
            let id = own.put("0 0 1000", "x").await?;
            other.expect(&format!("peek {id}"), "FOUND").await?;
            other.expect(&format!("delete {id}"), "DELETED").await?;
            own.expect(&format!("peek {id}"), "NOT_FOUND").await?;
            sleep(within(0..20)).await;
        }
        anyhow::Ok(())
    });
    let changes = async {
        for _ in 0..10 {
            sleep(within(50..200)).await;
            transfer(&cluster, roles(&cluster).await?[1]).await?;
        }
        is_over.set(true);
        Ok(())
    };
    let race = async { tokio::try_join!(try_join_all(pairs), changes).map(drop) };
    Load::on(&cluster.members()).around(&cluster, race).await
}

async fn read_behind_writes(client: &mut Client, tube: &str) -> Result<()> {
    let stats_tube = format!("stats-tube {tube}");
    let first = ["put 7 0 1000 1\r\nx", "peek-ready", &stats_tube, "reserve", "peek-ready"];
    let mut replies = replies_to(client, &first.map(str::to_owned)).await?;
    let id = id_in(&replies[0], "INSERTED")?;
    let reads = format!("stats-job {id},peek {id}");
    let second = format!("{reads},bury {id} 9,{reads},delete {id},{reads},peek-buried");
    let second = Vec::from_iter(second.split(',').map(str::to_owned));
    replies.extend(replies_to(client, &second).await?);
    let (found, reserved) = (format!("FOUND {id} 1|x"), format!("RESERVED {id} 1|x"));
    let wanted = [
        &["INSERTED", &found, "|current-jobs-ready: 1|", &reserved, "NOT_FOUND"][..],
        &["|state: reserved|", &found, "BURIED", "|state: buried|", &found, "DELETED"],
        &["NOT_FOUND"; 3],
    ];
    for (reply, wanted) in replies.iter().zip(wanted.concat()) {
        ensure!(reply.contains(wanted), "expected {wanted:?}, got {reply:?}, among {replies:?}");
    }
    Ok(())
}

/// The members resend their early ops in some order, so one of two opposite handovers could be reordered.
pub(super) async fn a_pause_survives_a_failover_while_its_tube_passes_between_members() -> Result<()>
{
    let cluster = three().await?;
    let [leader, one, other] = roles(&cluster).await?;
    let mut handovers = Vec::new();
    for (tube, from, to) in [("a", one, other), ("b", other, one)] {
        let (mut first, mut second) = (cluster.client(from).await?, cluster.client(to).await?);
        first.expect(&format!("watch {tube}"), "WATCHING 2").await?;
        second.expect(&format!("pause-tube {tube} 600"), "PAUSED").await?;
        handovers.push((tube, first, second));
    }
    for (tube, _, second) in &mut handovers {
        second.expect(&format!("watch {tube}"), "WATCHING 2").await?;
    }
    for (tube, first, _) in &mut handovers {
        first.expect(&format!("ignore {tube}"), "WATCHING 1").await?;
    }
    cluster.kill(leader);
    // Each put is committed behind the early ops of its member.
    for (_, first, _) in &mut handovers {
        first.put("0 0 600", "x").await?;
    }
    for (tube, _, second) in &mut handovers {
        second.expect_stats(&format!("stats-tube {tube}"), "pause", 600).await?;
    }
    Ok(())
}

pub(super) async fn sessions_keep_their_tubes_when_the_leader_fails_with_their_early_ops()
-> Result<()> {
    let cluster = three().await?;
    cluster.start_agent_with(AGENT, AgentFlags::DEFAULT, std::future::pending()).await?;
    for harm in [Harm::Kill, Harm::Freeze] {
        let [leader, follower, _] = roles(&cluster).await?;
        let mut clients = clients_with_early_ops(&cluster, follower, &format!("{harm:?}")).await?;
        harm.inflict(&cluster, leader).await?;
        let (tube, direct) = &mut clients[0];
        direct.expect(&format!("stats-tube {tube}"), "OK ").await?;
        for (tube, client) in &mut clients {
            let id = client.put("0 0 600", "x").await?;
            client.expect("reserve-with-timeout 0", &format!("RESERVED {id} ")).await?;
            client.expect_stats(&format!("stats-tube {tube}"), "total-jobs", 1).await?;
        }
        recover(&cluster, &[leader]).await?;
        sleep(3_000).await;
    }
    Ok(())
}

/// A client of `follower`, and clients of the agent, each with its own tube. Only some of the openings are committed.
async fn clients_with_early_ops(
    cluster: &Cluster,
    follower: usize,
    prefix: &str,
) -> Result<Vec<(String, Client)>> {
    let mut clients = vec![(prefix.to_owned(), cluster.client(follower).await?)];
    for number in 0..12 {
        let mut client = cluster.client(AGENT).await?;
        if number < 6 {
            client.put("0 0 600", "x").await?;
        }
        clients.push((format!("{prefix}-{number}"), client));
    }
    for (tube, client) in clients.iter_mut().rev() {
        client.enter(tube).await?;
    }
    Ok(clients)
}
