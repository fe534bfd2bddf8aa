//! `move` and `import --to` under permissions and tube rules: jobs arrive in the right state, or
//! the command fails with the cause.

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{
    Client, Ended, PATIENCE, Relay, Server, ServerOptions, Target, Transport, agent_of, run_to_end,
    tube_command, wait_until,
};

const ALL: &str = "put=* work=* look=*";
/// A server whose anonymous clients have limited permissions.
struct Restricted {
    server: Server,
    dir: TempDir,
}

impl Restricted {
    fn new(permissions: &str) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory can be made");
        let tokens = dir.path().join("tokens");
        fs::write(&tokens, format!("anonymous: {permissions}\n")).expect("it is writable");
        let flags = vec![format!("--tokens={}", tokens.display()), "-F".to_owned()];
        let data = Some(dir.path().join("data"));
        let options = ServerOptions { flags, data, transport: Transport::Tcp };
        let mut server = Server::start(Target::Beanpole, options);
        server.connect().ask("list-tubes").expect("it serves");
        Self { server, dir }
    }

    /// One with two buried jobs in [`TUBE`].
    fn with_buried(permissions: &str) -> Self {
        let new = Self::new(permissions);
        for line in ["put mail.out a", "put mail.out b", "bury mail.out --yes"] {
            new.tube(line);
        }
        new
    }

    fn tube(&self, line: &str) -> String {
        let words: Vec<_> = line.split(' ').collect();
        let ended = run_to_end(&mut tube_command(&self.dir.path().join("data"), &words));
        let ended = ended.expect("it ends");
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        ended.stdout
    }

    /// The states of all jobs, by id.
    fn states(&self) -> String {
        let page: Value =
            serde_json::from_str(&self.tube("jobs * --sort id --json")).expect("JSON");
        let jobs = page["jobs"].as_array().expect("a list of jobs").iter();
        jobs.map(|job| job["state"].as_str().expect("a state")).collect::<Vec<_>>().join(" ")
    }

    /// Returns a worker that holds the only reservation that [`TUBE`] allows.
    fn saturate(&mut self) -> Client {
        self.tube("set mail.out max_reserved=1");
        self.tube("put mail.out held --ttr 1h");
        let mut worker = self.server.connect();
        assert!(worker.ask("reserve-job 1").expect("it serves").starts_with("RESERVED"));
        worker
    }

    fn move_to(&self, to: &Self) -> Ended {
        self.move_with(&["--to", &to.server.address()])
    }

    fn move_with(&self, arguments: &[&str]) -> Ended {
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        command.args(["move", "--from", &self.server.address()]).args(arguments);
        run_to_end(&mut command).expect("the move ends")
    }
}

#[track_caller]
fn expect(ended: &Ended, code: i32, message: &str) {
    assert!(ended.code == Some(code) && ended.stderr.contains(message), "{message}: {ended:?}");
}

fn expect_permission_error(source: &str, target: &str) {
    let (from, to) = (Restricted::with_buried(source), Restricted::new(target));
    expect(&from.move_to(&to), 1, "Check the permissions");
    assert_eq!([from.states(), to.states()], ["buried buried", ""]);
}

#[test]
fn move_keeps_buried_jobs_that_the_target_cannot_bury() {
    expect_permission_error(ALL, "put=*");
}

#[test]
fn move_fails_without_permission_to_reserve() {
    expect_permission_error("look=*", ALL);
}

#[test]
fn move_needs_only_work_at_the_source() {
    let (from, to) = (Restricted::with_buried("work=*"), Restricted::new(ALL));
    expect(&from.move_to(&to), 0, "");
    assert_eq!([from.states(), to.states()], ["", "buried buried"]);
}

#[test]
fn move_needs_target_permissions_only_for_tubes_with_jobs() {
    let (from, to) = (Restricted::with_buried(ALL), Restricted::new("put=mail.* work=mail.*"));
    expect(&from.move_to(&to), 0, "");
    assert_eq!([from.states(), to.states()], ["", "buried buried"]);
}

#[test]
fn move_checks_the_permission_for_the_default_tube() {
    let from = Restricted::with_buried(ALL);
    from.tube("move mail.out --to default --yes");
    expect(&from.move_to(&Restricted::new("put=* work=mail.*")), 1, "(tube default");
    assert_eq!(from.states(), "buried buried");
    let to = Restricted::new("put=default work=default");
    expect(&from.move_to(&to), 0, "");
    assert_eq!([from.states(), to.states()], ["", "buried buried"]);
}

#[test]
fn a_full_default_tube_does_not_hide_a_missing_permission() {
    let (from, to) = (Restricted::with_buried(ALL), Restricted::new("put=* work=mail.*"));
    from.tube("move mail.out --to default --yes");
    to.tube("set default max_jobs=1");
    to.tube("put default own");
    let relay = Relay::until(to.server.address().parse().unwrap(), b"key ");
    let ended = thread::scope(|scope| {
        let mover = scope.spawn(|| from.move_with(&["--to", &relay.address.to_string()]));
        wait_until("the first put", PATIENCE, || relay.is_shut() || mover.is_finished());
        to.tube("set default max_jobs=10");
        relay.open();
        mover.join().expect("it ends")
    });
    assert_eq!([from.states(), to.states()], ["buried buried", "ready"]);
    expect(&ended, 1, "Raise the tube's max_jobs");
}

