//! Imports with SCAN and DUMP from a service that forbids replication.
//!
//! The first pass copies every key while the source is in use. After its writers have stopped, a second pass reads every key
//! again, writes those that have changed, and deletes those that are gone.

use crate::{
    Event, Key,
    dump::Dumps,
    preflight::check_quorum,
    primaries::{Primaries, total_keys},
    report::Count,
    sink::{FLIGHT_BYTES, FLIGHT_CALLS, MAX_PASSES, Sink, locate},
};
use anyhow::{Context, Result, bail};
use bytes::Bytes;
use futures_util::future::try_join_all;
use predis_psync::{Link, printable, strings};
use predis_rdb::Libraries;
use predis_resp::Reply;
use predis_types::Database;
use std::{cell::Cell, collections::HashMap, hash::BuildHasher, mem::take, time::Duration};

/// The number of keys that one SCAN examines. The source buffers the payloads of about as many.
const SCAN_COUNT: &str = "256";

/// How often the source is polled while the import waits, which keeps the connections from idling out.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A key that has been written to the cluster.
struct Written {
    /// The hash of its payload and expiry time, or `None` if the cluster may have lost the write.
    digest: Option<u64>,
    /// The last pass in which the source had it.
    pass: usize,
}

struct Scan<'a> {
    sink: &'a Sink,
    written: HashMap<Key, Written>,
    /// The source's function libraries as of the last pass.
    libraries: Libraries,
    pass: usize,
    /// The number of keys that this pass has read, and that the source had when it began.
    read_keys: u64,
    total_keys: u64,
}

/// Copies all keys, waits until `stopping` is set, copies the differences, and returns the key counts by database. `reason` says
/// why the source cannot be followed.
pub(crate) async fn import_by_scan(
    mut primaries: Primaries,
    reason: &str,
    sink: &Sink,
    stopping: &Cell<bool>,
) -> Result<Vec<Count>> {
    sink.note(format!("copying with SCAN, because the source cannot be followed: {reason}"));
    check_quorum(sink.client().await?).await?;
    ensure_readable(&mut primaries.all[0].link).await?;
    sink.clear_if_replacing().await?;
    let mut scan = Scan {
        sink,
        written: HashMap::new(),
        libraries: Libraries::default(),
        pass: 0,
        read_keys: 0,
        total_keys: 0,
    };
    scan.run_pass(&mut primaries).await?;
    let keys = sink.report.borrow().keys;
    sink.emit(Event::Scanned { addr: &primaries.describe(), keys });
    let mut moments = primaries.moments().await?;
    while !stopping.get() {
        tokio::time::sleep(POLL_INTERVAL).await;
        moments = primaries.moments().await?;
    }
    while !scan.run_pass(&mut primaries).await? {
        if scan.pass == MAX_PASSES {
            bail!("partitions kept changing their primaries during {MAX_PASSES} attempts");
        }
    }
    primaries.ensure_unchanged().await?;
    let keys_before = total_keys(&moments);
    let keys_after = total_keys(&primaries.moments().await?);
    if keys_after.iter().any(|(database, count)| keys_before.get(database) < Some(count)) {
        sink.note("the source is still receiving writes: some of them are not in the cluster");
    }
    sink.count(&keys_after).await
}

/// Checks that the source allows the commands of a pass, before anything is written.
async fn ensure_readable(link: &mut Link) -> Result<()> {
    for command in [&["SCAN", "0", "COUNT", "1"][..], &["DUMP", "predis-import"]] {
        // A node of a Redis Cluster may redirect the key.
        if let Reply::Error(line) = link.ask(command).await?
            && !line.starts_with("MOVED")
        {
            bail!("the source allows neither PSYNC nor {}: {}", command[0], printable(line.as_bytes()));
        }
    }
    Ok(())
}

