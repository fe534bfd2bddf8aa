//! What `restore`, `recover` and `cluster recover` share: they start the first member of a new cluster, or say how to.

use std::path::{Path, PathBuf};

use serde_json::json;

use super::connection::block_on;
use super::exit::{Step, backup_failed, print, report, say_now, setup_failed};
use super::new_member::{conclude, invite_members, start};
use beanpole_config::shell_word;
use beanpole_planted::Bug;
use beanpole_setup::{HostLock, Layout, Plan, establish, wait_until_serving};
use beanpole_tools::backup::{self, BackupError, Outcome};

/// A data directory whose contents have been replaced.
pub(super) struct NewCluster {
    pub(super) host: HostLock,
    /// What it contains.
    pub(super) outcome: Outcome,
    /// Where the previous contents are.
    pub(super) previous: Option<PathBuf>,
}

impl NewCluster {
    /// The result of a repeated command, which has replaced nothing.
    pub(super) fn unchanged(host: HostLock, text: &str) -> Self {
        Self { host, outcome: Outcome { text: text.to_owned(), json: json!({}) }, previous: None }
    }

    /// Runs a trial. Its recovery key is not shown, because it could be mistaken for the real one.
    pub(super) fn start_trial(self, is_json: bool, bug: Option<Bug>) -> Step {
        let Self { host, outcome: Outcome { text, json }, .. } = self;
        host.layout().mark_trial().map_err(setup_failed)?;
        say_now(&text);
        let finish = move |host: HostLock, layout: &Layout| {
            drop(host);
            block_on(establish(layout))?;
            let dir = shell_word(&layout.data_dir);
            let text = format!(
                "The trial is running. Inspect it with `beanpole tube list -b {dir}`, then stop it and delete {dir}."
            );
            conclude(&text, is_json.then_some(json));
            Ok(())
        };
        start(host, true, finish).map_err(setup_failed)?.run(bug)
    }

    /// Reports the result, and starts nothing.
    pub(super) fn leave_stopped(self, is_json: bool) -> Step {
        let Self { host, mut outcome, previous } = self;
        let layout = host.layout();
        if layout.is_service {
            layout.hand_over().map_err(setup_failed)?;
        }
        if let Some(previous) = &previous {
            outcome.text += &format!("\n{}", previous_data(previous));
        }
        outcome.json["previous"] = json!(previous.map(|it| it.display().to_string()));
        report(Ok(outcome), is_json)
    }

    /// Starts the server. Without `must_run`, one that was set up by hand and has no unit is left to its operator.
    pub(super) fn start(self, must_run: bool, is_json: bool, bug: Option<Bug>) -> Step {
        let Self { host, outcome: Outcome { text, mut json }, previous } = self;
        let layout = host.layout();
        say_now(&text);
        let is_created = Layout::has_credentials(&layout.data_dir);
        if is_created {
            say_now(
                "Keep the old members stopped until you run `join` there. They could otherwise form a second cluster, and \
                 accept jobs that this one never sees.\nIf someone else may get a disk of a lost member, run `beanpole cluster \
                 rotate` when the new members have joined.",
            );
        }
        if let Some(previous) = &previous {
            say_now(&previous_data(previous));
        }
        json["previous"] = json!(previous.map(|it| it.display().to_string()));
        if !(is_created || layout.is_service || must_run && layout.config.exists()) {
            let command = server_command(layout);
            say_now("Start the server, and in a cluster `add` the others with empty directories:");
            json["start"] = command.as_str().into();
            print(&format!("{}\n", if is_json { json.to_string() } else { command }));
            return Ok(());
        }
        let finish = move |host: HostLock, layout: &Layout| {
            drop(host);
            if is_created {
                return invite_members(layout, true, is_json.then_some(json));
            }
            block_on(wait_until_serving(layout))?;
            conclude(
                "The server is running. In a cluster, `add` the others with empty directories.",
                is_json.then_some(json),
            );
            Ok(())
        };
        start(host, true, finish).map_err(setup_failed)?.run(bug)
    }
}

/// Makes the new directory `to` with the credentials of `old`, and the queue that `write` puts there.
pub(super) fn copy(
    (old, to): (&Layout, &Path),
    write: impl FnOnce() -> Result<Outcome, BackupError>,
    is_forced: bool,
    is_json: bool,
) -> Step {
    let plan = block_on(Plan::copy(old, is_forced, backup::members_of)).map_err(setup_failed)?;
    let new = HostLock::of_new_directory(to).map_err(setup_failed)?;
    let mut outcome = write().map_err(backup_failed)?;
    outcome.text = super::pasting::with_data_dir(&outcome.text, to);
    new.carry_out(&plan, 0).map_err(setup_failed)?;
    let command = match Layout::has_credentials(to) {
        false => format!("beanpole --data-dir {}", shell_word(to)),
        true => {
            outcome.text += "\nIt has the old keys and a higher generation: once it runs, agents and operators \
                             leave all other members for it.";
            let options = old.copy_config(to).map_err(setup_failed)?;
            format!("beanpole cluster create {options} --data-dir {}", shell_word(to))
        }
    };
    new.give_queue_to_owner().map_err(setup_failed)?;
    report(Ok(with_start(outcome, &command)), is_json)
}

/// Adds the command that starts a server with the new directory.
pub(super) fn with_start(mut outcome: Outcome, command: &str) -> Outcome {
    outcome.text += &format!("\nTo start a server on it where it is now, run:\n{command}");
    outcome.json["start"] = command.into();
    outcome
}

fn server_command(layout: &Layout) -> String {
    match layout.config.exists() {
        true => format!("beanpole --config {}", shell_word(&layout.config)),
        false => format!("beanpole --data-dir {}", shell_word(&layout.data_dir)),
    }
}

fn previous_data(dir: &Path) -> String {
    format!(
        "The previous data is in {}. Do not start a server on it. To return to it, see \"Undo a restore\" in docs/operate/recovery.md.",
        dir.display()
    )
}
