//! Finds files of a crate that import each other in circles, so that none can be understood or moved alone.

use std::collections::{BTreeMap, BTreeSet};

use super::source::Source;

/// The files that each file imports from, by module path from the root of the crate.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Every import that is part of a circle, as `a -> b`. `files` are those of one crate. Seen from outside, a folder
/// counts as one file.
pub(super) fn circles(files: &[&Source]) -> Vec<String> {
    let modules: BTreeMap<&str, &Source> =
        files.iter().map(|file| (file.module.as_str(), *file)).collect();
    let mut imports = Imports::new();
    for (name, file) in &modules {
        for home in imported(file, &modules) {
            let (from, to) = (beside(name, &home), beside(&home, name));
            imports.entry(from).or_default().insert(to);
        }
    }
    // A file that imports none of the remaining files, or is imported by none, is in no circle.
    loop {
        let imported: BTreeSet<String> = imports.values().flatten().cloned().collect();
        let left = imports.len();
        imports.retain(|file, from| !from.is_empty() && imported.contains(file));
        let names: BTreeSet<String> = imports.keys().cloned().collect();
        imports.values_mut().for_each(|from| from.retain(|name| names.contains(name)));
        if imports.len() == left {
            break;
        }
    }
    let lines = |(file, from): (&String, &BTreeSet<String>)| {
        from.iter().map(|from| format!("{file} -> {from}")).collect::<Vec<_>>()
    };
    imports.iter().flat_map(lines).collect()
}

/// The file or folder with `module` in the innermost folder that also has `other`. If that is the folder of `module`
/// itself, the result names its `mod.rs`.
fn beside(module: &str, other: &str) -> String {
    let common = module.split("::").zip(other.split("::")).take_while(|(a, b)| a == b).count();
    module.split("::").chain(["mod"]).take(common + 1).collect::<Vec<_>>().join("::")
}

/// The modules that define the names in a file, without the file itself.
fn imported(file: &Source, modules: &BTreeMap<&str, &Source>) -> BTreeSet<String> {
    let homes = file.paths.iter().filter_map(|path| home(path, file, modules));
    homes.filter(|home| *home != file.module).collect()
}

/// The module that defines `path` in `file`, if it is one of `modules`.
fn home(path: &str, file: &Source, modules: &BTreeMap<&str, &Source>) -> Option<String> {
    let path = file.absolute(path, |name| modules.contains_key(name))?;
    let mut module = path.as_str();
    while !modules.contains_key(module) {
        module = module.rsplit_once("::")?.0;
    }
    let name = path[module.len()..].trim_start_matches("::").split("::").next().unwrap_or_default();
    let home = modules[module];
    // If another module only re-exports the name, this follows its import.
    let handed_on = home.uses.get(name).filter(|_| home.module != file.module);
    match handed_on {
        Some(from) => self::home(from, home, modules),
        None => Some(module.to_owned()),
    }
}
