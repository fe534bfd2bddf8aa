//! Decides how long the spare files for checkpoints are. All lengths are in bytes.

use beanpole_wal::checkpoint::OwnedFiles;

/// The headroom is as large as the need, up to this, so that the files of a small queue double.
const DOUBLED_BYTES_MAX: u64 = 64 << 20;

/// Beyond that, it is this part of the need. It never takes more than this part of the available space.
const HEADROOM_PART: u64 = 8;

/// What the lengths depend on.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Demand {
    /// The size that a checkpoint can reach.
    pub need: u64,
    /// The greatest recent need.
    pub peak: u64,
    /// The length of the shortest regular segment of the log, by which small amounts are measured.
    pub unit: u64,
    /// The free space that puts may take, according to the file system.
    pub available: u64,
}

/// The size of checkpoints that can be written again and again: one file is overwritten while another has the newest.
pub(super) fn capacity(files: OwnedFiles) -> u64 {
    let mut lengths = [files.spares, files.kept].concat();
    lengths.sort_unstable();
    lengths[lengths.len() - 2]
}

impl Demand {
    /// The files grow when less than this is left of their capacity.
    pub(super) fn margin(self) -> u64 {
        self.headroom(self.need) / 2
    }

    fn headroom(self, need: u64) -> u64 {
        let wanted = need.min(DOUBLED_BYTES_MAX).max(self.unit).max(need / HEADROOM_PART);
        wanted.min(self.available / HEADROOM_PART).max(self.unit / 4)
    }

    /// A file that is longer than this is cut to half of it.
    pub(super) fn length_max(self) -> u64 {
        2 * (self.peak + self.headroom(self.peak).max(self.unit))
    }

    /// The capacity that the available space would allow.
    pub(super) fn potential(self, files: OwnedFiles) -> u64 {
        let (both, one) = self.reach(files);
        capacity(files).max(both).max(one)
    }

    /// The capacity if both spares grow, and if the longer one grows up to the length of a checkpoint's file.
    fn reach(self, OwnedFiles { spares: [first, second], kept }: OwnedFiles) -> (u64, u64) {
        let both = (first.min(second) + self.available).min((first + second + self.available) / 2);
        (both, (first.max(second) + self.available).min(kept[0].max(kept[1])))
    }

    /// The lengths that the spares should have.
    pub(super) fn spares(self, files: OwnedFiles) -> [u64; 2] {
        let most = self.length_max();
        let mut spares = files.spares.map(|length| if length > most { most / 2 } else { length });
        let wanted = self.need + self.headroom(self.need);
        let (both, one) = self.reach(files);
        let target = both.max(one).min(wanted);
        if capacity(files) < (self.need + self.margin()).min(target) {
            let longer = usize::from(spares[1] > spares[0]);
            spares[longer] = spares[longer].max(target);
            if both >= target {
                spares[1 - longer] = spares[1 - longer].max(target);
            }
        }
        spares
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spares_grow_ahead_of_the_need_and_shrink_behind_it() {
        const PLENTY: u64 = 1 << 40;
        for (case, (need, peak, available), spares, kept, expected) in [
            ("a new queue", (1, 1, PLENTY), [0, 0], [0, 0], [5, 5]),
            ("half of the headroom is left", (3, 3, PLENTY), [5, 5], [0, 0], [5, 5]),
            ("less is left", (4, 4, PLENTY), [5, 5], [2, 1], [8, 8]),
            ("the disk is full", (4, 4, 0), [5, 5], [0, 0], [5, 5]),
            ("it is nearly full", (9, 9, 4), [5, 5], [0, 0], [7, 7]),
            ("two checkpoints have long files", (9, 9, PLENTY), [0, 0], [20, 20], [0, 0]),
            ("after a restore, one spare fits", (40, 40, 50), [0, 0], [40, 0], [40, 0]),
            ("longer spares would not help", (30, 30, 10), [0, 0], [20, 20], [0, 0]),
            ("a burst has just ended", (1, 50, PLENTY), [90, 90], [0, 0], [90, 90]),
            ("it has ended long ago", (1, 1, 0), [90, 90], [0, 0], [5, 5]),
        ] {
            let demand = Demand { need, peak, unit: 4, available };
            assert_eq!(demand.spares(OwnedFiles { spares, kept }), expected, "{case}");
        }
    }

    #[test]
    fn no_change_takes_more_than_is_available_or_gives_back_what_is_needed() {
        const SIZES: [u64; 6] = [0, 3, 8, 21, 55, 400];
        for case in 0..SIZES.len().pow(6) {
            let size = |place| SIZES[case / SIZES.len().pow(place) % SIZES.len()];
            let demand = Demand { need: size(0), peak: size(0), unit: 4, available: size(1) };
            let before = OwnedFiles { spares: [size(2), size(3)], kept: [size(4), size(5)] };
            let after = OwnedFiles { spares: demand.spares(before), ..before };
            let taken = [0, 1].map(|at| after.spares[at].saturating_sub(before.spares[at]));
            assert!(taken[0] + taken[1] <= demand.available, "{demand:?}, {before:?}");
            let promised = demand.potential(before).min(demand.need);
            assert!(capacity(after) >= promised, "{demand:?}, {before:?}");
        }
    }
}
