//! Sends puts with keys, some of them again. The second attempt must make no second job.
//!
//! If a put gets no reply, the client sends it again on its next connection, to another member. Clients also
//! send answered puts of others again, with the same body, or with another one, which the member has to
//! refuse.

use crate::history::{Command, Reply};

use super::body;
use super::connection::Ended;
use super::hand::Hand;
use super::shared::KeyedPut;

/// The length of a long key: the longest that is allowed.
const KEY_BYTES_MAX: usize = 200;
/// One key in this many is long.
const LONG_ONCE_IN: u64 = 10;

impl Hand<'_> {
    /// Puts a new job as [`Hand::put`] does, with a key of its own.
    pub(super) async fn put_with_key(
        &mut self,
        tube: usize,
        attributes: (u32, u32, u32),
        bytes: u32,
    ) -> Result<Reply, Ended> {
        let body = self.new_body(tube, bytes);
        let is_long = self.random.once_in(LONG_ONCE_IN);
        let digits = if is_long { KEY_BYTES_MAX } else { 1 };
        let key = format!("{:0digits$x}", body.key);
        let (priority, delay, ttr) = attributes;
        let under = Some(key.clone());
        let name = self.tube_name(tube);
        let put = Command::Put { tube: name, priority, delay, ttr, body, under };
        self.send_until_answered(KeyedPut { key, tube, put }).await
    }

    /// Sends the put again that got no reply on the last connection, if there is one.
    pub(super) async fn put_what_was_lost(&mut self) -> Result<(), Ended> {
        let Some(lost) = self.unanswered.take() else { return Ok(()) };
        self.send_until_answered(lost).await.map(drop)
    }

    /// Sends an answered put again, which must only get the same reply.
    pub(super) async fn put_again(&mut self) -> Result<(), Ended> {
        let Some(known) = self.shared.pick_keyed(self.random) else { return Ok(()) };
        self.send(&known, Self::ask_unshared).await.map(drop)
    }

    /// Puts another body with the key of an answered put, which the member has to refuse.
    pub(super) async fn put_another_with_its_key(&mut self) -> Result<(), Ended> {
        let Some(mut known) = self.shared.pick_keyed(self.random) else { return Ok(()) };
        let other = self.new_body(known.tube, body::BODY_BYTES_MIN);
        if let Command::Put { body, .. } = &mut known.put {
            *body = other;
        }
        self.send(&known, Self::ask_unshared).await.map(drop)
    }

    /// Sends a put, and remembers it until it is answered.
    async fn send_until_answered(&mut self, put: KeyedPut) -> Result<Reply, Ended> {
        *self.unanswered = Some(put.clone());
        let reply = self.send(&put, Self::ask).await?;
        *self.unanswered = None;
        if matches!(reply, Reply::Inserted { .. }) {
            self.shared.learn_keyed(put);
        }
        Ok(reply)
    }

    /// Sends the key and the put, unless the tube or the key is refused.
    async fn send(
        &mut self,
        keyed: &KeyedPut,
        ask: impl AsyncFnOnce(&mut Self, Command) -> Result<Reply, Ended>,
    ) -> Result<Reply, Ended> {
        if !self.use_tube(keyed.tube).await? {
            return Ok(Reply::OutOfMemory);
        }
        let reply = self.ask(Command::Key { key: keyed.key.clone() }).await?;
        if reply == Reply::Keyed { ask(self, keyed.put.clone()).await } else { Ok(reply) }
    }
}
