//! Golden files: bytes that a release wrote or sent, and that every later version reads and writes
//! the same.
//!
//! A golden file has a name for each value and below it the bytes, in hex, or as text where they
//! are text. The test that reads the file builds the same values in code.
//!
//! **A line is added** when a variant is appended, or something else is stored that was not before:
//! the tests fail until it has one. Give the new value a name in the test and run it. It fails once
//! more, and prints what to add to the end of the file; put `# Format N.` above it. Nothing writes
//! the files by itself, and the lines that are there never change: releases have left these very
//! bytes on disks, and send them. If one does not fit any more, the code is wrong, and not the
//! line.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Write};
use std::path::Path;

use beanpole_system::text::{hex, unhex};

/// How many bytes stand on a line.
const LINE_BYTES: usize = 32;

/// The bytes in a golden file by their names.
pub type Pinned = BTreeMap<String, Vec<u8>>;

/// Holds `values` against the golden file at `path` in the repository: each is what its bytes are
/// read as, and is written as these bytes.
///
/// # Panics
///
/// When one is not, or when a name is only on one side.
pub fn check<T: Debug, E: Debug>(
    path: &str,
    values: &[(&str, T)],
    write: impl Fn(&T) -> Vec<u8>,
    read: impl Fn(&[u8]) -> Result<T, E>,
) {
    check_against(&load(path), path, values, write, read);
}

/// The golden file at `path` in the repository.
pub fn load(path: &str) -> Pinned {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path);
    let text = std::fs::read_to_string(&path);
    parse(&text.unwrap_or_else(|error| panic!("{}: {error}", path.display())))
}

/// Like [`check`], for the part of a file that this version still writes.
///
/// # Panics
///
/// As [`check`].
pub fn check_against<T: Debug, E: Debug>(
    pinned: &Pinned,
    path: &str,
    values: &[(&str, T)],
    write: impl Fn(&T) -> Vec<u8>,
    read: impl Fn(&[u8]) -> Result<T, E>,
) {
    for (name, value) in values {
        let Some(bytes) = pinned.get(*name) else { continue };
        let fits = |value: &T| {
            assert_eq!(lines(&write(value)), lines(bytes), "{name}: a release wrote other bytes");
        };
        fits(value);
        let found = read(bytes).unwrap_or_else(|error| {
            panic!("{name}: bytes that a release wrote cannot be read: {error:?}")
        });
        let (read, expected) = (format!("{found:?}"), format!("{value:?}"));
        assert_eq!(read, expected, "{name}: bytes that a release wrote are read as another value");
        fits(&found);
    }
    let names: BTreeSet<&str> = values.iter().map(|(name, _)| *name).collect();
    assert_eq!(names.len(), values.len(), "a name is there twice");
    let unknown: Vec<_> = pinned.keys().filter(|name| !names.contains(name.as_str())).collect();
    assert!(unknown.is_empty(), "{path} has bytes without a value in the test: {unknown:?}");
    let new: String = values
        .iter()
        .filter(|(name, _)| !pinned.contains_key(*name))
        .map(|(name, value)| format!("{name}\n{}", lines(&write(value))))
        .collect();
    assert!(new.is_empty(), "not pinned yet. Add to the end of {path}:\n{new}");
}

fn parse(text: &str) -> Pinned {
    let mut pinned: Vec<(String, Vec<u8>)> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.strip_prefix("    ") {
            Some(line) => push_line(line, &mut pinned.last_mut().expect("a name stands above").1),
            None => pinned.push((line.to_owned(), Vec::new())),
        }
    }
    let count = pinned.len();
    let pinned: Pinned = pinned.into_iter().collect();
    assert_eq!(pinned.len(), count, "a name is there twice");
    pinned
}

