//! Imports the RDB file in `dir` at a node's first start. The file is only read.
//!
//! A marker file exists from before the node has an identity until the imported keys are in a snapshot, and in the append-only
//! log if that is on. Clients get LOADING during that time, so nothing else has been written, and a start that finds the marker
//! can safely begin again.

use super::settings::Settings;
use crate::server::{self, has_identity};
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use predis_cli_common::addresses::Addresses;
use predis_client::{Client, Config, Credentials, Parts, Reply, Tcp, Tls, exchange};
use predis_import::{Event, Sink, import_file};
use predis_node::{Status, system::ADMIN_TOKEN_FILE};
use predis_server::append_log;
use predis_types::SplitMix64;
use std::{
    cell::Cell,
    fs::{self, File},
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};
use tokio::sync::watch;

const MARKER_FILE: &str = "import-pending";

/// How often progress is logged.
const PROGRESS_PERIOD: Duration = Duration::from_secs(5);

/// The timeout for flushing or saving all keys. It only has to end a hang; a signal ends the wait earlier.
const KEYSPACE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// An import that has to finish before clients are served.
pub(super) struct Import {
    marker: PathBuf,
    /// Whether an earlier attempt may have left keys.
    is_retry: bool,
}

impl Import {
    /// Decides whether to import, and if so records that on disk. The data directory must be locked.
    pub(super) fn prepare(settings: &Settings) -> Result<Option<Import>> {
        let file = &settings.node.file;
        let marker = file.data_dir.join(MARKER_FILE);
        let rdb = settings.rdb_path();
        let has_rdb = rdb.try_exists().with_context(|| format!("cannot read {}", rdb.display()))?;
        if has_identity(&file.data_dir) {
            if marker.exists() {
                return Ok(Some(Import { marker, is_retry: true }));
            }
            if has_rdb {
                tracing::info!(file = %rdb.display(), "not reading the RDB file: it is imported only at the first start");
            }
            return Ok(None);
        }
        check_redis_aof(settings)?;
        if has_rdb && file.join.is_none() {
            File::create(&marker)
                .and_then(|_| sync_parent(&marker))
                .context("cannot write to the data directory")?;
            return Ok(Some(Import { marker, is_retry: false }));
        }
        if has_rdb {
            tracing::warn!(file = %rdb.display(), "not importing the RDB file: a node that joins gets the cluster's keys");
        }
        remove_marker(&marker)?;
        Ok(None)
    }

    /// Imports the file into a node that is ready, and saves the keys.
    pub(super) async fn run(self, status: &Status, addresses: &Addresses, settings: &Settings) -> Result<()> {
        let rdb = settings.rdb_path();
        self.import(&rdb, status, addresses, settings).await.map_err(|error| {
            anyhow::anyhow!(
                "cannot import {}: {error:#}. The next start tries again; to start empty, move the file away",
                rdb.display()
            )
        })
    }

    async fn import(
        &self,
        rdb: &Path,
        status: &Status,
        addresses: &Addresses,
        settings: &Settings,
    ) -> Result<()> {
        let file = &settings.node.file;
        let tls = server::tls(file).map(|tls| Tls::read(&tls.authority, Some((&tls.certificate, &tls.key))));
        let tls = tls.transpose()?;
        // The admin API has the topology, but does not accept the token that the cluster port requires.
        let mut config = Config::new([addresses.grpc.as_str()]);
        config.tls.clone_from(&tls);
        config.settings.silence_limit = Sink::SILENCE_LIMIT;
        let admin_token = file.data_dir.join(ADMIN_TOKEN_FILE);
        if admin_token.exists() {
            config.credentials = Credentials::File { user: None, path: admin_token };
        }
        let client_settings = config.settings.clone();
        let (_view, view) = watch::channel(Client::connect(config).await?.view());
        let client = Client::with_parts(Parts {
            view,
            connector: Arc::new(Tcp),
            tls: tls.clone(),
            credentials: Credentials::Token {
                user: Some("default".to_owned()),
                token: settings.internal_token.clone(),
            },
            settings: client_settings,
            // Only the pauses between retries are random, and this is the only client.
            rng: Box::new(SplitMix64::new(0)),
        });
        if self.is_retry {
            tracing::warn!("the previous import did not finish: discarding its keys");
            call(&client, &["FLUSHALL"]).await?;
            call(&client, &["FUNCTION", "FLUSH"]).await?;
        }
        match File::open(rdb) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            opened => copy(&opened?, rdb, client).await?,
        }
        let request = format!("AUTH default {}\r\nSAVE\r\nQUIT\r\n", settings.internal_token.expose());
        let replies =
            exchange(&addresses.cluster, tls.as_ref(), request.as_bytes(), KEYSPACE_TIMEOUT).await?;
        ensure!(
            replies == "+OK\r\n".repeat(3),
            "cannot save the keys: {}",
            replies.replace("+OK\r\n", "").trim()
        );
        // After a crash the node recovers from the log, so the snapshot alone is not enough.
        let running = status.running().context("the node has stopped serving")?;
        if let Err(reason) = append_log::sync_all(&running.serving).await {
            bail!("cannot write the keys to the append-only log: {reason}");
        }
        remove_marker(&self.marker)
    }
}

