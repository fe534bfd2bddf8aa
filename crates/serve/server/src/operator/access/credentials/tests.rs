use super::draft::KEPT_SECONDS;
use super::*;
use crate::access::{hash, shown_hash};
use beanpole_protocol::admin::Invitation;
use beanpole_queue::{CREDENTIALS_MAX, Credential, CredentialKind, InvitationRecord, Level};

/// A leader, whose wall clock and logical time are both `now`.
fn as_stored_at_level_3(kind: CredentialKind) -> CredentialKind {
    match kind {
        CredentialKind::IssuedToken(record) if record.group.is_some() => CredentialKind::Invited,
        CredentialKind::IssuedToken(_) => CredentialKind::Token,
        CredentialKind::IssuedInvitation(InvitationRecord {
            client,
            expires_at,
            uses,
            claims,
            ..
        }) => CredentialKind::Invitation { client, expires_at, uses, claims },
        old => old,
    }
}

struct Leader {
    book: CredentialBook,
    /// The level whose forms the stored entries have.
    level: Level,
    now: u64,
    serving_seconds: u64,
    secret: &'static str,
}

impl Leader {
    fn at(level: u32) -> Self {
        Self {
            book: CredentialBook::default(),
            level: Level(level),
            now: 100,
            serving_seconds: 100,
            secret: "first",
        }
    }

    fn ask(&mut self, request: AccessRequest) -> Result<String, String> {
        let derived_hash = &|name: &str| Some(hash(&format!("{} {name}", self.secret)));
        let (now, is_in_file) = (self.now, &|name: &str| name == "filed");
        let issuer_in_file = &|name: &str| is_in_file(name).then(|| name.to_owned());
        let facts = Facts {
            now,
            logical_seconds: now,
            serving_seconds: self.serving_seconds,
            is_in_file,
            issuer_in_file,
            derived_hash,
        };
        let (change, name) = decide(&self.book, &request, &facts).map_err(|it| it.to_string())?;
        self.book = self.book.after(&change).expect("the queue accepts it");
        if self.level < Level::CREDENTIAL_ISSUERS {
            self.book
                .entries
                .values_mut()
                .for_each(|it| it.kind = as_stored_at_level_3(it.kind.clone()));
        }
        Ok(name)
    }

    fn invite(&mut self, invitation: Invitation) -> Result<String, String> {
        self.ask(AccessRequest::Invite(invitation))
    }

    fn fleet(&mut self, name: &str) -> Result<String, String> {
        let invitation = invitation(name, Some("web"), 1);
        self.ask(AccessRequest::InviteFleet { invitation, idle_seconds: 60 })
    }

    fn redeem(&mut self, invitation: &str, secret: &str) -> Result<String, String> {
        let (invitation, claim) = (invitation.to_owned(), shown_hash(secret));
        self.ask(AccessRequest::Redeem { invitation, claim, signing_request: None })
    }

    fn admin(&mut self, name: &str) -> Result<String, String> {
        let (hash, allow) = (shown_hash(name), vec!["admin".to_owned()]);
        self.ask(AccessRequest::NewToken { name: name.to_owned(), hash, allow })
    }

    /// Returns the lists of the report: revoked, cancelled, remaining and open.
    fn revoke(&mut self, name: &str, all: bool) -> [String; 4] {
        let report = revocation(&self.book, (name, all), self.now).expect("it ends something");
        self.ask(AccessRequest::Retire { name: name.to_owned(), all }).unwrap();
        [report.revoked, report.cancelled, report.remaining, report.open].map(|it| it.join(" "))
    }

    fn fill(&mut self, length: usize) {
        let token = Credential { hash: [0; 32], allow: String::new(), kind: CredentialKind::Token };
        let names = self.book.entries.len()..length;
        self.book.entries.extend(names.map(|name| (name.to_string(), token.clone())));
    }

    fn names(&self) -> String {
        self.book.entries.keys().cloned().collect::<Vec<_>>().join(" ")
    }
}

fn invitation(name: &str, client: Option<&str>, uses: u32) -> Invitation {
    Invitation {
        name: name.to_owned(),
        hash: shown_hash(name),
        client: client.map(str::to_owned),
        allow: client.iter().map(|_| "put=mail".to_owned()).collect(),
        seconds: 10,
        uses,
        issuer: None,
        is_renewable: false,
    }
}

