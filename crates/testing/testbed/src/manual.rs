//! Reads code blocks from the manual, so that tests run what users read.

use std::fs;
use std::path::Path;

/// The pages with the recipes for applications.
const RECIPE_PAGES: [&str; 5] = [
    "docs/deploy/cluster.md",
    "docs/use/laravel.md",
    "docs/use/symfony.md",
    "docs/use/recipes.md",
    "docs/use/plain.md",
];

/// The first code block of the recipes whose first line starts with `title`, without that line.
///
/// # Panics
///
/// There is none.
pub fn snippet(title: &str) -> String {
    let manual = RECIPE_PAGES.map(repository_file).concat();
    let mut blocks = manual.split("```").skip(1).step_by(2);
    let found =
        blocks.find_map(|block| block.split_once('\n')?.1.strip_prefix(title)?.split_once('\n'));
    found.unwrap_or_else(|| panic!("{RECIPE_PAGES:?} have no code block `{title}`")).1.to_owned()
}

/// Like [`snippet`], with `port` instead of the agent's default port.
///
/// # Panics
///
/// There is no such block, or it does not name the port.
pub fn snippet_with_port(title: &str, port: u16) -> String {
    let text = snippet(title);
    assert!(text.contains("11300"), "{title} must name the port");
    text.replace("11300", &port.to_string())
}

/// A file of the clone that this program was built from.
///
/// # Panics
///
/// It cannot be read.
pub fn repository_file(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
