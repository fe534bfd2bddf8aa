//! Tests that every flag, configuration key and variable is accepted and has its effect.

use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use crate::support::{Certificates, Ended, Target, run_to_end};

/// A key, a value in the configuration file that is not the default, and flags with the same meaning.
/// `SCRATCH` stands for the directory of the test.
type Setting = (&'static str, &'static str, &'static [&'static str]);

/// Most of the settings of TLS need others.
const TLS: &[&str] = &["--tls-certificate SCRATCH/tls/a.pem --tls-key SCRATCH/tls/a.key \
    --tls-authority SCRATCH/tls/authority.pem --tls-revoked SCRATCH/tls/revoked.pem \
    --tls-listen 127.0.0.1:11301 --tls-verify-clients --tls-only"];

const CONSOLE: &[&str] =
    &["--metrics 127.0.0.1:11380 --console --console-password SCRATCH/password"];

const SETTINGS: [Setting; 43] = [
    (
        "data_dir",
        "\"SCRATCH/data\"",
        &["-b SCRATCH/data", "-bSCRATCH/data", "--data-dir SCRATCH/data"],
    ),
    ("must_exist", "true", &["--must-exist"]),
    ("listen", "\"127.0.0.2\"", &["-l 127.0.0.2", "--listen=127.0.0.2"]),
    ("port", "11399", &["-p 11399", "-p11399", "--port 11399"]),
    ("metrics", "\"127.0.0.1:11380\"", &["--metrics 127.0.0.1:11380"]),
    ("metrics_plaintext", "true", &["--metrics-plaintext"]),
    ("console", "true", CONSOLE),
    ("console_password", "\"SCRATCH/password\"", CONSOLE),
    ("tls_certificate", "\"SCRATCH/tls/a.pem\"", TLS),
    ("tls_key", "\"SCRATCH/tls/a.key\"", TLS),
    ("tls_authority", "\"SCRATCH/tls/authority.pem\"", TLS),
    ("tls_revoked", "\"SCRATCH/tls/revoked.pem\"", TLS),
    ("tls_listen", "\"127.0.0.1:11301\"", TLS),
    ("tls_verify_clients", "true", TLS),
    ("tls_only", "true", TLS),
    ("tls_ca_key", "\"SCRATCH/tls/authority.key\"", &[]),
    ("tls_certificate_life", "\"30d\"", &["--tls-certificate-life 30d"]),
    ("tls_names", "\"public.example\"", &[]),
    ("tokens", "\"SCRATCH/tokens\"", &["--tokens SCRATCH/tokens"]),
    ("user", "\"worker\"", &["-u worker", "--user worker"]),
    ("job_size_max", "1000", &["-z 1000", "-Vz1000", "--job-size-max 1000"]),
    ("segment_size_max", "2000000", &["-s 2000000", "--segment-size-max 2000000"]),
    ("memory", "268435456", &["--memory 268435456", "--memory 256M", "--memory 262144k"]),
    ("finished_memory", "1048576", &["--finished-memory 1M"]),
    ("disk_free_min", "16777216", &["--disk-free-min 16777216", "--disk-free-min 16m"]),
    ("checkpoint_log_min", "1073741824", &["--checkpoint-log-min 1G"]),
    ("checkpoint_ops_max", "1001", &["--checkpoint-ops-max 1001"]),
    ("stats_format", "\"1.12\"", &["--stats-format 1.12"]),
    ("log_format", "\"json\"", &["--log-format json"]),
    ("verbose", "2", &["-VV", "-V -V", "--verbose --verbose"]),
    ("cluster.listen", "\"127.0.0.1:1\"", &[]),
    ("cluster.address", "\"one.example:1\"", &[]),
    ("cluster.client_address", "\"one.example:2\"", &[]),
    ("cluster.secret_file", "\"SCRATCH/secret\"", &[]),
    ("cluster.old_secret_file", "\"SCRATCH/secret\"", &[]),
    ("cluster.heartbeat_ms", "61", &[]),
    ("cluster.election_min_ms", "201", &[]),
    ("cluster.election_max_ms", "401", &[]),
    ("cluster.dead_after_ms", "3001", &[]),
    ("cluster.lease_ms", "2001", &[]),
    ("cluster.silent_after_ms", "301", &[]),
    ("cluster.silent_release", "true", &[]),
    ("cluster.close_without_majority", "false", &[]),
];

