//! The options by which every command finds a cluster: a local member, or a remote one with TLS and a token.

use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use clap::Args;

use super::answer::NO_MEMBER;
use super::default_target::{Candidate, Host};
use super::exit::{self, Step, failed, request_failed};
use beanpole_admin::plain::ClientPorts;
use beanpole_admin::{AtMember, Client, Remote, RequestError, Route};
use beanpole_client::Credentials;
use beanpole_config::{ConfigError, PORT_DEFAULT, data_dir_of_server, path_parser, read_dialled};
use beanpole_setup::{MEMBER_PORT_OFFSET, Profile, SetupError, state_dir};
use beanpole_system::disk::read_small_file;
use beanpole_system::task;
use beanpole_system::text::decode;
use beanpole_tls::{FileError, Files, Tls};

/// The profile that `beanpole login` saves, and that commands use, unless another is named.
pub(super) const DEFAULT_PROFILE: &str = "default";

/// The largest file with a token, bytes.
const TOKEN_FILE_BYTES_MAX: u64 = 1024;

/// The section of the help with [`LocalArguments`] and [`RemoteArguments`].
pub(super) const HEADING: &str = "Connection";

/// The options of the commands that talk to a cluster. A command in which one of them has another meaning declares
/// that one itself, and flattens the other parts.
#[derive(Debug, Args)]
pub(super) struct ConnectionArguments {
    #[command(flatten)]
    pub local: LocalArguments,

    /// Print the result as one line of JSON
    #[arg(long, global = true, display_order = 99)]
    pub json: bool,

    // After the flags of any subcommand, also in the synopsis of a manual page.
    #[command(flatten, next_display_order = 100)]
    pub remote: RemoteArguments,
}

/// The options that name a member on this host.
#[derive(Clone, Debug, Args)]
pub(super) struct LocalArguments {
    /// The member's configuration file
    #[arg(long, value_name = "FILE", global = true, conflicts_with = "data_dir", value_parser = path_parser(),
          help_heading = HEADING)]
    pub config: Option<PathBuf>,

    /// The member's data directory (default: BEANPOLE_DATA_DIR)
    #[arg(long, short = 'b', value_name = "DIR", global = true, value_parser = path_parser(), help_heading = HEADING)]
    pub data_dir: Option<PathBuf>,
}

/// The options that name a remote cluster, and the credentials for it.
#[derive(Debug, Default, Args)]
pub(super) struct RemoteArguments {
    /// Connect to these member addresses with TLS; the default port is 11390 (default: BEANPOLE_SERVER)
    #[arg(long, value_name = "HOST[:PORT],..", value_delimiter = ',', value_parser = read_server, global = true,
          help_heading = HEADING)]
    pub server: Vec<String>,

    /// Use the credentials that `beanpole login` has saved, by name or directory (default: BEANPOLE_PROFILE)
    #[arg(long, value_name = "NAME", global = true, help_heading = HEADING)]
    pub profile: Option<OsString>,

    /// Authenticate with the token in FILE (default: BEANPOLE_TOKEN_FILE)
    #[arg(long, value_name = "FILE", value_parser = path_parser(), global = true, help_heading = HEADING)]
    pub token_file: Option<PathBuf>,

    /// Verify the server with the CA certificates in FILE (default: BEANPOLE_TLS_CA)
    #[arg(long, value_name = "FILE", value_parser = path_parser(), global = true, help_heading = HEADING)]
    pub tls_ca: Option<PathBuf>,

    #[command(flatten)]
    pub certificate: ClientCertificate,
}

/// The options for mutual TLS.
#[derive(Debug, Default, Args)]
pub(super) struct ClientCertificate {
    /// The client certificate, for mutual TLS (default: BEANPOLE_TLS_CERTIFICATE)
    #[arg(long, value_name = "FILE", value_parser = path_parser(), global = true, help_heading = HEADING)]
    pub tls_certificate: Option<PathBuf>,

