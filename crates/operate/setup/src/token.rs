//! The join token: `beanpole-ROLE-CA-ID-SECRET@HOST:PORT,..`.

use std::fmt;
use std::io::Read;
use std::path::Path;

use sha2::{Digest, Sha256};

use super::error::SetupError;
use super::files::find_text;
use super::hidden_arguments::revealed;
use super::member_list;
use beanpole_protocol::Credentials;
use beanpole_protocol::admin::{AccessReply, AccessRequest, Invitation, Reply, Request};
use beanpole_system::random;
use beanpole_system::text::{decode, hex};
use beanpole_tls::RecoveryKey;

const PREFIX: &str = "beanpole-";

/// Begins the name of an invitation.
const NAME_PREFIX: &str = "join-";

/// The most that is read from standard input, bytes.
const INPUT_BYTES_MAX: u64 = 16 << 10;

/// The hexadecimal digits of the CA's hash, the invitation's id and the secret.
const DIGITS: [usize; 3] = [64, 8, 32];

/// What a host becomes with a join token. The cluster decides by the invitation; the word only lets a wrong command
/// fail early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A member of the cluster.
    Member,
    /// An agent.
    Agent,
    /// An operator.
    Admin,
    /// A host that only reads metrics.
    Monitor,
}

impl Role {
    const ALL: [Self; 4] = [Self::Member, Self::Agent, Self::Admin, Self::Monitor];

    /// The command that takes a token of this role.
    pub fn command(self) -> &'static str {
        match self {
            Self::Member => "beanpole join",
            Self::Agent => "beanpole agent --join",
            Self::Admin => "beanpole login",
            Self::Monitor => "beanpole monitor --join",
        }
    }

    fn word(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Agent => "agent",
            Self::Admin => "admin",
            Self::Monitor => "monitor",
        }
    }
}

/// Random hexadecimal digits, which debug output does not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub(crate) String);

impl Secret {
    /// A new secret of this many bytes.
    pub fn random(bytes: usize) -> Self {
        let mut bytes = vec![0; bytes];
        random::fill(&mut bytes);
        Self(hex(&bytes))
    }

    /// Its digits.
    pub fn text(&self) -> &str {
        &self.0
    }

    /// Its hash, as the cluster and a tokens file store it.
    pub fn hash(&self) -> String {
        format!("sha256:{}", hex(&Sha256::digest(&self.0)))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a secret")
    }
}

/// An invitation that the cluster has not stored yet.
#[derive(Clone, Debug)]
pub struct NewInvitation {
    role: Role,
    id: String,
    secret: Secret,
    invitation: Invitation,
    /// For a fleet, after how many seconds without a use the token of a host expires.
    idle_seconds: Option<u32>,
}

impl NewInvitation {
    /// An invitation for `uses` hosts within `seconds`. `client` is the name and the permissions of their tokens.
    pub fn new(role: Role, client: Option<(String, Vec<String>)>, seconds: u32, uses: u32) -> Self {
        let (id, secret) = (Secret::random(DIGITS[1] / 2).0, Secret::random(DIGITS[2] / 2));
        let (client, allow) = client.unzip();
        let (name, hash, allow) = (name_of(&id), secret.hash(), allow.unwrap_or_default());
        let (issuer, is_renewable) = (None, false);
        let invitation =
            Invitation { name, hash, client, allow, seconds, uses, issuer, is_renewable };
        Self { role, id, secret, invitation, idle_seconds: None }
    }

    /// Makes it the invitation of a fleet, or the renewal of that. Any number of hosts can use it, and the token of
    /// each expires when it has not been used for `idle_seconds`.
    #[must_use]
    pub fn for_fleet(self, idle_seconds: u32) -> Self {
        Self { idle_seconds: Some(idle_seconds), ..self }
    }

    /// The same, except that it renews an open invitation that was made in this way, instead of adding one.
    pub(crate) fn renewable(&self) -> Self {
        let mut renewable = self.clone();
        renewable.invitation.is_renewable = true;
        renewable
    }

    /// The request that stores it. It can be repeated.
    pub fn request(&self) -> Request {
        let invitation = self.invitation.clone();
        Request::Access(match self.idle_seconds {
            Some(idle_seconds) => AccessRequest::InviteFleet { invitation, idle_seconds },
            None => AccessRequest::Invite(invitation),
        })
    }

    /// The join token, from the reply to [`Self::request`].
    ///
    /// # Errors
    ///
    /// The reply is a refusal.
    pub fn token(&self, reply: Reply) -> Result<JoinToken, SetupError> {
        let (id, secret, ca, addresses) = match reply {
            Reply::Access(AccessReply::Invited { ca, addresses }) => {
                (self.id.clone(), self.secret.clone(), ca, addresses)
            }
            Reply::Access(AccessReply::Renewable { name, secret, ca, addresses }) => {
                (name.trim_start_matches(NAME_PREFIX).to_owned(), Secret(secret.0), ca, addresses)
            }
            reply => return Err(SetupError::of_reply(reply)),
        };
        Ok(JoinToken { role: self.role, ca, id, secret, addresses })
    }
}

/// The text of an argument that is a secret itself, names a file with it, or is `-` for standard input.
fn read_argument(argument: &str, is_literal: bool) -> Option<String> {
    if let Some(typed) = revealed(argument) {
        return Some(typed);
    }
    match argument {
        "-" => {
            let mut bytes = Vec::new();
            let read = std::io::stdin().take(INPUT_BYTES_MAX).read_to_end(&mut bytes);
            read.ok().and_then(|_| decode(&bytes).ok())
        }
        _ if is_literal => Some(argument.to_owned()),
        path => find_text(Path::new(path)).ok().flatten(),
    }
}

