//! Lets requests in, and finds their pages.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::http::request::Parts;
use hyper::http::uri::PathAndQuery;
use hyper::{Method, Request};
use tokio::time::timeout;

use super::cookies::Cookies;
use super::fields::Fields;
use super::guard::{Peer, Source, form_source};
use super::member::{Member, Trouble};
use super::pages::failure::{Failure, Objection};
use super::pages::{
    act, cluster, failed, files, finished, job, log, login, operation, overview, pause, put, rules,
    schedules, search, tube, tubes,
};
use super::reply::{Answer, refusal, see_other};
use super::sessions::{SESSION_LIMIT, Session};
use super::state::{Console, Visit};
use super::words;

/// How long a page waits to hear that the member is up to date.
const CONFIRMATION_LIMIT: Duration = Duration::from_millis(1500);

/// The longest form, bytes, and the longest with the body of a job.
const FORM_BYTES_MAX: usize = 64 << 10;
const BODY_FORM_BYTES_MAX: usize = 4 << 20;

/// The longest form whose values are kept for somebody who is not logged in, bytes. It fits a job of the default limit.
const KEPT_FORM_BYTES_MAX: usize = 256 << 10;

/// How long a page may take: less than the port allows for a request.
const PAGE_LIMIT: Duration = Duration::from_secs(4);

/// How long it may then take to show a refused form again.
const AGAIN_LIMIT: Duration = Duration::from_millis(800);

const CROSS_ORIGIN: &str =
    "cross-origin request denied: submit the form from the address where you logged in";

const LINK_NEEDED: &str = "not logged in: open the last link that `beanpole console` has printed. Each works \
    only once, and only for the user who ran that command, on that machine or through their SSH tunnel";

/// Answers a request for a page.
pub fn answer(
    console: &Arc<Console>,
    request: Request<Incoming>,
    peer: Peer,
) -> BoxFuture<'_, Answer> {
    Box::pin(respond(console, request, peer))
}

async fn respond(console: &Arc<Console>, request: Request<Incoming>, peer: Peer) -> Answer {
    let Ok(_place) = console.pages.try_acquire() else {
        return refusal("too many concurrent requests: reload the page");
    };
    let (head, body) = request.into_parts();
    let cookies = Cookies::new(&head.headers, peer.is_encrypted);
    match head.method {
        Method::GET | Method::HEAD => take_request(console, &head, peer, &cookies).await,
        Method::POST => take_form(console, (&head, body), peer, &cookies).await,
        _ => refusal("only GET, HEAD and POST are allowed"),
    }
}

/// Shows a page to somebody who is logged in, and leads others to the login.
async fn take_request(
    console: &Arc<Console>,
    head: &Parts,
    peer: Peer,
    cookies: &Cookies<'_>,
) -> Answer {
    let path = head.uri.path();
    if let Some(file) = files::find(path) {
        return file;
    }
    let query = || Fields::read(head.uri.query().unwrap_or_default().as_bytes());
    match (path, &console.link, session(console, peer, cookies)) {
        ("/login", None, _) => login::ask(query().raw("to"), cookies),
        ("/login", Some(link), _) if link.redeem(query().raw("secret"), peer.user) => {
            let key = console.sessions.admit(&link.name, None, peer.user, console.now());
            cookies.session.set(see_other("/"), &key, SESSION_LIMIT)
        }
        ("/login", Some(_), Some(_)) => see_other("/"),
        (_, _, Some(session)) => show(&Visit::new(console, head, session, peer.ip)).await,
        (_, Some(_), None) => refusal(LINK_NEEDED),
        (_, None, None) => {
            let wanted = head.uri.path_and_query().map_or("/", PathAndQuery::as_str);
            see_other(&words::link("/login", [("to", wanted)]))
        }
    }
}

/// Answers a form, if a page of the console has sent it.
async fn take_form(
    console: &Arc<Console>,
    (head, body): (&Parts, Incoming),
    peer: Peer,
    cookies: &Cookies<'_>,
) -> Answer {
    let (sessions, from) = (&console.sessions, peer.ip);
    let proxy_origin = match form_source(&head.headers) {
        Source::Own => None,
        Source::Unverified(origin) => Some(origin),
        Source::Foreign => return refusal(CROSS_ORIGIN),
    };
    let path = head.uri.path();
    if path == "/login" {
        if console.link.is_some() {
            return refusal(LINK_NEEDED);
        }
        return match read(body, FORM_BYTES_MAX).await {
            Some(fields) => {
                login::begin(console, sessions, &fields, from, cookies, proxy_origin).await
            }
            None => refusal("the form is too large or incomplete"),
        };
    }
    let Some(session) = session(console, peer, cookies) else {
        return match read(body, KEPT_FORM_BYTES_MAX).await {
            _ if path == "/logout" => refusal("your session has ended already"),
            Some(fields) => login::keep_form(path, &fields, console.has_link()),
            None => refusal("your session has ended: log in and submit the form again"),
        };
    };
    if proxy_origin.is_some() && proxy_origin != session.proxy_origin.as_deref() {
        return refusal(CROSS_ORIGIN);
    }
    let has_body = path == "/put";
    let Ok(_room) = has_body.then(|| console.large_forms.try_acquire()).transpose() else {
        return refusal("too many concurrent uploads: submit the form again");
    };
    let length_max = if has_body { BODY_FORM_BYTES_MAX } else { FORM_BYTES_MAX };
    let Some(fields) = read(body, length_max).await else {
        let most = words::bytes(length_max);
        return refusal(&format!("the form is incomplete, or larger than the limit of {most}"));
    };
    let is_of_session = session.has_made(fields.raw("token"));
    let visit = Arc::new(Visit { fields, ..Visit::new(console, head, session, from) });
    let outcome = match path {
        _ if !is_of_session => Err(of_earlier_session(&visit)),
        "/logout" => return login::end(sessions, cookies),
        _ if !visit.may_act() => return read_only(&visit).answer(&visit),
        _ => console.submissions.once(path, &visit.fields, change(Arc::clone(&visit))).await,
    };
    match outcome {
        Ok(answer) => answer,
        Err(failure) => again(&visit, failure).await,
    }
}

