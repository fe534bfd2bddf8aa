//! One of the two servers.

use std::time::Duration;

use super::error::MoveError;
use super::probe;
use crate::transfer::{State, Watchdog};
use beanpole_admin::plain::{ClientPorts, Connection, DamagedJob, Fields, reply_line, tube_names};
use beanpole_protocol::{Command, Reply, TubeName};

/// How long a reply may take. beanpole lets puts wait for up to 10 s when it is short of memory.
const REPLY_LIMIT: Duration = Duration::from_secs(30);

/// A transfer by puts looks at a running move this often. Together, the pauses exceed the time after which a move that has
/// just died counts as interrupted.
const LOOKS_MAX: u32 = 16;
const LOOK_PAUSE: Duration = Duration::from_millis(250);

/// A connection that asks.
pub(super) struct Server {
    ports: ClientPorts,
    connection: Connection,
    watchdog: Watchdog,
    /// The tube that the last `USING` has named.
    used: Option<TubeName>,
}

impl Server {
    pub(super) fn connect(ports: &ClientPorts, watchdog: &Watchdog) -> Result<Self, MoveError> {
        let server = watchdog.wait_for(&ports.name, || Self::connect_within(ports, REPLY_LIMIT))?;
        Ok(Self { watchdog: watchdog.clone(), ..server })
    }

    /// The limit applies to connecting, and to each reply.
    pub(super) fn connect_within(ports: &ClientPorts, limit: Duration) -> Result<Self, MoveError> {
        let address = &ports.name;
        let connection = Connection::open(ports, limit)
            .map_err(|source| MoveError::Server { address: address.to_owned(), source })?;
        Ok(Self { ports: ports.clone(), connection, watchdog: Watchdog::default(), used: None })
    }

    pub(super) fn ports(&self) -> &ClientPorts {
        &self.ports
    }

    /// Its address as `--from` takes it.
    pub(super) fn typed_address(&self) -> String {
        format!("{}{}", if self.ports.tls.is_some() { "tls:" } else { "" }, self.ports.name)
    }

    /// Sends a command and waits for the reply.
    pub(super) fn ask(&mut self, command: &Command) -> Result<Reply, MoveError> {
        let mut replies = self.ask_all(std::slice::from_ref(command))?;
        Ok(replies.remove(0))
    }

    /// Sends commands together and waits for all replies.
    pub(super) fn ask_all(&mut self, commands: &[Command]) -> Result<Vec<Reply>, MoveError> {
        let replies =
            self.watchdog.wait_for(&self.ports.name, || self.connection.ask_all(commands));
        let replies = replies.map_err(|source| {
            let address = self.ports.name.clone();
            // A new connection would get the same reply.
            match source.downcast::<DamagedJob>() {
                Ok(DamagedJob(id)) => MoveError::DamagedJob { address, id },
                Err(source) => MoveError::Server { address, source },
            }
        })?;
        if let Some(Reply::Using(tube)) = replies.iter().rfind(|it| matches!(it, Reply::Using(_))) {
            self.used = Some(tube.clone());
        }
        // A job with an unreadable body must not look like the end of its tube.
        let has_failed = |(command, reply): &(&Command, &Reply)| {
            use Command::{Peek, PeekBuried, PeekDelayed, PeekReady};
            matches!(command, Peek(_) | PeekReady | PeekDelayed | PeekBuried)
                && **reply == Reply::InternalError
        };
        match commands.iter().zip(&replies).find(has_failed) {
            Some((command, reply)) => Err(self.refused(command, reply)),
            None => Ok(replies),
        }
    }

    /// Has later puts and peeks be about a tube.
    pub(super) fn use_tube(&mut self, tube: &TubeName) -> Result<(), MoveError> {
        let command = Command::Use(tube.clone());
        match self.ask(&command)? {
            Reply::Using(_) => Ok(()),
            reply => Err(self.refused_in(tube, &command, &reply)),
        }
    }

    /// Peeks at the heads of lines. A single tube is not used again, because that costs a cluster an op for each buried job.
    pub(super) fn heads(
        &mut self,
        lines: &[&(TubeName, State)],
    ) -> Result<Vec<Option<u64>>, MoveError> {
        let id = |reply: &Reply| match reply {
            Reply::Found { id, .. } => Some(*id),
            _ => None,
        };
        if let [(tube, state)] = lines
            && self.used.as_ref() == Some(tube)
        {
            return Ok(vec![id(&self.ask(&state.peek())?)]);
        }
        let commands = lines.iter().flat_map(|(tube, it)| [Command::Use(tube.clone()), it.peek()]);
        let replies = self.ask_all(&Vec::from_iter(commands))?;
        // After a refused `use`, the peek shows a job of another tube.
        let head = |pair: &[Reply]| id(&pair[1]).filter(|_| matches!(pair[0], Reply::Using(_)));
        Ok(replies.chunks(2).map(head).collect())
    }

