//! Reads a source file, and finds the paths in its code.

use std::collections::BTreeMap;

/// The facts about a file that the rules need.
pub(super) struct Source {
    /// Its path from the root of the repository.
    pub(super) path: String,
    /// The number of lines, including comments and blank ones.
    pub(super) lines: usize,
    /// Its module, for example `crate::wal::queue`.
    pub(super) module: String,
    /// Every path of the code outside of tests: `std::fs::File`, and each branch of `use std::{fs, io}`.
    pub(super) paths: Vec<String>,
    /// The imported names outside of tests, with their full paths.
    pub(super) uses: BTreeMap<String, String>,
}

impl Source {
    pub(super) fn new(path: &str, text: &str) -> Self {
        // A visibility names a module, and imports nothing from it.
        let code = without_comments_and_strings(text).replace("pub(in crate::", "pub(in ");
        let is_test =
            path.ends_with("tests.rs") || path.contains("/tests/") || path.ends_with("golden.rs");
        // Tests are at the end of a file, so everything after the attribute belongs to them.
        let end = if is_test { Some(0) } else { code.find("#[cfg(test)]\nmod tests {") };
        let product = words(end.map_or(&code, |end| &code[..end]));
        let plain = |named: Vec<Named>| named.into_iter().map(|named| named.path).collect();
        Self {
            path: path.to_owned(),
            lines: text.lines().count(),
            module: module(path),
            uses: uses(&product),
            paths: plain(paths(&product)),
        }
    }

    /// A path of this file, from the root of the crate. `None` if it is outside of the crate.
    pub(super) fn absolute(&self, path: &str, is_module: impl Fn(&str) -> bool) -> Option<String> {
        let (mut module, mut rest) = (self.module.as_str(), path);
        if path.starts_with("crate::") {
            return Some(path.to_owned());
        }
        while let Some(above) = rest.strip_prefix("super::") {
            (module, rest) = (module.rsplit_once("::")?.0, above);
        }
        rest = rest.strip_prefix("self::").unwrap_or(rest);
        let from_root = format!("{module}::{rest}");
        let child = format!("{module}::{}", rest.split("::").next()?);
        (rest != path || is_module(&child)).then_some(from_root)
    }
}

fn module(path: &str) -> String {
    let below = path.split_once("src/").map_or(path, |(_, below)| below);
    let names = below.trim_end_matches(".rs").split('/');
    let names = names.filter(|name| !["lib", "main", "mod"].contains(name));
    ["crate"].into_iter().chain(names).collect::<Vec<_>>().join("::")
}

/// Replaces comments, strings and characters by blanks.
fn without_comments_and_strings(text: &str) -> String {
    let mut code = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let skipped = skipped_bytes(rest, code.chars().last());
        if skipped > 0 {
            code.push(' ');
            rest = &rest[skipped..];
        } else {
            code.push(next);
            rest = &rest[next.len_utf8()..];
        }
    }
    code
}

/// The length of the comment, string or character at the beginning of `rest`, or 0.
fn skipped_bytes(rest: &str, before: Option<char>) -> usize {
    let to = |end: &str, from: usize| rest[from..].find(end).map_or(rest.len(), |at| from + at);
    if rest.starts_with("//") {
        return to("\n", 2);
    }
    if rest.starts_with("/*") {
        return rest.len().min(to("*/", 2) + 2);
    }
    let is_in_word = before.is_some_and(|before| before.is_alphanumeric() || before == '_');
    if let Some(raw) = rest.strip_prefix('r').filter(|_| !is_in_word || before == Some('b')) {
        let hashes = raw.len() - raw.trim_start_matches('#').len();
        if raw[hashes..].starts_with('"') {
            let end = format!("\"{}", "#".repeat(hashes));
            return rest.len().min(to(&end, hashes + 2) + end.len());
        }
    }
    match rest.as_bytes()[0] {
        b'"' => end_of_quoted(rest, '"'),
        // Unlike a character, a lifetime has no second quote.
        b'\'' if rest[1..].starts_with('\\') => end_of_quoted(rest, '\''),
        b'\'' => match rest.char_indices().nth(2) {
            Some((at, '\'')) => at + 1,
            _ => 0,
        },
        _ => 0,
    }
}

fn end_of_quoted(rest: &str, quote: char) -> usize {
    let mut is_escaped = false;
    for (at, next) in rest.char_indices().skip(1) {
        match next {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            _ if next == quote => return at + 1,
            _ => {}
        }
    }
    rest.len()
}

/// A path in the code, and the name that it gets by an import.
struct Named {
    name: String,
    path: String,
}

/// All paths of two or more words. Each branch of a group is a path of its own.
fn paths(words: &[&str]) -> Vec<Named> {
    let mut paths = Vec::new();
    let mut at = 0;
    while at < words.len() {
        let end = path(words, at, "", &mut paths);
        at = end.max(at + 1);
    }
    paths
}

/// The names that `use` imports, with their full paths, without those of `*`.
fn uses(words: &[&str]) -> BTreeMap<String, String> {
    let mut paths = Vec::new();
    for (at, _) in words.iter().enumerate().filter(|(_, word)| **word == "use") {
        path(words, at + 1, "", &mut paths);
    }
    let named = paths.into_iter().filter(|named| !named.name.is_empty());
    named.map(|named| (named.name, named.path)).collect()
}

/// Splits the code into names, `::`, and single other characters.
fn words(code: &str) -> Vec<&str> {
    let mut words = Vec::new();
    let mut rest = code.trim_start();
    while let Some(first) = rest.chars().next() {
        let name = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        let length = match name {
            0 if rest.starts_with("::") => 2,
            0 => first.len_utf8(),
            _ => name,
        };
        words.push(&rest[..length]);
        rest = rest[length..].trim_start();
    }
    words
}

/// Reads the path that begins at `at`, after `prefix`. Returns its end.
fn path(words: &[&str], mut at: usize, prefix: &str, paths: &mut Vec<Named>) -> usize {
    let (mut path, mut name) = (prefix.to_owned(), "");
    while let Some(next) = words.get(at).filter(|word| is_name(word)) {
        path.push_str(next);
        (name, at) = (next, at + 1);
        if words.get(at) != Some(&"::") {
            break;
        }
        path.push_str("::");
        at += 1;
    }
    if path.ends_with("::") && words.get(at) == Some(&"{") {
        at += 1;
        while words.get(at).is_some_and(|word| *word != "}") {
            at = self::path(words, at, &path, paths).max(at + 1);
        }
        return at + 1;
    }
    if words.get(at) == Some(&"as") {
        name = words.get(at + 1).copied().unwrap_or_default();
        at += 2;
    }
    if path.contains("::") && (!name.is_empty() || words.get(at) == Some(&"*")) {
        let path = path.trim_end_matches("::").trim_end_matches("::self");
        let name = if name == "self" { path.rsplit("::").next().unwrap_or(path) } else { name };
        paths.push(Named { name: name.to_owned(), path: path.to_owned() });
    }
    at
}

fn is_name(word: &str) -> bool {
    word.starts_with(|first: char| first.is_alphabetic() || first == '_')
}
