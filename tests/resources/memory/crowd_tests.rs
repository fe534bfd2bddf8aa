//! Many connections, each of which needs much memory.

use std::time::Duration;

use super::*;
use crate::support::{Cluster, ClusterOptions, agent_before_one, alone, cluster_options, now};

const CONNECTIONS: usize = 400;
const SIZE: usize = 65_000;

/// Checks that another client is served normally.
fn serves(client: &mut Client) {
    assert!(client.put("0 0 60", b"beside").expect("answered").starts_with("INSERTED "));
    let reserved = client.ask("reserve-with-timeout 5").expect("answered");
    let id = reserved.split(' ').nth(1).unwrap_or_else(|| panic!("{reserved}"));
    assert_eq!(client.ask(&format!("delete {id}")).expect("answered"), "DELETED");
}

#[test]
fn bodies_that_never_become_whole_do_not_fill_the_memory() {
    let _alone = alone();
    let data = tempfile::tempdir().expect("a temporary directory");
    let mut server = server(Some(data.path()), FLOOR);
    let mut beside = server.connect();
    let unfinished = format!("put 0 0 60 {SIZE}\r\n{}", "x".repeat(SIZE - 1));
    let mut crowd: Vec<Client> = (0..CONNECTIONS)
        .map(|_| {
            let mut client = server.connect();
            client.send(unfinished.as_bytes()).expect("the server takes it");
            client
        })
        .collect();
    serves(&mut beside);
    let peak = peak_bytes(&server);
    assert!(peak < PEAK_BYTES_MAX, "{peak} bytes were resident");
    let mut refused = 0;
    for client in &mut crowd {
        client.send(b"x\r\n").expect("the server takes it");
        let reply = client.reply(PATIENCE).expect("answered");
        refused += usize::from(reply == b"OUT_OF_MEMORY\r\n");
    }
    assert!(refused > CONNECTIONS / 2, "{refused} were refused");
    drop(crowd);
    let reply = beside.put("0 0 60", unfinished.as_bytes()).expect("answered");
    assert!(reply.starts_with("INSERTED "), "{reply}");
    assert_eq!(beside.ask(&reply.replace("INSERTED", "delete")).expect("answered"), "DELETED");
    serves(&mut beside);
}

#[test]
fn clients_that_do_not_read_bodies_do_not_fill_the_memory() {
    let _alone = alone();
    let data = tempfile::tempdir().expect("a temporary directory");
    let mut server = server(Some(data.path()), FLOOR);
    let mut beside = server.connect();
    beside.ask("use slow").expect("answered");
    let replies = put_all(&mut beside, 0..4 * CONNECTIONS, SIZE);
    assert_eq!(count(&replies, "INSERTED "), 4 * CONNECTIONS);
    let slow: Vec<Client> = (0..CONNECTIONS)
        .map(|_| {
            let mut client = server.connect();
            let asks = format!("watch slow\r\n{}", "peek-ready\r\nreserve\r\n".repeat(100));
            client.send(asks.as_bytes()).expect("the server takes it");
            client
        })
        .collect();
    beside.ask("use default").expect("answered");
    serves(&mut beside);
    // Replies in the buffers of the kernel do not count as memory of the process.
    let peak = peak_bytes(&server);
    assert!(peak < PEAK_BYTES_MAX, "{peak} bytes were resident");
    drop(slow);
    serves(&mut beside);
}

#[test]
fn idle_connections_beyond_the_share_are_closed_and_the_others_served() {
    let _alone = alone();
    let mut server = server(None, FLOOR);
    let mut beside = server.connect();
    let idle: Vec<Client> = (0..6000).map(|_| server.connect()).collect();
    serves(&mut beside);
    let peak = peak_bytes(&server);
    assert!(peak < PEAK_BYTES_MAX, "{peak} bytes were resident");
    drop(idle);
    let mut later = server.connect();
    serves(&mut later);
}

/// The number of tubes. They have long names, so that a list has 2 MB, and there is memory for only one.
const TUBES: usize = 10_000;
const LISTS: usize = 8;
const LISTENERS: usize = 20;

