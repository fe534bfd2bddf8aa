//! Who is logged in.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::password::Password;
use beanpole_system::random;

/// How long a session lasts.
pub(super) const SESSION_LIMIT: Duration = Duration::from_hours(12);

/// The most sessions. Another one ends the oldest.
const SESSIONS_MAX: usize = 64;

/// The most passwords that are looked at in a second, whoever types them.
const ATTEMPTS_MAX: u32 = 5;

/// Somebody who is logged in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Session {
    /// The name that was typed, for the log.
    pub(super) name: String,
    /// Is in each form, so that no other page can send it.
    pub(super) token: String,
    /// The origin of the login page, if a proxy has made it differ from `Host`.
    pub(super) proxy_origin: Option<String>,
    /// The only user of this machine whose cookie counts; `None` after a login with the password.
    pub(super) user: Option<u32>,
    /// As time since the boot of the machine.
    ends: Duration,
}

/// Why somebody is not logged in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Denied {
    Wrong,
    TooMany,
}

/// All who are logged in, by the hash of what their cookie says. So nobody learns a cookie from the time that a
/// search takes.
#[derive(Debug)]
pub(super) struct Sessions {
    /// `None` if only a link logs in.
    password: Option<Password>,
    open: Mutex<BTreeMap<[u8; 32], Session>>,
    /// The second of the last attempt, and how many there were in it.
    attempts: Mutex<(u64, u32)>,
}

impl Session {
    /// Whether a form was made for this session.
    pub(super) fn has_made(&self, token: &str) -> bool {
        token.as_bytes().ct_eq(self.token.as_bytes()).into()
    }
}

impl Sessions {
    pub(super) fn new(password: Option<Password>) -> Self {
        Self { password, open: Mutex::default(), attempts: Mutex::default() }
    }

    /// Begins a session if the password is right. Returns what its cookie says.
    pub(super) fn begin(
        &self,
        name: &str,
        typed: &str,
        proxy_origin: Option<&str>,
        now: Duration,
    ) -> Result<String, Denied> {
        if !self.may_try(now.as_secs()) {
            return Err(Denied::TooMany);
        }
        if !self.password.as_ref().is_some_and(|password| password.is(typed)) {
            return Err(Denied::Wrong);
        }
        Ok(self.admit(name, proxy_origin, None, now))
    }

    /// Begins a session for somebody who has authenticated. Returns what its cookie says.
    pub(super) fn admit(
        &self,
        name: &str,
        proxy_origin: Option<&str>,
        user: Option<u32>,
        now: Duration,
    ) -> String {
        let cookie = random_text();
        let session = Session {
            name: name.to_owned(),
            token: random_text(),
            proxy_origin: proxy_origin.map(str::to_owned),
            user,
            ends: now + SESSION_LIMIT,
        };
        let mut open = self.open.lock();
        open.retain(|_, session| session.ends > now);
        if open.len() == SESSIONS_MAX {
            let oldest = open.iter().min_by_key(|(_, session)| session.ends).map(|(key, _)| *key);
            oldest.and_then(|oldest| open.remove(&oldest));
        }
        open.insert(key(&cookie), session);
        cookie
    }

    fn may_try(&self, second: u64) -> bool {
        let mut attempts = self.attempts.lock();
        let before = if attempts.0 == second { attempts.1 } else { 0 };
        *attempts = (second, before.saturating_add(1));
        before < ATTEMPTS_MAX
    }

    /// The session of a cookie.
    pub(super) fn of(&self, cookie: &str, now: Duration) -> Option<Session> {
        self.open.lock().get(&key(cookie)).filter(|session| session.ends > now).cloned()
    }

    /// Ends the session of a cookie.
    pub(super) fn end(&self, cookie: &str) {
        self.open.lock().remove(&key(cookie));
    }
}

fn key(cookie: &str) -> [u8; 32] {
    Sha256::digest(cookie).into()
}

/// 32 hexadecimal digits that nobody can guess.
pub(super) fn random_text() -> String {
    format!("{:016x}{:016x}", random::number(), random::number())
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Duration = Duration::from_secs(1000);

    fn sessions() -> Sessions {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("password");
        std::fs::write(&path, "right").expect("it can be written");
        Sessions::new(Some(Password::read(&path).expect("a good file")))
    }

    #[test]
    fn a_session_belongs_to_its_cookie_and_ends() {
        let sessions = sessions();
        assert_eq!(sessions.begin("ann", "wrong", None, START), Err(Denied::Wrong));
        let cookie = sessions.begin("ann", "right", None, START).expect("the password is right");
        let session = sessions.of(&cookie, START).expect("it has begun");
        assert_eq!(session.name, "ann");
        assert!(
            session.has_made(&session.token) && !session.has_made("") && !session.has_made(&cookie)
        );
        assert_eq!(sessions.of(&session.token, START), None);
        assert_eq!(sessions.of(&cookie, START + SESSION_LIMIT), None);
        sessions.end(&cookie);
        assert_eq!(sessions.of(&cookie, START), None);
    }

    #[test]
    fn there_are_few_attempts_a_second_and_few_sessions() {
        let sessions = sessions();
        let cookies: Vec<String> = (0..=SESSIONS_MAX as u64)
            .map(|at| sessions.begin("ann", "right", None, START + Duration::from_secs(at)))
            .collect::<Result<_, _>>()
            .expect("the password is right");
        let now = START + Duration::from_secs(100);
        let open = cookies.iter().filter(|cookie| sessions.of(cookie, now).is_some());
        assert_eq!(open.count(), SESSIONS_MAX);
        assert_eq!(sessions.of(&cookies[0], now), None, "the oldest has ended");
        for _ in 0..ATTEMPTS_MAX {
            assert_eq!(sessions.begin("eve", "wrong", None, now), Err(Denied::Wrong));
        }
        assert_eq!(sessions.begin("eve", "right", None, now), Err(Denied::TooMany));
        assert!(sessions.begin("eve", "right", None, now + Duration::from_secs(1)).is_ok());
    }
}
