//! What a client knows about each of its jobs. A job's number is in its body, because a put can lose its reply.

use crate::support::Random;

/// The size of the number at the beginning of a body.
const NUMBER_BYTES: usize = 8;

/// Bodies are cut from so many random bytes, which no file system can compress.
const NOISE_BYTES: usize = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// Its put or its delete was not answered.
    Unknown,
    Stored,
    /// It was refused or deleted.
    Gone,
}

pub(super) struct Ledger {
    noise: Vec<u8>,
    body_bytes: usize,
    fates: Vec<Fate>,
}

impl Ledger {
    pub(super) fn new(body_bytes: usize) -> Self {
        let mut random = Random::new(1);
        let noise = (0..NOISE_BYTES / 8).flat_map(|_| random.bits().to_le_bytes()).collect();
        Self { noise, body_bytes, fates: Vec::new() }
    }

    /// The number and the command of a new job.
    pub(super) fn put(&mut self) -> (usize, Vec<u8>) {
        let number = self.fates.len();
        self.fates.push(Fate::Unknown);
        let line = format!("put 0 0 3600 {}\r\n", self.body_bytes);
        (number, [line.as_bytes(), &self.body(number), b"\r\n"].concat())
    }

    /// Adds a job that another ledger has put.
    pub(super) fn restored(&mut self) {
        self.fates.push(Fate::Stored);
    }

    pub(super) fn set(&mut self, number: usize, fate: Fate) {
        self.fates[number] = fate;
    }

    /// Checks a body that a worker has received, and returns the number of its job.
    pub(super) fn received(&mut self, body: &[u8]) -> Result<usize, String> {
        let number = body.first_chunk().map(|it| u64::from_le_bytes(*it) as usize);
        let number = number.filter(|it| *it < self.fates.len() && self.body(*it) == body);
        let number = number.ok_or("a worker has received a wrong body")?;
        match std::mem::replace(&mut self.fates[number], Fate::Stored) {
            Fate::Gone => Err(format!("job {number} was refused or deleted, but has come back")),
            _ => Ok(number),
        }
    }

    /// The number of jobs that must still be in the queue.
    pub(super) fn stored(&self) -> usize {
        self.fates.iter().filter(|it| **it == Fate::Stored).count()
    }

    fn body(&self, number: usize) -> Vec<u8> {
        let start = number * self.body_bytes % (NOISE_BYTES - self.body_bytes);
        let rest = &self.noise[start..][..self.body_bytes - NUMBER_BYTES];
        [&(number as u64).to_le_bytes(), rest].concat()
    }
}

#[test]
fn the_ledger_notices_a_wrong_body_a_returned_job_and_a_lost_one() {
    let mut ledger = Ledger::new(100);
    let (number, _) = ledger.put();
    let body = ledger.body(number);
    assert!(ledger.received(&body[..99]).is_err());
    assert_eq!((ledger.received(&body), ledger.stored()), (Ok(number), 1));
    ledger.set(number, Fate::Gone);
    assert!(ledger.received(&body).is_err());
}
