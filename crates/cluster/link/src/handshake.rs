//! Both sides of the handshake, over any byte stream. Its messages and the reasons for them are
//! described in the crate's documentation.
//!
//! The caller limits the time. Every message has a fixed length, so that a stranger cannot take up
//! memory.

use std::io;

use hmac::Mac;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

use super::encryption::Encrypt;
use super::error::{DialError, RejectReason, is_end};
use super::identity::{LocalIdentity, Purpose, Secret};
use beanpole_system::process::PerProcess;
use beanpole_tls::{Encryption, Failure, Tls};

/// The version of the handshake and of the frames. Other versions are refused.
pub const PROTOCOL_VERSION: u16 = 1;

/// The id of a process that belongs to no cluster yet.
const NO_MEMBER: u64 = 0;

const MAGIC: &[u8; 4] = b"bnpl";

/// The first byte of each connection from a member to another one.
pub const LINK_BYTE: u8 = MAGIC[0];
const NONCE_BYTES: usize = 32;
const PROOF_BYTES: usize = 32;
const GREETING_BYTES: usize = 8 + NONCE_BYTES;
const CLAIM_BYTES: usize = 33;
const ANSWER_BYTES: usize = 26;

/// The flag of a greeting whose nonce begins with [`PROCESS`].
const HAS_PROCESS: u8 = 2;

/// The random id of this process.
static PROCESS: PerProcess<u64> = PerProcess::new(beanpole_system::random::number);

const DIALLER_LABEL: &[u8] = b"beanpole link, dialler";
const ACCEPTOR_LABEL: &[u8] = b"beanpole link, acceptor";

/// Why a connection was rejected. Operators read these texts.
#[derive(Debug, thiserror::Error)]
pub(super) enum Rejection {
    #[error("the peer does not use the member protocol")]
    NotAMember,
    #[error(
        "member protocol mismatch: the peer uses version {theirs}, this member {PROTOCOL_VERSION}"
    )]
    Version { theirs: u16 },
    #[error("the peer has a different cluster secret")]
    BadProof,
    #[error("member {member} belongs to another cluster, {theirs:032x}")]
    WrongCluster { member: u64, theirs: u128 },
    #[error("member {member} expected member {asked} at this address")]
    WrongMember { member: u64, asked: u64 },
    #[error("member {member} expected member {asked} here, but this node has not joined a cluster")]
    NotAMemberYet { member: u64, asked: u64 },
    #[error("member {member} requested the unknown connection type {purpose}: upgrade this member")]
    UnknownPurpose { member: u64, purpose: u8 },
    #[error("the peer disconnected during the handshake")]
    Left,
    #[error("the handshake timed out")]
    TooSlow,
    #[error("too many concurrent handshakes: dropped the slowest")]
    Crowded,
    #[error("the connection failed: {0}")]
    Io(io::Error),
    #[error("{0}")]
    Tls(io::Error),
    #[error("it does not use TLS, and `tls_only` is set here")]
    InTheClear,
}

/// The accepting side: it checks the claims of diallers.
#[derive(Debug)]
pub(super) struct Acceptor {
    pub(super) secret: Secret,
    /// Cluster and id; `None` for a process that belongs to no cluster yet.
    pub(super) member: Option<(u128, u64)>,
    pub(super) encryption: Encryption,
}

/// A dialler that was accepted, with the cluster that it belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Admitted {
    pub(super) cluster: u128,
    pub(super) member: u64,
    pub(super) purpose: Purpose,
    pub(super) process: Option<u64>,
}

/// The dialler's side. `Ok` means that the other side is member `target` of our cluster. `tls` is what is
/// offered, with the address that was dialled. Returns the id of the other process.
pub(super) async fn introduce<S: Encrypt>(
    stream: &mut S,
    us: &LocalIdentity,
    target: u64,
    purpose: Purpose,
    tls: Option<(&Tls, &str)>,
) -> Result<Option<u64>, DialError> {
    let ours = greeting(tls.is_some(), true);
    stream.write_all(&ours).await?;
    let theirs = read_array::<GREETING_BYTES>(stream).await?;
    let version = version_of(&theirs).ok_or(DialError::NotAMember)?;
    if version != PROTOCOL_VERSION {
        return Err(DialError::Version { ours: PROTOCOL_VERSION, theirs: version });
    }
    match tls.filter(|_| offers_tls(&theirs)) {
        Some((tls, address)) => stream.dialled(tls, address).await?,
        None if us.encryption.is_required => return Err(DialError::InTheClear),
        None => {}
    }
    let wanted = Claim { purpose: purpose as u8, cluster: us.cluster, sender: us.member, target };
    let claim = wanted.encode();
    let proof = us.secret.proof_over(&[DIALLER_LABEL, &ours, &theirs, &claim]);
    stream.write_all(&[claim.as_slice(), &proof.finalize().into_bytes()].concat()).await?;

    let answer = read_array::<ANSWER_BYTES>(stream).await?;
    let their_proof = read_array::<PROOF_BYTES>(stream).await?;
    let (verdict, cluster, member) = decode_answer(&answer);
    if verdict == Verdict::BadProof as u16 {
        // This verdict has no proof: the other side does not know our secret.
        return Err(DialError::Rejected(RejectReason::BadProof));
    }
    let expected = us.secret.proof_over(&[ACCEPTOR_LABEL, &ours, &theirs, &claim, &answer]);
    // Compares in constant time, so that the time does not give away how much is right.
    expected.verify_slice(&their_proof).map_err(|_| DialError::BadProof)?;
    wanted.judge(verdict, cluster, member).map(|()| process_of(&theirs))
}

