//! Beyond its TTR, the rule `overrun` keeps a job only for a worker whose host answers.

use std::thread::sleep;
use std::time::Duration;

use super::application::reserve;
use super::scene::{Place, Route, Scene, play_all};
use crate::support::{Client, PATIENCE, now, wait_until};

/// How soon after its TTR the job of a silent host must return.
const RETURNS_WITHIN: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
enum Worker {
    /// It runs for longer than a silent host would keep its job.
    IsSlow,
    /// Its host dies during a job with this TTR.
    Dies(u64),
    /// Its host dies in `reserve`, so that the reply with the next job is never acknowledged.
    DiesWaiting,
    /// Its host freezes with an overdue job, and with one whose TTR is an hour.
    Freezes,
}

#[test]
#[ignore = "release: long"]
fn only_a_host_that_answers_keeps_an_overdue_job() {
    let workers =
        [Worker::IsSlow, Worker::Dies(2), Worker::Dies(25), Worker::DiesWaiting, Worker::Freezes];
    let routes = [Route::Direct, Route::Tls, Route::SharedAgent];
    let cases: Vec<_> = routes.iter().flat_map(|it| workers.map(|worker| (*it, worker))).collect();
    play_all(&cases, |&(route, worker), place| {
        println!("{route:?}, {worker:?}: {}", play(place, route, worker));
    });
}

fn play(place: Place<'_>, route: Route, kind: Worker) -> String {
    let mut scene = Scene::start(place, route);
    scene.set_rule("overrun=10m");
    let (mut worker, mut other) =
        (scene.connect().expect("it listens"), scene.bystander().expect("it listens"));
    let ttr = if let Worker::Dies(ttr) = kind { ttr } else { 2 };
    if matches!(kind, Worker::DiesWaiting) {
        worker.send(b"reserve\r\n").expect("it is connected");
        wait_for_waiter(&mut other);
        scene.set_cut(true);
    }
    let ttr_end = now() + Duration::from_secs(ttr);
    other.expect(&format!("put 0 0 {ttr} 1\r\nx"), "INSERTED 1");
    match kind {
        Worker::DiesWaiting => {}
        Worker::IsSlow | Worker::Dies(_) => assert_eq!(reserve(&mut worker), 1),
        Worker::Freezes => {
            other.expect("put 1 0 3600 1\r\nx", "INSERTED 2");
            worker.send(b"reserve\r\nreserve\r\n").expect("it is connected");
            let replies = [(); 2].map(|()| worker.reply_line().expect("a reply"));
            assert_eq!(replies, ["RESERVED 1 1\r\nx", "RESERVED 2 1\r\nx"]);
        }
    }
    if matches!(kind, Worker::Dies(_) | Worker::Freezes) {
        // With an unacknowledged reply, the kernel would send no keepalive probes.
        sleep(Duration::from_millis(500));
        scene.set_cut(true);
    }
    other.send(b"reserve\r\n").expect("it is connected");
    let reply = other.reply((ttr_end + RETURNS_WITHIN).saturating_duration_since(now()));
    let (reply, late) = (reply.map(String::from_utf8), now().checked_duration_since(ttr_end));
    if matches!(kind, Worker::IsSlow) {
        assert_eq!(reply, None, "{route:?}");
        worker.expect("delete 1", "DELETED");
        return "keeps its job".to_owned();
    }
    assert_eq!(reply, Some(Ok("RESERVED 1 1\r\nx\r\n".to_owned())), "{route:?}, {kind:?}");
    if matches!(kind, Worker::Freezes) {
        // By now, more probes are unanswered than usually end a connection.
        other.expect("delete 1", "DELETED");
        other.expect("reserve-with-timeout 20", "TIMED_OUT");
        scene.set_cut(false);
        worker.expect("touch 2", "TOUCHED");
    }
    format!("the job returns {:.1?} after its TTR", late.expect("the TTR has ended"))
}

fn wait_for_waiter(client: &mut Client) {
    wait_until("the worker waits", PATIENCE, || {
        client.ask("stats").expect("a reply").contains("current-waiting: 1\n")
    });
}
