//! Credentials that a run revokes, with the hosts that go on trying them.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::application::AGENT_PORT;
use super::host::{Daemon, Host};
use super::operator::{Invitation, Operator};
use beanpole_testbed::{Client, PATIENCE};

/// How long a put through an agent may take. One whose token is rejected keeps its clients waiting.
const REPLY_WITHIN: Duration = Duration::from_secs(1);
/// The application's permissions allow this tube, and no worker watches it.
pub(super) const PROBED_TUBE: &str = "mail.probe";

/// A token or an invitation.
pub(super) struct Credential {
    /// Its name in `token list`.
    pub(super) name: String,
    holder: Holder,
}

enum Holder {
    Operator(Operator),
    /// The first attempt also uses `client`, a connection from before the revocation.
    Agent {
        client: Option<Client>,
        _agent: Daemon,
        host: Host,
    },
    /// An administrator's invitation, and a host that has its join token.
    Invitee {
        token: String,
        host: Host,
    },
}

impl Credential {
    /// Fails unless the credential works, because then a later refusal would show nothing.
    pub(super) fn of_operator(name: &str, operator: Operator, member: &str) -> Result<Self> {
        operator.run(&["tube", "list", "--server", member])?;
        Ok(Self { name: name.to_owned(), holder: Holder::Operator(operator) })
    }

    /// As [`Self::of_operator`].
    pub(super) fn of_agent(name: &str, host: Host, agent: Daemon) -> Result<Self> {
        let mut client = host.connect(AGENT_PORT)?;
        ensure!(can_put(&mut client, PATIENCE), "{name} does not work before it is revoked");
        let holder = Holder::Agent { client: Some(client), _agent: agent, host };
        Ok(Self { name: name.to_owned(), holder })
    }

    /// It is not tried, because that would spend it.
    pub(super) fn of_invitation(Invitation { name, token }: Invitation, host: Host) -> Self {
        Self { name, holder: Holder::Invitee { token, host } }
    }

    /// Tries it in each way that its holder has. `members` are the addresses of the current members.
    pub(super) fn works(&mut self, members: &[String]) -> Result<bool> {
        Ok(match &mut self.holder {
            Holder::Operator(operator) => {
                let is_answered = |options: &[&str]| {
                    operator.once(&[&["tube", "list"], options].concat()).is_ok()
                };
                is_answered(&[]) || members.iter().any(|member| is_answered(&["--server", member]))
            }
            Holder::Agent { client, host, .. } => {
                let mut clients = client.take().into_iter().chain(host.connect(AGENT_PORT).ok());
                clients.any(|mut client| can_put(&mut client, REPLY_WITHIN))
            }
            Holder::Invitee { token, host } => {
                // A profile from the same token would be reused without asking the cluster.
                let profile = host.path(&format!("profile-{}", host.commands()));
                host.attempt(&["login", token, "--profile", &profile])?.is_success
            }
        })
    }
}

fn can_put(client: &mut Client, limit: Duration) -> bool {
    let commands = format!("use {PROBED_TUBE}\r\nput 0 0 60 1\r\nx\r\n");
    client.send(commands.as_bytes()).is_ok()
        && client.reply(limit).is_some()
        && client.reply(limit).is_some_and(|reply| reply.starts_with(b"INSERTED"))
}

/// Whether a report has this name as a word of its own.
pub(super) fn names(report: &str, name: &str) -> bool {
    report.split(|it: char| !it.is_ascii_alphanumeric() && it != '-').any(|word| word == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_names_only_whole_names() {
        assert!(names(r#"{"tokens":["web-2","bob"]}"#, "web-2") && names("It has bob.", "bob"));
        assert!(!names("web-21 web-2-b", "web-2") && !names("web-2", "web"));
    }
}
