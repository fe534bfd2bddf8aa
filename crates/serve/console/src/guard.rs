//! From where requests may come.

use std::net::IpAddr;

use hyper::header::{FORWARDED, GetAll, HOST, HeaderMap, HeaderValue, ORIGIN};
use hyper::http::uri::Authority;

/// What a browser says of the page that sent a request.
const SEC_FETCH_SITE: &str = "sec-fetch-site";

/// The other end of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// Its address, for the log.
    pub ip: IpAddr,
    /// Whether it uses TLS.
    pub is_encrypted: bool,
    /// The id of the user of this machine who owns it. `None` for another host, and if the console has a password.
    pub user: Option<u32>,
}

/// What the headers say about the page that submitted a form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source<'a> {
    /// A page of the console.
    Own,
    /// This origin differs from `Host`. It is another site, or a proxy has rewritten `Host`.
    Unverified(&'a str),
    /// Another site, or an unknown one.
    Foreign,
}

/// Whether the browser reaches a proxy by HTTPS. A false claim only restricts the sender's own cookie.
pub(super) fn is_forwarded_https(headers: &HeaderMap) -> bool {
    let first = |name: &str| {
        let value = headers.get(name).and_then(|value| value.to_str().ok()?.split(',').next());
        value.unwrap_or_default().trim().replace('"', "").to_ascii_lowercase()
    };
    first("x-forwarded-proto") == "https"
        || first(FORWARDED.as_str()).split(';').any(|pair| pair.trim() == "proto=https")
        || first(ORIGIN.as_str()).starts_with("https://")
}

/// Whether the request is for a name other than `localhost`. The owner of any such name can make it lead to this
/// machine, so that their web page may read the answer. That is not so for an IP address, and a request without a
/// host does not come from a browser.
pub fn names_foreign_host(headers: &HeaderMap) -> bool {
    let is_safe = |host: Authority| {
        let name = host.host().trim_start_matches('[').trim_end_matches(']');
        name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok()
    };
    headers.contains_key(HOST) && !host(headers).is_some_and(is_safe)
}

/// The port that is asked for. It tells apart the cookies of several members on one host; 0 if it is HTTP's own.
pub(super) fn port(headers: &HeaderMap) -> u16 {
    host(headers).and_then(|host| host.port_u16()).unwrap_or(0)
}

/// Browsers send `Origin` with every form, but `Sec-Fetch-Site` only to HTTPS sites and to localhost.
pub(super) fn form_source(headers: &HeaderMap) -> Source<'_> {
    let Ok(origin) = only(headers.get_all(ORIGIN)) else { return Source::Foreign };
    if let Some(site) = headers.get(SEC_FETCH_SITE) {
        return if site == "same-origin" { Source::Own } else { Source::Foreign };
    }
    let origin = origin.and_then(|origin| origin.to_str().ok()).unwrap_or_default();
    // The scheme does not count: a proxy may have terminated TLS.
    match origin.split_once("://").zip(host(headers)) {
        Some(((_, name), host)) if host.as_str().eq_ignore_ascii_case(name) => Source::Own,
        Some(_) => Source::Unverified(origin),
        None => Source::Foreign,
    }
}

/// The host that is asked for, if there is just one.
fn host(headers: &HeaderMap) -> Option<Authority> {
    let host = only(headers.get_all(HOST)).ok()??.to_str().ok()?;
    host.parse().ok().filter(|_| !host.contains('@'))
}

/// There are several headers of a name.
struct Several;

fn only(values: GetAll<'_, HeaderValue>) -> Result<Option<&HeaderValue>, Several> {
    let mut values = values.iter();
    let first = values.next();
    if values.next().is_some() { Err(Several) } else { Ok(first) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
        let value = |value: &str| HeaderValue::from_str(value).expect("a value");
        let lines = lines
            .iter()
            .map(|(name, text)| (hyper::header::HeaderName::from_static(name), value(text)));
        lines.collect()
    }

    #[test]
    fn every_name_but_localhost_is_foreign() {
        for host in ["localhost", "LOCALHOST:11380", "127.0.0.2:1", "[::1]:11380", "[::1]"] {
            assert!(!names_foreign_host(&headers(&[("host", host)])), "{host}");
        }
        for host in [
            "",
            "example.com",
            "localhost.example.com",
            "127.0.0.1.example.com",
            "a@localhost",
            "localhost@example.com",
            "::1",
            "localhost:1:2",
        ] {
            assert!(names_foreign_host(&headers(&[("host", host)])), "{host}");
        }
        assert!(!names_foreign_host(&HeaderMap::new()));
        assert!(names_foreign_host(&headers(&[("host", "localhost"), ("host", "localhost")])));
    }

    #[test]
    fn a_form_of_another_site_is_noticed() {
        let host = ("host", "queue-1:11380");
        for own in [
            &[host, ("origin", "http://queue-1:11380")][..],
            &[host, ("origin", "https://Queue-1:11380"), ("sec-fetch-site", "same-origin")],
            &[host, ("sec-fetch-site", "same-origin")],
            &[host, ("origin", "https://proxy"), ("sec-fetch-site", "same-origin")],
        ] {
            assert_eq!(form_source(&headers(own)), Source::Own, "{own:?}");
        }
        for origin in ["http://queue-1", "http://queue-1:11380.example"] {
            assert_eq!(
                form_source(&headers(&[host, ("origin", origin)])),
                Source::Unverified(origin)
            );
        }
        for foreign in [
            &[host][..],
            &[host, ("origin", "null")],
            &[host, ("origin", "http://queue-1:11380"), ("sec-fetch-site", "same-site")],
            &[host, ("sec-fetch-site", "none")],
            &[("origin", "http://queue-1:11380")],
        ] {
            assert_eq!(form_source(&headers(foreign)), Source::Foreign, "{foreign:?}");
        }
    }
}
