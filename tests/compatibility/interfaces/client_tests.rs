//! Uses every public name of `beanpole::client` with explicit types: a program that compiles with one release
//! must compile with the next. Patterns have no `..` and `_`, because programs may be written like that.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::time::Duration;

use beanpole::client::{
    Breach, Client, ClientError, Command, End, Job, MEMBERS_MAX, NewJob, Options, OptionsError,
    Pending, PutKey, Request, Session, TubeName,
};
use beanpole_protocol::{CommandName, InvalidPutKey, InvalidTubeName, Refusal, ReplyDecodeError};
use bytes::{Bytes, BytesMut};
use tokio::runtime::Runtime;

use crate::support::{Server, ServerOptions, Target, Transport};

/// A put with its body.
const PUT: &str = "put 1 2 3 1\r\nx";

type Outcome<T> = Result<T, ClientError>;

#[test]
fn every_method_of_a_session_has_its_types_and_does_its_work() {
    let options = ServerOptions { transport: Transport::Tcp, ..Default::default() };
    let server = Server::start(Target::Beanpole, options);
    let address = format!("127.0.0.1:{}", server.port().expect("it listens on TCP"));
    let runtime = Runtime::new().expect("a runtime can be had");
    // Spawning requires that all futures are `Send`.
    let course = runtime.spawn(async move {
        let connected: Result<Client, OptionsError> =
            Client::connect([address], options_as_they_are());
        let client: Client = connected?.clone();
        let session: Outcome<Session> = client.session().await;
        let session: Session = session?;
        let size: u32 = client.job_size_max();
        let carried: Vec<Option<usize>> = client.sessions();
        assert_eq!((size, carried), (65_535, vec![Some(1)]));
        jobs(&session).await?;
        tubes(&session).await?;
        requests(&session).await?;
        let ended: () = session.close().await;
        Ok::<(), Box<dyn Error + Send + Sync>>(ended)
    });
    runtime.block_on(course).expect("it does not panic").expect("every command does its work");
}

async fn jobs(session: &Session) -> Outcome<()> {
    let first: Outcome<u64> = session.put(0_u32, 0_u32, 9_u32, "text").await;
    let first: u64 = first?;
    let key: Result<PutKey, InvalidPutKey> = PutKey::new(b"key");
    let key: PutKey = key.expect("it is one");
    let job = NewJob { priority: 1_u32, delay: 0_u32, ttr: 9_u32, body: Bytes::from("keyed") };
    let second: Outcome<u64> = session.put_with_key(&key, job).await;
    let second: u64 = second?;
    let job: Outcome<Job> = session.reserve().await;
    let Job { id, body }: Job = job?;
    let (id, body): (u64, Bytes) = (id, body);
    assert_eq!((id, &body[..]), (first, &b"text"[..]));
    let touched: Outcome<()> = session.touch(id).await;
    let released: Outcome<()> = session.release(id, 5_u32, 0_u32).await;
    let job: Outcome<Option<Job>> = session.reserve_with_timeout(0_u32).await;
    assert_eq!(job?.map(|job| job.id), Some(second));
    let buried: Outcome<()> = session.bury(second, 7_u32).await;
    let seen: [Outcome<Job>; 3] =
        [session.peek(first).await, session.peek_ready().await, session.peek_buried().await];
    assert_eq!(
        seen.map(|job| job.map(|job| job.id).ok()),
        [Some(first), Some(first), Some(second)]
    );
    let none: Outcome<Job> = session.peek_delayed().await;
    assert!(matches!(none, Err(ClientError::NotFound)));
    let kicked: Outcome<u64> = session.kick(9_u32).await;
    assert_eq!(kicked?, 1);
    let job: Outcome<Job> = session.reserve_job(second).await;
    let stats: Outcome<Bytes> = session.stats_job(job?.id).await;
    assert!(stats?.starts_with(b"---\n"));
    session.bury(second, 7).await?;
    let kicked: Outcome<()> = session.kick_job(second).await;
    let deleted: Outcome<()> = session.delete(second).await;
    [touched, released, buried, kicked, deleted].into_iter().collect::<Outcome<()>>()
}

