//! The arguments of `beanpole move`.

use clap::Parser;

use beanpole_protocol::TubeName;

/// `beanpole move ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole move",
    bin_name = "beanpole move",
    about = "Move jobs from one server to another without downtime",
    long_about = None,
    after_help = "Either server may be beanstalkd 1.12 or newer. If --from or --to is left out, that side is \
         the cluster of the connection options. Only it and tls: addresses get the token. Reserved jobs \
         are skipped: run the command again when the workers have finished."
)]
pub struct MoveArguments {
    /// The source server: HOST:PORT, tls:HOST:PORT or unix:PATH
    #[arg(long, value_name = "HOST:PORT")]
    pub from: String,

    /// The target server: HOST:PORT, tls:HOST:PORT or unix:PATH
    #[arg(long, value_name = "HOST:PORT")]
    pub to: String,

    /// Move this tube only; may be repeated
    #[arg(long, value_name = "TUBE", value_parser = |name: &str| TubeName::new(name.as_bytes()))]
    pub tube: Vec<TubeName>,
}
