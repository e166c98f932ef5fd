//! Reads a time series from delimited text, for `predis ops detect` and `predis ops forecast`.
//!
//! The notation of times and numbers is inferred from a whole column, because a single cell such as `01/02/2024` or
//! `1,234` can be read in two ways. What the column leaves ambiguous is an error or a warning, never a silent guess.

mod calendar;
mod decimal;
mod layout;
mod row;
mod times;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub use calendar::DateOrder;
pub use decimal::DecimalMark;
pub use times::TimeFormat;

use super::error::{BadLine, Fault};
use super::is_standard_input;
use super::open::Input;
use super::records::Records;
use layout::Layout;
use row::{Cell, Row};

/// Settings for what a file leaves ambiguous. Each is detected if it is `None`.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The name of the column with the times, or its number, counted from 1.
    pub time_column: Option<String>,
    /// The name of the column with the values, or its number, counted from 1.
    pub value_column: Option<String>,
    /// How the times are written.
    pub time_format: Option<TimeFormat>,
    /// What separates the fraction of a number.
    pub decimal_mark: Option<DecimalMark>,
}

/// One row of a series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Observation {
    /// The position among the file's data rows, counted from 0. Rows without a value count too.
    pub row: usize,
    /// Seconds since the Unix epoch.
    pub at: f64,
    /// A finite number.
    pub value: f64,
}

/// The contents of a series file.
#[derive(Debug)]
pub struct Series {
    /// In ascending order of time, with at least two different times. Rows with the same time keep their order.
    pub observations: Vec<Observation>,
    /// Messages for the user about rows that were skipped and notations that were assumed.
    pub warnings: Vec<String>,
}

/// An error from reading a series. The first field of each variant is the file's name.
#[derive(Debug, thiserror::Error)]
pub enum SeriesError {
    /// The file could not be opened or read to its end.
    #[error("cannot read {0}")]
    Unreadable(String, #[source] io::Error),
    /// A line is invalid or ambiguous. The second field is the line number, starting at 1.
    #[error("{0}: line {1}")]
    BadLine(String, u64, #[source] BadLine),
    /// The file has fewer than two different times with a value.
    #[error("{0} must contain at least two points in time, each with a value")]
    TooShort(String),
}

impl Series {
    /// Reads a file, or standard input for `-`. It may be compressed with zstd or gzip.
    ///
    /// # Errors
    /// Fails on an I/O error, on an invalid or ambiguous line, and if the file has no series.
    pub fn open(path: &Path, options: &Options) -> Result<Series, SeriesError> {
        let name = path.display().to_string();
        if is_standard_input(path) {
            return Series::read(name, io::stdin(), options);
        }
        match File::open(path) {
            Ok(file) => Series::read(name, file, options),
            Err(error) => Err(SeriesError::Unreadable(name, error)),
        }
    }

    fn read(
        name: String,
        input: impl Read + Send + 'static,
        options: &Options,
    ) -> Result<Series, SeriesError> {
        match parse(input, options) {
            Ok(Some(series)) => Ok(series),
            Ok(None) => Err(SeriesError::TooShort(name)),
            Err(Fault::Unreadable(error)) => Err(SeriesError::Unreadable(name, error)),
            Err(Fault::BadLine(line, cause)) => Err(SeriesError::BadLine(name, line, cause)),
        }
    }
}

/// Returns `None` if the text has fewer than two different times.
fn parse(input: impl Read + Send + 'static, options: &Options) -> Result<Option<Series>, Fault> {
    let text = Input::new(input)?.decompressed()?.decoded()?;
    let Some(layout) = Layout::detect(&text, options)? else { return Ok(None) };
    let mut warnings = Vec::new();
    let mut cells = Cells::read(text, &layout, &mut warnings)?;

    let notation = decimal::Notation { mark: options.decimal_mark, separator: layout.separator };
    let format = options.time_format.or_else(|| TimeFormat::from_column_name(&layout.time_name));
    let times = times::parse_column(&cells.times, format, &layout.time_name, notation, &mut warnings)?;
    decimal::strip_percent_signs(&mut cells.values);
    let values = decimal::parse_column("value", &Vec::from_iter(&cells.values), notation, &mut warnings)?;

    let mut order: Vec<usize> = (0..times.len()).collect();
    order.sort_by(|left, right| times[*left].total_cmp(&times[*right]));
    let repeats: Vec<usize> =
        order.windows(2).filter(|pair| times[pair[0]] == times[pair[1]]).map(|pair| pair[1]).collect();
    // A few repeats come from clocks that were set back. Many, beside another column, mean one row for each host.
    if layout.has_extra_columns && 3 * repeats.len() > times.len() {
        let rule = "repeats an earlier time, as many rows do, so the file appears to contain several series: \
            keep the rows of one, or pass --time-column";
        return Err(cells.times[repeats[0]].error("time", rule));
    }
    if times.len() - repeats.len() < 2 {
        return Ok(None);
    }
    let observation =
        |index: usize| Observation { row: cells.rows[index], at: times[index], value: values[index] };
    Ok(Some(Series { observations: order.into_iter().map(observation).collect(), warnings }))
}

/// The unparsed times and values of the rows that have a value. The three lists have the same length.
#[derive(Default)]
struct Cells {
    rows: Vec<usize>,
    times: Vec<Cell>,
    values: Vec<Cell>,
}

impl Cells {
    fn read(text: Input, layout: &Layout, warnings: &mut Vec<String>) -> Result<Cells, Fault> {
        let line_end = text.line_end();
        let mut records = Records::new(text.bytes, layout.separator, line_end, true);
        records.skip(layout.lines_above)?;
        let mut cells = Cells::default();
        let mut lines_without_value = Vec::new();
        while records.advance()? {
            let row = Row::of(&records);
            if row.is_blank() || row.is_comment() || layout.is_header(&row) {
                continue;
            }
            let time = layout.time(&row);
            if row::is_summary_label(time.text.trim_end()) {
                warnings.push(format!("line {} is a summary and was skipped", row.line));
                continue;
            }
            layout.check_width(&row)?;
            let value = layout.value(&row);
            if row::is_missing(&value.text) {
                lines_without_value.push(row.line);
                continue;
            }
            cells.rows.push(cells.rows.len() + lines_without_value.len());
            cells.times.push(time);
            cells.values.push(value);
        }
        match lines_without_value[..] {
            [] => {}
            [line, ..] if cells.values.is_empty() => {
                let rule = "is missing, as it is in every other row";
                return Err(Cell { line, text: String::new() }.error("value", rule));
            }
            [line] => warnings.push(format!("line {line} has no value and was skipped")),
            [first, ..] => warnings.push(format!(
                "{} rows have no value and were skipped, the first on line {first}",
                lines_without_value.len()
            )),
        }
        Ok(cells)
    }
}

#[cfg(test)]
mod tests;
