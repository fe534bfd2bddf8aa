//! `beanpole console`.

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use clap::Args;

use super::answer::NO_MEMBER;
use super::connection::{
    DEFAULT_PROFILE, LocalArguments, RemoteArguments, Target, block_on, open_profile, profile_dir,
    variable,
};
use super::exit::{Step, print, request_failed, say_now, usage};
use super::following::{Follower, listen, until_signal};
use crate::http::{LoopbackPort, link_users, owner};
use crate::logging;
use beanpole_admin::Client;
use beanpole_config::LogFormat;
use beanpole_console::{Console, Peer};
use beanpole_setup::Profile;
use beanpole_system::clock::SystemClock;

const HOW_TO_LOG_IN: &str = "Run \"beanpole cluster invite --admin NAME\" on a member, and the `login` command \
    that it prints on the machine with your browser";

/// Print a login link for the web console
#[derive(Debug, Args)]
#[command(
    after_help = "With a profile, this command serves the console itself, with your name and permissions.\n\
                  Otherwise, the link leads to the console of the server on this host, which needs --console."
)]
pub(super) struct Arguments {
    /// Use the credentials that `beanpole login` has saved, by name or directory (default: BEANPOLE_PROFILE)
    #[arg(long, value_name = "NAME", conflicts_with_all = ["config", "data_dir"])]
    profile: Option<OsString>,

    /// With a profile, the loopback address for the browser (default: 127.0.0.1 and a free port)
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = LoopbackPort::read_address,
          conflicts_with_all = ["config", "data_dir"])]
    listen: Option<SocketAddr>,

    #[command(flatten)]
    local: LocalArguments,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        let find_server = || RemoteArguments::default().find_target(&self.local);
        if self.local.names_member() {
            let server = find_server().map_err(usage)?;
            return print_link(&server.ok_or_else(|| usage(NO_MEMBER))?);
        }
        let name = self.profile.or_else(|| variable("PROFILE"));
        let wants_profile = name.is_some() || self.listen.is_some();
        let name = name.unwrap_or_else(|| DEFAULT_PROFILE.into());
        let dir = profile_dir(name.as_ref());
        if !wants_profile
            && !dir.as_ref().is_ok_and(|it| Profile::exists(it))
            && let Ok(Some(server @ Target::Local { .. })) = find_server()
        {
            return print_link(&server);
        }
        let dir = dir.map_err(usage)?;
        if !Profile::exists(&dir) {
            return Err(usage(format!(
                "there is no profile in {}. {HOW_TO_LOG_IN}. For the console of a server on this host, pass only -b DIR",
                dir.display()
            )));
        }
        let profile = open_profile(name).map_err(usage)?;
        logging::start(0, LogFormat::Text);
        let follower = Follower::new(dir, &profile, Profile::member_addresses);
        let address = self.listen.unwrap_or_else(|| (Ipv4Addr::LOCALHOST, 0).into());
        block_on(until_signal(serve(address, &follower, profile.credentials.name())))
    }
}

/// Only those who may use the admin socket get a link, and they can read the jobs there anyway.
fn print_link(server: &Target) -> Step {
    let link = block_on(Client(server.member()).console_link(link_users()));
    print(&format!("{}\n", link.map_err(request_failed)?));
    Ok(())
}

async fn serve(address: SocketAddr, follower: &Follower, name: &str) -> Step {
    let port = listen(address).await?;
    // The certificate may have expired unused. If this fails, so does the next step, with the same reason.
    drop(follower.refresh().await);
    let clock = Arc::new(SystemClock::new(None));
    let console = Console::of_operator(name, follower.cluster(), clock).await;
    let console = Arc::new(console.map_err(request_failed)?);
    say_now(&format!("Open this link to use the console as {name}. Press Ctrl-C to stop."));
    let (address, served) = (port.address, Arc::clone(&console));
    // The console admits only the processes of the user who has started it.
    let answer = move |request, peer: SocketAddr| async move {
        let peer = Peer { ip: peer.ip(), is_encrypted: false, user: owner(peer, address) };
        beanpole_console::answer(&served, request, peer).await
    };
    tokio::join!(
        print_links(&console, address),
        Arc::clone(&console).watch(),
        follower.follow(),
        port.serve(answer),
    );
    Ok(())
}

/// Prints a link, and another each time it was used. Never completes.
async fn print_links(console: &Console, address: SocketAddr) {
    loop {
        print(&format!("http://{address}{}\n", console.login_path(link_users())));
        console.link_used().await;
        tracing::info!(target: "beanpole", "the link was used: the next one is for another login");
    }
}
