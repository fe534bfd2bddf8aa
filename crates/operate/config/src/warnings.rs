//! Finds settings that are valid, but probably mistakes.

use std::net::SocketAddr;

use super::checked::{Config, HAS_DEFAULT};
use super::cluster;
use super::layer::Layer;
use super::settings::Settings;
use beanpole_raft::SyncPolicy;
use beanpole_server::limits::JOB_SIZE_MAX_LIMIT;
use beanpole_system::memory::Machine;

pub(super) fn of_settings(
    unknown_variables: &[String],
    in_force: &Layer,
    config: &Config,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if !unknown_variables.is_empty() {
        let names = unknown_variables.join(", ");
        warnings.push(format!("ignoring unknown variables: {names}"));
    }
    if let Some((dir, source)) = in_force.relative_data_dir() {
        let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
        warnings.push(format!(
            "data_dir ({source}) is relative to the working directory, and now \
             resolves to {}",
            dir.display()
        ));
    }
    if in_force.settings().cluster.as_ref().is_some_and(cluster::is_secret_fragile) {
        let text = "the secret has bytes that editors may silently change (a byte-order mark, line \
                    endings, non-ASCII characters): copy the file to the other members unchanged";
        warnings.push(text.to_owned());
    }
    warnings.extend(config.server.tls.iter().flat_map(|config| config.tls.warnings()));
    if config.console
        && config.console_password.is_some()
        && config.server.tls.is_none()
        && let Some(address) = config.metrics.as_ref().filter(|it| !is_loopback(it))
    {
        warnings.push(format!(
            "the console at {address} has no TLS, so others on the network can read its password: set up TLS, or serve it \
             on 127.0.0.1 behind a reverse proxy with HTTPS"
        ));
    }
    if config.console && config.console_password.is_none() && config.server.data_dir.is_none() {
        let text = "nobody can log in to the console: without a data directory, it needs --console-password";
        warnings.push(text.to_owned());
    }
    if config.server.data_dir.is_none() && config.server.sync != SyncPolicy::Always {
        warnings.push("-f and -F have no effect, because the jobs are only in memory".to_owned());
    }
    warnings
}

/// Warnings about sizes that are too large.
pub(super) fn of_sizes(settings: &Settings, config: &Config, machine: &Machine) -> Vec<String> {
    let mut warnings = Vec::new();
    let (asked, most) = (settings.job_size_max.expect(HAS_DEFAULT), config.server.job_size_max);
    if asked > most.into() {
        warnings.push(format!(
            "job_size_max (-z) is lowered to {most} bytes from {asked}: it cannot exceed \
             {JOB_SIZE_MAX_LIMIT} or 1/32 of --memory"
        ));
    }
    if cfg!(target_env = "musl") {
        warnings.push(
            "this static build can exceed --memory: run servers with the glibc build".to_owned(),
        );
    }
    let there = machine.bytes.min(machine.group_bytes.unwrap_or(u64::MAX));
    let memory = config.server.memory_budget();
    if memory > there {
        warnings.push(format!(
            "memory is {} MiB, but this machine, its cgroup or a ulimit allows only {} MiB: the kernel may kill the \
             server before it reaches its budget",
            memory >> 20,
            there >> 20
        ));
    }
    warnings
}

/// The variable may have been exported for administrative commands, and be meant for another server.
pub(super) fn of_data_dir(flags: &Settings, variables: &Layer, file: &Layer) -> Option<String> {
    let (used, configured) = (variables.settings().data_dir?, file.settings().data_dir?);
    (flags.data_dir.is_none() && used != configured).then(|| {
        format!(
            "BEANPOLE_DATA_DIR overrides the configuration file, so the data directory is {}, not {}",
            used.display(),
            configured.display()
        )
    })
}

/// No error, because a start has to complete a rotation that was interrupted between the two files.
pub(super) fn of_ca_key(settings: &Settings, config: &Config) -> Option<String> {
    let (path, issuing) = settings.tls_ca_key.as_ref().zip(config.issuing.as_ref())?;
    (!issuing.enrolment.issuer.has_matching_key()).then(|| {
        format!(
            "{} is not the key of the CA in tls_ca, so this member's new certificates are invalid, and the recovery key does \
             not fit its backups. Unless a key rotation is unfinished, copy both files from another member",
            path.display()
        )
    })
}

fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || address.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback())
}
