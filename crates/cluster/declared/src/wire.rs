//! One question and its answer on the member port, authenticated by a declared secret. They are not encrypted, because
//! the asker does not know the CA yet.
//!
//! | # | From | Bytes |
//! |---|---|---|
//! | 1 | asker | [`PROBE_BYTE`] |
//! | 2 | answerer | 32 random bytes |
//! | 3 | asker | length u32, MAC of `question`, message 2 and the rest; 32 random bytes, JSON |
//! | 4 | answerer | length u32, MAC of `answer`, the MAC of message 3 and the rest; JSON |
//!
//! A MAC is HMAC-SHA256, and lengths are big-endian. The answerer tries each secret that it knows, which tells it who
//! asks. If none fits, message 4 has the length 0. Nothing is parsed before its MAC is verified.

use std::io;
use std::time::Duration;

use hmac::Mac;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::declaration::DeclaredSecret;
use crate::report::{Answer, Introduction, Question};
use beanpole_system::endpoint::{Endpoint, Unreached};
use beanpole_system::net::Socket;
use beanpole_system::random;
use beanpole_tls::Stream;

/// The first byte of a connection with a question. No other message on the member port begins with it.
pub const PROBE_BYTE: u8 = b'%';

const NONCE_BYTES: usize = 32;
const MAC_BYTES: usize = 32;
const QUESTION_BYTES_MAX: usize = 1 << 10;
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// The time for an exchange, and the head start of each address of a name.
const TIME_LIMIT: Duration = Duration::from_secs(2);
const STAGGER: Duration = Duration::from_millis(250);

/// Asks the process at `endpoint`. The error is for people.
pub(crate) async fn ask(
    endpoint: &Endpoint,
    secret: &DeclaredSecret,
    question: &Question,
) -> Result<Answer, String> {
    let attempt = |socket| async move {
        match exchange(Socket::connect(socket).await?.into(), secret, question).await? {
            Answer::Report(report) if report.address != endpoint.name() => {
                Err(io::Error::other(format!("the peer there calls itself {}", report.address)))
            }
            answer => Ok(answer),
        }
    };
    endpoint.dial(STAGGER, TIME_LIMIT, attempt).await.map_err(|unreached| match unreached {
        Unreached::Unresolved(cause) => format!("cannot resolve the name: {cause}"),
        Unreached::Failed(errors) | Unreached::TimedOut(errors) => {
            match errors.into_iter().min_by_key(|it| it.kind() != io::ErrorKind::Other) {
                None => "timed out".to_owned(),
                Some(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    "it is starting, or does not run `beanpole member`".to_owned()
                }
                Some(error) => error.to_string(),
            }
        }
    })
}

/// Asks the member at `address` how the client with this secret can reach its cluster.
///
/// # Errors
///
/// A text for people.
pub async fn introduction(address: &str, secret: &DeclaredSecret) -> Result<Introduction, String> {
    let endpoint = Endpoint::shared(address);
    endpoint.looked_up().await;
    match ask(&endpoint, secret, &Question::Introduction).await? {
        Answer::Introduction(introduction) => Ok(introduction),
        other => Err(refusal(other)),
    }
}

/// Tells the member at `address` that the client with this secret knew another cluster there.
///
/// # Errors
///
/// It has not answered.
pub async fn report_replacement(address: &str, secret: &DeclaredSecret) -> Result<(), String> {
    ask(&Endpoint::shared(address), secret, &Question::Replaced).await.map(drop)
}

pub(crate) fn refusal(answer: Answer) -> String {
    match answer {
        Answer::Refused(reason) => reason,
        _ => "unexpected response".to_owned(),
    }
}

async fn exchange(
    mut stream: Stream,
    secret: &DeclaredSecret,
    question: &Question,
) -> io::Result<Answer> {
    stream.write_all(&[PROBE_BYTE]).await?;
    let (mut challenge, mut body) = ([0; NONCE_BYTES], vec![0; NONCE_BYTES]);
    stream.read_exact(&mut challenge).await?;
    random::fill(&mut body);
    serde_json::to_writer(&mut body, question)?;
    let message = seal(secret, b"question", &challenge, &body);
    write(&mut stream, &message).await?;
    let answer = read(&mut stream, ANSWER_BYTES_MAX).await?;
    let body = open(secret, b"answer", &message[..MAC_BYTES], &answer)
        .ok_or_else(|| io::Error::other("its declaration does not have this secret"))?;
    Ok(serde_json::from_slice(body)?)
}

