//! Writes one tenant of a backup as an RDB file.

use crate::{OnProgress, Progress, keyspace::Keyspace, output::Output};
use anyhow::{Context, Result};
use predis_backup::{Backup, Checked, Key, Tenant};
use predis_rdb::Dialect;
use predis_shard::{Effect, Value};
use predis_types::packed::Unpack;
use std::{fs::File, mem::replace};

/// Keys are written once this many bytes of them are in memory, and all of them are complete.
const BATCH_BYTES: usize = 8 << 20;

/// What an export has written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    /// The number of keys in the file.
    pub keys: u64,
    /// The number of keys that were left out because they had expired.
    pub expired: u64,
    /// The size of the file in bytes.
    pub size_bytes: u64,
}

/// Writes the keys and function libraries of `tenant` to `out`, which must be empty, readable and writable. `files` are the
/// backup's verified files. Keys that have expired at `now_ms` are left out.
///
/// # Errors
/// Fails if the backup cannot be read or the file cannot be written.
pub fn export_tenant(
    backup: &Backup,
    files: &[Checked],
    tenant: &Tenant,
    dialect: Dialect,
    now_ms: u64,
    out: &File,
    on_progress: OnProgress<'_>,
) -> Result<Exported> {
    let libraries: Vec<&[u8]> = tenant.libraries.iter().map(String::as_bytes).collect();
    let indexes = tenant.search_indexes.clone().into_iter().collect();
    let mut output = Output::begin(out, dialect, now_ms, &libraries, &indexes)?;
    let mut exported = Exported::default();
    let mut progress = Progress { position: 0, size: backup.index().size_bytes() };
    let mut batch = Keyspace::new(now_ms);
    let mut batch_bytes = 0;
    let mut file_end = 0;
    for (file, entry) in files.iter().zip(&backup.index().files) {
        file_end += entry.size_bytes;
        let mut keys = backup.keys(*file)?;
        while let Some(key) = keys.next().transpose()? {
            if batch_bytes >= BATCH_BYTES && key.fields_before == 0 && keys.are_earlier_keys_complete() {
                exported.keys += batch.key_count();
                output.add(replace(&mut batch, Keyspace::new(now_ms)), || on_progress(progress))?;
                batch_bytes = 0;
            }
            let size_bytes = key.key.len() + key.value.len();
            progress.position = file_end.min(progress.position + size_bytes as u64);
            if key.tenant != tenant.id {
                continue;
            }
            if key.expire_at_ms.is_some_and(|at_ms| at_ms <= now_ms) {
                exported.expired += u64::from(key.fields_before == 0);
                continue;
            }
            batch_bytes += size_bytes;
            batch.load(effect_of(key)?.into());
        }
        progress.position = file_end;
        on_progress(progress)?;
    }
    exported.keys += batch.key_count();
    output.add(batch, || on_progress(progress))?;
    Ok(Exported { size_bytes: output.finish()?, ..exported })
}

fn effect_of(Key { key, kind, value, expire_at_ms, fields_before, .. }: Key) -> Result<Effect> {
    let value = Value::new(kind.into(), value);
    let value = value
        .with_context(|| format!("the backup has a value of the unknown type {kind}: upgrade predis"))?;
    if let Value::Collection(_, packed) = &value {
        let mut fields = Unpack(packed);
        let is_whole = fields.all(|(_, value)| value.is_some()) && fields.0.is_empty();
        anyhow::ensure!(is_whole, "the backup has a damaged value for the key \"{}\"", key.escape_ascii());
    }
    Ok(match value {
        Value::Collection(kind, fields) if fields_before > 0 => Effect::Edit { key, kind, fields },
        value => Effect::Set { key, value, expire_at_ms },
    })
}
