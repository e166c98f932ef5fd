//! Finds the append-only files of a Redis or Valkey, and converts them to one RDB file.
//!
//! As in Redis, only the last file may end in the middle of a command or of a transaction. That end is dropped. Any other damage
//! is an error, because the writes after it would be lost.

use crate::{OnProgress, Progress, keyspace::Keyspace, output::Output};
use anyhow::{Context, Result, anyhow, bail, ensure};
use predis_psync::{Interpreter, Step, printable};
use predis_rdb::{
    Error, Reader,
    aof::{Commands, MANIFEST_SUFFIX, has_commands, has_rdb_signature, parse_manifest},
};
use predis_shard::{ExpiredKeys, RdbContents, RdbConverter};
use std::{
    fs::{self, File},
    io::{BufRead, BufReader, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
};

/// The size of one read, which is also how often progress is reported.
const READ_BYTES: usize = 1 << 20;

/// The largest manifest. It has one line for each file.
const MAX_MANIFEST_BYTES: u64 = 1 << 20;

/// The files of one server's append-only log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendOnlyFiles {
    /// The manifest, which Redis has had since version 7.
    pub manifest: Option<PathBuf>,
    /// The files with data, in the order in which they are loaded.
    pub files: Vec<PathBuf>,
}

/// What a conversion has found.
#[derive(Debug, Default)]
pub struct Replayed {
    /// The number of keys in the result, including those that have expired.
    pub keys: u64,
    /// The number of commands that were executed.
    pub commands: u64,
    /// What was left out without making the files unusable, such as a torn end.
    pub notes: Vec<String>,
}

impl AppendOnlyFiles {
    /// Finds the files that a Redis would load with these values of `dir`, `appenddirname` and `appendfilename`.
    ///
    /// # Errors
    /// Fails if the manifest cannot be read, or is missing although there are files that it would list.
    pub fn of_server(dir: &Path, directory_name: &str, file_name: &str) -> Result<Option<AppendOnlyFiles>> {
        let directory = dir.join(directory_name);
        let manifest = directory.join(format!("{file_name}{MANIFEST_SUFFIX}"));
        let single = dir.join(file_name);
        let names = if directory.is_dir() { names_in(&directory)? } else { Vec::new() };
        if manifest.exists() {
            let mut found = AppendOnlyFiles::of_manifest(&manifest)?;
            // Redis 7 upgrades a single file by writing the manifest and then moving the file, and may have stopped in between.
            if found.files == [directory.join(file_name)] && !found.files[0].exists() {
                found.files = vec![single];
            }
            return Ok(Some(found));
        }
        if single.exists() {
            return Ok(Some(AppendOnlyFiles { manifest: None, files: vec![single] }));
        }
        let is_part = |name: &&String| {
            let suffix = name.strip_prefix(file_name).unwrap_or_default();
            [".base.rdb", ".base.aof", ".incr.aof"].iter().any(|end| suffix.ends_with(end))
        };
        match names.iter().find(is_part) {
            Some(name) => bail!("{} is missing, although {name} is beside it", manifest.display()),
            None => Ok(None),
        }
    }

    /// Recognizes a directory with one manifest, a manifest, or a file that begins with a command. Returns `None` for any other
    /// file. One that begins with RDB data has to be read to its end to tell whether commands follow.
    ///
    /// # Errors
    /// Fails if the path cannot be read, or is a directory without exactly one manifest.
    pub fn at(path: &Path) -> Result<Option<AppendOnlyFiles>> {
        if path.is_dir() {
            let mut manifests = names_in(path)?;
            manifests.retain(|name| name.ends_with(MANIFEST_SUFFIX) && !name.starts_with("temp-"));
            return match &manifests[..] {
                [name] => AppendOnlyFiles::of_manifest(&path.join(name)).map(Some),
                [] => bail!(
                    "{} has no manifest: name an RDB file, or a directory such as appendonlydir",
                    path.display()
                ),
                _ => bail!("{} has the manifests of several servers: name one of them", path.display()),
            };
        }
        let mut start = Vec::new();
        if path.is_file() {
            open(path)?.take(8).read_to_end(&mut start)?;
        }
        if start.starts_with(b"file ") || path.to_string_lossy().ends_with(MANIFEST_SUFFIX) {
            return AppendOnlyFiles::of_manifest(path).map(Some);
        }
        Ok(has_commands(&start).then(|| AppendOnlyFiles::single(path)))
    }

