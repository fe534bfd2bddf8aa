//! Commands, flags and configuration keys.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::{Surface, compare, help};
use crate::support::Machine;

/// `--check-config` lists the keys of `[cluster]` only for a member.
const MEMBER_CONFIG: &str = "[cluster]\nlisten = '127.0.0.1:1'\nsecret_file = 'secret'\n";

#[test]
fn released_commands_flags_and_configuration_keys_exist() {
    let mut surface = help::describe();
    describe_keys(&mut surface);
    compare("flags", &surface);
}

/// Adds each key and alias that `--check-config` prints.
fn describe_keys(surface: &mut Surface) {
    let machine = Machine::new();
    let (config, secret) = (machine.path("config.toml"), machine.path("secret"));
    fs::write(config, MEMBER_CONFIG).expect("the directory is writable");
    fs::write(&secret, "0123456789abcdef").expect("the directory is writable");
    fs::set_permissions(secret, fs::Permissions::from_mode(0o600)).expect("it is ours");
    let printed = machine.output("-b data --config config.toml --check-config");
    let (top, cluster) = printed.split_once("\n[cluster]\n").expect("it is a member");
    for (prefix, lines) in [("", top), ("cluster.", cluster)] {
        let keys = lines.lines().filter_map(|it| it.trim_start_matches("# ").split_once(' '));
        surface.extend(keys.map(|(key, _)| format!("configuration: {prefix}{key}")));
    }
}
