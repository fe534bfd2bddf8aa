//! Dials with a resolver that answers when the test says so. No socket is opened.

use std::sync::mpsc;

use super::*;

const LONG: Duration = Duration::from_secs(20);
const SHORT: Duration = Duration::from_millis(1);

/// A name whose addresses are told apart by their ports.
struct Name {
    endpoint: Endpoint,
    /// `None` fails the lookup.
    answers: mpsc::SyncSender<Option<u16>>,
}

impl Name {
    fn new() -> Self {
        let (answers, pending) = mpsc::sync_channel::<Option<u16>>(1);
        let pending = Mutex::new(pending);
        let resolver = move |_: &str| match pending.lock().recv() {
            Ok(Some(port)) => Ok(vec![SocketAddr::from(([127, 0, 0, 1], port))]),
            _ => Err(io::Error::other("SERVFAIL")),
        };
        Self { endpoint: Endpoint::with_resolver("a.test:1", Box::new(resolver)), answers }
    }

    fn expire(&self) {
        self.endpoint.0.state.send_modify(|state| state.lookup_ended_at = None);
    }

    async fn answer(&self, port: Option<u16>) {
        self.expire();
        self.endpoint.refresh();
        self.answers.send(port).unwrap();
        self.endpoint.0.state.subscribe().wait_for(|state| !state.is_resolving).await.unwrap();
    }

    /// The ports in `open` accept, port 0 is silent, and the others refuse.
    async fn dial(&self, open: &[u16], limit: Duration) -> Result<u16, Unreached<u16>> {
        let attempt = |address: SocketAddr| async move {
            match address.port() {
                0 => std::future::pending().await,
                port if open.contains(&port) => Ok(port),
                port => Err(port),
            }
        };
        self.endpoint.dial(SHORT, limit, attempt).await
    }
}

#[tokio::test]
async fn the_cached_address_is_dialled_while_lookups_hang_or_fail() {
    let name = Name::new();
    name.answer(Some(1)).await;
    name.expire();
    name.endpoint.0.state.send_modify(|state| state.current_until = since_boot());
    assert_eq!(name.dial(&[1], LONG).await, Ok(1));
    assert_eq!(name.dial(&[], LONG).await, Err(Unreached::Failed(vec![1])));
    assert!(!name.endpoint.is_current());
    name.answer(None).await;
    assert_eq!(name.dial(&[1], LONG).await, Ok(1));
    assert!(!name.endpoint.is_current() && failed_lookups() > 0);
}

#[tokio::test]
async fn a_slow_answer_stays_current_until_the_next_is_due_or_a_lookup_fails() {
    let name = Name::new();
    name.endpoint.refresh();
    name.endpoint
        .0
        .state
        .send_modify(|state| state.lookup_began_at = since_boot().saturating_sub(LONG));
    let current_for = || name.endpoint.0.state.borrow().current_until.saturating_sub(since_boot());
    for _ in ["the slow answer", "a quick one"] {
        name.answer(Some(1)).await;
        assert!(current_for() > LONG / 2 && current_for() < LONG * 2, "{:?}", current_for());
    }
    name.answer(None).await;
    assert!(!name.endpoint.is_current());
}

#[tokio::test]
async fn a_hanging_name_takes_one_thread_and_its_late_answer_is_kept() {
    let (slow, other) = (Name::new(), Name::new());
    for _ in 0..10 {
        assert_eq!(slow.dial(&[1], SHORT).await, Err(Unreached::Unresolved("timed out".into())));
    }
    assert_eq!(Arc::strong_count(&slow.endpoint.0), 2);
    for name in [other, slow] {
        name.answers.send(Some(1)).unwrap();
        assert_eq!(name.dial(&[1], LONG).await, Ok(1));
    }
}

#[tokio::test]
async fn a_new_answer_wins_only_if_its_address_works() {
    let name = Name::new();
    for (answer, reached) in [(1, 1), (9, 1), (0, 1), (2, 2), (9, 2)] {
        name.answer(Some(answer)).await;
        assert_eq!(name.dial(&[1, 2], LONG).await, Ok(reached), "answer {answer}");
    }
}

#[tokio::test]
async fn an_answer_joins_a_dial_that_waits_at_a_silent_address() {
    let name = Name::new();
    name.answer(Some(0)).await;
    assert_eq!(name.dial(&[1], SHORT).await, Err(Unreached::TimedOut(Vec::new())));
    let (dialled, ()) = tokio::join!(name.dial(&[1], LONG), name.answer(Some(1)));
    assert_eq!(dialled, Ok(1));
}

#[tokio::test]
async fn a_name_that_never_resolved_reports_the_error_of_the_resolver() {
    let name = Name::new();
    name.answers.send(None).unwrap();
    assert_eq!(name.dial(&[1], LONG).await, Err(Unreached::Unresolved("SERVFAIL".into())));
    assert!(name.endpoint.needs_address());
}

#[tokio::test]
async fn a_suggestion_is_tried_last_and_is_unverified_until_it_works() {
    let name = Name::new();
    let suggested = SocketAddr::from(([127, 0, 0, 1], 1));
    name.answer(Some(2)).await;
    name.endpoint.suggest(suggested.ip());
    assert_eq!(name.dial(&[1, 2], LONG).await, Ok(2));
    assert!(name.endpoint.is_only_suggested(suggested));
    assert_eq!(name.dial(&[1], LONG).await, Ok(1));
    assert!(!name.endpoint.is_only_suggested(suggested));
}
