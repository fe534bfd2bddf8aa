//! A DNS server for the names of members, which can be slow, failing or stale.
//!
//! It knows only the names that it is given, and never forwards a query.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use crate::clock::now;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Further queries are dropped while this many replies are delayed.
const DELAYED_MAX: usize = 1_024;
/// Sizes and codes from RFC 1035, section 4.
const PACKET_BYTES_MAX: usize = 512;
const HEADER_BYTES: usize = 12;
const TYPE_A_CLASS_IN: [u8; 4] = [0, 1, 0, 1];
const NOERROR: u8 = 0;
const SERVFAIL: u8 = 2;
const NXDOMAIN: u8 = 3;

/// How queries for a name are answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DnsAnswer {
    /// With this address, after this delay.
    Address(Ipv4Addr, Duration),
    /// Not at all.
    Timeout,
    /// With SERVFAIL.
    ServerFailure,
    /// With NXDOMAIN.
    NoSuchName,
}

type Zone = BTreeMap<String, DnsAnswer>;

/// A running DNS server. Its thread ends when this is dropped.
#[derive(Debug)]
pub(super) struct Resolver(Arc<Mutex<Zone>>);

impl Resolver {
    pub(super) fn start(socket: UdpSocket) -> io::Result<Self> {
        socket.set_read_timeout(Some(POLL_INTERVAL))?;
        let zone = Arc::default();
        let shared = Arc::downgrade(&zone);
        thread::spawn(move || serve(&socket, &shared));
        Ok(Self(zone))
    }

    pub(super) fn set(&self, name: String, answer: DnsAnswer) {
        lock(&self.0).insert(name, answer);
    }
}

fn lock(zone: &Mutex<Zone>) -> MutexGuard<'_, Zone> {
    zone.lock().unwrap_or_else(PoisonError::into_inner)
}

fn serve(socket: &UdpSocket, zone: &Weak<Mutex<Zone>>) {
    let mut replies: Vec<(Instant, Vec<u8>, SocketAddr)> = Vec::new();
    let mut query = [0; PACKET_BYTES_MAX];
    while let Some(zone) = zone.upgrade() {
        if let Ok((length, client)) = socket.recv_from(&mut query)
            && replies.len() < DELAYED_MAX
            && let Some((reply, delay)) = reply_to(&query[..length], &lock(&zone))
        {
            replies.push((now() + delay, reply, client));
        }
        for (_, reply, client) in replies.extract_if(.., |(due, ..)| *due <= now()) {
            // The client may have been killed.
            drop(socket.send_to(&reply, client));
        }
    }
}

/// The reply and its delay. `None` if the query is truncated or is to time out.
fn reply_to(query: &[u8], zone: &Zone) -> Option<(Vec<u8>, Duration)> {
    let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
    while let length @ 1.. = usize::from(*query.get(at)?) {
        labels.push(String::from_utf8_lossy(query.get(at + 1..=at + length)?));
        at += 1 + length;
    }
    let question = query.get(HEADER_BYTES..=at + TYPE_A_CLASS_IN.len())?;
    let (code, address, delay) = match zone.get(&labels.join(".")) {
        Some(DnsAnswer::Address(address, delay)) => (NOERROR, Some(address), *delay),
        Some(DnsAnswer::Timeout) => return None,
        Some(DnsAnswer::ServerFailure) => (SERVFAIL, None, Duration::ZERO),
        Some(DnsAnswer::NoSuchName) | None => (NXDOMAIN, None, Duration::ZERO),
    };
    let address = address.filter(|_| question.ends_with(&TYPE_A_CLASS_IN));
    // The id, the flags of an authoritative reply, and the number of records in each section.
    let mut reply = vec![query[0], query[1], 0x85, 0x80 | code];
    reply.extend([0, 1, 0, u8::from(address.is_some()), 0, 0, 0, 0]);
    reply.extend(question);
    if let Some(address) = address {
        // A pointer to the name in the question, type and class, a TTL of 0, and the length.
        reply.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        reply.extend(address.octets());
    }
    Some((reply, delay))
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUERY: &[u8] = b"id\x01\0\0\x01\0\0\0\0\0\0\x01a\x04test\0\0\x01\0\x01";

    fn reply(query: &[u8], answer: DnsAnswer) -> Option<(Vec<u8>, Duration)> {
        reply_to(query, &Zone::from([("a.test".to_owned(), answer)]))
    }

    #[test]
    fn each_answer_has_its_code_address_and_delay() {
        let late = Duration::from_secs(3);
        let (bytes, delay) = reply(QUERY, DnsAnswer::Address(Ipv4Addr::LOCALHOST, late)).unwrap();
        assert!(bytes.starts_with(b"id\x85\x80\0\x01\0\x01") && bytes.ends_with(&[127, 0, 0, 1]));
        assert_eq!(delay, late);
        let code = |answer| reply(QUERY, answer).map(|(bytes, _)| bytes[3] & 0xf);
        assert_eq!(code(DnsAnswer::ServerFailure), Some(2));
        assert_eq!(code(DnsAnswer::NoSuchName), Some(3));
        assert_eq!(code(DnsAnswer::Timeout), None);
    }

    #[test]
    fn a_truncated_query_is_dropped() {
        for length in 0..QUERY.len() {
            assert_eq!(reply(&QUERY[..length], DnsAnswer::NoSuchName), None, "{length}");
        }
    }
}
