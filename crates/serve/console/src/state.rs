//! What all pages share.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use hyper::http::request::Parts;
use hyper::http::uri::PathAndQuery;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::{MissedTickBehavior, interval};

use super::cluster::Cluster;
use super::fields::Fields;
use super::journal::{Action, Journal, Progress};
use super::link::Link;
use super::member::{InProcess, Member};
use super::password::Password;
use super::sessions::{Session, Sessions};
use super::submissions::Submissions;
use super::tube_histories::TubeHistories;
use beanpole_admin::{Client, Remote, RequestError};
use beanpole_metrics::Board;
use beanpole_protocol::admin::{
    Administrator, PoolView, Series, Span, TubeSort, TubeStatus, TubesRequest,
};
use beanpole_system::clock::Clock;

/// The most requests for pages at a time. The port has twice as many places, so the rest is for metrics.
pub const PAGES_MAX: usize = 8;

/// The most large forms at a time, for the memory.
const LARGE_FORMS_MAX: usize = 2;

/// The time between two looks at a remote member's health and metrics.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The time between two samples of the tubes that have plots.
const TUBE_LOOK_INTERVAL: Duration = Duration::from_secs(10);

/// The name of those who log in to a server's console with a link.
const LOCAL_NAME: &str = "local user";

/// The console of a server, or of an operator.
pub struct Console {
    pub(super) clock: Arc<dyn Clock>,
    pub(super) member: Client<Member>,
    pub(super) sessions: Sessions,
    /// `None` if there is a password.
    pub(super) link: Option<Link>,
    pub(super) journal: Journal,
    pub(super) submissions: Submissions,
    /// What the member has last reported for each span.
    series: Mutex<[Series; Span::ALL.len()]>,
    pub(super) tube_histories: Mutex<TubeHistories>,
    pub(super) pages: Semaphore,
    pub(super) large_forms: Semaphore,
}

/// A request that was let in.
pub(super) struct Visit {
    pub(super) console: Arc<Console>,
    pub(super) session: Session,
    pub(super) from: IpAddr,
    pub(super) fields: Fields,
    /// The path and query.
    pub(super) address: String,
    /// No quorum has confirmed what the page is going to show.
    pub(super) is_stale: AtomicBool,
}

impl Console {
    /// The console of a server that is not there yet. Without a password it is read-only, and only a link from
    /// [`Self::login_path`] logs in.
    pub fn new(board: Arc<Board>, clock: Arc<dyn Clock>, password: Option<Password>) -> Self {
        let link = password.is_none().then(|| Link::new(LOCAL_NAME));
        Self::of(Member::Local(InProcess::new(board)), clock, link, password)
    }

