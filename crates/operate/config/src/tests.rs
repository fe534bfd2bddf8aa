//! Where settings come from, and what is refused.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Parser;

use super::*;
use beanpole_raft::{SyncPolicy, Timing};

#[derive(Parser)]
struct Arguments {
    #[arg(long)]
    config: Option<PathBuf>,
    #[command(flatten)]
    settings: Settings,
}

fn load_with(line: &str, variables: &[(&str, &str)]) -> Result<Loaded, ConfigError> {
    let arguments = Arguments::try_parse_from(line.split(' ')).expect("a good line");
    let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
    Loaded::read(arguments.config.as_deref(), &arguments.settings, variables)
}

fn check(line: &str) -> Result<beanpole_server::Settings, ConfigError> {
    load_with(line, &[]).map(|loaded| loaded.config.server)
}

/// A configuration file beside the secret `secret` and the empty directory `data`.
struct Scratch {
    dir: tempfile::TempDir,
}

impl Scratch {
    fn new(text: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let text = text.replace("DIR", &dir.path().display().to_string());
        fs::write(dir.path().join("config.toml"), text).unwrap();
        let scratch = Self { dir };
        scratch.write_secret("0123456789abcdef\n", 0o600);
        scratch
    }

    /// One with a `[cluster]` table that has `lines` beside what is needed.
    fn cluster(lines: &str) -> Self {
        Self::new(&format!(
            "data_dir = 'DIR/data'\n[cluster]\nlisten = '127.0.0.1:0'\n\
             secret_file = 'DIR/secret'\n{lines}"
        ))
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }

    fn write_secret(&self, text: &str, mode: u32) {
        let path = self.path().join("secret");
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
    }

    fn load(&self, flags: &str, variables: &[(&str, &str)]) -> Result<Loaded, ConfigError> {
        let config = self.path().join("config.toml");
        load_with(&format!("beanpole --config {}{flags}", config.display()), variables)
    }

    fn refusal(&self, flags: &str) -> String {
        self.load(flags, &[]).expect_err("bad settings").to_string()
    }
}

#[test]
fn a_data_directory_alone_means_synced_before_every_reply() {
    let config = check("beanpole -b /srv/jobs").expect("good settings");
    assert_eq!(config.sync, SyncPolicy::Always);
    assert_eq!(
        check("beanpole -b x -f 50").expect("good").sync,
        SyncPolicy::Every(Duration::from_millis(50))
    );
    assert_eq!(check("beanpole -b x -F").expect("good").sync, SyncPolicy::Never);
}

#[test]
fn a_job_size_that_is_too_large_is_lowered_with_a_warning() {
    for asked in ["536870912", "1G", "18446744073709551615"] {
        let loaded =
            load_with(&format!("beanpole --memory 4G -z {asked}"), &[]).expect("it starts");
        assert_eq!(u64::from(loaded.config.server.job_size_max), JOB_SIZE_MAX_LIMIT);
        assert!(loaded.description.contains("job_size_max = 67108864 "), "{}", loaded.description);
        let warned =
            loaded.warnings.iter().any(|line| line.contains("lowered to 67108864 bytes from"));
        assert!(warned, "{:?}", loaded.warnings);
    }
}

#[test]
fn a_path_that_is_not_utf8_does_not_panic() {
    let path = OsString::from_vec(b"\xff".to_vec());
    let flags = Settings { tls_ca_key: Some(path.into()), ..Settings::default() };
    let error = Loaded::read(None, &flags, std::iter::empty()).unwrap_err();
    assert!(matches!(error, ConfigError::Needs { key: "tls_ca_key", .. }), "{error}");
}

#[test]
fn a_port_is_a_number_of_16_bits() {
    assert!(matches!(check("beanpole -p 99999"), Err(ConfigError::Port(port)) if port == "99999"));
    let config = check("beanpole -l ::1 -p 0").expect("good settings");
    assert_eq!(config.listen, Address::Tcp { host: "::1".into(), port: 0 });
    let config = check("beanpole -l unix:/run/x -p junk").expect("the port is ignored");
    assert_eq!(config.listen, Address::Unix("/run/x".into()));
}

#[test]
fn a_small_segment_is_raised_to_the_floor_and_shown_as_typed() {
    let config = check("beanpole -s 4096").expect("good settings");
    assert_eq!((config.segment_size_max, config.segment_size_reported), (1 << 20, Some(4096)));
}

