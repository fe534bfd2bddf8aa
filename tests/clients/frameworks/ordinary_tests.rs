//! An ordinary Laravel shop raises no alert and has no problem. It runs for `BEANPOLE_SHOP_MINUTES`, by default an hour.

use std::thread::sleep;
use std::time::Duration;

use beanpole_testbed::manual::snippet;
use rustix::process::Signal;

use super::application::Framework;
use super::deployment::{shell, succeed};
use super::site::Site;
use crate::monitoring::metrics::Prometheus;
use crate::support::{
    MEMBER, Machine, PATIENCE, Process, left_out, now, number_from_environment, wait_until,
};

/// A round has all kinds of events, and takes two minutes.
const STEP: Duration = Duration::from_secs(5);
const STEPS: usize = 24;

/// A member restarts in one of so many rounds.
const RESTART_EVERY: usize = 5;

const READY: &str = "ready, listening";

/// A host of the fleet, with its agent and one worker.
struct Host {
    worker: Option<Process>,
    agent: Process,
    queues: &'static str,
    site: Site,
    machine: Machine,
}

impl Host {
    fn boot(token: &str, queues: &'static str) -> Self {
        let machine = Machine::new();
        let site = Site::install(Framework::Laravel, machine.port + 1, "ordinary.php");
        // The manual has these settings for a worker of several queues.
        site.write(
            "config/queue.php",
            &site.read("config/queue.php").replace("'block_for' => 5", "'block_for' => 0"),
        );
        Self { worker: None, agent: start_agent(&machine, token), queues, site, machine }
    }

    fn supervise(&mut self) {
        if self.worker.as_mut().is_none_or(|it| it.ended().is_some()) {
            let line =
                format!("{} --sleep=1 --queue={}", Framework::Laravel.worker().trim(), self.queues);
            self.worker = Some(self.site.spawn(&line));
        }
    }

    /// The worker finishes its job and exits.
    fn deploy(&self) {
        self.worker.iter().for_each(|it| it.signal(Signal::TERM).expect("it was running"));
    }

    fn dispatch(&self, jobs: &str) {
        succeed(shell(self.site.dir(), "php artisan produce").env("JOBS", jobs));
    }
}

fn start_agent(machine: &Machine, token: &str) -> Process {
    machine.start(
        &format!("agent --join {token} --listen 127.0.0.1:{} --foreground", machine.port + 1),
        READY,
    )
}

fn stop(process: &mut Process) {
    process.signal(Signal::TERM).expect("it runs");
    process.wait_for_end(3 * PATIENCE).expect("it exits");
}

/// A step of the rolling restart in the manual.
fn restart(member: &Machine, server: &mut Process) {
    wait_until("it can stop", PATIENCE, || {
        member.run(&format!("cluster check --agents {MEMBER}")).code == Some(0)
    });
    stop(server);
    *server = member.serve("--config beanpole/member/config.toml", READY);
}

/// Prometheus, with the configuration that a monitor has printed.
fn prometheus_of(monitor: &Machine) -> Option<Prometheus> {
    let log = monitor.log();
    let lines = log.lines().filter(|it| it.starts_with("scrape_configs:") || it.starts_with("  "));
    let prometheus = Prometheus::with(&lines.collect::<Vec<_>>().join("\n"))?;
    wait_until("both pages of each member are scraped", 2 * PATIENCE, || {
        sleep(Duration::from_millis(500));
        prometheus.query("up == 1").len() == 6
    });
    Some(prometheus)
}

#[test]
#[ignore = "release: shop"]
fn an_ordinary_shop_raises_no_alert_and_has_no_problem() {
    if !Framework::Laravel.is_installed() {
        return;
    }
    let rounds = number_from_environment("BEANPOLE_SHOP_MINUTES").unwrap_or(60_usize).div_ceil(2);
    let (members, monitor) = ([(); 3].map(|()| Machine::new()), Machine::new());
    let [first, second, third] = &members;
    let mut servers = [first.create(""), second.join(first, ""), third.join(first, "")];
    succeed(
        shell(&first.path(""), &snippet("# Set the tube rules"))
            .env("BEANPOLE_DATA_DIR", first.data()),
    );
    first.output(&format!("backup --to copy {MEMBER}"));
    let line =
        format!("monitor --join {} --listen 0 --foreground", first.invite("--monitor prometheus"));
    let _monitor = monitor.start(&line, READY);
    let Some(prometheus) = prometheus_of(&monitor) else {
        return left_out("an ordinary shop: prometheus is not installed");
    };
    let token = first.invite("--agent web --fleet --allow put=* --allow work=*");
    let mut hosts = vec![Host::boot(&token, "high,default"), Host::boot(&token, "reports,exports")];
    let began = now();
    for step in 0..rounds * STEPS {
        let round = step / STEPS;
        hosts[0].dispatch("high:20,high:50,default:200,default:20");
        match step % STEPS {
            // The only worker of `exports` is busy with a report meanwhile.
            1 => hosts[0].dispatch("reports:55000,exports:1000"),
            3 => hosts.push(Host::boot(&token, "high,default")),
            6 => hosts.iter().for_each(Host::deploy),
            8 if round.is_multiple_of(RESTART_EVERY) => {
                restart(&members[round % 3], &mut servers[round % 3])
            }
            10 => {
                stop(&mut hosts[0].agent);
                hosts[0].agent = start_agent(&hosts[0].machine, &token);
            }
            // A host is switched off without a word, or is shut down.
            13 if round.is_multiple_of(2) => hosts[2].agent.signal(Signal::STOP).unwrap(),
            22 => {
                let mut host = hosts.pop().unwrap();
                if !round.is_multiple_of(2) {
                    stop(&mut host.agent);
                }
            }
            _ => {}
        }
        hosts.iter_mut().for_each(Host::supervise);
        sleep((began + STEP * (step as u32 + 1)).saturating_duration_since(now()));
        // The status refreshes what the members know, so it must not run all the time.
        if step.is_multiple_of(6) {
            monitor.output("cluster status --fail-on advice --profile beanpole/monitor");
        }
        let found = prometheus.query("beanpole_problem == 1 or beanpole_advice == 1");
        let has_restarted =
            round.is_multiple_of(RESTART_EVERY) && (8..12).contains(&(step % STEPS));
        assert!(
            found.iter().all(|it| has_restarted && it["metric"]["kind"] == "unreachable"),
            "step {step}: {found:?}"
        );
        let fired = prometheus.query("max_over_time(ALERTS{alertstate='firing'}[5m])");
        assert!(fired.is_empty(), "after {:?}: {fired:?}", now() - began);
    }
    assert_eq!(
        hosts[1].site.read("done"),
        "55000\n1000\n".repeat(rounds),
        "{}",
        hosts[1].site.read("log")
    );
    assert!(hosts[0].site.read("done").lines().count() > rounds * STEPS);
    println!("no alert, problem or advice in {:?}, with {rounds} deployments", now() - began);
}
