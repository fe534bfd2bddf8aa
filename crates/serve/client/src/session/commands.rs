//! The protocol's commands, as methods of [`Session`]. All durations are whole seconds.

use beanpole_protocol::{Command, CommandName, PutKey, Reply, Request, TubeName};
use bytes::Bytes;

use super::{Ask, Job, NewJob, Session, failure};
use crate::ClientError;

type Result<T> = std::result::Result<T, ClientError>;

impl Session {
    /// Puts a job into the used tube, and returns its id.
    ///
    /// Jobs with a lower `priority` value are reserved first. The job becomes ready after `delay`
    /// seconds. A worker may keep it reserved for `ttr` seconds, where 0 is treated as 1.
    ///
    /// # Errors
    ///
    /// [`ClientError::JobTooBig`], [`ClientError::Draining`] or [`ClientError::OutOfMemory`].
    pub async fn put(
        &self,
        priority: u32,
        delay: u32,
        ttr: u32,
        body: impl Into<Bytes>,
    ) -> Result<u64> {
        self.ask(Command::Put { priority, delay, ttr, body: body.into() }, inserted).await
    }

    /// Like [`Self::put`], with an idempotency key. While the cluster remembers the key, repeating
    /// the put from any session creates no second job, and returns the id of the first.
    ///
    /// # Errors
    ///
    /// Those of [`Self::put`], and [`ClientError::KeyInUse`] if the key was used with a different
    /// tube or body.
    pub async fn put_with_key(&self, key: &PutKey, job: NewJob) -> Result<u64> {
        let NewJob { priority, delay, ttr, body } = job;
        let put = Request::Command(Command::Put { priority, delay, ttr, body });
        let mut ask = Ask::of(put).expect("a put is for sessions");
        ask.set_key(key.clone());
        self.carry_out(CommandName::Put, ask, inserted).await
    }

    /// Selects the used tube, on which puts, [`Self::kick`] and the `peek_*` methods act.
    ///
    /// # Errors
    ///
    /// [`ClientError::OutOfMemory`] if the cluster's limit on tubes is reached.
    pub async fn use_tube(&self, tube: &TubeName) -> Result<()> {
        self.ask(Command::Use(tube.clone()), |reply| match reply {
            Reply::Using(_) => Ok(()),
            other => Err(other),
        })
        .await
    }

    /// Adds a tube to the watch list, and returns the number of watched tubes.
    ///
    /// # Errors
    ///
    /// [`ClientError::OutOfMemory`] if the cluster's limit on tubes or watches is reached.
    pub async fn watch(&self, tube: &TubeName) -> Result<u64> {
        self.ask(Command::Watch(tube.clone()), watching).await
    }

    /// Removes a tube from the watch list, and returns the number of watched tubes.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotIgnored`] if it is the only watched tube.
    pub async fn ignore(&self, tube: &TubeName) -> Result<u64> {
        self.ask(Command::Ignore(tube.clone()), watching).await
    }

    /// Waits until a job is ready in a watched tube, and reserves it.
    ///
    /// # Errors
    ///
    /// [`ClientError::DeadlineSoon`] if the TTR of a job that this session has reserved is about to
    /// expire.
    pub async fn reserve(&self) -> Result<Job> {
        self.ask(Command::Reserve, reserved).await
    }

    /// Like [`Self::reserve`], but returns `None` after `timeout` seconds without a job. `timeout`
    /// ranges from 0, which does not wait, to 2147483647.
    ///
    /// # Errors
    ///
    /// The same as for [`Self::reserve`].
    pub async fn reserve_with_timeout(&self, timeout: u32) -> Result<Option<Job>> {
        self.ask(Command::ReserveWithTimeout(timeout), |reply| match reply {
            Reply::TimedOut => Ok(None),
            other => reserved(other).map(Some),
        })
        .await
    }

    /// Reserves a job by its id. The job may be ready, delayed or buried, and in any tube.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if the job does not exist or is already reserved, or
    /// [`ClientError::OutOfMemory`] if a cluster limit is reached.
    pub async fn reserve_job(&self, id: u64) -> Result<Job> {
        self.ask(Command::ReserveJob(id), reserved).await
    }

    /// Deletes a job.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if the job does not exist, or another session has reserved it.
    pub async fn delete(&self, id: u64) -> Result<()> {
        self.expect(Command::Delete(id), Reply::Deleted).await
    }

    /// Releases a reserved job with a new priority. It becomes ready after `delay` seconds.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if this session does not have the job reserved.
    pub async fn release(&self, id: u64, priority: u32, delay: u32) -> Result<()> {
        self.expect(Command::Release { id, priority, delay }, Reply::Released).await
    }

    /// Buries a reserved job with a new priority.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if this session does not have the job reserved.
    pub async fn bury(&self, id: u64, priority: u32) -> Result<()> {
        self.expect(Command::Bury { id, priority }, Reply::Buried).await
    }

    /// Restarts the TTR of a reserved job.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if this session does not have the job reserved.
    pub async fn touch(&self, id: u64) -> Result<()> {
        self.expect(Command::Touch(id), Reply::Touched).await
    }

