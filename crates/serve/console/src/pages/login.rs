//! Who looks at the console.

use std::net::IpAddr;
use std::time::Duration;

use askama::Template;
use hyper::StatusCode;
use subtle::ConstantTimeEq;
use tokio::time::sleep;

use crate::cookies::Cookies;
use crate::fields::Fields;
use crate::reply::{Answer, ok, page, refusal, see_other};
use crate::sessions::{Denied, SESSION_LIMIT, Sessions, random_text};
use crate::state::Console;

/// The time after a wrong password.
const WRONG_PAUSE: Duration = Duration::from_millis(500);

/// The longest name of a person.
const NAME_BYTES_MAX: usize = 64;

#[derive(Template)]
#[template(path = "login.html")]
struct Page {
    name: String,
    /// The page that was wanted.
    to: String,
    /// Repeats the login cookie, which other sites cannot read.
    token: String,
    error: Option<&'static str>,
}

/// Holds a form that was sent after its session had ended.
#[derive(Template)]
#[template(path = "ended.html")]
struct Ended<'a> {
    path: &'a str,
    fields: &'a Fields,
    has_link: bool,
}

/// The page that keeps the values of a form until its author has logged in again.
pub(crate) fn keep_form(path: &str, fields: &Fields, has_link: bool) -> Answer {
    page(StatusCode::FORBIDDEN, &Ended { path: own_page(path), fields, has_link })
}

/// The page for the password.
pub(crate) fn ask(to: &str, cookies: &Cookies<'_>) -> Answer {
    // An existing token is kept, so that login pages in other tabs stay valid.
    let token = cookies.login.value.map_or_else(random_text, str::to_owned);
    let shown = Page { name: String::new(), to: own_page(to).to_owned(), token, error: None };
    cookies.login.set(ok(&shown), &shown.token, SESSION_LIMIT)
}

/// Begins a session. `proxy_origin` is an origin that differs from `Host`: the form's token must then prove
/// that it is the origin of our login page.
pub(crate) async fn begin(
    console: &Console,
    sessions: &Sessions,
    fields: &Fields,
    from: IpAddr,
    cookies: &Cookies<'_>,
    proxy_origin: Option<&str>,
) -> Answer {
    let (name, to) = (fields.text("name"), own_page(fields.raw("to")));
    let token = cookies.login.value.unwrap_or_default();
    let has_token =
        !token.is_empty() && bool::from(token.as_bytes().ct_eq(fields.raw("token").as_bytes()));
    if proxy_origin.is_some() && !has_token {
        return refusal("invalid CSRF token: allow cookies, reload the login page, and try again");
    }
    let refused = |status, error| {
        let [name, to, token] = [name, to, token].map(str::to_owned);
        page(status, &Page { name, to, token, error: Some(error) })
    };
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
        return refused(
            StatusCode::BAD_REQUEST,
            "Enter a name for the audit log, at most 64 bytes long.",
        );
    }
    match sessions.begin(name, fields.raw("password"), proxy_origin, console.now()) {
        Ok(key) => {
            tracing::info!(target: "beanpole", ?name, %from, "console: logged in");
            cookies.session.set(see_other(to), &key, SESSION_LIMIT)
        }
        Err(Denied::Wrong) => {
            tracing::warn!(target: "beanpole", ?name, %from, "console: wrong password");
            sleep(WRONG_PAUSE).await;
            refused(StatusCode::FORBIDDEN, "Incorrect password.")
        }
        Err(Denied::TooMany) => refused(
            StatusCode::TOO_MANY_REQUESTS,
            "Too many login attempts. Try again in a second.",
        ),
    }
}

/// Ends the session, and deletes its cookie.
pub(crate) fn end(sessions: &Sessions, cookies: &Cookies<'_>) -> Answer {
    cookies.session.value.into_iter().for_each(|key| sessions.end(key));
    cookies.session.set(see_other("/login"), "", Duration::ZERO)
}

/// A page of the console, and never an address of another site.
fn own_page(to: &str) -> &str {
    let is_own = to.starts_with('/')
        && !to.starts_with("//")
        && to.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if is_own { to } else { "/" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leads_to_a_page_of_the_console_only() {
        for own in ["/", "/job?id=5", "/tube?name=a%2F%2Fb"] {
            assert_eq!(own_page(own), own);
        }
        for other in
            ["", "//evil.example", "https://evil.example", "/\\evil.example", "/a\r\nX: y", "/ "]
        {
            assert_eq!(own_page(other), "/", "{other:?}");
        }
    }
}
