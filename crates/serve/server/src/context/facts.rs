//! Facts about this member and its machine, for `stats`.

use std::sync::Arc;
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};

use crate::settings::Settings;
use beanpole_raft::{Opened, StorageGauges};
use beanpole_system::clock::Clock;
use beanpole_system::random;
use beanpole_system::simulated::world;

/// The release of beanpole, as `stats` shows it.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Values that are constant while the process runs, and the storage gauges.
pub(crate) struct MemberFacts {
    /// What the server was started with.
    pub settings: Settings,
    /// Sixteen hexadecimal digits, different after each start. The first is a letter, because YAML reads
    /// digits alone, or digits around an `e`, as a number.
    pub id: String,
    /// The id of the cluster. A single server's identifies no jobs, because its directory may be copied.
    pub cluster: Option<u128>,
    /// The machine, according to the kernel.
    pub host: Host,
    /// Gauges of the disk and the log.
    pub storage: StorageGauges,
    clock: Arc<dyn Clock>,
    started_boot_nanos: u64,
}

/// From uname(2) and getpid(2).
#[derive(Default)]
pub(crate) struct Host {
    /// The id of the process.
    pub pid: u32,
    /// The host name.
    pub name: String,
    /// The version of the operating system.
    pub os: String,
    /// The hardware architecture.
    pub platform: String,
}

impl Host {
    fn of_process() -> Self {
        let uname = rustix::system::uname();
        Self {
            pid: std::process::id(),
            name: uname.nodename().to_string_lossy().into_owned(),
            os: uname.version().to_string_lossy().into_owned(),
            platform: uname.machine().to_string_lossy().into_owned(),
        }
    }
}

impl MemberFacts {
    /// The facts of a process that has just started.
    pub(crate) fn new(settings: &Settings, opened: &Opened, clock: Arc<dyn Clock>) -> Self {
        // The length of a reply must not differ between two simulations of one seed.
        let host = if world().is_none() { Host::of_process() } else { Host::default() };
        let started_boot_nanos = clock.boot_nanos();
        let id = id_of(random::number());
        Self {
            settings: settings.clone(),
            id,
            host,
            cluster: settings.cluster.as_ref().map(|_| opened.cluster()),
            storage: opened.gauges(),
            clock,
            started_boot_nanos,
        }
    }

    /// How long the process has been running.
    pub(crate) fn uptime(&self) -> Duration {
        Duration::from_nanos(self.clock.boot_nanos().saturating_sub(self.started_boot_nanos))
    }

    /// The processor time used so far, in user and in system mode, as `seconds.microseconds`.
    pub(super) fn processor_times(&self) -> (String, String) {
        let usage = getrusage(UsageWho::RUSAGE_SELF).ok().filter(|_| world().is_none());
        let Some(usage) = usage else { return ("0".into(), "0".into()) };
        let text =
            |time: nix::sys::time::TimeVal| format!("{}.{:06}", time.tv_sec(), time.tv_usec());
        (text(usage.user_time()), text(usage.system_time()))
    }
}

fn id_of(random: u64) -> String {
    let (first, rest) = (random >> 60, random & (u64::MAX >> 4));
    let letter = 10 + first % 6;
    format!("{letter:x}{rest:015x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_is_never_a_number() {
        for first in 0..16 {
            for rest in [0, 0x0123_4567_89e1_2345, u64::MAX >> 4] {
                let id = id_of(first << 60 | rest & (u64::MAX >> 4));
                assert_eq!(id.len(), 16, "{id}");
                assert!(id.starts_with(|first| ('a'..='f').contains(&first)), "{id}");
                assert!(id.ends_with(&format!("{:015x}", rest & (u64::MAX >> 4))), "{id}");
            }
        }
    }
}
