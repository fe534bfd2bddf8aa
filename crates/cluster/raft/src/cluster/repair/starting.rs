//! Opens a member's data directory, and repairs it first if that is necessary.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use super::donor::DAMAGED_TOO;
use super::fetch::{RepairLink, Search};
use crate::cluster::repair_state::{self, Obstacle};
use crate::cluster::rpc::messages::{self, RepairAnswer, RepairRequest, kind};
use beanpole_datadir::repair::{CopyError, Download, Unopened};
use beanpole_datadir::{OpenError, OpenOptions, REPAIRS_MAX, Restart, Store, Upkeep};
use beanpole_link::{Frame, Link, LocalIdentity, MemberPort, Secret};
use beanpole_protocol::admin::{Findings, Problem, Reply, Request, Setup, ShareRequest};
use beanpole_system::clock::since_boot;
use beanpole_wal::Owner;

/// How long a member that cannot start waits for one that can help. After a power failure, that one may still be
/// checking its disk.
pub const REPAIR_WAIT_MAX: Duration = Duration::from_hours(6);

/// The same for a member that can start with its damage. The others may need its vote.
const OPTIONAL_WAIT_MAX: Duration = Duration::from_secs(5);

/// The pause before such a start, which may end at the same job again.
const CRASH_LOOP_PAUSE: Duration = Duration::from_secs(1);

/// How often a member that waits for its repair tells the others that it has no clients.
const GOODBYE_INTERVAL: Duration = Duration::from_secs(2);

/// The most links of other members that are answered at once. As many more can wait.
const LINKS_MAX: usize = 64;

/// A member before its start.
pub(crate) struct Starting<'a> {
    pub(crate) port: &'a MemberPort,
    pub(crate) secret: &'a Secret,
    pub(crate) setup: Setup,
    /// Not empty while the member repairs its directory, which it has locked then.
    pub(crate) problems: &'a watch::Sender<Vec<Problem>>,
}