    /// Its private key (default: BEANPOLE_TLS_KEY)
    #[arg(long, value_name = "FILE", value_parser = path_parser(), global = true, help_heading = HEADING)]
    pub tls_key: Option<PathBuf>,
}

/// Why it is unknown how to reach a cluster.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Profile(#[from] SetupError),
    #[error("{0}")]
    Usage(String),
}

/// The cluster that a command is for.
#[derive(Debug)]
pub(super) enum Target {
    Local { data_dir: PathBuf },
    Remote { addresses: Vec<String>, tls: Arc<Tls>, credentials: Credentials },
}

/// What a command does with its target, which decides how much it may guess.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It shows something, so it may take the likeliest target.
    Look,
    /// Somebody will rely on its result, as with a check or a backup, so the target must be certain.
    Vouch,
    /// The target must be certain, and is printed unless a flag names it.
    Change,
}

impl LocalArguments {
    /// Whether the flags name a member.
    pub(super) fn names_member(&self) -> bool {
        self.config.is_some() || self.data_dir.is_some()
    }
}

impl ConnectionArguments {
    /// [`Self::target_for`] a change.
    pub(super) fn target(&self) -> Step<Target> {
        self.target_for(Purpose::Change)
    }

    /// The cluster that the options, the variables or the defaults name. It is a usage error if there is none.
    pub(super) fn target_for(&self, purpose: Purpose) -> Step<Target> {
        self.remote.target(&self.local, purpose)
    }
}

impl RemoteArguments {
    /// Like [`Self::required_target`], for a command that has no other use for these flags.
    pub(super) fn target(&self, local: &LocalArguments, purpose: Purpose) -> Step<Target> {
        let target = self.required_target(local, purpose)?;
        if matches!(target, Target::Local { .. }) {
            self.warn_if_given("the member on this host is used; pass --server to use another");
        } else if self.profile.is_some() || or_variable(&self.token_file, "TOKEN_FILE").is_none() {
            warn_of_ignored(self.tls_flags(), "the profile has its own CA and certificate");
        }
        Ok(target)
    }

    /// Like [`Self::find_target`], but it is a usage error if there is none.
    fn required_target(&self, local: &LocalArguments, purpose: Purpose) -> Step<Target> {
        self.check_guess(local, purpose)?;
        let found = self.find_target(local).map_err(exit::usage)?;
        let target = found.ok_or_else(|| exit::usage(NO_MEMBER))?;
        if purpose == Purpose::Change && !local.names_member() && !self.names_remote() {
            // A long command finds its target again, to get the newest members and certificates.
            static PRINTED: Once = Once::new();
            PRINTED.call_once(|| exit::say_now(&format!("target: {target}")));
        }
        Ok(target)
    }

    /// If the target is a guess, refuses a command that needs more than that, and tells the user of any other.
    pub(super) fn check_guess(&self, local: &LocalArguments, purpose: Purpose) -> Step {
        let Some(host) = self.host_unless_named(local) else { return Ok(()) };
        let candidates = Vec::from_iter(host.candidates().iter().map(Candidate::to_string));
        match (candidates.as_slice(), host.bypassed_member()) {
            ([_, _, ..], _) if purpose != Purpose::Look => {
                let names = candidates.join(", or ");
                return Err(exit::usage(format!(
                    "this command could be for {names}. Pass -b DIR for a server on this host, or --profile \
                     {DEFAULT_PROFILE} if you mean a login. Delete a data directory that you no longer use"
                )));
            }
            ([first, ..], Some(dir)) => exit::say_now(&format!(
                "warning: the member in {} is not running, so {first} is used",
                dir.display()
            )),
            ([first, second, ..], None) => {
                exit::say_now(&format!("warning: {first} is used, not {second}"));
            }
            _ => {}
        }
        Ok(())
    }

    /// The data directory of a stopped member on this host, if another default takes its place.
    pub(super) fn bypassed_member(&self, local: &LocalArguments) -> Option<PathBuf> {
        self.host_unless_named(local)?.bypassed_member()
    }

