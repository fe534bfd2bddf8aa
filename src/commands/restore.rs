//! `beanpole restore`.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};

use super::connection::block_on;
use super::exit::{
    Step, backup_failed, failed, keep_files_private, report, say, say_now, setup_failed, usage,
};
use super::new_cluster::{NewCluster, with_start};
use super::new_member::{configure, warn_of_foreign};
use super::without_root::confirm_member;
use beanpole_config::{
    MemberFlags, PORT_DEFAULT, check_new_member, data_dir_of_server, path_parser, shell_word,
};
use beanpole_planted::Bug;
use beanpole_setup::{Choices, HostLock, Keys, Layout, MemberAddress, read_recovery_key};
use beanpole_tls::{KeyFiles, RecoveryKey};
use beanpole_tools::backup::{self, Kept, Outcome, Restoration};

/// Restore a backup as a new cluster, or into a data directory
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("place").args(["address", "config", "data_dir"]).required(true).multiple(true),
    group = ArgGroup::new("in_place").args(["address", "config"]).multiple(true),
    after_help = "With --address, this host becomes the first member of a new cluster, and the command prints how \
                  to join the others. With only --config, the backup replaces the data of that server. Both keep the \
                  previous data in a subdirectory. With only --data-dir, the directory must be new, and nothing is \
                  started.\nJobs deleted since the backup reappear. So do revoked tokens, unless the data on this host has their \
                  revocation."
)]
pub(super) struct Arguments {
    /// The backup: a directory, a tar file, or - for standard input
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    from: PathBuf,

    /// --from is a directory of backups, as `backup --keep` fills it: restore the newest
    #[arg(long)]
    newest: bool,

    /// The DNS name or IP address by which other hosts reach this one
    #[arg(long, value_name = "HOST")]
    address: Option<String>,

    /// The recovery key, a file with it, or - for standard input. With it, agents and operators keep their access
    #[arg(long, value_name = "KEY", requires = "address")]
    recovery_key: Option<String>,

    /// Only test the backup and the key: the member gets a new CA, so that no agent or operator connects to it
    #[arg(long, requires = "address", conflicts_with_all = ["again", "config"])]
    trial: bool,

    /// Restore even if this member was restored before. Without this, a repeated command only starts it
    #[arg(long, requires = "address")]
    again: bool,

    /// Go on even if the cluster is running with a quorum. Its agents then leave it, and its newer jobs, behind
    #[arg(long, requires = "in_place")]
    force: bool,

    /// The data directory (default with --address: that of the package, or ~/.local/state/beanpole/member)
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser())]
    data_dir: Option<PathBuf>,

    /// The configuration file (default with --address: that of the package, or config.toml in the data directory)
    #[arg(long, value_name = "FILE", value_parser = path_parser())]
    config: Option<PathBuf>,

    /// The base port, as for `cluster create` (default: that of the old cluster, or 11300)
    #[arg(long, value_name = "PORT", requires = "address")]
    port: Option<u16>,

    /// Run the server in this process, even if the systemd unit is installed
    #[arg(long, requires = "in_place")]
    foreground: bool,

    /// Only write the member's files, for `beanpole member` to start
    #[arg(long, requires = "address", conflicts_with_all = ["foreground", "trial"])]
    no_start: bool,

    /// Print the result as one line of JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    flags: MemberFlags,
}

impl Arguments {
    pub(super) fn run(mut self, bug: Option<Bug>) -> Step {
        keep_files_private();
        if self.newest {
            self.from = backup::newest_in(&self.from).map_err(backup_failed)?;
            say(&format!("The newest backup is {}.", self.from.display()));
        }
        if self.address.is_none() && !self.flags.values().is_empty() {
            return Err(usage("server settings need --address"));
        }
        if let (None, None, Some(dir)) = (&self.address, &self.config, &self.data_dir) {
            return self.only_write(dir);
        }
        let is_foreground = self.foreground || self.trial;
        let layout = Layout::of_member(self.config.clone(), self.data_dir.clone(), is_foreground);
        let layout = layout.map_err(setup_failed)?;
        confirm_member(&layout, is_foreground).map_err(setup_failed)?;
        let host = HostLock::take(&layout).map_err(setup_failed)?;
        let restored = match &self.address {
            // A member with a name listens on all interfaces.
            Some(name) if self.trial && name == "localhost" => {
                self.create_member(host, "127.0.0.1")?
            }
            Some(name) => self.create_member(host, name)?,
            None => self.replace_data(host)?,
        };
        match self.trial {
            _ if self.no_start => restored.leave_stopped(self.json),
            true => restored.start_trial(self.json, bug),
            false => restored.start(self.foreground, self.json, bug),
        }
    }

