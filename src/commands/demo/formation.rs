//! Forms a cluster of the members.

use std::time::Duration;

use tokio::net::TcpStream;

use super::error::DemoError;
use super::layout::Place;
use beanpole_admin::{ask_to_the_end, status_when};
use beanpole_protocol::admin::{ClusterStatus, PHASE_SERVING, PHASE_WAITING, Reply, Request};

/// How often a client tries to connect to the agent, and the pause between: 60 s.
const TRIES_MAX: u32 = 1200;
const PAUSE: Duration = Duration::from_millis(50);

/// Begins a cluster if all members wait, adds the waiting ones to it, and waits until all serve. Returns their ids, in
/// the order of `places`. `check` is called again and again, and has to fail if a member has ended.
pub(super) async fn form(
    places: &[Place],
    mut check: impl FnMut() -> Result<(), DemoError>,
) -> Result<Vec<u64>, DemoError> {
    let mut waiting = Vec::new();
    let mut contact = None;
    for place in places {
        let status = until(place, "answering", &mut check, |_| true).await?;
        if status.phase == PHASE_WAITING {
            waiting.push(place);
        } else {
            contact = contact.or(Some(place));
        }
    }
    let contact = match contact {
        Some(contact) => contact,
        None => {
            let first = waiting.remove(0);
            request(first, &Request::Init { addresses: Vec::new() }, "create a cluster").await?;
            first
        }
    };
    let is_serving = |status: &ClusterStatus| status.phase == PHASE_SERVING;
    for place in waiting {
        until(contact, "serving", &mut check, is_serving).await?;
        let add = Request::Add { address: place.member_address() };
        request(contact, &add, &format!("add member {}", place.number)).await?;
    }
    let mut ids = Vec::new();
    for place in places {
        ids.push(until(place, "serving", &mut check, is_serving).await?.this_member);
    }
    Ok(ids)
}

/// Waits until `address` accepts a connection, and returns whether it has in time.
pub(super) async fn accepts(address: &str, mut has_ended: impl FnMut() -> bool) -> bool {
    for _ in 0..TRIES_MAX {
        if TcpStream::connect(address).await.is_ok() {
            return true;
        }
        if has_ended() {
            break;
        }
        tokio::time::sleep(PAUSE).await;
    }
    false
}

/// Waits until `is_so` accepts the status of a member.
async fn until(
    place: &Place,
    what: &'static str,
    check: &mut impl FnMut() -> Result<(), DemoError>,
    is_so: impl Fn(&ClusterStatus) -> bool,
) -> Result<ClusterStatus, DemoError> {
    let slow = || DemoError::Slow { number: place.number, what, log: place.log.clone() };
    status_when(&place.data, check, is_so).await?.ok_or_else(slow)
}

async fn request(place: &Place, request: &Request, what: &str) -> Result<(), DemoError> {
    match ask_to_the_end(&place.data, request, |_| {}).await? {
        Reply::Refused { reason, .. } => Err(DemoError::Refused { what: what.to_owned(), reason }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::pin::Pin;
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;
    use beanpole_admin::AdminSocket;
    use beanpole_protocol::admin::Administrator;

    /// The member addresses of a fake cluster.
    type Cluster = Arc<Mutex<Vec<String>>>;

    /// A member of the fake cluster, or a process that waits.
    struct Fake {
        address: String,
        cluster: Cluster,
    }

    impl Administrator for Fake {
        fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>> {
            let mut cluster = self.cluster.lock();
            let place = cluster.iter().position(|address| *address == self.address);
            let done = || Reply::Done { text: String::new() };
            let reply = match (request, place) {
                (Request::Status, Some(place)) => Reply::Status(ClusterStatus {
                    this_member: place as u64 + 1,
                    phase: PHASE_SERVING.to_owned(),
                    ..Default::default()
                }),
                (Request::Status, None) => Reply::Status(ClusterStatus {
                    phase: PHASE_WAITING.to_owned(),
                    ..Default::default()
                }),
                (Request::Init { .. }, None) if cluster.is_empty() => {
                    cluster.push(self.address.clone());
                    done()
                }
                (Request::Add { address }, Some(_)) => {
                    cluster.push(address);
                    done()
                }
                (other, _) => Reply::refused(format!("{other:?} makes no sense here")),
            };
            Box::pin(std::future::ready(reply))
        }
    }

    /// Three places, each with a fake that answers at its admin socket.
    fn fakes(dir: &Path, cluster: &Cluster) -> Vec<Place> {
        let place = |number: u16| {
            let data = dir.join(number.to_string());
            std::fs::create_dir(&data).unwrap();
            let place = Place {
                number: number.into(),
                config: data.join("config"),
                log: data.join("log"),
                data,
                client_port: number,
                member_port: 100 + number,
            };
            let fake = Fake { address: place.member_address(), cluster: Arc::clone(cluster) };
            tokio::spawn(AdminSocket::bind(&place.data).unwrap().run(Arc::new(fake)));
            place
        };
        (1..=3).map(place).collect()
    }

    #[tokio::test]
    async fn three_that_wait_become_a_cluster_of_three() {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::default();
        let ids = form(&fakes(dir.path(), &cluster), || Ok(())).await.unwrap();
        assert_eq!(ids, [1, 2, 3]);
        assert_eq!(*cluster.lock(), ["127.0.0.1:101", "127.0.0.1:102", "127.0.0.1:103"]);
    }

    #[tokio::test]
    async fn existing_members_stay_and_the_others_are_added() {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::default();
        cluster.lock().extend(["127.0.0.1:102", "127.0.0.1:101"].map(str::to_owned));
        let ids = form(&fakes(dir.path(), &cluster), || Ok(())).await.unwrap();
        assert_eq!(ids, [2, 1, 3]);
    }

    #[tokio::test]
    async fn refusals_and_early_ends_are_errors() {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::default();
        let places = fakes(dir.path(), &cluster);
        // This member is none of the three, and keeps the first of them from beginning a cluster.
        cluster.lock().push("elsewhere".to_owned());
        let error = form(&places, || Ok(())).await.unwrap_err().to_string();
        assert_eq!(error, "cannot create a cluster: Init { addresses: [] } makes no sense here");
        let ended = || Err(DemoError::InUse(dir.path().to_owned()));
        assert!(matches!(form(&places, ended).await, Err(DemoError::InUse(_))));
    }
}
