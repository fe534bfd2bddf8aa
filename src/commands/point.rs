//! `beanpole point`.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::connection::{DEFAULT_PROFILE, block_on, profile_dir, read_server};
use super::exit::{Step, end, print, say_now, setup_status, usage};
use beanpole_setup::{Profile, Service, SetupError, state_dir};

/// Point the agent, the monitor and the operator's profile on this host at new members
///
/// Needed only after a restore or recovery that has changed all member addresses. A running agent or
/// monitor follows within seconds.
#[derive(Debug, Args)]
#[command(
    after_help = "Exit status: 0 done; 1 refused; 5 bad usage; 69 no member of the cluster answers there."
)]
pub(super) struct Arguments {
    /// One or more member addresses; the default port is 11390
    #[arg(value_name = "HOST[:PORT]", required = true, value_delimiter = ',', value_parser = read_server)]
    members: Vec<String>,

    /// Only this profile, by name or directory, such as an agent's --state-dir (default: BEANPOLE_PROFILE, or the
    /// profile `default` and those of the agent and the monitor)
    #[arg(long, value_name = "NAME", visible_alias = "state-dir")]
    profile: Option<PathBuf>,

    /// Print the result as one line of JSON
    #[arg(long)]
    json: bool,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        let (mut pointed, mut status) = (Vec::new(), Ok(()));
        for dir in self.profiles()? {
            let shown = dir.display().to_string();
            match point(dir, &self.members) {
                Ok(members) if self.json => {
                    pointed.push(json!({"profile": shown, "members": members}))
                }
                Ok(members) => print(&format!("{shown} now uses {}.\n", members.join(", "))),
                Err(error) => {
                    let fix = match error {
                        SetupError::Refused(_) => {
                            ". If its token was revoked, invite this host again, or delete that directory"
                        }
                        SetupError::Unanswered(_) => {
                            ". If the cluster was restored without this host's CA, invite the host again"
                        }
                        _ => "",
                    };
                    status = Err(end(
                        setup_status(&error),
                        format!("cannot update {shown}: {error}{fix}"),
                    ));
                }
            }
        }
        if self.json {
            print(&format!("{}\n", json!({"profiles": pointed})));
        }
        status
    }

    fn profiles(&self) -> Step<Vec<PathBuf>> {
        let variable = std::env::var_os("BEANPOLE_PROFILE").filter(|it| !it.is_empty());
        let mut dirs = match self.profile.clone().or(variable.map(PathBuf::from)) {
            Some(named)
                if Profile::exists(&named)
                    && !profile_dir(&named).is_ok_and(|it| Profile::exists(&it)) =>
            {
                vec![named]
            }
            Some(named) => vec![profile_dir(&named).map_err(usage)?],
            None => {
                let services = [Service::AGENT, Service::MONITOR];
                if services.iter().any(|it| it.needs_root() && it.is_active()) {
                    say_now(
                        "warning: only root can update this host's agent or monitor: also run this command with sudo",
                    );
                }
                let services = services.into_iter().filter(|it| it.is_available());
                let own = [
                    profile_dir(DEFAULT_PROFILE.as_ref()).ok(),
                    state_dir("agent"),
                    state_dir("monitor"),
                ];
                own.into_iter().flatten().chain(services.map(Service::dir)).collect()
            }
        };
        dirs.retain(|dir| Profile::exists(dir));
        if dirs.is_empty() {
            return Err(usage(
                "no profile found: pass --profile with the name of a profile or the state directory of an agent, and \
                 run this as its user or root",
            ));
        }
        Ok(dirs)
    }
}

fn point(dir: PathBuf, members: &[String]) -> Result<Vec<String>, SetupError> {
    let mut profile = Profile::open(dir)?;
    block_on(profile.point_at(members))?;
    profile.keep_addresses(members)?;
    Ok(profile.member_addresses())
}