    /// Pauses a tube, unless it is paused for longer already. An unused tube would be dropped with its pause, so the
    /// connection watches it from now on.
    pub(super) fn pause(&mut self, tube: &TubeName, delay: u32) -> Result<(), MoveError> {
        self.ask(&Command::Watch(tube.clone()))?;
        let stats = self.permitted_fields(&Command::StatsTube(tube.clone()))?;
        if stats.is_some_and(|it| it.number("pause-time-left") >= delay.into()) {
            return Ok(());
        }
        let pause = Command::PauseTube { tube: tube.clone(), delay };
        match self.ask(&pause)? {
            Reply::Paused => Ok(()),
            reply => Err(self.refused_in(tube, &pause, &reply)),
        }
    }

    /// Sends the [declaration](probe::declaration).
    pub(super) fn declare_mover(&mut self) -> Result<(), MoveError> {
        let commands = probe::declaration();
        match &self.ask_all(&commands)?[0] {
            Reply::Watching(_) => Ok(()),
            reply => Err(self.refused(&commands[0], reply)),
        }
    }

    /// Fails if an interrupted move has staged jobs here, which puts could bring again.
    pub(super) fn require_no_interrupted_move(&mut self) -> Result<(), MoveError> {
        let command = Command::StatsTube(probe::marker());
        for _ in 0..LOOKS_MAX {
            match self.permitted_field(&command, "staged-move")?.as_deref() {
                Some("running") => std::thread::sleep(LOOK_PAUSE),
                Some("interrupted") => {
                    return Err(MoveError::InterruptedMove(self.ports.name.clone()));
                }
                _ => break,
            }
        }
        Ok(())
    }

    /// Fails as a put would if the server is known to be draining.
    pub(super) fn require_not_draining(&mut self) -> Result<(), MoveError> {
        match self.permitted_field(&Command::Stats, "draining")?.as_deref() {
            Some("true") => Err(self.refused(&probe::job(), &Reply::Draining)),
            _ => Ok(()),
        }
    }

    /// Fails unless a job of the tube in use can be reserved now, which burying needs.
    pub(super) fn require_reservation(&mut self, tube: &TubeName) -> Result<(), MoveError> {
        // Without the permission `work`, the probe could not be deleted.
        let watching = [Command::Watch(tube.clone()), Command::Ignore(tube.clone())];
        if self.ask_all(&watching)?[0] == Reply::UnknownCommand {
            return Err(self.refused_in(tube, &watching[0], &Reply::UnknownCommand));
        }
        let id = match self.ask(&probe::job())? {
            Reply::Inserted(id) => id,
            // A full tube still accepts repeated puts, and refuses the others itself. Only a probe shows the
            // permission for `default`.
            Reply::OutOfMemory if !probe::is_always_watchable(tube) => return Ok(()),
            reply => return Err(self.refused_in(tube, &probe::job(), &reply)),
        };
        let commands = [Command::ReserveJob(id), Command::Delete(id)];
        match &self.ask_all(&commands)?[..] {
            [Reply::Reserved { .. }, Reply::Deleted] => Ok(()),
            [reply, Reply::Deleted] => Err(self.refused_in(tube, &commands[0], reply)),
            replies => {
                Err(self.refused_with(&probe::leftover(tube, id), &commands[1], &replies[1]))
            }
        }
    }

    /// Sends `reserve-job`. Returns its reply between the job's statistics from before and after it.
    pub(super) fn reserve_with_stats(
        &mut self,
        id: u64,
    ) -> Result<(Fields, Reply, Fields), MoveError> {
        let stats = Command::StatsJob(id);
        let replies = self.ask_all(&[stats.clone(), Command::ReserveJob(id), stats.clone()])?;
        let [before, reply, after] = replies.try_into().expect("each command has one reply");
        let fields = |reply| self.yaml(&stats, reply).map(|yaml| Fields::read(&yaml));
        Ok((fields(before)?, reply, fields(after)?))
    }

