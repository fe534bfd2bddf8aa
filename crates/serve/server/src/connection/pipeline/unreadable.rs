//! A reserve that has got a job whose body this member cannot read. The job is given back, and the worker gets another.

use beanpole_protocol::{CommandName, Reply};
use beanpole_queue::{Action, JobId, Op, Wait};

use super::pending::{Pending, Stage};
use super::{Flow, Pipeline};
use crate::context::LocalCounters;

impl Pipeline {
    /// Handles [`Outcome::Unreadable`](beanpole_queue::Outcome::Unreadable). Returns the ops that follow from it.
    pub(super) fn pass_over(&mut self, job: JobId, local: &LocalCounters) -> Vec<Op> {
        let place = self.in_front().count();
        let Some(Pending::Op(op)) = self.pending.get_mut(place) else {
            unreachable!("an outcome belongs to the first op: {job:?}");
        };
        // Ops behind one that has waited come back as deferred. Any other that was submitted would overtake the repetition.
        let is_last = op.stage == Stage::Waiting || self.counts.sent == 1;
        let is_by_id = op.name == CommandName::ReserveJob;
        let is_repeated = !is_by_id && is_last && !self.has_ended && op.action.is_some();
        if is_repeated {
            // The job returns every few seconds, so a timeout that began again each time would never end.
            if let (Stage::Waiting, Some(Action::Reserve { wait: wait @ Wait::Seconds(_), .. })) =
                (op.stage, &mut op.action)
            {
                *wait = Wait::Seconds(0);
            }
            self.counts.set_stage(op, Stage::Deferred);
            self.flow = Flow::Draining;
        } else {
            self.answered(&if is_by_id { Reply::InternalError } else { Reply::TimedOut }, local);
        }
        let give_back = self.sign_plain(Action::GiveBack { job, is_repeated });
        let give_back = (!self.has_ended).then_some(give_back);
        give_back.into_iter().chain(self.send_deferred()).collect()
    }
}

#[cfg(test)]
mod tests {
    use beanpole_protocol::Command;
    use beanpole_protocol::trunk::ChannelNumber;
    use beanpole_queue::{ConnectionNumber, Outcome};

    use super::*;
    use crate::connection::wire::Wire;

    /// What is submitted and answered after the first of `commands` has got an unreadable job.
    fn after(commands: &[Command], wire: Wire, has_waited: bool) -> String {
        let (mut pipeline, local) = (Pipeline::new(ConnectionNumber(1)), LocalCounters::new());
        pipeline.wire = wire;
        for command in commands {
            let action = command.clone().try_into().expect("it is a change");
            pipeline.op(command.name(), action, None, false).expect("it goes at once");
        }
        let mut outcomes = vec![Outcome::Unreadable { job: JobId(7) }];
        if has_waited {
            outcomes.insert(0, Outcome::Waiting);
            outcomes.extend(commands[1..].iter().map(|_| Outcome::Deferred));
        }
        let ops = outcomes.into_iter().flat_map(|it| pipeline.outcome(it, &local));
        let word = |op: Op| match op.action {
            Action::GiveBack { job: JobId(7), is_repeated: true } => "back-repeated",
            Action::GiveBack { job: JobId(7), is_repeated: false } => "back",
            Action::Reserve { .. } => "reserve",
            Action::Delete { .. } => "delete",
            other => panic!("{other:?}"),
        };
        let words: Vec<&str> = ops.map(word).collect();
        let output = String::from_utf8_lossy(pipeline.output());
        format!("{} = {}", words.join(" "), output.lines().last().unwrap_or("-"))
    }

    #[test]
    fn a_reserve_is_repeated_unless_it_would_be_overtaken() {
        use Command::{Delete, Reserve, ReserveJob};
        let (plain, channel) = (Wire::Plain, Wire::of_channel(ChannelNumber(1)));
        let cases: [(&[Command], _, _, _); 6] = [
            (&[Reserve], plain, false, "back-repeated reserve = -"),
            (&[Reserve], channel, false, "back-repeated reserve = -"),
            (&[Reserve], channel, true, "back-repeated reserve = -"),
            (&[Reserve, Delete(1)], plain, true, "back-repeated reserve delete = -"),
            (&[Reserve, Delete(1)], plain, false, "back = TIMED_OUT"),
            (&[ReserveJob(7)], plain, false, "back = INTERNAL_ERROR"),
        ];
        for (commands, wire, has_waited, expected) in cases {
            assert_eq!(after(commands, wire, has_waited), expected, "{commands:?}");
        }
    }
}
