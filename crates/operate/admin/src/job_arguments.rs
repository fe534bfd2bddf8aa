//! Decodes the arguments of a job in the bodies of Laravel, Symfony Messenger and Backburner.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value as Json;

use crate::job_class::PARSED_BODY_BYTES_MAX;
use crate::php::Value;

/// The most arguments of a job, and the most items of one that are shown.
const ITEMS_MAX: usize = 100;

/// The longest name or value, and the longest line of all arguments, bytes without the mark of a cut.
const VALUE_BYTES_MAX: usize = 4096;
const LINE_BYTES_MAX: usize = 160;

/// The properties that Laravel's traits add to every job.
const LARAVEL_PROPERTIES: [&str; 14] = [
    "afterCommit",
    "chainCatchCallbacks",
    "chainConnection",
    "chainQueue",
    "chained",
    "connection",
    "debounceOwner",
    "deduplicator",
    "delay",
    "job",
    "messageGroup",
    "middleware",
    "queue",
    "uniqueLockOwner",
];

/// What Laravel serializes in place of an Eloquent model.
const LARAVEL_MODEL: &[u8] = br"Illuminate\Contracts\Database\ModelIdentifier";

/// The names and values of a job's arguments, for people. They are untrusted text, and long ones are cut.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct JobArguments(Vec<(String, String)>);

impl JobArguments {
    /// `None` if the body has no known format, is encrypted, or exceeds 256 KiB.
    pub fn of(body: &[u8]) -> Option<Self> {
        if body.len() > PARSED_BODY_BYTES_MAX || !body.starts_with(b"{") {
            return None;
        }
        let payload: Json = serde_json::from_slice(body).ok()?;
        if payload["displayName"].is_string() {
            return match payload["data"]["command"].as_str() {
                Some(command) => {
                    Self::of_object(&Value::parse(command.as_bytes())?, &LARAVEL_PROPERTIES)
                }
                None => Self::of_json(&payload["data"]),
            };
        }
        if payload["class"].is_string() {
            let first = &payload["args"][0];
            let is_active_job = first["job_class"].is_string() && first["arguments"].is_array();
            return Self::of_json(if is_active_job {
                &first["arguments"]
            } else {
                &payload["args"]
            });
        }
        let message = payload["body"].as_str()?;
        if payload.get("headers")?["type"].is_string() {
            return Self::of_json(&serde_json::from_str(message).ok()?);
        }
        Self::of_object(Value::parse(&symfony_envelope(message)?)?.property("message")?, &[])
    }

    /// The names and values. The name of a positional argument is its index.
    pub fn pairs(&self) -> &[(String, String)] {
        &self.0
    }

    /// The first of them, for a list of jobs. Those that are null are left out.
    pub fn line(&self) -> String {
        let set = self.0.iter().filter(|(_, value)| value != "null");
        let pairs: Vec<_> = set.map(|(name, value)| format!("{name}: {value}")).collect();
        cut(pairs.join(", "), LINE_BYTES_MAX)
    }

    fn new(pairs: impl Iterator<Item = (String, String)>) -> Self {
        let bounded = |(name, value)| (cut(name, VALUE_BYTES_MAX), cut(value, VALUE_BYTES_MAX));
        Self(pairs.take(ITEMS_MAX).map(bounded).collect())
    }

    fn of_object(object: &Value<'_>, ignored: &[&str]) -> Option<Self> {
        let Value::Object(_, properties) = object else { return None };
        let named = properties.iter().map(|(key, value)| (name(key), value));
        let own = named.filter(|(name, _)| !ignored.contains(&name.as_str()));
        Some(Self::new(own.map(|(name, value)| (name, text(value)))))
    }

    fn of_json(json: &Json) -> Option<Self> {
        match json {
            Json::Object(all) => {
                Some(Self::new(all.iter().map(|(key, it)| (key.clone(), it.to_string()))))
            }
            Json::Array(all) => Some(Self::new(
                all.iter().enumerate().map(|(at, it)| (at.to_string(), it.to_string())),
            )),
            _ => None,
        }
    }
}

/// Undoes Symfony's `PhpSerializer`, which applies `addslashes`, and then base64 if the result is not UTF-8.
fn symfony_envelope(body: &str) -> Option<Vec<u8>> {
    let slashed =
        if body.ends_with('}') { body.into() } else { BASE64_STANDARD.decode(body).ok()? };
    let (mut bytes, mut envelope) = (slashed.into_iter(), Vec::new());
    while let Some(byte) = bytes.next() {
        envelope.push(match byte {
            b'\\' => bytes.next().map(|escaped| if escaped == b'0' { 0 } else { escaped })?,
            _ => byte,
        });
    }
    Some(envelope)
}

