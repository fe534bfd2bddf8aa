//! The arguments of `beanpole move`.

use clap::Parser;

use beanpole_protocol::TubeName;

/// `beanpole move ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole move",
    bin_name = "beanpole move",
    about = "Move the jobs of one server to another while clients work",
    long_about = None,
    after_help = "Either of them may be a beanstalkd 1.12 or newer. Jobs that workers have reserved stay: run it \
                  again when they are done."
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
