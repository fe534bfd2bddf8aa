//! Damage of a few bits in a block that has a CRC-32.

use std::ops::Range;

use crate::random::Random;

/// The fewest bits, within a short distance, that can be flipped together without changing a CRC-32.
const UNNOTICED: [&[usize]; 3] =
    [&[0, 2215, 2866, 3006], &[0, 89, 117, 155, 300], &[0, 79, 85, 123, 186, 203]];

/// No block has its CRC after this byte.
const CRC_END: usize = 12;

/// Calls `check` with `file` damaged within `block`, in each of these ways: `random_count` times by two to eight random
/// bits, and in up to a tenth as many places by bits that change the CRC just as one other bit would. Returns the number
/// of the latter. `check` also gets the bits, counted from the start of the block.
pub fn for_each(
    file: &[u8],
    block: Range<usize>,
    random_count: usize,
    mut check: impl FnMut(&[u8], &[usize]),
) -> usize {
    let (mut random, mut damaged) = (Random(block.len() as u64), file.to_vec());
    let mut try_bits = |bits: &[usize]| {
        flip(&mut damaged[block.clone()], bits);
        check(&damaged, bits);
        flip(&mut damaged[block.clone()], bits);
    };
    for round in 0..random_count {
        try_bits(&random_bits(&mut random, 2 + round % 7, 8 * block.len()));
    }
    let chosen = like_one_bit(block.len(), random_count / 10);
    chosen.iter().for_each(|bits| try_bits(bits));
    chosen.len()
}

fn random_bits(random: &mut Random, count: usize, end: usize) -> Vec<usize> {
    let mut bits = Vec::new();
    while bits.len() < count {
        let bit = random.index(end);
        bits.extend((!bits.contains(&bit)).then_some(bit));
    }
    bits
}

fn like_one_bit(length: usize, places_max: usize) -> Vec<Vec<usize>> {
    let mut chosen = Vec::new();
    for distances in UNNOTICED {
        let lasts = 8 * CRC_END + distances[distances.len() - 1]..8 * length;
        let step = lasts.len().div_ceil(places_max.div_ceil(UNNOTICED.len())).max(1);
        for last in lasts.step_by(step) {
            let all: Vec<usize> = distances.iter().map(|distance| last - distance).collect();
            let mut bytes = vec![0; length];
            let crc = crc32fast::hash(&bytes);
            flip(&mut bytes, &all);
            assert_eq!(crc32fast::hash(&bytes), crc, "{all:?} change the CRC");
            chosen.extend((0..all.len()).map(|left| [&all[..left], &all[left + 1..]].concat()));
        }
    }
    chosen
}

fn flip(bytes: &mut [u8], bits: &[usize]) {
    bits.iter().for_each(|bit| bytes[bit / 8] ^= 1 << (bit % 8));
}
