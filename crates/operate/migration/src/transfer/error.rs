//! Why a staged transfer has ended early.

/// Why a staged transfer has ended early. No job is lost in any of these cases.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// The target has not answered, for this reason.
    #[error(
        "{0}\nNo job is lost. Repeat the command when the target is back, on any member or as an operator"
    )]
    Unreachable(String),
    /// The target has kept refusing a request, for this reason.
    #[error(
        "the target refuses the transfer: {0}\nNo job is lost. Repeat the command when that is resolved"
    )]
    Refused(String),
    /// Another command has opened the transfer.
    #[error("a newer command has taken over this transfer. No job is lost")]
    Fenced,
    /// Warnings have named jobs that the target cannot take.
    #[error(
        "the target did not take the jobs that the warnings name, so they stay at the source. Remove the cause, and repeat the command"
    )]
    Incomplete,
    /// The progress of an import would not fit into its transfer.
    #[error(
        "the target has refused too many jobs to go on with the others. Remove the cause that the warnings name, and repeat the command"
    )]
    TooManyGaps,
    /// `--resume` names a transfer without staged jobs.
    #[error(
        "no transfer with the name `{0}` has staged jobs. `beanpole cluster status` lists those that do"
    )]
    Unknown(String),
}
