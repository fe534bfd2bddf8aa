//! How much more memory the process could take right now, on its machine and in its control groups.

use std::path::Path;

use super::machine::{Group, Version, kilobytes, limit_in, own_groups, text};

/// The memory that is free or that the kernel can reclaim, bytes; `None` if that cannot be read. It blocks briefly.
///
/// It is `None` in the simulation, whose runs must not depend on the host.
pub fn available_bytes() -> Option<u64> {
    if crate::simulated::world().is_some() {
        return None;
    }
    least_available(&own_groups(), &|path| text(path))
}

type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

fn least_available(groups: &[Group], read: ReadFile<'_>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo")).and_then(|it| kilobytes(&it, "MemAvailable:"));
    groups.iter().filter_map(|group| available_in(group, read)).chain(machine).min()
}

fn available_in(group: &Group, read: ReadFile<'_>) -> Option<u64> {
    // The totals `cache` and `file` would include tmpfs and shared memory, which cannot be dropped.
    let (usage_file, reclaimable_keys) = match group.version {
        Version::V1 => ("memory.usage_in_bytes", &["total_active_file", "total_inactive_file"][..]),
        Version::V2 => {
            ("memory.current", &["active_file", "inactive_file", "slab_reclaimable"][..])
        }
    };
    let limit = group.limit_files().iter().filter_map(|file| limit_in(&read(file)?)).min()?;
    let usage: u64 = read(&group.dir.join(usage_file))?.trim().parse().ok()?;
    let reclaimable: u64 = read(&group.dir.join("memory.stat"))?
        .lines()
        .filter_map(|line| line.split_once(' '))
        .filter(|(key, _)| reclaimable_keys.contains(key))
        .filter_map(|(_, bytes)| bytes.parse::<u64>().ok())
        .sum();
    Some(limit.saturating_sub(usage.saturating_sub(reclaimable)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [(&str, &str); 15] = [
        ("/proc/meminfo", "MemFree: 1 kB\nMemAvailable:   4 kB\n"),
        ("/one/memory.limit_in_bytes", "1000\n"),
        ("/one/memory.usage_in_bytes", "990\n"),
        (
            "/one/memory.stat",
            "total_cache 700\nactive_file 1\ntotal_active_file 100\ntotal_inactive_file 200\n",
        ),
        ("/nested/memory.limit_in_bytes", "9223372036854771712\n"),
        ("/nested/memory.usage_in_bytes", "100\n"),
        ("/nested/memory.stat", "hierarchical_memory_limit 1000\n"),
        ("/two/memory.max", "2000\n"),
        ("/two/memory.high", "1000\n"),
        ("/two/memory.current", "900\n"),
        ("/two/memory.stat", "file 500\nactive_file 10\ninactive_file 20\nslab_reclaimable 5\n"),
        ("/unlimited/memory.max", "max\n"),
        ("/over/memory.high", "10\n"),
        ("/over/memory.current", "20\n"),
        ("/over/memory.stat", "anon 20\n"),
    ];

    #[test]
    fn the_scarcest_of_the_machine_and_all_groups_counts() {
        let read = |path: &Path| {
            FILES.iter().find(|(name, _)| path == Path::new(name)).map(|it| it.1.to_owned())
        };
        for (version, dirs, available) in [
            (Version::V1, &["/missing"][..], 4096),
            (Version::V1, &["/nested"], 900),
            (Version::V1, &["/nested", "/one"], 310),
            (Version::V2, &["/unlimited"], 4096),
            (Version::V2, &["/unlimited", "/two"], 135),
            (Version::V2, &["/over", "/two"], 0),
        ] {
            let groups: Vec<_> =
                dirs.iter().map(|dir| Group { dir: dir.into(), version }).collect();
            assert_eq!(least_available(&groups, &read), Some(available), "{dirs:?}");
        }
        assert_eq!(least_available(&[], &|_| None), None);
    }
}
