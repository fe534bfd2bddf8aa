//! The one-time link that logs an operator in to their own console, instead of a password.

use subtle::ConstantTimeEq;
use tokio::sync::watch;

use super::sessions::random_text;
use super::words;

pub(super) struct Link {
    /// The name of the operator's token.
    pub(super) name: String,
    secret: watch::Sender<String>,
}

impl Link {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), secret: watch::Sender::new(random_text()) }
    }

    /// Whether this is the secret. If so, another one replaces it.
    pub(super) fn redeem(&self, typed: &str) -> bool {
        self.secret.send_if_modified(|secret| {
            let is_right = bool::from(typed.as_bytes().ct_eq(secret.as_bytes()));
            if is_right {
                *secret = random_text();
            }
            is_right
        })
    }

    /// Calls `show` with the path and query of the link, and of each that replaces it. Never completes.
    pub(super) async fn offer(&self, show: impl Fn(&str)) {
        let mut secrets = self.secret.subscribe();
        loop {
            let secret = secrets.borrow_and_update().clone();
            show(&words::link("/login", [("secret", secret.as_str())]));
            secrets.changed().await.expect("the sender is borrowed");
            tracing::info!(target: "beanpole", "the link was used: the next one is for another login");
        }
    }
}
