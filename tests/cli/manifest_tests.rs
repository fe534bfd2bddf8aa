//! The Kubernetes manifest. CI also validates it against the schema.

use std::process::Command;

use crate::support::{Target, run_to_end};

const MANIFEST: &str = include_str!("../../packaging/kubernetes/beanpole.yaml");

#[test]
fn neither_scheduling_nor_a_rollout_can_take_two_members_down() {
    let words = MANIFEST.split_whitespace().collect::<Vec<_>>().join(" ");
    for setting in [
        "podAntiAffinity: requiredDuringSchedulingIgnoredDuringExecution: - topologyKey: kubernetes.io/hostname",
        "updateStrategy: {type: OnDelete}",
        "maxUnavailable: 1",
    ] {
        assert!(words.contains(setting), "{setting}");
    }
}

#[test]
fn pods_get_valid_settings_with_ipv6_and_qualified_names() {
    let secret = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    std::fs::write(&secret, "0123456789abcdef").expect("it is writable");
    let variables = MANIFEST.lines().filter_map(|line| {
        let pair = line.trim().strip_prefix("- {name: ")?.strip_suffix('}')?;
        let (name, value) = pair.split_once(", value: ")?;
        Some((
            name,
            value.trim_matches('"').replace("$(NAME)", "b-0").replace("$(NAMESPACE)", "ns"),
        ))
    });
    let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
    command.envs(variables).env("BEANPOLE_CLUSTER_SECRET_FILE", secret.path());
    let ended = run_to_end(command.args(["-b", "unused", "--check-config"])).expect("it ends");
    for value in ["[::]", "[::]:11380", "[::]:11390", "b-0.beanpole-members.ns.svc:11390"] {
        assert!(ended.stdout.contains(&format!(" = \"{value}\"")), "{value}: {ended:?}");
    }
}
