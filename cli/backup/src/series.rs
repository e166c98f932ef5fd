//! A series: the dated backups that a schedule keeps below one directory.
//!
//! ```text
//! 20270104T020000Z-5f3a9c1e/index.json ...       when it began, in UTC, and the start of the cluster's ID
//! ```
//! Only a backup's own files in a subdirectory with such a name are ever removed, and only by the schedule of that cluster. So a new,
//! empty cluster cannot displace the backups of the lost one that it replaces.

use crate::{Backup, INDEX, OpenError, create::remove};
use chrono::DateTime;
use predis_storage::Directory;
use predis_types::ClusterId;
use std::{collections::BTreeMap, num::NonZeroUsize};

/// A name has a digit in place of each `0` here, and a hexadecimal one in place of each `f`.
const NAME_PATTERN: &[u8] = b"00000000T000000Z-ffffffff";

/// The number of digits of the cluster's ID in a name.
const CLUSTER_DIGITS: usize = 8;

/// A backup that is dated further ahead than this was made by a wrong clock. It must not postpone or displace others.
const CLOCK_SKEW_MS: u64 = 300_000;

/// The directory of a series.
#[derive(Clone, Debug)]
pub struct Series(Directory);

/// What a subdirectory of a series contains.
#[derive(Debug)]
pub enum State {
    /// An index, and all of its files with their sizes.
    Complete(Backup),
    /// The same, but partitions lost data while it was taken.
    Incomplete(Backup),
    /// No index: the backup is running, or was interrupted.
    Unfinished,
    /// An index that this release cannot use, or one whose files are not all there. The text is the reason.
    Damaged(String),
}

/// Why a newer backup was passed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skipped<'a> {
    /// It has no keys, and another cluster's backup has.
    Empty,
    /// It is damaged or incomplete, for this reason.
    Unusable(&'a str),
}

impl Series {
    /// Returns the series in `directory`, which need not exist.
    pub fn new(directory: Directory) -> Series {
        Series(directory)
    }

    /// Returns the directory of the series.
    pub fn directory(&self) -> &Directory {
        &self.0
    }

    /// Returns the name for a backup of `cluster` that begins at `now_ms`.
    pub fn name(cluster: ClusterId, now_ms: u64) -> String {
        let time = i64::try_from(now_ms).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default();
        format!("{}-{}", time.format("%Y%m%dT%H%M%SZ"), cluster_tag(cluster))
    }

    /// Returns the names of the backups, newest first: those of `cluster`, or else those of all clusters.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed.
    pub fn names(&self, cluster: Option<ClusterId>) -> Result<Vec<String>, OpenError> {
        let listing = self.0.list().map_err(|error| OpenError::unreadable(&self.0, error))?;
        let tag = cluster.map(cluster_tag).unwrap_or_default();
        Ok(listing
            .directories
            .into_iter()
            .rev()
            .filter(|name| is_dated(name) && name.ends_with(&tag))
            .collect())
    }

    /// Examines one backup by its index and the sizes of its files.
    ///
    /// # Errors
    /// Fails if the store does. That says nothing about the backup, so it is not a state.
    pub fn state(&self, name: &str) -> Result<State, OpenError> {
        let backup = match Backup::open(self.0.join(name)) {
            Ok(backup) => backup,
            Err(OpenError::NotABackup(_)) => return Ok(State::Unfinished),
            Err(OpenError::Index { reason, .. }) => return Ok(State::Damaged(format!("{INDEX} {reason}"))),
            Err(error) => return Err(error),
        };
        let found = self.files(name)?;
        let index = backup.index();
        Ok(match index.files.iter().find(|file| found.get(&file.name) != Some(&file.size_bytes)) {
            Some(file) => State::Damaged(format!("{} is missing or has the wrong size", file.name)),
            None if index.lost_partitions.is_empty() => State::Complete(backup),
            None => State::Incomplete(backup),
        })
    }

    /// Returns the sizes of one backup's files, by name.
    ///
    /// # Errors
    /// Fails if the store does.
    pub fn files(&self, name: &str) -> Result<BTreeMap<String, u64>, OpenError> {
        let directory = self.0.join(name);
        Ok(directory.list().map_err(|error| OpenError::unreadable(&directory, error))?.files)
    }

