//! Puts jobs, and checks later that each acknowledged one exists with its body.

use anyhow::{Result, bail, ensure};

use beanpole_testbed::{Client, PATIENCE};

const BODY_BYTES: usize = 8 << 10;

/// The most commands that are pipelined.
const BATCH: usize = 200;

#[derive(Default)]
pub(super) struct Ledger {
    sent: usize,
    acknowledged: Vec<Job>,
}

struct Job {
    id: u64,
    /// Determines its body.
    number: usize,
}

impl Ledger {
    pub(super) fn count(&self) -> usize {
        self.acknowledged.len()
    }

    /// Puts one batch of at most `count` jobs.
    pub(super) fn put(&mut self, mut client: Client, count: usize) -> Result<()> {
        let numbers = self.sent..self.sent + count.min(BATCH);
        self.sent = numbers.end;
        let put = |number| format!("put 0 0 600 {BODY_BYTES}\r\n{}\r\n", body(number));
        client.limit_sending(PATIENCE)?;
        client.send(numbers.clone().map(put).collect::<String>().as_bytes())?;
        for number in numbers {
            let reply = client.reply_line()?;
            let Some(id) = reply.strip_prefix("INSERTED ") else { bail!("a put got {reply}") };
            self.acknowledged.push(Job { id: id.parse()?, number });
        }
        Ok(())
    }

    /// A member answers `peek` from its own copy of a job.
    pub(super) fn verify(&self, mut client: Client) -> Result<()> {
        let peek = |job: &Job| format!("peek {}\r\n", job.id);
        for batch in self.acknowledged.chunks(BATCH) {
            client.send(batch.iter().map(peek).collect::<String>().as_bytes())?;
            for Job { id, number } in batch {
                let reply = client.reply_line()?;
                let expected = format!("FOUND {id} {BODY_BYTES}\r\n{}", body(*number));
                ensure!(reply == expected, "job {id} is lost or changed: {reply:.40}");
            }
        }
        Ok(())
    }
}

fn body(number: usize) -> String {
    format!("{number:016}").repeat(BODY_BYTES / 16)
}
