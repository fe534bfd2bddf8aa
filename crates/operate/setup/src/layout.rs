//! Where the files of a host are, and who runs its process: the systemd unit of the package, or the command itself.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::unistd::{Uid, User};

use super::configuration;
use super::error::{SetupError, cannot};
use super::files::{Directory, find_text, replace_private, require_no_link, state_dir};
use super::open_dir::OpenDir;
use super::rotation_files::ROTATION;
use beanpole_tls::KeyFiles;

const PACKAGED_CONFIG: &str = "/etc/beanpole/config.toml";
const CONFIG: &str = "config.toml";

/// The files of the unit `beanpole-member`.
const PACKAGED_DECLARATION: &str = "/etc/beanpole/cluster.toml";
const PACKAGED_VARIABLES: &str = "/etc/beanpole/member.env";

/// The directory of a member's keys, in its data directory: the service may write nowhere else.
const CREDENTIALS: &str = KeyFiles::DIRECTORY;

/// Among the credentials: marks the result of `restore --trial`.
const TRIAL: &str = "trial";

/// How long a started unit is watched. The pause is shorter than its `RestartSec`, so that no exit is missed.
const START_LOOKS: u32 = 6;
const START_LOOK_PAUSE: Duration = Duration::from_millis(250);

/// A systemd unit of the Debian package. Its user and its directory in `/var/lib` have the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Service(&'static str);

impl Service {
    /// The server.
    pub const MEMBER: Self = Self("beanpole");
    /// The agent.
    pub const AGENT: Self = Self("beanpole-agent");
    /// The monitor.
    pub const MONITOR: Self = Self("beanpole-monitor");
    /// beanstalkd, or the server that [replaces](Self::has_replacement) it, with the user and the directory of [`Self::MEMBER`].
    const BEANSTALKD: Self = Self("beanstalkd");

    /// Whether the package that replaces beanstalkd is installed. It has this alias for its unit.
    fn has_replacement() -> bool {
        Self("beanpole-beanstalkd").is_installed()
    }

    /// Whether it is installed, systemd is running, and this process may control it.
    pub fn is_available(self) -> bool {
        Uid::effective().is_root() && self.is_installed()
    }

    /// Whether it would be available if this process were run with sudo.
    pub fn needs_root(self) -> bool {
        !Uid::effective().is_root() && self.is_installed()
    }

    fn is_installed(self) -> bool {
        let unit = format!("/lib/systemd/system/{}.service", self.0);
        Path::new(&unit).exists() && Path::new("/run/systemd/system").exists()
    }

    /// Its state directory.
    pub fn dir(self) -> PathBuf {
        Path::new("/var/lib").join(self.0)
    }

    /// Gives `dir` and its files to the service's user, enables the unit, and restarts it.
    ///
    /// # Errors
    ///
    /// The user is missing, systemd fails, or the process exits at once.
    pub fn start(self, dir: &Path) -> Result<(), SetupError> {
        self.hand_over(dir)?;
        self.enable_and_restart()
    }

    fn enable_and_restart(self) -> Result<(), SetupError> {
        self.control("enable")?;
        let has_failed = self.control("restart").is_err();
        // Except for the agent, systemd reports success as soon as the program has been executed.
        for _ in 0..START_LOOKS {
            std::thread::sleep(START_LOOK_PAUSE);
            if has_failed || !self.is_active() {
                let unit = self.0;
                return Err(SetupError::Refused(format!(
                    "the unit {unit} has exited, for example because another program has its port: see `journalctl \
                     -u {unit}`, and repeat this command. The unit stays enabled, and takes its port as soon as that is free"
                )));
            }
        }
        Ok(())
    }

    pub(crate) fn control(self, verb: &str) -> Result<(), SetupError> {
        let (unit, status) =
            (self.0, Command::new("systemctl").args(["--quiet", verb, self.0]).status());
        match status.map_err(cannot("run", "systemctl".as_ref()))?.success() {
            true => Ok(()),
            false => Err(SetupError::Refused(format!(
                "cannot {verb} {unit}: see `journalctl -u {unit}`"
            ))),
        }
    }

    /// Stops it, also for later boots.
    ///
    /// # Errors
    ///
    /// systemd fails.
    pub fn disable(self) -> Result<(), SetupError> {
        self.control("disable").and_then(|()| self.control("stop"))
    }

    /// Whether it starts at each boot.
    pub fn is_enabled(self) -> bool {
        self.is("is-enabled")
    }

    /// Whether its process is running.
    pub fn is_active(self) -> bool {
        self.is("is-active")
    }

