//! What a server tells over its client port.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::time::Duration;

use crate::plain::{Fields, Stream, dial};

/// How long a connection or a reply may take.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// The most tubes that are asked for in one look.
pub(super) const TUBES_MAX: usize = 1000;

/// The longest reply that is read, bytes: a list of 100,000 tubes with the longest names.
const REPLY_BYTES_MAX: u64 = 32 << 20;

/// The figures of one look.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Figures {
    /// When they were read, since the boot of the machine.
    pub(super) at: Duration,
    /// The reply to `stats`.
    pub(super) server: Fields,
    /// The replies to `stats-tube`, by name.
    pub(super) tubes: BTreeMap<String, Fields>,
    /// Tubes beyond [`TUBES_MAX`].
    pub(super) left_out: usize,
    /// One line for each cause of current refusals, if the server reports them.
    pub(super) refused: Vec<String>,
}

/// The key of a tube for how long its next ready job has waited, seconds. `stats-tube` does not have it.
pub(super) const HEAD_WAIT: &str = "head-wait";

/// A connection that asks.
pub(super) struct Asker {
    stream: BufReader<Box<dyn Stream>>,
}

impl Asker {
    /// Connects to HOST:PORT or unix:PATH.
    pub(super) fn connect(address: &str) -> io::Result<Self> {
        Ok(Self { stream: BufReader::new(dial(address, ANSWER_LIMIT)?) })
    }

    /// Asks for everything. `at` is the present time. `waits` has the time for which the next ready job has
    /// waited, by tube, seconds: these tubes are the last to be left out.
    pub(super) fn look(
        &mut self,
        at: Duration,
        waits: &BTreeMap<String, u64>,
    ) -> io::Result<Figures> {
        self.send("stats\r\nlist-tubes\r\n")?;
        let stats = self.body()?.ok_or_else(|| {
            io::Error::other("it does not answer `stats`: with tokens, that takes the right `look`")
        })?;
        let server = Fields::read(&stats);
        let list = self.body()?.unwrap_or_default();
        let names = list.lines().filter_map(|line| line.strip_prefix("- "));
        let mut names: Vec<_> = names.map(|name| name.trim_matches('"')).collect();
        names.sort_by_key(|name| !waits.contains_key(*name));
        let left_out = names.len().saturating_sub(TUBES_MAX);
        names.truncate(TUBES_MAX);
        let mut tubes = BTreeMap::new();
        for name in names {
            self.send(&format!("stats-tube {name}\r\n"))?;
            // A tube can be gone by this time.
            if let Some(yaml) = self.body()? {
                let mut tube = Fields::read(&yaml);
                if let Some(wait) = waits.get(name) {
                    tube.add(HEAD_WAIT, *wait);
                }
                tubes.insert(name.to_owned(), tube);
            }
        }
        Ok(Figures { at, server, tubes, left_out, refused: Vec::new() })
    }

    fn send(&mut self, commands: &str) -> io::Result<()> {
        self.stream.get_mut().write_all(commands.as_bytes())
    }

    /// The body of the next reply; `None` if it has none.
    fn body(&mut self) -> io::Result<Option<String>> {
        let mut line = String::new();
        self.stream.by_ref().take(1024).read_line(&mut line)?;
        if line.is_empty() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the server has hung up"));
        }
        let Some(length) = line.trim_end().strip_prefix("OK ") else { return Ok(None) };
        let length = length.parse::<u64>().ok().filter(|length| *length <= REPLY_BYTES_MAX);
        let length = length.ok_or_else(|| io::Error::other("this is no beanstalkd"))?;
        let mut body = Vec::new();
        self.stream.by_ref().take(length + 2).read_to_end(&mut body)?;
        Ok(Some(String::from_utf8_lossy(&body).into_owned()))
    }
}