/// These settings exclude others, and cannot be used in a cluster.
const WEAKER: [Setting; 3] = [
    ("in_memory", "true", &["--in-memory", "-b SCRATCH/data --in-memory"]),
    ("sync_every", "50", &["-f 50", "-f50", "--sync-every 50", "-F -f 50"]),
    ("never_sync", "true", &["-F", "--never-sync", "-f 50 -F"]),
];

/// Flags that are no settings, with their exit status and a part of the output.
const OTHER_FLAGS: [(&str, i32, &str); 8] = [
    ("-h", 0, "Usage: beanpole"),
    ("--help", 0, "Usage: beanpole"),
    ("-v", 0, "beanpole 0."),
    ("--version", 0, "beanpole 0."),
    ("-c --check-config", 0, "-c and -n have no effect"),
    ("-n --check-config", 0, "-c and -n have no effect"),
    ("--config SCRATCH/none", 5, "SCRATCH/none"),
    ("--end-with-parent 2147483647", 1, "has exited"),
];

/// Other words for true and false in a variable.
const SWITCHES: [(&str, &str); 4] =
    [("1", "true"), ("true", "true"), ("0", "false"), ("false", "false")];

/// A directory with a secret, certificates and an empty file of tokens.
struct Scratch(tempfile::TempDir);

impl Scratch {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory can be made");
        let secret = dir.path().join("secret");
        fs::write(&secret, "0123456789abcdef").expect("the directory is writable");
        fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).expect("it is ours");
        let program = Target::Beanpole.program().expect("it was built");
        Certificates::make(&program, &dir.path().join("tls"), &["a=127.0.0.1"])
            .expect("they are new");
        fs::write(dir.path().join("tokens"), "").expect("the directory is writable");
        fs::write(dir.path().join("password"), "bean").expect("the directory is writable");
        Self(dir)
    }

    /// Replaces `SCRATCH` by this directory.
    fn fill(&self, text: &str) -> String {
        text.replace("SCRATCH", &self.0.path().display().to_string())
    }

    fn run(&self, flags: &str, variables: &[(String, String)]) -> Ended {
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        let ours = std::env::vars_os().map(|(name, _)| name);
        for name in ours.filter(|name| name.to_string_lossy().starts_with("BEANPOLE_")) {
            command.env_remove(name);
        }
        command.args(self.fill(flags).split(' ')).envs(variables.iter().cloned());
        run_to_end(&mut command).expect("it ends")
    }

    /// Runs with `--check-config`, and checks the values and the sources of the settings.
    fn expect(&self, flags: &str, variables: &[(String, String)], settings: &[(Setting, String)]) {
        let ended = self.run(&format!("{flags} --check-config"), variables);
        assert_eq!(ended.code, Some(0), "{flags} {variables:?}: {}", ended.stderr);
        for ((key, value, _), source) in settings {
            let (table, name) = key.split_once('.').unwrap_or(("", key));
            let (alone, cluster) =
                ended.stdout.split_once("\n[cluster]\n").unwrap_or((&ended.stdout, ""));
            let lines = if table.is_empty() { alone } else { cluster };
            let wanted = self.fill(&format!("{name} = {value}"));
            let line = lines.lines().find(|line| line.starts_with(&format!("{name} =")));
            let said = line.and_then(|line| line.split_once('#'));
            let said = said.map(|(front, source)| (front.trim_end(), source.trim()));
            assert_eq!(said, Some((wanted.as_str(), self.fill(source).as_str())), "{flags}");
        }
    }
}

