//! The server's flags, and its exit statuses. The flags of beanstalkd have its errors, and a long name in addition.

use std::error::Error;
use std::ffi::OsString;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use nix::unistd::{User, geteuid};

use beanpole_protocol::DurationError;

use super::default_target::{Host, mark_server};
use super::error::UsageError;
use super::exit::{
    EXIT_ADDRESS, EXIT_DATA_DIR, EXIT_FAILED, Step, data_dir_status, end, failed, print, say, usage,
};
use super::{demo, help, image};
use crate::server::{self, Reexec, RunError};
use crate::{activation, logging};
use beanpole_config::{
    Config, Loaded, NumberError, PORT_DEFAULT, PathError, Settings, default_data_dir, path_parser,
};
use beanpole_planted::{self as planted, Bug};
use beanpole_raft::StartError;
use beanpole_server::{Address, BindError, ServerError};
use beanpole_setup::{HostLock, Service, create_dir};
use beanpole_system::chain::Chain;
use beanpole_system::{open_files, stderr, task};

/// The user of `-u` does not exist.
const EXIT_NO_USER: u8 = 33;
/// The process cannot become that user.
const EXIT_USER: u8 = 34;
/// The member was removed, or its state differs from that of the others: starting it again does not help.
const EXIT_EXPELLED: u8 = 78;

/// The user of the systemd unit.
const UNIT_USER: &str = "beanpole";

/// Follows an error in the flags of a server.
const SHORT_USAGE: &str = "Usage: beanpole [OPTIONS], or beanpole COMMAND [OPTIONS]\nFor more information, try 'beanpole help'.\n";

/// The server's command line, parsed and not yet checked.
#[derive(Debug, Parser)]
#[command(
    name = "beanpole",
    about = "A durable, Raft-replicated work queue, compatible with beanstalkd clients",
    disable_help_flag = true,
    disable_version_flag = true,
    args_override_self = true,
    help_template = help::OVERVIEW
)]
pub(super) struct Arguments {
    /// Read settings from FILE (TOML); BEANPOLE_* variables and flags override it
    #[arg(long, value_name = "FILE", value_parser = path_parser())]
    pub(super) config: Option<PathBuf>,

    /// Print the effective settings with their sources, and exit
    #[arg(long)]
    pub(super) check_config: bool,

    /// The settings among the flags.
    #[command(flatten)]
    pub(super) settings: Settings,

    /// Exit when the parent process PID exits
    #[arg(long, value_name = "PID", hide = true)]
    pub(super) end_with_parent: Option<i32>,

    /// Accepted and ignored, as beanstalkd does
    #[arg(short, hide = true)]
    compact: bool,

    /// Accepted and ignored, as beanstalkd does
    #[arg(short, hide = true)]
    no_compact: bool,

    /// Print the version and exit
    #[arg(short, long)]
    pub(super) version: bool,

    /// Print this help and exit
    #[arg(short, long)]
    pub(super) help: bool,
}

impl Arguments {
    /// Reads the command line; the first item is the name of the program.
    ///
    /// # Errors
    ///
    /// [`UsageError`], for exit status [`EXIT_USAGE`](super::exit::EXIT_USAGE).
    pub(super) fn read(arguments: impl Iterator<Item = OsString>) -> Result<Self, UsageError> {
        Self::try_parse_from(arguments).map_err(|error| usage_error(&error))
    }

    /// The text of `-h`.
    pub(super) fn usage() -> String {
        <Self as clap::CommandFactory>::command().render_help().to_string()
    }
}

/// Runs the server with these flags.
pub(super) fn run(flags: Vec<OsString>, bug: Option<Bug>) -> Step {
    let first = flags.first().cloned();
    let is_long_help = flags.iter().any(|flag| flag == "--help");
    match Arguments::read(["beanpole".into()].into_iter().chain(flags.clone())) {
        // `-h` prints to stderr, as beanstalkd's does.
        Ok(arguments) if arguments.help && is_long_help => {
            print(&Arguments::usage());
            Ok(())
        }
        Ok(arguments) => serve(&arguments, flags, bug),
        Err(error @ UsageError::Refused { .. }) => Err(usage(error)),
        Err(error) => {
            let suggestion = match &error {
                UsageError::UnknownArgument(word) if first.is_some_and(|it| it == **word) => {
                    help::suggestion(word)
                }
                _ => None,
            };
            let status =
                usage(suggestion.map_or_else(|| error.to_string(), |it| format!("{error}. {it}")));
            stderr::print(SHORT_USAGE);
            Err(status)
        }
    }
}