    /// Refers to one file without a manifest.
    pub fn single(path: &Path) -> AppendOnlyFiles {
        AppendOnlyFiles { manifest: None, files: vec![path.to_owned()] }
    }

    fn of_manifest(path: &Path) -> Result<AppendOnlyFiles> {
        let mut text = Vec::new();
        open(path)?.take(MAX_MANIFEST_BYTES + 1).read_to_end(&mut text)?;
        ensure!(text.len() as u64 <= MAX_MANIFEST_BYTES, "{} is too long for a manifest", path.display());
        let names = parse_manifest(&text).with_context(|| format!("{} is damaged", path.display()))?;
        let files = names.iter().map(|name| path.with_file_name(name)).collect();
        Ok(AppendOnlyFiles { manifest: Some(path.to_owned()), files })
    }

    /// Replays the files, and writes the result to `out`, which must be empty, readable and writable. All keys are in memory
    /// meanwhile. Relative expiry times count from `now_ms`.
    ///
    /// # Errors
    /// Fails if a file is missing or damaged, has data that Predis cannot store, or if `out` cannot be written.
    pub fn convert(&self, now_ms: u64, out: &File, on_progress: OnProgress<'_>) -> Result<Replayed> {
        let sizes = self.files.iter().map(|path| Ok(open(path)?.metadata()?.len()));
        let sizes = sizes.collect::<Result<Vec<u64>>>()?;
        let mut replay = Replay {
            keyspace: Keyspace::new(now_ms),
            contents: RdbContents::default(),
            commands: 0,
            file_start: 0,
            progress: Progress { position: 0, size: sizes.iter().sum() },
            on_progress,
        };
        for (index, (path, size_bytes)) in self.files.iter().zip(sizes).enumerate() {
            let damaged = || format!("{} cannot be loaded", path.display());
            let torn_bytes = size_bytes.saturating_sub(replay.file(path).with_context(damaged)?);
            if torn_bytes > 0 {
                let is_last = index + 1 == self.files.len();
                ensure!(is_last, "{}: it is truncated, and is not the last file", damaged());
                replay.contents.omit(&format!(
                    "the last {torn_bytes} bytes of {}, which are an incomplete command or transaction",
                    path.display()
                ));
            }
            replay.file_start += size_bytes;
        }
        let Replay { keyspace, contents, commands, progress, on_progress, .. } = replay;
        let keys = keyspace.key_count();
        let write = || {
            let mut output = Output::begin(
                out,
                contents.origin,
                now_ms,
                &contents.libraries.sources(),
                &contents.indexes,
            )?;
            output.add(keyspace, || on_progress(progress))?;
            output.finish()
        };
        write().context("cannot write the keys to an RDB file")?;
        Ok(Replayed { keys, commands, notes: contents.omissions })
    }
}

fn open(path: &Path) -> Result<File> {
    File::open(path).with_context(|| format!("cannot open {}", path.display()))
}

fn names_in(directory: &Path) -> Result<Vec<String>> {
    let list = || -> std::io::Result<Vec<String>> {
        fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    };
    list().with_context(|| format!("cannot list {}", directory.display()))
}

struct Replay<'a> {
    keyspace: Keyspace,
    contents: RdbContents,
    commands: u64,
    /// The total size of the earlier files.
    file_start: u64,
    progress: Progress,
    on_progress: OnProgress<'a>,
}

