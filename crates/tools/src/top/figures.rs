//! What a server tells over its client port.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use crate::plain::{ClientPorts, Connection, Fields, tube_names};
use beanpole_protocol::{Command, Reply};

/// How long a connection or a reply may take.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// The most tubes that are asked for in one look.
pub(super) const TUBES_MAX: usize = 1000;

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
    connection: Connection,
}

impl Asker {
    pub(super) fn connect(ports: &ClientPorts) -> io::Result<Self> {
        Ok(Self { connection: Connection::open(ports, ANSWER_LIMIT)? })
    }

    /// Asks for everything. `at` is the present time. `waits` has the time for which the next ready job has
    /// waited, by tube, seconds: these tubes are the last to be left out.
    pub(super) fn look(
        &mut self,
        at: Duration,
        waits: &BTreeMap<String, u64>,
    ) -> io::Result<Figures> {
        let stats = self.yaml(Command::Stats)?.ok_or_else(|| {
            io::Error::other("`stats` was refused: with tokens, it needs the `look` permission")
        })?;
        let server = Fields::read(&stats);
        let mut names = tube_names(&self.yaml(Command::ListTubes)?.unwrap_or_default());
        names.sort_by_key(|name| !waits.contains_key(name.as_str()));
        let left_out = names.len().saturating_sub(TUBES_MAX);
        names.truncate(TUBES_MAX);
        let mut tubes = BTreeMap::new();
        for name in names {
            // A tube can be gone by this time.
            if let Some(yaml) = self.yaml(Command::StatsTube(name.clone()))? {
                let mut tube = Fields::read(&yaml);
                if let Some(wait) = waits.get(name.as_str()) {
                    tube.add(HEAD_WAIT, *wait);
                }
                tubes.insert(name.to_string(), tube);
            }
        }
        Ok(Figures { at, server, tubes, left_out, refused: Vec::new() })
    }

    /// The body of the reply; `None` if it has none.
    fn yaml(&mut self, command: Command) -> io::Result<Option<String>> {
        Ok(match self.connection.ask_all(&[command])?.pop() {
            Some(Reply::Ok(yaml)) => Some(String::from_utf8_lossy(&yaml).into_owned()),
            _ => None,
        })
    }
}
