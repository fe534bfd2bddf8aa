//! The bytes of the snapshot messages that releases send.

use super::*;
use beanpole_testing::golden;

fn chunk() -> Chunk {
    Chunk::new(12, 256 << 10, Bytes::from_static(b"a part of the file"))
}

#[test]
fn requests_are_those_that_releases_send() {
    let offer = Offer {
        cluster: 0x0123_4567_89AB_CDEF_0011_2233_4455_6677,
        index: 900,
        file_bytes: 70_000,
        file_crc: 0xDEAD_BEEF,
        meta: Bytes::from_static(b"what it says to openraft"),
    };
    let requests = golden::one_of_each!(Request {
        "offer": Request::Offer(_) => Request::Offer(offer),
        "chunk": Request::Chunk(_) => Request::Chunk(chunk()),
        "finish": Request::Finish { .. } => {
            Request::Finish { transfer: 12, vote: Bytes::from_static(b"a vote") }
        },
        "next": Request::Next { .. } => Request::Next { transfer: 12 },
        "run chunk": Request::RunChunk { .. } => Request::RunChunk { run: 1 << 100, chunk: chunk() },
    });
    golden::check(
        "crates/store/datadir/src/golden/snapshot_requests.txt",
        &requests,
        encode,
        decode::<Request>,
    );
}

#[test]
fn answers_are_those_that_releases_send() {
    let answers = golden::one_of_each!(Answer {
        "have": Answer::Have { .. } => Answer::Have { transfer: 12, bytes: 70_000 },
        "taken": Answer::Taken { .. } => Answer::Taken { bytes: 70_000 },
        "working": Answer::Working { .. } => Answer::Working { progress: 300 },
        "installed": Answer::Installed { .. } => {
            Answer::Installed { answer: Bytes::from_static(b"an answer") }
        },
        "refused": Answer::Refused { .. } => Answer::Refused { why: "the disk is full".into() },
        "wanted": Answer::Wanted { .. } => {
            Answer::Wanted { run: 1 << 100, file_bytes: 70_000, bytes: 5 }
        },
        "complete": Answer::Complete => Answer::Complete,
    });
    golden::check(
        "crates/store/datadir/src/golden/snapshot_answers.txt",
        &answers,
        encode,
        decode::<Answer>,
    );
}