fn serve(arguments: &Arguments, flags: Vec<OsString>, bug: Option<Bug>) -> Step {
    let notice = planted::notice(bug);
    if arguments.help {
        stderr::print(&Arguments::usage());
        return Ok(());
    }
    if arguments.version {
        let notice = notice.map(|notice| format!(" ({notice})")).unwrap_or_default();
        print(&format!("beanpole {}{notice}\n", env!("CARGO_PKG_VERSION")));
        return Ok(());
    }
    let read = Loaded::read(arguments.config.as_deref(), &arguments.settings, std::env::vars_os());
    let mut loaded = match read {
        Ok(loaded) => loaded,
        Err(error) if error.is_about_listening() => return Err(end(EXIT_ADDRESS, error)),
        Err(error) => return Err(usage(error)),
    };
    if arguments.compact || arguments.no_compact {
        let warning = "-c and -n have no effect: the log is compacted by checkpoints";
        loaded.warnings.push(warning.to_owned());
    }
    super::reread::watch(&mut loaded.config, arguments.config.as_ref(), &arguments.settings);
    if arguments.check_config {
        image::locate(&mut loaded.config);
        return check_config(&loaded);
    }
    if let Some(dir) =
        loaded.config.server.data_dir.as_deref().filter(|it| HostLock::is_interrupted(it))
    {
        let why = "was being replaced when `restore`, `cluster recover` or `join` was interrupted: repeat that command";
        return Err(end(EXIT_DATA_DIR, format!("{} {why}", dir.display())));
    }
    let is_named = arguments.settings.data_dir.is_some() || arguments.config.is_some();
    image::prepare(&mut loaded.config, is_named)?;
    if loaded.config.user.is_none() && stands_in_for_unit(&loaded.config) {
        loaded.warnings.push(format!(
            "running as the user {UNIT_USER}, so that the systemd unit can still open the files"
        ));
        loaded.config.user = Some(UNIT_USER.to_owned());
    }
    if let Some(parent) = arguments.end_with_parent {
        demo::end_with_parent(parent).map_err(failed)?;
    }
    logging::start(loaded.config.verbosity, loaded.config.log_format);
    notice.iter().for_each(|notice| tracing::warn!(target: "beanpole", "{notice}"));
    loaded.warnings.iter().for_each(|warning| tracing::warn!(target: "beanpole", "{warning}"));
    let inherited = activation::inherited_socket()
        .map_err(|error| server_failed(&BindError::Inherited(error).into()))?;
    let address = inherited.as_ref().and_then(activation::address_of);
    let address = address.unwrap_or_else(|| loaded.config.server.listen.clone());
    use_defaults(&mut loaded, &address)?;
    let _mark = mark_server(&address);
    let restart = Reexec::new(flags, "--check-config");
    if arguments.config.as_ref().is_some_and(|path| !path.is_file()) {
        restart.forbid("its configuration came from a pipe");
    }
    open_files::raise_limit();
    let runtime = task::runtime().map_err(ServerError::cannot("start the runtime"));
    let runtime = runtime.map_err(|error| server_failed(&error.into()))?;
    task::block_on(&runtime, server::run(loaded.config, inherited, None, restart))
        .map_err(|error| server_failed(&error))
}

/// Creates the default data directory, and tells a new user what the defaults mean.
fn use_defaults(loaded: &mut Loaded, address: &Address) -> Step {
    let Config { server, user, .. } = &mut loaded.config;
    if loaded.has_default_dir {
        let is_other =
            |name: &&String| matches!(User::from_name(name), Ok(Some(it)) if it.uid != geteuid());
        if let Some(name) = user.as_ref().filter(is_other) {
            return Err(usage(format!(
                "the user {name} cannot store jobs in your home directory: pass -b DIR, or --in-memory"
            )));
        }
        let dir = default_data_dir(address).map_err(usage)?;
        let has_agents_port = matches!(address, Address::Tcp { port: PORT_DEFAULT, .. });
        if has_agents_port && !dir.join("identity").exists() && Host::read(None).has_member() {
            return Err(usage(
                "this host is a member of a cluster, and a server without options would begin a second queue. Clients \
                 reach the cluster through an agent: see docs/deploy/cluster.md. For a separate queue, pass -b DIR",
            ));
        }
        create_dir(&dir).map_err(|error| {
            end(data_dir_status(&error), format!("{error}. Pass -b DIR, or --in-memory"))
        })?;
        tracing::info!(target: "beanpole", "the jobs are stored in {}", dir.display());
        server.data_dir = Some(dir);
    }
    if loaded.has_default_host && *address == server.listen {
        tracing::info!(target: "beanpole", "only this host can connect to the plain port: -l 0.0.0.0 admits all other hosts");
    }
    Ok(())
}

