//! Checks the rule `pool` against the rules of all patterns.

use beanpole_protocol::admin::TRASH_PREFIX;
use beanpole_protocol::{MOVER_TUBE, TubeName, TubePattern, TubeRules};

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
         jobs again: name a tube outside the pool"
    )]
    DeadLetters { tube: TubeName, pattern: TubePattern, pool: TubeName },
    #[error(
        "the weight of `{0}` has no effect without `pool`: set both, for example with --inherit, or remove both"
    )]
    Weight(TubePattern),
    #[error("share has no effect on `{pattern}`: set it on the pool's own name, {pool}")]
    Share { pattern: TubePattern, pool: TubeName },
}

/// The rules of all patterns after a change, highest precedence first.
struct Book<'a>(Vec<(&'a TubePattern, &'a TubeRules)>);

pub(in crate::operator) fn check<'a>(
    all: impl Iterator<Item = (&'a TubePattern, &'a TubeRules)>,
) -> Result<(), PoolError> {
    let mut book = Book(all.collect());
    book.0.sort_by_cached_key(|(pattern, _)| pattern.precedence());
    for &(pattern, rules) in &book.0 {
        if let Some(pool) = rules.pool() {
            book.check_pool(pool)?;
            book.check_dead_letters(pool, (pattern, rules))?;
            if rules.share().is_some() && !pattern.matches(pool.as_str()) {
                return Err(PoolError::Share { pattern: pattern.clone(), pool: pool.clone() });
            }
        } else if rules.weight().is_some()
            && !pattern.name().is_some_and(|name| book.is_pool(&name))
        {
            return Err(PoolError::Weight(pattern.clone()));
        }
    }
    Ok(())
}

impl Book<'_> {
    /// Checks the name and the rules of a pool's own tube.
    fn check_pool(&self, pool: &TubeName) -> Result<(), PoolError> {
        if pool.as_str().starts_with(TRASH_PREFIX) || pool.as_str() == MOVER_TUBE {
            return Err(PoolError::Reserved(pool.clone()));
        }
        let Some((pattern, rules)) = self.winner(pool) else { return Ok(()) };
        self.check_dead_letters(pool, (pattern, rules))?;
        let (pool, pattern) = (pool.clone(), pattern.clone());
        match rules.pool() {
            Some(outer) if *outer != pool => {
                Err(PoolError::Nested { pool, pattern, outer: outer.clone() })
            }
            Some(_) if pattern.name().is_some() => Err(PoolError::Itself(pool)),
            Some(_) if rules.max_reserved().is_some() || rules.rate().is_some() => {
                Err(PoolError::LimitsItself { pool, pattern })
            }
            _ if rules.coalesce() == Some(&true) => Err(PoolError::Coalesces { pool, pattern }),
            _ => Ok(()),
        }
    }

    fn check_dead_letters(
        &self,
        pool: &TubeName,
        (pattern, rules): (&TubePattern, &TubeRules),
    ) -> Result<(), PoolError> {
        let is_inside = |tube: &&TubeName| {
            *tube == pool || self.winner(tube).and_then(|(_, rules)| rules.pool()) == Some(pool)
        };
        match rules.failed_to().filter(is_inside).cloned() {
            Some(tube) => {
                Err(PoolError::DeadLetters { tube, pattern: pattern.clone(), pool: pool.clone() })
            }
            None => Ok(()),
        }
    }

    fn winner(&self, tube: &TubeName) -> Option<(&TubePattern, &TubeRules)> {
        self.0.iter().copied().find(|(pattern, _)| pattern.matches(tube.as_str()))
    }

    fn is_pool(&self, tube: &TubeName) -> bool {
        self.0.iter().any(|(_, rules)| rules.pool() == Some(tube))
    }
}
