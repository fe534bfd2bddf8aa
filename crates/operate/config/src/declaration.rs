//! Reads the file that declares a cluster, and the secrets that it names.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use toml::Value;

use super::file::pasted_character;
use super::shared_agent::SharedAgent;
use beanpole_declared::{Declaration, DeclaredClient, DeclaredSecret, MEMBER_TOKEN_NAME};
use beanpole_protocol::{Credentials, TubePattern, canonical_rule};
use beanpole_server::access::Rights;
use beanpole_server::limits::PORT_DEFAULT;
use beanpole_setup::{DeclaredAccess, MemberAddress};
use beanpole_system::disk::read_small_file;
use beanpole_system::text::decode;

pub(crate) const FILE_BYTES_MAX: u64 = 256 << 10;
const PEERS_MAX: usize = 9;
const REPORTED_TABLES_MAX: usize = 8;

const SAME_SECRET: &str = "the members or another client have the same secret: give it its own";

/// A member tries each client's secret on a question.
const CLIENTS_MAX: usize = 64;

/// The name of the client that all shared agents are.
const SHARED_NAME: &str = "shared";

/// What the shared agent of a declaration needs.
#[derive(Clone, PartialEq, Eq)]
pub struct DeclaredSharedAgent {
    /// Its line.
    pub agent: SharedAgent,
    /// The member addresses.
    pub peers: Vec<String>,
    /// The contents of its secret file.
    pub secret: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    peers: Vec<String>,
    secret_file: PathBuf,
    form: Option<bool>,
    recover: Option<String>,
    shared_agent: Option<String>,
    #[serde(default)]
    agents: BTreeMap<String, Value>,
    #[serde(default)]
    operators: BTreeMap<String, Value>,
    #[serde(default)]
    tubes: BTreeMap<String, BTreeMap<String, Value>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Client {
    secret_file: PathBuf,
    allow: Option<Vec<String>>,
}

/// Reads a declaration. Relative paths in it start at its directory.
///
/// A mistake in one table must not hold up a revocation in another. So invalid tube rules are omitted, and an invalid
/// client stays as it was `before`.
///
/// # Errors
///
/// A text for people, which begins with the path.
pub fn read_declaration(path: &Path, before: &[DeclaredClient]) -> Result<Declaration, String> {
    let located = |why: String| format!("{}: {why}", path.display());
    let mut declaration = read(path).and_then(|file| file.check(path, before)).map_err(located)?;
    declaration.invalid_table = declaration.invalid_table.map(located);
    Ok(declaration)
}

/// Reads the shared agent of a declaration, if it has one.
///
/// # Errors
///
/// As [`read_declaration`], and its line is invalid.
pub fn read_shared_agent(path: &Path) -> Result<Option<DeclaredSharedAgent>, String> {
    let shared = |file: File| {
        let Some(agent) = file.shared_agent() else { return Ok(None) };
        let agent = agent.map_err(|why| format!("shared_agent: {why}"))?;
        let secret = secret_beside(path, &file.secret_file)?.for_shared_agent();
        Ok(Some(DeclaredSharedAgent { agent, peers: peers(&file.peers)?, secret }))
    };
    read(path).and_then(shared).map_err(|why| format!("{}: {why}", path.display()))
}

fn secret_beside(declaration: &Path, file: &Path) -> Result<DeclaredSecret, String> {
    DeclaredAccess::read_secret(&declaration.with_file_name("").join(file))
        .map_err(|it| it.to_string())
}

pub(crate) fn secret_files(path: &Path) -> Vec<PathBuf> {
    let Ok(File { secret_file, agents, operators, .. }) = read(path) else { return Vec::new() };
    let of_clients = agents
        .into_values()
        .chain(operators.into_values())
        .filter_map(|it| Some(it.get("secret_file")?.as_str()?.into()));
    of_clients.chain([secret_file]).map(|file| path.with_file_name("").join(file)).collect()
}

fn read(path: &Path) -> Result<File, String> {
    let bytes = read_small_file(path, FILE_BYTES_MAX).map_err(|error| error.to_string())?.bytes;
    let text = decode(&bytes).map_err(|_| "not valid UTF-8")?;
    toml::from_str(&text).map_err(|error: toml::de::Error| {
        // Its own text quotes the line, where somebody may have put a secret.
        let line = text[..error.span().map_or(0, |it| it.start)].matches('\n').count() + 1;
        format!(
            "line {line}: {}{}",
            error.message(),
            pasted_character(&text, line).unwrap_or_default()
        )
    })
}

impl File {
    fn check(self, path: &Path, before: &[DeclaredClient]) -> Result<Declaration, String> {
        let secret = |file: &Path| secret_beside(path, file);
        let mut declaration = Declaration {
            may_form: self.form.unwrap_or(true),
            recover: self.recover.as_ref().map(|it| it.trim().to_owned()),
            ..Declaration::new(peers(&self.peers)?, secret(&self.secret_file)?)
        };
        if self.agents.len() + self.operators.len() > CLIENTS_MAX {
            return Err(format!("too many agents and operators: the maximum is {CLIENTS_MAX}"));
        }
        let mut invalid = self.add_clients(&mut declaration, before, secret);
        for (pattern, rules) in &self.tubes {
            match (TubePattern::new(pattern).map_err(|it| it.to_string()), tube_rules(rules)) {
                (Ok(pattern), Ok(rules)) => {
                    drop(declaration.tubes.insert(pattern.to_string(), rules))
                }
                (Err(why), _) | (_, Err(why)) => {
                    declaration.invalid_patterns.extend(TubePattern::new(pattern));
                    invalid.push(format!("[tubes.{pattern:?}]: {why}"))
                }
            }
        }
        invalid.truncate(REPORTED_TABLES_MAX);
        declaration.invalid_table = (!invalid.is_empty()).then(|| invalid.join("; "));
        Ok(declaration)
    }

