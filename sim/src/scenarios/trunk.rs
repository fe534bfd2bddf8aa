//! A client that writes the frames of a trunk itself, so that a bug in the library cannot hide one in the server.
//! The token of a session is the number of its channel.

use anyhow::{Context, Result, ensure};
use beanpole_coordination::versions::VERSION;

use crate::client::{Client, id_in};
use crate::cluster::Cluster;

pub(super) struct Trunk {
    pub client: Client,
}

/// The reply to `resume`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Resumed {
    /// The number of the last command that was carried out.
    pub last: u64,
    /// The number of the reserve that waits, or 0.
    pub waiting: u64,
    /// The numbers and the replies of the commands that were carried out, but not confirmed.
    pub kept: Vec<(u64, String)>,
}

impl Trunk {
    pub(super) async fn to(cluster: &Cluster, member: usize) -> Result<Self> {
        let mut client = cluster.client(member).await?;
        client.expect("trunk 2", "TRUNK 1 ").await?;
        // A member closes the trunk of a client that reports no release.
        let trunk = Self { client };
        trunk.send(1, 1, &format!("note version {VERSION}")).await?;
        Ok(trunk)
    }

    pub(super) async fn open(&mut self, channel: u32, lease_millis: u64) -> Result<()> {
        self.client.send(&format!("open {channel} {channel:032x} {lease_millis}")).await?;
        self.expect_frame(&format!("opened {channel}")).await
    }

    /// Asks to resume a session whose replies have arrived up to the number `answered`.
    pub(super) async fn send_resume(&self, channel: u32, answered: u64) -> Result<()> {
        self.client.send(&format!("resume {channel} {channel:032x} 10000 {answered}")).await
    }

    pub(super) async fn resume(&mut self, channel: u32, answered: u64) -> Result<Resumed> {
        self.send_resume(channel, answered).await?;
        let line = self.client.line().await?;
        let rest = line.strip_prefix(&format!("resumed {channel} ")).unwrap_or_default();
        let numbers = Vec::from_iter(rest.split(' ').filter_map(|it| it.parse::<u64>().ok()));
        let [last, waiting, count] = numbers[..] else { anyhow::bail!("`resume` got {line:?}") };
        let mut kept = Vec::new();
        for _ in 0..count {
            kept.push((id_in(&self.client.line().await?, "was")?, self.client.line().await?));
        }
        Ok(Resumed { last, waiting, kept })
    }

    /// Sends a command, and confirms the replies up to the number `answered`.
    pub(super) async fn send_behind(
        &self,
        channel: u32,
        number: u64,
        answered: u64,
        command: &str,
    ) -> Result<()> {
        let bytes = command.len() + 2;
        self.client.send(&format!("do {channel} {number} {answered} {bytes}\r\n{command}")).await
    }

    /// Sends a command, and confirms the replies to all earlier ones.
    pub(super) async fn send(&self, channel: u32, number: u64, command: &str) -> Result<()> {
        self.send_behind(channel, number, number - 1, command).await
    }

    /// The next frame must be the reply to this command. A `|` separates its line from its body.
    pub(super) async fn reply(&mut self, channel: u32, number: u64) -> Result<String> {
        let head = self.client.line().await?;
        ensure!(head.starts_with(&format!("re {channel} {number} ")), "{head:?} is out of turn");
        let (line, body) = self.client.reply_with_body().await?;
        Ok(if body.is_empty() { line } else { format!("{line}|{}", String::from_utf8(body)?) })
    }

    pub(super) async fn ask(&mut self, channel: u32, number: u64, command: &str) -> Result<String> {
        self.send(channel, number, command).await?;
        self.reply(channel, number).await.with_context(|| format!("no reply to {command:?}"))
    }

    /// Sends commands one by one, with numbers from `first` on, and checks their replies.
    pub(super) async fn expect(
        &mut self,
        channel: u32,
        first: u64,
        transcript: &[(&str, &str)],
    ) -> Result<()> {
        for (number, (command, wanted)) in (first..).zip(transcript) {
            let reply = self.ask(channel, number, command).await?;
            ensure!(reply == *wanted, "{command:?} got {reply:?}, not {wanted:?}");
        }
        Ok(())
    }

    /// Puts a job, and returns its id.
    pub(super) async fn put(&mut self, channel: u32, number: u64, body: &str) -> Result<u64> {
        id_in(&self.ask(channel, number, &put_of(body)).await?, "INSERTED")
    }

    pub(super) async fn expect_frame(&mut self, wanted: &str) -> Result<()> {
        let frame = self.client.line().await?;
        ensure!(frame == wanted, "expected the frame {wanted:?}, got {frame:?}");
        Ok(())
    }
}

pub(super) fn put_of(body: &str) -> String {
    format!("put 0 0 600 {}\r\n{body}", body.len())
}
