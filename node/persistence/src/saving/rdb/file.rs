//! Turns an export into a complete RDB file, for this node's disk or for a Redis replica.

use crate::{NodeStorage, following};
use bytes::Bytes;
use predis_engine::{Export, ExportReader};
use predis_io::Pending;
use predis_rdb::Checksum;
use predis_shard::SnapshotError;
use predis_types::{ClusterId, NodeId, TenantId};
use std::collections::BTreeMap;

/// Returns the text by which a node's saved files name that node.
pub fn node_field_value(cluster: ClusterId, node: NodeId) -> String {
    format!("{cluster}/{node}/")
}

/// The field that marks the files of a server that follows a Redis.
pub(super) const FOLLOWING_FIELD: &str = "predis-following";

/// Other tasks run after the checksum has taken in this many bytes of one string, which may have hundreds of megabytes.
const CHECKSUM_STEP_BYTES: usize = 1 << 20;

/// The bytes of an RDB file, in order.
pub struct RdbFile {
    header: Option<Bytes>,
    export: Export,
    skips_keys: bool,
    /// `None` once the end of the file has been returned.
    checksum: Option<Checksum>,
}

impl RdbFile {
    /// Begins a file with the keys of `export` and the tenant's search indexes, and with the function libraries whose source code is given by name.
    pub fn new(
        serving: &NodeStorage,
        tenant: TenantId,
        export: Export,
        reader: ExportReader,
        libraries: &BTreeMap<String, String>,
    ) -> RdbFile {
        let mut header = export.header();
        header.aux("redis-ver", predis_script::REDIS_VERSION);
        header.aux("redis-bits", "64");
        header.origin(export.dialect, serving.clock.wall_ms() / 1000);
        // With this, two files differ in their first bytes even if they have the same keys.
        header.aux("predis-file", format!("{:016x}", serving.random()));
        if matches!(reader, ExportReader::Disk) {
            header.aux("predis-node", node_field_value(serving.cluster, serving.node()));
        }
        let state = serving.meta.published().state;
        if following::followed(&state).is_some() {
            header.aux(FOLLOWING_FIELD, "1");
        }
        header.indexes(state.indexes_of(tenant));
        libraries.values().for_each(|code| header.library(code.as_bytes()));
        RdbFile {
            header: Some(header.into_bytes().into()),
            export,
            skips_keys: false,
            checksum: Some(Checksum::default()),
        }
    }

    /// Leaves the keys out, so that the file has only the function libraries.
    pub fn skip_keys(&mut self) {
        self.skips_keys = true;
    }

    /// Returns the export that the keys come from.
    pub fn export(&self) -> &Export {
        &self.export
    }

    /// Returns the next bytes, or `None` after the last.
    ///
    /// # Errors
    /// See [`SnapshotError`].
    pub fn next_chunks(&mut self) -> Pending<'_, Result<Option<Vec<Bytes>>, SnapshotError>> {
        Box::pin(async move {
            let Some(mut checksum) = self.checksum.take() else { return Ok(None) };
            let chunks = match self.header.take() {
                Some(header) => Some(vec![header]),
                None if self.skips_keys => None,
                None => self.export.next().await?,
            };
            let Some(chunks) = chunks else { return Ok(Some(vec![checksum.into_trailer().to_vec().into()])) };
            for part in chunks.iter().flat_map(|chunk| chunk.chunks(CHECKSUM_STEP_BYTES)) {
                checksum.update(part);
                if part.len() == CHECKSUM_STEP_BYTES {
                    tokio::task::yield_now().await;
                }
            }
            self.checksum = Some(checksum);
            Ok(Some(chunks))
        })
    }
}