#[test]
fn a_slow_probe_does_not_reach_a_worker_and_its_reservation_ends() {
    let (from, mut to) = (Restricted::with_buried(ALL), Restricted::new(ALL));
    let mut worker = to.server.connect();
    worker.expect_prefix("watch mail.out", "WATCHING ");
    let relay = Relay::until(to.server.address().parse().unwrap(), b"delete ");
    let (reply, stats, ended) = thread::scope(|scope| {
        let mover = scope.spawn(|| from.move_with(&["--to", &relay.address.to_string()]));
        wait_until("the probe to be reserved", PATIENCE, || relay.is_shut());
        let reply = worker.ask("reserve-with-timeout 2");
        let stats = worker.ask("stats-job 1");
        relay.open();
        (reply.expect("it serves"), stats.expect("it serves"), mover.join().expect("it ends"))
    });
    assert_eq!(reply.trim_end(), "TIMED_OUT");
    assert!(stats.contains("\nttr: 60\n"), "{stats}");
    expect(&ended, 0, "");
}

#[test]
fn move_empties_a_limited_pool_and_loses_no_job_to_coalescing() {
    let (from, to) = (Restricted::new(ALL), Restricted::new("put=mail.*"));
    for line in ["set mail.* pool=mail rate=1/h", "put mail.out a", "put mail.out b"] {
        from.tube(line);
    }
    to.tube("set mail.* coalesce=true");
    expect(&from.move_to(&to), 0, "");
    assert_eq!([from.states(), to.states()], ["", "ready ready"]);
}

#[test]
fn move_takes_the_idle_tubes_of_a_named_pool_even_at_the_tube_limit() {
    let (mut from, to) = (Restricted::new(ALL), Restricted::new(ALL));
    let _worker = from.saturate();
    for line in [
        "set mail.* pool=mail",
        "set mail.out --inherit",
        "put mail.out a",
        "put mail.idle b",
        "put other c",
    ] {
        from.tube(line);
    }
    let run = |line: &str| {
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        run_to_end(command.args(line.split(' ')).current_dir(from.dir.path())).expect("it ends")
    };
    expect(&run("cluster limits --tubes 4 -b data"), 0, "");
    expect(&run("tube clear mail --yes -b data"), 0, "Its other tubes are 'mail.out', 'mail.*'");
    expect(&run("tube set mail max_jobs=1 -b data"), 0, "do not apply to the pool's tubes");
    let line =
        format!("move --tube mail --from {} --to {}", from.server.address(), to.server.address());
    expect(&run(&line), 1, "OUT_OF_MEMORY (tube mail.out)");
    assert_eq!([from.states(), to.states()], ["reserved ready ready", "ready"]);
    from.tube("set other coalesce=true");
    expect(&run("tube put other d -b data"), 0, "this tube coalesces");
}

#[test]
fn move_warns_of_jobs_that_it_cannot_see() {
    let (from, to) = (Restricted::with_buried("look=mail.* work=mail.*"), Restricted::new(ALL));
    from.tube("put hidden x");
    expect(&from.move_to(&to), 0, "the source still has jobs");
    assert_eq!([from.states(), to.states()], ["ready", "buried buried"]);
}

#[test]
fn move_detects_the_same_server_with_permissions_for_one_tube() {
    let only = Restricted::with_buried("put=mail.out work=mail.out look=mail.out");
    expect(&only.move_to(&only), 1, "the same server");
    let agent = agent_of(&[Relay::distant(only.server.address().parse().unwrap()).address]);
    agent.client().expect_prefix("stats", "OK ");
    let to = agent.address().to_string();
    expect(&only.move_with(&["--to", &to, "--dry-run"]), 1, "the same server");
}

#[test]
fn a_mover_learns_which_queue_it_has_reached_without_look() {
    let id = |server: &mut Restricted| {
        let mut mover = server.server.connect();
        mover.expect_prefix("watch beanpole-move", "WATCHING ");
        mover.expect_prefix("ignore default", "WATCHING ");
        let stats = mover.ask("stats-tube beanpole-move").expect("it serves");
        stats.split_once("\nqueue: ").expect(&stats).1.to_owned()
    };
    let [mut one, mut other] = [(); 2].map(|()| Restricted::new("put=mail.out"));
    assert_eq!(id(&mut one), id(&mut one));
    assert_ne!(id(&mut one), id(&mut other));
}

/// Laravel's workers send `ignore` in every round.
#[test]
fn a_busy_source_is_not_taken_for_a_distant_target() {
    let (mut from, to) = (Restricted::with_buried(ALL), Restricted::new("put=mail.* work=mail.*"));
    let agent = agent_of(&[Relay::distant(to.server.address().parse().unwrap()).address]);
    let (mut worker, is_over) = (from.server.connect(), AtomicBool::new(false));
    let ended = thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                worker.expect_prefix("ignore other", "WATCHING ");
            }
        });
        let ended = from.move_with(&["--to", &agent.address().to_string()]);
        is_over.store(true, Ordering::Relaxed);
        ended
    });
    expect(&ended, 0, "");
    assert_eq!([from.states(), to.states()], ["", "buried buried"]);
}