/// A value in one line. Each level is cut, so that deep nesting does not copy a long string many times.
fn text(value: &Value<'_>) -> String {
    let text = match value {
        Value::Scalar(text) => (*text).to_owned(),
        Value::Text(text) => format!("\"{}\"", String::from_utf8_lossy(text)),
        Value::Array(pairs) => format!("[{}]", items(pairs)),
        Value::Object(class, pairs) => abbreviation(class, value)
            .unwrap_or_else(|| format!("{}({})", short(class), items(pairs))),
        Value::Custom(class, _) => format!("{}(..)", short(class)),
        Value::Case(name) => short(name).replace(':', "::"),
        Value::Reference(number) => format!("&{number}"),
    };
    cut(text, VALUE_BYTES_MAX)
}

/// The usual notation of a model or a date.
fn abbreviation(class: &[u8], object: &Value<'_>) -> Option<String> {
    let string = |name| match object.property(name)? {
        Value::Text(text) => Some(*text),
        _ => None,
    };
    if class == LARAVEL_MODEL {
        return Some(format!("{} #{}", short(string("class")?), text(object.property("id")?)));
    }
    object.property("timezone_type")?;
    let [date, zone] = [string("date")?, string("timezone")?].map(String::from_utf8_lossy);
    Some(format!("{} {zone}", date.trim_end_matches(".000000")))
}

fn items(pairs: &[(Value<'_>, Value<'_>)]) -> String {
    let shown = pairs.iter().take(ITEMS_MAX).enumerate().map(|(at, (key, value))| match key {
        Value::Scalar(index) if index.parse() == Ok(at) => text(value),
        _ => format!("{}: {}", name(key), text(value)),
    });
    let more = (pairs.len() > ITEMS_MAX).then(|| "..".to_owned());
    shown.chain(more).collect::<Vec<_>>().join(", ")
}

fn name(key: &Value<'_>) -> String {
    match key {
        Value::Text(name) => String::from_utf8_lossy(name).into_owned(),
        index => text(index),
    }
}

/// A class without its namespace.
fn short(class: &[u8]) -> String {
    String::from_utf8_lossy(class.rsplit(|byte| *byte == b'\\').next().unwrap_or(class))
        .into_owned()
}

fn cut(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max));
        text.push_str("..");
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn line(body: &Json) -> Option<String> {
        JobArguments::of(body.to_string().as_bytes()).map(|it| it.line())
    }

    /// A Laravel job with one protected property, `a`.
    fn laravel(value: &str) -> Json {
        let command = format!("O:1:\"J\":2:{{s:4:\"\0*\0a\";{value}s:5:\"queue\";s:1:\"q\";}}");
        json!({"displayName": "J", "data": {"command": command}})
    }

    #[test]
    fn the_arguments_of_each_framework_are_decoded() {
        let envelope = r#"O:1:\"E\":2:{s:9:\"\0E\0stamps\";a:0:{}s:10:\"\0E\0message\";O:3:\"A\\M\":1:{s:2:\"to\";s:3:\"o\'b\";}}"#;
        for (body, expected) in [
            (laravel("N;"), Some("")),
            (json!({"body": envelope, "headers": []}), Some("to: \"o'b\"")),
            (json!({"body": BASE64_STANDARD.encode(envelope), "headers": []}), Some("to: \"o'b\"")),
            (json!({"body": "{\"id\":7}", "headers": {"type": "M"}}), Some("id: 7")),
            (
                json!({"class": "JobWrapper", "args": [{"job_class": "Mail", "arguments": [7]}]}),
                Some("0: 7"),
            ),
            (json!({"class": "Mail", "args": [1, "x"]}), Some("0: 1, 1: \"x\"")),
            (json!({"displayName": "J", "data": {"command": "eyJpdiI6"}}), None),
            (json!({"body": "text", "headers": []}), None),
        ] {
            assert_eq!(line(&body).as_deref(), expected, "{body}");
        }
    }

    #[test]
    fn php_values_are_shown_in_their_usual_notation() {
        let model = r#"O:45:"Illuminate\Contracts\Database\ModelIdentifier":2:{s:5:"class";s:8:"App\User";s:2:"id";i:7;}"#;
        let date = r#"O:1:"D":3:{s:4:"date";s:26:"2026-01-02 03:04:00.000000";s:13:"timezone_type";i:3;s:8:"timezone";s:3:"UTC";}"#;
        for (value, expected) in [
            (model, "a: User #7"),
            (date, "a: 2026-01-02 03:04:00 UTC"),
            (r#"E:10:"A\Suit:Red";"#, "a: Suit::Red"),
            (r#"a:3:{i:0;b:1;i:5;d:0.5;s:1:"k";r:1;}"#, "a: [true, 5: 0.5, k: &1]"),
        ] {
            assert_eq!(line(&laravel(value)).as_deref(), Some(expected));
        }
    }

    #[test]
    fn long_arguments_are_cut_and_deep_ones_refused() {
        let long =
            line(&laravel(&format!("s:9000:\"{}\";", "€".repeat(3000)))).expect("it is valid");
        assert!(long.len() <= LINE_BYTES_MAX + 2 && long.ends_with("€.."), "{long}");
        let deep = format!("{}N;{}", "a:1:{i:0;".repeat(9000), "}".repeat(9000));
        assert_eq!(line(&laravel(&deep)), None);
    }
}
