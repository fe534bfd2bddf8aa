//! Proxies for both ends of a transfer, which hold a command at a chosen point.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;

use crate::support::{Client, PATIENCE};

/// There is a point before each matching request, and one before its reply.
#[derive(Default)]
pub(super) struct Trap {
    state: Mutex<State>,
    released: Condvar,
}

#[derive(Default)]
struct State {
    words: &'static [&'static str],
    points_left: Option<usize>,
    caught: Option<String>,
    goes_on: bool,
}

impl Trap {
    /// Lets so many points pass, of requests that contain one of `words`.
    pub(super) fn set(&self, words: &'static [&'static str], points: usize) {
        let mut state = self.state();
        (state.words, state.points_left) = (words, Some(points));
    }

    /// The point at which a command is held.
    pub(super) fn caught(&self) -> Option<String> {
        self.state().caught.clone()
    }

    /// Lets the connection go on, or cuts it.
    pub(super) fn release(&self, goes_on: bool) {
        *self.state() = State { goes_on, ..State::default() };
        self.released.notify_all();
    }

    /// An address that leads to a client port.
    pub(super) fn before_port(self: &Arc<Self>, server: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").expect("the address is free");
        let (address, trap) = (listener.local_addr().expect("it is bound"), Arc::clone(self));
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let trap = Arc::clone(&trap);
                thread::spawn(move || trap.pass_commands(&stream, server));
            }
        });
        address
    }

    /// Makes `dir` stand for a member's data directory.
    pub(super) fn before_member(self: &Arc<Self>, dir: &Path, data: PathBuf) {
        let (listener, trap) = (
            UnixListener::bind(dir.join("admin.sock")).expect("the address is free"),
            Arc::clone(self),
        );
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (trap, data) = (Arc::clone(&trap), data.clone());
                thread::spawn(move || trap.pass_request(&stream, &data));
            }
        });
    }

    fn pass_commands(&self, mut stream: &TcpStream, server: SocketAddr) -> Option<()> {
        let mut server = Client::to(server).ok()?;
        stream.set_nodelay(true).ok()?;
        for line in BufReader::new(stream).lines().map_while(Result::ok) {
            self.point("before", &line)?;
            server.send(format!("{line}\r\n").as_bytes()).ok()?;
            let reply = server.reply(PATIENCE)?;
            self.point("after", &line)?;
            stream.write_all(&reply).ok()?;
        }
        None
    }

    fn pass_request(&self, mut stream: &UnixStream, data: &Path) -> Option<()> {
        let request = BufReader::new(stream).lines().next()?.ok()?;
        self.point("before", &request)?;
        let mut member = UnixStream::connect(data.join("admin.sock")).ok()?;
        writeln!(member, "{request}").ok()?;
        let reply = BufReader::new(member).lines().next()?.ok()?;
        self.point("after", &request)?;
        writeln!(stream, "{reply}").ok()
    }

    fn point(&self, when: &str, request: &str) -> Option<()> {
        let mut state = self.state();
        let matches = state.words.iter().any(|word| request.contains(word));
        let Some(left) = state.points_left.filter(|_| matches) else { return Some(()) };
        state.points_left = left.checked_sub(1);
        if left > 0 {
            return Some(());
        }
        state.caught = Some(format!("{when} {request:.200}"));
        self.released
            .wait_while(state, |state| state.caught.is_some())
            .expect("no holder panics")
            .goes_on
            .then_some(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder panics")
    }
}
