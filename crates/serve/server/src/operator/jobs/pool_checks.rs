//! Checks the rule `pool` against the rules of all patterns.

use beanpole_protocol::admin::TRASH_PREFIX;
use beanpole_protocol::{
    EffectiveRule, MOVER_TUBE, TubeName, TubePattern, TubeRule, TubeRules, effective_rules,
    rules_in_force,
};

/// A member serves only at levels at which tubes inherit rules.
const INHERITS: bool = true;

/// Why pools would not work as their rules suggest.
#[derive(Debug, thiserror::Error)]
pub(in crate::operator) enum PoolError {
    #[error("pool: the tube {0} has another purpose: name another tube")]
    Reserved(TubeName),
    #[error(
        "pool: {0} cannot join itself: set pool={0} on the tubes that its workers should serve"
    )]
    Itself(TubeName),
    #[error(
        "the coalesce of `{pattern}` would apply to the pool {pool} itself, where frameworks put the retries of all \
         keys: set it only on the pool's tubes, or set coalesce=false on {pool} first"
    )]
    Coalesces { pool: TubeName, pattern: TubePattern },
    #[error(
        "pools do not nest: {pool} is a pool, and the pattern `{pattern}` would put it into {outer}"
    )]
    Nested { pool: TubeName, pattern: TubePattern, outer: TubeName },
    #[error(
        "`{pattern}` also matches its pool {pool}, so its max_reserved or rate would limit the whole pool: use a \
         pattern that does not match the pool"
    )]
    LimitsItself { pool: TubeName, pattern: TubePattern },
    #[error(
        "the dead-letter tube {tube} of `{pattern}` would be in the pool {pool}, whose workers would get the failed \
         jobs again: name a tube outside the pool, or first set pool=off for {tube}"
    )]
    DeadLetters { tube: TubeName, pattern: TubePattern, pool: TubeName },
    #[error("share has no effect on `{pattern}`: set it on the pool's own name, {pool}")]
    Share { pattern: TubePattern, pool: TubeName },
}

/// The rules of all patterns after a change.
struct Book<'a> {
    /// Highest precedence first.
    all: Vec<(&'a TubePattern, &'a TubeRules)>,
}

pub(in crate::operator) fn check<'a>(
    all: impl Iterator<Item = (&'a TubePattern, &'a TubeRules)>,
) -> Result<(), PoolError> {
    let mut book = Book { all: all.collect() };
    book.all.sort_by_cached_key(|(pattern, _)| pattern.precedence());
    for &(pattern, rules) in &book.all {
        if let Some(pool) = rules.pool() {
            book.check_pool(pool)?;
            if rules.share().is_some() && !pattern.matches(pool.as_str()) {
                return Err(PoolError::Share { pattern: pattern.clone(), pool: pool.clone() });
            }
        }
    }
    let mut targets = book.all.iter().filter_map(|(it, rules)| Some((it, rules.failed_to()?)));
    targets.try_for_each(|(pattern, tube)| book.check_dead_letters(pattern, tube))
}

impl Book<'_> {
    /// Checks the name and the rules of a pool's own tube.
    fn check_pool(&self, name: &TubeName) -> Result<(), PoolError> {
        if name.as_str().starts_with(TRASH_PREFIX) || name.as_str() == MOVER_TUBE {
            return Err(PoolError::Reserved(name.clone()));
        }
        for EffectiveRule { rule, pattern, .. } in self.effective(name.as_str()) {
            let is_for_tubes =
                self.all.iter().any(|it| it.0 == pattern && it.1.pool() == Some(name));
            let (pool, pattern) = (name.clone(), pattern.clone());
            return Err(match rule {
                TubeRule::Pool(outer) if outer != pool => {
                    PoolError::Nested { pool, pattern, outer }
                }
                TubeRule::Pool(_) if pattern.name().is_some() => PoolError::Itself(pool),
                TubeRule::MaxReserved(_) | TubeRule::Rate(_) if is_for_tubes => {
                    PoolError::LimitsItself { pool, pattern }
                }
                TubeRule::Coalesce(true) => PoolError::Coalesces { pool, pattern },
                _ => continue,
            });
        }
        Ok(())
    }

    /// Checks that no tube of `pattern` is in the same pool as its dead-letter `tube`. Its pool can come from any
    /// pattern that overlaps.
    fn check_dead_letters(&self, pattern: &TubePattern, tube: &TubeName) -> Result<(), PoolError> {
        let Some(pool) = self.pool_of(tube.as_str()) else { return Ok(()) };
        let feeding = self.all.iter().filter(|(_, rules)| rules.pool() == Some(&pool));
        let own = pattern.matches(pool.as_str()).then(|| pool.to_string());
        let mut candidates =
            feeding.filter_map(|(other, _)| other.common_tubes(pattern)).chain(own);
        let is_affected = |tubes: String| {
            rules_in_force(&self.effective(&tubes)).failed_to() == Some(tube)
                && self.pool_of(&tubes).as_ref() == Some(&pool)
        };
        match candidates.any(is_affected) {
            true => {
                Err(PoolError::DeadLetters { tube: tube.clone(), pattern: pattern.clone(), pool })
            }
            false => Ok(()),
        }
    }

    /// The pool that tubes are in, or of which they are the own tube.
    fn pool_of(&self, tubes: &str) -> Option<TubeName> {
        let mut pools = self.all.iter().filter_map(|(_, rules)| rules.pool());
        let own = pools.find(|pool| pool.as_str() == tubes).cloned();
        own.or_else(|| rules_in_force(&self.effective(tubes)).pool().cloned())
    }

    fn effective(&self, tubes: &str) -> Vec<EffectiveRule<'_>> {
        let matching = self.all.iter().copied().filter(|(pattern, _)| pattern.matches(tubes));
        effective_rules(matching, self.all.iter().copied(), INHERITS)
    }
}
