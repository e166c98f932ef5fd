//! `predis ctl backup list`: the backups that a schedule has written below a directory.

use super::{locate, unusable};
use crate::{answer::Answer, table, time::utc};
use indicatif::HumanBytes;
use predis_backup::{Series, State};
use predis_cli_common::failure::Failure;
use serde_json::json;
use std::path::Path;

/// Lists the backups, newest first.
pub(super) fn run(directory: &Path) -> Result<Answer, Failure> {
    let series = Series::new(locate(directory)?);
    let mut rows = Vec::new();
    let mut backups = Vec::new();
    for name in series.names(None).map_err(unusable)? {
        let state = series.state(&name).map_err(unusable)?;
        // Some stores keep a directory for a while after retention has removed its files.
        if matches!(state, State::Unfinished) && series.files(&name).map_err(unusable)?.is_empty() {
            continue;
        }
        let (label, index, reason) = match &state {
            State::Complete(backup) => ("complete", Some(backup.index()), None),
            State::Incomplete(backup) => ("incomplete", Some(backup.index()), None),
            State::Unfinished => ("unfinished", None, None),
            State::Damaged(reason) => ("damaged", None, Some(reason)),
        };
        let finished_at_ms = index.map(|index| index.finished_at_ms);
        let size_bytes = index.map(|index| index.size_bytes());
        rows.push(vec![
            name.clone(),
            finished_at_ms.map_or("-".to_owned(), utc),
            size_bytes.map_or("-".to_owned(), |bytes| HumanBytes(bytes).to_string()),
            reason.map_or(label.to_owned(), |reason| format!("{label}: {reason}")),
        ]);
        backups.push(json!({
            "name": name, "directory": series.directory().join(&name).to_string(), "state": label, "reason": reason,
            "cluster": index.map(|index| index.cluster), "finished_at_ms": finished_at_ms, "size_bytes": size_bytes,
        }));
    }
    let text = if rows.is_empty() {
        format!("there are no scheduled backups in {}", series.directory())
    } else {
        table::render(&["NAME", "FINISHED", "SIZE", "STATE"], &rows)
    };
    Ok(Answer::new(text, json!({ "backups": backups })))
}
