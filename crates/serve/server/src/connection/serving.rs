//! Serves one client from accept to close: TLS, authentication, registration, and then its commands.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::BytesMut;

use super::authorizer::Authorizer;
use super::trunk::Trunk;
use super::{Connection, End, Served};
use crate::access::{ANONYMOUS, Access};
use crate::context::{Admitted, Client as _, ServerContext};
use crate::options::TlsConfig;
use beanpole_metrics::Cause;
use beanpole_raft::SessionHost as _;
use beanpole_tls::{Failure, Stream};

/// How long the TLS handshake may take, with the wait for its turn.
const TLS_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves a client until it disconnects, in plaintext or with TLS.
pub(crate) async fn serve(server: Arc<ServerContext>, mut stream: Stream, tls: Option<&TlsConfig>) {
    let refusals = &server.local.refusals;
    if server.turns_away() {
        refusals.report(Cause::Unavailable, None, None);
        return;
    }
    if let Some(config) = tls
        && !encrypt(&mut stream, config, &server).await
    {
        return;
    }
    let (admitted, input) = match &server.authenticator {
        None => (None, BytesMut::new()),
        Some(authenticator) => match authenticator.greet(&stream, refusals).await {
            Some((admitted, input)) => (Some(admitted), input),
            None => return,
        },
    };
    // Checked again, because the handshake and the authentication may have taken long.
    if server.turns_away() {
        refusals.report(Cause::Unavailable, None, None);
        return;
    }
    let clients = &server.clients;
    if clients.is_crowded() {
        refusals.count(Cause::Connections, None);
        server.handshakes.note_locked_out();
        return;
    }
    let number = clients.next_number();
    let lost = admitted.as_ref().map(Admitted::lost);
    let access = admitted.map(|it| it.access);
    let authorizer = access.clone().map(Authorizer::new);
    let connection = Arc::new(Connection::new(number, stream, Arc::clone(&server), authorizer));
    clients.add(number, Arc::clone(&connection) as _);
    server.local.accepted.fetch_add(1, Ordering::Relaxed);
    server.local.unopened.fetch_add(1, Ordering::Relaxed);
    tracing::debug!(connection = number.0, "connected");
    let mut serving = pin!(serve_to_the_end(&server, &connection, access, input));
    let end = match lost {
        None => serving.await,
        Some(lost) => tokio::select! {
            end = &mut serving => end,
            () = lost => {
                connection.cut();
                serving.await
            }
        },
    };
    connection.leave();
    clients.remove(number);
    tracing::debug!(connection = number.0, ?end, "gone");
}

async fn serve_to_the_end(
    server: &ServerContext,
    connection: &Arc<Connection>,
    access: Option<Arc<Access>>,
    input: BytesMut,
) -> End {
    let open = || server.contacts.open(access.clone(), &connection.stream);
    let contact = access.as_ref().is_some_and(|it| it.name() != ANONYMOUS).then(open);
    match connection.serve(input).await {
        Served::Ended(end) => end,
        Served::BecomesTrunk(rest) => {
            // `stats` counts the sessions of a trunk as connections, but not the trunk itself.
            server.local.unopened.fetch_sub(1, Ordering::Relaxed);
            connection.with_state(|state| state.is_trunk = true);
            let trunk = Arc::new(Trunk::new(Arc::clone(connection), contact.unwrap_or_else(open)));
            trunk.serve(rest).await
        }
    }
}

/// Performs the TLS handshake. Returns false if it fails or times out, or if the client gives up before its turn.
async fn encrypt(stream: &mut Stream, config: &TlsConfig, server: &ServerContext) -> bool {
    let (address, refusals) = (stream.peer(), &server.local.refusals);
    let handshake = async {
        match server.handshakes.admit(stream).await {
            true => Some(config.accept(stream).await),
            false => None,
        }
    };
    let encrypted = tokio::time::timeout(TLS_TIMEOUT, handshake).await.ok().flatten();
    if let Some(Err(error)) = &encrypted {
        // A TCP health check that connects and disconnects does not count as a refusal.
        if Failure::is_cause_of(error) {
            refusals.count(Cause::Tls, None);
        }
        config.tls.tell("TLS handshake failed on the client port", address, error);
    }
    matches!(encrypted, Some(Ok(())))
}