fn by(issuer: &str, invitation: Invitation) -> Invitation {
    Invitation { issuer: Some(issuer.to_owned()), ..invitation }
}

#[test]
fn each_host_spends_one_use_and_may_repeat_it_after_the_expiry() {
    for mut leader in [3, 4].map(Leader::at) {
        leader.invite(invitation("join-1", Some("app"), 2)).unwrap();
        for (secret, name) in [("a", "app"), ("a", "app"), ("b", "app-2")] {
            assert_eq!(leader.redeem("join-1", secret).as_deref(), Ok(name));
        }
        assert!(leader.redeem("join-1", "c").unwrap_err().contains("used up"));
        leader.now = 500;
        assert_eq!(leader.redeem("join-1", "b").as_deref(), Ok("app-2"));
        assert_eq!(leader.book.entries["app-2"].allow, "put=mail");
    }
}

#[test]
fn an_expired_invitation_and_a_revoked_token_create_nothing() {
    for mut leader in [3, 4].map(Leader::at) {
        leader.invite(invitation("join-1", Some("app"), 2)).unwrap();
        leader.redeem("join-1", "a").unwrap();
        leader.now = 110;
        assert!(leader.redeem("join-1", "b").unwrap_err().contains("expired"));
        leader.ask(AccessRequest::Revoke { name: "app".to_owned() }).unwrap();
        assert!(leader.redeem("join-1", "a").unwrap_err().contains("revoked"));
        assert_eq!(leader.names(), "", "the invitation is revoked with its token");
    }
}

#[test]
fn the_next_change_removes_stale_invitations() {
    let mut leader = Leader::at(3);
    leader.invite(invitation("join-1", Some("app"), 1)).unwrap();
    leader.now = 111 + KEPT_SECONDS;
    leader.admin("ops").unwrap();
    assert_eq!(leader.names(), "ops");
}

#[test]
fn a_revocation_cancels_what_the_operator_has_issued_and_names_what_stays() {
    let mut leader = Leader::at(3);
    leader.admin("bob").unwrap();
    leader.invite(by("bob", invitation("join-old", None, 1))).unwrap();
    leader.level = Level(4);
    leader.invite(by("bob", invitation("join-1", None, 1))).unwrap();
    leader.invite(by("bob", invitation("join-2", Some("app"), 1))).unwrap();
    leader.invite(by("filed", invitation("join-3", None, 1))).unwrap();
    leader.redeem("join-2", "a").unwrap();
    assert_eq!(leader.revoke("bob", false), ["bob", "join-1", "app", "join-old"]);
    assert_eq!(leader.names(), "app join-3 join-old");
    let late = leader.invite(by("bob", invitation("join-4", None, 1)));
    assert!(late.unwrap_err().contains("bob was revoked"));
}

#[test]
fn more_hosts_can_be_invited_under_a_name_and_all_of_them_revoked() {
    let mut leader = Leader::at(3);
    leader.invite(invitation("join-1", Some("web"), 9)).unwrap();
    ["a", "b", "c"].iter().for_each(|host| _ = leader.redeem("join-1", host).unwrap());
    leader.level = Level(4);
    assert_eq!(leader.revoke("web-2", false), ["web-2", "", "", "join-1"]);
    assert_eq!(leader.revoke("web", false), ["web", "join-1", "web-3", ""]);
    leader.invite(invitation("join-2", Some("web"), 9)).unwrap();
    let names = ["d", "e", "f"].map(|host| leader.redeem("join-2", host).unwrap());
    assert_eq!(names, ["web", "web-2", "web-4"]);
    leader.admin("web-7").unwrap();
    assert_eq!(leader.revoke("web", true), ["web web-2 web-3 web-4", "join-2", "", ""]);
}

#[test]
fn a_fleet_keeps_its_invitation_when_it_is_renewed_but_not_across_new_keys() {
    let mut leader = Leader::at(4);
    leader.fleet("join-1").unwrap();
    assert_eq!(leader.redeem("join-1", "a").as_deref(), Ok("web-1"));
    assert_eq!(leader.revoke("web-1", false), ["web-1", "", "", "join-1"]);
    leader.now = 200;
    assert!(leader.redeem("join-1", "b").unwrap_err().contains("expired"));
    assert_eq!(leader.fleet("join-2").as_deref(), Ok("join-1"));
    assert!(leader.redeem("join-1", "a").unwrap_err().contains("revoked"));
    assert_eq!(leader.redeem("join-1", "b").as_deref(), Ok("web-2"));
    leader.secret = "second";
    assert!(leader.redeem("join-1", "c").unwrap_err().contains("older than"));
    leader.fleet("join-3").unwrap();
    assert_eq!(leader.redeem("join-1", "c").as_deref(), Ok("web-3"));
}