fn push_line(line: &str, bytes: &mut Vec<u8>) {
    if let Some(text) = line.strip_prefix('"').and_then(|line| line.strip_suffix('"')) {
        let plain = [("\\r", "\r"), ("\\n", "\n"), ("\\\"", "\""), ("\\'", "'"), ("\\\\", "\\")];
        let text = plain.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to));
        return bytes.extend_from_slice(text.as_bytes());
    }
    if let Some(count) = line.strip_suffix(" zeros") {
        let count: usize = count.parse().expect("a number of zeros");
        return bytes.resize(bytes.len() + count, 0);
    }
    let digits: String = line.split(' ').collect();
    bytes.extend(unhex(digits).expect("hexadecimal digits"));
}

/// Bytes as they stand in a golden file.
fn lines(bytes: &[u8]) -> String {
    // Without a backslash, which has a meaning there.
    let is_text = |byte: &u8| matches!(byte, b'\r' | b'\n' | b' '..=b'[' | b']'..=b'~');
    let mut text = String::new();
    if !bytes.is_empty() && bytes.iter().all(is_text) {
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            writeln!(text, "    \"{}\"", line.escape_ascii()).expect("a string takes everything");
        }
        return text;
    }
    let mut zeros = 0;
    for line in bytes.chunks(LINE_BYTES) {
        if line.iter().all(|byte| *byte == 0) {
            zeros += line.len();
            continue;
        }
        push_zeros(&mut text, std::mem::take(&mut zeros));
        push_hex(&mut text, line);
    }
    push_zeros(&mut text, zeros);
    text
}

/// More than a line of them are only counted.
fn push_zeros(text: &mut String, count: usize) {
    match count {
        0 => {}
        1..=LINE_BYTES => push_hex(text, &vec![0; count]),
        _ => writeln!(text, "    {count} zeros").expect("a string takes everything"),
    }
}

fn push_hex(text: &mut String, line: &[u8]) {
    let words: Vec<String> = line.chunks(4).map(hex).collect();
    writeln!(text, "    {}", words.join(" ")).expect("a string takes everything");
}

/// A value for each variant of an enum, with names: does not compile when a variant has none.
#[macro_export]
macro_rules! one_of_each {
    ($type:ty { $($name:literal: $pattern:pat => $value:expr,)+ }) => {{
        let _ = |value: &$type| match value { $($pattern => {})+ };
        vec![$(($name, $value)),+]
    }};
}
pub use crate::one_of_each;

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, values: &[(&str, u8)], written: u8, read: u8) {
        let write = |value: &u8| vec![value + written];
        let read = |bytes: &[u8]| Ok::<_, ()>(bytes[0] + read);
        check_against(&parse(text), "a file", values, write, read);
    }

    #[test]
    fn bytes_are_read_as_they_were_written() {
        let text = b"put 1 2 3 4\r\n\"it's\"\r\n".to_vec();
        let long = [0, 1, 31, 32, 33, 64, 100, 8000]
            .map(|zeros| [vec![1; 40], vec![0; zeros], vec![b'\\', 5], vec![0; zeros]].concat());
        for bytes in long.into_iter().chain([text, Vec::new()]) {
            let text = format!("# A comment.\nname of it\n{}\nother\n    00ff\n", lines(&bytes));
            let parsed = parse(&text);
            assert_eq!(parsed["name of it"], bytes);
            assert_eq!(parsed["other"], [0, 255]);
        }
    }

    #[test]
    #[should_panic(expected = "a release wrote other bytes")]
    fn another_encoding_is_noticed() {
        check("one\n    01\n", &[("one", 1)], 1, 0);
    }

    #[test]
    #[should_panic(expected = "are read as another value")]
    fn another_meaning_is_noticed() {
        check("one\n    01\n", &[("one", 1)], 0, 1);
    }

    #[test]
    #[should_panic(expected = "Add to the end of a file:\ntwo\n    02\n")]
    fn a_value_that_is_not_pinned_is_noticed() {
        check("one\n    01\n", &[("one", 1), ("two", 2)], 0, 0);
    }
}
