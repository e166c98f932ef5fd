//! Copies the store's contents between memory and the database.
//!
//! Nothing counts as stored before a flush has succeeded, and every write can be repeated. So recovering from a fault is
//! only a matter of trying again. No lock is held while the database is used.

use super::{
    Contents,
    database::Database,
    error::Fault,
    format::{self, Numbered},
    history::{
        Block, Catalog, CatalogChange, ColumnKey, Columns, Resolution, Tier, TierChange, Timeline, column,
    },
    queue::{QueueChange, StoredQueue},
};
use predis_types::lock;
use std::{collections::BTreeSet, sync::Arc};

/// Adds what the database holds to the contents. If it fails, the contents are unchanged.
pub(super) fn load(database: &Database, contents: &Contents) -> Result<(), Fault> {
    let timeline = load_timeline(database)?;
    let records = database
        .scan(format::RECORD_PREFIX, |key, json| Some((format::decode_record_key(key)?, Arc::from(json))))?;
    let mut queues = database.scan(format::QUEUE_HEAD_PREFIX, |key, head| {
        let name = format::name_after(format::QUEUE_HEAD_PREFIX, key)?.to_owned();
        Some((name, StoredQueue { head: u64::from_be_bytes(head.try_into().ok()?), chunks: Vec::new() }))
    })?;
    for (name, queue) in &mut queues {
        queue.chunks = scan_numbered(database, &Numbered::chunks(name), format::decode_chunk)?;
    }

    lock(&contents.timeline).prepend(timeline);
    for (key, json) in records {
        lock(&contents.tables).restore(key, json);
    }
    for (name, queue) in queues {
        lock(&contents.queue(&name)).restore(queue);
    }
    Ok(())
}

fn scan_numbered<T>(
    database: &Database,
    keys: &Numbered,
    decode: fn(u64, &[u8]) -> Option<T>,
) -> Result<Vec<T>, Fault> {
    database.scan(keys.prefix(), |key, value| decode(keys.number(key)?, value))
}

fn load_timeline(database: &Database) -> Result<Timeline, Fault> {
    let entries = database.scan(format::SERIES_PREFIX, |key, value| {
        Some((format::name_after(format::SERIES_PREFIX, key)?.parse().ok()?, format::decode_series(value)?))
    })?;
    let next_number = database.get(format::NEXT_SERIES_KEY)?.and_then(|bytes| bytes.try_into().ok());
    let mut timeline = Timeline::default();
    timeline.catalog =
        Catalog::restore(entries.into_iter().collect(), next_number.map_or(0, u32::from_be_bytes));
    for resolution in Resolution::ALL {
        let blocks = scan_numbered(database, &Numbered::blocks(resolution), format::decode_block)?;
        let rows = scan_numbered(database, &Numbered::rows(resolution), format::decode_row)?;
        timeline.restore_tier(resolution, Tier::restore(resolution, blocks, rows));
    }
    Ok(timeline)
}

/// Reads the columns that exist. One may have expired since the query was planned.
pub(super) fn read_columns(database: &Database, keys: BTreeSet<ColumnKey>) -> Result<Columns, Fault> {
    let mut columns = Columns::new();
    for key in keys {
        let bytes = database.get(&format::column_key(key))?;
        if let Some(column) = bytes.and_then(|bytes| format::decode_column(key.series, &bytes)) {
            columns.insert(key, column);
        }
    }
    Ok(columns)
}

/// Moves the oldest rows of a tier from memory into a block. Returns false if no block is due.
pub(super) fn write_block(
    database: &mut Database,
    contents: &Contents,
    resolution: Resolution,
) -> Result<bool, Fault> {
    let (rows, catalog) = {
        let timeline = lock(&contents.timeline);
        let Some(rows) = timeline.tier(resolution).next_block_rows() else { return Ok(false) };
        (rows, timeline.catalog.change())
    };
    write_catalog(database, &catalog)?;
    let block = Block::of(&rows);
    // The block's own key comes last, so an interrupted attempt leaves only columns.
    database.remove_range(Numbered::columns(resolution).range(block.start..block.end))?;
    for &series in &block.series {
        let key = format::column_key(ColumnKey { resolution, block_start: block.start, series });
        database.put(&key, &format::encode_column(&column(&rows, series)))?;
    }
    database.put(&Numbered::blocks(resolution).key(block.start), &format::encode_block(&block))?;
    database.flush()?;

    let mut timeline = lock(&contents.timeline);
    timeline.catalog.mark_stored(&catalog);
    timeline.tier_mut(resolution).add_block(block);
    Ok(true)
}

/// Writes all other changes, and deletes what has expired.
pub(super) fn write_changes(database: &mut Database, contents: &Contents) -> Result<(), Fault> {
    let (catalog, tiers) = {
        let timeline = lock(&contents.timeline);
        (timeline.catalog.change(), Resolution::ALL.map(|resolution| timeline.tier(resolution).change()))
    };
    let records = lock(&contents.tables).changes();
    let queues = lock(&contents.queues).clone();
    let queues: Vec<_> =
        queues.iter().filter_map(|(name, items)| Some((name, items, lock(items).change()?))).collect();

    for record in &records {
        match &record.json {
            Some(json) => database.put(&format::record_key(&record.key), json)?,
            None => database.remove(&format::record_key(&record.key))?,
        }
    }
    for (name, _, change) in &queues {
        write_queue(database, name, change)?;
    }
    write_catalog(database, &catalog)?;
    // Finer tiers come first: after a crash, a missing average is computed again from them.
    for (resolution, change) in Resolution::ALL.into_iter().zip(&tiers) {
        write_tier(database, resolution, change)?;
    }
    database.flush()?;

    for record in &records {
        lock(&contents.tables).mark_stored(record);
    }
    for (_, items, change) in &queues {
        lock(items).mark_stored(change);
    }
    let mut timeline = lock(&contents.timeline);
    timeline.catalog.mark_stored(&catalog);
    for (resolution, change) in Resolution::ALL.into_iter().zip(&tiers) {
        timeline.tier_mut(resolution).mark_stored(change);
    }
    Ok(())
}

fn write_catalog(database: &mut Database, change: &CatalogChange) -> Result<(), Fault> {
    if !change.entries.is_empty() {
        database.put(format::NEXT_SERIES_KEY, &change.next_number.to_be_bytes())?;
    }
    change.entries.iter().try_for_each(|(id, entry)| match entry {
        Some(entry) => database.put(&format::series_key(id), &format::encode_series(*entry)),
        None => database.remove(&format::series_key(id)),
    })
}

fn write_tier(database: &mut Database, resolution: Resolution, change: &TierChange) -> Result<(), Fault> {
    let rows = Numbered::rows(resolution);
    for row in &change.new_rows {
        database.put(&rows.key(row.sequence), &format::encode_row(row))?;
    }
    database.remove_range(rows.range(0..change.first_row))?;
    database.remove_range(Numbered::blocks(resolution).range(0..change.first_block))?;
    database.remove_range(Numbered::columns(resolution).range(0..change.first_block))
}

fn write_queue(database: &mut Database, name: &str, change: &QueueChange) -> Result<(), Fault> {
    let chunks = Numbered::chunks(name);
    database.put(&format::queue_head_key(name), &change.queue.head.to_be_bytes())?;
    database.remove_range(chunks.range(0..change.obsolete_end))?;
    change
        .queue
        .chunks
        .iter()
        .try_for_each(|chunk| database.put(&chunks.key(chunk.start), &format::encode_chunk(chunk)))
}
