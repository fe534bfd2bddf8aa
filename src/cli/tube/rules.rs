//! Finds the rules that somebody asks for among those of all patterns.

use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::PatternRules;

/// The rules in force for a tube, or those of a pattern. `rules` are in the order in which patterns win.
pub(super) fn chosen(rules: Vec<PatternRules>, of: &TubePattern) -> Vec<PatternRules> {
    let matches = |rules: &PatternRules| match of.name() {
        Some(tube) => rules.matches(tube.as_str()),
        None => rules.pattern == of.as_str(),
    };
    rules.into_iter().find(matches).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tube_has_the_rules_of_the_first_pattern_that_matches() {
        let rules = ["mail", "mail.*", "*"].map(|pattern| PatternRules {
            pattern: pattern.to_owned(),
            values: Default::default(),
        });
        for (asked, found) in
            [("mail", "mail"), ("mail.in", "mail.*"), ("x", "*"), ("mail.*", "mail.*"), ("m*", "")]
        {
            let of = TubePattern::new(asked).expect(asked);
            let chosen = chosen(rules.to_vec(), &of);
            assert_eq!(chosen.first().map_or("", |rules| &rules.pattern), found, "{asked}");
        }
    }
}
