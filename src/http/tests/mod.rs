//! The console with a server that is made up, for what a real one takes long to have or to do.

mod fake;

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::runtime::{Builder, Runtime};

use self::fake::{Fake, JOBS, MARKED_JOB};
use super::MetricsPort;
use beanpole_console::{Console, PAGES_MAX, Password};
use beanpole_metrics::{Board, Family};
use beanpole_protocol::admin::JobChange;
use beanpole_system::clock::{Clock, SystemClock};

/// No page of a large server is longer, bytes.
const PAGE_BYTES_MAX: usize = 128 << 10;

/// A console, and the server behind it.
struct Site {
    port: u16,
    server: Arc<Fake>,
    /// The cookie and the token of a session.
    login: Option<(String, String)>,
    /// The server's. It ends with the test.
    _runtime: Runtime,
}

struct Answer {
    status: u16,
    head: String,
    body: String,
}

impl Answer {
    /// What is between two texts.
    fn between(&self, start: &str, end: &str) -> &str {
        let behind = self.body.split_once(start).map(|(_, rest)| rest);
        let found = behind.and_then(|rest| rest.split_once(end));
        found.unwrap_or_else(|| panic!("{start}: {}", self.body)).0
    }

    fn header(&self, name: &str) -> &str {
        let line = self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        line.unwrap_or_else(|| panic!("{name}: {}", self.head))
    }
}

impl Site {
    fn new() -> Self {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new(None));
        let board = Arc::new(Board::new(Arc::clone(&clock)));
        let jobs = Family::gauges("jobs", "Jobs.", "state", [("ready", JOBS)]);
        board.post("serving".to_owned(), vec![jobs]);
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("password");
        std::fs::write(&path, "bean").expect("it can be written");
        let password = Password::read(&path).expect("a good file");
        let console = Arc::new(Console::new(Arc::clone(&board), clock, Some(password)));
        let server = Arc::new(Fake::default());
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a thread can start");
        runtime.block_on(async { console.connect(Arc::clone(&server) as _) });
        let port = MetricsPort::bind("127.0.0.1:0").expect("a port is free");
        let number = port.address().port();
        port.start(board, None, Some(console)).expect("a thread can start");
        let mut site = Self { port: number, server, login: None, _runtime: runtime };
        let answer = site.post("/login", "name=ann&password=bean");
        let cookie =
            answer.header("set-cookie").split(';').next().expect("it has a value").to_owned();
        site.login = Some((cookie, String::new()));
        let token = site.get("/members").between("name=\"token\" value=\"", "\"").to_owned();
        site.login.as_mut().expect("it was set").1 = token;
        site
    }

    fn send(&self, request: &str, body: &str) -> Answer {
        let cookie = self.login.as_ref().map_or("", |(cookie, _)| cookie);
        let text = format!(
            "{request} HTTP/1.1\r\nHost: localhost:{port}\r\nOrigin: http://localhost:{port}\r\n\
             Cookie: {cookie}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len(),
            port = self.port
        );
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).expect("it listens");
        stream.write_all(text.as_bytes()).expect("the port reads");
        let mut text = String::new();
        stream.read_to_string(&mut text).expect("the port answers");
        let (head, body) = text.split_once("\r\n\r\n").expect("it is HTTP");
        let status = head[9..12].parse().expect("it has a status");
        Answer { status, head: head.to_owned(), body: body.to_owned() }
    }

    fn get(&self, address: &str) -> Answer {
        self.send(&format!("GET {address}"), "")
    }

    fn post(&self, path: &str, form: &str) -> Answer {
        let token = self.login.as_ref().map_or("", |(_, token)| token);
        self.send(&format!("POST {path}"), &format!("{form}&token={token}"))
    }

    /// Follows a page that goes on by itself, until it does not or `is_enough`.
    fn follow(&self, address: &str, is_enough: impl Fn(&Answer) -> bool) -> Answer {
        let mut answer = self.get(address);
        for _ in 0..1000 {
            if !answer.body.contains("http-equiv=\"refresh\"") || is_enough(&answer) {
                return answer;
            }
            let next = answer.between(";url=", "\"").replace("&#38;", "&");
            answer = self.get(&next);
        }
        panic!("it never ends: {}", answer.body);
    }
}

