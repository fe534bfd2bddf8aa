//! Gives an empty data directory its identity: as the first member of a new cluster, or as a new member of one that
//! is running.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::formation::{Step, decide};
use crate::peers::{Peers, ROUND, SHORT_ROUND, Source};
use crate::report::{Answer, Promise, Question};
use crate::wire;
use beanpole_link::{Guests, LINK_BYTE, MemberPort, Secret};
use beanpole_system::clock::since_boot;
use beanpole_system::disk::{Disk, remove_if_there, replace_file};
use beanpole_system::random;
use beanpole_system::simulated::reached;
use beanpole_tls::Stream;
use beanpole_wal::Owner;
use beanpole_wal::identity::{self, DataDirectory};

const PROMISE: &str = "promise";
const PROMISE_BYTES_MAX: u64 = 1 << 10;

/// Members probe each other twice per second, so after this time each has dialed.
const CONTACT_TIME_MAX: Duration = Duration::from_millis(1200);

/// The id of a cluster's first member.
const FOUNDER: u64 = 1;

/// Where a new member's keys come from.
#[derive(Clone, Debug)]
pub enum Origin {
    /// It creates them.
    Formation,
    /// It asks the leader at this address, whose CA certificate follows.
    Leader(String, String),
}

/// Stores the keys of a new member, in place of any earlier ones. The error is for people, and the step is repeated.
pub type Keys<'a> = &'a (dyn Fn(Origin) -> BoxFuture<'static, Result<(), String>> + Send + Sync);

/// Answers questions while the data directory is empty, and closes all other connections.
#[derive(Debug)]
struct Empty {
    peers: Arc<Peers>,
    /// Times are since boot.
    listens_since: Duration,
    /// The last member that has looked for a peer here, and when.
    caller: Mutex<Option<(String, Duration)>>,
}

impl Empty {
    /// Holds up a formation while a cluster that the declaration does not reach may expect a member here.
    fn guard(&self, step: Step) -> Step {
        if !matches!(step, Step::Propose | Step::Promise(_) | Step::Form) {
            return step;
        }
        match &*self.caller.lock() {
            Some((caller, at)) if since_boot() < *at + 2 * CONTACT_TIME_MAX => Step::Wait(format!(
                "a running cluster expects a member at this address, and calls it from {caller}, so no new one is \
                 formed. List the peers of that cluster, or stop them"
            )),
            _ if since_boot() < self.listens_since + CONTACT_TIME_MAX => Step::Pause,
            _ => step,
        }
    }
}

impl Peers {
    /// Returns when the data directory `dir` has an identity, so that a server can start there. Until then, it answers
    /// other peers at the address `listen`. The caller must keep other processes out of `dir`.
    ///
    /// # Errors
    ///
    /// The address cannot be bound, or the directory cannot be used.
    pub async fn bootstrap(
        self: &Arc<Self>,
        listen: &str,
        (disk, dir): (Arc<dyn Disk>, &Path),
        keys: Keys<'_>,
    ) -> io::Result<()> {
        if !identity::is_there(&*disk, dir)? {
            identity::refuse_foreign_data(&*disk, dir).map_err(io::Error::other)?;
            disk.create_dir(dir)?;
            let lock = identity::lock(&*disk, dir).map_err(io::Error::other)?;
            *self.promise.lock() = read_promise(&*disk, dir)?;
            let port = MemberPort::bind(listen).await?;
            let empty = Arc::new(Empty {
                peers: Arc::clone(self),
                listens_since: since_boot(),
                caller: Mutex::default(),
            });
            let (port, nobody) = (port.with_guests(Arc::clone(&empty) as _), Secret::random());
            let owner = tokio::select! {
                owner = self.find_owner((&*disk, dir), keys, &empty) => owner?,
                _ = port.next_join(&nobody) => unreachable!("every connection is a guest"),
            };
            // From here on, nobody may be told that this peer is empty.
            drop((port, lock));
            DataDirectory::open(Arc::clone(&disk), dir, owner, false).map_err(io::Error::other)?;
            self.note(Source::Membership, None);
        }
        self.set_promise((&*disk, dir), None)
    }

    async fn find_owner(
        &self,
        place: (&dyn Disk, &Path),
        keys: Keys<'_>,
        empty: &Empty,
    ) -> io::Result<Owner> {
        let mut enrolled = None;
        loop {
            let (declaration, promise) = (self.declaration(), self.promise.lock().clone());
            let survey = self.survey(promise.iter().map(|it| it.founder.clone())).await;
            if declaration != self.declaration() {
                continue;
            }
            let outcome =
                match empty.guard(decide(&self.address, &declaration, promise.as_ref(), &survey)) {
                    Step::Propose => {
                        let cluster = format!("{:016x}{:016x}", random::number(), random::number());
                        let founder = self.address.clone();
                        self.set_promise(place, Some(Promise { cluster, founder }))?;
                        Ok(None)
                    }
                    Step::Promise(promise) => {
                        self.set_promise(place, Some(promise)).map(|()| Ok(None))?
                    }
                    Step::Release => self.set_promise(place, None).map(|()| Ok(None))?,
                    Step::Pause => Ok(None),
                    Step::Form => form(promise, keys).await.map(Some),
                    Step::Join { cluster, leader, ca } => {
                        let joined = self.join((&cluster, &leader, &ca), &mut enrolled, keys).await;
                        joined
                            .map(Some)
                            .map_err(|why| format!("cannot join through {leader}: {why}"))
                    }
                    Step::Wait(why) => Err(why),
                };
            self.note(
                Source::Membership,
                outcome.as_ref().err().map(|why| format!("waiting: {why}")),
            );
            match outcome {
                Ok(Some(owner)) => return Ok(owner),
                Ok(None) => sleep(SHORT_ROUND).await,
                Err(_) => sleep(ROUND).await,
            }
        }
    }

    /// `enrolled` keeps the id across failures, because each one stays in the cluster's state.
    async fn join(
        &self,
        (cluster, leader, ca): (&str, &str, &str),
        enrolled: &mut Option<Owner>,
        keys: Keys<'_>,
    ) -> Result<Owner, String> {
        let owner = match enrolled.filter(|it| Ok(it.cluster) == cluster_id(cluster)) {
            Some(owner) => owner,
            None => {
                match self.ask(leader, &Question::Enrol { address: self.address.clone() }).await? {
                    Answer::Enrolled { cluster: its, member } if its == cluster => {
                        *enrolled.insert(Owner { cluster: cluster_id(cluster)?, member })
                    }
                    other => return Err(wire::refusal(other)),
                }
            }
        };
        keys(Origin::Leader(leader.to_owned(), ca.to_owned())).await?;
        reached("empty peer joined");
        tracing::info!(target: "beanpole", "joining cluster {cluster} as member {}", owner.member);
        Ok(owner)
    }

    /// The file comes first, so that no peer learns of a change that a crash could undo.
    fn set_promise(&self, (disk, dir): (&dyn Disk, &Path), new: Option<Promise>) -> io::Result<()> {
        match &new {
            Some(promise) => replace_file(disk, dir, PROMISE, &serde_json::to_vec(promise)?)?,
            None if disk.open(&dir.join(PROMISE)).is_ok() => {
                remove_if_there(disk, &dir.join(PROMISE)).and_then(|()| disk.sync_dir(dir))?;
            }
            None => {}
        }
        *self.promise.lock() = new;
        Ok(())
    }
}

async fn form(promise: Option<Promise>, keys: Keys<'_>) -> Result<Owner, String> {
    let Promise { cluster, .. } = promise.expect("only a founder with a promise forms a cluster");
    keys(Origin::Formation).await?;
    reached("cluster formed");
    tracing::info!(target: "beanpole", "all peers are empty: forming the new cluster {cluster}");
    Ok(Owner { cluster: cluster_id(&cluster)?, member: FOUNDER })
}

fn cluster_id(digits: &str) -> Result<u128, String> {
    u128::from_str_radix(digits, 16).map_err(|_| format!("invalid cluster id {digits:?}"))
}

fn read_promise(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Promise>> {
    let path = dir.join(PROMISE);
    let file = match disk.open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut bytes = vec![0; file.length()?.min(PROMISE_BYTES_MAX) as usize];
    file.read_exact_at(&mut bytes, 0)?;
    let invalid = |error| io::Error::other(format!("{} is corrupt: {error}", path.display()));
    serde_json::from_slice(&bytes).map(Some).map_err(invalid)
}

impl Guests for Empty {
    fn accepts(&self, _: u8) -> bool {
        true
    }

    fn receive(self: Arc<Self>, stream: Stream) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if stream.first_byte().await.is_ok_and(|it| it == Some(LINK_BYTE)) {
                let peer = stream.peer();
                let host = peer.rsplit_once(':').map_or(peer.as_str(), |it| it.0);
                *self.caller.lock() = Some((host.to_owned(), since_boot()));
            }
            let answer = async |asker, question| match (asker, question) {
                (0, Question::Report { .. }) => Answer::Report(self.peers.report(None)),
                _ => Answer::Refused("it has not joined a cluster yet".to_owned()),
            };
            drop(wire::serve(stream, &self.peers.declaration().secrets(), answer).await);
        })
    }
}