#[test]
fn a_budget_below_the_floor_is_refused_with_what_is_needed() {
    let error = check("beanpole --memory 95M").expect_err("too little").to_string();
    assert_eq!(error, "memory budget of 99614720 bytes is too small: the minimum is 100663296");
    assert_eq!(check("beanpole --memory 96M").expect("the floor itself").memory, Some(96 << 20));
}

#[test]
fn room_and_log_below_their_floors_are_refused_with_both_numbers() {
    for (asked, refused) in [
        ("--disk-free-min 1M", "invalid disk_free_min 1048576: the minimum is 8388608"),
        ("--checkpoint-log-min 9K", "invalid checkpoint_log_min 9216: the minimum is 1048576"),
        ("--checkpoint-ops-max 9", "invalid checkpoint_ops_max 9: the minimum is 1000"),
    ] {
        let error = check(&format!("beanpole {asked}")).expect_err("too little").to_string();
        assert_eq!(error, refused);
    }
    let config = check("beanpole --checkpoint-log-min 1M").expect("the floor itself");
    assert_eq!(config.checkpoints.log_bytes_min, 1 << 20);
}

#[test]
fn the_largest_job_is_a_small_part_of_the_budget() {
    for asked in [3_145_728, 3_145_729] {
        let config = check(&format!("beanpole --memory 96M -z {asked}")).expect("good settings");
        assert_eq!(config.job_size_max, 3_145_728);
    }
}

