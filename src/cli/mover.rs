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
    after_help = "Either server may be beanstalkd 1.12 or newer. Reserved jobs are skipped: run the command \
         again when the workers have finished."
)]
pub struct MoveArguments {
    /// The source server, or unix:PATH
    #[arg(long, value_name = "HOST:PORT")]
    pub from: String,

    /// The target server, or unix:PATH
    #[arg(long, value_name = "HOST:PORT")]
    pub to: String,

    /// Move this tube only; may be repeated
    #[arg(long, value_name = "TUBE", value_parser = |name: &str| TubeName::new(name.as_bytes()))]
    pub tube: Vec<TubeName>,
}