    /// The console of the operator with this token name, for the members that `members` has at any time. Only a link
    /// from [`Self::login_path`] logs in.
    ///
    /// # Errors
    ///
    /// No member answers, or the members refuse the operator.
    pub async fn of_operator(
        name: &str,
        members: watch::Receiver<Arc<Remote>>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, RequestError> {
        let cluster = Cluster::new(members);
        cluster.look().await?;
        Ok(Self::of(Member::Remote(cluster), clock, Some(Link::new(name)), None))
    }

    fn of(
        member: Member,
        clock: Arc<dyn Clock>,
        link: Option<Link>,
        password: Option<Password>,
    ) -> Self {
        Self {
            journal: Journal::new(clock.as_ref()),
            clock,
            member: Client(member),
            sessions: Sessions::new(password),
            link,
            submissions: Submissions::new(),
            series: Mutex::default(),
            tube_histories: Mutex::default(),
            pages: Semaphore::new(PAGES_MAX),
            large_forms: Semaphore::new(LARGE_FORMS_MAX),
        }
    }

    /// Sets who answers from now on. To be called in the runtime in which he can.
    pub fn connect(&self, administrator: Arc<dyn Administrator>) {
        if let Member::Local(server) = &self.member.0 {
            server.connect(administrator);
        }
    }

    /// Whether logins belong to users of this machine, so that [`Peer::user`](super::Peer::user) is needed.
    pub fn has_link(&self) -> bool {
        self.link.is_some()
    }

    /// The path and query at which to log in. Without a password, it works once, only for one of `users`, and only
    /// until the next call.
    pub fn login_path(&self, users: Vec<u32>) -> String {
        self.link.as_ref().map_or_else(|| "/".to_owned(), |link| link.renew(users))
    }

    /// Completes when a link has been used. Cancel-safe.
    pub async fn link_used(&self) {
        match &self.link {
            Some(link) => link.used.notified().await,
            None => std::future::pending().await,
        }
    }

    /// Collects the figures for the plots. Never completes.
    pub async fn watch(self: Arc<Self>) {
        tokio::join!(self.watch_server(), self.watch_tubes());
    }

    /// The tubes and pools with the most ready jobs, or none if the member does not answer.
    pub(crate) async fn busiest_tubes(&self) -> Vec<TubeStatus> {
        let request = TubesRequest { sort: TubeSort::Ready, ..TubesRequest::default() };
        self.member
            .tubes(TubesRequest { pools: Some(PoolView::Folded), ..request })
            .await
            .unwrap_or_default()
            .tubes
    }

    async fn watch_tubes(&self) {
        let mut looks = interval(TUBE_LOOK_INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            looks.tick().await;
            let mut tubes = Vec::new();
            // This goes through all tubes, so it ends when enough are tracked.
            if self.tube_histories.lock().has_room() {
                tubes = self.busiest_tubes().await;
            }
            let mut others = self.tube_histories.lock().names();
            others.retain(|name| tubes.iter().all(|tube| tube.name != *name));
            for name in others {
                let Ok(tube) = self.member.tube_or_pool(&name).await else { break };
                tubes.push(tube);
            }
            let mut histories = self.tube_histories.lock();
            tubes.iter().for_each(|tube| histories.add(tube, self.now()));
        }
    }

    async fn watch_server(&self) {
        let mut looks = interval(LOOK_INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            looks.tick().await;
            self.source().refresh().await;
        }
    }

    /// The series of the overview, or the last known ones if the member does not answer.
    pub(super) async fn series(&self, span: Span) -> Series {
        let answer = self.member.series(span).await;
        let known = &mut self.series.lock()[span as usize];
        match answer {
            Ok(series) => *known = series,
            Err(_) => known.now_ms = self.clock.wall_nanos() / 1_000_000,
        }
        known.clone()
    }

    /// The member as the source of health and metrics, which need no request.
    pub(super) fn source(&self) -> &Member {
        &self.member.0
    }

    /// Time since the boot of the machine.
    pub(super) fn now(&self) -> Duration {
        Duration::from_nanos(self.clock.boot_nanos())
    }
}

impl Visit {
    /// The visit of somebody who asks for a page.
    pub(super) fn new(
        console: &Arc<Console>,
        head: &Parts,
        session: Session,
        from: IpAddr,
    ) -> Self {
        let fields = Fields::read(head.uri.query().unwrap_or_default().as_bytes());
        let address = head.uri.path_and_query().map_or("/", PathAndQuery::as_str).to_owned();
        Self {
            console: Arc::clone(console),
            session,
            from,
            fields,
            address,
            is_stale: AtomicBool::new(false),
        }
    }

    /// Whether the visitor may change something. For an operator, the member checks each change too.
    pub(super) fn may_act(&self) -> bool {
        match self.console.source() {
            Member::Local(_) => !self.console.has_link(),
            Member::Remote(cluster) => !cluster.summary().is_read_only,
        }
    }

    pub(super) fn path(&self) -> &str {
        self.address.split('?').next().unwrap_or_default()
    }

    /// Notes what this visitor has just done. Returns the number of the action.
    pub(super) fn note(&self, action: Action) -> u64 {
        self.console.journal.begin(action).expect("only what is under way needs room")
    }

    /// An action of this visitor, which is done.
    pub(super) fn action(&self, what: String) -> Action {
        Action {
            number: 0,
            at: self.console.clock.wall_nanos() / 1_000_000_000,
            name: self.session.name.clone(),
            from: self.from,
            what,
            jobs: 0,
            expected: 0,
            progress: Progress::Done,
            is_stopping: false,
            is_lower_bound: false,
            moves: None,
            back: "/".to_owned(),
        }
    }
}