async fn tubes(session: &Session) -> Outcome<()> {
    let tube: Result<TubeName, InvalidTubeName> = TubeName::new(b"mail");
    let tube: TubeName = tube.expect("it is one");
    let used: Outcome<()> = session.use_tube(&tube).await;
    let watching: [Outcome<u64>; 2] =
        [session.watch(&tube).await, session.ignore(&TubeName::default_tube()).await];
    assert_eq!(watching.map(Result::ok), [Some(2), Some(1)]);
    let paused: Outcome<()> = session.pause_tube(&tube, 0_u32).await;
    let name: Outcome<TubeName> = session.list_tube_used().await;
    assert_eq!(name?, tube);
    let texts: [Outcome<Bytes>; 4] = [
        session.stats().await,
        session.stats_tube(&tube).await,
        session.list_tubes().await,
        session.list_tubes_watched().await,
    ];
    assert!(texts.into_iter().all(|text| text.is_ok_and(|text| text.starts_with(b"---\n"))));
    used.and(paused)
}

async fn requests(session: &Session) -> Outcome<()> {
    let pending: Outcome<Pending> = session.request(Request::Command(Command::ListTubeUsed)).await;
    let reply: Outcome<Bytes> = pending?.await;
    assert_eq!(reply?, "USING mail\r\n");
    let waiting: Pending = session.request(Request::Command(Command::Reserve)).await?;
    let waiting: Result<Outcome<Bytes>, Pending> = waiting.take();
    let waiting: Pending = waiting.expect_err("there is no job");
    let ended: () = session.end_input();
    assert_eq!(waiting.await?, "TIMED_OUT\r\n");
    Ok(ended)
}

fn options_as_they_are() -> Options {
    let Options { lease, dial_timeout, ping_limit, patience }: Options = Options::default();
    let times: [Duration; 4] = [lease, dial_timeout, ping_limit, patience];
    assert_eq!(times.map(|time| time.as_millis()), [10_001, 1_000, 500, 60_000]);
    Options { lease, dial_timeout, ping_limit, patience }
}

#[test]
fn names_and_commands_keep_their_functions() {
    let most: usize = MEMBERS_MAX;
    assert_eq!(most, 16);
    let key = PutKey::new(b"k").expect("it is a key");
    let name: &str = key.as_str();
    assert_eq!(name, "k");
    let tube: Result<TubeName, InvalidTubeName> = TubeName::try_from("t".to_owned());
    let tube = tube.expect("it is a name");
    let name: String = tube.clone().into();
    assert_eq!((name.as_str(), TubeName::default_tube().as_str()), ("t", "default"));
    let (Request::Command(_) | Request::Refused(_)) = Request::Refused(Refusal::UnknownCommand);
    for (command, sent) in commands(&tube, key) {
        let (name, is_read): (CommandName, bool) = (command.name(), command.is_read());
        let is_look = ["peek", "stats", "list"].iter().any(|front| sent.starts_with(front));
        assert_eq!((name.as_str(), is_read), (sent.split(' ').next().unwrap_or_default(), is_look));
        let mut line = BytesMut::new();
        command.encode(&mut line);
        assert_eq!(line, format!("{sent}\r\n"));
    }
}

