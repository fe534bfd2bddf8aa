//! Protects the `off` values with which the rise to [`INHERITANCE_LEVEL`] keeps the rules of each tube.
//!
//! That rise waits for no declaration, and one that lacks those values would remove them again, with nobody watching.
//! So data from below that level has a mark, until a declaration has had them. Whoever removes one after that means it.

use std::collections::BTreeMap;

use crate::declaration::Declaration;
use crate::member::Member;
use crate::report::{Survey, members};
use beanpole_protocol::admin::{PatternRules, TRASH_PREFIX};
use beanpole_protocol::{
    INHERITANCE_LEVEL, TubePattern, TubeRule, TubeRules, exemptions, rule_name,
};

/// The rules of one pattern, by their keys.
pub(crate) type Values = BTreeMap<String, String>;

pub(crate) fn by_pattern(rules: Vec<PatternRules>) -> BTreeMap<String, Values> {
    rules.into_iter().map(|it| (it.pattern, it.values)).collect()
}

/// Clears the member's mark if the declaration lacks nothing. Otherwise a member takes it over from any other, because
/// one that has joined since the rise may be the only one left when the declaration is corrected.
pub(crate) async fn update_mark(
    member: &dyn Member,
    level: Option<u32>,
    declaration: &Declaration,
    survey: &Survey,
) {
    let had_mark = member.has_old_rules();
    let is_marked_anywhere = had_mark || members(survey).any(|(_, it)| it.has_old_rules);
    if !is_marked_anywhere {
        return;
    }
    // Below that level, the rules do not have their `off` values yet.
    let needs_mark = level < Some(INHERITANCE_LEVEL)
        || check(declaration, &by_pattern(member.local_rules())).is_err();
    if needs_mark != had_mark {
        member.set_old_rules(needs_mark).await;
    }
}

/// Like [`check`], but passes if the member has no mark.
pub(crate) fn check_if_marked(
    member: &dyn Member,
    declaration: &Declaration,
    stored: &BTreeMap<String, Values>,
) -> Result<(), String> {
    match member.has_old_rules() {
        true => check(declaration, stored),
        false => Ok(()),
    }
}

/// The error has the lines that the declaration lacks.
fn check(declaration: &Declaration, stored: &BTreeMap<String, Values>) -> Result<(), String> {
    let lacking = lacking_exemptions(declaration, stored);
    if lacking.is_empty() {
        return Ok(());
    }
    Err(format!(
        "the tube rules stay as they are, because declared tubes would otherwise inherit the rules of broader \
         patterns: add {}",
        lacking.join("; ")
    ))
}

/// For each declared table, the stored values that keep its tubes from inheriting a rule, and that it lacks.
fn lacking_exemptions(declaration: &Declaration, stored: &BTreeMap<String, Values>) -> Vec<String> {
    let mut all = stored.clone();
    all.extend(declaration.tubes.clone());
    let parse = |values: &Values| -> TubeRules {
        values.iter().filter_map(|(key, value)| TubeRule::read(key, value).ok()).collect()
    };
    let patterns = all.iter().filter(|(_, values)| !values.is_empty());
    let patterns =
        patterns.filter_map(|(text, values)| Some((TubePattern::new(text).ok()?, parse(values))));
    let mut book = Vec::from_iter(patterns);
    book.sort_by_cached_key(|(pattern, _)| pattern.precedence());
    let needed =
        exemptions(&book.iter().map(|(pattern, rules)| (pattern, rules)).collect::<Vec<_>>());
    let mut tables = Vec::new();
    for ((pattern, _), mut rules) in book.iter().zip(needed) {
        let stored = stored.get(pattern.as_str());
        rules.retain(|rule| stored.and_then(|it| it.get(rule.key())) == Some(&rule.value()));
        // No rule applies to the trash.
        let is_trash = pattern.as_str().starts_with(TRASH_PREFIX);
        if declaration.tubes.contains_key(pattern.as_str()) && !is_trash && !rules.is_empty() {
            let lines =
                rules.iter().map(|it| format!("{} = {:?}", rule_name(it.key()), it.value()));
            tables.push(format!(
                "{} to [tubes.{:?}]",
                Vec::from_iter(lines).join(", "),
                pattern.as_str()
            ));
        }
    }
    tables
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::declared;

    fn book(tables: &[&str]) -> BTreeMap<String, Values> {
        let table = |line: &&str| {
            let (pattern, rules) = line.split_once(' ').expect("it has rules");
            let rules = rules.split(' ').filter_map(|rule| rule.split_once('='));
            (pattern.to_owned(), rules.map(|(key, value)| (key.into(), value.into())).collect())
        };
        tables.iter().map(table).collect()
    }

    const WITHOUT_OFF: [&str; 2] = ["* max_jobs=9", "a max_failures=1"];
    const WITH_OFF: [&str; 2] = ["* max_jobs=9", "a max_failures=1 max_jobs=off"];

    #[test]
    fn only_a_stored_exemption_that_is_needed_and_not_declared_holds_the_rules_back() {
        let cases: [(&[&str], &[&str], bool); 5] = [
            (&WITHOUT_OFF, &WITH_OFF, false),
            (&WITH_OFF, &WITH_OFF, true),
            // The tube inherits already, or will have nothing to inherit.
            (&WITHOUT_OFF, &WITHOUT_OFF, true),
            (&["* max_failures=2", "a max_failures=1"], &WITH_OFF, true),
            // The pattern is not declared, so it stays as it is.
            (&["* max_jobs=9"], &WITH_OFF, true),
        ];
        for (tables, stored, expected) in cases {
            let declaration = Declaration { tubes: book(tables), ..declared("a") };
            let passes = check(&declaration, &book(stored)).is_ok();
            assert_eq!(passes, expected, "{tables:?} over {stored:?}");
        }
    }
}
