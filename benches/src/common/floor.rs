//! The floor: the least work that a durable `put` takes, as a baseline for the server's speed.
//!
//! The leader reads what has arrived, sends it to its followers, writes and syncs it, waits for one follower,
//! and replies. There is no queue, checksum, election or recovery. On a fast disk, each process has one thread.
//! On a slow one, writes overlap.

mod overlapping;

use std::{
    collections::VecDeque,
    env,
    fs::File,
    io::{self, Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    os::{
        fd::{AsFd, OwnedFd},
        unix::{fs::FileExt, net::UnixStream},
    },
    path::Path,
    process::{Command, ExitCode},
    time::Duration,
};

use beanpole_testbed::{PATIENCE, Process, ready_port};
use rustix::{
    buffer::spare_capacity,
    event::{PollFd, PollFlags, epoll, poll},
    io::Errno,
    net::{RecvFlags, recv},
};

use self::overlapping::Overlapping;
use super::{Fallible, clock::now};

/// The first argument of a benchmark that runs as a floor process.
const ARGUMENT: &str = "--run-as-floor";
const LOG_BYTES: u64 = 32 << 20;
const PAGE_BYTES: usize = 4096;
const READ_BYTES_MAX: usize = 256 << 10;
const EVENTS_MAX: usize = 1024;
const LISTENER: u64 = u64::MAX;
/// The key of the sockets that report synced bytes to an overlapping leader.
const PROGRESS: u64 = u64::MAX - 1;
/// Writes overlap if each of [`PROBES`] syncs takes this long. Below that, the handoff to a thread costs more.
const SLOW_WRITE: Duration = Duration::from_micros(500);
const PROBES: usize = 8;

/// Starts a leader and its followers, with their files in `dir`. Returns them, and the leader's address.
pub(crate) fn start(dir: &Path, followers: usize) -> Fallible<(Vec<Process>, SocketAddr)> {
    let (mut processes, mut ports) = (Vec::new(), Vec::new());
    for number in 0..=followers {
        let mut command = Command::new(env::current_exe()?);
        command.arg(ARGUMENT).arg(dir.join(format!("{number}.log")));
        if number == followers {
            command.arg("lead").args(ports.iter().map(u16::to_string));
        }
        let output = dir.join(format!("{number}.out"));
        let mut process = Process::logging(&mut command, File::create(&output)?)?;
        let port = || ready_port(&std::fs::read_to_string(&output).ok()?);
        ports.push(process.wait_for(PATIENCE, port)?);
        processes.push(process);
    }
    Ok((processes, (Ipv4Addr::LOCALHOST, ports[followers]).into()))
}

/// Serves until the process is killed, if [`start`] has started it. Returns `None` otherwise.
pub(crate) fn serve_if_asked() -> Option<ExitCode> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let [first, path, role @ ..] = &arguments[..] else { return None };
    let error = (first == ARGUMENT).then(|| serve(path.as_ref(), role))?.err()?;
    eprintln!("floor: {error}");
    Some(ExitCode::FAILURE)
}

fn serve(path: &Path, role: &[String]) -> Fallible<()> {
    let mut log = Log::create(path)?;
    let is_slow = log.is_slow()?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    eprintln!("ready, listening on {}", listener.local_addr()?);
    let [_lead, ports @ ..] = role else {
        return if is_slow { follow_overlapping(&listener, path) } else { follow(&listener, log) };
    };
    let connect = |port: &String| Ok(TcpStream::connect(format!("127.0.0.1:{port}"))?);
    let followers: Vec<_> = ports.iter().map(connect).collect::<Fallible<_>>()?;
    followers.iter().try_for_each(|follower| follower.set_nodelay(true))?;
    if is_slow {
        lead_overlapping(&listener, path, &followers)
    } else {
        lead(&listener, log, &followers)
    }
}

/// Syncs what the leader sends, and acknowledges it with the total number of bytes.
fn follow(listener: &TcpListener, mut log: Log) -> Fallible<()> {
    let (mut leader, _) = listener.accept()?;
    leader.set_nodelay(true)?;
    let mut buffer = vec![0; READ_BYTES_MAX];
    while let count @ 1.. = leader.read(&mut buffer)? {
        log.append(&buffer[..count])?;
        leader.write_all(&log.total_bytes.to_le_bytes())?;
    }
    Err("the leader has closed the connection".into())
}

fn follow_overlapping(listener: &TcpListener, path: &Path) -> Fallible<()> {
    let (mut leader, _) = listener.accept()?;
    leader.set_nodelay(true)?;
    let mut log = Overlapping::start(path, LOG_BYTES, leader.try_clone()?)?;
    let mut buffer = vec![0; READ_BYTES_MAX];
    while let count @ 1.. = leader.read(&mut buffer)? {
        log.append(&buffer[..count]);
    }
    Err("the leader has closed the connection".into())
}

