use super::*;

fn text(json: Vec<u8>) -> String {
    String::from_utf8(json).expect("JSON is UTF-8")
}

fn kind_in(json: &str) -> Option<RefusalKind> {
    decode_reply(json.as_bytes()).expect("it is a reply").refusal_kind()
}

#[test]
fn a_stated_kind_decides_whatever_the_reason_says() {
    let reason = "permission denied: the tube `may or may not` is hidden";
    for kind in [RefusalKind::Other, RefusalKind::Uncertain, RefusalKind::NoJob] {
        let reply = Reply::Refused { reason: reason.to_owned(), is_under_way: true, kind };
        let json = encode_reply(&reply).expect("it has only strings");
        assert_eq!(decode_reply(&json).expect("it is a reply"), reply);
    }
    let later = r#"{"reply":"refused","reason":"may or may not","kind":"of-a-later-release"}"#;
    assert_eq!(kind_in(later), Some(RefusalKind::Other));
}

#[test]
fn the_reason_decides_for_a_member_of_the_last_release() {
    for (reason, kind) in [
        ("invalid request: unknown variant `retire`", RefusalKind::Unsupported),
        ("permission denied: the leader has changed", RefusalKind::Denied),
        ("the leader has changed: try again", RefusalKind::Uncertain),
        ("there is no job 7", RefusalKind::NoJob),
        ("no such token", RefusalKind::Other),
    ] {
        assert_eq!(kind_in(&format!(r#"{{"reply":"refused","reason":"{reason}"}}"#)), Some(kind));
    }
}

#[test]
fn only_a_summary_of_the_last_release_is_ending_by_its_text() {
    for (field, expected) in [("", true), (r#""is_ending":false,"#, false)] {
        let json = format!(
            r#"{{"reply":"metrics","what":"summary",{field}"is_ready":false,"health":"ending: soon",
            "started_nanos":0,"numbers":{{}},"is_read_only":false}}"#
        );
        let reply = decode_reply(json.as_bytes()).expect("it is a reply");
        assert!(
            matches!(reply, Reply::Metrics(MetricsReply::Summary(it)) if it.is_ending == expected)
        );
    }
}

#[test]
fn each_twin_means_the_same_as_its_field() {
    for (with_field, name) in [
        (r#"{"do":"init","addresses":["a:1"]}"#, "init-with"),
        (r#"{"do":"tubes","pattern":"a*","pools":"folded"}"#, "pooled-tubes"),
        (r#"{"do":"jobs","after":"7","is_newest_first":true}"#, "newest-jobs"),
        (
            r#"{"do":"change-jobs","selection":{},"change":CHANGE,"operator":"ann"}"#,
            "change-jobs-by",
        ),
    ] {
        let delete = serde_json::to_string(&beanpole_protocol::admin::JobChange::Delete);
        let with_field = with_field.replace("CHANGE", &delete.expect("it is a name"));
        let request = decode_request(with_field.as_bytes()).expect(name);
        let twin = text(encode_twin(&request).expect(name).expect(name));
        assert!(twin.starts_with(&format!(r#"{{"do":"{name}""#)), "{twin}");
        assert_eq!(decode_request(twin.as_bytes()).expect(name), request);
    }
    for plain in [r#"{"do":"init"}"#, r#"{"do":"tubes"}"#, r#"{"do":"jobs"}"#] {
        let request = decode_request(plain.as_bytes()).expect(plain);
        assert_eq!(encode_twin(&request).expect(plain), None);
    }
}

#[test]
fn the_twins_of_earlier_releases_are_read_and_written_again() {
    let pinned = include_str!("../../../../protocol/src/admin/golden/requests.txt");
    let mut twins = Vec::new();
    for line in pinned.lines().filter(|line| !line.starts_with('#')) {
        let request = decode_request(line.as_bytes()).expect(line);
        if let Some(twin) = encode_twin(&request).expect(line).map(text) {
            let name = |json: &str| json.split('"').nth(3).map(str::to_owned);
            assert_eq!(name(&twin), name(line));
            twins.extend(name(line));
        }
    }
    assert_eq!(twins, ["init-with", "pooled-tubes", "newest-jobs", "change-jobs-by"]);
}
