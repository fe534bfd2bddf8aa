//! Finds the class of a job in the bodies of Laravel, Symfony Messenger and Backburner, also below Active Job.

use std::borrow::Cow;
use std::sync::LazyLock;

use memchr::memchr;
use memchr::memmem::{self, Finder};
use serde::Deserialize;

/// Longer bodies are not parsed, because clients wait meanwhile.
pub const PARSED_BODY_BYTES_MAX: usize = 256 << 10;

/// The longest class, bytes.
const CLASS_BYTES_MAX: usize = 120;

/// Precedes the message in an envelope that Symfony's `PhpSerializer` has serialized and passed to `addslashes`.
const SYMFONY_MESSAGE: &str = r#"\\Envelope\0message\";O:"#;

/// Active Job gives all jobs a class with this ending, and names the real one in the first argument.
const ACTIVE_JOB_WRAPPER: &str = "Adapter::JobWrapper";

/// How much of each end of a body [`escaped_class`] searches, bytes.
const SEARCHED_BYTES_MAX: usize = 16 << 10;

/// The longest body that it parses, bytes.
const QUICKLY_PARSED_BYTES_MAX: usize = 2 << 10;

/// The texts that it searches for, as PHP's `json_encode` writes them.
static FINDERS: LazyLock<[Finder<'static>; 4]> = LazyLock::new(|| {
    [r#"","headers":{"type":""#, r#"Envelope\\0message\\\";O:"#, r#""displayName""#, r#""class""#]
        .map(Finder::new)
});

#[derive(Deserialize)]
struct Payload {
    /// Laravel.
    #[serde(rename = "displayName")]
    display_name: Option<String>,
    /// Backburner.
    class: Option<String>,
    args: Option<serde_json::Value>,
    /// Symfony. PHP writes empty headers as a list.
    headers: Option<serde_json::Value>,
    body: Option<serde_json::Value>,
}

/// The class that a body names, if it has a known format.
pub fn job_class(body: &[u8]) -> Option<String> {
    if body.len() > PARSED_BODY_BYTES_MAX || !body.starts_with(b"{") {
        return None;
    }
    let Payload { display_name, class, args, headers, body } = serde_json::from_slice(body).ok()?;
    let is_wrapper = class.as_ref().is_some_and(|it| it.ends_with(ACTIVE_JOB_WRAPPER));
    let wrapped =
        || args.filter(|_| is_wrapper)?.pointer("/0/job_class")?.as_str().map(str::to_owned);
    let symfony = || match headers?.get("type") {
        Some(class) => class.as_str().map(str::to_owned),
        None => symfony_message(body?.as_str()?),
    };
    display_name
        .or_else(wrapped)
        .or(class)
        .or_else(symfony)
        .filter(|class| (1..=CLASS_BYTES_MAX).contains(&class.len()))
}

