//! Whole clusters in one process, on simulated disks.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::*;
use beanpole_client::{Client, Session};
use beanpole_link::Secret;
use beanpole_protocol::admin::{ClusterStatus, PHASE_WAITING, Reply, Request};
use beanpole_raft::{CheckpointLimits, Timing};
use beanpole_system::clock::SystemClock;
use beanpole_testing::sim::SimDisk;

const PATIENCE: Duration = Duration::from_secs(60);

struct Member {
    server: Server,
    clients: String,
    address: String,
}

fn settings(is_member: bool) -> Settings {
    let cluster = is_member.then(|| ClusterConfig {
        listen: "127.0.0.1:0".to_owned(),
        address: None,
        client_address: None,
        secret: Secret::new(b"correct horse battery staple").unwrap(),
        timing: Timing::default(),
        close_without_majority: false,
    });
    Settings {
        data_dir: Some("/data".into()),
        listen: Address::Tcp { host: "127.0.0.1".to_owned(), port: 0 },
        segment_size_max: 1 << 20,
        memory: Some(1 << 30),
        checkpoints: CheckpointLimits { log_bytes_min: 1 << 20, replay_ops_max: 10_000 },
        posts_metrics: true,
        cluster,
        ..Settings::default()
    }
}

impl Member {
    async fn start(settings: Settings, disk: &SimDisk) -> Self {
        let machine =
            Machine { disk: Arc::new(disk.clone()), clock: Arc::new(SystemClock::new(None)) };
        let server = ServerBuilder::from(settings).machine(machine).bind().await.unwrap().spawn();
        let clients = server.client_address().to_owned();
        let address = server.member_address().unwrap_or_default().to_owned();
        Self { server, clients, address }
    }

    async fn ask(&self, request: Request) -> Reply {
        self.server.administrator().execute(request).await
    }

    async fn status(&self) -> ClusterStatus {
        match self.ask(Request::Status).await {
            Reply::Status(status) => status,
            other => panic!("{other:?}"),
        }
    }

    async fn session(&self) -> Session {
        self.server.ready().await;
        let client = Client::connect([self.clients.clone()], Default::default()).unwrap();
        client.session().await.unwrap()
    }
}

#[tokio::test]
async fn three_members_run_in_one_process_and_a_job_outlives_its_leader() {
    let test = async {
        let mut members = Vec::new();
        for _ in 0..3 {
            let member = Member::start(settings(true), &SimDisk::new()).await;
            while member.status().await.phase != PHASE_WAITING {
                sleep(Duration::from_millis(1)).await;
            }
            members.push(member);
        }
        assert!(matches!(
            members[0].ask(Request::Init { addresses: Vec::new() }).await,
            Reply::Done { .. }
        ));
        members[0].server.ready().await;
        for other in &members[1..] {
            let added = members[0].ask(Request::Add { address: other.address.clone() }).await;
            assert!(matches!(added, Reply::Done { .. }), "{added:?}");
        }
        let leader = members[0].status().await.leader.expect("it has just added a member");
        let leader = members.remove(usize::try_from(leader).unwrap() - 1);
        let id = leader.session().await.put(0, 0, 60, "hello").await.unwrap();

        leader.server.stop().await.unwrap();

        assert!(tokio::net::TcpStream::connect(&leader.clients).await.is_err());
        assert!(tokio::net::TcpStream::connect(&leader.address).await.is_err());
        let job = members[0].session().await.reserve().await.unwrap();
        assert_eq!((job.id, &job.body[..]), (id, &b"hello"[..]));
    };
    timeout(PATIENCE, test).await.expect("the cluster makes progress");
}

#[tokio::test]
async fn a_stopped_server_releases_its_data_directory() {
    let test = async {
        let disk = SimDisk::new();
        let first = Member::start(settings(false), &disk).await;
        let id = first.session().await.put(0, 0, 60, "hello").await.unwrap();
        let mut rival = Member::start(settings(false), &disk).await;
        assert!(matches!(rival.server.failed().await, ServerError::Start(_)));

        first.server.stop().await.unwrap();

        let mut second = Member::start(settings(false), &disk).await;
        let ready = second.server.ready();
        tokio::select! {
            error = second.server.failed() => panic!("{error}"),
            () = ready => {}
        }
        assert_eq!(second.session().await.reserve().await.unwrap().id, id);
    };
    timeout(PATIENCE, test).await.expect("the server makes progress");
}
