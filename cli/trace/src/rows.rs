//! Converts the records of a text trace into requests, validating each field.

use bytes::{Bytes, BytesMut};
use predis_resp::command_named;

use super::columns::{Columns, LogColumns};
use super::commands::{Access, Action, Commands, Outcome};
use super::error::{BadLine, Fault};
use super::layout::Layout;
use super::open::Input;
use super::operations::is_read;
use super::records::Records;
use super::{BATCH, KEYS_BYTES, Request, dates, numbers};

/// More often in a row nobody asks for a key: larger numbers are mistakes.
const MAX_REPEATS: u64 = 1_000_000;

/// No miss costs more than an hour.
const MAX_COST_US: u64 = 3_600_000_000;

/// Requests as they are read.
pub(super) struct Rows {
    records: Records,
    columns: Columns,
    /// Whether `12,5` is a number: programs that say so separate fields by semicolons.
    has_commas: bool,
    keys: BytesMut,
    /// How many requests there were.
    requests: u64,
    /// The last one, and how often it is still to come.
    again: Option<(Request, u64)>,
    /// Whether there were reads that found nothing, or writes.
    pub(super) has_others: bool,
}

impl Rows {
    /// The rows of a text with this layout.
    pub(super) fn new(text: Input, layout: Layout) -> Result<Self, Fault> {
        let Layout { separator, line_end, lines_above, columns } = layout;
        let mut records = Records::new(text.bytes, separator, line_end, !columns.is_raw);
        records.skip(lines_above)?;
        Ok(Rows {
            records,
            columns,
            has_commas: separator == b';',
            keys: BytesMut::with_capacity(KEYS_BYTES),
            requests: 0,
            again: None,
            has_others: false,
        })
    }

    /// Adds requests until the batch is full or the trace is over. The rows of an access log pass through `commands`.
    pub(super) fn fill(&mut self, batch: &mut Vec<Request>, commands: &mut Commands) -> Result<(), Fault> {
        while batch.len() < BATCH {
            if let Some(request) = commands.take(false) {
                batch.push(request);
                continue;
            }
            if let Some((request, times)) = &mut self.again {
                batch.push(request.clone());
                *times -= 1;
                if *times == 0 {
                    self.again = None;
                }
                continue;
            }
            if !self.records.advance()? {
                break;
            }
            let request = match self.columns.log {
                Some(log) => self.add_command(log, commands).map(|()| None),
                None => self.request(),
            };
            match request {
                Ok(Some(request)) => batch.push(request),
                Ok(None) => self.has_others = true,
                // Spreadsheets leave blank rows behind, and traces that were joined have several headers.
                Err(_) if self.records.is_blank() || self.is_header() => {}
                Err(wrong) => return Err(Fault::BadLine(self.records.line_number(), wrong)),
            }
        }
        Ok(())
    }

    /// Adds the command in the row of an access log that was read last.
    fn add_command(&mut self, log: LogColumns, commands: &mut Commands) -> Result<(), BadLine> {
        self.surplus()?;
        let field = |at: usize| self.records.span(at, at);
        let keys_one_in = log.keys_one_in.map(field).filter(|text| !text.is_empty()).map(|text| {
            let number = numbers::size(text, self.has_commas).and_then(|number| u32::try_from(number).ok());
            number
                .filter(|number| *number > 0)
                .ok_or_else(|| BadLine::new("keys_one_in", text, "must be a positive number or empty"))
        });
        if !commands.sample.admits(keys_one_in.transpose()?) {
            return Ok(());
        }
        let name = field(log.command);
        // A subcommand counts as its container, which has no action.
        let container = name.split(|byte| *byte == b'|').next().unwrap_or(name);
        let spec = command_named(container)
            .ok_or_else(|| BadLine::new("command", name, "must be the name of a command"))?;
        let is_hit = match field(log.hit) {
            b"" => None,
            hit => {
                let number = numbers::size(hit, self.has_commas).filter(|number| *number <= 1);
                Some(number.ok_or_else(|| BadLine::new("hit", hit, "must be 0, 1 or empty"))? == 1)
            }
        };
        let (time, tens) = (field(log.time.0), log.time.1);
        let at_us = numbers::decimal(time, tens + 3, self.has_commas);
        let at_us = at_us
            .map_or_else(|| time_ms(time, tens, self.has_commas).map(|ms| ms.saturating_mul(1_000)), Ok)?;
        let size_bytes = size_bytes(field(log.size), self.has_commas)?;
        // Equal keys of different tenants have the same hash.
        let key = Bytes::from([field(log.tenant), b":", valid_key(field(self.columns.key))?].concat());
        let outcome = match is_hit {
            Some(true) => Outcome::Hit(size_bytes),
            Some(false) => Outcome::Miss,
            None => Outcome::Unknown,
        };
        for action in Action::of(spec, &[], 0, outcome, size_bytes, at_us / 1_000) {
            commands.add(Access { at_us, client: None, key: key.clone(), action, has_more: false });
        }
        Ok(())
    }

