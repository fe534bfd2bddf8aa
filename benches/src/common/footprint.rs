//! The memory limits of a server, and whether it has kept to them.

use beanpole_testbed::MemoryGroup;

use super::{
    section::{Section, mebibytes},
    watch::Memory,
};

const MEBIBYTE: u64 = 1024 * 1024;

/// The memory of a server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// Its budget, `--memory`.
    pub(crate) memory_bytes: u64,
    /// The limit of its control group.
    pub(crate) limit_bytes: u64,
}

/// The memory that a server has used, and its limits.
pub(crate) struct Footprint<'a> {
    /// The beginning of its rows: nothing, or its name and a colon.
    pub(crate) whose: &'a str,
    pub(crate) peaks: Memory,
    pub(crate) limit_bytes: u64,
    /// Its control group, or the reason why there is none.
    pub(crate) group: Result<&'a MemoryGroup, &'a str>,
}

impl Footprint<'_> {
    /// Adds its rows. Adds broken promises to `broken`.
    pub(crate) fn report(&self, section: &mut Section, broken: &mut Vec<String>) {
        let Self { whose, peaks, limit_bytes, group } = self;
        let limit = mebibytes(*limit_bytes);
        let held = peaks.high_water <= *limit_bytes;
        let name = format!("{whose}high-water mark, VmHWM");
        section.judged(&name, mebibytes(peaks.high_water), &format!("at most {limit}"), held);
        let name = format!("{whose}most anonymous memory sampled, RssAnon");
        section.figure(&name, mebibytes(peaks.anonymous));
        if !held {
            broken.push(format!("{whose}the high-water mark is over {limit}"));
        }
        let group = match group {
            Ok(group) => group,
            Err(why) => {
                return section.figure(&format!("{whose}control group"), format!("none: {why}"));
            }
        };
        let peak = group.peak_bytes().map_or_else(|| String::from("not told"), mebibytes);
        section.figure(&format!("{whose}most charged to its group, page cache included"), peak);
        section.figure(&format!("{whose}times the group's limit was met"), group.limit_hits());
        let kills = group.oom_kills();
        section.judged(&format!("{whose}killed for memory"), kills, "never", kills == 0);
        if kills > 0 {
            broken.push(format!("{whose}the kernel killed it for its memory"));
        }
    }
}

impl Bounds {
    /// The default limit of the group is four thirds of the budget, in whole MiB.
    pub(crate) fn new(memory_bytes: u64, limit_bytes: Option<u64>) -> Self {
        let four_thirds = (memory_bytes / 3 * 4).next_multiple_of(MEBIBYTE);
        Self { memory_bytes, limit_bytes: limit_bytes.unwrap_or(four_thirds) }
    }
}

/// Reads a size: `192M`, `1G`, `262144K` or a plain number, at least 1 MiB.
///
/// # Errors
///
/// The text is no such size.
pub(crate) fn bytes(text: &str) -> Result<u64, String> {
    let (digits, factor) = match text.char_indices().last() {
        Some((end, 'K')) => (&text[..end], 1024),
        Some((end, 'M')) => (&text[..end], MEBIBYTE),
        Some((end, 'G')) => (&text[..end], 1024 * MEBIBYTE),
        _ => (text, 1),
    };
    let number: u64 = digits.parse().map_err(|_| "not a number of bytes, or K, M, G of them")?;
    let bytes = number.checked_mul(factor).ok_or("too large")?;
    if bytes < MEBIBYTE { Err(String::from("less than 1M")) } else { Ok(bytes) }
}
