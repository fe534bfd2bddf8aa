//! The one rule that tells how a cluster relates to the one that a host knows.
//!
//! The CA does not identify a cluster: a restore or recovery keeps it and raises the generation, and a key rotation
//! replaces it and keeps the generation.

use std::cmp::Ordering;

use beanpole_tls::fingerprint;

/// Where a cluster comes from. A CA is named by its fingerprint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Lineage {
    pub(crate) ca: String,
    /// The CAs that rotations have replaced, as far as they are known.
    pub(crate) former: Vec<String>,
    pub(crate) generation: u64,
    /// A declared secret connects its hosts, so they follow a restore that has a new CA too.
    pub(crate) is_declared: bool,
}

/// What an offered cluster is to the known one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    Same,
    /// The same cluster after a key rotation.
    Rotated,
    /// The same cluster before a key rotation. This may be the disk of a removed member.
    BeforeRotation,
    /// It was restored or recovered later.
    Successor,
    /// The known cluster was restored or recovered later.
    Superseded,
    Unrelated,
}

impl Lineage {
    /// The certificates are in PEM.
    pub(crate) fn of<'a>(ca: &str, former: impl Iterator<Item = &'a str>, generation: u64) -> Self {
        Self {
            ca: fingerprint(ca),
            former: former.map(fingerprint).collect(),
            generation,
            is_declared: false,
        }
    }
}

pub(crate) fn compare(known: &Lineage, offered: &Lineage) -> Relation {
    match (compare_keys(known, offered), offered.generation.cmp(&known.generation)) {
        (keys, Ordering::Equal) => keys,
        (Relation::Unrelated, _) if !offered.is_declared => Relation::Unrelated,
        (_, Ordering::Greater) => Relation::Successor,
        (_, Ordering::Less) => Relation::Superseded,
    }
}

/// The part of [`compare`] that ignores generations.
pub(crate) fn compare_keys(known: &Lineage, offered: &Lineage) -> Relation {
    if known.ca == offered.ca {
        Relation::Same
    } else if offered.former.contains(&known.ca) {
        Relation::Rotated
    } else if known.former.contains(&offered.ca) {
        Relation::BeforeRotation
    } else {
        Relation::Unrelated
    }
}

#[cfg(test)]
mod tests {
    use super::Relation::*;
    use super::*;

    #[test]
    fn each_combination_of_keys_and_generations_has_one_relation() {
        let lineage = |cas: &[&str], generation, is_declared| Lineage {
            ca: cas[0].to_owned(),
            former: cas[1..].iter().map(|it| (*it).to_owned()).collect(),
            generation,
            is_declared,
        };
        // The columns are for a lower, the same and a higher generation.
        let table: [(&[&str], &[bool], _); 6] = [
            (&["b", "a"], &[false, true], [Superseded, Same, Successor]),
            (&["c", "b", "a"], &[false, true], [Superseded, Rotated, Successor]),
            (&["a"], &[false, true], [Superseded, BeforeRotation, Successor]),
            (&["x"], &[false], [Unrelated, Unrelated, Unrelated]),
            // Whoever has the replaced CA can make this one.
            (&["x", "a"], &[false], [Unrelated, Unrelated, Unrelated]),
            (&["x"], &[true], [Superseded, Unrelated, Successor]),
        ];
        let known = lineage(&["b", "a"], 5, false);
        for (cas, setups, expected) in table {
            for is_declared in setups {
                let found = [4, 5, 6].map(|it| compare(&known, &lineage(cas, it, *is_declared)));
                assert_eq!(found, expected, "{cas:?} {is_declared}");
            }
        }
    }
}