impl Scan<'_> {
    /// Makes the cluster equal to the source. Returns false if a failover may have lost some of the writes.
    async fn run_pass(&mut self, primaries: &mut Primaries) -> Result<bool> {
        let moments = primaries.moments().await?;
        self.pass += 1;
        self.read_keys = 0;
        self.total_keys = total_keys(&moments).values().sum();
        self.copy_libraries(&mut primaries.all[0].link).await?;
        if self.pass == 1 {
            self.note_indexes(&mut primaries.all[0].link).await?;
        }
        for (primary, moment) in primaries.all.iter_mut().zip(&moments) {
            if moment.has_further_databases {
                self.sink.skip(format!("the keys in databases {} and above", Database::COUNT));
            }
            for database in moment.keys.keys() {
                self.copy_database(&mut primary.link, *database).await?;
            }
        }
        let is_gone = |written: &Written| written.pass < self.pass;
        let gone: Vec<&Key> =
            self.written.iter().filter(|(_, written)| is_gone(written)).map(|(key, _)| key).collect();
        for keys in gone.chunks(FLIGHT_CALLS) {
            try_join_all(keys.iter().map(|key| self.sink.put((*key).clone(), None))).await?;
        }
        self.sink.emit(Event::PhaseEnded);

        let lost = self.sink.confirm().await?;
        let client = self.sink.client().await?;
        for ((_, key), written) in &mut self.written {
            if written.pass < self.pass || lost.contains(&locate(client, key).0) {
                written.digest = None;
            }
        }
        Ok(lost.is_empty())
    }

    /// Only a snapshot has the definitions of search indexes.
    async fn note_indexes(&self, link: &mut Link) -> Result<()> {
        let (Reply::Array(names) | Reply::Set(names)) = link.ask(&["FT._LIST"]).await? else { return Ok(()) };
        let names = names.into_iter().filter_map(|name| match name {
            Reply::Bulk(name) => Some(name.escape_ascii().to_string()),
            Reply::Simple(name) => Some(name.escape_debug().to_string()),
            _ => None,
        });
        if let names @ [_, ..] = &names.collect::<Vec<_>>()[..] {
            self.sink.note(format!(
                "create these search indexes yourself, because a scan does not import them: {}",
                names.join(", ")
            ));
        }
        Ok(())
    }

    async fn copy_libraries(&mut self, link: &mut Link) -> Result<()> {
        let mut libraries = Libraries::default();
        match link.ask(&["FUNCTION", "DUMP"]).await? {
            Reply::Bulk(payload) => {
                let restore = [Bytes::from("FUNCTION"), Bytes::from("RESTORE"), payload];
                libraries
                    .apply(&restore)
                    .map_err(anyhow::Error::msg)
                    .context("the source's function libraries")?;
            }
            _ => self
                .sink
                .note("function libraries are not imported, because the source rejected FUNCTION DUMP"),
        }
        for name in self.libraries.names().filter(|name| libraries.names().all(|kept| kept != *name)) {
            let delete = ["FUNCTION".into(), "DELETE".into(), Bytes::copy_from_slice(name)];
            self.sink.write(Database::FIRST, &delete, || "a FUNCTION command".to_owned()).await?;
        }
        if libraries != self.libraries {
            for code in libraries.sources() {
                self.sink.load(Bytes::copy_from_slice(code)).await?;
            }
        }
        self.libraries = libraries;
        Ok(())
    }

    async fn copy_database(&mut self, link: &mut Link, database: Database) -> Result<()> {
        if let Reply::Error(line) = link.ask(&["SELECT", &database.number().to_string()]).await? {
            bail!("the source rejected SELECT: {}", printable(line.as_bytes()));
        }
        let mut cursor = Bytes::from("0");
        loop {
            let page = match link.ask(&[b"SCAN", &cursor[..], b"COUNT", SCAN_COUNT.as_bytes()]).await? {
                Reply::Array(page) => <[Reply; 2]>::try_from(page).ok(),
                Reply::Error(line) => bail!("the source rejected SCAN: {}", printable(line.as_bytes())),
                _ => None,
            };
            let Some([Reply::Bulk(next), names]) = page else {
                bail!("the source's reply to SCAN is invalid")
            };
            if let Some(names) = strings(names) {
                let mut keys: Vec<Key> = names.iter().map(|name| (database, name.to_vec())).collect();
                // The pieces of one key must not be written twice at the same time.
                keys.sort();
                keys.dedup();
                self.copy_keys(link, keys).await?;
            }
            self.sink.emit(Event::Scanning { keys: self.read_keys, total: self.total_keys });
            if next == "0" {
                return Ok(());
            }
            cursor = next;
        }
    }

    /// Writes those of `keys` that differ from what was written before.
    async fn copy_keys(&mut self, link: &mut Link, keys: Vec<Key>) -> Result<()> {
        let sink = self.sink;
        let mut dumps = Dumps::request(link, &keys).await?;
        let mut writes = Vec::new();
        let mut size_bytes = 0;
        for key in keys {
            let Some(dump) = dumps.next(&key).await? else { continue };
            self.read_keys += 1;
            let digest = Some(self.written.hasher().hash_one(&dump));
            let earlier = self.written.insert(key.clone(), Written { digest, pass: self.pass });
            if earlier.as_ref().is_some_and(|earlier| earlier.digest == digest) {
                continue;
            }
            let pieces = dump.pieces(&key, sink).await?;
            match earlier {
                None => sink.report.borrow_mut().keys += u64::from(!pieces.is_empty()),
                Some(_) => sink.report.borrow_mut().copied_again += 1,
            }
            size_bytes += dump.payload.len();
            writes.push(sink.put_pieces(key, pieces));
            if size_bytes >= FLIGHT_BYTES {
                try_join_all(take(&mut writes)).await?;
                size_bytes = 0;
            }
        }
        try_join_all(writes).await.map(drop)
    }
}