/// The acceptor's side. Tells a dialler that it rejects why, if that knows the secret.
pub(super) async fn admit<S: Encrypt>(
    stream: &mut S,
    acceptor: &Acceptor,
) -> Result<Admitted, Rejection> {
    let theirs = read_array::<GREETING_BYTES>(stream).await?;
    let version = version_of(&theirs).ok_or(Rejection::NotAMember)?;
    let tls = acceptor.encryption.offered();
    let ours = greeting(tls.is_some(), process_of(&theirs).is_some());
    stream.write_all(&ours).await?;
    if version != PROTOCOL_VERSION {
        return Err(Rejection::Version { theirs: version });
    }
    match tls.filter(|_| offers_tls(&theirs)) {
        Some(tls) => stream.accepted(tls).await?,
        None if acceptor.encryption.is_required => return Err(Rejection::InTheClear),
        None => {}
    }
    let claim = read_array::<CLAIM_BYTES>(stream).await?;
    let proof = read_array::<PROOF_BYTES>(stream).await?;
    let is_theirs = |secret: &Secret| {
        let expected = secret.proof_over(&[DIALLER_LABEL, &theirs, &ours, &claim]);
        expected.verify_slice(&proof).is_ok()
    };
    let secret = acceptor.secret.frozen();
    let secrets = [Some(secret.clone()), secret.old()];
    let Some(secret) = secrets.into_iter().flatten().find(is_theirs) else {
        let answer = encode_answer(Verdict::BadProof, 0, NO_MEMBER);
        stream.write_all(&[answer.as_slice(), &[0; PROOF_BYTES]].concat()).await?;
        return Err(Rejection::BadProof);
    };
    let outcome = acceptor.judge(Claim::decode(&claim), process_of(&theirs));
    let verdict = outcome.as_ref().map_or_else(Verdict::of, |_| Verdict::Welcome);
    let (cluster, member) = match (&outcome, acceptor.member) {
        (_, Some(member)) => member,
        (Ok(admitted), None) => (admitted.cluster, NO_MEMBER),
        (Err(_), None) => (0, NO_MEMBER),
    };
    let answer = encode_answer(verdict, cluster, member);
    let proof = secret.proof_over(&[ACCEPTOR_LABEL, &theirs, &ours, &claim, &answer]);
    stream.write_all(&[answer.as_slice(), &proof.finalize().into_bytes()].concat()).await?;
    outcome
}

impl Acceptor {
    fn judge(&self, claim: Claim, process: Option<u64>) -> Result<Admitted, Rejection> {
        let Claim { purpose, cluster, sender: member, target } = claim;
        let purpose =
            Purpose::from_byte(purpose).ok_or(Rejection::UnknownPurpose { member, purpose })?;
        let admitted = Admitted { cluster, member, purpose, process };
        match self.member {
            None if purpose == Purpose::Join && target == NO_MEMBER => Ok(admitted),
            None => Err(Rejection::NotAMemberYet { member, asked: target }),
            Some((ours, _)) if ours != cluster => {
                Err(Rejection::WrongCluster { member, theirs: cluster })
            }
            Some((_, us)) if us != target => Err(Rejection::WrongMember { member, asked: target }),
            Some(_) => Ok(admitted),
        }
    }
}

/// The acceptor's verdict, with its code in message 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Welcome = 0,
    BadProof = 1,
    WrongCluster = 2,
    WrongMember = 3,
    NotAMemberYet = 4,
    UnknownPurpose = 5,
}

