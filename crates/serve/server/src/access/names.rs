//! The names of clients, the hashes of their tokens, and their rights: from a file, from a declaration, and from
//! the replicated state.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tokio::sync::watch;

use super::grant::Access;
use super::rights::{PLAIN_WORDS, Right, Rights};
use beanpole_protocol::{Credentials, TubeName};
use beanpole_queue::{Credential, CredentialBook, Level};
use beanpole_system::disk::read_small_file;
use beanpole_system::shell;
use beanpole_system::text::{decode, hex, unhex};
use beanpole_tls::{Holder, Stream};

/// The largest file, bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Who has not said a name.
pub(crate) const ANONYMOUS: &str = "anonymous";

/// Stands for the hash of a name that is proved by the Unix socket.
const UNIX: &str = "unix";

/// What begins the hash of a token.
const HASH: &str = "sha256:";

/// The file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}{}: {why}", path.display(), if *line > 0 { format!(", line {line}") } else { String::new() })]
pub struct NamesError {
    /// The file.
    pub path: PathBuf,
    /// The line, from 1; 0 if it is about the whole file.
    pub line: usize,
    /// What is wrong.
    pub why: String,
}

/// The names in a file, which can be read again.
#[derive(Debug)]
pub struct Names {
    path: PathBuf,
    entries: RwLock<BTreeMap<String, Entry>>,
    /// The clients in the member's declaration. Their names hide the same ones elsewhere.
    declared: RwLock<BTreeMap<String, Entry>>,
    /// The tokens in `book`.
    replicated: RwLock<BTreeMap<String, Entry>>,
    /// The tokens and invitations as of the end of the member's log; `None` until it has been read.
    book: watch::Sender<Option<Arc<CredentialBook>>>,
    /// The member issues client certificates for tokens.
    is_issuing: AtomicBool,
    has_reload_failed: AtomicBool,
}

/// Why a client certificate from a trusted CA is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateRefusal {
    /// The token that it was issued for no longer exists.
    #[error("the token of this client certificate was revoked or has expired")]
    Revoked,
    /// It may have been revoked.
    #[error("this member has not read its tokens yet: try again in a moment")]
    Unknown,
}

#[derive(Clone, Debug)]
struct Entry {
    proof: Proof,
    access: Arc<Access>,
}

/// What proves a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    /// Nothing: it is [`ANONYMOUS`].
    Nothing,
    /// A connection to the Unix socket.
    Socket,
    /// A token with this hash.
    Token([u8; 32]),
}

impl Names {
    /// Reads the file.
    ///
    /// # Errors
    ///
    /// [`NamesError`].
    pub fn open(path: &Path) -> Result<Self, NamesError> {
        let names = Self {
            path: path.to_owned(),
            entries: RwLock::default(),
            declared: RwLock::default(),
            replicated: RwLock::default(),
            book: watch::Sender::new(None),
            is_issuing: AtomicBool::new(false),
            has_reload_failed: AtomicBool::new(false),
        };
        names.reload()?;
        Ok(names)
    }

    /// Reads the file again. Returns whether anything has changed. Who loses a right, or whose token is not in the
    /// file any more, is told to open connections by [`Access::losses`].
    ///
    /// # Errors
    ///
    /// [`NamesError`]: what was read before stays in force.
    pub fn reload(&self) -> Result<bool, NamesError> {
        let read = read(&self.path);
        self.has_reload_failed.store(read.is_err(), Ordering::Relaxed);
        Ok(update(&mut self.entries.write(), read?))
    }

    pub(crate) fn has_reload_failed(&self) -> bool {
        self.has_reload_failed.load(Ordering::Relaxed)
    }

    /// Forgets the tokens of the cluster until [`Self::follow`] is called: a server starts.
    pub(crate) fn restart(&self, is_issuing: bool) {
        self.is_issuing.store(is_issuing, Ordering::Relaxed);
        self.book.send_replace(None);
        update(&mut self.replicated.write(), BTreeMap::new());
    }

    /// The tokens and invitations in force; `None` while they are unknown.
    pub(crate) fn book(&self) -> Option<Arc<CredentialBook>> {
        self.book.borrow().clone()
    }

    /// Completes when [`Self::book`] is known.
    pub(crate) async fn known(&self) {
        drop(self.book.subscribe().wait_for(Option::is_some).await);
    }

    /// Adopts the tokens in the member's log.
    pub(crate) fn follow(&self, book: &Arc<CredentialBook>) {
        let tokens = book.entries.iter().filter(|(_, it)| !it.is_invitation());
        let entry = |(name, token): (&String, &Credential)| {
            let rights = Rights::read(token.allow.split_whitespace()).unwrap_or_default();
            (name.clone(), (Proof::Token(token.hash), rights))
        };
        update(&mut self.replicated.write(), tokens.map(entry).collect());
        self.book.send_replace(Some(Arc::clone(book)));
    }

