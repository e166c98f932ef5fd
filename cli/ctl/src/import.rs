//! `predis ctl import`: the arguments, signal handling and output of an import. `predis_import` does the work.

use crate::{
    answer::Answer, backup::Members, bar::Steps, conversion, import_login::Login, session::Session,
    time::now_ms,
};
use anyhow::{Context, anyhow, bail};
use clap::Args;
use predis_cli_common::{failure::Failure, output, stop::Signals};
use predis_convert::AppendOnlyFiles;
use predis_import::{
    Count, Event, HasCommands, Report, Sink, Source, SourceOptions, import_file, import_live,
};
use serde_json::json;
use std::{
    cell::{Cell, RefCell},
    fs::File,
    path::{Path, PathBuf},
};

/// The progress display for phases of known size, and for the others.
const BAR: &str = "{bar:30} {percent}%, {msg}";
const MESSAGE: &str = "{msg}";

/// Import keys and functions from a running Redis, Valkey or standalone Predis, or from their files.
///
/// The keys go into the tenant of your token. Exits with 1 if data was skipped or keys are missing.
#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    #[arg(
        help = "An RDB file, an append-only file or its directory, or redis[s]://[USER@]HOST[:PORT] to follow a server \
                  until SIGINT or SIGTERM"
    )]
    source: String,
    /// Read the source server's password from this file.
    #[arg(long, value_name = "FILE")]
    source_password_file: Option<PathBuf>,
    /// Verify a rediss:// source with this CA instead of the system's.
    #[arg(long, value_name = "FILE")]
    source_tls_ca: Option<PathBuf>,
    /// Present this client certificate to a rediss:// source.
    #[arg(long, value_name = "FILE", requires = "source_tls_key")]
    source_tls_certificate: Option<PathBuf>,
    /// The private key of that certificate.
    #[arg(long, value_name = "FILE", requires = "source_tls_certificate")]
    source_tls_key: Option<PathBuf>,
    /// Import only the named node of a Redis Cluster instead of all its primaries.
    #[arg(long)]
    single_node: bool,
    /// Delete all keys and functions of the tenant first, once the source has been verified.
    #[arg(long)]
    replace: bool,
    /// Accept that keys are missing afterwards, because the cluster had to evict them.
    #[arg(long)]
    allow_partial: bool,
}

/// Runs an import. If the cluster differs from the source at the end, the summary is printed before the error.
pub(crate) async fn run(session: &Session, args: &ImportArgs) -> Result<Answer, Failure> {
    let options = SourceOptions {
        password_file: args.source_password_file.as_deref(),
        tls_ca: args.source_tls_ca.as_deref(),
        tls_identity: args.source_tls_certificate.as_deref().zip(args.source_tls_key.as_deref()),
        is_single_node: args.single_node,
    };
    let source = Source::parse(&args.source, options).map_err(Failure::usage)?;
    let progress = Progress { quiet: session.json, phase: RefCell::default() };
    let login = Login::open(session).await?;
    let sink = Sink::new(login.config.clone(), session.target.address_map.clone(), move |event| {
        progress.show(event)
    })
    .allow_partial(args.allow_partial)
    .replace(args.replace);
    let counts = match source {
        Some(source) => from_server(session, &source, &sink).await,
        None => from_file(Path::new(&args.source), &sink, session.json).await,
    };
    login.close(session).await;
    let counts = counts.map_err(|error| {
        let state = if sink.has_written() { "the import is incomplete" } else { "nothing was imported" };
        Failure::failed(anyhow!("{error:#}; {state}"))
    })?;
    let report = sink.report();
    let differences = report.differences(&counts, args.allow_partial);
    let answer = summary(&report, &counts, report.differences(&counts, false).is_empty());
    if differences.is_empty() {
        return Ok(answer);
    }
    crate::show(&answer, session.json)?;
    Err(Failure::failed(anyhow!("the cluster differs from the source: {}", differences.join("; "))))
}

/// Imports a file. A signal aborts the import.
async fn from_file(path: &Path, sink: &Sink, quiet: bool) -> anyhow::Result<Vec<Count>> {
    let mut signals = Signals::install()?;
    let name = path.display().to_string();
    let import = async {
        let append_only = match AppendOnlyFiles::at(path)? {
            Some(files) => files,
            None => {
                let file = File::open(path).with_context(|| format!("cannot open {name}"))?;
                match import_file(&file, &name, sink).await {
                    Err(error) if error.is::<HasCommands>() => AppendOnlyFiles::single(path),
                    result => return result,
                }
            }
        };
        sink.end_phase();
        import_file(&convert(append_only, sink, quiet).await?, &name, sink).await
    };
    tokio::select! {
        counts = Box::pin(import) => counts,
        signal = signals.next() => Err(anyhow!("{signal}")),
    }
}