/// Handles an append-only file that Redis has left, which Predis cannot read.
///
/// With `appendonly yes`, Redis would start from that file, so the start fails unless the RDB file was saved after it. In any
/// other case there is a warning, because modification times do not prove that the RDB file has every write.
fn check_redis_aof(settings: &Settings) -> Result<()> {
    let rdb = settings.rdb_path();
    for aof in settings.redis_aof_paths().iter().filter(|path| path.exists()) {
        if settings.is_append_only() && settings.node.file.join.is_none() {
            let written_at =
                |path: &Path| last_written(path).with_context(|| format!("cannot read {}", path.display()));
            ensure!(
                written_at(aof)? <= written_at(&rdb)?,
                "Predis cannot read Redis's append-only file {aof}, and {rdb} is missing or older. To keep the data, \
                 start Redis on this directory and run SHUTDOWN SAVE; Predis then imports the RDB file. To start \
                 without those writes, move {aof} away",
                aof = aof.display(),
                rdb = rdb.display()
            );
        }
        tracing::warn!(
            file = %aof.display(),
            "not importing the append-only file: only the writes that Redis saved in its RDB file are kept"
        );
    }
    Ok(())
}

/// Returns when a file, or the newest file in a directory, was last modified. Returns `None` if there is no file.
fn last_written(path: &Path) -> std::io::Result<Option<SystemTime>> {
    if !path.try_exists()? {
        return Ok(None);
    }
    if !path.is_dir() {
        return fs::metadata(path)?.modified().map(Some);
    }
    let mut newest = None;
    for entry in fs::read_dir(path)? {
        newest = Option::max(newest, Some(fs::metadata(entry?.path())?.modified()?));
    }
    Ok(newest)
}

async fn copy(file: &File, path: &Path, client: Client) -> Result<()> {
    tracing::info!(file = %path.display(), "importing the RDB file; clients get LOADING meanwhile");
    let began = Instant::now();
    let logged_at = Cell::new(began);
    let sink = Sink::with_client(client, move |event| match event {
        Event::Copying { position, size, keys } if logged_at.get().elapsed() >= PROGRESS_PERIOD => {
            logged_at.set(Instant::now());
            tracing::info!(keys, percent = position * 100 / size.max(1), "importing");
        }
        Event::Skipped(message) => tracing::error!("cannot import {message}"),
        Event::Note(message) => tracing::warn!("{message}"),
        _ => {}
    })
    .allow_partial(true);
    let counts = import_file(file, "invalid RDB file", &sink).await?;
    let report = sink.report();
    if let Some(first) = report.skipped.named.first() {
        bail!("{first}");
    }
    for count in counts.iter().filter(|count| !count.agrees()) {
        tracing::warn!("keys were evicted to stay within maxmemory: {count}");
    }
    tracing::info!(
        keys = report.keys,
        expired = report.expired,
        libraries = report.libraries,
        elapsed_ms = began.elapsed().as_millis() as u64,
        "imported the RDB file"
    );
    Ok(())
}

async fn call(client: &Client, words: &[&'static str]) -> Result<()> {
    let args: Vec<Bytes> = words.iter().copied().map(Bytes::from).collect();
    match client.call_raw(&args, KEYSPACE_TIMEOUT).await? {
        Reply::Error(error) => bail!("{} failed: {error}", words.join(" ")),
        _ => Ok(()),
    }
}

/// Removes the marker durably. If it came back after a power loss, the next start would discard the clients' writes.
fn remove_marker(marker: &Path) -> Result<()> {
    match fs::remove_file(marker) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed
            .and_then(|()| sync_parent(marker))
            .with_context(|| format!("cannot remove {}", marker.display())),
    }
}

fn sync_parent(path: &Path) -> std::io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}
