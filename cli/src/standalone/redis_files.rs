//! Finds, converts and sets aside the files that a Redis has left in `dir`. None of them is ever deleted.

use super::settings::Settings;
use anyhow::{Context, Result, anyhow, bail, ensure};
use predis_convert::{AppendOnlyFiles, Progress};
use predis_io::directory::sync_directory;
use predis_node::system::SystemClock;
use predis_rdb::aof::MANIFEST_SUFFIX;
use predis_types::Clock;
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

/// How often the progress of a conversion is logged.
const PROGRESS_PERIOD: Duration = Duration::from_secs(5);

fn find(settings: &Settings) -> Result<Option<AppendOnlyFiles>> {
    let [directory_name, file_name] = settings.redis_aof_names();
    AppendOnlyFiles::of_server(&settings.dir, directory_name, file_name)
}

/// Returns the path by which messages refer to the files.
pub(super) fn name_of(files: &AppendOnlyFiles) -> &Path {
    files.manifest.as_deref().and_then(Path::parent).unwrap_or(&files.files[0])
}

/// Returns the append-only files that this start has to load. As in Redis, they count only with `appendonly yes`.
///
/// # Errors
/// Fails if they count although the node has keys of its own, which is when `may_import` is false.
pub(super) fn find_append_only(settings: &Settings, may_import: bool) -> Result<Option<AppendOnlyFiles>> {
    let found = find(settings);
    if settings.append_only() != Some(true) {
        if let Ok(Some(files)) = &found {
            let path = name_of(files).display();
            tracing::warn!(%path, "not loading Redis's append-only file, because appendonly is not yes");
        }
        return Ok(None);
    }
    match found.context("cannot load Redis's append-only file")? {
        Some(files) if !may_import => bail!(
            "{path} is an append-only file of Redis, but this node has keys of its own. To keep them, move {path} away. To \
             start from Redis's keys instead, move {} away",
            settings.node.file.data_dir.display(),
            path = name_of(&files).display(),
        ),
        found => Ok(found),
    }
}

/// Converts append-only files to an RDB file at `target`. Dropping the future cancels that.
pub(super) async fn convert(files: &AppendOnlyFiles, target: &Path) -> Result<()> {
    let path = name_of(files).display();
    tracing::info!(%path, "replaying Redis's append-only file");
    let is_awaited = Arc::new(());
    let work = {
        let files = files.clone();
        let target = target.to_owned();
        let is_awaited = Arc::downgrade(&is_awaited);
        move || {
            let out = File::options().read(true).write(true).create(true).truncate(true).open(&target);
            let out = out.with_context(|| format!("cannot create {}", target.display()))?;
            let mut logged_at = Instant::now();
            let converted = files.convert(SystemClock.wall_ms(), &out, &mut |Progress { position, size }| {
                ensure!(is_awaited.strong_count() > 0, "the start was cancelled");
                if logged_at.elapsed() >= PROGRESS_PERIOD {
                    logged_at = Instant::now();
                    tracing::info!(percent = position * 100 / size.max(1), "replaying");
                }
                Ok(())
            });
            converted.inspect_err(|_| drop(fs::remove_file(&target)))
        }
    };
    let replayed = tokio::task::spawn_blocking(work).await?;
    let replayed = replayed.map_err(|error| anyhow!("{error:#}. To start without it, move {path} away"))?;
    replayed.notes.iter().for_each(|what| tracing::warn!("not loaded: {what}"));
    Ok(())
}

/// Sets aside the RDB file and the append-only files, if there are any, so that neither Predis nor Redis loads them later.
pub(super) fn set_all_aside(settings: &Settings, reason: &str) -> Result<()> {
    set_aside(&settings.rdb_path(), reason)?;
    match find(settings) {
        Ok(Some(files)) => set_append_only_aside(&files, reason),
        Ok(None) => Ok(()),
        // Redis cannot load these either.
        Err(_) => set_aside(&settings.dir.join(settings.redis_aof_names()[0]), reason),
    }
}

/// Renames the files' directory. If other servers share it, or it is a mount point, the files themselves are renamed.
pub(super) fn set_append_only_aside(files: &AppendOnlyFiles, reason: &str) -> Result<()> {
    if let Some(directory) = files.manifest.as_deref().and_then(Path::parent) {
        let is_manifest =
            |entry: &fs::DirEntry| entry.file_name().to_string_lossy().ends_with(MANIFEST_SUFFIX);
        if fs::read_dir(directory)?.flatten().filter(is_manifest).count() == 1 {
            // What a failure leaves in place is handled below.
            let _ = set_aside(directory, reason);
        }
    }
    files.manifest.iter().chain(&files.files).try_for_each(|path| set_aside(path, reason))
}

/// Gives a file or a directory a name that no server loads, if it exists.
pub(super) fn set_aside(path: &Path, reason: &str) -> Result<()> {
    if !path.exists() {
        return Ok(());
    }
    let with_suffix = |time_s: u64| {
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".superseded-{time_s}"));
        PathBuf::from(name)
    };
    let mut candidates = (SystemClock.wall_ms() / 1000..).map(with_suffix);
    let new_path = candidates.find(|candidate| !candidate.exists()).expect("the range is endless");
    let renamed = fs::rename(path, &new_path).and_then(|()| sync_directory(path.parent().unwrap_or(path)));
    renamed.with_context(|| {
        format!("cannot rename {}, which must not be loaded again: {reason}", path.display())
    })?;
    tracing::warn!("renamed {} to {}: {reason}", path.display(), new_path.display());
    Ok(())
}
