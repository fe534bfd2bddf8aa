//! The random commands of clients.

use beanpole_protocol::TubeName;
use beanpole_testing::random::Random;
use bytes::Bytes;

use crate::tests::script::{self, name};
use crate::*;

/// Leased sessions, by their tokens.
pub(super) const TOKENS: usize = 4;

/// Mostly a job that the session holds or that is there at all: else little would happen.
pub(super) fn job(random: &mut Random, queue: &Queue, session: SessionId) -> JobId {
    if let Some(session) = queue.sessions.get(&session)
        && let Some((_, held)) = session.reserved.first()
        && random.one_in(2)
    {
        return *held;
    }
    let any = JobId(random.below(queue.next.job + 1));
    let there = queue.jobs.range(any..).next().map(|(id, _)| *id);
    if random.one_in(5) { any } else { there.unwrap_or(any) }
}

pub(super) fn action(random: &mut Random, job: JobId, filling: bool) -> Action {
    let delay = random.pick(&[0, 0, 0, 1, 3]);
    let priority = random.pick(&[0, 1, 2, 1023, 1024, 5000]);
    match random.below(64) {
        0..16 if filling => {
            // Some are long enough to be kept while they are held.
            let body = Bytes::from("beanpole".repeat(random.pick(&[0, 1, 8, 16])));
            let key = random.one_in(3).then(|| Box::new(key(random)));
            Action::Put { priority, delay, ttr: random.small(5), body, key }
        }
        16..19 => Action::Use { tube: tube(random) },
        19..22 => Action::Watch { tube: tube(random) },
        22..24 => Action::Ignore { tube: tube(random) },
        24..32 if random.one_in(3) => Action::ReserveWithin {
            wait: random.pick(&[Wait::Forever, Wait::Seconds(0), Wait::Seconds(2)]),
            half_closed: random.one_in(8),
            ignores_default: random.one_in(8),
            scope: scope(random),
        },
        24..28 => Action::Reserve { wait: Wait::Forever, half_closed: random.one_in(4) },
        28..32 => {
            Action::Reserve { wait: Wait::Seconds(random.small(4)), half_closed: random.one_in(8) }
        }
        32..34 => Action::ReserveJob { job },
        0..16 | 34..38 => Action::Delete { job },
        38..43 => Action::Release { job, priority, delay },
        43..51 => Action::Bury { job, priority },
        51..53 => Action::Touch { job },
        53..56 => Action::Kick { bound: random.pick(&[0, 1, 3, 30, u32::MAX]) },
        56..58 => Action::KickJob { job },
        58..60 => Action::PauseTube { tube: tube(random), delay: random.pick(&[0, 0, 1, 2]) },
        60 if random.one_in(2) => {
            Action::Rescope { token: Box::new(token(random.index(TOKENS))), scope: scope(random) }
        }
        60..62 => Action::StopWaiting,
        62 if random.one_in(2) => script::action(&format!("end {} after=2", job.0)),
        62 => Action::Leave,
        _ => Action::Close,
    }
}

pub(super) fn tube(random: &mut Random) -> TubeName {
    name(random.pick(&["default", "a", "b", "c", "d"]))
}

/// One of few, of one of two bodies.
fn key(random: &mut Random) -> PutKey {
    let (mut key, mut body) = ([0; 32], [0; 16]);
    key[0] = random.pick(&[1, 2, 3, 4, 5, 6, 7, 8]);
    body[0] = random.pick(&[0, 0, 0, 1]);
    PutKey { key, body, since: None }
}

pub(super) fn token(place: usize) -> TokenHash {
    let mut token = [0; 32];
    token[0] = u8::try_from(place).expect("there are few");
    TokenHash(token)
}

fn scope(random: &mut Random) -> WorkScope {
    script::scope(random.pick(&["*", "a", "b,c", "d*"]))
}