    /// A line that has slipped into a table is invalid, not absent, so that the running agents stay.
    fn shared_agent(&self) -> Option<Result<SharedAgent, String>> {
        const KEY: &str = "shared_agent";
        let Some(line) = &self.shared_agent else {
            let mut clients = self.agents.values().chain(self.operators.values());
            let is_misplaced = clients.any(|it| it.get(KEY).is_some())
                || self.tubes.values().any(|it| it.contains_key(KEY));
            return is_misplaced
                .then(|| Err("it belongs at the top of the file, above all tables".to_owned()));
        };
        Some(SharedAgent::read(line).and_then(|agent| {
            let mut members =
                self.peers.iter().flat_map(|it| MemberAddress::of_peer(it, PORT_DEFAULT));
            members.try_for_each(|it| agent.check_beside(&it)).map(|()| agent)
        }))
    }

    /// Returns what is wrong with each invalid table.
    fn add_clients(
        &self,
        declaration: &mut Declaration,
        before: &[DeclaredClient],
        secret: impl Fn(&Path) -> Result<DeclaredSecret, String>,
    ) -> Vec<String> {
        let mut invalid = Vec::new();
        let agents = self.agents.iter().map(|it| ("agents", it));
        let tables = agents.chain(self.operators.iter().map(|it| ("operators", it)));
        let read = |table: &str, name: &str, client: &Value| {
            let client: Client =
                client.clone().try_into().map_err(|it: toml::de::Error| it.message().to_owned())?;
            let allow = permissions(table == "agents", client.allow.as_deref())?;
            Ok::<_, String>(DeclaredClient::new(name, secret(&client.secret_file)?, allow))
        };
        let mut tables: Vec<_> = tables
            .map(|(table, (name, client))| {
                (format!("[{table}.{name}]"), name.as_str(), read(table, name, client))
            })
            .collect();
        let shared = self.shared_agent().map(|it| shared_client(&it?, &declaration.secret));
        tables.extend(shared.map(|read| ("shared_agent".to_owned(), SHARED_NAME, read)));
        // Of two tables with one secret or name, the one that has just taken it is invalid.
        let is_new = |client: &DeclaredClient| {
            !before.iter().any(|it| it.name == client.name && it.secret == client.secret)
        };
        tables.sort_by_key(|(.., read)| read.as_ref().is_ok_and(is_new));
        // If both have just taken a secret, or this member does not know which had it first, neither gets it.
        let new: Vec<_> = tables.iter().filter_map(|it| it.2.clone().ok()).filter(is_new).collect();
        let is_contested = |client: &DeclaredClient| {
            is_new(client) && new.iter().filter(|it| it.secret == client.secret).count() > 1
        };
        // Whoever empties `allow` means to take the access away.
        let is_emptied = |name: &str| {
            let tables = [&self.agents, &self.operators].into_iter().filter_map(|it| it.get(name));
            tables.filter_map(|it| it.get("allow")?.as_array()).any(Vec::is_empty)
        };
        for (place, name, read) in tables {
            let checked = read.and_then(|client| match is_contested(&client) {
                true => Err(SAME_SECRET.to_owned()),
                false => Ok(check_client(&client, declaration).map(|()| client)?),
            });
            match checked {
                Ok(client) => declaration.clients.push(client),
                Err(why) => {
                    let kept =
                        before.iter().find(|it| it.name == format!("{MEMBER_TOKEN_NAME}.{name}"));
                    let kept = kept
                        .filter(|it| !is_emptied(name) && check_client(it, declaration).is_ok());
                    let note = kept.map_or("", |_| " (its last valid contents stay in force)");
                    invalid.push(format!("{place}: {why}{note}"));
                    declaration.clients.extend(kept.cloned());
                }
            }
        }
        declaration.clients.sort_by(|one, other| one.name.cmp(&other.name));
        invalid
    }
}

fn shared_client(
    agent: &SharedAgent,
    of_members: &DeclaredSecret,
) -> Result<DeclaredClient, String> {
    let secret = DeclaredSecret::new(&of_members.for_shared_agent())?;
    Ok(DeclaredClient::new(SHARED_NAME, secret, agent.allow.join(" ")))
}

fn peers(typed: &[String]) -> Result<Vec<String>, String> {
    let read = |text: &String| MemberAddress::of_peer(text, PORT_DEFAULT).map(|it| it.member());
    let peers: Vec<_> =
        typed.iter().map(read).collect::<Result<_, _>>().map_err(|it| it.to_string())?;
    let mut seen = BTreeSet::new();
    match peers.iter().find(|it| !seen.insert(*it)) {
        Some(twice) => Err(format!("the peer {twice} is listed twice")),
        None if (1..=PEERS_MAX).contains(&peers.len()) => Ok(peers),
        None => Err(format!("invalid peers: expected 1 to {PEERS_MAX} addresses")),
    }
}

fn permissions(is_agent: bool, words: Option<&[String]>) -> Result<String, String> {
    // There is no default, or a file that is cut off would widen them.
    let allow = words.unwrap_or_default().join(" ").trim().to_owned();
    if allow.is_empty() {
        return Err("a client needs permissions, such as allow = [\"put=*\", \"work=*\"]. To revoke it, remove its table".to_owned());
    }
    Rights::read(allow.split_whitespace()).map_err(|error| error.to_string())?;
    match allow.split_whitespace().find(|word| !word.contains('=')) {
        Some(word) if is_agent => {
            Err(format!("an agent cannot have the permission {word}: declare an operator"))
        }
        _ => Ok(allow),
    }
}

fn check_client(client: &DeclaredClient, earlier: &Declaration) -> Result<(), &'static str> {
    let line = format!("{} {}", client.name, client.secret.token());
    if !Credentials::new(line.as_bytes()).is_ok_and(|it| it.name() == client.name) {
        return Err("invalid name: expected a short one of letters, digits and -+/;.$_()");
    }
    if earlier.clients.iter().any(|it| it.name == client.name) {
        return Err("another client has the same name");
    }
    match client.secret == earlier.secret
        || earlier.clients.iter().any(|it| it.secret == client.secret)
    {
        true => Err(SAME_SECRET),
        false => Ok(()),
    }
}

