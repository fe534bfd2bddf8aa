//! What the tests of clusters share: clients that hold jobs and wait during a fault, and a load.

use std::time::Duration;

use beanpole_chaos::history::History;
use serde_json::json;

use crate::support::{Client, Cluster, Load, PATIENCE, Traffic, Verdict};

/// The writes before and after each fault. There are enough for all connections.
const WRITES_AROUND: u64 = 200;

/// Makes `member` the leader. A transfer is repeated, because on a busy machine the member may be too slow for it.
pub(super) fn lead(cluster: &mut Cluster, member: usize) {
    let transfer = json!({"do": "transfer", "to": cluster.id(member)});
    cluster.wait_for("the member to lead", 3 * PATIENCE, |it| {
        it.change(member, &transfer).is_ok() && it.leader_now() == Some(member)
    });
}

/// Clients whose state must survive the faults of other members: each has a reserve that waits, a reserved
/// job, and commands after a waiting reserve.
pub(super) struct Keepers(Vec<Keeper>);

struct Keeper {
    name: String,
    parked: Client,
    holding: Client,
    held: u64,
}

impl Keepers {
    /// Connects to these members.
    pub(super) fn at(cluster: &Cluster, members: &[usize]) -> Self {
        Self(members.iter().map(|&member| Keeper::at(cluster, member)).collect())
    }

    /// Checks that no reply has come, and that the right ones come after the jobs are put at `member`.
    pub(super) fn check(self, cluster: &Cluster, member: usize) {
        let mut putter = cluster.client(member);
        for keeper in self.0 {
            keeper.check(&mut putter);
        }
    }
}

impl Keeper {
    fn at(cluster: &Cluster, member: usize) -> Self {
        let name = format!("kept-{member}");
        let mut holding = cluster.client(member);
        holding.expect(&format!("use held-{name}"), &format!("USING held-{name}"));
        let put = holding.put("5 0 1000", b"held").expect("the member serves");
        let held = put.strip_prefix("INSERTED ").and_then(|id| id.parse().ok());
        let held = held.unwrap_or_else(|| panic!("a put is answered {put}"));
        holding.expect(&format!("reserve-job {held}"), &format!("RESERVED {held} 4\r\nheld"));
        let mut parked = cluster.client(member);
        parked.expect(&format!("watch {name}"), "WATCHING 2");
        // Two commands follow the one that waits. They must be answered after it, in order.
        let commands = format!("reserve\r\nuse {name}\r\nlist-tube-used\r\n");
        parked.send(commands.as_bytes()).expect("the member serves");
        Self { name, parked, holding, held }
    }

    fn check(mut self, putter: &mut Client) {
        let name = &self.name;
        assert!(
            self.parked.is_silent_for(Duration::from_millis(50)),
            "{name}: a parked reserve was answered or closed: {:?}",
            String::from_utf8_lossy(self.parked.unread())
        );
        putter.expect(&format!("use {name}"), &format!("USING {name}"));
        let put = putter.put("0 0 1000", b"late").expect("the member serves");
        let id = put.strip_prefix("INSERTED ").unwrap_or_else(|| panic!("put: {put}"));
        let replies =
            [format!("RESERVED {id} 4\r\nlate"), format!("USING {name}"), format!("USING {name}")];
        for wanted in replies {
            let came = next(&mut self.parked);
            let silence = if self.parked.is_silent_for(Duration::ZERO) { "open" } else { "closed" };
            assert_eq!(came, wanted, "{name}, {silence}");
        }
        let held = self.held;
        self.holding.expect(&format!("touch {held}"), "TOUCHED");
        putter.expect(&format!("delete {held}"), "NOT_FOUND");
        self.holding.expect(&format!("delete {held}"), "DELETED");
        self.parked.expect(&format!("delete {id}"), "DELETED");
    }
}

/// The next reply, without its last line end.
pub(super) fn next(client: &mut Client) -> String {
    let reply = client.reply(PATIENCE).unwrap_or_default();
    String::from_utf8_lossy(&reply).trim_end_matches("\r\n").to_owned()
}

/// Calls `course` with the running load of clients. The load also runs before and after it, and all promises
/// must be kept. Returns the history, for further checks.
pub(super) fn under_load(
    cluster: &mut Cluster,
    load: &Load,
    course: impl FnOnce(&mut Cluster, &Traffic),
) -> History {
    let traffic = Traffic::start(load);
    let before = traffic.wait_for_writes(WRITES_AROUND, PATIENCE);
    before.unwrap_or_else(|why| panic!("before: {why}"));
    course(cluster, &traffic);
    let after = traffic.wait_for_writes(WRITES_AROUND, PATIENCE);
    after.unwrap_or_else(|why| panic!("after: {why}"));
    let serving = (0..cluster.member_count()).find(|&member| {
        load.addresses.contains(&cluster.address(member)) && cluster.try_client(member).is_ok()
    });
    let through = cluster.address(serving.expect("a member that was under load serves"));
    let history = traffic.finish(through).unwrap_or_else(|why| panic!("at the end: {why}"));
    let verdict = Verdict::of(&history);
    assert!(verdict.is_clean(), "{verdict:#?}");
    history
}