    /// Replaces the declared clients. Each has a name, the hash of its token, and its permissions.
    pub(crate) fn declare(&self, clients: impl Iterator<Item = (String, [u8; 32], Rights)>) {
        let entries = clients.map(|(name, hash, rights)| (name, (Proof::Token(hash), rights)));
        update(&mut self.declared.write(), entries.collect());
    }

    pub(crate) fn declared_hash(&self, name: &str) -> Option<[u8; 32]> {
        match self.declared.read().get(name)?.proof {
            Proof::Token(hash) => Some(hash),
            Proof::Nothing | Proof::Socket => None,
        }
    }

    /// Whether the file or the declaration has this name.
    pub(crate) fn is_in_file(&self, name: &str) -> bool {
        self.entries.read().contains_key(name) || self.declared.read().contains_key(name)
    }

    /// What is recorded as the issuer for an administrator of the file or the declaration. No request revokes those, so
    /// it has the start of the token's hash, and a later token of the same name does not revive its invitations.
    pub(crate) fn issuer_in_file(&self, name: &str) -> Option<String> {
        let entry =
            [&self.declared, &self.entries].into_iter().find_map(|it| it.read().get(name).cloned());
        match entry.filter(|it| it.access.is_admin())?.proof {
            Proof::Token(hash) => Some(format!("{name} ({})", hex(&hash[..4]))),
            Proof::Nothing | Proof::Socket => None,
        }
    }