    fn only_write(&self, dir: &Path) -> Step {
        let host = HostLock::of_new_directory(dir).map_err(setup_failed)?;
        let restoration = Restoration::begin(&self.from, dir).map_err(backup_failed)?;
        let has_keys = restoration.keys().is_some();
        let mut outcome =
            restoration.finish(Kept::All, None).map_err(backup_failed)?.outcome(dir, true);
        host.give_queue_to_owner().map_err(setup_failed)?;
        let dir = shell_word(dir);
        let command = match has_keys {
            false => format!("beanpole --data-dir {dir}"),
            true => format!("beanpole cluster create --address HOST --data-dir {dir}"),
        };
        outcome.text += "\nIt has no CA or cluster secret. For a cluster from `cluster create`, restore with --address \
                         and --recovery-key instead, so that agents and operators keep their access.";
        report(Ok(with_start(outcome, &command)), self.json)
    }

    /// For a single server, or a cluster that was set up by hand.
    fn replace_data(&self, host: HostLock) -> Step<NewCluster> {
        let (layout, plan) =
            (host.layout(), block_on(host.plan_data_restore(self.force)).map_err(setup_failed)?);
        if self.data_dir.is_some() {
            return Err(usage("without --address, pass either --config or --data-dir"));
        }
        let variable = std::env::var_os("BEANPOLE_DATA_DIR");
        // A file that names no directory gives a server another default than a member.
        let of_server = data_dir_of_server(None, variable, self.config.clone()).map_err(usage)?;
        let of_server = of_server.and_then(|it| std::path::absolute(it).ok());
        if !layout.is_service && of_server.as_ref() != Some(&layout.data_dir) {
            return Err(usage(format!(
                "{} has no `data_dir`: set it to the server's data directory",
                layout.config.display()
            )));
        }
        let draft = host.new_draft().map_err(setup_failed)?;
        let restored = Restoration::begin(&self.from, &draft)
            .and_then(|it| it.finish(Kept::All, Some(&layout.data_dir)));
        let outcome = restored.map_err(backup_failed)?.outcome(&layout.data_dir, true);
        let previous = host.carry_out(&plan, 0).map_err(setup_failed)?.previous;
        Ok(NewCluster { host, outcome, previous })
    }

    fn create_member(&self, host: HostLock, name: &str) -> Step<NewCluster> {
        let (key, layout, mut choices) = (self.key()?, host.layout(), Choices::default());
        (choices.is_trial, choices.is_again, choices.is_declared) =
            (self.trial, self.again, self.no_start);
        (choices.is_forced, choices.is_port_given) = (self.force, self.port.is_some());
        let configured_life = check_new_member(&layout.config, &self.flags).map_err(usage)?;
        let address =
            MemberAddress::new(name, self.port.unwrap_or(PORT_DEFAULT)).map_err(setup_failed)?;
        let draft = block_on(host.begin_restore(&address, &choices)).map_err(setup_failed)?;
        let restoration = Restoration::begin(&self.from, &draft).map_err(backup_failed)?;
        let (sealed, unsealed) = (restoration.keys(), unseal(&restoration, key.as_ref())?);
        let life = sealed
            .and_then(|it| u32::try_from(it.certificate_seconds).ok())
            .unwrap_or(configured_life);
        let settings = sealed.map(|it| it.settings.clone()).unwrap_or_default();
        let flags = self.flags.clone().agreeing_with(&settings, &layout.config);
        check_new_member(&layout.config, &flags).map_err(usage)?;
        let facts = (restoration.cluster(), restoration.entry(), sealed);
        let plan =
            block_on(host.plan_restore((&address, &choices), facts, unsealed, backup::members_of))
                .map_err(setup_failed)?;
        if let Some(address) = &plan.survivor {
            say_now(&format!(
                "warning: a member of the backup's cluster is still running at {address}, and may have newer jobs. To \
                 keep those, stop this host, and recover that member instead: see docs/operate/recovery.md."
            ));
        }
        let outcome =
            plan.restored().map(|it| self.write_queue(restoration, it, layout)).transpose()?;
        let previous = host.carry_out(&plan, life).map_err(setup_failed)?.previous;
        configure(&host, &flags, true).map_err(setup_failed)?;
        if !self.no_start && !self.trial {
            warn_of_foreign(&address, layout);
        }
        let repeated = "This member already comes from that backup, and starts with the data that it has now. To go \
                        back to the backup, pass --again.";
        Ok(match outcome {
            Some(outcome) => NewCluster { host, outcome, previous },
            None => NewCluster::unchanged(host, repeated),
        })
    }

