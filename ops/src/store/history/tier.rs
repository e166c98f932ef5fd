//! The history at one resolution.
//!
//! A *row* holds the values of all series for one poll or one bucket. The newest rows are in memory. Older rows are on
//! disk in *blocks*, which have one *column* for each series, so that a query reads only the series that it needs.
//!
//! Rows are kept in the order in which they were recorded, and retention counts recorded time. Neither depends on the
//! clock, so a clock that jumps in either direction erases nothing.

use crate::series::UnixSeconds;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

/// The rows in a block. A column marks the rows in which its series has a value with one bit of a `u64` each.
pub(in crate::store) const BLOCK_ROWS: usize = 64;

/// Polls are at least this far apart.
pub(super) const MIN_POLL_INTERVAL_S: f64 = 0.1;

const MINUTE_S: u64 = 60;
const HOUR_S: u64 = 60 * MINUTE_S;
const DAY_S: u64 = 24 * HOUR_S;

/// Stands for a series' name in rows and keys.
pub(in crate::store) type SeriesNumber = u32;

/// How much time a row covers. The discriminants are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::store) enum Resolution {
    Poll = 0,
    Minute = 1,
    TenMinutes = 2,
    Hour = 3,
}

impl Resolution {
    /// From the finest to the coarsest.
    pub(in crate::store) const ALL: [Resolution; 4] =
        [Resolution::Poll, Resolution::Minute, Resolution::TenMinutes, Resolution::Hour];

    pub(super) fn finer(self) -> Option<Resolution> {
        (self as usize).checked_sub(1).map(|index| Resolution::ALL[index])
    }

    pub(super) fn coarser(self) -> Option<Resolution> {
        Resolution::ALL.get(self as usize + 1).copied()
    }

    /// The width of a bucket, or zero for single polls.
    pub(super) fn step_s(self) -> f64 {
        match self {
            Resolution::Poll => 0.0,
            Resolution::Minute => MINUTE_S as f64,
            Resolution::TenMinutes => (10 * MINUTE_S) as f64,
            Resolution::Hour => HOUR_S as f64,
        }
    }

    /// Each is longer than a range that users pick, so that the whole range is available at this resolution.
    fn retention_s(self) -> u64 {
        match self {
            Resolution::Poll => HOUR_S + 5 * MINUTE_S,
            Resolution::Minute => DAY_S + HOUR_S,
            Resolution::TenMinutes => 7 * DAY_S + 2 * HOUR_S,
            Resolution::Hour => 8 * 7 * DAY_S + HOUR_S,
        }
    }

    /// The number of rows that stay in memory, so that the console has something to show if the disk fails.
    pub(super) fn resident_rows(self) -> usize {
        match self {
            Resolution::Poll => 720,
            Resolution::Minute | Resolution::TenMinutes | Resolution::Hour => 32,
        }
    }

    /// With more cells than this in memory, rows move to the disk early. A cell takes 16 bytes.
    fn resident_cells(self) -> usize {
        match self {
            Resolution::Poll => 1_000_000,
            Resolution::Minute | Resolution::TenMinutes | Resolution::Hour => 200_000,
        }
    }

    /// How much of the retention period a row uses up, in milliseconds.
    fn recorded_ms(self, span: Span) -> u64 {
        let seconds = match self {
            // The first poll after an outage may cover a long time, and must not push the others out.
            Resolution::Poll => span.seconds.clamp(MIN_POLL_INTERVAL_S, MINUTE_S as f64),
            Resolution::Minute | Resolution::TenMinutes | Resolution::Hour => self.step_s(),
        };
        (seconds * 1e3) as u64
    }
}

/// One series' value in a row.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::store) struct Cell {
    pub(in crate::store) series: SeriesNumber,
    pub(in crate::store) weight: f32,
    pub(in crate::store) value: f64,
}

impl Cell {
    /// A sample without weight, such as a level at the first poll, counts only if no other sample is averaged with it.
    const MIN_WEIGHT: f64 = 1e-9;

    pub(in crate::store) fn new(series: SeriesNumber, value: f64, weight: f64) -> Cell {
        let weight = if weight.is_finite() { weight.clamp(Cell::MIN_WEIGHT, f32::MAX.into()) } else { 1.0 };
        Cell { series, weight: weight as f32, value }
    }
}

/// A weighted average.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Mean {
    pub(crate) value: f64,
    /// The sum of the samples' weights.
    pub(crate) weight: f64,
}

impl Mean {
    /// Updates the mean incrementally, so that the mean of equal values is exactly that value.
    pub(super) fn add(&mut self, value: f64, weight: f64) {
        if weight > 0.0 {
            self.weight += weight;
            self.value += (value - self.value) * (weight / self.weight);
        }
    }
}

/// The time that a row covers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::store) struct Span {
    /// The time of the first poll.
    pub(in crate::store) first_at: UnixSeconds,
    /// The time of the last poll.
    pub(in crate::store) last_at: UnixSeconds,
    /// The sum of the polls' intervals.
    pub(in crate::store) seconds: f64,
}