    /// Whether an application may work on a tube. Administrators are none. Nor is anybody without a token where the
    /// member issues certificates, because its port without TLS is then meant for commands on its own host.
    pub(crate) fn has_worker_for(&self, tube: &TubeName) -> bool {
        let needs_token = self.is_issuing.load(Ordering::Relaxed);
        let is_worker = |Entry { proof, access }: &Entry| {
            (!needs_token || matches!(proof, Proof::Token(_)))
                && !access.is_admin()
                && access.allows(&[Right::Work], tube)
        };
        [&self.declared, &self.entries, &self.replicated]
            .iter()
            .any(|it| it.read().values().any(is_worker))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// What somebody may do who has not said a name.
    pub fn of_stranger(&self, is_at_socket: bool) -> Arc<Access> {
        let entries = self.entries.read();
        let of_socket = entries.values().find(|entry| entry.proof == Proof::Socket);
        let of_all = entries.get(ANONYMOUS).expect("it is always there");
        Arc::clone(&of_socket.filter(|_| is_at_socket).unwrap_or(of_all).access)
    }

    /// What the owner of a token may do; `None` if the token is wrong.
    pub fn of_token(&self, credentials: &Credentials) -> Option<Arc<Access>> {
        let hash = hash(credentials.token());
        let sources: &[_] = match self.declared_hash(credentials.name()) {
            Some(_) => &[&self.declared],
            None => &[&self.entries, &self.replicated],
        };
        sources.iter().find_map(|entries| {
            let entries = entries.read();
            let found = entries.get(credentials.name());
            let Some(Entry { proof: Proof::Token(right), access }) = found else { return None };
            bool::from(hash.ct_eq(right)).then(|| {
                access.was_used.store(true, Ordering::Relaxed);
                Arc::clone(access)
            })
        })
    }

    /// The token that the peer's certificate was issued for; `None` if it has no such certificate. Every port must
    /// ask this, because the certificate is valid only as long as that token.
    ///
    /// # Errors
    ///
    /// [`CertificateRefusal`].
    pub fn of_certificate(
        &self,
        stream: &Stream,
    ) -> Result<Option<Arc<Access>>, CertificateRefusal> {
        stream.holder().map_or(Ok(None), |holder| self.of_holder(&holder))
    }

    /// Like [`Self::of_certificate`].
    pub(crate) fn of_holder(
        &self,
        holder: &Holder,
    ) -> Result<Option<Arc<Access>>, CertificateRefusal> {
        if !holder.is_marked() && !self.is_issuing.load(Ordering::Relaxed) {
            return Ok(None);
        }
        if let Some(Entry { proof: Proof::Token(hash), access }) =
            self.declared.read().get(holder.name())
        {
            let is_its_token = holder.has_token(hash) == Some(true);
            return is_its_token
                .then(|| Some(Arc::clone(access)))
                .ok_or(CertificateRefusal::Revoked);
        }
        let book = self.book().ok_or(CertificateRefusal::Unknown)?;
        // Without a mark it is from 0.3.0, and so older than any token of a later level.
        let is_its_token = |token: &&Credential| {
            holder.has_token(&token.hash).unwrap_or(token.level() == Level::CREDENTIALS)
        };
        let token = book.entries.get(holder.name()).filter(is_its_token);
        let replicated = self.replicated.read();
        let entry = token.and(replicated.get(holder.name())).ok_or(CertificateRefusal::Revoked)?;
        entry.access.was_used.store(true, Ordering::Relaxed);
        Ok(Some(Arc::clone(&entry.access)))
    }

    /// Whether a token of the cluster has an open connection here, or has authenticated since the last call.
    pub(crate) fn take_use(&self, name: &str) -> bool {
        self.replicated.read().get(name).is_some_and(|Entry { access, .. }| {
            access.was_used.swap(false, Ordering::Relaxed) || access.losses.receiver_count() > 0
        })
    }

    /// Up to `count` tokens whose names follow `after`.
    pub(crate) fn tokens_after(&self, after: &str, count: usize) -> Vec<Arc<Access>> {
        let mut all = BTreeMap::new();
        for entries in [&self.replicated, &self.entries, &self.declared].map(RwLock::read) {
            let tokens = entries
                .iter()
                .filter(|(name, it)| name.as_str() > after && matches!(it.proof, Proof::Token(_)));
            all.extend(tokens.take(count).map(|(name, it)| (name.clone(), Arc::clone(&it.access))));
        }
        all.into_values().take(count).collect()
    }

    /// How many commands were refused, by name.
    pub fn refused(&self) -> Vec<(String, u64)> {
        let mut refused = BTreeMap::<String, u64>::new();
        let sources = [&self.entries, &self.declared, &self.replicated].map(RwLock::read);
        for (name, entry) in sources.iter().flat_map(|entries| entries.iter()) {
            *refused.entry(name.clone()).or_default() +=
                entry.access.refused.load(Ordering::Relaxed);
        }
        refused.into_iter().collect()
    }
}

/// Replaces `entries`, and returns whether any has changed. Open connections keep the [`Access`] of an unchanged token.
fn update(
    entries: &mut BTreeMap<String, Entry>,
    mut read: BTreeMap<String, (Proof, Rights)>,
) -> bool {
    let mut has_changed = false;
    entries.retain(|name, entry| {
        let is_same = read.get(name).is_some_and(|(proof, _)| *proof == entry.proof);
        let rights = if is_same { read.remove(name).map(|(_, rights)| rights) } else { None };
        has_changed |= entry.access.change(rights.unwrap_or_default());
        if !is_same {
            entry.access.revoke();
        }
        is_same
    });
    for (name, (proof, rights)) in read {
        has_changed = true;
        let access = Access::new(&name, rights);
        entries.insert(name, Entry { proof, access });
    }
    has_changed
}

/// The hash of a token as it is in the file.
pub fn shown_hash(token: &str) -> String {
    format!("{HASH}{}", hex(&hash(token)))
}

pub(crate) fn hash(token: &str) -> [u8; 32] {
    Sha256::digest(token).into()
}

fn read(path: &Path) -> Result<BTreeMap<String, (Proof, Rights)>, NamesError> {
    let failed = |line, why| NamesError { path: path.to_owned(), line, why };
    let file =
        read_small_file(path, FILE_BYTES_MAX).map_err(|error| failed(0, error.to_string()))?;
    let text = decode(&file.bytes).map_err(|_| failed(0, "not valid UTF-8".to_owned()))?;
    let mut entries = BTreeMap::new();
    for (at, line) in text.lines().flat_map(|line| line.split('\r')).enumerate() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if line.is_empty() {
            continue;
        }
        let (name, entry) = entry(line).map_err(|why| failed(at + 1, why))?;
        if entry.0 == Proof::Socket && entries.values().any(|(proof, _)| *proof == Proof::Socket) {
            return Err(failed(
                at + 1,
                "the Unix socket is already assigned to another name".to_owned(),
            ));
        }
        if entries.insert(name.clone(), entry).is_some() {
            return Err(failed(at + 1, format!("duplicate name {name}")));
        }
    }
    entries.entry(ANONYMOUS.to_owned()).or_insert((Proof::Nothing, Rights::default()));
    Ok(entries)
}