    /// Writes the jobs into the draft, and says what becomes of the hosts.
    fn write_queue(
        &self,
        restoration: Restoration,
        (address, keys): (String, Keys),
        layout: &Layout,
    ) -> Step<Outcome> {
        let old = restoration.keys().map(|it| it.addresses.clone()).unwrap_or_default();
        let kept = match keys {
            Keys::Unsealed(_) | Keys::Local => Kept::Clients,
            Keys::New => Kept::Uninvited,
            Keys::Trial => Kept::Nothing,
        };
        let keeps_hosts = kept == Kept::Clients;
        let mut outcome = restoration
            .finish(kept, Some(&layout.data_dir))
            .map_err(backup_failed)?
            .outcome(&layout.data_dir, keeps_hosts);
        outcome.text += &format!("\n{}", self.described(&keys).replace("HOST", &address));
        if keeps_hosts && !old.is_empty() {
            outcome.text += &format!(
                "\nThe old members were at {}. This one is at {}. Invited hosts that are not listed above must \
                 join again: see Restore in docs/operate/recovery.md.",
                old.join(", "),
                address,
            );
        }
        // Only the operator knows of a later rotation. With these files in place, --again would keep their keys.
        if matches!(keys, Keys::Unsealed(_)) {
            outcome.text += &format!(
                "\nIf you have run `cluster rotate` since this backup, invited hosts refuse its CA. In that case, stop \
                 this member, move the contents of {} elsewhere, and repeat this command without --recovery-key.",
                layout.data_dir.display()
            );
        }
        let lost = outcome.json["revoked"].as_array().map_or(0, Vec::len);
        if matches!(keys, Keys::New) && lost > 0 && !old.is_empty() {
            outcome.text += "\nwarning: the invited hosts that are listed above lose their access. If you have run `cluster \
                             rotate` since this backup, no key can prevent that: restore on a host that still has its `credentials`, or \
                             invite them again. Otherwise, you can \
                             stop this member, and repeat this command with --recovery-key KEY --again.";
        }
        Ok(outcome)
    }

    fn key(&self) -> Step<Option<RecoveryKey>> {
        let input = backup::STANDARD_STREAM;
        if self.recovery_key.as_deref() == Some(input) && self.from == Path::new(input) {
            return Err(usage(
                "the backup and the recovery key cannot both come from standard input",
            ));
        }
        self.recovery_key.as_deref().map(read_recovery_key).transpose().map_err(setup_failed)
    }

    fn described(&self, keys: &Keys) -> &'static str {
        match keys {
            Keys::Local if self.recovery_key.is_some() => {
                "The keys were rotated after this backup, so the cluster keeps the newer CA and the tokens file of \
                 this host. Agents, operators and monitors continue once a member runs at an address that they know."
            }
            Keys::Unsealed(files) if !files.has_tokens() => {
                "The cluster keeps its CA, but the backup lacks the tokens file: add its lines to credentials/tokens. \
                 Agents, operators and monitors continue once a member runs at an address that they know. Otherwise, \
                 run `beanpole point HOST` on each."
            }
            Keys::Unsealed(_) | Keys::Local => {
                "The cluster keeps its CA and its tokens file. Agents, operators and monitors continue once a member \
                 runs at an address that they know. Otherwise, run `beanpole point HOST` on each."
            }
            Keys::Trial if self.recovery_key.is_some() => {
                "The recovery key fits. This trial has a new CA, so no agent or operator connects to it."
            }
            Keys::Trial => "This trial has a new CA, so no agent or operator connects to it.",
            _ if self.no_start => {
                "Without the recovery key, the cluster has a new CA. Declared agents continue, and declared operators \
                 repeat `beanpole login`. Invite other hosts again under their old names."
            }
            _ => {
                "Without the recovery key, the cluster has a new CA. Invite each agent, operator and monitor again \
                 under its old name, with --agent, --admin, --backup or --monitor of `cluster invite`."
            }
        }
    }
}

/// A key that was given must fit, even in a trial.
fn unseal(backup: &Restoration, key: Option<&RecoveryKey>) -> Step<Option<KeyFiles>> {
    let Some(key) = key else { return Ok(None) };
    let Some(sealed) = backup.keys() else {
        return Err(failed(
            "this backup contains no keys, because it was made by a release before 0.4.0, or of a server that \
             was set up by hand or had damaged key files: repeat the command without --recovery-key",
        ));
    };
    if key.id() != sealed.key_id {
        return Err(failed(format!(
            "wrong recovery key: this backup needs the one that begins with beanpole-recovery-{}, not with \
             beanpole-recovery-{}. Each `cluster rotate` prints a new key. If that one is your newest, pass it. \
             Only if you have rotated since this backup, do not use the older key, whose CA your hosts no \
             longer trust, and repeat this command without --recovery-key. It then says whether you have to invite the hosts again",
            sealed.key_id,
            key.id()
        )));
    }
    let files = KeyFiles::unseal(&sealed.sealed, backup.cluster(), key);
    files.map(Some).ok_or_else(|| failed("the keys in this backup are damaged: use another backup"))
}
