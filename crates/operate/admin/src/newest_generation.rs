//! Finds the newest generation of a cluster, by a TLS handshake with all of its known addresses.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::ask::AskError;
use super::race::{GRACE, HEAD_START, gather};
use super::remote::dial;
use beanpole_tls::{Stream, Tls};

/// The member addresses that answer with the highest generation, the fastest first. Afterwards, `tls` refuses lower
/// ones. The first answer is not enough, because the members of an older generation can have a quorum of their own.
///
/// # Errors
///
/// None answers with a generation that `tls` accepts.
pub async fn survey(addresses: &[String], tls: &Arc<Tls>) -> Result<Vec<String>, AskError> {
    survey_within(addresses, tls, GRACE).await
}

/// Like [`survey`], for routine use: it hardly waits for a minority of the addresses.
///
/// # Errors
///
/// As [`survey`].
pub async fn survey_briefly(addresses: &[String], tls: &Arc<Tls>) -> Result<Vec<String>, AskError> {
    survey_within(addresses, tls, HEAD_START).await
}

async fn survey_within(
    addresses: &[String],
    tls: &Arc<Tls>,
    after_majority: Duration,
) -> Result<Vec<String>, AskError> {
    let probes = addresses.iter().map(|it| probe(it.clone(), Arc::clone(tls))).collect();
    let (found, errors) = gather(probes, after_majority).await;
    if found.is_empty() {
        return Err(AskError::nobody(addresses, errors.iter().map(ToString::to_string).collect()));
    }
    let highest = found.iter().map(|(_, generation)| *generation).max();
    Ok(found.into_iter().filter(|(_, it)| Some(*it) == highest).map(|(it, _)| it).collect())
}

async fn probe(address: String, tls: Arc<Tls>) -> io::Result<(String, u64)> {
    let generation = dial(&address, |stream| handshake(stream, &address, &tls)).await?;
    Ok((address, generation))
}

async fn handshake(mut stream: Stream, address: &str, tls: &Tls) -> io::Result<u64> {
    tls.dial(&mut stream, address).await?;
    Ok(stream.peer_generation())
}
