//! The rules, and the check of a file.

use super::source::Source;

/// A rule: some files must not use certain paths.
pub(super) struct Rule {
    /// The text of the rule, for failure messages.
    pub(super) says: &'static str,
    /// The files to which the rule applies, by the beginning of their path.
    within: &'static [&'static str],
    /// The exceptions, by the beginning of their path.
    except: &'static [&'static str],
    /// The beginnings of forbidden paths.
    names: &'static [&'static str],
}

/// All rules. They do not apply to tests.
pub(super) const RULES: &[Rule] = &[
    Rule {
        says: "demo and agent reach a member through its sockets alone",
        within: &["src/commands/agent.rs", "src/commands/demo/"],
        except: &[],
        names: &["beanpole_queue", "beanpole_raft", "beanpole_server", "crate::server"],
    },
    Rule {
        says: "old data has other kinds: use `is_invited`, `is_invitation` or `invitation` of `Credential`",
        within: &["src/", "crates/"],
        except: &["crates/serve/server/src/operator/access/credentials"],
        names: &["beanpole_queue::CredentialKind"],
    },
    Rule {
        says: "only crates/base/system/src/disk.rs names std::fs",
        within: &["src/", "crates/", "protocol/"],
        except: &[
            "crates/base/system/src/disk.rs",
            "crates/testing/testing/",
            "crates/testing/testbed/",
        ],
        names: &["std::fs", "tokio::fs"],
    },
    Rule {
        says: "only crates/base/system/src/clock.rs reads time",
        within: &["src/", "crates/", "protocol/"],
        except: &[
            "crates/base/system/src/clock.rs",
            "crates/testing/testing/",
            "crates/testing/testbed/",
        ],
        names: &[
            "std::time::Instant",
            "std::time::SystemTime",
            "tokio::time::Instant",
            "rustix::time",
        ],
    },
    Rule {
        says: "code that the simulation runs gets tasks, threads and sockets from crates/base/system",
        within: &[
            "crates/serve/agent/",
            "crates/serve/client/",
            "crates/store/datadir/",
            "crates/cluster/link/",
            "crates/cluster/coordination/",
            "crates/cluster/raft/",
            "crates/store/cold/",
            "crates/serve/server/",
            "crates/store/wal/",
        ],
        except: &["crates/serve/server/src/listener/socket.rs"],
        names: &[
            "std::thread::Builder",
            "std::thread::sleep",
            "std::thread::spawn",
            "tokio::net",
            "tokio::spawn",
            "tokio::task::spawn",
            "tokio::task::spawn_blocking",
        ],
    },
];

impl Rule {
    pub(super) fn is_broken_by(&self, source: &Source) -> bool {
        self.covers(source) && self.first_named(source).is_some()
    }

    /// Whether this file is an exception, and uses a path that the rule forbids to others.
    pub(super) fn names_what_it_may(&self, source: &Source) -> bool {
        !self.covers(source) && self.first_named(source).is_some()
    }

    fn covers(&self, source: &Source) -> bool {
        let is_below = |front: &&str| source.path.starts_with(front);
        self.within.iter().any(is_below) && !self.except.iter().any(is_below)
    }

    fn first_named<'a>(&self, source: &'a Source) -> Option<&'a str> {
        let is_named = |path: &&String| self.names.iter().any(|name| begins_with(path, name));
        source.paths.iter().find(is_named).map(String::as_str)
    }
}

/// The violations in a file, a line for each rule.
pub(super) fn breaches(source: &Source) -> Vec<String> {
    let broken = RULES.iter().filter(|rule| rule.is_broken_by(source));
    let line = |rule: &Rule| {
        let named = rule.first_named(source).unwrap_or_default();
        format!("{}: {named}, but {}", source.path, rule.says)
    };
    broken.map(line).collect()
}

/// Whether the first words of `path` are those of `name`.
fn begins_with(path: &str, name: &str) -> bool {
    path.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}
