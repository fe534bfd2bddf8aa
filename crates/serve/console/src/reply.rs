//! Answers to browsers.

use askama::Template;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName, HeaderValue, LOCATION,
    REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use hyper::{Response, StatusCode};

pub(super) type Answer = Response<Full<Bytes>>;

/// Nothing from elsewhere, no script but our own, and no page around ours.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; \
    form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

/// Headers of each answer.
const HEADERS: [(HeaderName, &str); 4] = [
    (CONTENT_SECURITY_POLICY, POLICY),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (REFERRER_POLICY, "same-origin"),
    (CACHE_CONTROL, "no-store"),
];

fn answer(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Answer {
    let mut answer = Response::new(Full::new(body.into()));
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    answer
}

/// A page.
pub(super) fn page(status: StatusCode, template: &impl Template) -> Answer {
    let text = template.render().expect("writing to a string does not fail");
    answer(status, "text/html; charset=utf-8", text)
}

/// A page that is what was asked for.
pub(super) fn ok(template: &impl Template) -> Answer {
    page(StatusCode::OK, template)
}

/// A line for those who are not let in.
pub(super) fn refusal(line: &str) -> Answer {
    answer(StatusCode::FORBIDDEN, "text/plain; charset=utf-8", format!("{line}\n"))
}

/// Sends the browser to another page.
pub(super) fn see_other(path: &str) -> Answer {
    let mut answer = answer(StatusCode::SEE_OTHER, "text/plain; charset=utf-8", "");
    let path = HeaderValue::from_str(path).expect("addresses of the console are visible ASCII");
    answer.headers_mut().insert(LOCATION, path);
    answer
}

/// A file that is part of the program. Browsers keep it, so that a page is one request; its address has the version.
pub(super) fn file(content_type: &'static str, text: &'static str) -> Answer {
    let mut answer = answer(StatusCode::OK, content_type, text);
    let kept = HeaderValue::from_static("private, max-age=3600");
    answer.headers_mut().insert(CACHE_CONTROL, kept);
    answer
}
