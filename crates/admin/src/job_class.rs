//! Finds the class of a job in the bodies of Laravel, Symfony Messenger and Backburner.

use memchr::memmem;
use serde::Deserialize;

/// Longer bodies are not parsed, because clients wait meanwhile.
pub const PARSED_BODY_BYTES_MAX: usize = 256 << 10;

/// The longest class, bytes.
const CLASS_BYTES_MAX: usize = 120;

/// Precedes the message in an envelope that Symfony's `PhpSerializer` has serialized and passed to `addslashes`.
const SYMFONY_MESSAGE: &str = r#"\\Envelope\0message\";O:"#;

#[derive(Deserialize)]
struct Payload {
    /// Laravel.
    #[serde(rename = "displayName")]
    display_name: Option<String>,
    /// Backburner.
    class: Option<String>,
    /// Symfony. PHP writes empty headers as a list.
    headers: Option<serde_json::Value>,
    body: Option<serde_json::Value>,
}

/// The class that a body names, if it has a known format.
pub fn job_class(body: &[u8]) -> Option<String> {
    if body.len() > PARSED_BODY_BYTES_MAX || !body.starts_with(b"{") {
        return None;
    }
    let Payload { display_name, class, headers, body } = serde_json::from_slice(body).ok()?;
    let symfony = || match headers?.get("type") {
        Some(class) => class.as_str().map(str::to_owned),
        None => symfony_message(body?.as_str()?),
    };
    display_name
        .or(class)
        .or_else(symfony)
        .filter(|class| (1..=CLASS_BYTES_MAX).contains(&class.len()))
}

fn symfony_message(envelope: &str) -> Option<String> {
    // Stamps come first and may contain anything, including another envelope.
    let message = &envelope[memmem::rfind(envelope.as_bytes(), SYMFONY_MESSAGE.as_bytes())?..];
    Some(message.split(r#"\""#).nth(2)?.replace(r"\\", r"\"))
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
        }
    }
}
