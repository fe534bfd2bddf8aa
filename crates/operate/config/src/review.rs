//! Gives a declaration the refusals and warnings of the equivalent commands.

use std::path::Path;

use super::declaration::{FILE_BYTES_MAX, secret_files};
use beanpole_admin::{inheritance, rule_warnings};
use beanpole_declared::Declaration;
use beanpole_protocol::admin::{PatternRules, RulesChange};
use beanpole_server::refusals_of_rules;
use beanpole_system::disk::read_small_file;
use beanpole_system::text::decode;

/// How the placeholders of templates and shells begin and end.
const PLACEHOLDERS: [(&str, &str); 5] =
    [("{{", "}}"), ("${", "}"), ("$(", ")"), ("<%", "%>"), ("$ANSIBLE_VAULT", "")];

/// What is wrong with a declaration that can be read. None of it keeps a member from starting.
#[derive(Debug, Default)]
pub struct Review {
    /// These make `--check-config` fail.
    pub mistakes: Vec<String>,
    /// These may be intended.
    pub warnings: Vec<String>,
}

/// Reviews the `declaration` that was read from `path`.
pub fn review_declaration(path: &Path, declaration: &Declaration) -> Review {
    let Review { mut mistakes, mut warnings } = Review::default();
    let secret_files = secret_files(path);
    for file in secret_files.iter().filter(|it| is_placeholder(it)) {
        mistakes.push(format!(
            "the secret in {} is a placeholder that was not filled in, so others can guess it: create one with \
             `openssl rand -hex 32`",
            file.display()
        ));
    }
    for file in secret_files.iter().filter(|it| is_public(it)) {
        warnings.push(format!("every user can read the secret in {}", file.display()));
    }
    if declaration.peers.len() == 2 {
        warnings.push("two peers tolerate no failure: list three".to_owned());
    }
    let table = |pattern: &str, text: &str| format!("[tubes.{pattern:?}]: {text}");
    let changes = declaration.rule_changes();
    mistakes.extend(refusals_of_rules(&changes).iter().map(|(pattern, why)| table(pattern, why)));
    let stored = |it: &RulesChange| PatternRules {
        pattern: it.pattern.clone(),
        values: it.values.clone(),
        inherits: true,
    };
    let changes: Vec<_> = changes.iter().filter(|it| !it.values.is_empty()).collect();
    let all: Vec<_> = changes.iter().copied().map(stored).collect();
    for (change, own) in changes.iter().zip(&all) {
        warnings.extend(rule_warnings(own, &all).iter().map(|it| table(&own.pattern, it)));
        let others: Vec<_> = all.iter().filter(|it| *it != own).cloned().collect();
        for PatternRules { pattern, values, .. } in inheritance::dropped(change, &others) {
            let keys = values.into_keys().collect::<Vec<_>>().join(", ");
            warnings.push(table(
                &own.pattern,
                &format!(
                    "it hides these rules of {pattern}: {keys}. Repeat them, or set them to \"off\""
                ),
            ));
        }
    }
    Review { mistakes, warnings }
}

fn is_public(file: &Path) -> bool {
    read_small_file(file, FILE_BYTES_MAX).is_ok_and(|it| it.mode & 0o004 != 0)
}

fn is_placeholder(file: &Path) -> bool {
    let text = read_small_file(file, FILE_BYTES_MAX)
        .ok()
        .and_then(|it| decode(&it.bytes).ok())
        .unwrap_or_default();
    let text = text.trim().trim_matches(['"', '\'']);
    PLACEHOLDERS.iter().any(|(begin, end)| text.starts_with(begin) && text.ends_with(end))
}
