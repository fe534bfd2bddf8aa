//! Generates the jobs of a run, and recognises them again without storing them.
//!
//! A body contains the number of the job, the end of its delay, and bytes that follow from the number.
//! Priority, delay and tube also follow from the number.

use std::{
    io::{self, Write},
    time::{Duration, Instant},
};

use beanpole_testbed::Random;

use crate::common::clock;

/// The time to run, seconds. It is longer than any run, so that no job expires.
const TTR_SECONDS: u32 = 1_000_000;
const NUMBER_BYTES: usize = 8;
const HEAD_BYTES: usize = 2 * NUMBER_BYTES;
/// Each tube gets its jobs in this many rounds. In each round, all tubes get a part of their jobs.
const ROUNDS: u64 = 4;

/// The differences between jobs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Variety {
    /// Only their bodies differ.
    Plain,
    /// They have random priorities.
    Priorities,
    /// They have random delays from 1 to this many seconds. The priority is the end of the delay, so that
    /// jobs that are ready at the same time have that order.
    Delays(u64),
    /// They are in this many tubes, with the same number in each.
    Tubes(u64),
}

/// All jobs of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Jobs {
    /// How many there are. Their numbers begin with 0.
    pub(crate) count: u64,
    variety: Variety,
    size_bytes: usize,
    origin: Instant,
}

/// The contents of an intact body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Known {
    pub(crate) number: u64,
    /// The end of the delay, as time since the origin; zero without a delay.
    pub(crate) due: Duration,
}

impl Jobs {
    /// The jobs of a run. With tubes, `count` is lowered to a multiple of their number.
    pub(crate) fn new(count: u64, size_bytes: u32, variety: Variety) -> Self {
        let count = match variety {
            Variety::Tubes(tubes) => count / tubes * tubes,
            _ => count,
        };
        let size_bytes = usize::try_from(size_bytes).expect("a body fits into memory");
        Self { count, variety, size_bytes, origin: clock::now() }
    }

    /// The differences between them.
    pub(crate) fn variety(&self) -> Variety {
        self.variety
    }

    /// The size of all bodies together, bytes.
    pub(crate) fn data_bytes(&self) -> u64 {
        self.count * self.size_bytes as u64
    }

    /// The moment from which the ends of delays count.
    pub(crate) fn origin(&self) -> Instant {
        self.origin
    }

    /// The latest end of a delay that is put at this moment.
    pub(crate) fn last_due(&self) -> Duration {
        let now = clock::now() - self.origin;
        match self.variety {
            Variety::Delays(seconds) => now + Duration::from_secs(seconds),
            Variety::Plain | Variety::Priorities | Variety::Tubes(_) => now,
        }
    }

    /// The tube of job `number`.
    pub(crate) fn tube_of(&self, number: u64) -> u64 {
        if let Variety::Tubes(tubes) = self.variety { number / (self.count / tubes) } else { 0 }
    }

    /// The priority of a job.
    pub(crate) fn priority(&self, job: Known) -> u32 {
        match self.variety {
            Variety::Plain | Variety::Tubes(_) => 0,
            Variety::Priorities => (Random::new(job.number).bits() >> 32) as u32,
            Variety::Delays(_) => u32::try_from(job.due.as_millis()).unwrap_or(u32::MAX),
        }
    }

    /// Writes the put of the job at position `sequence` in the order of insertion, with a `use` before it if
    /// the tube is not that of `previous`.
    pub(crate) fn write_put(
        &self,
        sequence: u64,
        previous: Option<u64>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let number = self.number_at(sequence);
        let mut delay_seconds = 0;
        let mut job = Known { number, due: Duration::ZERO };
        match self.variety {
            Variety::Plain | Variety::Priorities => {}
            Variety::Delays(spread) => {
                delay_seconds = 1 + Random::new(number).bits() % spread;
                job.due = clock::now() - self.origin + Duration::from_secs(delay_seconds);
            }
            Variety::Tubes(_) => {
                let tube = self.tube_of(number);
                let is_used = previous.map(|sequence| self.tube_of(self.number_at(sequence)));
                if is_used != Some(tube) {
                    write!(out, "use t{tube}\r\n")?;
                }
            }
        }
        let priority = self.priority(job);
        write!(out, "put {priority} {delay_seconds} {TTR_SECONDS} {}\r\n", self.size_bytes)?;
        self.write_body(job, out);
        out.extend_from_slice(b"\r\n");
        Ok(())
    }

    /// Reads a body. Returns `None` if any byte is not as it was put.
    pub(crate) fn recognise(&self, body: &[u8]) -> Option<Known> {
        let head = body.get(..HEAD_BYTES).filter(|_| body.len() == self.size_bytes)?;
        let number = u64::from_le_bytes(head[..NUMBER_BYTES].try_into().ok()?);
        let due = u64::from_le_bytes(head[NUMBER_BYTES..].try_into().ok()?);
        let mut filling = Random::new(number);
        let chunks = body[HEAD_BYTES..].chunks(NUMBER_BYTES);
        let is_whole =
            chunks.into_iter().all(|chunk| filling.bits().to_le_bytes().starts_with(chunk));
        let job = Known { number, due: Duration::from_nanos(due) };
        (is_whole && number < self.count).then_some(job)
    }

    fn write_body(&self, job: Known, out: &mut Vec<u8>) {
        let end = out.len() + self.size_bytes;
        let due = u64::try_from(job.due.as_nanos()).expect("no run takes centuries");
        out.extend_from_slice(&job.number.to_le_bytes());
        out.extend_from_slice(&due.to_le_bytes());
        let mut filling = Random::new(job.number);
        while out.len() < end {
            out.extend_from_slice(&filling.bits().to_le_bytes());
        }
        out.truncate(end);
    }

    /// The number of the job at position `sequence` in the order of insertion.
    fn number_at(&self, sequence: u64) -> u64 {
        let Variety::Tubes(tubes) = self.variety else { return sequence };
        let in_a_tube = self.count / tubes;
        let run = in_a_tube.div_ceil(ROUNDS);
        let round = sequence / (run * tubes);
        // The last round can have fewer jobs for each tube.
        let this_run = run.min(in_a_tube - round * run);
        let in_round = sequence - round * run * tubes;
        let (tube, place) = (in_round / this_run, in_round % this_run);
        tube * in_a_tube + round * run + place
    }
}
