//! Parses a column of times: dates, numbers in one of several units, or both.

use std::ops::Range;
use std::str::FromStr;

use super::calendar::{self, DateOrder};
use super::decimal::{self, Notation};
use super::row::Cell;
use crate::columns::without_unit;
use crate::error::Fault;
use crate::numbers::is_rounded;

const DAY_S: f64 = 86_400.0;

/// A number of seconds this large is in the year 5138, so it must be in a finer unit.
const MAX_SECONDS: f64 = 1e11;

/// A Unix time in seconds is at least this large, from 1973 on.
const MIN_EPOCH_SECONDS: f64 = 1e8;

/// The serial number of 1970-01-01 in spreadsheets, and those of the years 2000 to 2049.
const SERIAL_OF_EPOCH: f64 = 25_569.0;
const RECENT_SERIALS: Range<f64> = 36_526.0..54_789.0;

const TIME_RULE: &str = "must be a valid date from 1970 on, such as 2024-01-31 or 2024-01-31 12:00:00+01:00, or a \
    Unix time";

/// How the times of a series are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeFormat {
    /// Seconds since the Unix epoch, or since the start of the series.
    Seconds,
    /// Milliseconds, likewise.
    Milliseconds,
    /// Microseconds, likewise.
    Microseconds,
    /// Nanoseconds, likewise.
    Nanoseconds,
    /// Days since 1899-12-30, which is how spreadsheets store dates.
    Spreadsheet,
    /// Dates without separators, from `YYYYMM` to `YYYYMMDDhhmmss`.
    Digits,
    /// Dates whose parts are in this order.
    Dates(DateOrder),
}

impl FromStr for TimeFormat {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<TimeFormat, &'static str> {
        match name {
            "s" => Ok(TimeFormat::Seconds),
            "ms" => Ok(TimeFormat::Milliseconds),
            "us" => Ok(TimeFormat::Microseconds),
            "ns" => Ok(TimeFormat::Nanoseconds),
            "spreadsheet" => Ok(TimeFormat::Spreadsheet),
            "yyyymmdd" => Ok(TimeFormat::Digits),
            "day-first" => Ok(TimeFormat::Dates(DateOrder::DayFirst)),
            "month-first" => Ok(TimeFormat::Dates(DateOrder::MonthFirst)),
            "year-first" => Ok(TimeFormat::Dates(DateOrder::YearFirst)),
            _ => Err("must be s, ms, us, ns, spreadsheet, yyyymmdd, day-first, month-first or year-first"),
        }
    }
}

impl TimeFormat {
    /// Returns the unit in a simplified column name such as `timems`, if it is finer than seconds.
    pub(super) fn from_column_name(name: &str) -> Option<TimeFormat> {
        match without_unit(name).1 {
            0 => Some(TimeFormat::Milliseconds),
            -3 => Some(TimeFormat::Microseconds),
            -6 => Some(TimeFormat::Nanoseconds),
            _ => None,
        }
    }

    /// Converts a cell that is a number into seconds.
    fn seconds(self, text: &str, number: f64) -> Option<f64> {
        match self {
            TimeFormat::Seconds => Some(number),
            TimeFormat::Milliseconds => Some(number / 1e3),
            TimeFormat::Microseconds => Some(number / 1e6),
            TimeFormat::Nanoseconds => Some(number / 1e9),
            // A fraction of a day is rarely exact, so it is rounded to a whole second.
            TimeFormat::Spreadsheet => Some(((number - SERIAL_OF_EPOCH) * DAY_S).round()),
            TimeFormat::Digits => {
                calendar::parse_digits(text).or_else(|| calendar::parse_digits(&number.to_string()))
            }
            TimeFormat::Dates(_) => None,
        }
    }

    fn description(self) -> &'static str {
        match self {
            TimeFormat::Seconds => "a Unix time in seconds",
            TimeFormat::Milliseconds => "a Unix time in milliseconds",
            TimeFormat::Microseconds => "a Unix time in microseconds",
            TimeFormat::Nanoseconds => "a Unix time in nanoseconds",
            TimeFormat::Spreadsheet => "a spreadsheet's date from 1970 on",
            TimeFormat::Digits => "a valid date of the form YYYYMMDD",
            TimeFormat::Dates(_) => "a date",
        }
    }
}

