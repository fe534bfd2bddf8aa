//! Tests the checks of the bench: they must fail if a server is wrong.

use std::{
    io::Write,
    net::{TcpListener, TcpStream},
    sync::Mutex,
};

use super::{
    batch::{Batch, BatchError, Step},
    ledger::{Ledger, LedgerError},
    visit::{Seen, Visit, VisitError},
};
use crate::common::{
    socket::Socket,
    wire::{Reply, next_reply},
};

const BODY: &[u8] = b"body";

/// The replies of a sound server to a producer's visit, and to a worker's.
const TO_PRODUCER: [&str; 2] = ["USING visits", "INSERTED 1"];
const TO_WORKER: [&str; 4] =
    ["WATCHING 2", "RESERVED 1 4\r\nbody", "OK 26\r\n---\nid: 1\nstate: reserved\n", "DELETED"];

fn reserved(id: u64) -> Reply<'static> {
    Reply::Reserved { id, body: BODY }
}

/// Checks one reply after the other, each in its own batch. Returns the first error.
fn play(steps: &[(Step, Reply<'_>)], ledger: &mut Ledger) -> Result<(), BatchError> {
    let mut batch = Batch::new(1);
    steps.iter().try_for_each(|&(step, reply)| {
        batch.begin(step, 1);
        batch.answer(reply, BODY, ledger)
    })
}

fn played(steps: &[(Step, Reply<'_>)]) -> Result<(), BatchError> {
    play(steps, &mut Ledger::default())
}

#[test]
fn a_reply_is_found_only_when_it_is_whole() {
    let whole = [
        (&b"INSERTED 17\r\n"[..], Reply::Inserted(17)),
        (b"RESERVED 17 4\r\nbody\r\n", reserved(17)),
        (b"RESERVED 17 2\r\n\r\n\r\n", Reply::Reserved { id: 17, body: b"\r\n" }),
        (b"DELETED\r\n", Reply::Deleted),
        (b"OK 3\r\n---\r\n", Reply::Ok(b"---")),
        (b"NOT_FOUND\r\n", Reply::Line(b"NOT_FOUND")),
    ];
    for (bytes, reply) in whole {
        assert_eq!(next_reply(bytes), Some((reply, bytes.len())));
        let followed = [bytes, b"DELETED\r\n"].concat();
        assert_eq!(next_reply(&followed), Some((reply, bytes.len())));
        for cut in 0..bytes.len() {
            assert_eq!(next_reply(&bytes[..cut]), None, "{reply:?} cut at {cut}");
        }
    }
}

#[test]
fn a_malformed_reply_is_read_as_a_plain_line() {
    let malformed: [&[u8]; 5] = [
        b"INSERTED \r\n",
        b"INSERTED 1x\r\n",
        b"INSERTED 99999999999999999999\r\n",
        b"RESERVED 1\r\n",
        b"RESERVED 1 4\r\nbodyXX",
    ];
    for bytes in malformed {
        let (reply, _) = next_reply(bytes).expect("a line is there");
        assert!(matches!(reply, Reply::Line(_)), "{reply:?}");
    }
}

#[test]
fn a_sound_server_passes() {
    let mut ledger = Ledger::default();
    let steps = [
        (Step::Put, Reply::Inserted(1)),
        (Step::Put, Reply::Inserted(2)),
        (Step::Reserve, reserved(2)),
        (Step::Delete, Reply::Deleted),
    ];
    assert_eq!(play(&steps, &mut ledger), Ok(()));
    assert_eq!(ledger.check_settled(), Ok(()));
    assert_eq!((ledger.put_jobs(), ledger.left()), (2, 1));
}

#[test]
fn a_job_handed_out_twice_is_caught() {
    let steps = [
        (Step::Put, Reply::Inserted(1)),
        (Step::Reserve, reserved(1)),
        (Step::Delete, Reply::Deleted),
        (Step::Reserve, reserved(1)),
    ];
    let twice = LedgerError::Twice { id: 1, step: "handed out" };
    assert_eq!(played(&steps), Err(BatchError::Ledger(twice)));
}

#[test]
fn an_id_given_twice_is_caught() {
    let steps = [(Step::Put, Reply::Inserted(1)), (Step::Put, Reply::Inserted(1))];
    let twice = LedgerError::Twice { id: 1, step: "put" };
    assert_eq!(played(&steps), Err(BatchError::Ledger(twice)));
}

#[test]
fn a_wild_id_is_caught() {
    let wild = LedgerError::WildId(u64::MAX);
    assert_eq!(played(&[(Step::Put, Reply::Inserted(u64::MAX))]), Err(BatchError::Ledger(wild)));
}

#[test]
fn a_changed_body_is_caught() {
    for body in [&b"bod"[..], b"bodies", b"bodY"] {
        let steps = [(Step::Reserve, Reply::Reserved { id: 1, body })];
        assert_eq!(played(&steps), Err(BatchError::WrongBody { id: 1, length: body.len() }));
    }
}

#[test]
fn a_refusal_is_caught_at_every_step() {
    let refusals =
        [(Step::Put, "OUT_OF_MEMORY"), (Step::Reserve, "TIMED_OUT"), (Step::Delete, "NOT_FOUND")];
    for (step, line) in refusals {
        let refused = BatchError::WrongReply { step, reply: String::from(line) };
        assert_eq!(played(&[(step, Reply::Line(line.as_bytes()))]), Err(refused));
    }
}

#[test]
fn a_reply_nobody_asked_for_is_caught() {
    let mut batch = Batch::new(1);
    let mut ledger = Ledger::default();
    batch.begin(Step::Put, 1);
    assert_eq!(batch.answer(Reply::Inserted(1), BODY, &mut ledger), Ok(()));
    assert_eq!(
        batch.answer(Reply::Inserted(2), BODY, &mut ledger),
        Err(BatchError::Unasked),
        "{:?} with {} of {} answered",
        batch.step(),
        batch.answered(),
        batch.commands(),
    );
    assert!(batch.reserved_ids().is_empty());
}

#[test]
fn a_job_that_was_never_put_is_caught() {
    let mut ledger = Ledger::default();
    let steps = [(Step::Reserve, reserved(1)), (Step::Delete, Reply::Deleted)];
    assert_eq!(play(&steps, &mut ledger), Ok(()));
    assert!(matches!(ledger.check_settled(), Err(LedgerError::Unbalanced { .. })));
}

#[test]
fn a_job_that_is_not_deleted_is_caught() {
    let mut ledger = Ledger::default();
    let steps = [(Step::Put, Reply::Inserted(1)), (Step::Reserve, reserved(1))];
    assert_eq!(play(&steps, &mut ledger), Ok(()));
    assert!(matches!(ledger.check_settled(), Err(LedgerError::Unbalanced { .. })));
}

/// The result of a visit to a server that gives these replies.
fn visited(replies: &[&str], ledger: &Mutex<Ledger>) -> Result<Option<Seen>, VisitError> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let stream = TcpStream::connect(listener.local_addr()?)?;
    let (mut server, _) = listener.accept()?;
    server.write_all(format!("{}\r\n", replies.join("\r\n")).as_bytes())?;
    let visit = Visit::new(Socket::Plain(stream), ledger)?;
    if replies.len() == TO_PRODUCER.len() {
        visit.produce("body").map(Some)
    } else {
        visit.work("body")
    }
}

#[test]
fn visits_to_a_sound_server_pass() {
    let ledger = Mutex::default();
    let put = visited(&TO_PRODUCER, &ledger).unwrap().unwrap();
    let reserved = visited(&TO_WORKER, &ledger).unwrap().unwrap();
    assert_eq!((put.id, reserved.id), (1, 1));
    assert!(put.at <= reserved.at);
    let ledger = ledger.into_inner().unwrap();
    assert_eq!((ledger.check_settled(), ledger.left()), (Ok(()), 0));
}

#[test]
fn a_wrong_reply_to_any_command_of_a_visit_is_caught() {
    let caught = |sound: &[&str], place: usize, reply: &str| {
        let mut replies = sound.to_vec();
        replies[place] = reply;
        let result = visited(&replies, &Mutex::default());
        assert!(matches!(result, Err(VisitError::WrongReply { .. })), "{reply}: {result:?}");
    };
    for (place, reply) in [(0, "USING default"), (1, "OUT_OF_MEMORY")] {
        caught(&TO_PRODUCER, place, reply);
    }
    for (place, reply) in [
        (0, "WATCHING 1"),
        (1, "RESERVED 1 4\r\nbodY"),
        (1, "DEADLINE_SOON"),
        (2, "NOT_FOUND"),
        (2, "OK 26\r\n---\nid: 2\nstate: reserved\n"),
        (2, "OK 23\r\n---\nid: 1\nstate: ready\n"),
        (3, "NOT_FOUND"),
    ] {
        caught(&TO_WORKER, place, reply);
    }
}

#[test]
fn a_job_that_comes_to_two_visits_is_caught() {
    let ledger = Mutex::default();
    assert!(matches!(visited(&TO_WORKER, &ledger), Ok(Some(Seen { id: 1, .. }))));
    let twice = visited(&TO_WORKER, &ledger);
    assert!(matches!(twice, Err(VisitError::Ledger(LedgerError::Twice { .. }))), "{twice:?}");
}

#[test]
fn a_worker_that_waits_in_vain_for_a_ready_job_is_caught() {
    let timed_out = ["WATCHING 2", "TIMED_OUT", "", ""];
    let ledger = Mutex::default();
    assert!(matches!(visited(&timed_out, &ledger), Ok(None)), "there is no job");
    assert!(matches!(visited(&TO_PRODUCER, &ledger), Ok(Some(Seen { id: 1, .. }))));
    let withheld = visited(&timed_out, &ledger);
    let expected = LedgerError::Withheld { put: 1, reserved: 0 };
    assert!(matches!(withheld, Err(VisitError::Ledger(found)) if found == expected));
}
