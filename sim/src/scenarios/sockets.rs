//! The simulation's own sockets: they behave as the kernel's on loopback, and keep their time limits.

use std::io;
use std::net::Shutdown;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use beanpole_chaos::workload::{Host, REPLY_LIMIT};
use beanpole_system::listener::Listener;
use beanpole_system::net::Socket;
use tokio::io::Interest;
use tokio::time::{sleep, timeout};

use crate::client::Outside;
use crate::world::{Machine, OUTSIDE, now};

/// Long enough for a packet on loopback.
const SETTLE: Duration = Duration::from_millis(50);

pub(super) async fn simulated_sockets_behave_as_those_of_linux() -> Result<()> {
    // Another thread has the real machine.
    let real = std::thread::spawn(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(cases("127.0.0.1:0"))
    });
    let real = real.join().map_err(|_| anyhow!("the cases have panicked"))??;
    let simulated = cases(&Machine::address(OUTSIDE, 1).to_string()).await?;
    ensure!(real == simulated, "Linux: {real:#?}\nthe model: {simulated:#?}");
    Ok(())
}

/// Q16 would mistake a shorter wait for a connection that the agent has closed.
pub(super) async fn a_client_gives_up_no_earlier_than_its_limit() -> Result<()> {
    let (_listener, address) = Listener::bind(&Machine::address(OUTSIDE, 1).to_string()).await?;
    let wire = Outside.connect(address, REPLY_LIMIT).await?;
    // As in the workload, the clock is read more than once before the wait.
    let (_, began) = (now(), now());
    ensure!(!wire.wait(true, REPLY_LIMIT).await?, "a silent server has replied");
    let waited = now().since(began);
    ensure!(waited >= REPLY_LIMIT, "the client gave up after {waited:?}");
    Ok(())
}

async fn cases(address: &str) -> io::Result<Vec<String>> {
    let (listener, address) = Listener::bind(address).await?;
    let pair =
        async || io::Result::Ok((Socket::connect(address).await?, listener.accept().await?.0));
    let mut seen = Vec::new();

    let (client, server) = pair().await?;
    seen.push(format!("idle: {}", look(&server).await));
    client.write_all(b"ab").await?;
    client.shutdown(Shutdown::Write);
    seen.push(format!("half-closed: {}", look(&server).await));
    server.write_all(b"c").await?;
    drop(server);
    seen.push(format!("closed after a reply: {}", look(&client).await));

    let (client, server) = pair().await?;
    client.write_all(b"unread").await?;
    sleep(SETTLE).await;
    drop(server);
    seen.push(format!("closed with unread input: {}", look(&client).await));

    let (client, server) = pair().await?;
    drop(server);
    for attempt in 1..=2 {
        sleep(SETTLE).await;
        seen.push(format!(
            "write {attempt} after a close: {}",
            client.write_all(b"x").await.is_ok()
        ));
    }

    let (client, _server) = pair().await?;
    let flood = timeout(10 * SETTLE, client.write_all(&vec![0; 64 << 20])).await;
    seen.push(format!("a full buffer blocks: {}", flood.is_err()));

    let unaccepted = Socket::connect(address).await?;
    drop(listener);
    seen.push(format!("never accepted: {}", look(&unaccepted).await));
    seen.push(format!(
        "no listener: {:?}",
        Socket::connect(address).await.err().map(|it| it.kind())
    ));
    Ok(seen)
}

/// Whether the end of the input is signalled before it is read, the input, and how reading ends.
async fn look(socket: &Socket) -> String {
    sleep(SETTLE).await;
    let is_signalled =
        timeout(SETTLE, socket.ready(Interest::PRIORITY | Interest::ERROR)).await.is_ok();
    let mut input = Vec::new();
    loop {
        match timeout(SETTLE, socket.read_buf(&mut input)).await {
            Ok(Ok(1..)) => {}
            end => {
                return format!(
                    "{is_signalled} {input:?} {:?}",
                    end.map(|it| it.map_err(|it| it.kind()))
                );
            }
        }
    }
}