#[test]
fn a_dry_run_needs_no_more_permissions_than_the_move() {
    let (from, to) = (Restricted::with_buried(ALL), Restricted::new("put=mail.* work=mail.*"));
    let ended = from.move_with(&["--to", &to.server.address(), "--dry-run"]);
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
    assert!(ended.stdout.contains("Would be moved: 2."), "{ended:?}");
}

#[test]
fn move_respects_max_reserved_at_the_source() {
    let (from, to) = (Restricted::with_buried(ALL), Restricted::new(ALL));
    from.tube("set mail.out max_reserved=1 max_failures=1");
    expect(&from.move_to(&to), 0, "");
    assert_eq!([from.states(), to.states()], ["", "buried buried"]);
}

#[test]
fn move_leaves_no_copy_when_target_rules_refuse_and_can_be_repeated() {
    let (from, mut to) = (Restricted::with_buried(ALL), Restricted::new(ALL));
    let _worker = to.saturate();
    let ended = from.move_to(&to);
    assert_eq!([from.states(), to.states()], ["buried buried", "reserved"]);
    expect(&ended, 1, "max_reserved");
    to.tube("set mail.out max_reserved= max_jobs=2");
    expect(&from.move_to(&to), 1, "max_jobs");
    assert_eq!([from.states(), to.states()], ["buried", "reserved buried"]);
    to.tube("set mail.out max_jobs=");
    expect(&from.move_to(&to), 0, "");
    assert_eq!([from.states(), to.states()], ["", "reserved buried buried"]);
}

#[test]
fn jobs_that_are_retried_after_a_refused_move_arrive() {
    let (from, mut to) = (Restricted::with_buried(ALL), Restricted::new(ALL));
    let _worker = to.saturate();
    expect(&from.move_to(&to), 1, "max_reserved");
    from.tube("retry mail.out --yes");
    expect(&from.move_to(&to), 0, "");
    assert_eq!([from.states(), to.states()], ["", "reserved ready ready"]);
}

#[test]
fn jobs_that_the_target_refuses_to_bury_arrive_once_and_are_named() {
    // More than one command can name.
    const JOBS: usize = 150;
    let (mut from, mut to) = (Restricted::new(ALL), Restricted::new(ALL));
    let mut producer = from.server.connect();
    producer.expect_prefix("use mail.out", "USING ");
    for _ in 0..JOBS {
        producer.put("0 0 600", &[b'x'; 300]).expect("it serves");
    }
    from.tube("bury mail.out --yes");
    to.tube("set mail.out max_reserved=1");
    to.tube("put mail.out held --ttr 1h");
    let mut worker = to.server.connect();
    // It passes the probes, and holds up the batch of puts.
    let relay = Relay::to(to.server.address().parse().unwrap(), 5_000);
    let ended = thread::scope(|scope| {
        let mover = scope.spawn(|| from.move_with(&["--to", &relay.address.to_string()]));
        wait_until("the first puts to arrive", PATIENCE, || relay.is_shut());
        worker.expect_prefix("reserve-job 1", "RESERVED ");
        relay.open();
        mover.join().expect("it ends")
    });
    expect(&ended, 1, "were moved, but not buried");
    assert_eq!(from.states(), "");
    for advice in ended.stderr.split('`').filter_map(|it| it.strip_prefix("beanpole tube ")) {
        // At the wrong server, the ids alone would select jobs of any tube.
        let ids = advice.strip_prefix("bury 'mail.out' ").expect("it names the tube");
        let ids = ids.strip_suffix(" --profile TARGET").expect("it spares the default cluster");
        to.tube(&format!("bury mail.out {ids}"));
    }
    let stats = worker.ask("stats-tube mail.out").expect("it serves");
    for line in [format!("current-jobs-buried: {JOBS}\n"), "current-jobs-delayed: 0\n".to_owned()] {
        assert!(stats.contains(&line), "{stats}");
    }
}

#[test]
fn a_move_is_repeated_although_its_copies_have_filled_the_target() {
    let (mut from, mut to) = (Restricted::with_buried(ALL), Restricted::new(ALL));
    to.tube("set mail.out max_jobs=2");
    // The puts of an attempt that ended before it buried them.
    let stats = from.server.connect().ask("stats").expect("it serves");
    let origin = stats.lines().find_map(|line| line.strip_prefix("id: ")).expect("it has an id");
    let mut mover = to.server.connect();
    mover.expect_prefix("use mail.out", "USING ");
    for (id, body) in [(1, b"a"), (2, b"b")] {
        mover.expect_prefix(&format!("key beanpole-move/{origin}/{id}"), "KEYED");
        mover.put("0 600 60", body).expect("it serves");
    }
    expect(&from.move_to(&to), 0, "");
    assert_eq!([from.states(), to.states()], ["", "buried buried"]);
}
