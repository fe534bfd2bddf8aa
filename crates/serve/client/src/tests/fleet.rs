//! A client that has many others beside it.

use std::time::Duration;

use beanpole_protocol::trunk::Offer;
use bytes::BytesMut;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::LONG;
use crate::{Client, Options};

const FLEET: u32 = 1000;

/// A client of that fleet redials much sooner if no other member answers.
const UNHURRIED: Duration = Duration::from_secs(2);

async fn client_of_a_member() -> (Client, TcpListener) {
    client_with(Options::default()).await
}

async fn client_with(options: Options) -> (Client, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addresses = [listener.local_addr().unwrap().to_string()];
    (Client::connect(addresses, options).unwrap(), listener)
}

/// Accepts the client as a member with this many trunks, and closes the connection when `is_done`.
async fn serve_until(listener: &TcpListener, trunks: u32, is_done: impl Fn() -> bool) {
    offer_until(listener, trunks, false, is_done).await;
}

async fn offer_until(
    listener: &TcpListener,
    trunks: u32,
    refuses_puts: bool,
    is_done: impl Fn() -> bool,
) {
    let view = format!("1 {trunks}\r\n1 up -\r\n");
    let mut frames = BytesMut::from(&*format!("view {}\r\n{view}", view.len()));
    Offer { refuses_puts, accepts_notes: true, ..Offer::default() }.encode(&mut frames);
    let frames = String::from_utf8_lossy(&frames);
    let serve = async {
        let (reader, mut writer) = listener.accept().await.unwrap().0.into_split();
        let mut lines = BufReader::new(reader).lines();
        while !is_done() {
            let line = lines.next_line().await.unwrap().expect("the client stays connected");
            let reply = match line.strip_prefix("ping ") {
                Some(number) => format!("{frames}pong {number}\r\n"),
                None if line.starts_with("trunk ") => "TRUNK 1 1 65535\r\n".to_owned(),
                None => continue,
            };
            writer.write_all(reply.as_bytes()).await.unwrap();
        }
    };
    timeout(LONG, serve).await.expect("the client learns it");
}

#[tokio::test]
async fn the_fleet_size_outlasts_an_outage_and_falls_slowly_after_it() {
    let (client, listener) = client_of_a_member().await;
    serve_until(&listener, FLEET, || client.fleet_size() == FLEET).await;
    drop(listener);
    // Longer than a round.
    sleep(Duration::from_secs(2)).await;
    assert_eq!((client.losses(), client.fleet_size()), (1, FLEET));
    let restarted = TcpListener::bind("127.0.0.1:0").await.unwrap();
    client.set_members(&[restarted.local_addr().unwrap().to_string()]).unwrap();
    serve_until(&restarted, 1, || client.fleet_size() < FLEET).await;
    assert!(client.fleet_size() > FLEET * 3 / 4, "the others have yet to reconnect");
}

#[tokio::test]
async fn a_large_fleet_spreads_its_redials() {
    let (client, listener) = client_of_a_member().await;
    serve_until(&listener, FLEET, || client.fleet_size() == FLEET).await;
    let lost = Instant::now();
    timeout(LONG, listener.accept()).await.expect("it redials").unwrap();
    // The backoff alone is 150 ms at most.
    assert!(lost.elapsed() >= Duration::from_millis(250), "{:?}", lost.elapsed());
}

/// Whether one of 20 clients that lose one of their two members waits for [`UNHURRIED`] before it redials.
async fn is_one_unhurried(other_refuses_puts: bool) -> bool {
    let redial = move || async move {
        let (client, lost) = client_of_a_member().await;
        let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
        client
            .set_members(&[&lost, &other].map(|it| it.local_addr().unwrap().to_string()))
            .unwrap();
        let are_connected = || client.members().iter().all(|(_, sessions)| sessions.is_some());
        let lose = async {
            serve_until(&lost, FLEET, || are_connected() && client.fleet_size() == FLEET).await;
            timeout(UNHURRIED, lost.accept()).await.is_err()
        };
        tokio::select! {
            is_unhurried = lose => is_unhurried,
            () = offer_until(&other, FLEET, other_refuses_puts, || false) => unreachable!(),
        }
    };
    let clients: JoinSet<_> = (0..20).map(|_| redial()).collect();
    clients.join_all().await.contains(&true)
}

#[tokio::test]
async fn clients_that_another_member_serves_spread_their_redials_over_seconds() {
    // Each waits that long with a probability of about 3 in 4.
    assert!(is_one_unhurried(false).await);
}

#[tokio::test]
async fn clients_whose_other_member_refuses_puts_redial_soon() {
    // The best of several counts, because the machine may be busy.
    for _ in 0..5 {
        if !is_one_unhurried(true).await {
            return;
        }
    }
    panic!("some waited for {UNHURRIED:?} each time");
}

#[tokio::test]
async fn a_client_redials_within_a_short_lease_whatever_the_size_of_its_fleet() {
    let lease = Duration::from_secs(1);
    let (client, listener) = client_with(Options { lease, ..Options::default() }).await;
    let mut fastest = LONG;
    // The fastest of several counts, because the machine may be busy.
    for _ in 0..5 {
        serve_until(&listener, u32::MAX, || client.members()[0].1.is_some()).await;
        let lost = Instant::now();
        timeout(LONG, listener.accept()).await.expect("it redials").unwrap();
        fastest = fastest.min(lost.elapsed());
    }
    assert!(fastest < lease, "{fastest:?}");
    assert_eq!(client.fleet_size(), 4000);
}
