//! Reads files again while the process runs: at SIGHUP, and when they have changed.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::signal::unix::SignalKind;
use tokio::time::timeout;

use crate::signals::Signals;
use beanpole_config::Config;
use beanpole_system::task;
use beanpole_tls::Tls;

/// How often it is checked whether they have changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Whether the last reload failed, by kind of file. It belongs to the process, like the signal handler.
static FAILED: Mutex<BTreeMap<&str, bool>> = Mutex::new(BTreeMap::new());

/// Reads something again. Returns whether it has changed, or why it stays as it was.
type Reload = Arc<dyn Fn() -> Result<bool, String> + Send + Sync>;

/// Files that can be read again.
struct Watched {
    /// Their label in metrics.
    label: &'static str,
    /// Their name in the log.
    what: &'static str,
    reload: Reload,
    /// So that an error is logged once, and not at each check.
    last_error: String,
}

/// Handles SIGHUP from now on, in a task of its own. Without files the signal does nothing. `config` is that of a
/// server, which may also have tokens and the key of its CA.
pub(crate) fn start(tls: Option<&Arc<Tls>>, config: Option<&Config>) -> io::Result<()> {
    let hangups = Signals::new(&[SignalKind::hangup()])?;
    let (issuing, keyring) =
        config.map(|it| (it.issuing.clone(), it.keyring.clone())).unwrap_or_default();
    let (mut all, is_issuing) = (Vec::new(), issuing.is_some());
    if let Some(tls) = tls.cloned() {
        let logged = Mutex::new(tls.warnings());
        let reload = move || {
            let resumed = keyring.as_ref().map_or(Ok(()), |it| it.resume());
            let renewed = issuing.as_ref().map_or(Ok(()), |it| it.renew(&tls));
            let reloaded = tls.reload().map_err(|error| error.to_string());
            let reloaded = resumed.and(renewed).and(reloaded);
            // Certificates and CRLs also expire while their files stay the same.
            let warnings = tls.warnings();
            let old = std::mem::replace(&mut *logged.lock(), warnings.clone());
            let due = warnings.iter().filter(|text| reloaded == Ok(true) || !old.contains(text));
            due.for_each(|text| tracing::warn!("{text}"));
            reloaded
        };
        if is_issuing && let Err(error) = reload() {
            // The certificate may have expired while the member was down, or a key rotation is unfinished.
            tracing::warn!(target: "beanpole", "{error}");
        }
        all.push(Watched::new("certificates", "certificates", Arc::new(reload)));
    }
    if let Some(names) = config.and_then(|it| it.server.names.clone()) {
        let reload = move || names.reload().map_err(|error| error.to_string());
        all.push(Watched::new("tokens", "tokens and permissions", Arc::new(reload)));
    }
    drop(task::spawn(watch(all, hangups)));
    Ok(())
}

/// Whether the last reload failed, for each kind of file that this process has.
pub(crate) fn failures() -> BTreeMap<&'static str, bool> {
    FAILED.lock().clone()
}

async fn watch(mut all: Vec<Watched>, mut hangups: Signals) {
    while all.is_empty() {
        hangups.next().await;
        tracing::info!("SIGHUP: nothing to reload");
    }
    loop {
        let is_asked = timeout(CHECK_INTERVAL, hangups.next()).await.is_ok();
        for watched in &mut all {
            watched.check(is_asked).await;
        }
    }
}

impl Watched {
    fn new(label: &'static str, what: &'static str, reload: Reload) -> Self {
        FAILED.lock().insert(label, false);
        Self { label, what, reload, last_error: String::new() }
    }

    async fn check(&mut self, is_asked: bool) {
        let (what, reload) = (self.what, Arc::clone(&self.reload));
        // The disk may hang.
        let Ok(read) = task::blocking(move || reload()).await else { return };
        FAILED.lock().insert(self.label, read.is_err());
        match &read {
            Ok(true) => tracing::info!(target: "beanpole", "reloaded the {what}"),
            Ok(false) if is_asked => tracing::info!("the {what} have not changed"),
            Ok(false) => {}
            Err(error) if !is_asked && *error == self.last_error => {}
            Err(error) => {
                tracing::warn!(target: "beanpole", "cannot reload the {what}, keeping the previous ones: {error}");
            }
        }
        self.last_error = read.err().unwrap_or_default();
    }
}
