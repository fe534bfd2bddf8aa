//! `beanpole console`.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::sync::Arc;

use clap::Args;

use super::connection::{DEFAULT_PROFILE, block_on, open_profile, profile_dir, variable};
use super::exit::{Step, print, request_failed, say_now, usage};
use super::following::{Follower, listen, until_signal};
use crate::http::{LoopbackPort, OwnConsole};
use crate::logging;
use beanpole_config::LogFormat;
use beanpole_console::Console;
use beanpole_setup::Profile;
use beanpole_system::clock::SystemClock;

pub(super) const HOW_TO_LOG_IN: &str = "Run \"beanpole cluster invite --admin NAME\" on a member, and the `login` command \
    that it prints on the machine with your browser. A single server has its own console: see docs/CONSOLE.md";

/// Serve the web console on this machine, with the name and permissions of your profile
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Use the credentials that `beanpole login` has saved, by name or directory (default: BEANPOLE_PROFILE)
    #[arg(long, value_name = "NAME")]
    profile: Option<OsString>,

    /// The loopback address for the browser; port 0 selects a free one
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:0", value_parser = LoopbackPort::read_address)]
    listen: SocketAddr,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        let name = self.profile.or_else(|| variable("PROFILE"));
        let name = name.unwrap_or_else(|| DEFAULT_PROFILE.into());
        let dir = profile_dir(name.as_ref()).map_err(usage)?;
        if !Profile::exists(&dir) {
            return Err(usage(format!(
                "there is no profile in {}, and the console needs one, even on a member. {HOW_TO_LOG_IN}",
                dir.display()
            )));
        }
        let profile = open_profile(name).map_err(usage)?;
        logging::start(0, LogFormat::Text);
        let follower = Follower::new(dir, &profile, Profile::member_addresses);
        block_on(until_signal(serve(self.listen, &follower, profile.credentials.name())))
    }
}

async fn serve(address: SocketAddr, follower: &Follower, name: &str) -> Step {
    let port = listen(address).await?;
    // The certificate may have expired unused. If this fails, so does the next step, with the same reason.
    drop(follower.refresh().await);
    let clock = Arc::new(SystemClock::new(None));
    let console = Console::of_operator(name, follower.cluster(), clock).await;
    let console = Arc::new(console.map_err(request_failed)?);
    say_now(&format!("Open this link to use the console as {name}. Press Ctrl-C to stop."));
    let address = port.address;
    tokio::join!(
        console.offer_links(|path| print(&format!("http://{address}{path}\n"))),
        Arc::clone(&console).watch(),
        follower.follow(),
        port.serve(OwnConsole::new(Arc::clone(&console))),
    );
    Ok(())
}
