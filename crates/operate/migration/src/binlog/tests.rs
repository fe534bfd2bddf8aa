//! Logs of all known layouts, whole and damaged.

mod writer;

use std::fs;

use tempfile::TempDir;

use self::writer::{Kind, Written, full, short};
use super::{Job, Log, LogError, State, Survey};

const DELETED: u8 = 0;
const READY: u8 = 1;
const RESERVED: u8 = 2;
const BURIED: u8 = 3;
const DELAYED: u8 = 4;

/// A directory with these files, `binlog.1` first.
fn directory(files: &[Vec<u8>]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (number, bytes) in (1..).zip(files) {
        fs::write(dir.path().join(format!("binlog.{number}")), bytes).unwrap();
    }
    dir
}

fn read_in_parts(dir: &TempDir, followed_max: usize) -> (Survey, Vec<Job>) {
    let log = Log::open(dir.path()).unwrap();
    let survey = log.survey().unwrap();
    let mut jobs = log.jobs(&survey, true);
    jobs.followed_max = followed_max;
    let jobs: Result<Vec<Job>, LogError> = jobs.collect();
    let mut jobs = jobs.unwrap();
    assert_eq!(survey.jobs(), jobs.len() as u64);
    jobs.sort_by_key(|job| job.facts.id);
    let sorted = log.sorted_jobs(&survey, |job| u64::MAX - job.facts.id, followed_max);
    assert!(sorted.map(Result::unwrap).eq(jobs.iter().rev().cloned()));
    (survey, jobs)
}

fn read(dir: &TempDir) -> (Survey, Vec<Job>) {
    read_in_parts(dir, 100)
}

fn ids(jobs: &[Job]) -> Vec<u64> {
    jobs.iter().map(|job| job.facts.id).collect()
}

#[test]
fn all_layouts_say_the_same() {
    let mut read_jobs = Vec::new();
    for kind in Kind::ALL {
        let mut log = Written::new(kind);
        log.add(&full(7, READY, "mails", b"one\r\n\0\r\n"));
        log.add(&full(8, DELAYED, "default", b""));
        log.add(&short(7, BURIED));
        let (survey, jobs) = read(&directory(&[log.filled(4096)]));
        assert_eq!((survey.records, survey.greatest_id), (3, 8), "{kind:?}");
        assert_eq!((survey.torn.len(), survey.damage.len()), (0, 0), "{kind:?}");
        read_jobs.push(jobs.into_iter().map(|job| Job { order: 0, ..job }).collect::<Vec<_>>());
    }
    let [first, others @ ..] = &read_jobs[..] else { panic!() };
    let facts = first[0].facts;
    assert_eq!((facts.priority, facts.delay, facts.ttr), (1007, 7, 67));
    assert_eq!(
        (facts.created, facts.deadline),
        (1_700_000_007_000_001_000, 1_800_000_007_000_001_000)
    );
    assert_eq!((facts.reserves, facts.timeouts, facts.releases, facts.kicks), (1, 2, 3, 5));
    assert_eq!((facts.state, first[0].tube.as_str()), (State::Buried, "mails"));
    assert_eq!((&first[0].body[..], first[0].body_bytes), (&b"one\r\n\0\r\n"[..], 8));
    assert_eq!((first[1].facts.state, first[1].body_bytes), (State::Delayed, 0));
    others.iter().for_each(|other| assert_eq!(first, other));
}

#[test]
fn the_minimum_ttr_of_old_versions_is_rounded_up_to_a_second() {
    for kind in Kind::ALL {
        let micro: u64 = if matches!(kind, Kind::Aligned7 | Kind::Packed7) { 1000 } else { 1 };
        for (ttr, expected) in [(micro, &[1][..]), (2 * micro, &[]), (0, &[])] {
            let mut log = Written::new(kind);
            log.add(&full(1, READY, "default", b"first"));
            log.add(&full(2, READY, "default", b"x"));
            let mut bytes = log.filled(4096);
            let written = (62_000_000 * micro).to_le_bytes();
            let at = bytes.windows(8).position(|field| field == written).expect("the TTR of job 2");
            bytes[at..at + 8].copy_from_slice(&ttr.to_le_bytes());
            let (survey, jobs) = read(&directory(&[bytes]));
            let ttrs: Vec<_> = jobs[1..].iter().map(|job| job.facts.ttr).collect();
            assert_eq!(ttrs, expected, "{kind:?}, TTR {ttr}");
            assert_eq!(survey.damage.is_empty(), ttr == micro, "{kind:?}, TTR {ttr}");
        }
    }
}