impl Verdict {
    /// The verdict for a dialler that has proved the secret. The last arm is never used for one.
    fn of(rejection: &Rejection) -> Self {
        match rejection {
            Rejection::WrongCluster { .. } => Self::WrongCluster,
            Rejection::WrongMember { .. } => Self::WrongMember,
            Rejection::NotAMemberYet { .. } => Self::NotAMemberYet,
            Rejection::UnknownPurpose { .. } => Self::UnknownPurpose,
            _ => Self::BadProof,
        }
    }
}

/// Message 3 without its proof: who the dialler claims to be, and which member it wants.
#[derive(Clone, Copy, Debug)]
struct Claim {
    purpose: u8,
    cluster: u128,
    sender: u64,
    target: u64,
}

impl Claim {
    fn encode(&self) -> [u8; CLAIM_BYTES] {
        let mut bytes = [0; CLAIM_BYTES];
        bytes[0] = self.purpose;
        bytes[1..17].copy_from_slice(&self.cluster.to_le_bytes());
        bytes[17..25].copy_from_slice(&self.sender.to_le_bytes());
        bytes[25..].copy_from_slice(&self.target.to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8; CLAIM_BYTES]) -> Self {
        Self {
            purpose: bytes[0],
            cluster: u128::from_le_bytes(part(bytes, 1)),
            sender: u64::from_le_bytes(part(bytes, 17)),
            target: u64::from_le_bytes(part(bytes, 25)),
        }
    }

    /// The outcome for the dialler, given the acceptor's verified answer.
    fn judge(&self, verdict: u16, cluster: u128, member: u64) -> Result<(), DialError> {
        let is_right = cluster == self.cluster && member == self.target;
        match verdict {
            v if v == Verdict::WrongCluster as u16 => {
                Err(DialError::WrongCluster { ours: self.cluster, theirs: cluster })
            }
            v if v == Verdict::NotAMemberYet as u16 => {
                Err(DialError::Rejected(RejectReason::NotAMemberYet))
            }
            v if v == Verdict::UnknownPurpose as u16 => {
                Err(DialError::Rejected(RejectReason::UnknownPurpose))
            }
            v if v == Verdict::Welcome as u16 && is_right => Ok(()),
            _ => Err(DialError::WrongMember { asked: self.target, found: member }),
        }
    }
}

fn greeting(offers_tls: bool, has_process: bool) -> [u8; GREETING_BYTES] {
    let mut bytes = [0; GREETING_BYTES];
    bytes[..4].copy_from_slice(MAGIC);
    bytes[4..6].copy_from_slice(&PROTOCOL_VERSION.to_le_bytes());
    bytes[6] = u8::from(offers_tls);
    beanpole_system::random::fill(&mut bytes[8..]);
    if has_process {
        bytes[6] |= HAS_PROCESS;
        bytes[8..16].copy_from_slice(&PROCESS.get().to_le_bytes());
    }
    bytes
}

/// `None` if it is no greeting of a member.
fn version_of(greeting: &[u8; GREETING_BYTES]) -> Option<u16> {
    let has_magic = greeting.starts_with(MAGIC);
    has_magic.then(|| u16::from_le_bytes(part(greeting, 4)))
}

fn offers_tls(greeting: &[u8; GREETING_BYTES]) -> bool {
    greeting[6] & 1 == 1
}

fn process_of(greeting: &[u8; GREETING_BYTES]) -> Option<u64> {
    (greeting[6] & HAS_PROCESS != 0).then(|| u64::from_le_bytes(part(greeting, 8)))
}

fn encode_answer(verdict: Verdict, cluster: u128, member: u64) -> [u8; ANSWER_BYTES] {
    let mut bytes = [0; ANSWER_BYTES];
    bytes[..2].copy_from_slice(&(verdict as u16).to_le_bytes());
    bytes[2..18].copy_from_slice(&cluster.to_le_bytes());
    bytes[18..].copy_from_slice(&member.to_le_bytes());
    bytes
}

fn decode_answer(bytes: &[u8; ANSWER_BYTES]) -> (u16, u128, u64) {
    let cluster = u128::from_le_bytes(part(bytes, 2));
    (u16::from_le_bytes(part(bytes, 0)), cluster, u64::from_le_bytes(part(bytes, 18)))
}

/// The `N` bytes at offset `at`.
fn part<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    std::array::from_fn(|place| bytes[at + place])
}

async fn read_array<const N: usize>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

impl From<io::Error> for Rejection {
    fn from(error: io::Error) -> Self {
        match error {
            _ if Failure::is_cause_of(&error) => Self::Tls(error),
            _ if is_end(&error) => Self::Left,
            _ => Self::Io(error),
        }
    }
}
