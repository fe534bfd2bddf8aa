//! Why a staged transfer has ended early.

/// Why a staged transfer has ended early. No job is lost in any of these cases.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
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
    /// These staged jobs could not be deleted at the source.
    #[error(
        "the target has staged jobs that are still at the source, because workers hold them or their tube was not chosen: \
         {0}. Repeat the command to finish the transfer"
    )]
    Held(String),
    /// The progress of an import would not fit into its transfer.
    #[error(
        "the target has refused too many jobs to go on with the others. Remove the cause that the warnings name, and repeat the command"
    )]
    TooManyGaps,
    /// The binlog has changed since an earlier import.
    #[error(
        "nothing was imported: this binlog resembles one that was imported before, wholly or in part. If it is from \
         the same server, beanstalkd has changed its jobs since: repeat the import from an unchanged copy. If it is from \
         another server, or to import all of its jobs again, pass --allow-duplicates"
    )]
    Changed,
    /// `--resume` lacks `--from`, but the source answers at this address.
    #[error(
        "a server is still running at the address of this transfer's source, and may have its jobs. Repeat the command \
         with --from {0}. If it is not the source, stop it while you run this command"
    )]
    SourceExists(String),
    /// The source has a job that equals a staged one of another transfer.
    #[error(
        "an unfinished move from {address} has staged jobs that this source seems to have too. If it is the same queue, \
         repeat the command with --resume {name}. Otherwise, finish that move first"
    )]
    Unrecognized {
        /// The other transfer.
        name: String,
        /// Its source.
        address: String,
    },
    /// `--resume` names a transfer without staged jobs.
    #[error(
        "no transfer with the name `{0}` has staged jobs. `beanpole cluster status` lists those that do"
    )]
    Unknown(String),
    /// `--resume` was given for a target that cannot stage jobs.
    #[error(
        "--resume needs a target of level 5 (`beanpole cluster finish-upgrade`), and the permission admin there"
    )]
    Unsupported,
    /// An unfinished move has staged these jobs of the binlog.
    #[error(
        "nothing was imported: an interrupted move has staged jobs of this binlog, which would arrive twice. Their ids: {0}. \
         Start beanstalkd on the binlog again, without workers, and repeat that move instead. To import them all the same, \
         pass --allow-duplicates"
    )]
    StagedByMove(String),
    /// `move --resume` has published these jobs of the binlog.
    #[error(
        "nothing was imported: `beanpole move --resume` has already delivered jobs of this binlog. Their ids: {0}. Start \
         beanstalkd on the binlog, without workers, and delete them there. To import them again, pass --allow-duplicates"
    )]
    DeliveredByMove(String),
    /// The working directory has the progress of an import of this binlog through that client address.
    #[error(
        "nothing was imported: the file beanpole-import records an earlier import of this binlog to {0}, whose jobs would \
         arrive twice. Continue it with --to {0}. If that was another queue, or no job has arrived, remove the file"
    )]
    BegunAtAddress(String),
    /// `move --resume` has published these jobs, whose source has since come back.
    #[error(
        "the source has jobs that `beanpole move --resume` has already delivered. Their ids: {0}. Delete them there, and \
         repeat the command. If this is another server with equal jobs, let its workers finish them"
    )]
    SourceReturned(String),
    /// The source has the job with this id in common with an imported binlog.
    #[error(
        "the source has jobs of a binlog that was imported into the target, wholly or in part, such as job {0}. They may \
         arrive twice. Stop the source, and repeat the import if it is unfinished. If this is another server with an equal \
         job, or to move all jobs regardless, pass --to with a client address of the target"
    )]
    Imported(u64),
    /// The server at this address cannot be the target of an import.
    #[error(
        "nothing was imported: {0} is an agent or a beanstalkd, or it requires a token. Run the command on a member or an \
         administrator's host, with --to but no address, or give it the client address of a beanpole server"
    )]
    NoImportTarget(String),
}

/// The error `E` of a command, or one of its transfer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Failure<E: std::error::Error> {
    /// An error that can also occur without a staged transfer.
    #[error(transparent)]
    Command(E),
    /// An error of the transfer.
    #[error(transparent)]
    Transfer(#[from] TransferError),
}

impl<E: std::error::Error> Failure<E> {
    /// The error of a command that had no member to stage jobs at.
    pub(crate) fn without_transfer(self) -> E {
        match self {
            Self::Command(error) => error,
            Self::Transfer(error) => unreachable!("there was no transfer: {error}"),
        }
    }
}
