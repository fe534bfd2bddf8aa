//! The step in which an operator makes mistakes. Each command must be refused with the right advice, or change nothing.

use anyhow::{Context, Result, ensure};

use super::host::text;
use super::member::Member;
use super::world::{MEMBERS, World};

/// One member stops, and then loses its disk. The others keep their quorum, so no job is exempt from the checks.
pub(super) fn make_mistakes(world: &mut World) -> Result<()> {
    let backup = world.backup.as_ref().context("there is no backup")?.path.clone();
    let key = world.recovery_key.clone();
    let restore = ["restore", "--from", &backup, "--recovery-key", &key, "--again"];
    let cluster = text(&world.operator.run(&["cluster", "status"])?, "cluster")?;
    let mut victim = world.members.remove(world.random.index(MEMBERS));
    let (id, running) = (victim.id()?.to_string(), world.members[0].id()?.to_string());
    let token = world.operator.invite(&[])?.token;
    Member::expect_refusal(&victim.host, &restore, "a server is running")?;

    victim.server.stop()?;
    let recover = ["cluster", "recover", "--confirm", &format!("lost-{cluster:.8}")];
    Member::expect_refusal(&victim.host, &recover, "running with a quorum")?;
    let (emptied, spare) = (victim.lose_disk()?, world.provider.host("spare")?);
    let (wrong_id, dead) =
        (["join", &token, "--replace", &running], format!("Name member {id} instead"));
    let mut mistakes: [(_, &[&str], &str); 5] = [
        (&emptied, &restore, "running with a quorum"),
        (&spare, &restore, "running with a quorum"),
        (&emptied, &["cluster", "create"], "expects a member"),
        (&emptied, &wrong_id, &dead),
        (&spare, &wrong_id, &dead),
    ];
    world.random.shuffle(&mut mistakes);
    mistakes
        .iter()
        .try_for_each(|(host, command, words)| Member::expect_refusal(host, command, words))?;
    let removed = world.operator.once(&["cluster", "remove", &running]);
    ensure!(removed.is_err(), "a running member was removed while another was down");

    // The right command, and then its repetition at the next start.
    let mut member = Member::join(emptied, &token, &["--replace", &id])?;
    let new_id = member.id()?;
    member.server.stop()?;
    let member = Member::join(member.host, &token, &["--replace", &id])?;
    ensure!(member.id()? == new_id, "the repeated join has made another member");
    world.members.push(member);
    ensure!(
        text(&world.operator.run(&["cluster", "status"])?, "cluster")? == cluster,
        "there is another cluster"
    );
    world.back_up()
}