/// A file may have all that a command has printed, also as JSON, or the assignment of a variable.
fn words(text: Option<&str>) -> impl Iterator<Item = &str> {
    text.unwrap_or_default().split(|it: char| it.is_whitespace() || "\"'=".contains(it))
}

/// Reads a recovery key from an argument: the key itself, a file with it, or `-` for standard input.
///
/// # Errors
///
/// It is no such key. The message never repeats the argument.
pub fn read_recovery_key(argument: &str) -> Result<RecoveryKey, SetupError> {
    let is_literal =
        words(Some(argument)).any(RecoveryKey::is_meant_by) && !Path::new(argument).is_file();
    let invalid = "invalid recovery key: expected the whole key that `cluster recovery-key` has printed, a \
                   readable file that contains it, or - for standard input";
    let text = read_argument(argument, is_literal);
    words(text.as_deref())
        .find_map(RecoveryKey::parse)
        .ok_or_else(|| SetupError::Invalid(invalid.to_owned()))
}

fn name_of(id: &str) -> String {
    format!("{NAME_PREFIX}{id}")
}

/// Everything that a host needs to find a cluster, to verify it, and to prove that it is invited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinToken {
    role: Role,
    /// The hash of the CA certificate.
    pub(crate) ca: String,
    id: String,
    secret: Secret,
    pub(crate) addresses: Vec<String>,
}

impl JoinToken {
    /// Connects to these member addresses instead of those in the token, unless there are none.
    #[must_use]
    pub fn through(self, addresses: &[String]) -> Self {
        if addresses.is_empty() { self } else { Self { addresses: addresses.to_vec(), ..self } }
    }

    /// Reads a token for `role` from an argument: the token itself, a file with it, or `-` for standard input.
    ///
    /// # Errors
    ///
    /// It is no such token. The message never repeats the argument, which may be a damaged secret.
    pub fn read(argument: &str, role: Role) -> Result<Self, SetupError> {
        let text = read_argument(argument, argument.contains(PREFIX) && argument.contains('@'));
        let invalid = "invalid join token: expected the whole token that `beanpole cluster invite` has printed, \
                       a readable file that contains it, or - for standard input";
        let token = words(text.as_deref()).find_map(Self::parse);
        match token.ok_or_else(|| SetupError::Invalid(invalid.to_owned()))? {
            token if token.role == role => Ok(token),
            Self { role, .. } => Err(SetupError::Invalid(format!(
                "this join token has the role {}: use it with `{}`",
                role.word(),
                role.command()
            ))),
        }
    }

    fn parse(word: &str) -> Option<Self> {
        let (front, addresses) = word.strip_prefix(PREFIX)?.split_once('@')?;
        let [role, ca, id, secret] = front.split('-').collect::<Vec<_>>().try_into().ok()?;
        let role = Role::ALL.into_iter().find(|it| it.word() == role)?;
        let is_hex = |(text, digits): (&str, usize)| {
            text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit())
        };
        let is_valid = [ca, id, secret].into_iter().zip(DIGITS).all(is_hex)
            && addresses.split(',').all(|it| member_list::split(it).is_some());
        is_valid.then(|| Self {
            role,
            ca: ca.to_owned(),
            id: id.to_owned(),
            secret: Secret(secret.to_owned()),
            addresses: addresses.split(',').map(str::to_owned).collect(),
        })
    }

    /// The name of its invitation, by which it can be revoked.
    pub fn name(&self) -> String {
        name_of(&self.id)
    }

    /// Whether it is for an agent or a monitor, which join unattended.
    pub(crate) fn is_for_service(&self) -> bool {
        matches!(self.role, Role::Agent | Role::Monitor)
    }

    /// What a host becomes with it.
    pub fn role(&self) -> Role {
        self.role
    }

    /// The token as text, with its secret.
    pub fn reveal(&self) -> String {
        let Self { role, ca, id, secret, addresses } = self;
        format!("{PREFIX}{}-{ca}-{id}-{}@{}", role.word(), secret.0, addresses.join(","))
    }

    pub(crate) fn credentials(&self) -> Credentials {
        let line = format!("{} {}", self.name(), self.secret.0);
        Credentials::new(line.as_bytes()).expect("both are short and hexadecimal")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> JoinToken {
        let addresses = vec!["queue-1:11390".to_owned(), "[::1]:11390".to_owned()];
        let reply = Reply::Access(AccessReply::Invited { ca: "0".repeat(64), addresses });
        NewInvitation::new(Role::Agent, None, 60, 1).token(reply).unwrap()
    }

    #[test]
    fn a_token_is_read_from_an_argument_and_from_files_as_people_save_them() {
        let (token, dir) = (token(), tempfile::tempdir().unwrap());
        let (text, path) = (token.reveal(), dir.path().join("token"));
        assert_eq!(JoinToken::read(&text, Role::Agent).unwrap(), token);
        for saved in [format!("\u{feff}{text}\r\n"), format!("  beanpole agent --join '{text}'\n")]
        {
            std::fs::write(&path, saved).unwrap();
            assert_eq!(JoinToken::read(path.to_str().unwrap(), Role::Agent).unwrap(), token);
        }
    }

    #[test]
    fn errors_and_debug_output_do_not_show_the_secret() {
        let token = token();
        let text = token.reveal();
        for wrong in [&text[1..], &text[..text.find('@').unwrap()], &text.replace("-0", "-"), &text]
        {
            let error = JoinToken::read(wrong, Role::Member).unwrap_err().to_string();
            assert!(!error.contains(token.secret.text()), "{error}");
        }
        assert!(!format!("{token:?}").contains(token.secret.text()));
    }
}
