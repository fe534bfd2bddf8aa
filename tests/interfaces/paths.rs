//! The Rust paths that 0.2.0 exports beside `beanpole::client`, and the struct literals of 0.3.0. Removing one breaks the
//! build of the tests. `.ci/exports` checks all other items.

#![expect(unused_imports, reason = "the test is that each path resolves")]

use std::sync::Arc;

use beanpole::access::token::{NewToken as _, TokenArguments as _, TokenCommand as _, run as _};
use beanpole::access::{
    Access as _, Names as _, NamesError as _, Right as _, Rights as _, RightsError as _,
};
use beanpole::admin::{
    AdminSocket as _, AskError as _, ask_to_the_end as _, ask_within as _, status_when as _,
};
use beanpole::agent::{AgentError as _, run as _};
use beanpole::backup::{
    BackupError as _, back_up as _, recover as _, recover_damaged as _, restore as _,
};
use beanpole::cli::cluster::certificates::{CertificatesArguments as _, Holder as _, run as _};
use beanpole::cli::cluster::{
    ClusterArguments as _, ClusterCommand as _, CommandError as _, RecoverArguments as _, run as _,
};
use beanpole::cli::health::{HealthArguments as _, HealthError as _, ask as _};
use beanpole::cli::pages::{PagesArguments as _, write as _};
use beanpole::cli::tube::{TubeArguments as _, TubeCommand as _, run as _};
use beanpole::cli::{
    AgentArguments as _, Arguments as _, BackupArguments as _, BackupCommand as _,
    DemoArguments as _, EXIT_USAGE as _, ImportArguments as _, Invocation as _, MoveArguments as _,
    RestoreArguments as _, SalvageArguments as _, TopArguments as _, UsageError as _,
};
use beanpole::config::{
    Address as _, ClusterConfig as _, ClusterSettings as _, Config as _, ConfigError as _,
    Loaded as _, LogFormat as _, NumberError as _, PORT_DEFAULT as _, PathError as _,
    Settings as _, TlsConfig as _, data_dir_of_server as _, metrics_of_server as _,
    path_parser as _, port_of as _, read_dialled as _, read_file as _, read_listened as _,
    read_path as _, setting_variables as _, shell_word as _,
};
use beanpole::console::{Console as _, Password as _, PasswordError as _};
use beanpole::demo::{DemoError as _, end_with_parent as _, run as _};
use beanpole::import::{ImportError as _, run as _};
use beanpole::logging::start as _;
use beanpole::metrics::{
    Board as _, Family as _, MetricsPort as _, PHASE_ENDING as _, PHASE_NO_MEMBER as _,
    REQUESTS_MAX as _, TubeCopy as _, TubeFigures as _, Value as _,
};
use beanpole::mover::{MoveError as _, run as _};
use beanpole::server::{BindError as _, RunError as _, run as _};
use beanpole::top::{TopError as _, run as _};

/// Programs construct these with literals, so a new field would break them.
#[test]
fn a_server_starts_from_the_struct_literals_of_0_3_0() {
    let extras = beanpole_config::Extras {
        stats_format: Some(beanpole_config::StatsFormat::Unquoted),
        tls_ca_key: None,
        tls_certificate_life: None,
        issuing: None,
    };
    let options = beanpole_server::Options {
        data_dir: None,
        must_exist: false,
        sync: beanpole_raft::SyncPolicy::Always,
        listen: beanpole_server::Address::Tcp { host: "127.0.0.1".to_owned(), port: 0 },
        tls: None,
        names: None,
        enrolment: None,
        job_size_max: 65_535,
        segment_size_max: 1 << 20,
        segment_size_typed: 1 << 20,
        memory: 1 << 30,
        hot_bytes_max: None,
        disk_free_min: 8 << 20,
        checkpoints: beanpole_raft::CheckpointLimits { log_bytes_min: 1, replay_ops_max: 1 },
        quotes_names: extras.stats_format.is_none(),
        posts_metrics: false,
        other_files: 0,
        cluster: None,
    };
    let runtime = beanpole_system::task::runtime().expect("a runtime can be made");
    runtime.block_on(async {
        let ports = beanpole_server::Ports::bind(&options, None).await.expect("a port is free");
        let machine = beanpole_server::Machine {
            disk: Arc::new(beanpole_system::disk::RealDisk),
            clock: Arc::new(beanpole_system::clock::SystemClock::new(None)),
        };
        let mut server = beanpole_server::Server::start(options, machine, ports);
        tokio::select! {
            () = server.ready() => {}
            error = server.failed() => panic!("{error}"),
        }
        server.stop().await.expect("it stops");
    });
}
