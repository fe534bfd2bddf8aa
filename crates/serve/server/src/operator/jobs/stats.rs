//! Reports the statistics of the client protocol to operators, from this member's own copy.

use crate::context::reads;
use crate::operator::state::Operator;
use crate::operator::visible::Visible;
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{PAGE_MAX, Reply};
use beanpole_queue::ConnectionNumber;
use beanpole_raft::Refusal;

impl Operator {
    pub(in crate::operator) fn stats(
        &self,
        tubes: &[String],
        visible: &Visible,
    ) -> Result<Reply, Refusal> {
        if tubes.len() > PAGE_MAX {
            let count = tubes.len();
            return Err(Refusal::Request(format!(
                "too many tubes ({count}): the maximum is {PAGE_MAX}"
            )));
        }
        let names = tubes
            .iter()
            .filter(|name| visible.has(name))
            .map(|name| TubeName::new(name.as_bytes()));
        let names: Vec<_> =
            names.collect::<Result<_, _>>().map_err(|error| Refusal::Request(error.to_string()))?;
        let text = |yaml: &[u8]| String::from_utf8_lossy(yaml).into_owned();
        Ok(self.member.read(|queue, now| {
            // Neither reply depends on the connection.
            let context = self.server.read_context(ConnectionNumber(0), now);
            let hidden = visible.hidden_pools(queue);
            let tubes = names.iter().filter_map(|name| match hidden.contains(name) {
                true => queue.own_tube_stats(name, now),
                false => queue.tube_stats(name, now),
            });
            Reply::Stats {
                server: text(&reads::stats(queue, &context)),
                tubes: tubes.map(|tube| text(&reads::tube_stats(&tube, &context))).collect(),
            }
        }))
    }
}