/// The values of all series for one poll or bucket.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::store) struct Row {
    pub(in crate::store) sequence: u64,
    pub(in crate::store) span: Span,
    /// The sequence number after the last row of the finer tier that this row averages.
    pub(in crate::store) source_end: u64,
    /// Sorted by series.
    pub(in crate::store) cells: Box<[Cell]>,
}

impl Row {
    pub(super) fn cell(&self, series: SeriesNumber) -> Option<Cell> {
        self.cells.binary_search_by_key(&series, |cell| cell.series).ok().map(|index| self.cells[index])
    }
}

/// Describes consecutive rows whose values are on disk.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::store) struct Block {
    /// The sequence number of the first row.
    pub(in crate::store) start: u64,
    /// The sequence number after the last row.
    pub(in crate::store) end: u64,
    pub(in crate::store) spans: Vec<Span>,
    /// The series that have a column, sorted.
    pub(in crate::store) series: Vec<SeriesNumber>,
}

impl Block {
    /// Describes rows, of which there must be at least one.
    pub(in crate::store) fn of(rows: &[Arc<Row>]) -> Block {
        let mut series = BTreeSet::new();
        series.extend(rows.iter().flat_map(|row| row.cells.iter().map(|cell| cell.series)));
        Block {
            start: rows[0].sequence,
            end: rows[rows.len() - 1].sequence + 1,
            spans: rows.iter().map(|row| row.span).collect(),
            series: series.into_iter().collect(),
        }
    }
}

/// One series' cell in each row of a block.
pub(in crate::store) type Column = Vec<Option<Cell>>;

pub(in crate::store) fn column(rows: &[Arc<Row>], series: SeriesNumber) -> Column {
    rows.iter().map(|row| row.cell(series)).collect()
}

/// What has to be written and deleted to bring a tier on disk up to date.
pub(in crate::store) struct TierChange {
    pub(in crate::store) new_rows: Vec<Arc<Row>>,
    /// Rows with lower sequence numbers are no longer needed.
    pub(in crate::store) first_row: u64,
    /// Blocks that start before this sequence number have expired.
    pub(in crate::store) first_block: u64,
    end: u64,
}

/// All rows of one resolution.
#[derive(Debug)]
pub(in crate::store) struct Tier {
    resolution: Resolution,
    blocks: VecDeque<Arc<Block>>,
    /// The rows after the last block.
    rows: VecDeque<Arc<Row>>,
    /// The sequence number of the next row.
    end: u64,
    /// Rows from this sequence number on are not yet part of a row of the coarser tier.
    averaged_end: u64,
    /// Rows from this sequence number on are not yet on disk.
    stored_end: u64,
    recorded_ms: u64,
    cell_count: usize,
    /// Raises the bound on `cell_count` until imported rows have been moved to the disk.
    imported_cells: usize,
}

impl Tier {
    pub(super) fn new(resolution: Resolution) -> Tier {
        Tier::restore(resolution, Vec::new(), Vec::new())
    }

    /// Builds a tier from what is on disk, where a crash may have left rows that are also part of a block.
    pub(in crate::store) fn restore(resolution: Resolution, blocks: Vec<Block>, rows: Vec<Row>) -> Tier {
        let blocks_end = blocks.last().map_or(0, |block| block.end);
        let end = rows.last().map_or(0, |row| row.sequence + 1).max(blocks_end);
        let mut tier = Tier {
            resolution,
            blocks: blocks.into_iter().map(Arc::new).collect(),
            rows: rows.into_iter().filter(|row| row.sequence >= blocks_end).map(Arc::new).collect(),
            end,
            averaged_end: blocks_end,
            stored_end: end,
            recorded_ms: 0,
            cell_count: 0,
            imported_cells: 0,
        };
        tier.recount();
        tier
    }

    fn recount(&mut self) {
        let spans =
            self.blocks.iter().flat_map(|block| &block.spans).chain(self.rows.iter().map(|row| &row.span));
        self.recorded_ms = spans.map(|span| self.resolution.recorded_ms(*span)).sum();
        self.cell_count = self.rows.iter().map(|row| row.cells.len()).sum();
    }

    pub(super) fn blocks(&self) -> &VecDeque<Arc<Block>> {
        &self.blocks
    }

    pub(super) fn rows(&self) -> &VecDeque<Arc<Row>> {
        &self.rows
    }

    /// Returns the sequence number of the oldest row.
    pub(super) fn start(&self) -> u64 {
        self.blocks.front().map_or(self.first_resident(), |block| block.start)
    }

    pub(super) fn end(&self) -> u64 {
        self.end
    }

    fn first_resident(&self) -> u64 {
        self.rows.front().map_or(self.end, |row| row.sequence)
    }

    pub(super) fn averaged_end(&self) -> u64 {
        self.averaged_end
    }

