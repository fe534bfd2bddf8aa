//! A cluster that is set up as the manual says: `cluster create` on the first host, and `join` on the others.
//!
//! These commands go on as the server, and take none of its flags. So each member is restarted once when it is a
//! voter, with the flags and the `[cluster]` settings of the options.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::{Cluster, TOGETHER_WITHIN};
use crate::command::{field, join_token, output};

/// How many hosts can use the token that `cluster create` prints.
const FIRST_TOKEN_USES: usize = 2;
/// How long `cluster create` or `join` may take, including the transfer of the jobs.
const SET_UP_WITHIN: Duration = Duration::from_secs(60);

impl Cluster {
    /// Whether `cluster create` has made it.
    pub fn is_created(&self) -> bool {
        self.options.is_created
    }

    /// The directory for the files of the agent or the operator with this name.
    pub fn profile_dir(&self, name: &str) -> PathBuf {
        self.home.path().join(format!("profile-{name}"))
    }

    /// Runs `cluster invite` with these options on the host of a member, and returns the join token.
    ///
    /// # Errors
    ///
    /// What the command says.
    pub fn invite(&self, via: usize, options: &[&str]) -> Result<String, String> {
        let arguments = [&["cluster", "invite", "--json"], options].concat();
        join_token(&output(&mut self.command(via, &arguments))?)
    }

    /// Invites an operator, who runs `login` with `program`. Returns the directory of the profile.
    ///
    /// # Errors
    ///
    /// What a command says.
    pub fn log_in(&self, program: &Path, name: &str) -> Result<PathBuf, String> {
        let (token, profile) = (self.invite(0, &["--admin", name])?, self.profile_dir(name));
        output(Command::new(program).args(["login", &token, "--profile"]).arg(&profile))?;
        Ok(profile)
    }

    /// Runs `join` with `program` on a new host, and waits until that serves. Returns its index.
    ///
    /// # Errors
    ///
    /// What this machine lacks, or the host does not become a member.
    pub fn join_new_host(&mut self, program: &Path, token: &str) -> Result<usize, String> {
        let place = self.prepare_host()?;
        self.set_program(place, program);
        let joined = self.set_up(place, &["join", token], "member");
        // In earlier samples, the restart would look like a crash. `set_up` reports a real one.
        self.watch.add(self.members[place].watched());
        joined.map(|_| place)
    }

    /// Kills a member, removes its data, and lets its host join in place of the member with the id `gone`.
    ///
    /// # Errors
    ///
    /// Its data cannot be removed, or it does not become a member.
    pub fn join_anew(&mut self, member: usize, gone: u64, token: &str) -> Result<(), String> {
        self.kill(member);
        self.try_lose_disk(member)?;
        self.set_up(member, &["join", token, "--replace", &gone.to_string()], "member").map(drop)
    }

    /// Sets up this many members, and waits until all are in step.
    pub(super) fn create(&mut self, count: usize) -> Result<(), String> {
        let (first, program) = (self.new_host()?, self.options.program.clone());
        let mut token = join_token(&self.set_up(first, &["cluster", "create"], "token")?)?;
        for member in 1..count {
            if member > FIRST_TOKEN_USES {
                token = self.invite(first, &[])?;
            }
            self.join_new_host(&program, &token)?;
        }
        self.wait_until("all members in step", TOGETHER_WITHIN, |it| it.in_step(count))
    }

    /// Runs a set-up command until it prints its result, a line of JSON with the field `result_field`. Then restarts
    /// the member, waits until it serves, and returns that line.
    fn set_up(
        &mut self,
        member: usize,
        words: &[&str],
        result_field: &str,
    ) -> Result<String, String> {
        // By default, metrics are served at 127.0.0.1, which members without cables share.
        let has_metrics = self.options.has_metrics || !self.options.has_cables;
        let settings = self.common_settings(member, has_metrics);
        self.members[member].configure_for_setup(&settings);
        let (host, earlier_bytes) = (self.host(member), self.log(member).len());
        let words = [words, &["--address", &host, "--foreground", "--json"]].concat();
        self.spawn_with(member, &words.into_iter().map(str::to_owned).collect::<Vec<_>>(), &[]);
        let mut result = None;
        self.wait_until(&format!("the set-up of member {member}"), SET_UP_WITHIN, |cluster| {
            let log = cluster.log(member);
            let mut lines = log.get(earlier_bytes..).unwrap_or_default().lines();
            result = lines.find(|line| field(line, result_field).is_some()).map(str::to_owned);
            result.is_some() || !cluster.is_running(member)
        })?;
        let log_tail = |cluster: &Self| cluster.members[member].log_tail();
        let result = result.ok_or_else(|| format!("the set-up has failed\n{}", log_tail(self)))?;
        let ended = self.terminate(member);
        if !ended.success() {
            return Err(format!("member {member} after SIGTERM: {ended}\n{}", log_tail(self)));
        }
        self.members[member].add_cluster_settings(&self.options.settings);
        self.spawn(member);
        let what = format!("member {member} to serve");
        self.wait_until(&what, TOGETHER_WITHIN, |it| it.serves(member)).map(|()| result)
    }
}
