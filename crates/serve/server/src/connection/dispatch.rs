//! Routes each request: it becomes an op in the log, a read, or an immediate reply.

use std::time::Duration;

use beanpole_protocol::trunk::{TRUNK_VERSION, TRUNK_VERSION_EARLY};
use beanpole_protocol::{Command, CommandName, Refusal, Reply, Request};

use super::authorizer::{Authorizer, Decision, Need};
use super::pipeline::{Identity, Pipeline};
use crate::context::{PutVerdict, ServerContext};
use beanpole_queue::{Action, Peer, Unreceived};

/// The result of dispatching a request.
pub(super) enum Dispatched {
    /// It was accepted, and gets its reply through the pipeline.
    Accepted,
    /// A put that has to wait for memory. The caller retries when some is freed.
    WaitsForMemory(Request),
    /// A put that is throttled, or whose body is being hashed. The caller retries after [`SLOWDOWN`](crate::context::SLOWDOWN).
    TooEarly(Request),
    /// The client has sent `quit`.
    Quit,
    /// The connection becomes a trunk.
    BecomesTrunk,
}

/// Handles one request of a connection. `waited` is how long it has waited already.
pub(super) fn dispatch(
    server: &ServerContext,
    pipeline: &mut Pipeline,
    request: Request,
    waited: Duration,
) -> Dispatched {
    let mut need = None;
    if let Request::Command(command) = &request
        && !command.is_read()
    {
        match pipeline.authorize(command, &server.local) {
            Decision::Allowed => {}
            Decision::Refused(reply) => {
                pipeline.key = None;
                pipeline.answer(reply, None, &server.local);
                return Dispatched::Accepted;
            }
            Decision::Open(open) => need = Some(open),
        }
    }
    if let Request::Command(Command::Put { body, .. }) = &request {
        if pipeline.key.as_mut().is_some_and(|key| !key.prepare(body, &server.hashing)) {
            return Dispatched::TooEarly(request);
        }
        match server.admit_put(body.len(), waited) {
            PutVerdict::TooEarly => return Dispatched::TooEarly(request),
            PutVerdict::Waits => return Dispatched::WaitsForMemory(request),
            PutVerdict::Refused(reply) => {
                pipeline.refused_put(reply, &server.local);
                return Dispatched::Accepted;
            }
            PutVerdict::Admitted => {}
        }
    }
    let mut dispatcher = Dispatcher { server, pipeline, need };
    match request {
        Request::Command(command) => dispatcher.command(command),
        Request::Refused(refusal) => {
            dispatcher.refuse(refusal);
            Dispatched::Accepted
        }
    }
}

/// Handles a change of tubes that the client has answered with the line `predicted`. Returns false, and changes
/// nothing, if that reply cannot be guaranteed.
pub(super) fn dispatch_predicted(
    server: &ServerContext,
    pipeline: &mut Pipeline,
    command: Command,
    predicted: &[u8],
) -> bool {
    let name = command.name();
    if !pipeline.may_answer_early()
        || !matches!(pipeline.authorize(&command, &server.local), Decision::Allowed)
    {
        return false;
    }
    let Ok(action) = Action::try_from(command) else { return false };
    let session = server.session(pipeline.connection());
    let op = server.if_early(|queue| {
        pipeline.predicted_op((name, &action), predicted, (queue, session), &server.local)
    });
    op.map(|op| server.submit(op)).is_some()
}

/// The action that ends a session. `by_client` is false if the server ends it.
pub(super) fn end_of(
    server: &ServerContext,
    pipeline: &Pipeline,
    by_client: bool,
    unreceived: Unreceived,
) -> Action {
    let early =
        server.if_early(|queue| pipeline.early_end(queue, server.session(pipeline.connection())));
    let Unreceived { jobs, from_reservation, after_command, .. } = &unreceived;
    let withdraws = !jobs.is_empty() || from_reservation.is_some() || after_command.is_some();
    early.unwrap_or_else(|| match (withdraws, by_client) {
        (true, _) => Action::End { is_by_client: by_client, unreceived: Box::new(unreceived) },
        (false, true) => Action::Leave,
        (false, false) => Action::Close,
    })
}

/// Handles a request that is not a put, or a put that was admitted.
struct Dispatcher<'a> {
    server: &'a ServerContext,
    pipeline: &'a mut Pipeline,
    /// A permission that remains to be checked against the replicated state.
    need: Option<Need>,
}

