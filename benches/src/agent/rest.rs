//! Measures the memory of an agent for idle connections.

use std::thread;
use std::time::Duration;

use beanpole_testbed::Agent;

use super::crowd;
use crate::common::{
    Fallible,
    client::Client,
    launch::beanpole,
    section::{Section, mebibytes},
    server::{Server, ServerKind},
    watch::Memory,
    wire::Reply,
};

const QUIET: Duration = Duration::from_secs(2);
const RESIDENT_AIM: u64 = 20 << 20;

/// Opens this many connections, sends one command on each, and measures the agent's memory.
///
/// # Errors
///
/// A connection is not served, or the agent has ended.
pub(crate) fn run(connections: u32) -> Fallible<Section> {
    crowd::make_room_for(connections)?;
    let server = Server::start(ServerKind::Beanpole)?;
    let agent = Agent::before(beanpole(), &[server.address()])?;
    let resident = || Memory::of(agent.pid()).ok_or("the agent has gone");
    let before = resident()?;
    let mut idle = Vec::new();
    for _ in 0..connections {
        let mut client = Client::connect(agent.address())?;
        client.send(b"watch jobs\r\n")?;
        match client.receive()? {
            Reply::Line(b"WATCHING 2") => idle.push(client),
            other => return Err(format!("to watch: {other:?}").into()),
        }
    }
    thread::sleep(QUIET);
    let with_them = resident()?;
    let mut section = Section::new(format!("An agent with {connections} connections that rest"));
    section.figure("resident before", mebibytes(before.resident));
    let met = with_them.resident < RESIDENT_AIM;
    let aim = "below 20 MiB";
    section.judged("resident with them", mebibytes(with_them.resident), aim, met);
    section.figure("the most that ever was", mebibytes(with_them.high_water));
    let grown = with_them.resident.saturating_sub(before.resident);
    section.figure("each", format!("{} B", grown / u64::from(connections)));
    Ok(section)
}
