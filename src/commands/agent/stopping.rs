//! Turns signals into an agent's drain and stop.

use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use sd_notify::NotifyState;
use tokio::signal::unix::SignalKind;
use tokio::sync::oneshot;

use crate::signals::{Signals, stop_signals};

/// How long a stop may take after its drain, seconds.
const STOP_SECONDS_MAX: u32 = 15;

/// The first future completes at SIGTERM with `drain_seconds`, if they are given. The second completes at any other or
/// further signal to stop. Needs a tokio runtime.
pub(super) fn stop_requests(
    drain_seconds: Option<u32>,
) -> io::Result<(BoxFuture<'static, Duration>, BoxFuture<'static, ()>)> {
    let (mut any, mut interrupts) = (stop_signals()?, Signals::new(&[SignalKind::interrupt()])?);
    let (begin_drain, drain) = oneshot::channel();
    let stop = async move {
        any.next().await;
        let Some(seconds) = drain_seconds else { return };
        // The unit's own timeout suits only the default.
        let micros = (seconds + STOP_SECONDS_MAX).saturating_mul(1_000_000);
        drop(sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(micros)]));
        let _is_serving = begin_drain.send(Duration::from_secs(seconds.into()));
        tokio::select! {
            () = any.next() => {}
            // This includes the first signal.
            () = interrupts.next() => {}
        }
    };
    Ok((Box::pin(async { drain.await.unwrap_or_default() }), Box::pin(stop)))
}