#[test]
fn only_tokens_of_a_fleet_expire_and_only_without_a_later_use() {
    let mut leader = Leader::at(4);
    leader.admin("ops").unwrap();
    leader.fleet("join-1").unwrap();
    ["a", "b"].iter().for_each(|host| _ = leader.redeem("join-1", host).unwrap());
    leader.now += 61;
    let unused = ["ops", "web-1", "web-2"].map(str::to_owned).to_vec();
    leader.ask(AccessRequest::NoteUse { used: vec!["web-2".to_owned()], unused: vec![] }).unwrap();
    leader.ask(AccessRequest::NoteUse { used: vec![], unused }).unwrap();
    assert_eq!(leader.names(), "join-1 ops web-2");
}

#[test]
fn the_expired_invitation_of_a_fleet_stays_while_the_fleet_has_hosts() {
    let mut leader = Leader::at(4);
    leader.fleet("join-1").unwrap();
    leader.redeem("join-1", "a").unwrap();
    leader.now += 1000 * 86_400;
    leader.admin("ops").unwrap();
    assert_eq!(leader.names(), "join-1 ops web-1");
    leader.ask(AccessRequest::NoteUse { used: vec![], unused: vec!["web-1".to_owned()] }).unwrap();
    leader.admin("other").unwrap();
    assert_eq!(leader.names(), "ops other");
}

#[test]
fn a_full_book_takes_members_and_a_fleet_leaves_room_for_operators() {
    let mut leader = Leader::at(4);
    leader.fleet("join-fleet").unwrap();
    leader.invite(invitation("join-spent", Some("app"), 1)).unwrap();
    leader.redeem("join-spent", "a").unwrap();
    leader.fill(FLEET_ENTRIES_MAX);
    leader.redeem("join-fleet", "b").expect("the spent invitation makes room");
    assert!(leader.redeem("join-fleet", "c").unwrap_err().contains("maximum for fleets"));
    leader.admin("ops").unwrap();
    leader.fill(CREDENTIALS_MAX);
    assert!(leader.admin("other").unwrap_err().contains("the maximum"));
    for number in 0..40 {
        let name = leader.invite(invitation(&format!("join-{number}"), None, 1)).unwrap();
        leader.redeem(&name, "member").unwrap();
    }
}

#[test]
fn a_revoked_host_cannot_use_any_invitation_of_its_fleet() {
    let mut leader = Leader::at(4);
    leader.fleet("join-b").unwrap();
    let earlier = leader.book.entries["join-b"].clone();
    leader.book.entries.insert("join-a".to_owned(), earlier);
    assert_eq!(leader.redeem("join-b", "host").unwrap(), "web-1");
    leader.revoke("web-1", false);
    assert!(leader.redeem("join-b", "host").unwrap_err().contains("revoked"));
}

#[test]
fn a_full_fleet_reuses_the_places_of_its_stopped_hosts_only() {
    let mut leader = Leader::at(4);
    for fleet in ["web", "cron"] {
        let invitation = Invitation { seconds: 9000, ..invitation(fleet, Some(fleet), 1) };
        leader.ask(AccessRequest::InviteFleet { invitation, idle_seconds: 4000 }).unwrap();
    }
    ["running", "stopped"].iter().for_each(|host| _ = leader.redeem("web", host).unwrap());
    leader.fill(FLEET_ENTRIES_MAX);
    leader.now += 1000;
    leader.ask(AccessRequest::NoteUse { used: vec!["web-1".to_owned()], unused: vec![] }).unwrap();
    leader.redeem("web", "new").expect_err("a quarter of the limit is not over");
    leader.now += 1;
    leader.redeem("cron", "new").expect_err("it is another fleet");
    leader.serving_seconds = 5;
    leader.redeem("web", "new").expect_err("hosts are still returning after an outage");
    leader.serving_seconds = 60;
    leader.redeem("web", "new").unwrap();
    assert!(leader.names().ends_with(" web web-1 web-3"));
    leader.redeem("web", "another").expect_err("all others are running");
}
