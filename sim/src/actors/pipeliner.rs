//! A client that sends many commands at once, also behind a waiting reserve. The workload sends one at a time.

use anyhow::{Result, ensure};

use crate::client::id_in;
use crate::cluster::Cluster;
use crate::world::{pick, within};

pub(super) async fn round(cluster: &Cluster, round: u32) -> Result<()> {
    let mut client = cluster.client(pick(&cluster.members())).await?;
    let (tube, count) = (format!("ops.pipe.{round}"), within(1..6) as usize);
    let mut commands = vec![format!("watch {tube}\r\nignore default\r\nreserve-with-timeout 1")];
    commands.push(format!("use {tube}"));
    commands.extend((0..count).map(|_| "put 0 0 60 1\r\nx".to_owned()));
    commands.push("list-tube-used\r\npeek-ready".to_owned());
    commands.extend((0..count).map(|_| "reserve".to_owned()));
    client.send(&commands.join("\r\n")).await?;
    let using = format!("USING {tube}");
    // A put that overtook the first reserve would end its wait.
    for expected in ["WATCHING 2", "WATCHING 1", "TIMED_OUT", &using] {
        let reply = client.reply().await?;
        ensure!(reply == expected, "expected {expected:?}, got {reply:?}");
    }
    let mut ids = Vec::new();
    for _ in 0..count {
        ids.push(id_in(&client.reply().await?, "INSERTED")?);
    }
    ensure!(ids.is_sorted_by(|a, b| a < b), "the puts got the ids {ids:?}");
    ensure!(client.reply().await? == using, "list-tube-used has overtaken `use`");
    ensure!(id_in(&client.reply().await?, "FOUND")? == ids[0], "peek-ready missed its moment");
    for id in &ids {
        ensure!(client.reserved().await? == *id, "the jobs {ids:?} came in another order");
    }
    for id in ids {
        client.expect(&format!("delete {id}"), "DELETED").await?;
    }
    Ok(())
}
