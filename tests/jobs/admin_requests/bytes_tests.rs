//! The bytes of each tube, in all views and after every way in which a server gets its jobs.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use beanpole_protocol::admin::{JobSort, Reply, Request, TubesRequest};

use super::{ask, jobs, of, put_all};
use crate::monitoring::console::{self, Visitor};
use crate::monitoring::metrics::get;
use crate::support::{Client, Machine, PATIENCE, Server, ServerOptions, wait_for_log, wait_until};

/// The bytes of the tubes that have any; `None` while the server counts them.
fn bytes(data: &Path) -> Option<BTreeMap<String, u64>> {
    let Reply::Tubes(page) = ask(data, &Request::Tubes(TubesRequest::default())) else {
        panic!("the server has not listed its tubes");
    };
    let tubes = page.tubes.into_iter().filter(|tube| tube.bytes != Some(0));
    tubes.map(|tube| Some((tube.name, tube.bytes?))).collect()
}

/// Waits until the server knows the bytes of its tubes, and compares them with its list of jobs.
pub(crate) fn expect_bytes_of_jobs(data: &Path) {
    let mut sums = BTreeMap::new();
    for job in jobs(data, &of(""), JobSort::Queue).into_iter().filter(|job| job.bytes > 0) {
        *sums.entry(job.tube).or_default() += job.bytes;
    }
    assert!(!sums.is_empty(), "{} has no jobs", data.display());
    wait_until("the bytes are known", PATIENCE, || bytes(data).is_some());
    assert_eq!(bytes(data), Some(sums));
}

/// A server with the smallest memory budget and a console, and the port of that.
fn start(host: &Machine, data: &str, flags: &[&str]) -> (Server, u16) {
    let flags = [&["--memory", "96M"], flags].concat().into_iter().map(str::to_owned);
    let flags = flags.chain(console::flags(&host.path(""))).collect();
    console::start(ServerOptions { flags, data: Some(host.path(data)), ..Default::default() })
}

#[test]
fn every_view_shows_the_tube_that_takes_the_space_and_not_the_one_with_most_jobs() {
    let host = Machine::new();
    let (mut server, port) = start(&host, "data", &[]);
    let mut client = server.connect();
    put_all(&mut client, "mail", 1000, 0, "x");
    put_all(&mut client, "video", 400, 0, &"v".repeat(60_000));
    let expected = Some([("mail".to_owned(), 1000), ("video".to_owned(), 24_000_000)].into());
    let has_cold_jobs = || fs::read_dir(host.path("data/runs")).is_ok_and(|it| it.count() > 0);
    wait_until("jobs are evicted", PATIENCE, has_cold_jobs);

    let listed = host.output("tube list --sort bytes -b data");
    let first = listed.lines().nth(1).expect("there are tubes");
    assert!(first.starts_with("video ") && first.ends_with(" 24000000"), "{listed}");
    assert_eq!(host.json("tube list mail -b data")["tubes"][0]["bytes"], 1000);
    assert!(!client.ask("stats-tube video").expect("a reply").contains("bytes"));
    let metric = get(port, "/metrics/tubes").value("beanpole_tube_bytes{tube=\"video\"}");
    assert_eq!(metric, Some(24e6));
    let visitor = Visitor::new(port);
    for page in ["/tubes?sort=bytes", "/tube?name=video"] {
        let page = visitor.get(page).body;
        assert!(page.contains(">22.8 MiB<"), "{page}");
    }

    // The backup writes a checkpoint, from which the next start takes the bytes of the cold jobs.
    host.output("backup --to backup -b data");
    server.kill();
    let (mut server, port) = start(&host, "data", &["--disk-free-min", "1000T"]);
    assert_eq!(bytes(&host.path("data")), expected);
    let named = "so it refuses puts. The largest tube is video, with 22.8 MiB of jobs";
    wait_for_log(|| host.run("cluster status -b data").stdout, named);
    wait_for_log(|| Visitor::new(port).get("/").body, named);

    server.kill();
    fs::remove_file(host.path("data/identity")).expect("the server has written it");
    host.output("restore --from backup -b restored");
    host.output("recover --from data --to salvaged");
    for data in ["restored", "salvaged"] {
        let _server = start(&host, data, &[]);
        assert_eq!(bytes(&host.path(data)), expected, "{data}");
    }
}

#[test]
fn the_problem_of_full_memory_names_the_largest_tube() {
    let host = Machine::new();
    let flags = ["--in-memory", "--memory", "96M"].map(str::to_owned).into();
    let flags = [flags, console::flags(&host.path(""))].concat();
    let (mut server, port) = console::start(ServerOptions { flags, ..Default::default() });
    let mut client = server.connect();
    put_all(&mut client, "mail", 1000, 0, "x");
    client.ask("use video").expect("a reply");
    let mut put = || client.put("0 0 60", &[b'v'; 60_000]).expect("a reply");
    assert!((0..2000).any(|_| put() == "OUT_OF_MEMORY"), "120 MB fit into the budget");
    let visitor = Visitor::new(port);
    wait_for_log(
        || visitor.get("/").body,
        "is full, so it refuses puts. The largest tube is video, with ",
    );
}

#[test]
fn a_problem_names_the_largest_tube_only_to_those_who_may_see_it() {
    let mut member = Machine::new();
    let mut server = member.create("");
    let [owner, stranger] = ["owner --allow look=secret", "stranger --allow look=mail"]
        .map(|operator| member.log_in(&format!("--admin {operator}")));
    let mut client = Client::unix(&member.data().join("client.sock")).expect("it listens");
    put_all(&mut client, "mail", 5, 0, "x");
    put_all(&mut client, "secret", 1, 0, "longer");
    server.kill();
    member.variables.push(("BEANPOLE_DISK_FREE_MIN".to_owned(), "1000T".to_owned()));
    let _server = member.create("");
    wait_for_log(|| owner.run("cluster status").stdout, "The largest tube is secret, with 6 B");
    let shown = stranger.run("cluster status").stdout;
    assert!(shown.contains("so it refuses puts\n") && !shown.contains("largest"), "{shown}");
}