    /// Returns the backup that the schedule of `cluster` counts from: the newest complete one that is not dated in the future.
    ///
    /// # Errors
    /// Fails if the store does.
    pub fn last_success(&self, cluster: Option<ClusterId>, now_ms: u64) -> Result<Option<Backup>, OpenError> {
        for name in self.names(cluster)?.into_iter().filter(|name| !is_in_future(name, now_ms)) {
            if let State::Complete(backup) = self.state(&name)?
                && backup.index().begun_at_ms <= now_ms.saturating_add(CLOCK_SKEW_MS)
            {
                return Ok(Some(backup));
            }
        }
        Ok(None)
    }

    /// Returns the newest complete backup, and tells `on_skipped` of each newer one and of the reason against it.
    ///
    /// A replacement for a lost cluster may back itself up before it is restored. So a cluster's backups are passed over if the
    /// newest of them has no keys, and another cluster has a backup here. Backups that are dated in the future come last.
    ///
    /// # Errors
    /// Fails if the store does.
    pub fn newest(
        &self,
        now_ms: u64,
        mut on_skipped: impl FnMut(&str, Skipped),
    ) -> Result<Option<Backup>, OpenError> {
        let mut empty: Option<(String, Backup)> = None;
        let mut names = self.names(None)?;
        names.sort_by_key(|name| is_in_future(name, now_ms));
        for name in names {
            if empty.as_ref().is_some_and(|(_, backup)| name.ends_with(&cluster_tag(backup.index().cluster)))
            {
                continue;
            }
            match self.state(&name)? {
                State::Complete(backup) if backup.index().has_keys() => {
                    if let Some((name, _)) = empty {
                        on_skipped(&name, Skipped::Empty);
                    }
                    return Ok(Some(backup));
                }
                State::Complete(backup) => drop(empty.get_or_insert((name, backup))),
                State::Incomplete(_) => {
                    on_skipped(&name, Skipped::Unusable("partitions lost data while it was taken"))
                }
                State::Damaged(reason) => on_skipped(&name, Skipped::Unusable(&reason)),
                State::Unfinished => {}
            }
        }
        Ok(empty.map(|(_, backup)| backup))
    }

    /// Removes what interrupted backups of `cluster` have left, and returns their names. The caller must hold the cluster's backup
    /// lease, since a running backup looks the same.
    ///
    /// # Errors
    /// Stops at the first that cannot be examined or removed.
    pub fn remove_unfinished(&self, cluster: ClusterId) -> Result<Vec<String>, OpenError> {
        let mut removed = Vec::new();
        for name in self.names(Some(cluster))? {
            if !self.files(&name)?.contains_key(INDEX) && self.remove(&name)? {
                removed.push(name);
            }
        }
        Ok(removed)
    }

    /// Removes the backups of `cluster` that are older than its `keep` newest complete ones, and returns their names. `newest` is
    /// the backup that was just verified. Those that are dated after it are neither counted nor removed.
    ///
    /// # Errors
    /// Stops at the first that cannot be examined or removed.
    pub fn prune(
        &self,
        cluster: ClusterId,
        newest: &str,
        keep: NonZeroUsize,
    ) -> Result<Vec<String>, OpenError> {
        let mut kept = 0;
        let mut removed = Vec::new();
        for name in self.names(Some(cluster))?.into_iter().filter(|name| name.as_str() <= newest) {
            match self.state(&name)? {
                State::Complete(backup) | State::Incomplete(backup) if backup.index().cluster != cluster => {}
                State::Complete(_) if kept < keep.get() => kept += 1,
                _ if kept == keep.get() && self.remove(&name)? => removed.push(name),
                _ => {}
            }
        }
        Ok(removed)
    }

    /// Returns true if there was a file to remove.
    fn remove(&self, name: &str) -> Result<bool, OpenError> {
        let directory = self.0.join(name);
        let count = remove(&directory)
            .map_err(|error| OpenError::Undeletable { path: directory.to_string(), error })?;
        if let Some(path) = directory.as_local() {
            // This fails, as intended, if somebody has put other files there.
            let _ = std::fs::remove_dir(path);
        }
        Ok(count > 0)
    }
}

fn cluster_tag(cluster: ClusterId) -> String {
    cluster.to_string().chars().take(CLUSTER_DIGITS).collect()
}

fn is_in_future(name: &str, now_ms: u64) -> bool {
    *name > *Series::name(ClusterId(u128::MAX), now_ms.saturating_add(CLOCK_SKEW_MS))
}

fn is_dated(name: &str) -> bool {
    let matches = |(byte, pattern): (u8, &u8)| match pattern {
        b'0' => byte.is_ascii_digit(),
        b'f' => byte.is_ascii_hexdigit(),
        _ => byte == *pattern,
    };
    name.len() == NAME_PATTERN.len() && name.bytes().zip(NAME_PATTERN).all(matches)
}
