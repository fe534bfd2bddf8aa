//! The output of `beanpole cluster .. --json` and `beanpole tube .. --json`, and their exit statuses.

use std::process::Command;

use serde_json::{Value, json};

use crate::support::{
    Cluster, PATIENCE, cluster_command, cluster_of, cluster_options, run_to_end, tube_command,
};

/// Compares a value with its shape. An object must have the keys of the shape, and may have more. All items
/// of a list must have the single shape of the list. A text names the possible values, separated by `|`: a
/// type, `null`, or a word.
fn check(value: &Value, shape: &Value, place: &str) {
    match shape {
        Value::Object(keys) => {
            for (key, shape) in keys {
                let place = format!("{place}.{key}");
                check(
                    value.get(key).unwrap_or_else(|| panic!("{place} is missing")),
                    shape,
                    &place,
                );
            }
        }
        Value::Array(shapes) => {
            let values = value.as_array().unwrap_or_else(|| panic!("{place} is no list"));
            assert_eq!(values.is_empty(), shapes.is_empty(), "{place} is {value}");
            values.iter().for_each(|value| check(value, &shapes[0], place));
        }
        Value::String(choices) => {
            let is_so = choices.split('|').any(|choice| match choice {
                "NUMBER" => value.is_u64(),
                "TEXT" => value.is_string(),
                "null" => value.is_null(),
                word => value == word,
            });
            assert!(is_so, "{place} is {value}, not {choices}");
        }
        other => assert_eq!(value, other, "{place}"),
    }
}

/// Runs a command of `beanpole cluster` at the first member, and compares each line of its output with the shape.
fn expect(cluster: &Cluster, line: &str, code: i32, shape: &Value) {
    let arguments: Vec<_> = line.split(' ').chain(["--json"]).collect();
    expect_of(&mut cluster_command(&cluster.data(0), &arguments), code, shape);
}

/// The same for `beanpole tube`.
fn expect_tube(cluster: &Cluster, line: &str, code: i32, shape: &Value) {
    let arguments: Vec<_> = line.split(' ').chain(["--json"]).collect();
    expect_of(&mut tube_command(&cluster.data(0), &arguments), code, shape);
}

fn expect_of(command: &mut Command, code: i32, shape: &Value) {
    let ended = run_to_end(command).expect("it ends");
    assert_eq!(ended.code, Some(code), "{command:?}: {}{}", ended.stdout, ended.stderr);
    assert_eq!(ended.stdout.is_empty(), shape.is_null(), "{command:?}: {}", ended.stdout);
    for printed in ended.stdout.lines() {
        check(&serde_json::from_str(printed).expect("it is JSON"), shape, &format!("{command:?}"));
    }
}

#[test]
fn each_answer_has_its_keys_and_each_command_its_exit_status() {
    let member = json!({
        "id": "NUMBER", "address": "TEXT", "client_address": "TEXT|null",
        "role": "leader|follower|learner", "contact": "here|heard|silent|dead|unknown",
        "matched": "NUMBER|null", "lag_entries": "NUMBER|null", "version": "TEXT|null",
    });
    let waiting = json!({
        "reply": "status", "cluster": "", "this_member": 0, "leader": null, "term": 0,
        "phase": "waiting", "jobs": null, "members": [],
    });
    let status = json!({
        "reply": "status", "cluster": "TEXT", "this_member": 1, "leader": "NUMBER|null",
        "term": "NUMBER", "phase": "replaying|serving|no-majority", "jobs": 0,
        "applied": {"index": "NUMBER", "digest": "TEXT"}, "members": [member],
    });
    let limit = |limit: u64| json!({"limit": limit, "used": "NUMBER"});
    let limits = json!({
        "reply": "limits", "tubes": limit(100_000), "watches": limit(500_000), "held": limit(7),
        "sessions": limit(100_000),
        "memory": {"bytes_max": "NUMBER", "room": "NUMBER", "enough": "NUMBER"},
    });
    let share = json!({"name": "TEXT", "limit": "NUMBER", "used": "NUMBER"});
    let memory =
        json!({"reply": "memory", "budget": "NUMBER", "resident": "NUMBER", "shares": [share]});
    let can_stop =
        |can_stop: bool| json!({"reply": "check", "can_stop": can_stop, "reason": "TEXT"});
    let done = json!({"reply": "done", "text": "TEXT"});
    let refused = json!({"reply": "refused", "reason": "TEXT"});

    let mut cluster = Cluster::waiting(cluster_options()).expect("nothing special is asked for");
    let [first, second, third] = [0, 1, 2].map(|member| cluster.member_address(member));
    expect(&cluster, "status", 0, &waiting);
    expect(&cluster, "check", 1, &refused);
    expect(&cluster, "init", 0, &done);
    cluster.wait_serving(0);
    expect(&cluster, "check", 1, &can_stop(false));
    expect(&cluster, &format!("add {second}"), 0, &done);
    expect(&cluster, &format!("add {third}"), 0, &done);
    cluster.wait_in_step();
    cluster.wait_for("one that can be stopped", PATIENCE, |it| it.can_stop(0) == Ok(true));
    expect(&cluster, "check", 0, &can_stop(true));
    expect(&cluster, "status", 0, &status);
    expect(&cluster, "memory", 0, &memory);
    expect(&cluster, "limits --held 7", 0, &limits);
    expect(&cluster, "limits", 0, &limits);
    for line in ["init", "remove 99", "transfer 99", "replace 99 [::1]:1"] {
        expect(&cluster, line, 1, &refused);
    }
    for line in [&format!("add {first}"), "remove 3"] {
        expect(&cluster, line, 0, &done);
    }
    expect(&cluster, "sing", 5, &Value::Null);
    cluster.kill(0);
    expect(&cluster, "status", 69, &Value::Null);
}

#[test]
fn each_answer_about_tubes_has_its_keys() {
    let cluster = cluster_of(1);
    let refused = json!({"reply": "refused", "reason": "TEXT"});
    let rules = json!({
        "reply": "rules", "rules": [{"pattern": "m*", "values": {"expire": "1h", "max_jobs": "9"}}],
    });
    expect_tube(&cluster, "set m* expire=1h max_jobs=9", 0, &rules);
    expect_tube(&cluster, "set m* schedule_ttr=9", 1, &refused);
    for line in ["show", "show m*", "show mail"] {
        expect_tube(&cluster, line, 0, &rules);
    }
    expect_tube(&cluster, "show x", 0, &json!({"reply": "rules", "rules": []}));
}