    /// The units of single servers that will start again at the next boot, separated by spaces; `None` if there are none.
    pub fn stopped_but_enabled_servers() -> Option<String> {
        let single = (!configuration::is_created(PACKAGED_CONFIG.as_ref())).then_some(Self::MEMBER);
        let units = [Self("beanstalkd.socket"), Self::BEANSTALKD];
        // The init script of a removed package counts as enabled, but has no unit.
        let will_start = |it: &Self| it.is_enabled() && it.is("cat") && !it.is_active();
        let found = units.into_iter().chain(single).filter(will_start);
        Some(Vec::from_iter(found.map(|it| it.0)).join(" ")).filter(|it| !it.is_empty())
    }

    /// The units that may be running a server in the packaged data directory, separated by spaces.
    pub(crate) fn servers() -> &'static str {
        let is_replacement = Self::has_replacement() && Self::BEANSTALKD.is_active();
        if is_replacement { Self::BEANSTALKD.0 } else { "beanpole beanpole-member" }
    }

    fn is(self, query: &str) -> bool {
        let output = Command::new("systemctl").args([query, self.0]).output();
        output.is_ok_and(|it| it.status.success())
    }

    /// The status that its process has reported to systemd, with a newline. It is empty if systemd cannot be asked.
    pub fn status_line(self) -> String {
        let output = Command::new("systemctl")
            .args(["show", "--value", "--property=StatusText", self.0])
            .output();
        output.map(|it| String::from_utf8_lossy(&it.stdout).into_owned()).unwrap_or_default()
    }

    /// The ids of its user and group.
    pub(crate) fn user(self) -> Result<(u32, u32), SetupError> {
        let missing =
            || SetupError::Refused(format!("there is no user {}: reinstall the package", self.0));
        let user = User::from_name(self.0).ok().flatten().ok_or_else(missing)?;
        Ok((user.uid.as_raw(), user.gid.as_raw()))
    }

    pub(crate) fn hand_over(self, dir: &Path) -> Result<(), SetupError> {
        let (user, group) = self.user()?;
        let owned = OpenDir::open(dir).and_then(|dir| dir.give_to(user, group));
        owned.map_err(cannot("change the owner of", dir))
    }
}

/// The files of a member. Both paths are absolute.
#[derive(Clone, Debug)]
pub struct Layout {
    /// Its configuration file.
    pub config: PathBuf,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// Whether [`Service::MEMBER`] runs it.
    pub is_service: bool,
}

impl Layout {
    /// The layout for these options. Without any, that of the package if its service is available.
    /// Otherwise `BEANPOLE_DATA_DIR` overrides the file, as it does for the server.
    ///
    /// # Errors
    ///
    /// The configuration file is invalid, or there is no home directory.
    pub fn choose(
        config: Option<PathBuf>,
        data_dir: Option<PathBuf>,
        is_foreground: bool,
    ) -> Result<Self, SetupError> {
        let is_packaged =
            config.as_deref().map_or(data_dir.is_none(), |it| it == Path::new(PACKAGED_CONFIG));
        let is_service = is_packaged && !is_foreground && Service::MEMBER.is_available();
        let config = config.or_else(|| is_service.then(|| PACKAGED_CONFIG.into()));
        let configured = config.as_deref().map(configuration::data_dir).transpose()?.flatten();
        let fallback =
            || if is_service { Some(Service::MEMBER.dir()) } else { state_dir("member") };
        let missing =
            || SetupError::Invalid("there is no home directory: pass --data-dir DIR".to_owned());
        let variable =
            std::env::var_os("BEANPOLE_DATA_DIR").filter(|it| !is_service && !it.is_empty());
        let data_dir = data_dir.or(variable.map(PathBuf::from));
        let data_dir = data_dir.or(configured).or_else(fallback).ok_or_else(missing)?;
        let absolute = |path: PathBuf| std::path::absolute(&path).map_err(cannot("find", &path));
        let config = absolute(config.unwrap_or_else(|| data_dir.join(CONFIG)))?;
        Ok(Self { config, data_dir: absolute(data_dir)?, is_service })
    }

    /// Like [`Self::choose`], but a data directory that a default configuration file names stands for that file.
    ///
    /// # Errors
    ///
    /// As [`Self::choose`].
    pub fn of_member(
        config: Option<PathBuf>,
        data_dir: Option<PathBuf>,
        is_foreground: bool,
    ) -> Result<Self, SetupError> {
        let (is_named, is_default) = (config.is_some(), config.is_none() && data_dir.is_none());
        let layout = Self::choose(config, data_dir, is_foreground)?;
        if let Some(data_dir) = Self::declared_dir().filter(|_| is_default && layout.is_service) {
            return Ok(Self { data_dir, ..layout });
        }
        let names_it = |config: &PathBuf| {
            configuration::data_dir(config).is_ok_and(|it| it.as_ref() == Some(&layout.data_dir))
        };
        match Self::default_configs().find(names_it) {
            Some(config) if !is_named && !layout.config.exists() => {
                Self::choose(Some(config), Some(layout.data_dir), is_foreground)
            }
            _ => Ok(layout),
        }
    }