/// Returns the cells' times in seconds. Without a `format`, it is inferred from the cells and their column's
/// simplified name.
pub(super) fn parse_column(
    cells: &[Cell],
    format: Option<TimeFormat>,
    column_name: &str,
    notation: Notation,
    warnings: &mut Vec<String>,
) -> Result<Vec<f64>, Fault> {
    let is_number = |cell: &&Cell| decimal::estimate(&cell.text).is_some();
    let (number_cells, date_cells): (Vec<&Cell>, Vec<&Cell>) = cells.iter().partition(is_number);
    let order = if let Some(TimeFormat::Dates(order)) = format { Some(order) } else { None };
    let mut dates = parse_dates(&date_cells, order)?.into_iter();

    let values = decimal::parse_column("time", &number_cells, notation, warnings)?;
    let numbers = Numbers { cells: number_cells, values };
    numbers.check_precision()?;
    let mut converted = match format {
        Some(format) => numbers.convert(format, 0.0)?,
        None => {
            let format = numbers.infer_format(column_name, warnings);
            // Only a column of seconds may count from the start of the series. In any other, a small number is an error.
            let may_be_relative = format == TimeFormat::Seconds && date_cells.is_empty();
            numbers.convert(format, if may_be_relative { 0.0 } else { MIN_EPOCH_SECONDS })?
        }
    }
    .into_iter();
    Ok(cells
        .iter()
        .filter_map(|cell| if is_number(&cell) { converted.next() } else { dates.next() })
        .collect())
}

/// Parses dates in the given order, or else in the only order that fits them all.
fn parse_dates(cells: &[&Cell], order: Option<DateOrder>) -> Result<Vec<f64>, Fault> {
    let orders = DateOrder::ALL.into_iter().filter(|candidate| order.is_none_or(|order| order == *candidate));
    let valid_prefix = |order| cells.iter().map_while(|cell| calendar::parse(&cell.text, order)).collect();
    let mut readings: Vec<Vec<f64>> = orders.map(valid_prefix).collect();

    let longest = readings.iter().map(Vec::len).max().unwrap_or(0);
    if let Some(cell) = cells.get(longest) {
        let other_order = "must have its day and month in the same order as the rest of the column";
        return Err(cell.error("time", if calendar::is_date(&cell.text) { other_order } else { TIME_RULE }));
    }
    readings.retain(|reading| reading.len() == cells.len());
    let times = readings.pop().unwrap_or_default();
    match (0..cells.len()).find(|index| readings.iter().any(|other| other[*index] != times[*index])) {
        Some(index) => {
            let rule = "is ambiguous: pass --time-format day-first, month-first or year-first";
            Err(cells[index].error("time", rule))
        }
        None => Ok(times),
    }
}

/// The cells of a time column that are numbers.
struct Numbers<'a> {
    cells: Vec<&'a Cell>,
    values: Vec<f64>,
}

impl Numbers<'_> {
    /// Rejects times that a spreadsheet has rounded until they repeat.
    fn check_precision(&self) -> Result<(), Fault> {
        let is_merged = |pair: &&[&Cell]| pair[0].text == pair[1].text && is_rounded(pair[1].text.as_bytes());
        match self.cells.windows(2).find(is_merged) {
            Some(pair) => {
                Err(pair[1]
                    .error("time", "must have all its digits: a spreadsheet appears to have rounded it"))
            }
            None => Ok(()),
        }
    }

    /// Infers the format from most of the cells, so that an error names the one cell that differs.
    fn infer_format(&self, column_name: &str, warnings: &mut Vec<String>) -> TimeFormat {
        let is_digit_date =
            |(cell, number): &(&&Cell, &f64)| TimeFormat::Digits.seconds(&cell.text, **number).is_some();
        if 2 * self.cells.iter().zip(&self.values).filter(is_digit_date).count() > self.cells.len() {
            return TimeFormat::Digits;
        }
        let most_are =
            |least: f64| 2 * self.values.iter().filter(|value| **value >= least).count() > self.values.len();
        if most_are(MAX_SECONDS * 1e6) {
            return TimeFormat::Nanoseconds;
        }
        if most_are(MAX_SECONDS * 1e3) {
            return TimeFormat::Microseconds;
        }
        if most_are(MAX_SECONDS) {
            return TimeFormat::Milliseconds;
        }
        if let Some(Cell { line, text }) = self.cells.first()
            && self.values.iter().all(|value| RECENT_SERIALS.contains(value))
        {
            if matches!(column_name, "date" | "day" | "datetime") {
                return TimeFormat::Spreadsheet;
            }
            warnings.push(format!(
                "line {line}: time '{text}' was read as seconds; pass --time-format spreadsheet if it is a \
                 spreadsheet's date"
            ));
        }
        TimeFormat::Seconds
    }

    /// Converts every number into seconds, which must be at least `earliest`.
    fn convert(&self, format: TimeFormat, earliest: f64) -> Result<Vec<f64>, Fault> {
        // A date in digits is valid or not, however early it is.
        let earliest = if format == TimeFormat::Digits { 0.0 } else { earliest };
        let convert = |(cell, number): (&&Cell, &f64)| {
            let seconds =
                format.seconds(&cell.text, *number).filter(|at| (earliest..MAX_SECONDS).contains(at));
            seconds.ok_or_else(|| {
                let rule = format!("must be {}; --time-format selects another format", format.description());
                cell.error("time", rule)
            })
        };
        self.cells.iter().zip(&self.values).map(convert).collect()
    }
}
