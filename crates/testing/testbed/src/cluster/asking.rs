//! Requests to the members of a cluster, and waiting until they are in a certain state.

use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use super::admin::{self, Asked, MemberView, ProblemView, Status};
use super::sample::MemberSample;
use super::sample::Watch;
use super::{Cluster, LAG_ENTRIES_MAX, POLL_INTERVAL, TOGETHER_WITHIN};
use crate::PATIENCE;
use crate::clock::{Moment, now};

impl Cluster {
    /// A handle that reads the state of all members, also of later ones.
    pub fn watch(&self) -> Watch {
        self.watch.clone()
    }

    /// The state of a member. Takes up to half a second if it does not answer.
    ///
    /// # Panics
    ///
    /// There is no such member.
    pub fn sample(&self, member: usize, at: Moment) -> MemberSample {
        self.watch.sample(member, at)
    }

    /// The status of the cluster, as a member knows it.
    ///
    /// # Errors
    ///
    /// It does not answer soon.
    pub fn status(&self, member: usize) -> Result<Status, String> {
        admin::status(&self.members[member].data())
    }

    /// Whether a member finds its files intact, when it verifies them for a backup.
    pub fn has_intact_files(&self, member: usize) -> bool {
        let reply = admin::exchange(&self.data(member), r#"{"do":"checkpoint"}"#, PATIENCE);
        reply.is_ok_and(|it| it["newest"].is_u64())
    }

    /// The problems of all members, as one of them collects them.
    pub fn problems(&self, member: usize) -> Result<Vec<ProblemView>, String> {
        let reply = admin::exchange(&self.data(member), r#"{"do":"problems"}"#, PATIENCE)?;
        serde_json::from_value(reply["problems"].clone())
            .map_err(|error| format!("{error}: {reply}"))
    }

    /// Sends a request to the admin socket of a member, and waits until it is done.
    ///
    /// # Errors
    ///
    /// The reason of a refusal.
    pub fn change(&self, member: usize, request: &Value) -> Result<(), String> {
        admin::change(&self.members[member].data(), request)
    }

    /// Like [`Self::change`], but does not wait.
    ///
    /// # Errors
    ///
    /// The member cannot be reached.
    pub fn ask_apart(&self, member: usize, request: &Value) -> Result<Asked, String> {
        Asked::of(&self.members[member].data(), request)
    }

    /// Begins a cluster with one member.
    ///
    /// # Errors
    ///
    /// The reason of a refusal.
    pub fn init(&self, member: usize) -> Result<(), String> {
        self.change(member, &json!({"do": "init"}))
    }

    /// Adds a waiting process to the cluster of `via`.
    ///
    /// # Errors
    ///
    /// The reason of a refusal.
    pub fn add(&self, via: usize, newcomer: usize) -> Result<(), String> {
        let address = self.member_address(newcomer);
        self.change(via, &json!({"do": "add", "address": address}))
    }

    /// Replaces the member with the id `gone` by a waiting process.
    ///
    /// # Errors
    ///
    /// The reason of a refusal.
    pub fn replace(&self, via: usize, gone: u64, newcomer: usize) -> Result<(), String> {
        let address = self.member_address(newcomer);
        self.change(via, &json!({"do": "replace", "member": gone, "address": address}))
    }

    /// The id of a member.
    ///
    /// # Panics
    ///
    /// It does not answer.
    pub fn id(&self, member: usize) -> u64 {
        let status = self.status(member);
        status.unwrap_or_else(|why| panic!("member {member}: {why}\n{}", self.logs())).this_member
    }

    /// Whether `member` can be stopped, according to its `check`.
    ///
    /// # Errors
    ///
    /// It does not answer.
    pub fn can_stop(&self, member: usize) -> Result<bool, String> {
        let data = self.members[member].data();
        let reply = admin::exchange(&data, r#"{"do":"check"}"#, PATIENCE)?;
        reply["can_stop"].as_bool().ok_or_else(|| reply.to_string())
    }

    /// The index of the leader. Waits until a majority of the running processes agrees.
    ///
    /// # Panics
    ///
    /// There is none for a long time.
    pub fn leader(&mut self) -> usize {
        let mut found = None;
        self.wait_for("a leader", TOGETHER_WITHIN, |cluster| {
            found = cluster.leader_now();
            found.is_some()
        });
        found.expect("it was waited for")
    }

    /// The index of a member that is neither the leader nor `other`.
    pub fn follower_beside(&mut self, other: usize) -> usize {
        let leader = self.leader();
        let mut places = (0..self.members.len()).rev();
        places
            .find(|&place| place != leader && place != other && self.members[place].is_running())
            .expect("a cluster has more than two members that run")
    }

    /// The leader that the member with the highest term names, if the leader agrees.
    pub fn leader_now(&mut self) -> Option<usize> {
        let views: Vec<(usize, Status)> = self.views();
        let newest = views.iter().map(|(_, view)| view.term).max()?;
        let leader = views.iter().find(|(_, view)| {
            view.term == newest && view.leader == Some(view.this_member) && view.this_member > 0
        });
        leader.map(|&(place, _)| place)
    }

    /// Waits until all members are voters, heard by the leader, in step with it and serving.
    ///
    /// # Panics
    ///
    /// That takes too long.
    pub fn wait_in_step(&mut self) {
        let all = self.members.len();
        self.wait_for("all members in step", TOGETHER_WITHIN, |cluster| cluster.in_step(all));
    }

    /// Waits until this many members are in step and serve.
    pub fn wait_in_step_of(&mut self, count: usize) {
        self.wait_for("members in step", TOGETHER_WITHIN, |cluster| cluster.in_step(count));
    }

    /// Whether this many members are voters, heard by the leader, in step with it and serving.
    pub fn in_step(&mut self, count: usize) -> bool {
        let Some(leader) = self.leader_now() else { return false };
        let Ok(view) = self.status(leader) else { return false };
        let is_in_step = |member: &&MemberView| {
            member.role != "learner"
                && ["here", "heard"].contains(&member.contact.as_str())
                && member.lag_entries.unwrap_or_default() <= LAG_ENTRIES_MAX
        };
        let serving = self.views().into_iter().filter(|(place, view)| {
            let is_listening = self.members[*place].is_listening();
            view.phase == "serving" && view.leader.is_some() && is_listening
        });
        view.members.iter().filter(is_in_step).count() >= count && serving.count() >= count
    }

    /// Whether a member reports that it serves, and accepts clients.
    pub fn serves(&mut self, member: usize) -> bool {
        self.is_running(member)
            && self.status(member).is_ok_and(|view| view.phase == "serving")
            && self.members[member].is_listening()
    }

    /// Waits until a member reports that it serves, and accepts clients.
    ///
    /// # Panics
    ///
    /// That takes too long.
    pub fn wait_serving(&mut self, member: usize) {
        let what = format!("member {member} to serve");
        self.wait_for(&what, TOGETHER_WITHIN, |cluster| cluster.serves(member));
    }

    /// Waits until `condition` holds.
    ///
    /// # Panics
    ///
    /// It does not within `limit`.
    pub fn wait_for(
        &mut self,
        what: &str,
        limit: Duration,
        condition: impl FnMut(&mut Self) -> bool,
    ) {
        self.wait_until(what, limit, condition).unwrap_or_else(|why| panic!("{why}"));
    }

    /// Waits until `condition` holds.
    ///
    /// # Errors
    ///
    /// It does not within `limit`.
    pub fn wait_until(
        &mut self,
        what: &str,
        limit: Duration,
        mut condition: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), String> {
        let deadline = now() + limit;
        while !condition(self) {
            if now() >= deadline {
                return Err(format!("not within {limit:?}: {what}"));
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Waits until a started process answers at its admin socket.
    pub(super) fn wait_until_it_answers(&mut self, member: usize) -> Result<(), String> {
        let data = self.members[member].data();
        self.wait_until("the administration socket of a new member", TOGETHER_WITHIN, |_| {
            admin::status(&data).is_ok()
        })
        .map_err(|why| format!("{why}\n{}", self.members[member].log_tail()))
    }

    /// The status of the cluster from each member that answers.
    fn views(&mut self) -> Vec<(usize, Status)> {
        let places = 0..self.members.len();
        places
            .filter_map(|place| {
                let member = &mut self.members[place];
                let can_answer = member.is_running() && !member.is_frozen;
                let view = can_answer.then(|| admin::status(&member.data()).ok())??;
                Some((place, view))
            })
            .collect()
    }
}
