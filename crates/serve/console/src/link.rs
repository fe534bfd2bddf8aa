//! The one-time link that logs a user of this machine in, instead of a password.
//!
//! Its secret alone would not keep other users out, because they can read it in a browser's command line. Nor would the
//! session cookie, which browsers send to every port of 127.0.0.1, including theirs. So both belong to a user.

use parking_lot::Mutex;
use subtle::ConstantTimeEq;
use tokio::sync::Notify;

use super::sessions::random_text;
use super::words;

pub(super) struct Link {
    /// The name of those who log in with it.
    pub(super) name: String,
    /// `None` before the first link is made, and after it was used.
    offer: Mutex<Option<Offer>>,
    pub(super) used: Notify,
}

struct Offer {
    secret: String,
    /// The ids of the users who may open the link.
    users: Vec<u32>,
}

impl Link {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), offer: Mutex::default(), used: Notify::new() }
    }

    /// Replaces the link with one for `users`. Returns its path and query.
    pub(super) fn renew(&self, users: Vec<u32>) -> String {
        let secret = random_text();
        let path = words::link("/login", [("secret", secret.as_str())]);
        *self.offer.lock() = Some(Offer { secret, users });
        path
    }

    /// Whether this is the secret, and `user` may use it. If so, it is valid no longer.
    pub(super) fn redeem(&self, typed: &str, user: Option<u32>) -> bool {
        let is_right = |offer: &mut Offer| {
            bool::from(typed.as_bytes().ct_eq(offer.secret.as_bytes()))
                && user.is_some_and(|user| offer.users.contains(&user))
        };
        self.offer.lock().take_if(is_right).inspect(|_| self.used.notify_one()).is_some()
    }
}