/// The value of a rule as `tube set` takes it. A list of times is a list in TOML too.
fn rule_text(key: &str, value: &Value) -> Result<String, String> {
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let is_body = canonical_rule(key, "").is_ok_and(|(key, _)| key == "schedule_body");
    match value {
        Value::Table(_) | Value::Array(_) if is_body => Err(format!(
            "`{key}` must be a string: put the body in single quotes, as in {key} = '{{\"report\": 1}}'"
        )),
        Value::Table(_) => Err(format!(
            "`{key}` is a table, not a rule. If it is part of a tube's name, put that name in quotes, as in \
             [tubes.'mail.{key}']"
        )),
        Value::Array(items) => Ok(Vec::from_iter(items.iter().map(plain)).join(",")),
        value => Ok(plain(value)),
    }
}

fn tube_rules(typed: &BTreeMap<String, Value>) -> Result<BTreeMap<String, String>, String> {
    let mut rules = BTreeMap::new();
    for (key, value) in typed {
        if ["form", "recover", "shared_agent"].contains(&key.as_str()) {
            return Err(format!("`{key}` belongs at the top of the file, above all tables"));
        }
        let text = rule_text(key, value)?;
        let (key, value) = canonical_rule(key, &text).map_err(|error| error.to_string())?;
        if !value.is_empty() {
            rules.insert(key.to_owned(), value);
        }
    }
    Ok(rules)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(text: &str) -> Result<Declaration, String> {
        let dir = tempfile::tempdir().unwrap();
        for (name, secret) in
            [("s", "1".repeat(32)), ("t", "2".repeat(32) + "\r\n"), ("short", "3".into())]
        {
            std::fs::write(dir.path().join(name), secret).unwrap();
        }
        std::fs::write(dir.path().join("cluster.toml"), text).unwrap();
        let read = read_declaration(&dir.path().join("cluster.toml"), &[])?;
        read.invalid_table.clone().map_or(Ok(read), Err)
    }

    #[test]
    fn addresses_and_rules_become_canonical() {
        let text = "\u{feff}peers = ['queue-1', '10.0.0.2:12390', '::1', '[::2]:12390']\r\nsecret_file = 's'\r\n\
                    [operators.backup]\nsecret_file = 't'\nallow = ['admin']\n[tubes.'mail.*']\nmax_failures = 3\ncoalesce = true";
        let read = declared(text).unwrap();
        assert_eq!(read.peers, ["queue-1:11390", "10.0.0.2:12390", "[::1]:11390", "[::2]:12390"]);
        assert_eq!((&*read.clients[0].name, &*read.clients[0].allow), ("declared.backup", "admin"));
        assert_eq!(read.tubes["mail.*"]["max_failures"], "3");
    }

    #[test]
    fn a_rule_is_read_as_people_write_toml_or_the_message_says_how() {
        let with = |table: &str| declared(&format!("peers = ['a']\nsecret_file = 's'\n{table}"));
        let list = with("[tubes.mail]\nbackoff = ['10s', 60]").unwrap();
        assert_eq!(list.tubes["mail"]["backoff"], "10s,1m");
        for (table, words) in [
            ("[tubes.mail]\nschedule_body = {report = 1}", "must be a string"),
            ("[tubes.mail]\nschedule_body = ['a', 'b']", "must be a string"),
            ("[tubes.mail.high]\nmax_jobs = 1", "put that name in quotes"),
        ] {
            assert!(with(table).unwrap_err().contains(words), "{table}");
        }
    }

    #[test]
    fn a_copied_table_does_not_take_the_secret_of_a_running_client() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        ["s", "t", "u"].into_iter().for_each(|name| write(name, &name.repeat(32)));
        let web = "peers = ['a']\nsecret_file = 's'\n[agents.web]\nsecret_file = 't'\nallow = ['put=mail']\n";
        let billing =
            |file: &str| format!("[agents.billing]\nsecret_file = '{file}'\nallow = ['work=*']");
        let path = dir.path().join("cluster.toml");
        for earlier in [String::new(), billing("u")] {
            write("cluster.toml", &format!("{web}{earlier}"));
            let before = read_declaration(&path, &[]).unwrap().clients;
            write("cluster.toml", &format!("{web}{}", billing("t")));
            let after = read_declaration(&path, &before).unwrap();
            assert!(after.invalid_table.unwrap().contains("[agents.billing]: the members or"));
            assert_eq!(after.clients, before);
        }
        // A member that has lost its saved clients cannot tell the copy from the original.
        assert_eq!(read_declaration(&path, &[]).unwrap().clients, []);
    }

    #[test]
    fn an_invalid_table_of_the_same_name_does_not_undo_an_emptied_one() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        ["s", "t"].into_iter().for_each(|name| write(name, &name.repeat(32)));
        let start = "peers = ['a']\nsecret_file = 's'\n[operators.ro]\nsecret_file = 't'\n";
        let path = dir.path().join("cluster.toml");
        write("cluster.toml", &format!("{start}allow = ['inspect']"));
        let before = read_declaration(&path, &[]).unwrap().clients;
        assert_eq!(before.len(), 1);
        write("cluster.toml", &format!("{start}allow = []\n[agents.ro]\nallow = ['inspect']"));
        assert_eq!(read_declaration(&path, &before).unwrap().clients, []);
    }

    #[test]
    fn a_mistake_is_named_and_no_secret_is_shown() {
        let start = "peers = ['a']\nsecret_file = 's'\n";
        for (text, expected) in [
            ("peers = []\nsecret_file = 's'".to_owned(), "expected 1 to 9"),
            ("peers = ['a', 'a:11390']\nsecret_file = 's'".to_owned(), "listed twice"),
            ("peers = ['a b']\nsecret_file = 's'".to_owned(), "invalid peer \"a b\""),
            ("peers = ['a']\nsecret_file = 'short'".to_owned(), "at least 32"),
            (format!("{start}secret = 'hunter2'"), "line 3: unknown field `secret`"),
            (format!("{start}[agents.app]\nsecret_file = 't'"), "needs permissions"),
            (format!("{start}[operators.a]\nsecret_file = 't'\nallow = []"), "needs permissions"),
            (
                format!("{start}[agents.app]\nsecret_file = 't'\nallow = ['put=* ADMIN']"),
                "cannot have",
            ),
            (format!("{start}[agents.app]\nsecret_file = 's'\nallow = ['put=*']"), "same secret"),
            (
                format!("{start}[operators.'a b']\nsecret_file = 't'\nallow = ['admin']"),
                "invalid name",
            ),
            (format!("{start}[operators.a]\nsecret_file = 't'"), "needs permissions"),
            (format!("{start}[operators.a]\nalow = []"), "[operators.a]: unknown field"),
            (format!("{start}[agents.a]\n[agents.b]"), "; [agents.b]: missing"),
            (format!("{start}[tubes.mail]\nmax_failures = 'many'"), "[tubes.\"mail\"]"),
        ] {
            let error = declared(&text).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{text}: {error}");
        }
    }
}
