//! Finds the `off` values that a rise of the level has stored, and that the declaration lacks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::declaration::Declaration;
use beanpole_protocol::admin::TRASH_PREFIX;
use beanpole_protocol::{
    INHERITANCE_LEVEL, TubePattern, TubeRule, TubeRules, exemptions, rule_name,
};

/// The rules of one pattern, by their keys.
pub(crate) type Values = BTreeMap<String, String>;

/// Protects the `off` values with which the rise to [`INHERITANCE_LEVEL`] keeps the rules of each tube. That rise waits for
/// no declaration, and one that lacks those values would remove them again, with nobody watching.
#[derive(Debug, Default)]
pub(crate) struct Exemptions {
    /// Whether this process has seen a declaration that lacked none. Whoever removes a value from that one means it.
    were_declared: AtomicBool,
}

impl Exemptions {
    /// The error has the lines that the declaration lacks.
    pub(crate) fn check(
        &self,
        declaration: &Declaration,
        level: u32,
        stored: &BTreeMap<String, Values>,
    ) -> Result<(), String> {
        // The next level waits for this check, so a cluster beyond it has passed.
        if level != INHERITANCE_LEVEL || self.were_declared.load(Ordering::Relaxed) {
            return Ok(());
        }
        let lacking = lacking_exemptions(declaration, stored);
        if lacking.is_empty() {
            self.were_declared.store(true, Ordering::Relaxed);
            return Ok(());
        }
        Err(format!(
            "the tube rules stay as they are, because declared tubes would otherwise inherit the rules of broader \
             patterns: add {}",
            lacking.join("; ")
        ))
    }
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

    fn check(exemptions: &Exemptions, tables: &[&str], level: u32, stored: &[&str]) -> bool {
        let declaration = Declaration { tubes: book(tables), ..declared("a") };
        exemptions.check(&declaration, level, &book(stored)).is_ok()
    }

    #[test]
    fn only_a_stored_exemption_that_is_needed_and_not_declared_holds_the_rules_back() {
        let cases: [(&[&str], u32, &[&str], bool); 6] = [
            (&WITHOUT_OFF, 7, &WITH_OFF, false),
            (&WITH_OFF, 7, &WITH_OFF, true),
            // The tube inherits already, or will have nothing to inherit.
            (&WITHOUT_OFF, 7, &WITHOUT_OFF, true),
            (&["* max_failures=2", "a max_failures=1"], 7, &WITH_OFF, true),
            // The pattern is not declared, so it stays as it is.
            (&["* max_jobs=9"], 7, &WITH_OFF, true),
            (&WITHOUT_OFF, 8, &WITH_OFF, true),
        ];
        for (tables, level, stored, expected) in cases {
            let passes = check(&Exemptions::default(), tables, level, stored);
            assert_eq!(passes, expected, "{tables:?} at level {level} over {stored:?}");
        }
    }

    #[test]
    fn an_exemption_can_be_removed_once_it_was_declared_at_its_level() {
        let exemptions = Exemptions::default();
        assert!(check(&exemptions, &WITHOUT_OFF, 6, &WITHOUT_OFF));
        assert!(!check(&exemptions, &WITHOUT_OFF, 7, &WITH_OFF));
        assert!(check(&exemptions, &WITH_OFF, 7, &WITH_OFF));
        assert!(check(&exemptions, &WITHOUT_OFF, 7, &WITH_OFF));
    }
}
