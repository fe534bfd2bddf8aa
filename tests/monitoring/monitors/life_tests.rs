//! Prometheus and a console outlast their first members, certificates and CA, and the loss of the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use super::scene::{Member, Served};
use crate::monitoring::console::Visitor;
use crate::monitoring::metrics::Prometheus;
use crate::support::{Machine, left_out, now, wait_until};

/// Discovery, a scrape and the `for` of an alert take a minute at most.
const LIMIT: Duration = Duration::from_secs(120);

/// The value of an expression, by instance.
fn by_instance(prometheus: &Prometheus, expression: &str) -> BTreeMap<String, String> {
    let text = |value: &serde_json::Value| value.as_str().expect("a text").to_owned();
    let series = prometheus.query(expression).into_iter();
    series.map(|it| (text(&it["metric"]["instance"]), text(&it["value"][1]))).collect()
}

#[test]
#[ignore = "release: long"]
fn prometheus_and_a_console_follow_a_replaced_member_and_renewed_certificates() {
    let mut first = Member::first("--certificate-life 1m");
    let (monitor, console) = (first.monitor(), first.console("ann"));
    let (ann, expiry) = (console.log_in(), now() + Duration::from_secs(62));
    let Some(prometheus) = Prometheus::with(&monitor.stdout()) else {
        return left_out("a monitor with Prometheus: it is not installed");
    };
    let expect = |expression: &str, values: &[(&Member, &str)]| {
        let values = values.iter().map(|(member, value)| (member.address(), (*value).to_owned()));
        let values: BTreeMap<_, _> = values.collect();
        wait_until(expression, LIMIT, || by_instance(&prometheus, expression) == values);
    };
    let (second, third) = (first.invite(""), first.invite(""));
    first.machine.output("tube put mail hello");
    let all = [(&first, "1"), (&second, "1"), (&third, "1")];
    expect(r#"beanpole_jobs{job="beanpole",state="ready"}"#, &all);
    expect(r#"beanpole_tube_jobs{job="beanpole-tubes",tube="mail",state="ready"}"#, &all);

    first.server.kill();
    expect(r#"up{job="beanpole"}"#, &[(&first, "0"), (&second, "1"), (&third, "1")]);
    let firing = r#"ALERTS{alertname="BeanpoleDown",job="beanpole",alertstate="firing"}"#;
    expect(firing, &[(&first, "1")]);

    wait_until("the first certificates have expired", LIMIT, || now() > expiry);
    let fourth = second.invite("--replace 1");
    assert_eq!(ann.post("/pause", "tubes=mail&seconds=60").status, 303);
    second.machine.output("tube put mail again");
    let all = [(&second, "2"), (&third, "2"), (&fourth, "2")];
    expect(r#"beanpole_jobs{job="beanpole",state="ready"}"#, &all);
    expect(firing, &[]);
}

/// Waits until both reach `member`, whose first job is the only one.
fn expect_served(member: &Member, monitor: &Served, operator: &Visitor) {
    wait_until("the monitor scrapes the member", LIMIT, || {
        monitor.instances() == [member.address()]
            && monitor.scrape(member).body.contains("beanpole_jobs{state=\"ready\"} 1\n")
    });
    wait_until("the console shows the job", LIMIT, || {
        operator.get("/job?id=1").body.contains("hello")
    });
}

#[test]
#[ignore = "release: long"]
fn a_monitor_and_a_console_follow_a_restore_by_themselves_or_when_pointed() {
    let mut first = Member::first("");
    let (monitor, console) = (first.monitor(), first.console("ann"));
    let ann = console.log_in();
    first.machine.output("tube put mail hello");
    first.machine.output("backup --to backup");
    let (backup, key) =
        (first.machine.path("backup"), first.machine.output("cluster recovery-key"));
    first.server.kill();

    let mut same_address = Machine::new();
    same_address.port = first.machine.port;
    let mut second = Member::restore(same_address, &backup, &key);
    expect_served(&second, &monitor, &ann);

    second.server.kill();
    let third = Member::restore(Machine::new(), &backup, &key);
    for host in [&monitor, &console] {
        host.machine.output(&format!("point {}", third.address()));
    }
    expect_served(&third, &monitor, &ann);
}

#[test]
#[ignore = "release: long"]
fn a_monitor_and_a_console_follow_a_rotation_of_the_ca() {
    let member = Member::first("");
    let (monitor, console) = (member.monitor(), member.console("ann"));
    let ann = console.log_in();
    member.machine.output("tube put mail hello");
    let ca = || std::fs::read(monitor.machine.path("beanpole/monitor/ca.pem")).unwrap();
    let before = ca();
    member.machine.output("cluster rotate");
    wait_until("the monitor has the new CA", LIMIT, || ca() != before);
    expect_served(&member, &monitor, &ann);
}