/// Answers the question on a new connection. `answer` gets the position of the asker's secret in `secrets`.
pub(crate) async fn serve<F: Future<Output = Answer>>(
    mut stream: Stream,
    secrets: &[DeclaredSecret],
    answer: impl FnOnce(usize, Question) -> F,
) -> io::Result<()> {
    if stream.read_u8().await? != PROBE_BYTE {
        return Ok(());
    }
    let mut challenge = [0; NONCE_BYTES];
    random::fill(&mut challenge);
    stream.write_all(&challenge).await?;
    let message = read(&mut stream, QUESTION_BYTES_MAX).await?;
    let opened = |(asker, secret)| Some((asker, open(secret, b"question", &challenge, &message)?));
    let Some((asker, body)) = secrets.iter().enumerate().find_map(opened) else {
        return write(&mut stream, &[]).await;
    };
    let answer = match question_in(body) {
        Some(question) => answer(asker, question).await,
        None => Answer::Refused("it does not know this question: upgrade it".to_owned()),
    };
    let body = serde_json::to_vec(&answer)?;
    write(&mut stream, &seal(&secrets[asker], b"answer", &message[..MAC_BYTES], &body)).await
}

fn question_in(body: &[u8]) -> Option<Question> {
    serde_json::from_slice(body.get(NONCE_BYTES..)?).ok()
}

fn seal(secret: &DeclaredSecret, label: &[u8], context: &[u8], body: &[u8]) -> Vec<u8> {
    [&secret.mac(&[label, context, body]).finalize().into_bytes(), body].concat()
}

fn open<'a>(
    secret: &DeclaredSecret,
    label: &[u8],
    context: &[u8],
    message: &'a [u8],
) -> Option<&'a [u8]> {
    let (mac, body) = message.split_at_checked(MAC_BYTES)?;
    secret.mac(&[label, context, body]).verify_slice(mac).ok().map(|()| body)
}

async fn write(stream: &mut Stream, message: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(message.len() as u32).to_be_bytes(), message].concat()).await
}

async fn read(stream: &mut Stream, bytes_max: usize) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await? as usize;
    if length > bytes_max {
        return Err(io::Error::other("this is not the member port of beanpole"));
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message).await.map(|_| message)
}

/// Reads `bytes` as a message from a stranger, and as the body of one from a peer.
///
/// # Panics
///
/// If they pass for authentic, or a sealed message does not open.
pub fn decode_for_fuzzing(bytes: &[u8]) {
    let secret = DeclaredSecret::new(&"s".repeat(32)).expect("it is long enough");
    assert_eq!(open(&secret, b"question", &[], bytes), None);
    assert_eq!(open(&secret, b"answer", &[], &seal(&secret, b"answer", &[], bytes)), Some(bytes));
    drop((question_in(bytes), serde_json::from_slice::<Answer>(bytes)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_opens_only_unchanged_with_its_secret_direction_and_context() {
        let [own, other] = ["a", "b"].map(|it| DeclaredSecret::new(&it.repeat(32)).unwrap());
        let message = seal(&own, b"answer", b"context", b"body");
        assert_eq!(open(&own, b"answer", b"context", &message), Some(&b"body"[..]));
        assert_eq!(open(&other, b"answer", b"context", &message), None);
        assert_eq!(open(&own, b"question", b"context", &message), None);
        assert_eq!(open(&own, b"answer", b"another", &message), None);
        for at in 0..message.len() {
            let mut changed = message.clone();
            changed[at] ^= 1;
            assert_eq!(open(&own, b"answer", b"context", &changed), None);
            assert_eq!(open(&own, b"answer", b"context", &message[..at]), None);
        }
    }
}