fn lead(listener: &TcpListener, mut log: Log, followers: &[TcpStream]) -> Fallible<()> {
    let (mut clients, mut batch, mut owed) = (Clients::new(listener)?, Vec::new(), Vec::new());
    loop {
        clients.read(&mut batch, &mut owed)?;
        if !batch.is_empty() {
            followers.iter().try_for_each(|mut follower| follower.write_all(&batch))?;
            log.append(&batch)?;
            wait_for_one(followers, log.total_bytes)?;
            batch.clear();
        }
        owed.drain(..).try_for_each(|owed| clients.reply(owed))?;
    }
}

fn lead_overlapping(listener: &TcpListener, path: &Path, followers: &[TcpStream]) -> Fallible<()> {
    let (mut clients, mut batch, mut owed) = (Clients::new(listener)?, Vec::new(), Vec::new());
    let (own, reporter) = UnixStream::pair()?;
    let mut log = Overlapping::start(path, LOG_BYTES, reporter)?;
    // The first is the leader's own log.
    let mut reports = vec![(own.as_fd(), 0)];
    reports.extend(followers.iter().map(|follower| (follower.as_fd(), 0)));
    for (socket, _) in &reports {
        epoll::add(
            &clients.set,
            socket,
            epoll::EventData::new_u64(PROGRESS),
            epoll::EventFlags::IN,
        )?;
    }
    let mut waiting = VecDeque::new();
    loop {
        let has_progress = clients.read(&mut batch, &mut owed)?;
        if !batch.is_empty() {
            followers.iter().try_for_each(|mut follower| follower.write_all(&batch))?;
            let end = log.append(&batch);
            waiting.extend(owed.iter().map(|owed| (end, *owed)));
            batch.clear();
        }
        owed.clear();
        for (socket, synced) in reports.iter_mut().filter(|_| has_progress) {
            let mut report = [0; 8];
            // Each report is one small write, so it arrives whole.
            match recv(*socket, &mut report, RecvFlags::DONTWAIT) {
                Ok((8, _)) => *synced = u64::from_le_bytes(report),
                Err(Errno::AGAIN) => {}
                other => return Err(format!("no report of synced bytes: {other:?}").into()),
            }
        }
        let replicated = reports[1..].iter().map(|(_, synced)| *synced).max().unwrap_or(u64::MAX);
        while let Some((_, owed)) = waiting.pop_front_if(|it| it.0 <= replicated.min(reports[0].1))
        {
            clients.reply(owed)?;
        }
    }
}

/// The connections of the leader.
struct Clients<'a> {
    listener: &'a TcpListener,
    set: OwnedFd,
    /// Each client has its socket, and the bytes of an incomplete command.
    sockets: Vec<(TcpStream, Vec<u8>)>,
    events: Vec<epoll::Event>,
    buffer: Vec<u8>,
    replies: Vec<u8>,
    last_id: u64,
}

/// A client, and the number of its puts that have no reply yet.
type Owed = (usize, u64);

impl<'a> Clients<'a> {
    fn new(listener: &'a TcpListener) -> io::Result<Self> {
        let set = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        epoll::add(&set, listener, epoll::EventData::new_u64(LISTENER), epoll::EventFlags::IN)?;
        let (events, buffer) = (Vec::with_capacity(EVENTS_MAX), vec![0; READ_BYTES_MAX]);
        Ok(Self {
            listener,
            set,
            sockets: Vec::new(),
            events,
            buffer,
            replies: Vec::new(),
            last_id: 0,
        })
    }

    /// Waits for events, and adds complete puts to `batch`. Returns whether there was [`PROGRESS`].
    fn read(&mut self, batch: &mut Vec<u8>, owed: &mut Vec<Owed>) -> io::Result<bool> {
        epoll::wait(&self.set, spare_capacity(&mut self.events), None)?;
        let mut has_progress = false;
        for key in self.events.drain(..).map(|event| event.data.u64()) {
            if key == PROGRESS {
                has_progress = true;
                continue;
            }
            let Some((client, unread)) = self.sockets.get_mut(key as usize) else {
                let (client, _) = self.listener.accept()?;
                client.set_nodelay(true)?;
                let key = epoll::EventData::new_u64(self.sockets.len() as u64);
                epoll::add(&self.set, &client, key, epoll::EventFlags::IN)?;
                self.sockets.push((client, Vec::new()));
                continue;
            };
            match client.read(&mut self.buffer)? {
                0 => epoll::delete(&self.set, client)?,
                count => unread.extend_from_slice(&self.buffer[..count]),
            }
            let (puts, bytes) = complete_puts(unread);
            batch.extend(unread.drain(..bytes));
            owed.push((key as usize, puts));
        }
        Ok(has_progress)
    }

