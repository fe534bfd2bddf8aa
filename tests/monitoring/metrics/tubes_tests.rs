//! `/metrics/tubes`.

use super::{get, get_until, port};
use crate::support::{Server, Target};

const FLAGS: [&str; 2] = ["--metrics", "0"];

#[test]
fn tubes_show_what_is_in_them_and_how_long_the_next_job_has_waited() {
    let mut server = Server::with_flags(Target::Beanpole, &FLAGS);
    let port = port(&server.log()).expect("the log names the port");
    let mut client = server.connect();
    let name = "a-Z0+/;.$_()";
    for tube in [name, "mail-1", "mail-2"] {
        client.ask(&format!("use {tube}")).expect("the server answers");
        client.put("0 0 10", b"x").expect("the server answers");
    }
    client.put("0 0 10", b"x").expect("the server answers");
    client.ask(&format!("pause-tube {name} 100")).expect("the server answers");
    client.ask("reserve-job 2").expect("the server answers");
    client.ask("delete 2").expect("the server answers");

    let all = get(port, "/metrics/tubes");
    assert_eq!(all.status, 200, "the first request waits for the figures: {}", all.body);
    let tube =
        |metric: &str, tube: &str| all.value(&format!("beanpole_{metric}{{tube=\"{tube}\"}}"));
    for (metric, of, value) in [
        ("tube_jobs_created_total", "mail-2", 2.0),
        ("tube_bytes", "mail-2", 2.0),
        ("tube_bytes", "default", 0.0),
        ("tube_using", "mail-2", 1.0),
        ("tube_watching", "default", 1.0),
        ("tube_waiting", "default", 0.0),
    ] {
        assert_eq!(tube(metric, of), Some(value), "{metric}: {}", all.body);
    }
    assert!(tube("tube_pause_seconds", name).is_some_and(|left| left >= 98.0), "{}", all.body);
    assert!(tube("tube_head_wait_seconds", name).is_some_and(|wait| wait > 0.0), "{}", all.body);
    let ready = format!("beanpole_tube_jobs{{tube=\"{name}\",state=\"ready\"}}");
    assert_eq!(all.value(&ready), Some(1.0), "{}", all.body);
    assert_eq!(all.value("beanpole_tubes_left_out"), Some(0.0));

    let mails = get(port, "/metrics/tubes?tube=mail&group=[0-9]%2B");
    assert!(!mails.body.contains("default"), "{}", mails.body);
    let ready = "beanpole_tube_jobs{tube=\"mail-*\",state=\"ready\"}";
    assert_eq!(mails.value(ready), Some(2.0), "{}", mails.body);
    assert_eq!(mails.value("beanpole_tube_bytes{tube=\"mail-*\"}"), Some(2.0), "{}", mails.body);
    assert!(!mails.body.contains("_total"), "totals of groups could fall: {}", mails.body);
    client.ask("use mail-3").expect("the server answers");
    get_until(port, "/metrics/tubes?tube=mail-3", |tubes| tubes.body.contains("mail-3"));
}

#[test]
fn a_bad_choice_of_tubes_is_refused_with_the_reason() {
    let server = Server::with_flags(Target::Beanpole, &FLAGS);
    let port = port(&server.log()).expect("the log names the port");
    for (query, reason) in
        [("tube=(", "unclosed group"), ("group=%zz", "percent-encoding"), ("name=a", "name")]
    {
        let refused = get(port, &format!("/metrics/tubes?{query}"));
        assert_eq!((refused.status, refused.body.contains(reason)), (400, true), "{refused:?}");
    }
}
