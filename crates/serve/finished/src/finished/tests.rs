use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::{FinishedJob, FinishedPage, FinishedRequest, FinishedSort};
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_testing::random::Random;
use tempfile::TempDir;

use super::*;
use crate::{History, file};

/// Each entry of the test's log takes a second, and deletes this many jobs.
const JOBS: u64 = 7;
const SECOND: u64 = 1_000_000_000;

/// The wall clock jumps every five entries, which keeps the blocks small.
fn position(index: u64) -> Position {
    Position::new(index, index * SECOND, (index / 5 * 2000).cast_signed())
}

fn ids(index: u64) -> impl Iterator<Item = u64> {
    (index * JOBS..(index + 1) * JOBS).rev()
}

struct Member {
    ring: Ring,
    dir: TempDir,
    applied: u64,
    checkpoint: u64,
}

impl Member {
    fn new(bytes: u64) -> Self {
        Self {
            ring: Ring::new(bytes),
            dir: TempDir::new().expect("it is writable"),
            applied: 0,
            checkpoint: 0,
        }
    }

    fn begin_entry(&mut self, deletions: u64) {
        for id in ids(self.applied + 1).take(deletions as usize) {
            let (tube, body) =
                (format!("t{}", id % 3), format!(r#"{{"class":"App\\C{}"}}"#, id % 5));
            let by_address = Some(([10, 0, 0, 1], 1000 + (id % 4) as u16).into());
            let ending = Ending {
                by_name: Some(["app-1", "app-10"][id as usize % 2]),
                by_address,
                ..Ending::default()
            };
            let (age, ran) = (Duration::from_secs(id % 11 + 1), Duration::from_millis(id % 13));
            let record = Record {
                id,
                tube: &tube,
                body: body.as_bytes(),
                age,
                ran,
                ending,
                ..Record::default()
            };
            self.ring.enter(position(self.applied + 1));
            self.ring.add(&record);
        }
    }

    fn apply_to(&mut self, index: u64) {
        while self.applied < index {
            self.begin_entry(JOBS);
            self.applied += 1;
        }
    }

    fn save(&mut self, bytes_max: u64) -> bool {
        self.ring.reach(position(self.applied));
        let (disk, ring): (Arc<dyn Disk>, _) = (Arc::new(RealDisk), std::mem::take(&mut self.ring));
        file::save(&disk, self.dir.path(), 7, (History::default(), ring), |bytes| {
            bytes <= bytes_max
        })
        .is_ok()
    }

    fn start(&mut self, bytes: u64) -> bool {
        (self.ring, self.applied) = (Ring::new(bytes), self.checkpoint);
        let loaded =
            file::load(&RealDisk, self.dir.path(), 7, &mut History::default(), &mut self.ring);
        if self.checkpoint > 0 {
            self.ring.skip_to(position(self.checkpoint));
        }
        loaded.is_ok()
    }

    fn page(&self, search: &Search) -> FinishedPage {
        let mut page = search.run(&self.ring.snapshot());
        page.gaps = self.ring.gaps(position(self.applied).moment());
        page
    }
}

/// All pages as the first member lists them.
fn list(members: &[Member], mut request: FinishedRequest) -> FinishedPage {
    let mut jobs = Vec::new();
    loop {
        let search = |periods| Search::new(request.clone(), None, periods).expect("it is valid");
        let mut page = members[0].page(&search(None));
        let for_others = search(Some(page.gaps.clone()));
        members[1..]
            .iter()
            .for_each(|other| search(None).merge(&mut page, other.page(&for_others)));
        jobs.append(&mut page.jobs);
        request.after = page.next.take();
        if request.after.is_none() {
            page.jobs = jobs;
            return page;
        }
    }
}

/// Each deletion is stored at most once, and is listed unless it lies in a gap. Returns the number of listed ones.
fn check(members: &[Member], context: u64) -> usize {
    for snapshot in members.iter().map(|it| it.ring.snapshot()) {
        let blocks: Vec<_> = snapshot
            .sealed
            .iter()
            .filter_map(|it| it.upgrade())
            .chain([Arc::new(snapshot.open)])
            .collect();
        let mut stored = BTreeSet::new();
        assert!(
            blocks.iter().flat_map(|it| it.rows()).all(|(id, ..)| stored.insert(id)),
            "{context}"
        );
    }
    let page = list(members, FinishedRequest::default());
    assert!(page.jobs.is_sorted_by(|first, second| first.id > second.id), "{context}");
    let listed: BTreeSet<_> = page.jobs.iter().map(|job| job.id).collect();
    for index in 1..=members[0].applied {
        let mut gaps =
            page.gaps.iter().map(|it| it.from.unwrap_or_default().logical..=it.until.logical);
        assert!(
            ids(index).all(|id| listed.contains(&id))
                || gaps.any(|it| it.contains(&(index * SECOND))),
            "{context}: entry {index}"
        );
    }
    listed.len()
}

#[test]
fn a_deletion_is_listed_once_or_lies_in_a_gap() {
    let mut filled = 0;
    for seed in 0..30 {
        let (mut random, mut members, mut end) =
            (Random(seed), [40_000, 1 << 20, 36_000].map(Member::new), 0);
        for _ in 0..20 {
            end += 1 + random.below(12);
            let (member, bytes) = (
                &mut members[random.index(3)],
                random.pick(&[0, 34_000, 40_000, 1 << 20, 1 << 20]),
            );
            match random.below(4) {
                0 => member.checkpoint = member.applied,
                1 => assert!(member.start(bytes)),
                2 => {
                    member.begin_entry(random.below(JOBS));
                    member.save(random.pick(&[0, 2000, u64::MAX, u64::MAX]));
                    assert!(member.start(bytes));
                }
                _ => {
                    member.ring.skip_to(position(end));
                    (member.applied, member.checkpoint) = (end, end);
                }
            }
            members.iter_mut().for_each(|member| member.apply_to(end));
            members.rotate_left(1);
            filled += check(&members, seed) - check(&members[..1], seed);
        }
    }
    assert!(filled > 1000, "{filled}");
}

#[test]
fn damage_at_any_byte_costs_only_records() {
    let mut member = Member::new(1 << 20);
    member.apply_to(11);
    member.checkpoint = 8;
    assert!(member.save(u64::MAX) && member.start(1 << 20));
    assert_eq!(member.ring.gaps(position(11).moment()), []);
    let path = member.dir.path().join("history");
    let saved = fs::read(&path).unwrap();
    for at in 0..saved.len() {
        let mut flipped = saved.clone();
        flipped[at] ^= 0x10;
        for contents in [&flipped, &saved[..at]] {
            fs::write(&path, contents).unwrap();
            assert!(!member.start(1 << 20) || contents.len() < saved.len(), "{at}");
            member.apply_to(12);
            assert!(check(std::slice::from_ref(&member), at as u64) >= 3 * JOBS as usize);
        }
    }
}

#[test]
fn conditions_and_orders_agree_with_a_plain_filter() {
    type Case = (fn(&mut FinishedRequest), fn(&FinishedJob) -> bool);
    let cases: [Case; 8] = [
        (|it| it.id = Some(100), |job| job.id == 100),
        (|it| it.tubes = "*1".into(), |job| job.id % 3 == 1),
        (|it| it.class = r" app\\c2".into(), |job| job.id % 5 == 2),
        (|it| it.worker = "app-1".into(), |job| job.id % 2 == 0),
        (|it| it.worker = "10.0.0.1".into(), |_| true),
        (|it| it.worker = "app-10 at 10.0.0.1:1003".into(), |job| job.id % 4 == 3),
        (|it| it.since = Some(31), |job| job.deleted_at.unix >= 31),
        (|it| it.until = Some(31), |job| job.deleted_at.unix <= 31),
    ];
    let mut members = [Member::new(1 << 20)];
    members[0].apply_to(60);
    let mut all = list(&members, FinishedRequest::default()).jobs;
    assert_eq!(all.len(), 420);
    for (at, sort) in
        [FinishedSort::Newest, FinishedSort::Slowest, FinishedSort::Waited].into_iter().enumerate()
    {
        all.sort_by_key(|job| {
            std::cmp::Reverse((
                [0, job.id % 13, (job.id % 11 + 1) * 1000 - job.id % 13][at],
                job.id,
            ))
        });
        for (condition, is_wanted) in cases {
            let mut request = FinishedRequest { sort, ..FinishedRequest::default() };
            condition(&mut request);
            assert!(
                list(&members, request.clone())
                    .jobs
                    .iter()
                    .eq(all.iter().filter(|job| is_wanted(job))),
                "{request:?}"
            );
        }
    }
    let restricted =
        Search::new(FinishedRequest::default(), Some(vec![TubePattern::new("t2").unwrap()]), None);
    assert_eq!(
        members[0].page(&restricted.unwrap()).jobs.iter().filter(|job| job.tube == "t2").count(),
        100
    );
}

#[test]
fn distinct_tubes_stay_within_the_memory() {
    let mut ring = Ring::new(256 << 10);
    ring.enter(position(1));
    for id in 1..10_000 {
        ring.add(&Record { id, tube: &format!("{id:0200}"), ..Record::default() });
        assert!(ring.bytes() <= 256 << 10);
    }
    assert!(ring.bytes() > 128 << 10);
}