    /// The request of the row that was read last; nothing if it is none.
    fn request(&mut self) -> Result<Option<Request>, BadLine> {
        let surplus = self.surplus()?;
        let (columns, row) = (&self.columns, &self.records);
        let field = |at: usize| {
            let at = if at > columns.key { at + surplus } else { at };
            row.span(at, at)
        };
        if let Some(at) = columns.operation
            && !reads(field(at))?
        {
            return Ok(None);
        }
        let time_ms = match columns.time {
            Some((at, tens)) => time_ms(field(at), tens, self.has_commas)?,
            None => self.requests * 1000,
        };
        let key = valid_key(row.span(columns.key, columns.key + surplus))?;
        let size_bytes = match columns.size {
            Some(at) => size_bytes(field(at), self.has_commas)?,
            None => 1,
        };
        let times = columns.repeats.map_or(Ok(1), |at| repeats(field(at), self.has_commas))?;
        // A read of nothing: its key may not exist, and if it does, its size is not known.
        if times == 0 || size_bytes == 0 && columns.operation.is_some() {
            return Ok(None);
        }
        let cost_us =
            columns.cost.map(|(at, tens)| cost_us(field(at), tens, self.has_commas)).transpose()?.flatten();
        self.keys.extend_from_slice(key);
        let request = Request::read(time_ms, self.keys.split().freeze(), size_bytes).with_cost(cost_us);
        self.requests += times;
        if times > 1 {
            self.again = Some((request.clone(), times - 1));
        }
        Ok(Some(request))
    }

    /// Whether the row says again what the columns are.
    fn is_header(&self) -> bool {
        let row = &self.records;
        let fields: Vec<&[u8]> = (0..row.width()).map(|at| row.span(at, at)).collect();
        Columns::of_header(&fields).is_ok_and(|columns| columns.as_ref() == Some(&self.columns))
    }

    /// How many fields more than columns the row has: parts of its key. All other rows must fit their header.
    fn surplus(&self) -> Result<usize, BadLine> {
        let (width, columns) = (self.records.width(), self.columns.width);
        if width == columns {
            return Ok(0);
        }
        if width > columns && self.columns.is_raw {
            return Ok(width - columns);
        }
        if width > columns && self.records.is_blank_after(columns) {
            return Ok(0);
        }
        let mut rule = format!("must have {columns} fields, one for each column");
        if width > columns {
            rule.push_str("; quote any field that contains the separator");
        }
        Err(BadLine::new("line", self.records.text(), rule))
    }
}

fn valid_key(key: &[u8]) -> Result<&[u8], BadLine> {
    if key.is_empty() {
        return Err(BadLine::new("key", key, "must not be empty"));
    }
    if numbers::is_rounded(key) {
        let rule =
            "must have all its digits: a spreadsheet appears to have rounded it, which merges distinct keys";
        return Err(BadLine::new("key", key, rule));
    }
    Ok(key)
}

fn reads(operation: &[u8]) -> Result<bool, BadLine> {
    let rule = "must be a read such as get or a write such as set: to replay every row, rename the column";
    is_read(operation).ok_or_else(|| BadLine::new("op", operation, rule))
}

fn time_ms(time: &[u8], tens: i64, has_commas: bool) -> Result<u64, BadLine> {
    let rule = "must be a number of seconds such as 12 or 12.5, or a timestamp such as 2024-01-31 12:00:00";
    numbers::milliseconds(time, tens, has_commas)
        .or_else(|| dates::milliseconds(time))
        .ok_or_else(|| BadLine::new("time", time, rule))
}

fn size_bytes(size: &[u8], has_commas: bool) -> Result<u64, BadLine> {
    let rule = "must be a whole number of bytes, from 0 to 18446744073709551615";
    numbers::size(size, has_commas).ok_or_else(|| BadLine::new("size", size, rule))
}

/// Parses a cost. An empty field means that it is unknown.
fn cost_us(cost: &[u8], tens: i64, has_commas: bool) -> Result<Option<u64>, BadLine> {
    if cost.is_empty() {
        return Ok(None);
    }
    let rule = "must be empty or a time of at most an hour, such as 20 or 0.5: in milliseconds, unless the header has a unit";
    let micros = numbers::decimal(cost, tens, has_commas).filter(|micros| *micros <= MAX_COST_US);
    micros.map(Some).ok_or_else(|| BadLine::new("cost", cost, rule))
}

fn repeats(count: &[u8], has_commas: bool) -> Result<u64, BadLine> {
    let times = numbers::size(count, has_commas).filter(|times| *times <= MAX_REPEATS);
    times.ok_or_else(|| BadLine::new("op_count", count, "must be a whole number from 0 to 1000000"))
}
