//! `predis ctl backup`: backs up a running cluster to a directory, and restores it into a cluster of any size.
//!
//! ```text
//! create:   find the primaries -> Read, several partitions at once -> predis_backup::Create
//! restore:  predis_backup::Backup, fully verified first -> Write on the primary of each key
//! ```
//! Each subcommand has its own file. `predis_backup` owns the file format.

mod create;
mod members;
mod parents;
mod restore;
mod right;
mod show;
mod verify;

pub(crate) use create::back_up;
pub(crate) use members::Members;
pub(crate) use verify::check;

use super::{answer::Answer, bar::bar, session::Session};
use clap::Subcommand;
use predis_backup::{Index, OpenError};
use predis_cli_common::failure::Failure;
use std::path::PathBuf;

/// The number of partitions that are transferred concurrently.
const CONCURRENCY: usize = 4;

/// The number of partitions that a message lists.
const NAMED_PARTITIONS: usize = 8;

/// Create, verify and restore backups.
#[derive(Debug, Subcommand)]
pub(super) enum BackupCommand {
    /// Back up every partition to a directory while the cluster keeps serving.
    #[command(after_help = crate::examples::BACKUP_CREATE)]
    Create(create::CreateArgs),
    /// Check every file of a backup against its index and checksums. Needs no cluster.
    Verify {
        /// The backup's directory.
        directory: PathBuf,
    },
    /// Show a backup's cluster, time, size, settings and tenants. Needs no cluster.
    Show {
        /// The backup's directory.
        directory: PathBuf,
    },
    /// Restore a backup into a cluster of any size.
    ///
    /// The whole backup is verified before any key is written. Exits with 1 if any key is missing at the end.
    #[command(after_help = crate::examples::BACKUP_RESTORE)]
    Restore(restore::RestoreArgs),
}

/// Runs a subcommand that needs no cluster. Returns `None` for the others.
pub(super) fn run_here(command: &BackupCommand, as_json: bool) -> Result<Option<Answer>, Failure> {
    match command {
        BackupCommand::Verify { directory } => verify::run(directory, as_json).map(Some),
        BackupCommand::Show { directory } => show::run(directory).map(Some),
        BackupCommand::Create(_) | BackupCommand::Restore(_) => Ok(None),
    }
}

/// Runs a `backup` subcommand.
pub(super) async fn run(session: &Session, command: &BackupCommand) -> Result<Option<Answer>, Failure> {
    match command {
        BackupCommand::Create(args) => create::run(session, args).await.map(Some),
        BackupCommand::Restore(args) => restore::run(session, args).await.map(Some),
        here => run_here(here, session.json),
    }
}

/// Describes what a backup lacks, or returns `None` if it is complete.
pub(crate) fn incomplete(index: &Index) -> Option<String> {
    let lost = &index.lost_partitions;
    let mut named: Vec<String> = lost.iter().take(NAMED_PARTITIONS).map(u16::to_string).collect();
    named.extend((lost.len() > NAMED_PARTITIONS).then(|| "...".to_owned()));
    (!lost.is_empty()).then(|| {
        let count = crate::blocked::partitions(lost.len());
        format!("the backup is incomplete: {count} lost data while it was taken ({})", named.join(", "))
    })
}

/// Converts an error from reading a backup into a command failure.
pub(crate) fn unusable(error: OpenError) -> Failure {
    match error {
        OpenError::NotABackup(_) => Failure::usage(error),
        OpenError::Index { .. } | OpenError::File { .. } => Failure::failed(error),
    }
}