    /// The statistics of jobs, which are empty for those that do not exist.
    pub(super) fn job_stats(&mut self, ids: &[u64]) -> Result<Vec<Fields>, MoveError> {
        self.all_fields(&Vec::from_iter(ids.iter().copied().map(Command::StatsJob)))
    }

    /// Sends a command for each job. Returns its reply, with the job's statistics from just before it.
    pub(super) fn with_stats(
        &mut self,
        ids: &[u64],
        command: fn(u64) -> Command,
    ) -> Result<Vec<(Fields, Reply)>, MoveError> {
        let commands =
            Vec::from_iter(ids.iter().flat_map(|id| [Command::StatsJob(*id), command(*id)]));
        let (mut replies, mut pairs) = (self.ask_all(&commands)?.into_iter(), Vec::new());
        while let (Some(stats), Some(reply)) = (replies.next(), replies.next()) {
            pairs.push((Fields::read(&self.yaml(&commands[0], stats)?), reply));
        }
        Ok(pairs)
    }

    /// Like [`Self::fields`], for several commands.
    pub(super) fn all_fields(&mut self, commands: &[Command]) -> Result<Vec<Fields>, MoveError> {
        let replies = self.ask_all(commands)?;
        let fields = |(command, reply)| self.yaml(command, reply).map(|yaml| Fields::read(&yaml));
        commands.iter().zip(replies).map(fields).collect()
    }

    /// Asks for a mapping, which is empty if its job or tube is gone.
    pub(super) fn fields(&mut self, command: &Command) -> Result<Fields, MoveError> {
        Ok(self.all_fields(std::slice::from_ref(command))?.remove(0))
    }

    /// Like [`Self::fields`], but `None` without the permission for `command`.
    pub(super) fn permitted_fields(
        &mut self,
        command: &Command,
    ) -> Result<Option<Fields>, MoveError> {
        match self.ask(command)? {
            Reply::UnknownCommand => Ok(None),
            reply => self.yaml(command, reply).map(|yaml| Some(Fields::read(&yaml))),
        }
    }

    /// The pool of a tube, which a beanpole tells a declared mover.
    pub(super) fn pool_of(&mut self, tube: &TubeName) -> Result<Option<TubeName>, MoveError> {
        let stats = self.fields(&Command::StatsTube(tube.clone()))?;
        Ok(TubeName::new(stats.text("pool").as_bytes()).ok())
    }

    /// The id of the cluster or single server, which a beanpole tells a declared mover.
    pub(super) fn queue_id(&mut self) -> Result<Option<String>, MoveError> {
        self.ask_all(&probe::declaration())?;
        self.permitted_field(&Command::StatsTube(probe::marker()), "queue")
    }

    fn permitted_field(
        &mut self,
        command: &Command,
        key: &str,
    ) -> Result<Option<String>, MoveError> {
        let fields = self.permitted_fields(command)?;
        Ok(fields.map(|fields| fields.text(key).to_owned()).filter(|text| !text.is_empty()))
    }

    /// All tubes.
    pub(super) fn tubes(&mut self) -> Result<Vec<TubeName>, MoveError> {
        let reply = self.ask(&Command::ListTubes)?;
        Ok(tube_names(&self.yaml(&Command::ListTubes, reply)?))
    }

    /// The error for a reply that ends the work.
    pub(super) fn refused(&self, command: &Command, reply: &Reply) -> MoveError {
        let address = self.ports.name.clone();
        MoveError::Refused { address, command: command.name(), reply: reply_line(reply) }
    }

    /// Like [`Self::refused`], and names the tube.
    pub(super) fn refused_in(
        &self,
        tube: &TubeName,
        command: &Command,
        reply: &Reply,
    ) -> MoveError {
        self.refused_with(&format!("tube {tube}"), command, reply)
    }

    fn refused_with(&self, detail: &str, command: &Command, reply: &Reply) -> MoveError {
        let (address, reply) = (self.ports.name.clone(), reply_line(reply));
        MoveError::Refused {
            address,
            command: command.name(),
            reply: format!("{reply} ({detail})"),
        }
    }

    fn yaml(&self, command: &Command, reply: Reply) -> Result<String, MoveError> {
        match reply {
            Reply::Ok(yaml) => Ok(String::from_utf8_lossy(&yaml).into_owned()),
            Reply::NotFound => Ok(String::new()),
            reply => Err(self.refused(command, &reply)),
        }
    }
}