/// The form may as well come from another site, so it changes nothing.
fn of_earlier_session(visit: &Visit) -> Failure {
    let doubt = match visit.console.submissions.may_have_acted(visit.path(), &visit.fields) {
        true => " It may have been carried out before, so check that first.",
        false => "",
    };
    Failure::Forbidden(format!(
        "This form is from an earlier session, so nothing was changed now. Send it again to carry it out.{doubt}"
    ))
}

/// Finds a page. What it shows changes nothing.
async fn show(visit: &Visit) -> Answer {
    let path = visit.path();
    // These two show only what the console itself keeps.
    if !["/log", "/change"].contains(&path) {
        let is_stale = timeout(CONFIRMATION_LIMIT, visit.console.member.may_be_stale()).await;
        visit.is_stale.store(is_stale.unwrap_or(true), Ordering::Relaxed);
    }
    let page = async {
        match path {
            "/" => overview::show(visit).await,
            "/tubes" => tubes::show(visit).await,
            "/tube" => tube::show(visit).await,
            "/job" => job::show(visit).await,
            "/search" => search::show(visit).await,
            "/failed" => failed::show(visit).await,
            "/schedules" => schedules::show(visit).await,
            "/workers" => cluster::workers(visit).await,
            "/finished" => finished::show(visit).await,
            "/clients" => cluster::clients(visit).await,
            "/members" => cluster::members(visit).await,
            "/log" => log::show(visit),
            "/act" | "/pause" | "/put" | "/change" | "/retry" if !visit.may_act() => {
                Err(read_only(visit))
            }
            "/act" => act::ask(visit, Objection::default()).await,
            "/retry" => failed::ask(visit, Objection::default()).await,
            "/change" => operation::show(visit),
            "/pause" => pause::ask(visit, Objection::default()).await,
            "/put" => put::ask(visit).await,
            _ => Err(Failure::Missing("This page does not exist.".to_owned())),
        }
    };
    in_time(page).await.unwrap_or_else(|failure| failure.answer(visit))
}

/// Does what a form says.
async fn change(visit: Arc<Visit>) -> Result<Answer, Failure> {
    let visit = &visit;
    let page = async {
        match visit.path() {
            "/act" => act::begin(visit).await,
            "/retry" => failed::retry(visit).await,
            "/run" => schedules::run_now(visit).await,
            "/stop" => operation::stop(visit),
            "/pause" => pause::set(visit).await,
            "/put" => put::set(visit).await,
            "/rules" => rules::set(visit).await,
            _ => Err(Failure::Missing("This page does not exist.".to_owned())),
        }
    };
    in_time(page).await
}

/// Shows a refused form again, with its values. If there is no such page, it only says why.
async fn again(visit: &Visit, failure: Failure) -> Answer {
    let objection = failure.clone().into();
    let page = async {
        match visit.path() {
            _ if !visit.may_act() => Err(read_only(visit)),
            "/act" => act::ask(visit, objection).await,
            "/retry" => failed::ask(visit, objection).await,
            "/pause" => pause::ask(visit, objection).await,
            "/put" => put::again(visit, objection).await,
            "/rules" => rules::again(visit, objection),
            _ => Err(failure.clone()),
        }
    };
    let page = timeout(AGAIN_LIMIT, page).await;
    page.ok().and_then(Result::ok).unwrap_or_else(|| failure.of_form().answer(visit))
}

fn read_only(visit: &Visit) -> Failure {
    Failure::Forbidden(match visit.console.source() {
        Member::Remote(_) => {
            format!("The operator {} is read-only, and cannot make changes.", visit.session.name)
        }
        Member::Local(_) => {
            "Without a password (--console-password) the console is read-only.".to_owned()
        }
    })
}

async fn in_time(page: impl Future<Output = Result<Answer, Failure>>) -> Result<Answer, Failure> {
    timeout(PAGE_LIMIT, page).await.unwrap_or(Err(Failure::Trouble(Trouble::Late)))
}

fn session(console: &Console, peer: Peer, cookies: &Cookies<'_>) -> Option<Session> {
    console.sessions.of(cookies.session.value?, console.now()).filter(|it| it.user == peer.user)
}

/// Reads a form; `None` if it is too long or breaks off.
async fn read(body: Incoming, length_max: usize) -> Option<Fields> {
    let bytes = Limited::new(body, length_max).collect().await.ok()?.to_bytes();
    Some(Fields::read(&bytes))
}
