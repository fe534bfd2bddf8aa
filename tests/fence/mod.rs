//! Checks rules of the architecture that the manifests of the crates cannot express: files must not import
//! each other in circles, and only some files may use certain APIs.
//!
//! It reads the sources as text, without comments, strings and tests.

mod circles;
mod layers;
mod rules;
mod source;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use self::rules::RULES;
use self::source::Source;

/// Where the code of the product and of its test tools is.
const FOLDERS: [&str; 6] = ["src", "crates", "protocol", "chaos", "sim", "benches"];
/// The most lines of a file. A longer one has to be split.
const FILE_LINES_MAX: usize = 600;

#[test]
fn no_file_breaks_a_rule() {
    let breaches: Vec<_> = sources().iter().flat_map(rules::breaches).collect();
    assert!(breaches.is_empty(), "{}", breaches.join("\n"));
}

#[test]
fn no_files_import_each_other_in_circles() {
    let sources = sources();
    let mut crates: BTreeMap<&str, Vec<&Source>> = BTreeMap::new();
    for source in &sources {
        crates.entry(crate_of(&source.path, &sources)).or_default().push(source);
    }
    let of_crate = |(name, files): (&str, Vec<&Source>)| {
        circles::circles(&files)
            .into_iter()
            .map(|import| format!("{name}: {import}"))
            .collect::<Vec<_>>()
    };
    let circles: Vec<_> = crates.into_iter().flat_map(of_crate).collect();
    assert!(circles.is_empty(), "{}", circles.join("\n"));
}

#[test]
fn a_circle_is_noticed() {
    let file = Source::new;
    let circle = [
        file("src/lib.rs", "mod a;\nmod b;\nmod c;\npub use a::A;"),
        file("src/a.rs", "use super::b::B;\npub struct A;"),
        file("src/b.rs", "pub struct B(crate::A);"),
        file("src/c/mod.rs", "use crate::{a::A, b};\nmod d;"),
        file("src/c/d.rs", "// use super::c;\nuse super::super::b::B;\nstruct D;"),
    ];
    let files: Vec<&Source> = circle.iter().collect();
    assert_eq!(circles::circles(&files), ["crate::a -> crate::b", "crate::b -> crate::a"]);
    assert!(circles::circles(&files[2..]).is_empty());
}

#[test]
fn a_circle_between_folders_is_noticed() {
    let file = Source::new;
    let circle = [
        file("src/a/mod.rs", "mod one;\nmod two;\npub use two::Two;"),
        file("src/a/one.rs", "use crate::b::B;"),
        file("src/a/two.rs", "pub struct Two;"),
        file("src/b.rs", "pub struct B(crate::a::Two);"),
    ];
    let files: Vec<&Source> = circle.iter().collect();
    assert_eq!(circles::circles(&files), ["crate::a -> crate::b", "crate::b -> crate::a"]);
}

#[test]
fn main_belongs_to_its_package_unless_that_has_a_library() {
    let sources = [Source::new("chaos/src/lib.rs", "")];
    for (path, expected) in [
        ("chaos/src/check.rs", "chaos/"),
        ("chaos/src/main.rs", "chaos/src/main.rs"),
        ("sim/src/main.rs", "sim/"),
        ("benches/main/size.rs", "benches/main/size.rs"),
    ] {
        assert_eq!(crate_of(path, &sources), expected);
    }
}

#[test]
fn no_file_is_over_its_length() {
    let sources = sources();
    let too_long = sources.iter().filter(|source| source.lines > FILE_LINES_MAX);
    let named: Vec<_> = too_long.map(|source| (&source.path, source.lines)).collect();
    assert!(named.is_empty(), "over {FILE_LINES_MAX} lines: {named:?}");
    assert_eq!(Source::new("src/long.rs", &"\n".repeat(601)).lines, 601);
}

#[test]
fn each_rule_applies_to_existing_files() {
    let sources = sources();
    for rule in RULES {
        let is_used = sources.iter().any(|source| rule.names_what_it_may(source));
        assert!(is_used, "nothing that `{}` allows is there: is it about other names?", rule.says);
    }
}