/// Every command that a program can send, with its text.
fn commands(tube: &TubeName, key: PutKey) -> [(Command, &'static str); 27] {
    let tube = || tube.clone();
    [
        (Command::Put { priority: 1_u32, delay: 2_u32, ttr: 3_u32, body: Bytes::from("x") }, PUT),
        (Command::Use(tube()), "use t"),
        (Command::Reserve, "reserve"),
        (Command::ReserveWithTimeout(1_u32), "reserve-with-timeout 1"),
        (Command::ReserveJob(1_u64), "reserve-job 1"),
        (Command::Delete(1_u64), "delete 1"),
        (Command::Release { id: 1_u64, priority: 2_u32, delay: 3_u32 }, "release 1 2 3"),
        (Command::Bury { id: 1_u64, priority: 2_u32 }, "bury 1 2"),
        (Command::Touch(1_u64), "touch 1"),
        (Command::Watch(tube()), "watch t"),
        (Command::Ignore(tube()), "ignore t"),
        (Command::Peek(1_u64), "peek 1"),
        (Command::PeekReady, "peek-ready"),
        (Command::PeekDelayed, "peek-delayed"),
        (Command::PeekBuried, "peek-buried"),
        (Command::Kick(1_u32), "kick 1"),
        (Command::KickJob(1_u64), "kick-job 1"),
        (Command::PauseTube { tube: tube(), delay: 1_u32 }, "pause-tube t 1"),
        (Command::Stats, "stats"),
        (Command::StatsJob(1_u64), "stats-job 1"),
        (Command::StatsTube(tube()), "stats-tube t"),
        (Command::ListTubes, "list-tubes"),
        (Command::ListTubeUsed, "list-tube-used"),
        (Command::ListTubesWatched, "list-tubes-watched"),
        (Command::Key(key), "key k"),
        (Command::Trunk { version: 1_u32 }, "trunk 1"),
        (Command::Quit, "quit"),
    ]
}

/// The traits that programs may require of a type.
fn is_plain<T: Clone + Debug + PartialEq + Eq + Send + Sync + 'static>() {}
fn is_shared<T: Debug + Send + Sync + 'static>() {}
fn is_error<T: Error + Display + Send + Sync + 'static>() {}

#[test]
fn types_keep_their_traits() {
    is_plain::<(Job, NewJob, Options, OptionsError, End, Breach, Command, Request)>();
    is_plain::<(PutKey, TubeName)>();
    is_shared::<(Client, Session, Pending)>();
    is_error::<ClientError>();
    is_error::<OptionsError>();
    is_error::<End>();
    is_error::<Breach>();
    let of_end: fn(End) -> ClientError = From::from;
    let of_options: fn(OptionsError) -> ClientError = From::from;
    let of_reply: fn(ReplyDecodeError) -> ClientError = From::from;
    let errors = [
        of_end(End::Lapsed),
        of_options(OptionsError::Members { count: 0 }),
        of_reply(ReplyDecodeError::LineTooLong),
    ];
    assert_eq!(errors.map(|error| error_number(&error)), [2, 0, 12]);
}

/// Programs may have a match without a wildcard, which would not compile with a new variant.
fn error_number(error: &ClientError) -> u8 {
    match error {
        ClientError::Options(
            OptionsError::Members { count: _ }
            | OptionsError::Lease { lease: _ }
            | OptionsError::TooShort { name: _, time: _, time_min: _ },
        ) => 0,
        ClientError::Ended(End::Breach(
            Breach::Unasked
            | Breach::UnknownNumber { number: _ }
            | Breach::FromTheFuture { last: _, sent: _ }
            | Breach::Untold { number: _ }
            | Breach::NoReply { number: _ },
        )) => 1,
        ClientError::Ended(End::Lapsed | End::Refused | End::Unavailable | End::Closed) => 2,
        ClientError::NotFound => 3,
        ClientError::DeadlineSoon => 4,
        ClientError::NotIgnored => 5,
        ClientError::KeyInUse => 6,
        ClientError::JobTooBig => 7,
        ClientError::Draining => 8,
        ClientError::OutOfMemory => 9,
        ClientError::Quit => 10,
        ClientError::UnexpectedReply { command: _, reply: _ } => 11,
        ClientError::UnreadableReply(_) => 12,
    }
}
