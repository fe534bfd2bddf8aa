//! `token new`, `list` and `revoke` for the tokens that a cluster stores.

use std::io::Write;

use serde_json::json;

use crate::access::token::NewToken;
use crate::commands::cluster::{CommandError, print, show};
use crate::commands::connection::{ConnectionError, Target};
use crate::commands::line::Shared;
use beanpole_admin::AtMember;
use beanpole_admin::table::{aligned, shown};
use beanpole_protocol::admin::{AccessReply, AccessRequest, Reply, Request, TokenStatus};
use beanpole_protocol::format_seconds;
use beanpole_setup::{Layout, Secret};

/// The cluster that stores a new token. `None` keeps the meaning of 0.2.0, a line for a tokens file: no option names a
/// cluster, and the one that is found without options has a manual set-up.
pub(crate) fn target(shared: &Shared) -> Result<Option<Target>, ConnectionError> {
    let is_named = shared.config.is_some() || shared.data_dir.is_some();
    let target = shared.target()?;
    Ok(target.filter(|target| match target {
        Target::Local { data_dir } => is_named || Layout::has_credentials(data_dir),
        Target::Remote { .. } => true,
    }))
}

/// Prints `NAME TOKEN` once the cluster has its hash. The error is the cluster's refusal, which must not go to
/// `out`: that is usually a token file.
pub(crate) async fn create(
    member: &AtMember,
    NewToken { name, allow }: &NewToken,
    is_json: bool,
    out: &mut dyn Write,
) -> Result<Result<(), String>, CommandError> {
    let secret = Secret::random(32);
    let request =
        AccessRequest::NewToken { name: name.clone(), hash: secret.hash(), allow: allow.clone() };
    if let Reply::Refused { reason, .. } = member.ask(&Request::Access(request)).await? {
        return Ok(Err(reason));
    }
    let line = |_: &_| format!("{name} {}", secret.text());
    print(&json!({"name": name, "token": secret.text()}), is_json, line, out).map(Ok)
}

pub(crate) async fn revoke(
    member: &AtMember,
    name: String,
    is_json: bool,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    show(&member.ask(&Request::Access(AccessRequest::Revoke { name })).await?, is_json, shown, out)
}

pub(crate) async fn list(
    member: &AtMember,
    is_json: bool,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    let mut all: Vec<TokenStatus> = Vec::new();
    loop {
        let after = all.last().map(|token| token.name.clone());
        match member.ask(&Request::Access(AccessRequest::Tokens { after })).await? {
            Reply::Access(AccessReply::Tokens { tokens }) if tokens.is_empty() => break,
            Reply::Access(AccessReply::Tokens { tokens }) => all.extend(tokens),
            other => return show(&other, is_json, shown, out),
        }
    }
    print(&json!({"tokens": all}), is_json, |_| table(&all), out).map(|()| true)
}

fn table(tokens: &[TokenStatus]) -> String {
    let row = |token: &TokenStatus| {
        let expires = match token.seconds_left {
            None => "never".to_owned(),
            Some(0) => "expired".to_owned(),
            Some(seconds) => {
                format!("in {}", format_seconds(seconds.try_into().unwrap_or(u32::MAX)))
            }
        };
        let uses = token.uses_left.map_or("-".to_owned(), |uses| uses.to_string());
        [token.name.clone(), token.kind.clone(), expires, uses, token.allow.clone()]
    };
    let head = ["NAME", "KIND", "EXPIRES", "USES LEFT", "PERMISSIONS"].map(str::to_owned);
    aligned(&[head].into_iter().chain(tokens.iter().map(row)).collect::<Vec<_>>())
}