/// Whether root starts a server by hand in a directory of the unit.
fn stands_in_for_unit(config: &Config) -> bool {
    let is_its_data = |dir: &PathBuf| {
        let owner = dir.join("identity").metadata().or_else(|_| dir.metadata()).ok()?.uid();
        Some(owner == User::from_name(UNIT_USER).ok()??.uid.as_raw())
    };
    Service::MEMBER.is_available()
        && config.server.data_dir.as_ref().and_then(is_its_data) == Some(true)
}

/// Logs why the server has ended, and returns the status.
pub(super) fn server_failed(error: &RunError) -> ExitCode {
    let status = exit_status(error);
    let fix = match status == EXIT_DATA_DIR && is_denied(error) {
        true => format!(". All files in the data directory must belong to the server's user. {}", ownership_advice()),
        false if is_damage(error) => {
            ". Keep this data directory. Replace a member while the others have a quorum. Otherwise, salvage the jobs \
             with `beanpole recover --from DIR --to NEW`, which also finds those that a backup lacks. See docs/operate/damage.md".to_owned()
        }
        false => String::new(),
    };
    tracing::error!(target: "beanpole", "{}{fix}", Chain(error));
    ExitCode::from(status)
}

fn ownership_advice() -> String {
    match image::is_in_image() {
        true => image::adoption_advice("DIR".as_ref(), ""),
        false => "If root has run a server there, fix that with `chown -R USER: DIR`".to_owned(),
    }
}

fn is_denied(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |&error| error.source())
        .filter_map(|error| error.downcast_ref::<io::Error>())
        .any(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

fn is_damage(error: &RunError) -> bool {
    matches!(error, RunError::Server(ServerError::Start(StartError::Open(cause))) if cause.is_damage())
}

/// Fails for a certificate that would keep a member out of its cluster. A start only warns of that.
fn check_config(loaded: &Loaded) -> Step {
    print(&loaded.description);
    loaded.warnings.iter().for_each(|warning| say(warning));
    let cluster = loaded.config.server.cluster.as_ref();
    super::preflight::warn(&loaded.config, cluster.map(|it| &it.listen));
    let tls = loaded.config.server.tls.as_ref().filter(|_| cluster.is_some());
    if tls.is_some_and(|config| config.is_required && config.tls.verify_chain().is_err()) {
        return Err(usage("tls_only is set, and other members would reject this certificate"));
    }
    Ok(())
}

fn exit_status(error: &RunError) -> u8 {
    match error {
        RunError::NoSuchUser(_) => EXIT_NO_USER,
        RunError::Become { .. } => EXIT_USER,
        RunError::Server(ServerError::Bind(_)) => EXIT_ADDRESS,
        RunError::Server(ServerError::Expelled(_)) => EXIT_EXPELLED,
        RunError::Server(ServerError::Start(error)) if error.is_about_the_directory() => {
            EXIT_DATA_DIR
        }
        RunError::Server(_) | RunError::Refused(_) => EXIT_FAILED,
    }
}

fn usage_error(error: &clap::Error) -> UsageError {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.clone(),
        Some(ContextValue::Strings(texts)) => texts.join(" "),
        _ => String::new(),
    };
    let flag = text(ContextKind::InvalidArg);
    let is_size = flag.ends_with("<BYTES>") || flag.starts_with("--sync-every ");
    let flag = flag.split(' ').next().unwrap_or_default();
    let value = text(ContextKind::InvalidValue);
    match error.kind() {
        ErrorKind::UnknownArgument if flag.starts_with('-') && flag != "-" => {
            UsageError::UnknownFlag(flag.to_owned())
        }
        ErrorKind::UnknownArgument => UsageError::UnknownArgument(flag.to_owned()),
        ErrorKind::ValueValidation => invalid_value(error, (short_form(flag), is_size), value),
        ErrorKind::InvalidValue if value.is_empty() => {
            UsageError::MissingValue(short_form(flag).to_owned())
        }
        _ => UsageError::InvalidValue { flag: flag.to_owned(), value },
    }
}

/// The error for a value that a function of [`beanpole_config`] has refused. A size gets the words of beanstalkd,
/// which also calls the value of `-f` one.
fn invalid_value(error: &clap::Error, (flag, is_size): (&str, bool), value: String) -> UsageError {
    let source = error.source();
    if let Some(cause) = source.filter(|it| !is_size && !it.is::<PathError>()) {
        return UsageError::Refused { flag: flag.to_owned(), value, why: cause.to_string() };
    }
    if let Some(NumberError::TooLarge { most }) = source.and_then(|it| it.downcast_ref()) {
        return UsageError::TooLarge { value, most: *most };
    }
    // Text that is no duration at all gets the message of beanstalkd.
    if let Some(cause) = source.and_then(|it| it.downcast_ref::<DurationError>())
        && *cause != DurationError::Syntax
    {
        return UsageError::Refused { flag: flag.to_owned(), value, why: cause.to_string() };
    }
    match source.and_then(|it| it.downcast_ref::<PathError>()) {
        Some(why) => UsageError::Path { flag: flag.to_owned(), value, why: why.clone() },
        None => UsageError::InvalidSize(value),
    }
}