    fn reply(&mut self, (client, puts): Owed) -> io::Result<()> {
        let mut ids = self.last_id + 1..=self.last_id + puts;
        self.replies.clear();
        ids.try_for_each(|id| write!(self.replies, "INSERTED {id}\r\n"))?;
        self.last_id += puts;
        self.sockets[client].0.write_all(&self.replies)
    }
}

/// The number of complete `put` commands at the start of `bytes`, and their total length.
fn complete_puts(bytes: &[u8]) -> (u64, usize) {
    let length = |rest: &[u8]| {
        let line = str::from_utf8(&rest[..rest.iter().position(|&byte| byte == b'\r')?]).ok()?;
        let body_bytes: usize = line.strip_prefix("put ")?.rsplit(' ').next()?.parse().ok()?;
        Some(line.len() + body_bytes + 4).filter(|&length| length <= rest.len())
    };
    let (mut puts, mut end) = (0, 0);
    while let Some(length) = length(&bytes[end..]) {
        (puts, end) = (puts + 1, end + length);
    }
    (puts, end)
}

/// Waits until one follower has synced `total_bytes`. Returns at once without followers.
fn wait_for_one(followers: &[TcpStream], total_bytes: u64) -> Fallible<()> {
    let mut is_committed = followers.is_empty();
    while !is_committed {
        let mut ready: Vec<_> = followers.iter().map(|it| PollFd::new(it, PollFlags::IN)).collect();
        poll(&mut ready, None)?;
        for (mut follower, _) in
            followers.iter().zip(&ready).filter(|it| !it.1.revents().is_empty())
        {
            let mut synced = [0; 8];
            follower.read_exact(&mut synced)?;
            is_committed |= u64::from_le_bytes(synced) == total_bytes;
        }
    }
    Ok(())
}

/// A file that is overwritten in a circle. It is filled in advance, so that a sync changes no metadata.
struct Log {
    file: File,
    total_bytes: u64,
}

impl Log {
    fn create(path: &Path) -> io::Result<Self> {
        let mut file = File::create(path)?;
        // Larger writes would create large folios, which make each later sync slower.
        (0..LOG_BYTES).step_by(PAGE_BYTES).try_for_each(|_| file.write_all(&[0; PAGE_BYTES]))?;
        file.sync_all()?;
        Ok(Self { file, total_bytes: 0 })
    }

    fn is_slow(&mut self) -> io::Result<bool> {
        let mut fastest = Duration::MAX;
        for _ in 0..PROBES {
            let began = now();
            self.append(&[0])?;
            fastest = fastest.min(now() - began);
        }
        self.total_bytes = 0;
        Ok(fastest >= SLOW_WRITE)
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, self.total_bytes % LOG_BYTES)?;
        self.total_bytes += bytes.len() as u64;
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use std::{thread, time::Duration};

    use beanpole_testbed::Client;

    use super::*;

    const PUT: &[u8] = b"put 0 0 60 2\r\nhi\r\n";

    #[test]
    fn a_put_counts_only_when_it_is_complete() {
        let two = PUT.repeat(2);
        for cut in 0..=two.len() {
            let puts = cut / PUT.len();
            assert_eq!(complete_puts(&two[..cut]), (puts as u64, puts * PUT.len()));
        }
    }

    #[test]
    fn the_leader_replies_only_after_its_write_and_one_acknowledgement() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = Log { file: file.reopen().unwrap(), total_bytes: 0 };
        let [listener, peers] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let links = [(); 2].map(|()| TcpStream::connect(peers.local_addr().unwrap()).unwrap());
        let mut followers = [(); 2].map(|()| peers.accept().unwrap().0);
        let mut client = Client::to(listener.local_addr().unwrap()).unwrap();
        thread::spawn(move || lead(&listener, log, &links));

        client.send(PUT).unwrap();
        for follower in &mut followers {
            let mut received = [0; PUT.len()];
            follower.read_exact(&mut received).unwrap();
            assert_eq!(received, PUT);
        }
        followers[0].write_all(&(PUT.len() as u64 - 1).to_le_bytes()).unwrap();
        assert!(client.is_silent_for(Duration::from_millis(100)));
        followers[1].write_all(&(PUT.len() as u64).to_le_bytes()).unwrap();
        assert_eq!(client.reply_line().unwrap(), "INSERTED 1");
        assert_eq!(std::fs::read(file.path()).unwrap(), PUT);
    }
}
