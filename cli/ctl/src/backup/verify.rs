//! `predis ctl backup verify`: checks every file against the index, and counts the keys.

use super::{bar, incomplete, open_and_report, unusable};
use crate::{answer::Answer, table};
use anyhow::anyhow;
use indicatif::HumanBytes;
use predis_backup::{Backup, Checked};
use predis_cli_common::failure::Failure;
use serde_json::json;
use std::{collections::BTreeMap, path::Path};

/// Verifies the backup and counts its keys by tenant. For an incomplete backup, or if a schedule has a newer one that
/// cannot be used, the summary is printed before the error.
pub(super) fn run(directory: &Path, as_json: bool) -> Result<Answer, Failure> {
    let mut newer = None;
    let backup = open_and_report(directory, |name| {
        newer.get_or_insert_with(|| format!("the newer backup {name} cannot be used"));
    })?;
    let mut counts: BTreeMap<u32, u64> = BTreeMap::new();
    for checked in check(&backup)? {
        for key in backup.keys(checked).map_err(unusable)? {
            let key = key.map_err(unusable)?;
            // The further pieces of a large collection are not keys.
            *counts.entry(key.tenant).or_default() += u64::from(key.fields_before == 0);
        }
    }
    let index = backup.index();
    let bytes = index.size_bytes();
    let keys = counts.values().sum::<u64>();
    let of = |id: u32| counts.get(&id).copied().unwrap_or_default();
    let tenants = index.tenants.iter().map(|tenant| (tenant, of(tenant.id)));
    let rows: Vec<_> =
        tenants.clone().map(|(tenant, keys)| vec![tenant.name.clone(), keys.to_string()]).collect();
    let tenants: Vec<_> =
        tenants.map(|(tenant, keys)| json!({ "id": tenant.id, "name": tenant.name, "keys": keys })).collect();
    let text = format!(
        "{} intact: {} of cluster {}, {}, {keys} keys\n\n{}",
        if index.lost_partitions.is_empty() { "the backup is" } else { "the files are" },
        crate::blocked::partitions(index.files.len()),
        index.cluster,
        HumanBytes(bytes),
        table::render(&["TENANT", "KEYS"], &rows),
    );
    let json = json!({
        "directory": backup.directory().to_string(), "cluster": index.cluster, "partitions": index.files.len(),
        "size_bytes": bytes, "keys": keys, "tenants": tenants, "lost_partitions": index.lost_partitions,
    });
    let answer = Answer::new(text, json);
    let Some(lack) = incomplete(index).or(newer) else { return Ok(answer) };
    crate::show(&answer, as_json)?;
    Err(Failure::failed(anyhow!(lack)))
}

/// Checks every file against the index.
pub(crate) fn check(backup: &Backup) -> Result<Vec<Checked>, Failure> {
    let files = &backup.index().files;
    let bar = bar(backup.index().size_bytes(), "{prefix} {bar:30} {bytes}/{total_bytes}", "verify");
    let checked =
        files.iter().map(|file| backup.check(file, |more| bar.inc(more)).map_err(unusable)).collect();
    bar.finish_and_clear();
    checked
}
