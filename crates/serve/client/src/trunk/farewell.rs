//! Gives up a connection without making the member believe that this process has ended.
//!
//! A member frees the jobs of a client whose connection is closed without [`Note::Leaving`]. Writing the note is not
//! enough: the kernel answers late input on a closed socket with a reset, which overtakes whatever is still unsent.

use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;

use beanpole_protocol::trunk::{ChannelNumber, Note};
use tokio::time::timeout;

use super::READ_BYTES;
use crate::state::Trunk;

/// How long the socket stays open. A member that is running closes a silent connection much sooner.
const FAREWELL_MAX: Duration = Duration::from_secs(30);

impl Trunk {
    /// Sends the note, and waits until the member has closed the connection. No session may be left on it.
    pub(crate) async fn give_up(self: Arc<Self>) {
        self.push(&Note::Leaving.frame(ChannelNumber(1)));
        let send = async {
            // After a key rotation, TLS refuses to write. The member then notices only silence.
            if self.write_all().await.is_ok() {
                self.stream.shutdown(Shutdown::Write);
            }
        };
        let discard = async {
            let mut input = Vec::with_capacity(READ_BYTES);
            while matches!(self.stream.socket().read_buf(&mut input).await, Ok(1..)) {
                input.clear();
            }
        };
        drop(timeout(FAREWELL_MAX, async { tokio::join!(send, discard) }).await);
    }
}