#[test]
fn a_flag_goes_before_a_variable_before_the_file_before_the_default() {
    let file = Scratch::new("job_size_max = 3\nport = 3\nsegment_size_max = 3\n");
    let variables = [("BEANPOLE_PORT", "2"), ("BEANPOLE_JOB_SIZE_MAX", "2")];
    let loaded = file.load(" -z 1", &variables).expect("good settings");
    let Config { server: config, verbosity, .. } = loaded.config;
    assert_eq!(config.job_size_max, 1);
    assert_eq!(config.listen, Address::Tcp { host: "127.0.0.1".into(), port: 2 });
    assert_eq!((config.segment_size_reported, verbosity), (Some(3), 0));

    let line = |key: &str| {
        let found = loaded.description.lines().find(|line| line.starts_with(key));
        found.unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let path = file.path().join("config.toml").display().to_string();
    assert_eq!(line("job_size_max"), "job_size_max = 1 # flag");
    assert_eq!(line("port"), "port = 2 # BEANPOLE_PORT");
    assert_eq!(line("segment_size_max"), format!("segment_size_max = 3 # {path}"));
    assert_eq!(line("verbose"), "verbose = 0 # default");
    assert_eq!(line("# user"), "# user is not set");
}

#[test]
fn jobs_are_only_in_memory_if_the_source_with_priority_asks_for_that() {
    let default = |port| default_data_dir(&Address::Tcp { host: String::new(), port }).ok();
    let named = |dir: &str| Some(PathBuf::from(dir));
    let (unit, wrapper) = ("BEANPOLE_DEFAULT_DATA_DIR=/unit", "BEANPOLE_DEFAULT_IN_MEMORY=true");
    for (file, variable, flags, expected) in [
        ("", "", "", default(11300)),
        ("port = 1", "", "", default(1)),
        ("", "", " -p 0", None),
        ("", "", " -p 0 -b /flag", named("/flag")),
        ("in_memory = true", "", "", None),
        ("in_memory = true", "BEANPOLE_IN_MEMORY=false", "", default(11300)),
        ("in_memory = true", "BEANPOLE_DATA_DIR=/variable", "", named("/variable")),
        ("data_dir = '/file'", "BEANPOLE_IN_MEMORY=false", "", named("/file")),
        ("data_dir = '/file'", "", " --in-memory", None),
        ("", "", " -b /flag --in-memory", None),
        ("", "", " --in-memory -b /flag", named("/flag")),
        ("", unit, "", named("/unit")),
        ("data_dir = '/file'", unit, "", named("/file")),
        ("in_memory = true", unit, "", None),
        ("", wrapper, "", None),
        ("data_dir = '/file'", wrapper, "", named("/file")),
    ] {
        let variables = Vec::from_iter(variable.split_once('='));
        let loaded = Scratch::new(file).load(flags, &variables).expect("good settings");
        assert_eq!(loaded.config.server.data_dir, expected, "{file} {variable} {flags}");
        assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
    }
    let both = Scratch::new("in_memory = true\ndata_dir = '/file'").load("", &[]).unwrap_err();
    assert!(both.to_string().ends_with("in_memory and data_dir are mutually exclusive"), "{both}");
}

#[test]
fn a_single_server_does_not_open_the_queue_of_a_member() {
    let file = Scratch::new("");
    fs::create_dir(file.path().join("credentials")).unwrap();
    let dir = file.path().to_str().unwrap();
    let flags = Settings { data_dir: Some(dir.into()), ..Settings::default() };
    for loaded in [
        file.load("", &[("BEANPOLE_DEFAULT_DATA_DIR", dir)]),
        file.load("", &[("BEANPOLE_DATA_DIR", dir)]),
        file.load(&format!(" -b {dir}"), &[]),
        Scratch::new(&format!("data_dir = '{dir}'")).load("", &[]),
        Loaded::read(None, &flags, std::iter::empty()),
    ] {
        assert!(matches!(loaded, Err(ConfigError::LostMember(_))), "{loaded:?}");
    }
}

#[test]
fn the_default_address_of_an_image_yields_to_a_file() {
    for (file, host) in [("", "0.0.0.0"), ("listen = '127.0.0.2'", "127.0.0.2")] {
        let loaded = Scratch::new(file).load("", &[("BEANPOLE_DEFAULT_LISTEN", "0.0.0.0")]);
        let listen = loaded.expect("good settings").config.server.listen;
        assert_eq!(listen, Address::Tcp { host: host.into(), port: 11300 });
    }
}

#[test]
fn the_source_with_priority_decides_alone_about_syncing() {
    let file = Scratch::new("data_dir = 'DIR/data'\nnever_sync = true\n");
    let config = file.load(" -f 0", &[]).expect("good settings").config.server;
    assert_eq!(config.sync, SyncPolicy::Always);
    let variables = [("BEANPOLE_SYNC_EVERY", "7")];
    let config = file.load("", &variables).expect("good settings").config.server;
    assert_eq!(config.sync, SyncPolicy::Every(Duration::from_millis(7)));

    let both = Scratch::new("never_sync = true\nsync_every = 5\n");
    assert!(
        both.refusal("").ends_with("config.toml: never_sync and sync_every are mutually exclusive")
    );
}

#[test]
fn a_described_configuration_can_be_read_again() {
    let first = Scratch::cluster("lease_ms = 3000\n");
    let text = first.load(" -V -l ::1", &[]).expect("good settings").description;
    assert!(!text.contains("0123456789abcdef"), "{text}");
    let again = Scratch::new(&text);
    let second = again.load("", &[]).expect("what was described is a file");
    let values = |text: &str| {
        let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
        lines.map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(values(&second.description), values(&text));
}

#[test]
fn an_unknown_key_is_refused_with_its_line() {
    let refusal = Scratch::new("port = 1\nprot = 2\n").refusal("");
    assert!(refusal.contains("line 2") && refusal.contains("prot"), "{refusal}");
    let refusal = Scratch::cluster("leese_ms = 5\n").refusal("");
    assert!(refusal.contains("line 5") && refusal.contains("leese_ms"), "{refusal}");
    let refusal = Scratch::new("port = 70000\n").refusal("");
    assert!(refusal.contains("line 1"), "{refusal}");
    let missing = load_with("beanpole --config /no/such/file", &[]).expect_err("missing");
    assert!(matches!(missing, ConfigError::File { .. }));
}

#[test]
fn a_value_out_of_its_range_is_refused_with_its_file_and_line_or_variable() {
    for (text, words) in [
        ("\nmemory = '1M'", "config.toml, line 2: memory budget of 1048576 bytes"),
        ("disk_free_min = 9", "config.toml, line 1: invalid disk_free_min 9"),
        (
            "listen = '127.0.0.1:1'",
            "config.toml, line 1: invalid listen \"127.0.0.1:1\": expected a host name",
        ),
        ("listen = 'unix:~/q'", "config.toml, line 1: invalid listen \"unix:~/q\": only a shell"),
    ] {
        let refusal = Scratch::new(text).refusal("");
        assert!(refusal.contains(words), "{text}: {refusal}");
    }
    let refusal = Scratch::cluster("lease_ms = 1").refusal("");
    assert!(refusal.contains("config.toml, line 5: invalid cluster.lease_ms 1"), "{refusal}");
    let error = load_with("beanpole", &[("BEANPOLE_MEMORY", "1M")]).expect_err("too little");
    assert!(
        error.to_string().starts_with("the variable BEANPOLE_MEMORY: memory budget"),
        "{error}"
    );
    for (listen, host) in [("::1", "::1"), ("[::1]", "::1"), ("localhost", "localhost")] {
        let config = check(&format!("beanpole -p 1 -l {listen}")).expect("it is an address");
        assert_eq!(config.listen, Address::Tcp { host: host.to_owned(), port: 1 });
    }
    assert!(check("beanpole -l unix:").expect_err("no name").is_about_listening());
}

#[test]
fn variables_mean_the_same_with_the_quotes_and_line_ends_of_their_file() {
    let variables = [
        ("BEANPOLE_PORT", "\"7\""),
        ("BEANPOLE_MEMORY", "256M\r"),
        ("BEANPOLE_LISTEN", "'::1'"),
        ("BEANPOLE_VERBOSE", " 1 "),
    ];
    let Config { server: config, verbosity, .. } =
        load_with("beanpole", &variables).expect("good settings").config;
    assert_eq!(config.listen, Address::Tcp { host: "::1".into(), port: 7 });
    assert_eq!((config.memory, verbosity), (Some(256 << 20), 1));
    for (name, value, words) in [
        ("BEANPOLE_DATA_DIR", "", "the path is empty"),
        ("BEANPOLE_DATA_DIR", "\"/srv/q\"", ": /srv/q was probably meant"),
        ("BEANPOLE_USER", "", "omit the setting"),
        ("BEANPOLE_PORT", "tcp://10.0.0.1:11300", "enableServiceLinks: false"),
    ] {
        let error = load_with("beanpole", &[(name, value)]).expect_err(value).to_string();
        assert!(error.starts_with(&format!("invalid {name} ")), "{error}");
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn settings_that_may_be_mistakes_cause_warnings() {
    let warnings = |loaded: Result<Loaded, ConfigError>| loaded.expect("good").warnings.join("\n");
    let relative = warnings(Scratch::new("data_dir = 'q'").load("", &[]));
    let here = std::env::current_dir().unwrap().join("q");
    assert!(relative.contains(&format!("resolves to {}", here.display())), "{relative}");
    assert_eq!(warnings(Scratch::new("data_dir = 'q'").load(" -b q", &[])), "");
    assert!(warnings(load_with("beanpole --memory 1000T", &[])).contains("1048576000 MiB"));
    let file = Scratch::cluster("");
    assert_eq!(warnings(file.load("", &[])), "");
    file.write_secret("\u{feff}0123456789abcdef", 0o600);
    assert!(warnings(file.load("", &[])).contains("a byte-order mark"));
    assert!(warnings(load_with("beanpole", &[("beanpole_port", "7")])).contains("beanpole_port"));
}

#[test]
fn unknown_variables_cause_a_warning_and_bad_ones_are_refused() {
    let loaded = load_with("beanpole", &[("BEANPOLE_PROT", "x"), ("HOME", "/")]);
    let warnings = loaded.expect("good settings").warnings;
    assert_eq!(warnings, ["ignoring unknown variables: BEANPOLE_PROT"]);
    for (name, value) in [
        ("BEANPOLE_PORT", "tcp://10.0.0.1:11300"),
        ("BEANPOLE_PORT", "70000"),
        ("BEANPOLE_MUST_EXIST", "perhaps"),
        ("BEANPOLE_LOG_FORMAT", "prose"),
    ] {
        let error = load_with("beanpole", &[(name, value)]).expect_err(value).to_string();
        assert!(error.contains(name) && error.contains(value), "{error}");
    }
}

#[test]
fn missing_settings_of_a_member_are_named() {
    let file = Scratch::cluster("address = 'one.example:11400'\nlease_ms = 3000\n");
    let variables = [("BEANPOLE_CLUSTER_CLIENT_ADDRESS", "one.example:11300")];
    let config = file.load("", &variables).expect("good settings").config.server;
    let cluster = config.cluster.expect("there is a table");
    assert_eq!(cluster.listen, "127.0.0.1:0");
    assert_eq!(cluster.address.as_deref(), Some("one.example:11400"));
    assert_eq!(cluster.client_address.as_deref(), Some("one.example:11300"));
    assert_eq!(format!("{:?}", cluster.secret), "Secret");
    let lease = Duration::from_millis(3000);
    assert_eq!(cluster.timing, Timing { lease, ..Timing::default() });
    assert!(cluster.close_without_majority);
}

#[test]
fn a_member_is_refused_what_a_cluster_cannot_do() {
    let cases = [
        ("", " -f 5", "cannot be used in a cluster"),
        ("", " -F", "cannot be used in a cluster"),
        ("election_min_ms = 70\n", "", "election_min_ms is 70: it must be more than 72"),
        ("election_max_ms = 200\n", "", "election_max_ms is 200: it must be more than 200"),
        ("lease_ms = 700\n", "", "lease_ms is 700: it must be more than 800"),
        ("silent_after_ms = 60\n", "", "silent_after_ms is 60: it must be more than 72"),
        ("heartbeat_ms = 1\n", "", "invalid cluster.heartbeat_ms 1: expected 10 to 600000"),
        ("address = 'here'\n", "", "invalid cluster.address here: expected HOST:PORT"),
        ("address = '::1:11400'\n", "", "an IPv6 address in brackets"),
        ("address = 'here:0'\n", "", "cannot connect to port 0"),
        ("client_address = 'here:x'\n", "", "a number from 0 to 65535"),
    ];
    for (lines, flags, words) in cases {
        let refusal = Scratch::cluster(lines).refusal(flags);
        assert!(refusal.contains(words), "{lines}{flags}: {refusal}");
    }
    let everywhere = Scratch::new(
        "data_dir = 'DIR/data'\n[cluster]\nlisten = '0.0.0.0:11400'\nsecret_file = 'DIR/secret'",
    );
    assert!(everywhere.refusal("").contains("set cluster.address to"));
    let homeless =
        Scratch::new("[cluster]\nlisten = '127.0.0.1:11400'\nsecret_file = 'DIR/secret'");
    assert_eq!(homeless.refusal(""), "a cluster member requires data_dir");
    let open = Scratch::new("data_dir = 'DIR/data'\n[cluster]\nlisten = '127.0.0.1:0'\n");
    assert_eq!(open.refusal(""), "a cluster member requires cluster.secret_file");
}

#[test]
fn silent_release_needs_a_time_longer_than_the_lease() {
    let refusal = Scratch::cluster("silent_release = true\n").refusal("");
    assert!(refusal.contains("cluster.dead_after_ms is 2000: with silent_release"), "{refusal}");
    assert!(refusal.contains("more than 2500") && refusal.contains("lease_ms (2000)"), "{refusal}");
    let cases = [
        ("silent_release = true\ndead_after_ms = 2500\n", false),
        ("silent_release = true\ndead_after_ms = 2501\n", true),
        ("silent_release = true\nlease_ms = 900\n", true),
        ("dead_after_ms = 10\n", true),
    ];
    for (lines, is_taken) in cases {
        assert_eq!(Scratch::cluster(lines).load("", &[]).is_ok(), is_taken, "{lines}");
    }
}

#[test]
fn a_secret_is_long_and_for_the_server_alone() {
    let file = Scratch::cluster("");
    file.write_secret(" 0123456789abcde \n", 0o600);
    assert!(file.refusal("").contains("15 bytes, at least 16"), "{}", file.refusal(""));
    file.write_secret("0123456789abcdef", 0o604);
    assert!(file.refusal("").contains("mode 604"), "{}", file.refusal(""));
    file.write_secret("0123456789abcdef", 0o640);
    let is_of_root = file.path().metadata().unwrap().uid() == 0;
    assert_eq!(file.load("", &[]).is_ok(), is_of_root, "the group may read a file of root");
    fs::remove_file(file.path().join("secret")).unwrap();
    assert!(file.refusal("").contains("cannot be read"), "{}", file.refusal(""));
}

#[test]
fn commands_find_the_server_by_flag_variable_or_file() {
    let file = Scratch::new("data_dir = 'DIR/data'\n[cluster]\n");
    let path = || Some(file.path().join("config.toml"));
    let find = |flag: Option<&str>, variable: Option<&str>, file| {
        data_dir_of_server(flag.map(PathBuf::from), variable.map(OsString::from), file)
            .expect("the file is good")
    };
    assert_eq!(find(Some("a"), Some("b"), path()), Some("a".into()));
    assert_eq!(find(None, Some("b"), path()), Some("b".into()));
    assert_eq!(find(None, None, path()), Some(file.path().join("data")));
    assert_eq!(find(None, None, None), None);
}
