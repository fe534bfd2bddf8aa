//! Workers with what they hold, the clients, and the members of the cluster.

use askama::Template;

use super::failure::Failure;
use super::frame::Frame;
use crate::member::Trouble;
use crate::reply::{Answer, ok};
use crate::state::Visit;
use crate::words;
use beanpole_admin::clients::{caveats, certificate_end, last_contact};
use beanpole_protocol::admin::{
    ClientsPage, ClusterStatus, Contact, MemberUsage, Role, WorkersPage,
};

#[derive(Template)]
#[template(path = "workers.html")]
struct Workers {
    frame: Frame,
    found: WorkersPage,
}

#[derive(Template)]
#[template(path = "members.html")]
struct Members {
    frame: Frame,
    status: Result<ClusterStatus, Trouble>,
    usage: Vec<MemberUsage>,
}

#[derive(Template)]
#[template(path = "clients.html")]
struct Clients {
    frame: Frame,
    found: ClientsPage,
}

impl Members {
    fn usage_of(&self, member: u64) -> Option<&MemberUsage> {
        self.usage.iter().find(|usage| usage.member == member)
    }
}

pub(crate) async fn workers(visit: &Visit) -> Result<Answer, Failure> {
    let found = visit.console.member.workers().await?;
    let frame = Frame::new(visit, "Workers", "/workers").live();
    Ok(ok(&Workers { frame, found }))
}

pub(crate) async fn clients(visit: &Visit) -> Result<Answer, Failure> {
    if !visit.may_act() {
        return Err(Failure::Forbidden(
            "This page lists tokens and their permissions, so a read-only visitor cannot see it."
                .to_owned(),
        ));
    }
    let found = visit.console.member.clients().await?;
    Ok(ok(&Clients { frame: Frame::new(visit, "Clients", "/clients").live(), found }))
}

pub(crate) async fn members(visit: &Visit) -> Result<Answer, Failure> {
    let (status, usage) = tokio::join!(visit.console.member.status(), visit.console.member.usage());
    let frame = Frame::new(visit, "Members", "/members").live();
    Ok(ok(&Members { frame, status, usage: usage.unwrap_or_default() }))
}

fn role(role: Role) -> &'static str {
    match role {
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Learner => "learner",
    }
}

/// How a member is heard, and the class of that word.
fn contact(contact: Contact) -> (&'static str, &'static str) {
    match contact {
        // The status is that of the leader, so `Here` need not be the member of this console.
        Contact::Here | Contact::Heard => ("reachable", "good"),
        Contact::Silent => ("unreachable", "bad"),
        Contact::Dead => ("dead", "bad"),
        Contact::Unknown => ("unknown", "plain"),
    }
}
