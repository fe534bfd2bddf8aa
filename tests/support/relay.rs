//! A TCP relay that a test can hold up.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

/// Stops forwarding requests after a number of bytes, until it is opened.
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    left: Arc<AtomicUsize>,
    replies_left: Arc<AtomicUsize>,
}

impl Relay {
    pub(crate) fn to(target: SocketAddr, bytes: usize) -> Self {
        Self::start(target, bytes, Duration::ZERO, None)
    }

    /// One that stops before the first occurrence of a word in each connection, even within a write.
    pub(crate) fn until(target: SocketAddr, word: &'static [u8]) -> Self {
        Self::start(target, usize::MAX, Duration::ZERO, Some(word))
    }

    /// One that never stops, and delays requests for longer than a local command takes.
    pub(crate) fn distant(target: SocketAddr) -> Self {
        Self::start(target, usize::MAX, Duration::from_millis(25), None)
    }

    fn start(
        target: SocketAddr,
        bytes: usize,
        delay: Duration,
        word: Option<&'static [u8]>,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = listener.local_addr().expect("it is bound");
        let left = Arc::new(AtomicUsize::new(bytes));
        let replies_left = Arc::new(AtomicUsize::new(usize::MAX));
        let relay =
            Self { address, left: Arc::clone(&left), replies_left: Arc::clone(&replies_left) };
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let Ok(onward) = TcpStream::connect(target) else { continue };
                let back = (onward.try_clone(), stream.try_clone());
                let (Ok(from), Ok(to)) = back else { continue };
                let replies_left = Arc::clone(&replies_left);
                thread::spawn(move || pass(from, to, &replies_left, Duration::ZERO, None));
                let left = Arc::clone(&left);
                thread::spawn(move || pass(stream, onward, &left, delay, word));
            }
        });
        relay
    }

    pub(crate) fn is_shut(&self) -> bool {
        self.left.load(Ordering::Relaxed) == 0
    }

    /// Stops forwarding replies, until it is opened.
    pub(crate) fn hold_replies(&self) {
        self.replies_left.store(0, Ordering::Relaxed);
    }

    pub(crate) fn open(&self) {
        self.replies_left.store(usize::MAX, Ordering::Relaxed);
        self.left.store(usize::MAX, Ordering::Relaxed);
    }
}

/// Copies bytes until one side ends. Waits while `left` is 0.
fn pass(
    mut from: TcpStream,
    mut to: TcpStream,
    left: &AtomicUsize,
    delay: Duration,
    mut word: Option<&[u8]>,
) {
    let mut buffer = [0; 16 * 1024];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        thread::sleep(delay);
        let mut bytes = &buffer[..count];
        if let Some(at) = word.and_then(|word| bytes.windows(word.len()).position(|it| it == word))
        {
            if to.write_all(&bytes[..at]).is_err() {
                break;
            }
            (bytes, word) = (&bytes[at..], None);
            left.store(0, Ordering::Relaxed);
        }
        while left.load(Ordering::Relaxed) == 0 {
            thread::sleep(Duration::from_millis(1));
        }
        let less = |left: usize| Some(left.saturating_sub(count));
        let _ = left.try_update(Ordering::Relaxed, Ordering::Relaxed, less);
        if to.write_all(bytes).is_err() {
            break;
        }
    }
    // This fails if the other side has ended already.
    drop(to.shutdown(Shutdown::Both));
}