#[test]
fn pages_of_a_large_server_are_short() {
    let site = Site::new();
    for address in [
        "/",
        "/?span=week",
        "/tubes",
        "/tubes?sort=ready",
        "/tubes?pattern=*9&sort=buried",
        "/tube?name=tube-00007",
        "/tube?name=tube-00007&state=buried&sort=age",
        "/job?id=7",
        "/workers",
        "/members",
        "/log",
        "/search",
        "/act?do=delete&tube=tube-00007",
        "/act?do=bury&job=1&job=2",
        "/pause?tubes=*",
        "/put?id=5&mend=1",
    ] {
        let answer = site.get(address);
        assert_eq!(answer.status, 200, "{address}: {}", answer.body);
        assert!(answer.body.len() <= PAGE_BYTES_MAX, "{address}: {} bytes", answer.body.len());
        assert!(answer.body.ends_with("</html>"), "{address}");
    }
    let first = site.get("/tubes");
    assert!(first.body.contains("100,000"), "{}", first.body);
    let next = first.between("<nav class=\"more\" aria-label=\"More\">", "</nav>");
    let next = next.split('"').nth(1).expect("there is a next page").replace("&#38;", "&");
    assert!(site.get(&next).body.contains("tube-00100"), "{next}");
}

#[test]
fn a_search_finds_one_of_many_jobs_whose_body_stays_text() {
    let site = Site::new();
    let found = site.follow("/search?contains=%3Cscript", |_| false);
    assert!(found.body.contains(&format!("/job?id={MARKED_JOB}\"")), "{}", found.body);
    assert!(found.body.contains("10,000,000 scanned"), "{}", found.body);
    for address in
        ["/job?id", "/job?view=text&id", "/job?view=hex&id", "/put?id", "/act?do=bury&job"]
    {
        let page = site.get(&format!("{address}={MARKED_JOB}"));
        assert_eq!(page.status, 200, "{address}");
        assert_eq!(
            page.body.matches("<script").count(),
            1,
            "only the console's own: {}",
            page.body
        );
        assert!(!page.body.contains("</textarea></pre>"), "{}", page.body);
    }
}

#[test]
fn a_large_change_goes_on_in_steps_until_somebody_stops_it() {
    let site = Site::new();
    let begun = site.post("/act", "do=delete&tube=tube-00007&state=ready");
    let page = begun.header("location").to_owned();
    let done = site.follow(&page, |_| false);
    assert!(done.body.contains("Done: 90 jobs"), "{}", done.body);
    assert!(!done.body.contains("Undo"), "this server names no ids: {}", done.body);
    let asked = site.server.changes.lock().clone();
    assert_eq!(asked.len(), 9, "the server does ten jobs in a step");
    let to = JobChange::MoveTo("trash.tube-00007".to_owned());
    assert!(asked.iter().all(|step| step.change == to && step.selection.tubes == "tube-00007"));

    site.server.is_endless.store(true, Ordering::Relaxed);
    let begun = site.post("/act", "do=kick&tube=tube-00007");
    let page = begun.header("location").to_owned();
    assert!(site.get(&page).body.contains("http-equiv=\"refresh\""));
    let id = page.rsplit('=').next().expect("it has an id");
    assert_eq!(site.post("/stop", &format!("id={id}")).status, 303);
    let stopped = site.follow(&page, |_| false);
    assert!(stopped.body.contains("Stopped after "), "{}", stopped.body);
    assert!(site.get("/log").body.contains("delete 90 ready jobs from tube-00007"));
}

#[test]
fn a_server_that_hangs_delays_neither_metrics_nor_what_is_known() {
    let site = Site::new();
    site.server.hangs.store(true, Ordering::Relaxed);
    // More pages than are made at a time, and metrics in the middle of them.
    std::thread::scope(|scope| {
        let pages: Vec<_> = (0..PAGES_MAX + 2).map(|_| scope.spawn(|| site.get("/"))).collect();
        assert_eq!(site.get("/metrics").status, 200);
        assert!(pages.iter().any(|page| !page.is_finished()), "they wait for the server");
        let pages: Vec<_> =
            pages.into_iter().map(|page| page.join().expect("it has ended")).collect();
        let overview = pages.iter().find(|page| page.status == 200).expect("some were made");
        let told = ["did not respond in time", "is busy with earlier requests"];
        assert!(told.iter().any(|text| overview.body.contains(text)), "{}", overview.body);
        assert!(overview.body.contains("10,000,000"), "what was posted last is shown");
    });
    assert_eq!(site.get("/tubes").status, 503);
    site.server.hangs.store(false, Ordering::Relaxed);
    assert_eq!(site.get("/tubes").status, 200);
}
