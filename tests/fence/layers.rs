//! Checks the column "Must not know" of ARCHITECTURE.md against the dependencies that cargo resolves.

use std::process::Command;

const ARCHITECTURE: &str = include_str!("../../docs/internals/ARCHITECTURE.md");

/// The names of all packages that a build of `package` needs.
fn needed(package: &str, flags: &[&str]) -> Vec<String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--frozen", "--edges=normal,build", "--prefix=none", "--package", package]);
    let output =
        tree.args(flags).current_dir(env!("CARGO_MANIFEST_DIR")).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    let mut lines: Vec<_> = text.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    lines.sort_unstable();
    lines.dedup();
    lines.iter().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

#[test]
fn no_crate_depends_on_what_it_must_not_know() {
    let table =
        ARCHITECTURE.lines().skip_while(|line| !line.ends_with("| Must not know |")).skip(2);
    let names = |cell: &'static str| cell.split('`').skip(1).step_by(2);
    let mut checked = 0;
    for row in table.take_while(|line| line.starts_with('|')) {
        let cells: Vec<_> = row.split('|').collect();
        let Some(name) = names(cells[1]).next() else { continue };
        let needed = needed(&format!("beanpole-{name}"), &[]);
        for other in names(cells[3]) {
            let is_it = |it: &String| it.strip_prefix("beanpole-").unwrap_or(it) == other;
            assert!(!needed.iter().any(is_it), "{name} depends on {other}");
            checked += 1;
        }
    }
    assert!(checked > 20, "only {checked} rules were found");
}

#[test]
fn the_client_without_tls_is_small_and_compiles_no_c() {
    let needed = needed("beanpole-client", &["--no-default-features"]);
    assert!(needed.len() <= 45 && !needed.contains(&"cc".to_owned()), "{needed:?}");
}