#[test]
fn jobs_are_as_after_a_restart_of_beanstalkd() {
    let mut first = Written::new(Kind::Aligned7);
    first.add(&short(90, READY)); // Its file was removed.
    first.add(&full(1, READY, "a", b"deleted"));
    first.add(&full(2, READY, "a", b"buried second"));
    first.add(&full(3, READY, "a", b"buried first"));
    first.add(&full(4, READY, "a", b"moved on"));
    first.add(&short(3, BURIED));
    first.add(&short(1, DELETED));
    let mut second = Written::new(Kind::Aligned7);
    second.add(&short(2, BURIED));
    second.add(&full(4, RESERVED, "a", b"moved on"));
    second.add(&full(1, READY, "b", b"a new job with an old id"));
    second.add(&full(5, BURIED, "b", b"moved on when it was buried"));
    let dir = directory(&[first.cut(), second.filled(8192)]);
    let (survey, jobs) = read(&dir);
    assert_eq!((survey.damage.len(), survey.greatest_id), (0, 90));
    assert_eq!(ids(&jobs), [1, 2, 3, 4, 5]);
    assert_eq!((jobs[0].tube.as_str(), &jobs[0].body[..]), ("b", &b"a new job with an old id"[..]));
    assert_eq!(jobs[3].facts.state, State::Ready);
    // The order is that of the first records, and the restart counts as another time.
    assert!(jobs[1].order < jobs[2].order && jobs[2].order < jobs[4].order);
    assert_eq!((jobs[1].facts.buries, jobs[3].facts.buries), (5, 4));
    for followed_max in 1..4 {
        assert_eq!(read_in_parts(&dir, followed_max).1, jobs, "{followed_max}");
    }
}

#[test]
fn a_cut_off_write_at_the_end_is_no_damage() {
    let mut log = Written::new(Kind::Aligned7);
    log.add(&full(1, READY, "default", b"whole"));
    let whole = log.cut().len();
    log.add(&full(2, READY, "default", b"perhaps cut off"));
    let bytes = log.cut();
    for length in whole..bytes.len() {
        let cut = bytes[..length].to_vec();
        let mut filled = cut.clone();
        filled.resize(4096, 0);
        for file in [cut, filled] {
            // The next file was begun after the crash.
            let mut next = Written::new(Kind::Aligned7);
            next.add(&full(3, READY, "default", b"after the crash"));
            let (survey, jobs) = read(&directory(&[file, next.filled(4096)]));
            assert_eq!(survey.damage, [], "{length}");
            assert!(survey.torn.len() <= 1, "{length}");
            assert_eq!(ids(&jobs), [1, 3], "{length}");
        }
    }
}

#[test]
fn damage_is_named_and_what_is_behind_it_is_read() {
    let mut log = Written::new(Kind::Aligned7);
    log.add(&full(1, READY, "default", b"before"));
    let from = log.cut().len();
    log.add(&full(2, READY, "default", b"damaged"));
    let to = log.cut().len();
    log.add(&full(3, READY, "default", b"behind"));
    log.add(&full(4, READY, "default", b"last"));
    for damaged in [0, 3, 11 + 7, 11 + 16, 11 + 32, 11 + 35, 11 + 76, to - from - 1] {
        let mut bytes = log.filled(4096);
        bytes[from + damaged] ^= 0xF5;
        let dir = directory(&[bytes]);
        let (survey, jobs) = read(&dir);
        assert_eq!(ids(&jobs), [1, 3, 4], "{damaged}");
        let [span] = &survey.damage[..] else { panic!("{damaged}: {:?}", survey.damage) };
        assert_eq!((span.offset, span.length), (from as u64, (to - from) as u64), "{damaged}");
        let begin = format!(
            "{}: {} bytes at offset {from}: ",
            dir.path().join("binlog.1").display(),
            to - from
        );
        assert!(span.to_string().starts_with(&begin), "{span}");
    }
}

#[test]
fn missing_and_unknown_files_are_damage_and_unused_ones_are_not() {
    let file = |id| {
        let mut log = Written::new(Kind::Aligned7);
        log.add(&full(id, READY, "default", b""));
        log.cut()
    };
    let unknown = [6_u32.to_le_bytes(), [1; 4]].concat();
    let dir = directory(&[file(1), vec![0; 4096], Vec::new(), unknown, file(5), file(6), file(7)]);
    fs::remove_file(dir.path().join("binlog.6")).unwrap();
    let (survey, jobs) = read(&dir);
    assert_eq!(ids(&jobs), [1, 5, 7]);
    let named: Vec<_> = survey.damage.iter().map(|span| (span.path.clone(), span.length)).collect();
    assert_eq!(named, [(dir.path().join("binlog.4"), 8), (dir.path().join("binlog.7"), 0)]);
}

#[test]
fn a_directory_without_a_log_is_refused() {
    let dir = directory(&[]);
    fs::write(dir.path().join("binlog.01"), b"").unwrap();
    let refused = Log::open(dir.path());
    assert!(matches!(refused, Err(LogError::NoLog(_))));
}