    /// The data directory of this host's declared member, if its unit has been given one.
    pub fn declared_dir() -> Option<PathBuf> {
        let text = find_text(PACKAGED_VARIABLES.as_ref()).ok()??;
        let mut variables = text.lines().filter_map(|line| line.split_once('='));
        let (_, value) = variables.rfind(|(name, _)| name.trim() == "DATA_DIR")?;
        let dir = PathBuf::from(value.trim().trim_matches(['"', '\'']));
        (dir.is_absolute() && Path::new(PACKAGED_DECLARATION).exists()).then_some(dir)
    }

    /// Whether the configuration file names another data directory, as on a disk that is mounted elsewhere.
    pub fn is_moved(&self) -> bool {
        let named = configuration::data_dir(&self.config).ok().flatten();
        named.is_some_and(|it| it.canonicalize().ok() != self.data_dir.canonicalize().ok())
    }

    /// The `--port` with which its configuration file was written.
    pub fn base_port(&self) -> Option<u16> {
        configuration::base_port(&configuration::address(&self.config).ok()??)
    }

    /// The member address of the member with this data directory. A declared member has its file in that directory.
    pub fn address_of(data_dir: &Path) -> Option<String> {
        let layout = Self::of_member(None, Some(data_dir.to_owned()), true).ok()?;
        configuration::address(&layout.config).ok()?
    }

    /// Whether the member has not finished a key rotation.
    pub fn is_rotating(&self) -> bool {
        self.credentials().path(ROTATION).exists()
    }

    /// Copies the configuration file into the data directory `to` of a recovery. Returns the options with which
    /// `cluster create` keeps its address.
    ///
    /// # Errors
    ///
    /// A file cannot be read or written.
    pub fn copy_config(&self, to: &Path) -> Result<String, SetupError> {
        if let Some(text) = find_text(&self.config)? {
            replace_private(
                &std::path::absolute(to).map_err(cannot("find", to))?.join(CONFIG),
                &text,
            )?;
        }
        configuration::address_options(&self.config)
    }

    /// The configuration files that a member on this host has by default.
    pub fn default_configs() -> impl Iterator<Item = PathBuf> {
        [PACKAGED_CONFIG.into()].into_iter().chain(state_dir("member").map(|dir| dir.join(CONFIG)))
    }

    /// Whether `create` or `join` has set up the member with this data directory.
    pub fn has_credentials(data_dir: &Path) -> bool {
        data_dir.join(CREDENTIALS).exists()
    }

    /// Marks the member as a trial restore.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub fn mark_trial(&self) -> Result<(), SetupError> {
        self.credentials().write(TRIAL, "")
    }

    /// Whether the member with this data directory is a trial restore.
    pub fn is_trial(data_dir: &Path) -> bool {
        data_dir.join(CREDENTIALS).join(TRIAL).exists()
    }

    /// Starts or restarts the service.
    ///
    /// # Errors
    ///
    /// As [`Service::start`].
    pub fn start_service(&self) -> Result<(), SetupError> {
        // A single server or a manual setup has none.
        if Self::has_credentials(&self.data_dir) {
            self.hand_over()?;
        }
        // Root may have written them with `import` or `recover`.
        let parts = ["wal", "checkpoints", "runs"].map(|name| self.data_dir.join(name));
        for part in parts.iter().filter(|it| it.is_dir() && !it.is_symlink()) {
            Service::MEMBER.hand_over(part)?;
        }
        // With both units enabled, they would compete for the directory at each boot.
        let is_replacement = !Self::has_credentials(&self.data_dir)
            && Service::has_replacement()
            && Service::BEANSTALKD.is_enabled()
            && !Service::BEANSTALKD.is_active();
        match is_replacement {
            true => Service::BEANSTALKD.enable_and_restart(),
            false => Service::MEMBER.start(&self.data_dir),
        }
    }

    /// Gives the credentials to the service's user.
    ///
    /// # Errors
    ///
    /// The user is missing.
    pub fn hand_over(&self) -> Result<(), SetupError> {
        self.require_own_credentials()?;
        Service::MEMBER.hand_over(&self.credentials().0)
    }

    /// Refuses a link before anything is changed. [`OpenDir`] deals with one that appears later.
    pub(crate) fn require_own_credentials(&self) -> Result<(), SetupError> {
        require_no_link(&self.credentials().0)
    }

    pub(crate) fn credentials(&self) -> Directory {
        Directory(self.data_dir.join(CREDENTIALS))
    }

    /// Whether a server has ever created or joined a queue here.
    pub fn has_data(&self) -> bool {
        self.data_dir.join("identity").exists()
    }
}