fn symfony_message(envelope: &str) -> Option<String> {
    // Stamps come first and may contain anything, including another envelope.
    let message = &envelope[memmem::rfind(envelope.as_bytes(), SYMFONY_MESSAGE.as_bytes())?..];
    Some(message.split(r#"\""#).nth(2)?.replace(r"\\", r"\"))
}

/// Like [`job_class`], but fast enough for every job, because it looks where the frameworks write the class. The result
/// is for [`unescaped_class`]. A long body with another layout has no class here.
pub fn escaped_class(body: &[u8]) -> Option<Cow<'_, [u8]>> {
    let fields = body.strip_prefix(b"{")?;
    let found = usual_class(fields).map(Cow::Borrowed).or_else(|| {
        let has_key = || FINDERS[2..].iter().any(|key| key.find(body).is_some());
        let class =
            (body.len() <= QUICKLY_PARSED_BYTES_MAX && has_key()).then(|| job_class(body))??;
        let quoted = serde_json::to_vec(&class).ok()?;
        Some(quoted[1..quoted.len() - 1].to_vec().into())
    });
    found.filter(|class| class.len() <= 2 * CLASS_BYTES_MAX)
}

/// The class for a result of [`escaped_class`].
pub fn unescaped_class(escaped: &[u8]) -> Option<String> {
    let class: String = serde_json::from_slice(&[b"\"", escaped, b"\""].concat()).ok()?;
    Some(class.replace(r"\\", r"\")).filter(|class| (1..=CLASS_BYTES_MAX).contains(&class.len()))
}

fn usual_class(fields: &[u8]) -> Option<&[u8]> {
    let head = &fields[..fields.len().min(SEARCHED_BYTES_MAX)];
    let value = if head.starts_with(br#""body":""#) {
        let ([header, message, ..], tail) = (&*FINDERS, &fields[fields.len() - head.len()..]);
        let Some(at) = header.find(tail) else {
            let length = &head[message.find_iter(head).last()? + message.needle().len()..];
            return split_at_quote(split_at_quote(length)?.1)?.0.strip_suffix(br"\\\");
        };
        &tail[at + header.needle().len()..]
    } else {
        let after_id = head
            .strip_prefix(br#""uuid":""#)
            .and_then(|id| split_at_quote(id)?.1.strip_prefix(b","));
        after_id
            .unwrap_or(head)
            .strip_prefix(br#""displayName":""#)
            .or_else(|| head.strip_prefix(br#""class":""#))?
    };
    let (mut class, rest) = split_at_quote(value)?;
    if class.ends_with(ACTIVE_JOB_WRAPPER.as_bytes()) {
        (class, _) = split_at_quote(rest.strip_prefix(br#","args":[{"job_class":""#)?)?;
    }
    // After a backslash, the quote may be a part of the class.
    Some(class).filter(|class| !class.ends_with(br"\"))
}

fn split_at_quote(text: &[u8]) -> Option<(&[u8], &[u8])> {
    memchr(b'"', text).map(|at| (&text[..at], &text[at + 1..]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_class_of_each_framework_is_found() {
        let envelope = r#"O:36:\"Symfony\\Component\\Messenger\\Envelope\":2:{s:44:\"\0Symfony\\Component\\Messenger\\Envelope\0stamps\";a:0:{}s:45:\"\0Symfony\\Component\\Messenger\\Envelope\0message\";O:8:\"App\\Mail\":0:{}}"#;
        for (body, class) in [
            (json!({"uuid": "1", "displayName": "App\\Mail", "data": {}}), Some("App\\Mail")),
            (json!({"class": "Mail::Job", "args": [1]}), Some("Mail::Job")),
            (json!({"body": envelope, "headers": []}), Some("App\\Mail")),
            (json!({"body": "{}", "headers": {"type": "App\\Mail"}}), Some("App\\Mail")),
            (json!({"body": "text", "headers": []}), None),
            (json!({"class": 7}), None),
            (json!({"class": "x".repeat(CLASS_BYTES_MAX + 1)}), None),
            (json!(["App\\Mail", null, null, null]), None),
        ] {
            assert_eq!(job_class(body.to_string().as_bytes()).as_deref(), class, "{body}");
            assert_eq!(quick(&body.to_string()).as_deref(), class, "{body}");
        }
    }

    fn quick(body: &str) -> Option<String> {
        unescaped_class(&escaped_class(body.as_bytes())?)
    }

    #[test]
    fn the_quick_search_reads_long_bodies_and_unusual_classes() {
        let long = "x".repeat(100_000);
        let wrapper = "ActiveJob::QueueAdapters::BackburnerAdapter::JobWrapper";
        for (body, class) in [
            (
                format!(r#"{{"uuid":"1-2","displayName":"App\\Mail","data":"{long}"}}"#),
                Some("App\\Mail"),
            ),
            (format!(r#"{{"body":"{long}","headers":{{"type":"App\\Mail"}}}}"#), Some("App\\Mail")),
            (r#"{"displayName":"a \"b\" \u00e9"}"#.to_owned(), Some("a \"b\" é")),
            (
                format!(
                    r#"{{"class":"{wrapper}","args":[{{"job_class":"MailJob","arguments":["{long}"]}}]}}"#
                ),
                Some("MailJob"),
            ),
            (
                format!(
                    r#"{{"class":"{wrapper}","args":[{{"job_id":"1","job_class":"MailJob"}}]}}"#
                ),
                Some("MailJob"),
            ),
            (format!(r#"{{"class":"{wrapper}","args":[]}}"#), Some(wrapper)),
            (r#"{"class":"Mail","args":[{"job_class":"Other"}]}"#.to_owned(), Some("Mail")),
            (r#"{ "class": "Mail" }"#.to_owned(), Some("Mail")),
            (r#"{"seat":{"class":"economy"}}"#.to_owned(), None),
        ] {
            assert_eq!(quick(&body).as_deref(), class);
            assert_eq!(job_class(body.as_bytes()).as_deref(), class);
        }
    }
}