impl Starting<'_> {
    pub(crate) async fn open(
        &self,
        options: &OpenOptions,
        restart: Arc<dyn Restart>,
    ) -> Result<(Store, Upkeep), OpenError> {
        let opened = self.repair_and_open(options, restart).await;
        if opened.as_ref().is_err_and(OpenError::is_damaged_log)
            && self.setup != Setup::Declared
            && let Ok(Some(directory)) = Unopened::lock(options)
        {
            let how = self.setup.how_to_replace(directory.owner().member);
            tracing::error!(
                target: "beanpole",
                "this member's log is damaged, so it must be replaced under a new id. While the other members have a \
                 quorum, {how}. If they have none, keep this data directory, and see docs/operate/damage.md"
            );
        }
        opened
    }

    async fn repair_and_open(
        &self,
        options: &OpenOptions,
        restart: Arc<dyn Restart>,
    ) -> Result<(Store, Upkeep), OpenError> {
        if let Some(directory) = Unopened::lock(options)? {
            self.resume(&directory).await?;
            // A copy that is not installed counts as damage, so `REPAIRS_MAX` ends this loop.
            while directory.make_way()? && self.repair(&directory, REPAIR_WAIT_MAX).await? {}
        }
        let open = || Store::open_with(options.clone(), Some(Arc::clone(&restart)));
        for _ in 0..REPAIRS_MAX {
            let error = match open() {
                Err(error) if error.is_repairable() => error,
                opened => return opened,
            };
            let Some(directory) = Unopened::lock(options)? else { return Err(error) };
            directory.note(&error);
            if !directory.fall_back_on_log()? && !self.repair(&directory, REPAIR_WAIT_MAX).await? {
                return Err(error);
            }
        }
        open()
    }

    /// Continues the repair for which the last process has ended. The member could also start without it.
    async fn resume(&self, directory: &Unopened) -> Result<(), OpenError> {
        let damage = directory.damage();
        let may_loop = match directory.resume()? {
            true if damage.keeps_ending_processes()
                || self.others_can_have_quorum(directory).await =>
            {
                !self.repair(directory, OPTIONAL_WAIT_MAX).await?
            }
            // If it still needs a copy, it downloads that while it votes.
            _ => damage.is_disk_failing(),
        };
        if may_loop {
            sleep(CRASH_LOOP_PAUSE).await;
        }
        Ok(())
    }

    async fn others_can_have_quorum(&self, directory: &Unopened) -> bool {
        let (us, peers) = (self.identity(directory), directory.damage().peers());
        let answers = join_all(peers.iter().map(|peer| has_started(&us, peer))).await;
        let (running, members) = (answers.into_iter().filter(|it| *it).count(), peers.len() + 1);
        running > members / 2
    }

    fn identity(&self, directory: &Unopened) -> LocalIdentity {
        let Owner { cluster, member } = directory.owner();
        let (secret, encryption) = (self.secret.clone(), self.port.encryption().clone());
        LocalIdentity { cluster, member, secret, encryption }
    }

    /// Downloads a copy, and installs it unless it has been damaged since. Returns false if no member has helped.
    async fn repair(&self, directory: &Unopened, wait_max: Duration) -> Result<bool, OpenError> {
        let download = directory.download()?;
        let us = self.identity(directory);
        let search = Search::new(&us);
        let is_copied = tokio::select! {
            is_copied = self.fetch(directory, &search, &download, wait_max) => is_copied,
            () = self.answer_members(&us, &search) => false,
            () = keep_saying_goodbye(&us, directory) => false,
        };
        directory.install()?;
        Ok(is_copied)
    }

    async fn fetch(
        &self,
        directory: &Unopened,
        search: &Search<'_>,
        download: &Download,
        wait_max: Duration,
    ) -> bool {
        let (damage, member) = (directory.damage(), directory.owner().member);
        let report = |obstacle: Option<&Obstacle>| {
            let mut problems = repair_state::problems(member, self.setup, damage, obstacle);
            if damage.is_outdated() {
                problems.push(repair_state::outdated(member, self.setup, obstacle));
            }
            self.problems.send_replace(problems);
        };
        report(None);
        let (deadline, mut logged) = (since_boot() + wait_max, None);
        loop {
            let fetched = match damage.is_disk_failing() {
                true => Err(Obstacle::FailingDisk),
                false => search.fetch(&damage.peers(), download).await,
            };
            let Err(obstacle) = fetched else { return true };
            report(Some(&obstacle));
            let kind = std::mem::discriminant(&obstacle);
            if logged.replace(kind) != Some(kind) {
                self.problems.borrow().iter().for_each(repair_state::log);
            }
            if obstacle == Obstacle::RolledBack
                && let Err(error) = directory.mark_rolled_back()
            {
                tracing::error!(target: "beanpole", "cannot mark the data directory as rolled back: {error}");
            }
            let is_final = matches!(
                obstacle,
                Obstacle::NoCopy(_) | Obstacle::FailingDisk | Obstacle::RolledBack
            );
            // A start would end at the same job, and a member that keeps restarting cannot ask for disk space.
            let must_wait = matches!(obstacle, Obstacle::Disk(_))
                && damage.keeps_ending_processes()
                && self.others_can_have_quorum(directory).await;
            if is_final || (!must_wait && since_boot() + obstacle.pause() > deadline) {
                return false;
            }
            sleep(obstacle.pause()).await;
        }
    }

    /// Tells other members of this one's problem, and that it cannot help them. Never completes.
    async fn answer_members(&self, us: &LocalIdentity, search: &Search<'_>) {
        let (sender, mut links) = mpsc::channel(LINKS_MAX);
        let welcome =
            move |peer: beanpole_link::Peer, link| drop(sender.try_send((peer.member, link)));
        let mut accepting = std::pin::pin!(self.port.accept_links(us, Arc::new(welcome)));
        let mut answering = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = &mut accepting => return,
                Some((member, link)) = links.recv(), if answering.len() < LINKS_MAX => {
                    answering.push(self.answer_link(member, link, search));
                }
                Some(()) = answering.next() => {}
            }
        }
    }

    /// Other requests get no answer, as from a frozen member. A refusal of some would make their sender exit.
    async fn answer_link(&self, member: u64, link: Link, search: &Search<'_>) {
        let (mut reader, mut writer) = link.split();
        while let Ok(Some(frame)) = reader.next().await {
            let Some(answer) = self.answer(member, &frame, search) else { continue };
            writer.feed(frame.kind, frame.id, &answer);
            if writer.flush().await.is_err() {
                return;
            }
        }
    }

    fn answer(&self, member: u64, frame: &Frame, search: &Search<'_>) -> Option<Vec<u8>> {
        match frame.kind {
            kind::REPAIR => Some(messages::bytes(&match messages::read(&frame.body).ok()? {
                RepairRequest::Borrow { .. } => {
                    search.note(member, CopyError::Unable(DAMAGED_TOO.to_owned()));
                    RepairAnswer::Unable(DAMAGED_TOO.to_owned())
                }
                _ => RepairAnswer::NotYet,
            })),
            kind::ADMIN
                if matches!(
                    beanpole_json::decode_request(&frame.body),
                    Ok(Request::Findings | Request::Share(ShareRequest::Findings))
                ) =>
            {
                let findings = Findings {
                    problems: self.problems.borrow().clone(),
                    is_closed: true,
                    ..Findings::default()
                };
                beanpole_json::encode_reply(&Reply::Findings(findings)).ok()
            }
            _ => None,
        }
    }
}

/// Whether a member runs, and so votes. One that waits for a repair accepts links too, but answers `NotYet`.
async fn has_started(us: &LocalIdentity, (member, address): &(u64, String)) -> bool {
    let Ok(mut link) = RepairLink::open(us, *member, address).await else { return false };
    link.ask(RepairRequest::Health).await.is_ok()
}

/// Has the leader release the jobs of the last process's clients. It would take this member for a frozen one, because its
/// port accepts connections. Never completes.
async fn keep_saying_goodbye(us: &LocalIdentity, directory: &Unopened) {
    loop {
        sleep(GOODBYE_INTERVAL).await;
        let goodbyes = directory.damage().peers().into_iter().map(|(member, address)| async move {
            if let Ok(link) = RepairLink::open(us, member, &address).await {
                link.say_goodbye().await;
            }
        });
        join_all(goodbyes).await;
    }
}
