//! The keys and values in the database. Numbers are big-endian, so keys sort by them.
//!
//! | key | value |
//! |---|---|
//! | `n` | the next series number |
//! | `s`, series name | its number, its last hour |
//! | `r`, resolution, sequence | a row: its span, its source's end, then series, weight and value of each cell |
//! | `b`, resolution, start | a block: its end, its row count, each row's span, then its series |
//! | `c`, resolution, start, series | a column: a bit for each row with a cell, then weight and value of each cell |
//! | `t`, table, 0, key | a record's JSON |
//! | `h`, queue | the position of its oldest item |
//! | `q`, queue, 0, start | a chunk: its end, then lines of JSON, compressed with zstd |
//!
//! Keys that begin with `x` belong to `database.rs`. A change to any of this needs a new [`VERSION`].

use super::{
    history::{
        BLOCK_ROWS, Block, CatalogEntry, Cell, Column, ColumnKey, Resolution, Row, SeriesNumber, Span,
    },
    queue::Chunk,
    table::RecordKey,
};
use crate::series::SeriesId;
use bytes::{Buf, BufMut};

/// The version of the format. A release refuses to open a store of a later one.
pub(super) const VERSION: u32 = 1;

pub(super) const NEXT_SERIES_KEY: &[u8] = b"n";
pub(super) const SERIES_PREFIX: &[u8] = b"s";
pub(super) const RECORD_PREFIX: &[u8] = b"t";
pub(super) const QUEUE_HEAD_PREFIX: &[u8] = b"h";

/// A family of keys that continue with a sequence number or a position.
pub(super) struct Numbered(Vec<u8>);

impl Numbered {
    pub(super) fn rows(resolution: Resolution) -> Numbered {
        Numbered(vec![b'r', resolution as u8])
    }

    pub(super) fn blocks(resolution: Resolution) -> Numbered {
        Numbered(vec![b'b', resolution as u8])
    }

    pub(super) fn columns(resolution: Resolution) -> Numbered {
        Numbered(vec![b'c', resolution as u8])
    }

    pub(super) fn chunks(queue: &str) -> Numbered {
        Numbered([b"q", queue.as_bytes(), &[0]].concat())
    }

    pub(super) fn prefix(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn key(&self, number: u64) -> Vec<u8> {
        [self.prefix(), &number.to_be_bytes()].concat()
    }

    /// Returns the keys of a range of numbers.
    pub(super) fn range(&self, numbers: std::ops::Range<u64>) -> std::ops::Range<Vec<u8>> {
        self.key(numbers.start)..self.key(numbers.end)
    }

    pub(super) fn number(&self, key: &[u8]) -> Option<u64> {
        Some(u64::from_be_bytes(key.strip_prefix(self.prefix())?.try_into().ok()?))
    }
}

pub(super) fn series_key(id: &SeriesId) -> Vec<u8> {
    [SERIES_PREFIX, id.to_string().as_bytes()].concat()
}

pub(super) fn column_key(key: ColumnKey) -> Vec<u8> {
    let mut bytes = Numbered::columns(key.resolution).key(key.block_start);
    bytes.put_u32(key.series);
    bytes
}

pub(super) fn record_key(key: &RecordKey) -> Vec<u8> {
    [RECORD_PREFIX, key.table.as_bytes(), &[0], key.key.as_bytes()].concat()
}

pub(super) fn decode_record_key(key: &[u8]) -> Option<RecordKey> {
    let (table, key) = name_after(RECORD_PREFIX, key)?.split_once('\0')?;
    Some(RecordKey { table: table.to_owned(), key: key.to_owned() })
}

pub(super) fn queue_head_key(queue: &str) -> Vec<u8> {
    [QUEUE_HEAD_PREFIX, queue.as_bytes()].concat()
}

/// Returns the text that follows a key's prefix.
pub(super) fn name_after<'k>(prefix: &[u8], key: &'k [u8]) -> Option<&'k str> {
    str::from_utf8(key.strip_prefix(prefix)?).ok()
}

