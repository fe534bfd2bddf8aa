//! Repeats the commands and conversations that `generator/answers.py` has recorded from a release.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::support::{Client, left_out, run_to_end};

/// Without the time zone database, a server cannot tell when a schedule has run.
const ZONE_FILE: &str = "/usr/share/zoneinfo/Europe/Berlin";

/// Earlier releases skipped so many ids in a restore. Now the ids of new jobs follow the time, and so are higher.
pub(super) const SKIPPED_IDS: u64 = 1 << 32;

/// The steps of a scene, and the secrets of its tokens and invitations.
pub(super) struct Answers {
    name: String,
    recorded: Value,
}

impl Answers {
    pub(super) fn parse(name: &str, text: &str) -> Self {
        let recorded = serde_json::from_str(text).unwrap_or_else(|error| panic!("{name}: {error}"));
        Self { name: name.to_owned(), recorded }
    }

    /// Reserves the recorded jobs of pools by their ids. All pools in the scenes are named `*-orders`.
    pub(super) fn without_order_in_pools(mut self) -> Self {
        let steps = self.recorded["steps"].as_array_mut().expect("there are steps");
        let conversations =
            steps.iter_mut().filter_map(|it| it.get_mut("converse")?.as_array_mut());
        for exchange in conversations.filter(|it| text(&it[0][0]).ends_with("-orders")).flatten() {
            if let Some(id) = text(&exchange[1]).strip_prefix("RESERVED ") {
                exchange[0] = format!("reserve-job {id}").into();
            }
        }
        self
    }

    pub(super) fn secret(&self, name: &str) -> &str {
        text(&self.recorded["secrets"][name])
    }

    /// Takes all steps in order. `command` makes an operator's command from a line, and `connect` a client.
    pub(super) fn compare(&self, command: impl Fn(&str) -> Command, connect: impl Fn() -> Client) {
        for step in self.recorded["steps"].as_array().expect("there are steps") {
            match step["converse"].as_array() {
                Some(exchanges) => self.converse(connect(), exchanges),
                None => self.run(&command, step),
            }
        }
    }

    /// Repeats only the first listing of all jobs, which comes before any change.
    pub(super) fn compare_jobs(&self, command: impl Fn(&str) -> Command) {
        let steps = self.recorded["steps"].as_array().expect("there are steps");
        let listing = steps.iter().find(|step| step["run"] == "tube jobs * --sort id");
        self.run(command, listing.expect("the scene lists its jobs"));
    }

    fn converse(&self, mut client: Client, exchanges: &[Value]) {
        let place = format!("{}, after `{}`", self.name, text(&exchanges[0][0]));
        for exchange in exchanges {
            let reply = client.ask(text(&exchange[0]));
            let reply = reply.unwrap_or_else(|error| panic!("{place}: {exchange}: {error}"));
            // Up to 0.6.0, the permission `work` did not allow this command.
            let is_workers_peek = place.contains("-worker ") && exchange[0] == "peek-buried";
            let recorded = if is_workers_peek { "FOUND" } else { text(&exchange[1]) };
            let recorded: Vec<_> = recorded.split(' ').collect();
            let found: Vec<_> = reply.split(' ').take(recorded.len()).collect();
            assert_eq!(found, recorded, "{place}: {exchange}");
        }
    }

    fn run(&self, command: impl Fn(&str) -> Command, step: &Value) {
        let line = text(&step["run"]);
        let place = format!("{}, `{line}`", self.name);
        if step["answer"].get("schedules").is_some() && !Path::new(ZONE_FILE).exists() {
            return left_out(&format!("{place}: tzdata is not installed"));
        }
        let ended = run_to_end(&mut command(&format!("{line} --json"))).expect("it ends");
        assert_eq!(ended.code.map(i64::from), step["code"].as_i64(), "{place}: {ended:?}");
        let json = if ended.stdout.is_empty() { "null" } else { &ended.stdout };
        let answer = serde_json::from_str(json).unwrap_or_else(|_| panic!("{place}: {ended:?}"));
        if let Some(difference) = difference(&step["answer"], &answer) {
            panic!("{place}: {difference}\n{answer}");
        }
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is not a string"))
}

fn is_later_id_after_restore(recorded: &Value, found: &Value) -> bool {
    recorded.as_u64() > Some(SKIPPED_IDS) && found.as_u64() > recorded.as_u64()
}

/// The first place where `found` differs from `recorded`. Objects may have more keys.
fn difference(recorded: &Value, found: &Value) -> Option<String> {
    match (recorded, found) {
        (Value::Object(recorded), Value::Object(found)) => {
            recorded.iter().find_map(|(key, recorded)| match found.get(key) {
                Some(found) if key == "id" && is_later_id_after_restore(recorded, found) => None,
                Some(found) => difference(recorded, found).map(|it| format!(".{key}{it}")),
                None => Some(format!(".{key} is missing")),
            })
        }
        (Value::Array(recorded), Value::Array(found)) if recorded.len() == found.len() => {
            recorded.iter().zip(found).enumerate().find_map(|(at, (recorded, found))| {
                difference(recorded, found).map(|it| format!("[{at}]{it}"))
            })
        }
        _ => (recorded != found).then(|| format!(" is {found}, but was {recorded}")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::difference;

    #[test]
    fn an_answer_may_gain_keys_and_differ_in_nothing_else() {
        let recorded = json!({"jobs": [{"id": 1, "origin": null}]});
        for (found, expected) in [
            (json!({"jobs": [{"id": 1, "origin": null, "new": 2}]}), None),
            (json!({"jobs": [{"id": 2, "origin": null}]}), Some(".jobs[0].id is 2, but was 1")),
            (json!({"jobs": [{"id": 1}]}), Some(".jobs[0].origin is missing")),
            (json!({"jobs": []}), Some(r#".jobs is [], but was [{"id":1,"origin":null}]"#)),
        ] {
            assert_eq!(difference(&recorded, &found).as_deref(), expected);
        }
    }
}
