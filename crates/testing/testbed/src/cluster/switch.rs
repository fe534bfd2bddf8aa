//! Slow and lossy networks: a TUN device between the members, with a process that delays and drops packets.
//! It also works with kernels that do not have `netem`.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::Ipv4Addr;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use serde_json::json;

/// The process. It is Python, because creating the device needs an ioctl, which is unsafe code in Rust. Each
/// line of its input sets the treatment of all further packets. It ends at the end of its input, so it ends
/// with the test. It has a high priority, so that a busy machine does not add delays.
const SWITCH: &str =
    "import fcntl, heapq, itertools, json, os, random, select, socket, struct, subprocess, sys, time
name, seed = sys.argv[1:]
os.nice(-20)
tun = os.open('/dev/net/tun', os.O_RDWR | os.O_NONBLOCK)
fcntl.ioctl(tun, 0x400454ca, struct.pack('16sH14x', name.encode(), 0x1001))
subprocess.run(['ip', 'link', 'set', name, 'up', 'txqueuelen', '10000'], check=True)
chance, count, late, free = random.Random(int(seed)), itertools.count(), [], {}
plain, kinds = (0, 0, 0, None, 0, None, None), {}
all_ways, ends, their_ways = plain, set(), plain
print('ready', flush=True)
def kind_of(packet):
    if packet[9] != 6:
        return 0
    sender = packet[12:16] + packet[20:22]
    link = frozenset([sender, packet[16:20] + packet[22:24]])
    data, known = packet[20 + (packet[32] >> 4) * 4:], kinds.get(link)
    if data.startswith(b'bnpl') and not isinstance(known, bytes):
        kinds[link] = sender
    elif data and known == sender and not data.startswith(b'bnpl'):
        kinds[link] = data[0]
    return kinds.get(link, 0)
def take(packet, now):
    way = packet[12:20]
    worse = way[:4] in ends or way[4:] in ends
    delay, jitter, loss, rate, buffer, longest, lost_kind = their_ways if worse else all_ways
    if kind_of(packet) == lost_kind or len(packet) > (longest or 65536) or chance.random() < loss:
        return
    if rate:
        begin = max(now, free.get(way, now))
        if begin - now > buffer:
            return
        now = free[way] = begin + len(packet) / rate
    heapq.heappush(late, (now + delay + jitter * chance.random(), next(count), packet))
while True:
    wait = max(0, late[0][0] - time.monotonic()) if late else None
    there = select.select([tun, sys.stdin], [], [], wait)[0]
    if sys.stdin in there:
        line = sys.stdin.readline()
        if not line:
            break
        all_ways, ends, their_ways = json.loads(line)
        ends = set(map(socket.inet_aton, ends))
        print('ready', flush=True)
    try:
        for _ in range(256 if tun in there and len(late) < 50000 else 0):
            take(os.read(tun, 65536), time.monotonic())
    except BlockingIOError:
        pass
    while late and late[0][0] <= time.monotonic():
        try:
            os.write(tun, heapq.heappop(late)[2])
        except OSError:
            pass
";

/// The queue of a connection with limited bandwidth, as the time to send it. Routers have similar queues.
/// Further packets are lost.
const BUFFER: Duration = Duration::from_millis(50);

/// The quality of the network from one member to another.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Way {
    /// The least delay of each packet.
    pub delay: Duration,
    /// The largest random delay in addition. It also changes the order of packets.
    pub jitter: Duration,
    /// The part of packets that are lost, percent.
    pub lost_percent: u8,
    /// The bandwidth in each direction between two members. `None` without a limit.
    pub bytes_per_second: Option<u32>,
    /// Longer packets are lost without an error, as behind a tunnel that filters ICMP.
    pub packet_bytes_max: Option<u16>,
    /// The packets of links with this purpose are lost. The switch must have seen their handshakes, without TLS.
    pub lost_links: Option<u8>,
}

impl Way {
    /// A network with this round-trip time.
    pub fn of_round_trip(time: Duration) -> Self {
        Self { delay: time / 2, ..Self::default() }
    }

    /// Two networks, one after the other.
    #[must_use]
    pub fn and(self, next: Self) -> Self {
        let rates = self.bytes_per_second.into_iter().chain(next.bytes_per_second);
        Self {
            delay: self.delay + next.delay,
            jitter: self.jitter + next.jitter,
            lost_percent: self.lost_percent.max(next.lost_percent),
            bytes_per_second: rates.min(),
            packet_bytes_max: self.packet_bytes_max.into_iter().chain(next.packet_bytes_max).min(),
            lost_links: self.lost_links.or(next.lost_links),
        }
    }

    /// The values for the process: times in seconds, the loss as a fraction, and bytes per second.
    fn words(self) -> serde_json::Value {
        let [delay, jitter, buffer] =
            [self.delay, self.jitter, BUFFER].map(|time| time.as_secs_f64());
        let lost = f64::from(self.lost_percent) / 100.0;
        json!([
            delay,
            jitter,
            lost,
            self.bytes_per_second,
            buffer,
            self.packet_bytes_max,
            self.lost_links
        ])
    }
}

/// The process with its device. Both are removed when this is dropped.
#[derive(Debug)]
pub(super) struct Switch {
    process: Child,
    output: BufReader<ChildStdout>,
}

impl Switch {
    /// Creates the device `name` in a namespace.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub(super) fn start(namespace: &str, name: &str, seed: u64) -> Result<Self, String> {
        let mut process = inside(namespace, "python3")
            .args(["-c", SWITCH, name, &seed.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| format!("nsenter: {error}"))?;
        let output = BufReader::new(process.stdout.take().expect("it is piped"));
        let mut switch = Self { process, output };
        switch.expect_ready()?;
        Ok(switch)
    }

    /// Sets the quality of all connections to `all`, and of those that begin or end at `ends` to `theirs`.
    ///
    /// # Errors
    ///
    /// What this machine or this user lacks.
    pub(super) fn set(&mut self, all: Way, ends: &[Ipv4Addr], theirs: Way) -> Result<(), String> {
        let line = json!([all.words(), ends, theirs.words()]);
        let input = self.process.stdin.as_mut().ok_or("the switch has ended")?;
        writeln!(input, "{line}").map_err(|error| error.to_string())?;
        self.expect_ready()
    }

    fn expect_ready(&mut self) -> Result<(), String> {
        let mut word = String::new();
        self.output.read_line(&mut word).map_err(|error| error.to_string())?;
        if word == "ready\n" {
            return Ok(());
        }
        let mut errors = self.process.stderr.take().ok_or("the switch has ended")?;
        let mut said = String::new();
        errors.read_to_string(&mut said).map_err(|error| error.to_string())?;
        Err(said.lines().last().unwrap_or("the switch says nothing").to_owned())
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        // This fails if the process has ended already.
        drop(self.process.kill());
        self.process.wait().expect("a child can be waited for");
    }
}

/// A command that runs a program in a network namespace. `ip netns exec` would also create a mount namespace,
/// which keeps the disks of other members mounted.
pub(super) fn inside(namespace: &str, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/run/netns/{namespace}")).arg("--").arg(program);
    command
}