pub(super) fn encode_series(entry: CatalogEntry) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.put_u32(entry.number);
    bytes.put_u64(entry.last_hour);
    bytes
}

pub(super) fn decode_series(mut bytes: &[u8]) -> Option<CatalogEntry> {
    Some(CatalogEntry { number: bytes.try_get_u32().ok()?, last_hour: bytes.try_get_u64().ok()? })
}

fn put_span(bytes: &mut Vec<u8>, span: Span) {
    bytes.put_f64(span.first_at);
    bytes.put_f64(span.last_at);
    bytes.put_f64(span.seconds);
}

fn get_span(bytes: &mut &[u8]) -> Option<Span> {
    Some(Span {
        first_at: bytes.try_get_f64().ok()?,
        last_at: bytes.try_get_f64().ok()?,
        seconds: bytes.try_get_f64().ok()?,
    })
}

fn put_sample(bytes: &mut Vec<u8>, cell: Cell) {
    bytes.put_f32(cell.weight);
    bytes.put_f64(cell.value);
}

fn get_sample(bytes: &mut &[u8], series: SeriesNumber) -> Option<Cell> {
    Some(Cell { series, weight: bytes.try_get_f32().ok()?, value: bytes.try_get_f64().ok()? })
}

pub(super) fn encode_row(row: &Row) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_span(&mut bytes, row.span);
    bytes.put_u64(row.source_end);
    for cell in &row.cells {
        bytes.put_u32(cell.series);
        put_sample(&mut bytes, *cell);
    }
    bytes
}

pub(super) fn decode_row(sequence: u64, mut bytes: &[u8]) -> Option<Row> {
    let span = get_span(&mut bytes)?;
    let source_end = bytes.try_get_u64().ok()?;
    let mut cells = Vec::with_capacity(bytes.len() / size_of::<Cell>());
    while !bytes.is_empty() {
        let series = bytes.try_get_u32().ok()?;
        cells.push(get_sample(&mut bytes, series)?);
    }
    Some(Row { sequence, span, source_end, cells: cells.into() })
}

pub(super) fn encode_block(block: &Block) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.put_u64(block.end);
    bytes.put_u32(block.spans.len() as u32);
    block.spans.iter().for_each(|span| put_span(&mut bytes, *span));
    block.series.iter().for_each(|series| bytes.put_u32(*series));
    bytes
}

pub(super) fn decode_block(start: u64, mut bytes: &[u8]) -> Option<Block> {
    let end = bytes.try_get_u64().ok()?;
    let row_count = bytes.try_get_u32().ok()?;
    let spans = (0..row_count).map(|_| get_span(&mut bytes)).collect::<Option<_>>()?;
    let mut series = Vec::new();
    while !bytes.is_empty() {
        series.push(bytes.try_get_u32().ok()?);
    }
    Some(Block { start, end, spans, series })
}

pub(super) fn encode_column(column: &Column) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.put_u64(column.iter().enumerate().map(|(row, cell)| u64::from(cell.is_some()) << row).sum());
    column.iter().flatten().for_each(|cell| put_sample(&mut bytes, *cell));
    bytes
}

pub(super) fn decode_column(series: SeriesNumber, mut bytes: &[u8]) -> Option<Column> {
    let present_rows = bytes.try_get_u64().ok()?;
    let mut column = vec![None; BLOCK_ROWS];
    for row in (0..BLOCK_ROWS).filter(|row| present_rows & (1 << row) != 0) {
        column[row] = Some(get_sample(&mut bytes, series)?);
    }
    Some(column)
}

pub(super) fn encode_chunk(chunk: &Chunk) -> Vec<u8> {
    [&chunk.end.to_be_bytes()[..], &chunk.compressed].concat()
}

pub(super) fn decode_chunk(start: u64, mut bytes: &[u8]) -> Option<Chunk> {
    let end = bytes.try_get_u64().ok()?;
    Some(Chunk { start, end, compressed: bytes.into() })
}