#[test]
fn a_breach_of_each_rule_is_noticed() {
    let breaches = [
        ("src/commands/demo/watch.rs", "use beanpole_raft::Node;"),
        ("src/commands/agent.rs", "use crate::{client, server::run};"),
        ("crates/operate/tools/src/backup/report.rs", "use beanpole_queue::CredentialKind;"),
        ("crates/store/wal/src/wal/mod.rs", "use std::fs::File;"),
        ("crates/store/wal/src/wal/mod.rs", "use std::{\n    fs::{self, File},\n    io,\n};"),
        ("src/server/run.rs", "async fn f() { tokio::fs::read(\"x\").await }"),
        ("crates/store/queue/src/job.rs", "use std::time::{Duration, Instant};"),
        ("src/server/run.rs", "fn f() { tokio::time::Instant::now() }"),
        ("src/server/run.rs", "use rustix::time::clock_gettime;"),
        ("src/server/run.rs", "fn f() -> std::time::SystemTime { todo() }"),
        ("crates/cluster/raft/src/node.rs", "fn f() { tokio::spawn(g()); }"),
    ];
    for (path, text) in breaches {
        let found = rules::breaches(&Source::new(path, text));
        assert_eq!(found.len(), 1, "{path}: {text}: {found:?}");
    }
    let unnoticed: Vec<_> = RULES
        .iter()
        .filter(|rule| {
            !breaches.iter().any(|(path, text)| rule.is_broken_by(&Source::new(path, text)))
        })
        .map(|rule| rule.says)
        .collect();
    assert!(unnoticed.is_empty(), "rules without a case: {unnoticed:?}");
}

#[test]
fn allowed_code_breaks_no_rule() {
    let allowed = [
        ("crates/store/queue/src/job.rs", "// Not std::fs.\nuse std::time::Duration;"),
        ("src/commands/agent.rs", "/* crate::server */ const NAME: &str = \"crate::server\";"),
        ("src/server/run.rs", "#[cfg(test)]\nmod tests {\n    use std::fs::File;\n}\n"),
        ("crates/store/wal/src/wal/tests/crash.rs", "use std::fs::File;"),
        ("src/server/listener.rs", "fn f() { rustix::fs::unlink(path) }"),
        ("src/commands/demo/run.rs", "fn f<'a>(x: &'a str) -> char { '\"' } // beanpole_raft"),
    ];
    for (path, text) in allowed {
        let found = rules::breaches(&Source::new(path, text));
        assert!(found.is_empty(), "{path}: {text}: {found:?}");
    }
}

/// The name of the crate that a file belongs to. A file outside of `src/`, or a `main.rs` beside a `lib.rs`, is a
/// crate of its own.
fn crate_of<'a>(path: &'a str, sources: &[Source]) -> &'a str {
    let Some((package, below)) = path.split_once("src/") else { return path };
    let library = format!("{package}src/lib.rs");
    let is_apart = below == "main.rs" && sources.iter().any(|source| source.path == library);
    if is_apart { path } else { package }
}

/// All sources in the [`FOLDERS`].
fn sources() -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut sources = Vec::new();
    for folder in FOLDERS {
        read_folder(root, &root.join(folder), &mut sources);
    }
    assert!(sources.len() > 50, "only {} sources found", sources.len());
    sources
}

fn read_folder(root: &Path, folder: &Path, sources: &mut Vec<Source>) {
    for entry in fs::read_dir(folder).expect("the folder can be listed") {
        let path = entry.expect("the folder can be listed").path();
        if path.is_dir() {
            if path.file_name().is_some_and(|name| name != "target") {
                read_folder(root, &path, sources);
            }
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).expect("a source can be read");
            let name = path.strip_prefix(root).expect("it was found below the root");
            sources.push(Source::new(&name.to_string_lossy(), &text));
        }
    }
}