    fn host_unless_named(&self, local: &LocalArguments) -> Option<Host> {
        let has_variable =
            ["SERVER", "PROFILE", "DATA_DIR"].into_iter().any(|it| variable(it).is_some());
        let is_named = local.names_member() || self.names_remote() || has_variable;
        (!is_named).then(|| Host::read(default_profile()))
    }

    /// The client ports of [`Self::target`], and the way to send it an operator's requests.
    pub(super) fn cluster_ports(&self, local: &LocalArguments) -> Step<(ClientPorts, AtMember)> {
        let target = self.required_target(local, Purpose::Change)?;
        target.client_ports().map(|ports| (ports, target.member())).map_err(|error| match error {
            RequestError::Refused(why) => failed(format!(
                "cannot find the cluster's client address: {why}. Pass the address instead"
            )),
            error => request_failed(error),
        })
    }

    /// Finds the target from the flags, then the variables, then the defaults. `None` if there is none of them.
    pub(super) fn find_target(
        &self,
        local: &LocalArguments,
    ) -> Result<Option<Target>, ConnectionError> {
        let is_local = local.names_member();
        if self.names_remote() {
            let both = "--server and --profile cannot be combined with --config or --data-dir";
            return if is_local { Err(usage(both)) } else { self.remote().map(Some) };
        }
        if !is_local && variable("SERVER").or_else(|| variable("PROFILE")).is_some() {
            return self.remote().map(Some);
        }
        let LocalArguments { config, data_dir } = local.clone();
        let named = data_dir_of_server(data_dir, std::env::var_os("BEANPOLE_DATA_DIR"), config)?;
        let guess = || self.host_unless_named(local)?.first();
        match named.map(Candidate::Local).or_else(guess) {
            Some(Candidate::Local(data_dir)) => Ok(Some(Target::Local { data_dir })),
            Some(Candidate::Login) => self.remote().map(Some),
            Some(Candidate::Unlocated) | None => Ok(None),
        }
    }

    /// Warns that these flags have no effect, for the reason `why`. Scripts may pass them, so it is no error.
    pub(super) fn warn_if_given(&self, why: &str) {
        let flags = [
            ("--server", !self.server.is_empty()),
            ("--profile", self.profile.is_some()),
            ("--token-file", self.token_file.is_some()),
        ];
        warn_of_ignored(flags.into_iter().chain(self.tls_flags()), why);
    }

