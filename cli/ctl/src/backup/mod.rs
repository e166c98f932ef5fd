//! `predis ctl backup`: backs up a running cluster to a directory or a bucket, and restores it into a cluster of any size.
//!
//! ```text
//! create:   find the primaries -> Read, several partitions at once -> predis_backup::Create
//! restore:  predis_backup::Backup, fully verified first -> Write on the primary of each key
//! ```
//! Each subcommand has its own file. `predis_backup` owns the file format.

mod create;
mod list;
mod members;
mod parents;
mod restore;
mod right;
mod schedule;
mod show;
mod verify;
mod workers;

pub(crate) use create::back_up;
pub(crate) use members::Members;
pub(crate) use verify::check;

use super::{AskArgs, answer::Answer, bar::bar, session::Session};
use clap::Subcommand;
use predis_backup::{Backup, Index, OpenError, Series, Skipped};
use predis_cli_common::{failure::Failure, output};
use predis_storage::Directory;
use serde_json::json;
use std::path::{Path, PathBuf};

/// The number of partitions that are transferred concurrently.
const CONCURRENCY: usize = 4;

/// The number of partitions that a message lists.
const NAMED_PARTITIONS: usize = 8;

/// Create, verify and restore backups.
#[derive(Debug, Subcommand)]
pub(super) enum BackupCommand {
    /// Back up every partition to a directory or to object storage while the cluster keeps serving.
    #[command(after_help = crate::examples::BACKUP_CREATE)]
    Create(create::CreateArgs),
    /// Keep running, back up at an interval, and remove old backups.
    ///
    /// Each backup is verified before it counts. The time of the last one is read from the store, so restarts change nothing.
    #[command(after_help = crate::examples::BACKUP_SCHEDULE)]
    Schedule(schedule::ScheduleArgs),
    /// List the backups that a schedule has written. Needs no cluster.
    List {
        /// The schedule's directory or URL.
        directory: PathBuf,
    },
    /// Check every file of a backup against its index and checksums. Needs no cluster.
    Verify {
        /// The backup's directory or URL, or a schedule's for its newest complete backup.
        directory: PathBuf,
    },
    /// Show a backup's cluster, time, size, settings and tenants. Needs no cluster.
    Show {
        /// The backup's directory or URL, or a schedule's for its newest complete backup.
        directory: PathBuf,
    },
    /// Restore a backup into a cluster of any size.
    ///
    /// The whole backup is verified before any key is written. Exits with 1 if any key is missing at the end.
    #[command(after_help = crate::examples::BACKUP_RESTORE)]
    Restore(restore::RestoreArgs),
}

/// Runs a subcommand that needs no cluster, or that connects by itself. Returns `None` for the others.
pub(super) fn run_here(command: &BackupCommand, args: &AskArgs) -> Result<Option<Answer>, Failure> {
    Ok(Some(match command {
        BackupCommand::Verify { directory } => verify::run(directory, args.json)?,
        BackupCommand::Show { directory } => show::run(directory)?,
        BackupCommand::List { directory } => list::run(directory)?,
        BackupCommand::Schedule(schedule) => {
            schedule::run(args, schedule)?;
            Answer::new("the schedule has stopped", json!({ "stopped": true }))
        }
        BackupCommand::Create(_) | BackupCommand::Restore(_) => return Ok(None),
    }))
}

/// Runs a subcommand that [`run_here`] does not.
pub(super) async fn run(session: &Session, command: &BackupCommand) -> Result<Option<Answer>, Failure> {
    match command {
        BackupCommand::Create(args) => create::run(session, args).await.map(Some),
        BackupCommand::Restore(args) => restore::run(session, args).await.map(Some),
        _ => Ok(None),
    }
}

/// Interprets an argument as a directory or as the URL of a bucket.
fn locate(argument: &Path) -> Result<Directory, Failure> {
    Directory::parse(argument).map_err(Failure::usage)
}

/// Opens the backup that an argument names or, for a schedule's directory, its newest complete one. It blocks.
pub(crate) fn open(argument: &Path) -> Result<Backup, Failure> {
    open_and_report(argument, |_| {})
}

/// Like [`open`], and passes the name of each newer backup that cannot be used to `on_unusable`.
fn open_and_report(argument: &Path, mut on_unusable: impl FnMut(&str)) -> Result<Backup, Failure> {
    let directory = locate(argument)?;
    let missing = match Backup::open(directory.clone()) {
        Err(missing @ OpenError::NotABackup(_)) => missing,
        opened => return opened.map_err(unusable),
    };
    let newest = Series::new(directory).newest(crate::time::now_ms(), |name, skipped| match skipped {
        Skipped::Empty => {
            output::say(format!("skipping {name}: it has no keys, and another cluster's backup has"))
        }
        Skipped::Unusable(reason) => {
            output::say(format!("skipping {name}: {reason}"));
            on_unusable(name);
        }
    });
    let backup = newest.and_then(|newest| newest.ok_or(missing)).map_err(unusable)?;
    output::say(format!("using the newest complete backup, {}", backup.directory()));
    Ok(backup)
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
fn unusable(error: OpenError) -> Failure {
    match error {
        OpenError::NotABackup(_) => Failure::usage(error),
        _ => Failure::failed(error),
    }
}