    /// Makes up to `bound` buried jobs in the used tube ready, or delayed jobs if none is buried.
    /// Returns the number of jobs kicked.
    ///
    /// # Errors
    ///
    /// Only [those of every command](Self#errors).
    pub async fn kick(&self, bound: u32) -> Result<u64> {
        self.ask(Command::Kick(bound), |reply| match reply {
            Reply::Kicked(count) => Ok(count),
            other => Err(other),
        })
        .await
    }

    /// Makes a buried or delayed job ready.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if the job does not exist, or is neither buried nor delayed.
    pub async fn kick_job(&self, id: u64) -> Result<()> {
        self.expect(Command::KickJob(id), Reply::JobKicked).await
    }

    /// Returns a job by its id, without reserving it.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if the job does not exist.
    pub async fn peek(&self, id: u64) -> Result<Job> {
        self.ask(Command::Peek(id), found).await
    }

    /// Returns the next ready job in the used tube, without reserving it.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if the tube has no ready job.
    pub async fn peek_ready(&self) -> Result<Job> {
        self.ask(Command::PeekReady, found).await
    }

    /// Returns the delayed job in the used tube that will become ready first.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if the tube has no delayed job.
    pub async fn peek_delayed(&self) -> Result<Job> {
        self.ask(Command::PeekDelayed, found).await
    }

    /// Returns the job in the used tube that was buried first.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if the tube has no buried job.
    pub async fn peek_buried(&self) -> Result<Job> {
        self.ask(Command::PeekBuried, found).await
    }

    /// Pauses a tube, so that it hands out no jobs for `delay` seconds. A `delay` of 0 ends the
    /// pause. From level 3, this cannot shorten a pause that an operator has set.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if the tube does not exist.
    pub async fn pause_tube(&self, tube: &TubeName, delay: u32) -> Result<()> {
        self.expect(Command::PauseTube { tube: tube.clone(), delay }, Reply::Paused).await
    }

    /// Returns the statistics of the member that currently serves this session, as YAML.
    ///
    /// # Errors
    ///
    /// Only [those of every command](Self#errors).
    pub async fn stats(&self) -> Result<Bytes> {
        self.ask(Command::Stats, text).await
    }

    /// Returns the statistics of a job, as YAML.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if the job does not exist.
    pub async fn stats_job(&self, id: u64) -> Result<Bytes> {
        self.ask(Command::StatsJob(id), text).await
    }

    /// Returns the statistics of a tube, as YAML.
    ///
    /// # Errors
    ///
    /// [`ClientError::NotFound`] if the tube does not exist.
    pub async fn stats_tube(&self, tube: &TubeName) -> Result<Bytes> {
        self.ask(Command::StatsTube(tube.clone()), text).await
    }

    /// Returns the names of all tubes, as a YAML list.
    ///
    /// # Errors
    ///
    /// Only [those of every command](Self#errors).
    pub async fn list_tubes(&self) -> Result<Bytes> {
        self.ask(Command::ListTubes, text).await
    }

    /// Returns the name of the used tube.
    ///
    /// # Errors
    ///
    /// Only [those of every command](Self#errors).
    pub async fn list_tube_used(&self) -> Result<TubeName> {
        self.ask(Command::ListTubeUsed, |reply| match reply {
            Reply::Using(tube) => Ok(tube),
            other => Err(other),
        })
        .await
    }

    /// Returns the names of the watched tubes, as a YAML list.
    ///
    /// # Errors
    ///
    /// Only [those of every command](Self#errors).
    pub async fn list_tubes_watched(&self) -> Result<Bytes> {
        self.ask(Command::ListTubesWatched, text).await
    }

    async fn expect(&self, command: Command, expected: Reply) -> Result<()> {
        self.ask(command, |reply| if reply == expected { Ok(()) } else { Err(reply) }).await
    }

    /// Executes a command. `read` extracts the result, or returns the reply if it is not a success.
    async fn ask<T>(
        &self,
        command: Command,
        read: impl FnOnce(Reply) -> std::result::Result<T, Reply>,
    ) -> Result<T> {
        let name = command.name();
        let ask = Ask::of(Request::Command(command)).expect("`quit` is no method");
        self.carry_out(name, ask, read).await
    }

    async fn carry_out<T>(
        &self,
        name: CommandName,
        ask: Ask,
        read: impl FnOnce(Reply) -> std::result::Result<T, Reply>,
    ) -> Result<T> {
        let reply = self.reply_to(ask).await?;
        read(reply).map_err(|reply| failure(name, &reply))
    }
}

fn inserted(reply: Reply) -> std::result::Result<u64, Reply> {
    match reply {
        Reply::Inserted(id) => Ok(id),
        other => Err(other),
    }
}

fn watching(reply: Reply) -> std::result::Result<u64, Reply> {
    match reply {
        Reply::Watching(count) => Ok(count),
        other => Err(other),
    }
}

fn reserved(reply: Reply) -> std::result::Result<Job, Reply> {
    match reply {
        Reply::Reserved { id, body } => Ok(Job { id, body }),
        other => Err(other),
    }
}

fn found(reply: Reply) -> std::result::Result<Job, Reply> {
    match reply {
        Reply::Found { id, body } => Ok(Job { id, body }),
        other => Err(other),
    }
}

fn text(reply: Reply) -> std::result::Result<Bytes, Reply> {
    match reply {
        Reply::Ok(text) => Ok(text),
        other => Err(other),
    }
}
