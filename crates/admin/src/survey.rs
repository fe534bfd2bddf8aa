//! Finds the newest generation of a cluster, by a TLS handshake with all of its known addresses.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::ask::AskError;
use super::remote::dial;
use beanpole_tls::{Stream, Tls};

/// How long the other addresses may take, once one has answered.
const GRACE: Duration = Duration::from_secs(1);

/// The member addresses that answer with the highest generation, the fastest first. Afterwards, `tls` refuses lower
/// ones. The first answer is not enough, because the members of an older generation can have a quorum of their own.
///
/// # Errors
///
/// None answers with a generation that `tls` accepts.
pub async fn survey(addresses: &[String], tls: &Arc<Tls>) -> Result<Vec<String>, AskError> {
    let mut probes = JoinSet::new();
    for address in addresses {
        probes.spawn(probe(address.clone(), Arc::clone(tls)));
    }
    let (mut found, mut errors) = (Vec::new(), Vec::new());
    while found.is_empty() {
        match probes.join_next().await {
            Some(Ok(Ok(member))) => found.push(member),
            Some(Ok(Err(error))) => errors.push(error.to_string()),
            Some(Err(error)) => errors.push(error.to_string()),
            None => {
                errors.dedup();
                let source = io::Error::other(errors.join("; "));
                return Err(AskError::Nobody { path: addresses.join(", ").into(), source });
            }
        }
    }
    let others = async {
        while let Some(probed) = probes.join_next().await {
            found.extend(probed.ok().and_then(Result::ok));
        }
    };
    let _is_late = timeout(GRACE, others).await;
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
