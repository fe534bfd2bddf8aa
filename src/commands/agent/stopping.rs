//! Turns signals into an agent's drain and stop.

use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use sd_notify::NotifyState;
use tokio::signal::unix::SignalKind;
use tokio::sync::oneshot;

use crate::signals::{Signals, stop_signals};
use beanpole_system::task;

/// How long a stop may take after its drain, seconds.
const STOP_SECONDS_MAX: u32 = 15;

/// The first future completes at SIGTERM or SIGQUIT with `drain_seconds`, if they are given. The second completes at any other or
/// further signal to stop. Needs a tokio runtime.
pub(super) fn stop_requests(
    drain_seconds: Option<u32>,
) -> io::Result<(BoxFuture<'static, Duration>, BoxFuture<'static, ()>)> {
    let (mut any, mut interrupts) = (stop_signals()?, Signals::new(&[SignalKind::interrupt()])?);
    ignore_user_signals()?;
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

/// SIGUSR1 drains a server and SIGUSR2 reloads PHP-FPM, so an agent may get them by mistake. Needs a tokio runtime.
pub(super) fn ignore_user_signals() -> io::Result<()> {
    for (kind, name) in
        [(SignalKind::user_defined1(), "SIGUSR1"), (SignalKind::user_defined2(), "SIGUSR2")]
    {
        let mut signals = Signals::new(&[kind])?;
        task::spawn(async move {
            loop {
                signals.next().await;
                tracing::warn!(target: "beanpole", "{name} is ignored: to drain and stop an agent, send SIGTERM");
            }
        });
    }
    Ok(())
}
