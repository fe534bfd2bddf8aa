//! Busy clients for a window of time, while somebody may read pages of the port for metrics.

use std::{
    io::{self, Read, Write},
    net::{Ipv4Addr, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use hdrhistogram::Histogram;

use crate::common::{Fallible, client::Client, clock, server::Server, wire::Reply};

/// Clients that put, reserve and delete jobs one by one.
const CLIENTS: usize = 16;
const WINDOW: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The password of a console whose overview is read.
pub(crate) const PASSWORD: &str = "bench";

/// Somebody who reads pages again and again.
#[derive(Clone, Copy)]
pub(crate) struct Reader {
    pub(crate) paths: &'static [&'static str],
    pub(crate) interval: Duration,
}

/// The figures of one window.
pub(crate) struct Window {
    pub(crate) cycles_per_second: f64,
    /// The server's processor time for a command, and the 99th percentile of its latency, microseconds.
    pub(crate) cpu: f64,
    pub(crate) p99: f64,
    /// How long each reading took.
    pub(crate) scrapes: Vec<Duration>,
}

/// The median, the least and the greatest.
pub(crate) fn middle(ratios: &mut [f64]) -> String {
    ratios.sort_by(f64::total_cmp);
    let (least, most) = (ratios[0], ratios[ratios.len() - 1]);
    format!("{:.2} [{least:.2}-{most:.2}]", ratios[ratios.len() / 2])
}

fn metrics_port(server: &Server) -> Option<u16> {
    let log = server.log_tail();
    let (_, rest) = log.split_once("metrics are at http://127.0.0.1:")?;
    rest.split_once('/')?.0.parse().ok()
}

/// Runs the busy clients for one window.
pub(crate) fn window(server: &Server, reader: Option<Reader>) -> Fallible<Window> {
    let port = reader.map(|_| metrics_port(server).ok_or("the log names no port")).transpose()?;
    let cpu_before = server.cpu()?;
    let has_ended = Arc::new(AtomicBool::new(false));
    let scraper =
        port.zip(reader).map(|(port, reader)| thread::spawn(move || scrape(port, reader)));
    let started = clock::now();
    let clients: Vec<_> = (0..CLIENTS)
        .map(|number| {
            let (address, has_ended) = (server.address(), Arc::clone(&has_ended));
            thread::spawn(move || {
                let client = Client::connect(address).map_err(|error| error.to_string())?;
                work(client, number, &has_ended).map_err(|error| error.to_string())
            })
        })
        .collect();
    thread::sleep(WINDOW);
    has_ended.store(true, Ordering::Relaxed);
    let mut latency = Histogram::<u64>::new(2)?;
    for client in clients {
        latency.add(client.join().expect("a client does not panic")?)?;
    }
    let elapsed = clock::now() - started;
    let scrapes = scraper.map(|it| it.join().expect("a scraper does not panic")).transpose()?;
    // A cycle has three commands.
    let cycles_per_second = latency.len() as f64 / 3.0 / elapsed.as_secs_f64();
    let cpu = (server.cpu()? - cpu_before).as_secs_f64() * 1e6 / latency.len() as f64;
    let p99 = latency.value_at_quantile(0.99) as f64 / 1000.0;
    Ok(Window { cycles_per_second, cpu, p99, scrapes: scrapes.unwrap_or_default() })
}

/// Puts, reserves and deletes jobs in one of the tubes. Returns the latencies, nanoseconds.
fn work(mut client: Client, number: usize, has_ended: &AtomicBool) -> Fallible<Histogram<u64>> {
    client.send(format!("use tube-{number}\r\nwatch tube-{number}\r\n").as_bytes())?;
    client.receive()?;
    client.receive()?;
    let mut latency = Histogram::new(2)?;
    let mut timed = |command: &[u8]| -> Fallible<u64> {
        let started = clock::now();
        client.send(command)?;
        let reply = client.receive()?;
        latency.record(u64::try_from((clock::now() - started).as_nanos())?)?;
        match reply {
            Reply::Inserted(id) | Reply::Reserved { id, .. } => Ok(id),
            Reply::Deleted => Ok(0),
            other => Err(format!("a wrong reply: {other:?}").into()),
        }
    };
    while !has_ended.load(Ordering::Relaxed) {
        timed(b"put 0 0 600 5\r\nhello\r\n")?;
        let id = timed(b"reserve\r\n")?;
        timed(format!("delete {id}\r\n").as_bytes())?;
    }
    Ok(latency)
}

/// Reads until the window ends. Returns how long it took each time.
fn scrape(port: u16, reader: Reader) -> io::Result<Vec<Duration>> {
    let cookie = if reader.paths.contains(&"/") { log_in(port)? } else { String::new() };
    let mut scrapes = Vec::new();
    for _ in 0..WINDOW.as_millis() / reader.interval.as_millis() {
        let started = clock::now();
        for path in reader.paths {
            send(port, &format!("GET {path}"), &format!("Cookie: {cookie}"), "", 200)?;
        }
        scrapes.push(clock::now() - started);
        thread::sleep(reader.interval.saturating_sub(clock::now() - started));
    }
    Ok(scrapes)
}

/// Returns the cookie of a new session.
fn log_in(port: u16) -> io::Result<String> {
    let form = format!("name=bench&password={PASSWORD}");
    let answer = send(port, "POST /login", "Origin: http://localhost", &form, 303)?;
    let cookie = answer.split("set-cookie: ").nth(1).and_then(|it| it.split(';').next());
    cookie.map(str::to_owned).ok_or_else(|| io::Error::other("the login has set no cookie"))
}

/// Returns the answer if it has this status.
fn send(port: u16, request: &str, header: &str, body: &str, status: u16) -> io::Result<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    let length = body.len();
    write!(
        stream,
        "{request} HTTP/1.1\r\nHost: localhost\r\n{header}\r\nContent-Length: {length}\r\n\r\n{body}"
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    match answer.starts_with(&format!("HTTP/1.1 {status} ")) {
        true => Ok(answer),
        false => Err(io::Error::other(format!("{request}: {answer:.200}"))),
    }
}