/// Converts append-only files to a temporary RDB file.
async fn convert(files: AppendOnlyFiles, sink: &Sink, quiet: bool) -> anyhow::Result<File> {
    let no_space = || format!("cannot create a file in {} (TMPDIR)", std::env::temp_dir().display());
    let out = tempfile::tempfile().with_context(no_space)?;
    let (replayed, out) = conversion::run("replaying", quiet, move |on_progress| {
        Ok((files.convert(now_ms(), &out, on_progress)?, out))
    })
    .await?;
    replayed.notes.iter().for_each(|what| sink.note(format!("not imported: {what}")));
    Ok(out)
}

/// Imports from a server. The first signal finishes the import, and a second one aborts it.
async fn from_server(session: &Session, source: &Source, sink: &Sink) -> anyhow::Result<Vec<Count>> {
    // Only an operator's token may read the cluster's status.
    let members = Members::find(session).await.ok();
    let losses_before = members.as_ref().map(|members| members.status().partitions_lost);
    let mut signals = Signals::install()?;
    let stopping = Cell::new(false);
    let second_signal = async {
        let signal = signals.next().await;
        output::say(format!("{signal}: catching up with the source; send another signal to abort"));
        stopping.set(true);
        signals.next().await
    };
    let counts = tokio::select! {
        counts = Box::pin(import_live(source, sink, &stopping)) => counts?,
        signal = second_signal => bail!("{signal}"),
    };
    // The counts can agree although replayed commands have recreated lost collections only in part.
    match members {
        Some(members) => {
            let status = members.now().await.map_err(|failure| anyhow!("{failure}"))?;
            if Some(status.partitions_lost) > losses_before {
                bail!("a partition lost its data meanwhile: start the import again with --replace");
            }
        }
        None => sink.note_failovers().await,
    }
    Ok(counts)
}

/// Prints an import's events to standard error.
struct Progress {
    quiet: bool,
    /// The display of the current phase, created by the phase's first event.
    phase: RefCell<Option<Steps>>,
}

impl Progress {
    fn show(&self, event: Event<'_>) {
        match event {
            Event::Downloading { bytes } => {
                self.update(MESSAGE, 0, 0, format!("received {} MiB", bytes >> 20))
            }
            Event::Verifying { position, size } => {
                self.update(
                    BAR,
                    position,
                    size,
                    format!("verifying, {} of {} MiB", position >> 20, size >> 20),
                );
            }
            Event::Copying { position, size, keys } => {
                self.update(BAR, position, size, format!("copying, {keys} keys"))
            }
            Event::Following { addr, keys } => {
                output::say(format!(
                    "copied {keys} keys, following {addr}: stop its writers, then press Ctrl-C"
                ));
            }
            Event::Replaying { commands, bytes_behind } => {
                self.update(
                    MESSAGE,
                    0,
                    0,
                    format!("replayed {commands} commands, {bytes_behind} bytes behind"),
                );
            }
            Event::Scanning { keys, total } => {
                self.update(BAR, keys, total, format!("scanning, {keys} of {total} keys"))
            }
            Event::Scanned { addr, keys } => output::say(format!(
                "copied {keys} keys from {addr}: stop its writers, then press Ctrl-C to copy what has changed"
            )),
            Event::PhaseEnded => {
                if let Some(steps) = self.phase.take() {
                    steps.end();
                }
            }
            Event::Skipped(message) => output::say(format!("skipped: {message}")),
            Event::Note(message) => output::say(format!("note: {message}")),
        }
    }

    fn update(&self, template: &str, position: u64, size: u64, message: String) {
        let mut phase = self.phase.borrow_mut();
        phase.get_or_insert_with(|| Steps::new(size, template, self.quiet)).show(position, message);
    }
}

fn summary(report: &Report, counts: &[Count], verified: bool) -> Answer {
    let Report { keys, expired, libraries, replayed, copied_again, missing, skipped, notes } = report;
    let mut lines =
        vec![format!("imported {keys} keys and {libraries} libraries; {expired} keys had expired")];
    if replayed + copied_again > 0 {
        lines.push(format!("replayed {replayed} commands, copied {copied_again} keys again"));
    }
    lines.extend(counts.iter().map(Count::to_string));
    lines.extend(
        (*missing > 0).then(|| format!("{missing} keys were evicted or deleted after they were written")),
    );
    lines.extend((notes.more > 0).then(|| format!("{} more notes were not shown", notes.more)));
    lines.extend(verified.then(|| "counts verified".to_owned()));
    let json = json!({
        "keys": keys,
        "expired": expired,
        "libraries": libraries,
        "replayed": replayed,
        "copied_again": copied_again,
        "missing": missing,
        "databases": counts,
        "skipped": skipped,
        "notes": notes,
        "verified": verified,
    });
    Answer::new(lines.join("\n"), json)
}