impl Dispatcher<'_> {
    fn command(&mut self, command: Command) -> Dispatched {
        let name = command.name();
        tracing::trace!(command = name.as_str());
        match Action::try_from(command) {
            Ok(action) => match self.pipeline.repeated(&action) {
                Some(reply) => self.answer(reply, Some(name)),
                None if self.server.lacks_space_for(&action) => {
                    self.answer(Reply::OutOfMemory, Some(name))
                }
                None => self.op(name, action),
            },
            Err(Command::Quit) => return Dispatched::Quit,
            Err(Command::Key(key)) => {
                self.pipeline.set_key(key);
                self.answer(Reply::Keyed, None);
            }
            // Only the first command of a connection can make it a trunk. Later the command is unknown.
            Err(Command::Trunk { version: TRUNK_VERSION | TRUNK_VERSION_EARLY })
                if self.pipeline.is_fresh() =>
            {
                return Dispatched::BecomesTrunk;
            }
            Err(Command::Trunk { .. }) => self.answer(Reply::UnknownCommand, None),
            Err(read) => self.read(read),
        }
        Dispatched::Accepted
    }

    fn read(&mut self, command: Command) {
        let Self { server, pipeline, .. } = self;
        let is_local = command == Command::ListTubesWatched && pipeline.may_answer_early();
        pipeline.read(command);
        if is_local {
            server.try_read_local(|queue| {
                pipeline.answer_watched(
                    queue,
                    &server.read_context(pipeline.connection(), queue.now()),
                );
                Some(())
            });
        }
    }

    /// Submits the op of a command. A put has already been admitted.
    fn op(&mut self, name: CommandName, mut action: Action) {
        if let Action::Put { body, key, .. } = &mut action {
            let own = self.pipeline.key.take();
            let owner = |key: &str| self.pipeline.authorizer()?.owner_of(key);
            *key = own.map(|own| Box::new(own.hashes(owner(own.key.as_str()), body)));
        }
        if matches!(action, Action::Reserve { .. } | Action::ReserveJob { .. })
            && matches!(self.pipeline.identity, Identity::Unasked | Identity::Relayed(_))
        {
            self.identify();
        }
        if let (Some(need), Some(authorizer)) = (&self.need, self.pipeline.authorizer())
            && let Some(scoped) = self.server.try_read_local(|queue| {
                // Otherwise the op is authorized like a read, which waits for its turn at the disk.
                let may_look = action.job_maybe_cold().is_some_and(|job| queue.may_find_job(job));
                may_look.then(|| authorizer.scoped(need, &action, queue))?
            })
        {
            (action, self.need) = (scoped, None);
        }
        let Self { server, pipeline, need } = self;
        let (mut early, mut is_empty_poll) = (None, false);
        if need.is_none() && pipeline.may_answer_early() {
            let number = pipeline.connection();
            match name {
                CommandName::Use | CommandName::Watch | CommandName::Ignore => {
                    early = server.if_early(|queue| {
                        pipeline.early_op(name, &action, (queue, server.session(number)))
                    });
                }
                CommandName::ReserveWithTimeout => {
                    let poll = |queue: &_| {
                        Some(pipeline.is_empty_poll(&action, (queue, server.session(number))))
                    };
                    is_empty_poll = server.try_read_local(poll).unwrap_or(false);
                }
                _ => {}
            }
        }
        if let Some(op) = early.or_else(|| pipeline.op(name, action, need.take(), is_empty_poll)) {
            server.submit(op);
            server.submit_all(pipeline.identity_op());
        }
    }

    /// Prepares the op that identifies the worker.
    fn identify(&mut self) {
        let Self { server, pipeline, .. } = self;
        let address =
            server.clients.find(pipeline.connection()).and_then(|it| it.peer().parse().ok());
        let peer = Peer::new(
            pipeline.authorizer().map(Authorizer::name),
            pipeline.identity.address(address),
        );
        pipeline.identity = Identity::Due(Box::new(peer));
    }

    fn refuse(&mut self, refusal: Refusal) {
        // The refused input may be the put that the key was for, and the next put must not inherit it.
        self.pipeline.key = None;
        self.server.local.refusals.report_input(refusal);
        match refusal {
            Refusal::OutOfMemory => {
                self.server.admission.refuse_for_connections(self.server.uptime());
                self.pipeline.refused_put(refusal.reply(), &self.server.local);
            }
            Refusal::ExpectedCrlf => self.pipeline.refused_put(refusal.reply(), &self.server.local),
            other => self.answer(other.reply(), other.counts()),
        }
    }

    fn answer(&mut self, reply: Reply, counts: Option<CommandName>) {
        self.pipeline.answer(reply, counts, &self.server.local);
    }
}