fn watch_many_tubes(client: &mut Client) {
    for tubes in (0..TUBES).collect::<Vec<_>>().chunks(100) {
        let watches: String = tubes.iter().map(|tube| format!("watch {tube:0200}\r\n")).collect();
        client.send(watches.as_bytes()).expect("the server takes it");
        for _ in tubes {
            assert!(client.reply(PATIENCE).expect("answered").starts_with(b"WATCHING "));
        }
    }
}

#[test]
fn the_end_of_a_client_that_waits_for_a_list_is_noticed() {
    let mut server = server(None, FLOOR);
    let mut connect = || server.connect();
    give_up_waiting_for_lists([connect(), connect()], connect);
}

#[test]
fn the_end_of_an_agents_client_that_waits_for_a_list_is_noticed() {
    let flags = ["--memory", FLOOR].map(str::to_owned).to_vec();
    let options = ClusterOptions { members: 1, flags, ..cluster_options() };
    let cluster = Cluster::start_with(options).expect("nothing special is asked for");
    let agent = agent_before_one(&cluster, 0);
    give_up_waiting_for_lists([cluster.client(0), cluster.client(0)], || agent.client());
}

fn give_up_waiting_for_lists(
    [mut beside, mut slow]: [Client; 2],
    mut connect: impl FnMut() -> Client,
) {
    watch_many_tubes(&mut beside);
    slow.send(b"list-tubes\r\n").expect("the server takes it");
    assert!(slow.receive(PATIENCE), "its list is under way");
    // A half-closed client that still reads gets its list.
    let mut patient = connect();
    patient.send(b"list-tubes\r\n").expect("it reads");
    patient.half_close().expect("it can be");
    let mut ask = |_| {
        let mut client = connect();
        client.send(b"list-tubes\r\n").expect("it reads");
        client
    };
    let mut clients: Vec<Client> = (0..CONNECTIONS).map(&mut ask).collect();
    let last = clients.last_mut().expect("there are many");
    assert!(last.is_silent_for(Duration::from_millis(200)), "there is room for one");
    drop(clients);
    let began = now();
    while !beside.ask("stats").expect("answered").contains("\ncurrent-connections: 3\n") {
        assert!(now() - began < PATIENCE, "connections stay open that nobody has any more");
        std::thread::sleep(Duration::from_millis(5));
    }
    let [slow, patient] = [slow, patient].map(|mut client| client.reply(PATIENCE));
    assert!(slow.is_some());
    assert_eq!(slow, patient);
}

#[test]
fn lists_of_all_tubes_take_their_turns_and_do_not_fill_the_memory() {
    let _alone = alone();
    let mut server = server(None, FLOOR);
    let mut beside = server.connect();
    watch_many_tubes(&mut beside);
    let mut crowd: Vec<Client> = (0..LISTENERS)
        .map(|_| {
            let mut client = server.connect();
            client.send("list-tubes\r\n".repeat(LISTS).as_bytes()).expect("the server takes it");
            client
        })
        .collect();
    serves(&mut beside);
    let peak = peak_bytes(&server);
    assert!(peak < PEAK_BYTES_MAX, "{peak} bytes were resident");
    let bytes = "---\n- default\n".len() + TUBES * "- \n".len() + TUBES * 200;
    let head = format!("OK {bytes}\r\n");
    // Each client reads in its own thread, because one that does not read delays the lists of others.
    std::thread::scope(|scope| {
        for client in &mut crowd {
            scope.spawn(|| {
                for _ in 0..LISTS {
                    let reply = client.reply(PATIENCE * 6).expect("answered");
                    assert!(reply.starts_with(head.as_bytes()), "{} bytes", reply.len());
                }
            });
        }
    });
    let peak = peak_bytes(&server);
    assert!(peak < PEAK_BYTES_MAX, "{peak} bytes were resident");
    let reply = beside.ask("list-tubes").expect("answered");
    assert!(reply.starts_with("OK "), "{reply}");
}