/// Reads `NAME: HASH RIGHT=PATTERN,.. ..`.
fn entry(line: &str) -> Result<(String, (Proof, Rights)), String> {
    let (name, rest) =
        line.split_once(':').ok_or("invalid line: expected `NAME: HASH PERMISSION=TUBE,..`")?;
    let name = name.trim();
    Credentials::new(format!("{name} x").as_bytes())
        .map_err(|_| format!("invalid name `{name}`: expected letters, digits and -+/;.$_()"))?;
    let mut words = rest.split_whitespace().peekable();
    let fix = || {
        format!(
            "replace the line with the one from `beanpole token new {} --offline --allow ..`",
            shell::word(name)
        )
    };
    let proof = match words.next_if(|word| !word.contains('=') && !PLAIN_WORDS.contains(word)) {
        None if name == ANONYMOUS => Proof::Nothing,
        Some(_) if name == ANONYMOUS => return Err(format!("{ANONYMOUS} cannot have a token")),
        Some(UNIX) => Proof::Socket,
        Some(word) => Proof::Token(hash_of(word).ok_or_else(|| {
            // The word is not shown: it may be the token itself.
            format!("invalid token hash: {}", fix())
        })?),
        None => {
            return Err(format!("{name} has no token hash: {}", fix()));
        }
    };
    let rights = Rights::read(words).map_err(|error| error.to_string())?;
    if let Some(word) = rights.plain_word().filter(|_| !matches!(proof, Proof::Token(_))) {
        return Err(format!("the permission {word} needs a token"));
    }
    Ok((name.to_owned(), (proof, rights)))
}

pub(crate) fn hash_of(word: &str) -> Option<[u8; 32]> {
    unhex(word.strip_prefix(HASH)?)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Result<Names, String> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("tokens");
        std::fs::write(&path, text).expect("it can be written");
        Names::open(&path).map_err(|error| error.to_string())
    }

    #[test]
    fn a_token_opens_what_its_line_says() {
        let text = format!(
            "\u{feff}# who may do what\r\nbilling: {} PUT=mail.*,a work=billing\r\nlocal: unix look=*\r\n",
            shown_hash("3f9a")
        );
        let names = names(&text).expect("a good file");
        let of =
            |text: &str| names.of_token(&Credentials::new(text.as_bytes()).expect("two words"));
        let billing = of("billing 3f9a").expect("its token");
        let tube = |name: &str| TubeName::new(name.as_bytes()).expect("a name");
        assert!(billing.allows(&[Right::Put], &tube("mail.eu")));
        assert!(!billing.allows(&[Right::Work], &tube("mail.eu")));
        for wrong in ["billing 3f9b", "local 3f9a", "anonymous 3f9a", "nobody 3f9a"] {
            assert!(of(wrong).is_none(), "{wrong}");
        }
        assert!(names.of_stranger(true).has(&[Right::Look]));
        assert!(!names.of_stranger(false).has(&[Right::Look]));
    }

    #[test]
    fn a_bad_line_is_named() {
        let hash = shown_hash("x");
        for (text, words) in [
            ("a".to_owned(), "line 1: invalid line: expected `NAME: HASH"),
            ("\na: put=*".to_owned(), "line 2: a has no token hash"),
            ("a: sha256:00 put=*".to_owned(), "line 1: invalid token hash"),
            (format!("a: {hash} read=*"), "invalid permission `read=*`"),
            (format!("a: {hash} put"), "invalid permission `put`"),
            (format!("a: {hash} put=a b"), "invalid permission `b`"),
            (format!("a: {hash} put=\u{e9}"), "invalid tube pattern"),
            (format!("a: {hash}\na: {hash}"), "line 2: duplicate name a"),
            (format!("anonymous: {hash}"), "anonymous cannot have a token"),
            ("a: unix\nb: unix".to_owned(), "the Unix socket is already assigned"),
            ("a b: unix".to_owned(), "invalid name `a b`"),
        ] {
            let error = names(&text).expect_err(&text);
            assert!(error.contains(words), "{text}: {error}");
        }
    }

    #[test]
    fn who_is_taken_out_of_the_file_has_no_rights_any_more() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("tokens");
        let write = |text: &str| std::fs::write(&path, text).expect("it can be written");
        let line = |token, rights: &str| format!("a: {} {rights}\n", shown_hash(token));
        write(&line("1", "put=*"));
        let names = Names::open(&path).expect("a good file");
        let first =
            names.of_token(&Credentials::new(b"a 1").expect("two words")).expect("its token");
        assert!(!names.reload().expect("a good file"), "nothing has changed");
        write(&line("1", "put=* work=*"));
        assert!(names.reload().expect("a good file"));
        assert!(first.has(&[Right::Work]));
        let losses = first.losses();
        write("a: oops");
        assert!(names.reload().is_err());
        assert!(first.has(&[Right::Work]));
        write(&line("2", "put=*"));
        assert!(names.reload().expect("a good file"));
        assert!(!first.has(&[Right::Put]), "the token was replaced");
        assert!(losses.has_changed().expect("it is there"));
    }
}
