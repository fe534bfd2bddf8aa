//! The frame `stats`: follows a `RESERVED` reply, so that the client can answer `stats-job` itself.

use std::fmt::Write;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::frame::ChannelNumber;

/// The longest payload, bytes: a tube name, and 14 short lines.
const BYTES_MAX: usize = 1 << 10;

/// The statistics of a job that a session has just reserved. Only their times change while the session holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReservedStats {
    /// The channel of the session.
    pub channel: ChannelNumber,
    /// The id of the job.
    pub job: u64,
    /// The time until its TTR expires, counted from a moment after the `reserve` was sent.
    pub time_left: Duration,
    /// At least this much time has passed between the `reserve` and that moment.
    pub waited: Duration,
    /// Its age at that moment.
    age: Duration,
    /// The body of the reply to `stats-job`.
    yaml: Bytes,
}

impl ReservedStats {
    /// Statistics with these fields.
    #[must_use]
    pub fn new(
        channel: ChannelNumber,
        job: u64,
        (age, time_left): (Duration, Duration),
        yaml: Bytes,
    ) -> Self {
        Self { channel, job, time_left, waited: Duration::ZERO, age, yaml }
    }

    /// The body of the reply to `stats-job` as the member has sent it.
    #[must_use]
    pub fn first_yaml(&self) -> Bytes {
        self.yaml.clone()
    }

    /// The body of the reply to `stats-job` when `elapsed` has passed.
    #[must_use]
    pub fn yaml(&self, elapsed: Duration) -> Bytes {
        // As in beanstalkd, a TTR of 60 s never shows 60 whole seconds.
        let elapsed = elapsed.max(Duration::from_nanos(1));
        let times = [
            ("age: ", self.age.saturating_add(elapsed)),
            ("time-left: ", self.time_left.saturating_sub(elapsed)),
        ];
        let mut yaml = BytesMut::with_capacity(self.yaml.len());
        for line in self.yaml.split_inclusive(|byte| *byte == b'\n') {
            match times.iter().find(|(key, _)| line.starts_with(key.as_bytes())) {
                Some((key, time)) => {
                    writeln!(yaml, "{key}{}", time.as_secs()).expect("the buffer grows");
                }
                None => yaml.extend_from_slice(line),
            }
        }
        yaml.freeze()
    }

    /// Appends the frame to `output`.
    pub fn encode(&self, output: &mut BytesMut) {
        let mut line =
            format!("{} {} {}", self.job, self.age.as_micros(), self.time_left.as_micros());
        if !self.waited.is_zero() {
            write!(line, " {}", self.waited.as_micros()).expect("the buffer grows");
        }
        line.push_str("\r\n");
        write!(output, "stats {} {}\r\n{line}", self.channel, line.len() + self.yaml.len())
            .expect("the buffer grows");
        output.extend_from_slice(&self.yaml);
    }

    /// Reads a payload. The result is a copy, so that it does not keep the whole input buffer in memory.
    pub(super) fn decode(channel: ChannelNumber, payload: &[u8]) -> Option<Self> {
        let payload = Some(payload).filter(|it| it.len() <= BYTES_MAX)?;
        let (line, yaml) = str::from_utf8(payload).ok()?.split_once("\r\n")?;
        let mut numbers = line.split(' ').map(|word| word.parse().ok());
        let (job, age, time_left) = (numbers.next()??, numbers.next()??, numbers.next()??);
        let times = (Duration::from_micros(age), Duration::from_micros(time_left));
        let waited = Duration::from_micros(numbers.next().flatten().unwrap_or_default());
        Some(Self {
            waited,
            ..Self::new(channel, job, times, Bytes::copy_from_slice(yaml.as_bytes()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trunk::{Incoming, MemberFrameDecoder};

    #[test]
    fn only_the_times_change() {
        let frame =
            "stats 3 64\r\n9 1500000 60000000\r\n---\ntube: age\nage: 1\ntime-left: 60\nkicks: 0\n";
        let read = MemberFrameDecoder::with_views(BYTES_MAX).next_incoming(&mut frame.into());
        let Ok(Some(Incoming::Stats(stats))) = read else { panic!("{read:?}") };
        for (millis, age, left) in [(0, 1, 59), (499, 1, 59), (500, 2, 59), (1001, 2, 58)] {
            let yaml = format!("---\ntube: age\nage: {age}\ntime-left: {left}\nkicks: 0\n");
            assert_eq!(stats.yaml(Duration::from_millis(millis)), yaml);
        }
        let mut bytes = BytesMut::new();
        stats.encode(&mut bytes);
        assert_eq!(bytes, frame);
    }

    #[test]
    fn the_time_waited_follows_the_numbers_that_older_agents_read() {
        let stats = ReservedStats::decode(ChannelNumber(3), b"9 0 60 7000\r\n").unwrap();
        assert_eq!(stats.waited, Duration::from_millis(7));
        let mut bytes = BytesMut::new();
        stats.encode(&mut bytes);
        assert_eq!(bytes, "stats 3 13\r\n9 0 60 7000\r\n");
    }
}