/// The letter of a flag whose long name clap reports.
fn short_form(flag: &str) -> &str {
    match flag {
        "--data-dir" => "-b",
        "--sync-every" => "-f",
        "--listen" => "-l",
        "--port" => "-p",
        "--user" => "-u",
        "--job-size-max" => "-z",
        "--segment-size-max" => "-s",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use beanpole_wal::error::{Fault, Part};

    fn read(line: &str) -> Result<Arguments, UsageError> {
        Arguments::read(line.split(' ').map(OsString::from))
    }

    #[test]
    fn letters_join_values_and_bundle_as_in_beanstalkd() {
        let Arguments { settings, .. } =
            read("beanpole -VFVukr -p1234 -z 100").expect("a good line");
        assert_eq!(settings.verbose, 2);
        assert!(settings.never_sync);
        assert_eq!(settings.user.as_deref(), Some("kr"));
        assert_eq!(settings.port_typed.as_deref(), Some("1234"));
        assert_eq!(settings.job_size_max, Some(100));
    }

    #[test]
    fn the_last_of_repeated_flags_wins() {
        let Arguments { settings, .. } = read("beanpole -p 1 -p 2 -f100 -F").expect("a good line");
        assert_eq!(settings.port_typed.as_deref(), Some("2"));
        assert!(settings.never_sync);
        assert_eq!(settings.sync_every, None);
        let Arguments { settings, .. } = read("beanpole -F -f0").expect("a good line");
        assert!(!settings.never_sync);
        assert_eq!(settings.sync_every, Some(0));
    }

    #[test]
    fn a_number_that_is_too_large_is_refused_with_the_largest() {
        for flag in ["--memory", "-s", "-f", "--disk-free-min", "--checkpoint-log-min"] {
            for number in ["9223372036854775808", "18446744073709551615", "99999999999999999999"] {
                let error = read(&format!("beanpole {flag} {number}")).expect_err("too large");
                let words = format!("invalid size: {number}: the maximum is 9223372036854775807");
                assert_eq!(error.to_string(), words, "{flag}");
            }
            assert!(read(&format!("beanpole {flag} 9223372036854775807")).is_ok(), "{flag}");
        }
        let most = read("beanpole -z 18446744073709551615").expect("the largest is meant");
        assert_eq!(most.settings.job_size_max, Some(i64::MAX as u64));
    }

    #[test]
    fn every_size_has_units() {
        let read = read("beanpole -z 64K -s 64m --memory 1GiB --disk-free-min 16MB")
            .expect("good")
            .settings;
        assert_eq!((read.job_size_max, read.segment_size_max), (Some(64 << 10), Some(64 << 20)));
        assert_eq!((read.memory, read.disk_free_min), (Some(1 << 30), Some(16 << 20)));
    }

    #[test]
    fn a_path_that_was_meant_for_a_shell_is_refused() {
        let error = |line| read(line).expect_err("an odd path").to_string();
        let quoted = error("beanpole --data-dir=\"/srv/q\"");
        assert!(quoted.starts_with("invalid -b \"\\\"/srv/q\\\"\": its quotes"), "{quoted}");
        assert!(quoted.contains("/srv/q was probably meant"), "{quoted}");
        assert!(
            error("beanpole --config=~/q").starts_with("invalid --config \"~/q\": only a shell")
        );
        assert_eq!(error("beanpole --data-dir="), "invalid -b \"\": the path is empty");
    }

    #[test]
    fn a_denied_file_of_the_data_directory_is_recognized() {
        let failed = |kind: io::ErrorKind| {
            let fault = Fault::Io { action: "open", source: kind.into() };
            RunError::Server(ServerError::Start(StartError::Open(
                Part::Log.fault("log", fault).into(),
            )))
        };
        assert!(is_denied(&failed(io::ErrorKind::PermissionDenied)));
        assert!(!is_denied(&failed(io::ErrorKind::NotFound)));
    }

    #[test]
    fn bad_flags_get_the_words_of_beanstalkd() {
        let error = |line| read(line).expect_err("a bad line").to_string();
        assert_eq!(error("beanpole -x"), "unknown flag: -x");
        assert_eq!(error("beanpole foo"), "unknown argument: foo");
        assert_eq!(error("beanpole -"), "unknown argument: -");
        assert_eq!(error("beanpole -p"), "flag requires an argument: -p");
        assert_eq!(error("beanpole -z abc"), "invalid size: abc");
        assert_eq!(error("beanpole -z 5x"), "invalid size: 5x");
    }
}
