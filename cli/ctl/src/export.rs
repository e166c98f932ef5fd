//! `predis ctl export`: writes one tenant to an RDB file.
//!
//! A running cluster is first backed up to a temporary directory beside the file, so both sources take the same path.

use crate::{
    answer::Answer,
    backup::{Members, back_up, check, incomplete, open},
    conversion,
    session::Session,
    time::now_ms,
};
use anyhow::{Context, anyhow};
use clap::{Args, ValueEnum};
use indicatif::HumanBytes;
use predis_cli_common::{failure::Failure, output, runtime, stop::Signals};
use predis_convert::{Exported, export_tenant};
use predis_rdb::Dialect;
use predis_storage::Directory;
use serde_json::json;
use std::{
    fs::File,
    path::{Path, PathBuf},
};
use tempfile::{Builder, NamedTempFile};

/// The name prefix of the temporary file and directory.
const TEMPORARY_PREFIX: &str = "temp-export-";

/// Write one tenant's keys and functions to an RDB file that Redis or Valkey loads.
///
/// The cluster keeps serving. The file's directory needs free space for a backup of the cluster and for the file.
#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// The file to write. It appears only when it is complete.
    file: PathBuf,
    /// The tenant's name.
    #[arg(long, default_value = "default")]
    tenant: String,
    /// Read this backup, or this schedule's newest one, instead of a running cluster.
    #[arg(long, value_name = "DIR|URL")]
    backup: Option<PathBuf>,
    /// The server that is to load the file. It matters only for hashes with expiring fields.
    #[arg(long, value_enum, default_value_t = Reader::Redis)]
    dialect: Reader,
    /// Replace the file if it exists.
    #[arg(long)]
    force: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Reader {
    Redis,
    Valkey,
}

/// Exports a backup. Returns `None` if the source is a cluster instead.
pub(crate) fn from_backup(args: &ExportArgs, as_json: bool) -> Result<Option<Answer>, Failure> {
    let Some(directory) = &args.backup else { return Ok(None) };
    runtime::block_on(async {
        let mut signals = Signals::install().map_err(Failure::failed)?;
        write(directory, create(args)?, args, as_json, &mut signals).await.map(Some)
    })?
}

/// Exports a running cluster.
pub(crate) async fn from_cluster(session: &Session, args: &ExportArgs) -> Result<Answer, Failure> {
    let members = Members::find(session).await?;
    let status = members.status();
    if status.tenants.iter().all(|tenant| tenant.name != args.tenant) {
        return Err(unknown_tenant(args, status.tenants.iter().map(|tenant| &tenant.name)));
    }
    let mut signals = Signals::install().map_err(Failure::failed)?;
    let out = create(args)?;
    let scratch = Builder::new().prefix(TEMPORARY_PREFIX).tempdir_in(directory_of(&args.file));
    let scratch = scratch.context("cannot create a temporary directory").map_err(Failure::failed)?;
    let directory = scratch.path().join("backup");
    if !session.json {
        output::say("reading the cluster's partitions");
    }
    back_up(session, &Directory::from(&directory), members, &mut signals).await?;
    write(&directory, out, args, session.json, &mut signals).await
}

fn directory_of(file: &Path) -> &Path {
    file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Creates the temporary file, so that a wrong path fails before the long work.
fn create(args: &ExportArgs) -> Result<NamedTempFile, Failure> {
    let name = args.file.display();
    match args.file.metadata() {
        Ok(found) if !found.is_file() => return Err(Failure::usage(anyhow!("{name} is not a regular file"))),
        Ok(_) if !args.force => {
            return Err(Failure::usage(anyhow!("{name} exists: pass --force to replace it")));
        }
        _ => {}
    }
    let directory = directory_of(&args.file);
    let out = Builder::new().prefix(TEMPORARY_PREFIX).tempfile_in(directory);
    out.map_err(|error| {
        Failure::failed(anyhow!("cannot create a file in {}: {}", directory.display(), error.kind()))
    })
}

fn unknown_tenant<'a>(args: &ExportArgs, known: impl Iterator<Item = &'a String>) -> Failure {
    let known: Vec<&str> = known.map(String::as_str).collect();
    Failure::usage(anyhow!("there is no tenant {:?}; the tenants are: {}", args.tenant, known.join(", ")))
}

/// Verifies a backup and converts it. For an incomplete backup, the summary is printed before the error.
async fn write(
    directory: &Path,
    out: NamedTempFile,
    args: &ExportArgs,
    as_json: bool,
    signals: &mut Signals,
) -> Result<Answer, Failure> {
    let backup = open(directory)?;
    let tenants = &backup.index().tenants;
    let tenant = tenants.iter().find(|tenant| tenant.name == args.tenant).cloned();
    let tenant = tenant.ok_or_else(|| unknown_tenant(args, tenants.iter().map(|tenant| &tenant.name)))?;
    let libraries = tenant.libraries.len();
    let lack = incomplete(backup.index());
    let dialect = match args.dialect {
        Reader::Redis => Dialect::Redis,
        Reader::Valkey => Dialect::Valkey,
    };
    let name = args.file.display().to_string();
    let unwritten = |error: anyhow::Error| Failure::failed(anyhow!("cannot write {name}: {error:#}"));
    let file = out.reopen().map_err(|error| unwritten(error.into()))?;
    let conversion = conversion::run("writing", as_json, move |on_progress| {
        let files = check(&backup).map_err(|failure| anyhow!("{failure}"))?;
        export_tenant(&backup, &files, &tenant, dialect, now_ms(), &file, on_progress)
    });
    let Exported { keys, expired, size_bytes } = tokio::select! {
        exported = conversion => exported.map_err(unwritten)?,
        signal = signals.next() => return Err(Failure::failed(anyhow!("{signal}: nothing was written"))),
    };
    out.persist(&args.file).map_err(|error| unwritten(error.error.into()))?;
    let synced = File::open(directory_of(&args.file)).and_then(|directory| directory.sync_all());
    synced.map_err(|error| unwritten(error.into()))?;

    let text = format!(
        "exported {keys} keys and {libraries} libraries of tenant {} to {name} ({}); {expired} keys had expired",
        args.tenant,
        HumanBytes(size_bytes)
    );
    let json = json!({
        "file": name, "tenant": args.tenant, "keys": keys, "libraries": libraries, "expired": expired,
        "size_bytes": size_bytes, "is_complete": lack.is_none(),
    });
    let answer = Answer::new(text, json);
    let Some(lack) = lack else { return Ok(answer) };
    crate::show(&answer, as_json)?;
    Err(Failure::failed(anyhow!("the file lacks keys, because {lack}")))
}