fn variable(key: &str) -> String {
    format!("BEANPOLE_{}", key.to_uppercase().replace('.', "_"))
}

#[test]
fn every_flag_is_taken_and_takes_effect() {
    let scratch = Scratch::new();
    for setting in SETTINGS.into_iter().chain(WEAKER) {
        for flags in setting.2 {
            scratch.expect(flags, &[], &[(setting, "flag".to_owned())]);
        }
    }
    for (flags, code, words) in OTHER_FLAGS {
        let ended = scratch.run(flags, &[]);
        let printed = format!("{}{}", ended.stdout, ended.stderr);
        assert_eq!(ended.code, Some(code), "{flags}: {printed}");
        assert!(printed.contains(&scratch.fill(words)), "{flags}: {printed}");
    }
}

#[test]
fn every_variable_is_taken_and_takes_effect() {
    let scratch = Scratch::new();
    let said = |settings: &[Setting]| {
        let variables = settings
            .iter()
            .map(|(key, value, _)| (variable(key), scratch.fill(value.trim_matches('"'))));
        let expected = settings.iter().map(|setting| (*setting, variable(setting.0)));
        // `-c` has no effect on these settings.
        scratch.expect("-c", &variables.collect::<Vec<_>>(), &expected.collect::<Vec<_>>());
    };
    said(&SETTINGS);
    WEAKER.iter().for_each(|setting| said(&[*setting]));
    for (word, value) in SWITCHES {
        let setting = ("must_exist", value, &[][..]);
        let variables = [(variable("must_exist"), word.to_owned())];
        scratch.expect("-c", &variables, &[(setting, variable("must_exist"))]);
    }
}

#[test]
fn the_newer_names_of_the_ca_and_the_crl_are_taken_and_shown_under_the_older_ones() {
    let scratch = Scratch::new();
    let shown = |source: fn(&str) -> String| {
        [("tls_authority", "tls_ca"), ("tls_revoked", "tls_crl")].map(|(older, newer)| {
            let setting = SETTINGS.into_iter().find(|it| it.0 == older).expect("it is listed");
            (setting, source(newer))
        })
    };
    let (ca, crl) = ("SCRATCH/tls/authority.pem", "SCRATCH/tls/revoked.pem");
    let own =
        "--tls-certificate SCRATCH/tls/a.pem --tls-key SCRATCH/tls/a.key --tls-listen 127.0.0.1:1";
    let flags = format!("{own} --tls-ca {ca} --tls-crl {crl}");
    scratch.expect(&flags, &[], &shown(|_| "flag".to_owned()));
    let variables = [("tls_ca", ca), ("tls_crl", crl)];
    let variables = variables.map(|(key, value)| (variable(key), scratch.fill(value)));
    scratch.expect(own, &variables, &shown(variable));
    let text = scratch.fill(&format!("tls_ca = '{ca}'\ntls_crl = '{crl}'\n"));
    fs::write(scratch.0.path().join("config.toml"), text).expect("the directory is writable");
    let flags = format!("{own} --config SCRATCH/config.toml");
    scratch.expect(&flags, &[], &shown(|_| "SCRATCH/config.toml".to_owned()));
}

#[test]
fn every_key_is_taken_and_takes_effect() {
    let scratch = Scratch::new();
    let said = |settings: &[Setting]| {
        let mut text = String::new();
        for (key, value, _) in settings {
            // A key with a dot belongs to the table `[cluster]`.
            writeln!(text, "{key} = {value}").expect("a string takes all");
        }
        let file = scratch.0.path().join("config.toml");
        fs::write(file, scratch.fill(&text)).expect("the directory is writable");
        let expected = settings.iter().map(|setting| (*setting, "SCRATCH/config.toml".to_owned()));
        scratch.expect("--config SCRATCH/config.toml", &[], &expected.collect::<Vec<_>>());
    };
    said(&SETTINGS);
    WEAKER.iter().for_each(|setting| said(&[*setting]));
}