    fn tls_flags(&self) -> [(&'static str, bool); 3] {
        [
            ("--tls-ca", self.tls_ca.is_some()),
            ("--tls-certificate", self.certificate.tls_certificate.is_some()),
            ("--tls-key", self.certificate.tls_key.is_some()),
        ]
    }

    /// Whether the flags name a remote cluster.
    pub(super) fn names_remote(&self) -> bool {
        !self.server.is_empty() || self.profile.is_some()
    }

    /// Whether the flags name files that are only used with TLS.
    pub(super) fn has_files(&self) -> bool {
        self.tls_ca.is_some()
            || self.token_file.is_some()
            || self.certificate.tls_certificate.is_some()
    }

    /// The client port at an address that was typed. Only `tls:HOST:PORT` gets TLS and the token.
    pub(super) fn client_port(&self, typed: &str) -> Result<ClientPorts, ConnectionError> {
        let Some(address) = tls_address(typed) else { return Ok(ClientPorts::plain(typed)) };
        let profile = self.named_profile()?;
        let tls = match self.tls()? {
            Some(tls) => {
                let token_file = or_variable(&self.token_file, "TOKEN_FILE");
                (tls, token_file.as_deref().map(read_token).transpose()?)
            }
            None if !self.has_files() && (profile.is_some() || default_profile().is_some()) => {
                let profile = fresh_profile(profile, &[])?;
                (profile.tls, Some(profile.credentials))
            }
            None => return Err(usage("TLS needs --tls-ca, or a profile from `beanpole login`")),
        };
        Ok(ClientPorts { tls: Some(tls), ..ClientPorts::plain(address) })
    }

    /// Like [`Self::client_port`], for a command with only one address: the flags for TLS imply the prefix.
    pub(super) fn only_client_port(&self, typed: &str) -> Result<ClientPorts, ConnectionError> {
        match self.has_files() && tls_address(typed).is_none() {
            true if typed.starts_with("unix:") => {
                Err(usage("a Unix socket uses neither TLS nor a token"))
            }
            true if typed.contains(':') => self.client_port(&format!("tls:{typed}")),
            _ => self.client_port(typed),
        }
    }

    /// The remote cluster, with a refreshed profile. Unlike [`Self::find_target`], it never chooses a local member.
    pub(super) fn remote(&self) -> Result<Target, ConnectionError> {
        let mut addresses = self.server.clone();
        if let Some(servers) =
            variable("SERVER").filter(|_| addresses.is_empty() && self.profile.is_none())
        {
            let servers =
                servers.to_string_lossy().split(',').map(read_server).collect::<Result<_, _>>();
            addresses = servers.map_err(|why| usage(&format!("invalid BEANPOLE_SERVER: {why}")))?;
        }
        let token_file = or_variable(&self.token_file, "TOKEN_FILE");
        let profile = self.named_profile()?;
        if profile.is_some() || token_file.is_none() && default_profile().is_some() {
            let profile = fresh_profile(profile, &addresses)?;
            if addresses.is_empty() {
                addresses = profile.preferred_addresses();
            }
            let Profile { tls, credentials, .. } = profile;
            return Ok(Target::Remote { addresses, tls, credentials });
        }
        if addresses.is_empty() {
            return Err(usage("--token-file needs --server"));
        }
        let missing =
            "--server needs --token-file and --tls-ca, or a profile from `beanpole login`";
        let (token_file, tls) = token_file.zip(self.tls()?).ok_or_else(|| usage(missing))?;
        Ok(Target::Remote { addresses, tls, credentials: read_token(&token_file)? })
    }

    /// The profile from the flag or the variable. `--token-file` overrides the variable.
    fn named_profile(&self) -> Result<Option<OsString>, ConnectionError> {
        match (&self.profile, &self.token_file) {
            (Some(_), Some(_)) => Err(usage("--profile has its own token: remove --token-file")),
            (None, Some(_)) => Ok(None),
            (profile, None) => Ok(profile.clone().or_else(|| variable("PROFILE"))),
        }
    }

    fn tls(&self) -> Result<Option<Arc<Tls>>, ConnectionError> {
        let Some(authority) = or_variable(&self.tls_ca, "TLS_CA") else { return Ok(None) };
        let own = match (
            or_variable(&self.certificate.tls_certificate, "TLS_CERTIFICATE"),
            or_variable(&self.certificate.tls_key, "TLS_KEY"),
        ) {
            (Some(certificate), Some(key)) => Some((certificate, key)),
            (None, None) => None,
            _ => return Err(usage("--tls-certificate and --tls-key must be given together")),
        };
        Ok(Some(Arc::new(Tls::open(Files { own, authority: Some(authority), revoked: None })?)))
    }
}

impl Target {
    /// The transport for an operator's requests.
    pub(super) fn member(&self) -> AtMember {
        let route = match self {
            Self::Local { data_dir } => Route::Socket(data_dir.clone()),
            Self::Remote { addresses, tls, credentials } => {
                let remote = Remote::new(addresses.clone(), Arc::clone(tls), credentials.clone());
                Route::Remote(Box::new(remote))
            }
        };
        AtMember { route, limit: None }
    }

