//! The console's cookies: one for the session, and one that protects the login form against CSRF.

use std::time::Duration;

use hyper::header::{COOKIE, HeaderMap, HeaderValue, SET_COOKIE};

use super::guard::{is_forwarded_https, port};
use super::reply::Answer;

/// A cookie, with the value that a request has for it.
pub(super) struct Cookie<'a> {
    name: String,
    pub(super) value: Option<&'a str>,
    is_secure: bool,
}

/// The cookies of a request.
pub(super) struct Cookies<'a> {
    pub(super) session: Cookie<'a>,
    pub(super) login: Cookie<'a>,
}

impl<'a> Cookies<'a> {
    pub(super) fn new(headers: &'a HeaderMap, is_encrypted: bool) -> Self {
        let is_secure = is_encrypted || is_forwarded_https(headers);
        let cookie = |prefix: &str| {
            let name = format!("{prefix}_{}", port(headers));
            Cookie { value: value(headers, &name), name, is_secure }
        };
        Self { session: cookie("beanpole"), login: cookie("beanpole_login") }
    }
}

impl Cookie<'_> {
    /// Adds the cookie to an answer. A lifetime of zero deletes it.
    pub(super) fn set(&self, mut answer: Answer, value: &str, lifetime: Duration) -> Answer {
        let (name, seconds) = (&self.name, lifetime.as_secs());
        let secure = if self.is_secure { "; Secure" } else { "" };
        let text =
            format!("{name}={value}; Path=/; HttpOnly; SameSite=Strict; Max-Age={seconds}{secure}");
        let header = HeaderValue::from_str(&text).expect("names and values are letters and digits");
        answer.headers_mut().append(SET_COOKIE, header);
        answer
    }
}

/// Works on bytes: the cookies of other applications on this host need not be ASCII, or even UTF-8.
fn value<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = headers.get_all(COOKIE).into_iter();
    lines
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
        .filter_map(|pair| str::from_utf8(pair).ok()?.trim().strip_prefix(name)?.strip_prefix('='))
        .find(|value| !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use super::super::reply::see_other;
    use super::*;

    #[test]
    fn a_cookie_is_found_among_foreign_ones_and_hidden_from_scripts() {
        let line = HeaderValue::from_bytes(b"city=Z\xfcrich; beanpole_01=cd; a; beanpole_0=ab");
        let headers = HeaderMap::from_iter([(COOKIE, line.expect("a valid header"))]);
        let Cookies { session, login } = Cookies::new(&headers, true);
        assert_eq!((session.value, login.value), (Some("ab"), None));
        let answer = session.set(see_other("/"), "ef", Duration::from_hours(12));
        let expected = "beanpole_0=ef; Path=/; HttpOnly; SameSite=Strict; Max-Age=43200; Secure";
        assert_eq!(answer.headers()[SET_COOKIE], expected);
    }
}