impl Replay<'_> {
    /// Applies a file, and returns the offset at which its last complete command or transaction ends.
    fn file(&mut self, path: &Path) -> Result<u64> {
        let mut source = BufReader::with_capacity(READ_BYTES, open(path)?);
        let mut end = if has_rdb_signature(source.fill_buf()?) { self.preamble(&mut source)? } else { 0 };
        let mut commands = Commands::new(&mut source, end);
        let mut interpreter = Interpreter::default();
        let mut steps = Vec::new();
        let error = loop {
            let args = match commands.next() {
                Some(Ok(args)) => args,
                None if !interpreter.is_in_transaction() => return Ok(commands.position()),
                None | Some(Err(Error::Truncated)) => return Ok(end),
                Some(Err(error)) => break error,
            };
            let at_byte = |reason| anyhow!("before byte {}: {reason}", commands.position());
            interpreter.push(args, &mut steps).map_err(at_byte)?;
            steps.drain(..).try_for_each(|step| self.execute(step)).map_err(at_byte)?;
            if !interpreter.is_in_transaction() {
                end = commands.position();
            }
            self.advance(end)?;
        };
        let position = commands.position();
        if is_torn_by_zeros(&mut source, position)? {
            return Ok(end);
        }
        bail!("after byte {position}: {error}. `redis-check-aof --fix` cuts the file off there")
    }

    /// Loads the RDB data at the start of a file, and returns its size.
    fn preamble(&mut self, source: impl BufRead) -> Result<u64> {
        let mut records = Reader::open(source)?.in_pieces(RdbContents::PIECE_SIZE);
        self.contents.origin = records.dialect();
        let mut converter = RdbConverter::default();
        while let Some(record) = records.next() {
            let record = record.with_context(|| format!("at byte {}", records.position()))?;
            let loaded = self.contents.add(record, ExpiredKeys::Keep, &mut converter);
            if let Some(loaded) = loaded.map_err(anyhow::Error::msg)? {
                self.keyspace.load(loaded);
            }
            self.advance(records.position())?;
        }
        Ok(records.position())
    }

    fn execute(&mut self, step: Step) -> Result<(), String> {
        self.commands += 1;
        match step {
            Step::Keys(database, args) => self.keyspace.replay(database, &args).map_err(|error| {
                format!(
                    "the command {} fails in Predis: {}",
                    printable(&args[0]),
                    printable(error.as_bytes())
                )
            }),
            Step::Function(args) => self.contents.libraries.apply(&args),
            Step::Index(change) => {
                self.contents.change_indexes(change);
                Ok(())
            }
            Step::Publish { .. } => Ok(()),
        }
    }

    fn advance(&mut self, file_position: u64) -> Result<()> {
        let position = self.file_start + file_position;
        if position >= self.progress.position + READ_BYTES as u64 {
            self.progress.position = position;
            (self.on_progress)(self.progress)?;
        }
        Ok(())
    }
}

/// Returns true if the file has only the start of one command after `position`, and then zeros up to its end. A power loss leaves
/// that when the file's size reaches the disk before its data.
fn is_torn_by_zeros(source: &mut BufReader<File>, position: u64) -> Result<bool> {
    source.seek(SeekFrom::Start(position))?;
    let mut written_bytes = 0;
    let mut read_bytes = 0;
    while let bytes @ [_, ..] = source.fill_buf()? {
        if let Some(last) = bytes.iter().rposition(|byte| *byte != 0) {
            written_bytes = read_bytes + last as u64 + 1;
        }
        let size_bytes = bytes.len();
        read_bytes += size_bytes as u64;
        source.consume(size_bytes);
    }
    source.seek(SeekFrom::Start(position))?;
    let first = Commands::new(source.take(written_bytes), position).next();
    Ok(written_bytes < read_bytes && matches!(first, None | Some(Err(Error::Truncated))))
}

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;