    /// Asks the cluster where this process can connect as a client.
    pub(super) fn client_ports(&self) -> Result<ClientPorts, RequestError> {
        let member = Client(self.member());
        let Self::Remote { tls, credentials, .. } = self else {
            return Ok(ClientPorts::plain(&block_on(member.client_address())?));
        };
        let members = block_on(member.members())?;
        Ok(ClientPorts {
            name: members.iter().map(|it| it.address.as_str()).collect::<Vec<_>>().join(","),
            addresses: members.into_iter().filter_map(|it| it.client_address).collect(),
            tls: Some((Arc::clone(tls), Some(credentials.clone()))),
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local { data_dir } => Candidate::Local(data_dir.clone()).fmt(f),
            Self::Remote { addresses, .. } => write!(f, "the cluster at {}", addresses.join(", ")),
        }
    }
}

/// The HOST:PORT of an address that is written as `tls:HOST:PORT`.
pub(super) fn tls_address(address: &str) -> Option<&str> {
    // `tls:11300` is a host of that name.
    address.strip_prefix("tls:").filter(|rest| rest.contains(':'))
}

/// The directory of a profile: a name without a slash is one of this user's.
pub(super) fn profile_dir(profile: &Path) -> Result<PathBuf, ConnectionError> {
    if profile.as_os_str().as_encoded_bytes().contains(&b'/') {
        return Ok(profile.to_owned());
    }
    let dir = state_dir("profiles")
        .ok_or_else(|| usage("there is no home directory: pass --profile ./DIR"))?;
    Ok(dir.join(profile))
}

fn warn_of_ignored(flags: impl IntoIterator<Item = (&'static str, bool)>, why: &str) {
    for (flag, _) in flags.into_iter().filter(|(_, is_given)| *is_given) {
        exit::say_now(&format!("warning: {flag} is ignored: {why}"));
    }
}

/// The directory of the default profile, if that exists.
fn default_profile() -> Option<PathBuf> {
    profile_dir(DEFAULT_PROFILE.as_ref()).ok().filter(|dir| Profile::exists(dir))
}

/// The named or default profile, after a refresh that also tries the member addresses `also_at`. However a command
/// names the server, the certificate must not expire, nor a replaced cluster be reached.
fn fresh_profile(name: Option<OsString>, also_at: &[String]) -> Result<Profile, ConnectionError> {
    let mut profile = open_profile(name.unwrap_or_else(|| DEFAULT_PROFILE.into()))?;
    // If this fails, so does the command, with the same reason.
    drop(block_on(profile.refresh_also_at(also_at)));
    Ok(profile)
}

pub(super) fn open_profile(name: OsString) -> Result<Profile, ConnectionError> {
    let dir = profile_dir(name.as_ref())?;
    if !Profile::exists(&dir) {
        return Err(usage(&format!(
            "there is no profile in {}: create it with `beanpole login TOKEN --profile {}`",
            dir.display(),
            beanpole_system::shell::word(name.to_string_lossy())
        )));
    }
    Ok(Profile::open(dir)?)
}

/// Reads the file that `beanpole token new` has printed.
pub(super) fn read_token(path: &Path) -> Result<Credentials, FileError> {
    let invalid = |why: String| FileError { path: path.to_owned(), why };
    let bytes = read_small_file(path, TOKEN_FILE_BYTES_MAX)
        .map_err(|error| invalid(error.to_string()))?
        .bytes;
    let text = decode(&bytes).map_err(|_| invalid("not valid UTF-8".to_owned()))?;
    Credentials::new(text.trim().as_bytes()).map_err(|error| invalid(error.to_string()))
}

/// Runs the requests of a command.
pub(super) fn block_on<T>(requests: impl Future<Output = T>) -> T {
    let runtime = task::runtime();
    task::block_on(&runtime.expect("a new process has the descriptors for a runtime"), requests)
}

pub(super) fn read_server(text: &str) -> Result<String, &'static str> {
    read_dialled(text).or_else(|why| {
        read_dialled(&format!("{}:{}", text.trim(), PORT_DEFAULT + MEMBER_PORT_OFFSET))
            .map_err(|_| why)
    })
}

pub(super) fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(format!("BEANPOLE_{name}")).filter(|value| !value.is_empty())
}

fn or_variable(flag: &Option<PathBuf>, name: &str) -> Option<PathBuf> {
    flag.clone().or_else(|| variable(name).map(PathBuf::from))
}

fn usage(text: &str) -> ConnectionError {
    ConnectionError::Usage(text.to_owned())
}