    /// Notes that the rows before a sequence number are part of the coarser tier.
    pub(super) fn mark_averaged(&mut self, end: u64) {
        self.averaged_end = self.averaged_end.max(end);
        self.end = self.end.max(end);
    }

    /// Returns the rows that are not yet part of the coarser tier.
    pub(super) fn unaveraged(&self) -> std::collections::vec_deque::Iter<'_, Arc<Row>> {
        self.rows.range(self.rows.partition_point(|row| row.sequence < self.averaged_end)..)
    }

    pub(super) fn push(&mut self, span: Span, source_end: u64, mut cells: Vec<Cell>) {
        cells.sort_unstable_by_key(|cell| cell.series);
        self.recorded_ms += self.resolution.recorded_ms(span);
        self.cell_count += cells.len();
        self.rows.push_back(Arc::new(Row { sequence: self.end, span, source_end, cells: cells.into() }));
        self.end += 1;
    }

    /// Appends the average of rows of the finer tier, of which there must be at least one.
    pub(super) fn push_average(&mut self, rows: &[Arc<Row>]) {
        let mut means = BTreeMap::<SeriesNumber, Mean>::new();
        let mut span = Span { seconds: 0.0, ..rows[0].span };
        for row in rows {
            span.first_at = span.first_at.min(row.span.first_at);
            span.last_at = span.last_at.max(row.span.last_at);
            span.seconds += row.span.seconds;
            for cell in &row.cells {
                means.entry(cell.series).or_default().add(cell.value, cell.weight.into());
            }
        }
        let cells = means.into_iter().map(|(series, mean)| Cell::new(series, mean.value, mean.weight));
        self.push(span, rows[rows.len() - 1].sequence + 1, cells.collect());
    }

    /// Lets the rows that are in memory now stay there until they are on disk.
    pub(super) fn mark_imported(&mut self) {
        self.imported_cells = self.cell_count;
    }

    /// Returns true if the first `count` rows may leave the memory. The last row stays, because it records how much of the
    /// finer tier has been averaged.
    fn may_release(&self, count: usize) -> bool {
        let is_coarsest = self.resolution.coarser().is_none();
        self.rows.len() > count && (is_coarsest || self.rows[count - 1].sequence < self.averaged_end)
    }

    fn pop_row(&mut self) {
        if let Some(row) = self.rows.pop_front() {
            self.recorded_ms -= self.resolution.recorded_ms(row.span);
            self.cell_count -= row.cells.len();
        }
    }

    /// Drops what is older than the retention period, and the oldest rows in memory if the disk does not take them.
    pub(super) fn expire(&mut self) {
        let retention_ms = 1000 * self.resolution.retention_s();
        while let Some(block) = self.blocks.front() {
            let block_ms: u64 = block.spans.iter().map(|span| self.resolution.recorded_ms(*span)).sum();
            if self.recorded_ms - block_ms < retention_ms {
                break;
            }
            self.recorded_ms -= block_ms;
            self.blocks.pop_front();
        }
        let max_cells = self.resolution.resident_cells() * 3 / 2 + self.imported_cells;
        while self.may_release(1) {
            let has_expired = self.blocks.is_empty()
                && self.rows.len() > self.resolution.resident_rows()
                && self.recorded_ms - self.resolution.recorded_ms(self.rows[0].span) >= retention_ms;
            // However many series there are, enough rows remain to fill a block.
            let exceeds_memory = self.cell_count > max_cells && self.rows.len() > 2 * BLOCK_ROWS;
            if !has_expired && !exceeds_memory {
                break;
            }
            self.pop_row();
        }
    }

    /// Returns the rows that should become the next block, if it is time for one.
    pub(in crate::store) fn next_block_rows(&self) -> Option<Vec<Arc<Row>>> {
        let is_due = self.rows.len() >= self.resolution.resident_rows() + BLOCK_ROWS
            || self.cell_count > self.resolution.resident_cells();
        (is_due && self.may_release(BLOCK_ROWS)).then(|| self.rows.range(..BLOCK_ROWS).cloned().collect())
    }

    /// Replaces rows by the block that now holds them on disk.
    pub(in crate::store) fn add_block(&mut self, block: Block) {
        self.rows.retain(|row| row.sequence >= block.end);
        self.blocks.push_back(Arc::new(block));
        self.recount();
        if self.cell_count <= self.resolution.resident_cells() {
            self.imported_cells = 0;
        }
    }

    pub(in crate::store) fn change(&self) -> TierChange {
        let first_new = self.rows.partition_point(|row| row.sequence < self.stored_end);
        TierChange {
            new_rows: self.rows.range(first_new..).cloned().collect(),
            first_row: self.first_resident(),
            first_block: self.start(),
            end: self.end,
        }
    }

    pub(in crate::store) fn mark_stored(&mut self, change: &TierChange) {
        self.stored_end = change.end;
    }
}
