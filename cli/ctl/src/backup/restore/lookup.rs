//! Looks the keys of a backup up in the cluster: before a restore to learn what it replaces, and afterwards to check it.

use super::{
    source::{Source, expiry_ms},
    tenants::{Layout, Place},
};
use crate::{
    backup::{
        CONCURRENCY, bar,
        members::{Members, retry},
    },
    time::now_ms,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use predis_cli_common::failure::Failure;
use predis_client::Bytes;
use predis_proto::admin::FindBackupRequest;
use std::{cell::RefCell, collections::BTreeMap};
use tonic::Code;

/// The maximum number of keys in one call.
const CALL_KEYS: usize = 1024;

/// The maximum total size of the keys of one file that are buffered.
const BUFFERED_BYTES: usize = 1 << 20;

/// How far a node's clock may be ahead of this one, in milliseconds.
pub(super) const CLOCK_SKEW_MS: u64 = 2_000;

/// A key, and when it expires.
type Wanted = (Bytes, Option<u64>);

/// What the cluster has of a backup's keys.
#[derive(Default)]
pub(super) struct Found {
    /// The memory that the existing ones take.
    pub(super) size_bytes: BTreeMap<Place, u64>,
    /// The number of those that neither exist nor have expired, by tenant.
    pub(super) missing: BTreeMap<u32, u64>,
}

struct Lookup<'a> {
    members: &'a Members<'a>,
    source: &'a Source,
    layout: &'a Layout,
    token: u64,
    /// `None` once a node has turned out not to support the lookup.
    found: RefCell<Option<Found>>,
}

/// Looks up all keys of the tenants in `layout`. Returns `None` if a node's release cannot do that.
pub(super) async fn find_keys(
    members: &Members<'_>,
    source: &Source,
    layout: &Layout,
    token: u64,
) -> Result<Option<Found>, Failure> {
    let lookup = Lookup { members, source, layout, token, found: RefCell::new(Some(Found::default())) };
    let bar = bar(source.files.len() as u64, "{prefix} {bar:30} {pos}/{len} files", "check");
    let files = stream::iter(0..source.files.len()).map(|file| lookup.file(file));
    let result = files.buffer_unordered(CONCURRENCY).inspect_ok(|()| bar.inc(1)).try_collect::<()>().await;
    bar.finish_and_clear();
    result.map(|()| lookup.found.take())
}

impl Lookup<'_> {
    async fn file(&self, file: usize) -> Result<(), Failure> {
        if self.found.borrow().is_none() {
            return Ok(());
        }
        let mut reader = self.source.read(file, usize::MAX);
        let mut batches: BTreeMap<Place, Vec<Wanted>> = BTreeMap::new();
        let mut buffered_bytes = 0;
        while let Some(key) = reader.next().await? {
            let Some(place) = self.layout.place_of(&key).filter(|_| key.fields_before == 0) else { continue };
            buffered_bytes += key.key.len() + size_of::<Wanted>();
            // The key shares its memory with its value, which must not be kept.
            batches.entry(place).or_default().push((Bytes::copy_from_slice(&key.key), expiry_ms(&key)));
            if buffered_bytes >= BUFFERED_BYTES {
                self.flush(std::mem::take(&mut batches)).await?;
                buffered_bytes = 0;
            }
        }
        self.flush(batches).await
    }

    async fn flush(&self, batches: BTreeMap<Place, Vec<Wanted>>) -> Result<(), Failure> {
        for (place, keys) in batches {
            for keys in keys.chunks(CALL_KEYS) {
                let sizes = self.ask(place, keys).await?;
                self.record(place, keys, sizes);
            }
        }
        Ok(())
    }

    async fn ask(
        &self,
        Place { partition, tenant }: Place,
        keys: &[Wanted],
    ) -> Result<Option<Vec<u64>>, Failure> {
        let keys = keys.iter().map(|(key, _)| key.clone()).collect();
        let request = FindBackupRequest { partition, token: self.token, tenant, keys };
        retry(self.members, async || {
            let (mut primary, asked) = self.members.primary(partition).await?;
            match primary.find(request.clone()).await {
                Ok(reply) => Ok(Some(reply.into_inner().size_bytes)),
                Err(status) if status.code() == Code::Unimplemented => Ok(None),
                Err(status) => Err(self.members.refused(&asked, &status)),
            }
        })
        .await
    }

    fn record(&self, place: Place, keys: &[Wanted], sizes: Option<Vec<u64>>) {
        let mut found = self.found.borrow_mut();
        let (Some(totals), Some(sizes)) = (found.as_mut(), sizes) else {
            *found = None;
            return;
        };
        let horizon_ms = now_ms() + CLOCK_SKEW_MS;
        let is_missing = |((_, expiry_ms), size): &(&Wanted, &u64)| {
            **size == 0 && expiry_ms.is_none_or(|at_ms| at_ms > horizon_ms)
        };
        *totals.missing.entry(place.tenant).or_default() +=
            keys.iter().zip(&sizes).filter(is_missing).count() as u64;
        *totals.size_bytes.entry(place).or_default() += sizes.iter().sum::<u64>();
    }
}
