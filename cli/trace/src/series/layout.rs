//! Detects the layout of a series file from its beginning: the separator, the header, and the time and value columns.

use std::io::Cursor;

use super::row::{Cell, Row, is_data, is_missing};
use super::{Options, calendar, decimal};
use crate::columns::{is_time, simple, without_unit};
use crate::error::Fault;
use crate::layout::SEPARATORS;
use crate::open::Input;
use crate::records::Records;

/// The simplified names of columns that only number the rows. pandas and R leave that column without a name.
const ROW_COUNTERS: [&str; 7] = ["", "id", "index", "idx", "row", "no", "unnamed:0"];

/// Where the series is in a text. Columns are counted from 0.
pub(super) struct Layout {
    pub(super) separator: u8,
    /// The number of lines above the first data row.
    pub(super) lines_above: usize,
    /// The simplified name of the time column, or an empty string without a header.
    pub(super) time_name: String,
    /// True if some columns are neither the time nor the value.
    pub(super) has_extra_columns: bool,
    header: Option<Row>,
    width: usize,
    time_column: usize,
    /// The column with the time of day, if the time column has only dates.
    clock_column: Option<usize>,
    value_column: usize,
}

impl Layout {
    /// Returns `None` if the text has no data rows.
    pub(super) fn detect(text: &Input, options: &Options) -> Result<Option<Layout>, Fault> {
        let Some(table) = Table::detect(text)? else { return Ok(None) };
        let find = |name: &Option<String>| name.as_deref().map(|name| table.find_column(name)).transpose();
        let chosen_value_column = find(&options.value_column)?;
        let time_column = match find(&options.time_column)? {
            Some(column) => column,
            None => table.time_column(chosen_value_column)?,
        };
        let clock_column = table.clock_column(time_column);
        let value_column = match chosen_value_column {
            Some(column) if column == time_column => {
                return Err(table.error("must have different columns for --time-column and --value-column"));
            }
            Some(column) => column,
            None => table.value_column(time_column, clock_column)?,
        };
        Ok(Some(Layout {
            separator: table.separator,
            lines_above: table.rows[0].line as usize - 1,
            time_name: table.name(time_column),
            has_extra_columns: table.width > 2 + usize::from(clock_column.is_some()),
            width: table.width,
            header: table.header,
            time_column,
            clock_column,
            value_column,
        }))
    }

    /// Returns true if a row repeats the header, as it does where two files were concatenated.
    pub(super) fn is_header(&self, row: &Row) -> bool {
        self.header.as_ref().is_some_and(|header| header.cells == row.cells)
    }

    /// Rejects a row with surplus cells. They usually come from an unquoted decimal comma, which shifts the columns.
    pub(super) fn check_width(&self, row: &Row) -> Result<(), Fault> {
        // Notes may stand in columns that the header has left without a name.
        let fits_header = self.header.as_ref().is_some_and(|header| row.width() <= header.cells.len());
        let has_only_notes = || fits_header && !row.cells[self.width..].iter().any(|cell| is_data(cell));
        if row.width() <= self.width || has_only_notes() {
            return Ok(());
        }
        let rule = format!(
            "must have {} fields, one for each column; quote any field that contains the separator",
            self.width
        );
        Err(row.error("row", self.separator, rule))
    }

    pub(super) fn time(&self, row: &Row) -> Cell {
        let mut text = row.get(self.time_column).to_owned();
        if let Some(column) = self.clock_column {
            text = format!("{text} {}", row.get(column));
        }
        Cell { line: row.line, text }
    }

    pub(super) fn value(&self, row: &Row) -> Cell {
        Cell { line: row.line, text: row.get(self.value_column).to_owned() }
    }
}

/// The beginning of a file, split into cells.
struct Table {
    separator: u8,
    header: Option<Row>,
    /// The data rows, of which there is at least one.
    rows: Vec<Row>,
    /// The number of columns, which is at least two.
    width: usize,
}

impl Table {
    fn detect(text: &Input) -> Result<Option<Table>, Fault> {
        // A comma comes first in `SEPARATORS`, so it loses a tie. It may be a decimal mark, and the others may not.
        let score = |(_, rows): &(u8, Vec<Row>)| {
            let count =
                |test: fn(&Row) -> bool| rows.iter().filter(|row| !row.is_comment() && test(row)).count();
            (count(|row| row.data_cells() >= 2), count(|row| row.cells.len() >= 2))
        };
        let splits = SEPARATORS.map(|separator| (separator, split(text, separator)));
        let Some((separator, all_rows)) = splits.into_iter().max_by_key(score) else { return Ok(None) };
        let (comments, mut rows): (Vec<Row>, Vec<Row>) = all_rows.into_iter().partition(Row::is_comment);

        let complete_row = rows.iter().position(|row| row.data_cells() >= 2);
        let partial_row = || rows.iter().position(|row| row.data_cells() >= 1 && row.cells.len() >= 2);
        let Some(first_data) = complete_row.or_else(partial_row) else {
            let rule = "must have a time and a number, separated by a comma, a semicolon, a tab or |";
            // A single row may be the header of an empty series.
            return rows.get(1).map_or(Ok(None), |row| Err(row.error("row", separator, rule)));
        };
        let header = match header_position(&rows, first_data) {
            // A single cell above the rows is a title.
            Some(position) => rows.drain(..=position).next_back().filter(|header| header.cells.len() >= 2),
            // numpy writes its header as a comment.
            None => {
                comments.into_iter().rfind(|comment| comment.line < rows[0].line && names_a_time(comment))
            }
        };
        let header = header.filter(|header| header.width() >= 2 || !header.is_comment());
        let width = match &header {
            Some(header) if header.width() >= 2 => header.width(),
            _ => rows.iter().map(Row::width).max().unwrap_or(0).max(2),
        };
        Ok(Some(Table { separator, header, rows, width }))
    }

    /// Returns an error about the header, or about the first row if there is no header.
    fn error(&self, rule: impl Into<String>) -> Fault {
        match &self.header {
            Some(header) => header.error("header", self.separator, rule.into()),
            None => self.rows[0].error("row", self.separator, rule.into()),
        }
    }

    /// Returns a column's simplified name, or an empty string if it has none.
    fn name(&self, column: usize) -> String {
        self.header.as_ref().map(|header| simple(header.get(column).as_bytes())).unwrap_or_default()
    }

    /// Finds the column that the user has given by name or number.
    fn find_column(&self, wanted: &str) -> Result<usize, Fault> {
        let simplified = simple(wanted.as_bytes());
        let exact = || self.header.as_ref()?.cells.iter().position(|name| name == wanted);
        let similar =
            || (0..self.width).find(|column| !simplified.is_empty() && self.name(*column) == simplified);
        let numbered = || wanted.parse::<usize>().ok()?.checked_sub(1).filter(|column| *column < self.width);
        exact().or_else(similar).or_else(numbered).ok_or_else(|| {
            self.error(format!(
                "has no column '{wanted}': pass a column's name, or a number from 1 to {}",
                self.width
            ))
        })
    }

    fn cells(&self, column: usize) -> impl Iterator<Item = &str> {
        self.rows.iter().map(move |row| row.get(column)).filter(|cell| !is_missing(cell))
    }

    /// Returns true if most of a column's cells pass the test. The exceptions are reported when they are parsed.
    fn mostly(&self, column: usize, test: fn(&str) -> bool) -> bool {
        2 * self.cells(column).filter(|cell| test(cell)).count() > self.cells(column).count()
    }

    fn is_ascending(&self, column: usize) -> bool {
        self.cells(column).filter_map(decimal::estimate).is_sorted()
    }

    fn is_row_counter(&self, column: usize) -> bool {
        self.width > 2 && self.header.is_some() && ROW_COUNTERS.contains(&self.name(column).as_str())
    }

    fn time_column(&self, value_column: Option<usize>) -> Result<usize, Fault> {
        let columns = || (0..self.width).filter(|column| Some(*column) != value_column);
        let is_named = |column: &usize| is_time_name(&self.name(*column));
        let dated: Vec<usize> = columns().filter(|column| self.mostly(*column, calendar::is_date)).collect();
        if let Some(column) = dated.iter().copied().find(is_named).or(dated.first().copied()) {
            return Ok(column);
        }
        let named = columns().find(is_named);
        if self.width == 2 {
            // In `step,time`, the second column is a duration that was measured.
            let is_duration = value_column.is_none() && self.is_ascending(0) && !self.is_ascending(1);
            let is_second =
                value_column == Some(0) || (named == Some(1) && (self.name(0) == "value" || !is_duration));
            return Ok(usize::from(is_second));
        }
        let first_numbers = || {
            columns().find(|column| !self.is_row_counter(*column) && self.mostly(*column, decimal::is_number))
        };
        let has_no_other_name = |column: &usize| self.is_ascending(*column) && self.name(*column) != "value";
        named
            .or_else(|| first_numbers().filter(has_no_other_name))
            .ok_or_else(|| self.error("has no column that is clearly the time: pass --time-column"))
    }

    fn clock_column(&self, time_column: usize) -> Option<usize> {
        let has_clock = self.mostly(time_column, |cell| cell.contains(':'));
        let next = time_column + 1;
        (self.width > 2 && !has_clock && self.mostly(next, calendar::is_time_of_day)).then_some(next)
    }

    fn value_column(&self, time_column: usize, clock_column: Option<usize>) -> Result<usize, Fault> {
        let others: Vec<usize> = (0..self.width)
            .filter(|column| *column != time_column && Some(*column) != clock_column)
            .collect();
        let matching = |test: &dyn Fn(usize) -> bool| -> Vec<usize> {
            others.iter().copied().filter(|column| test(*column)).collect()
        };
        let named = matching(&|column| self.name(column) == "value");
        let numeric =
            matching(&|column| !self.is_row_counter(column) && self.mostly(column, decimal::is_number));
        match (&others[..], &named[..], &numeric[..]) {
            ([column], _, _) | (_, [column], _) | (_, _, [column]) => Ok(*column),
            (_, _, []) => Err(self.error("has no column of numbers beside the time: pass --value-column")),
            _ => {
                let numbers: Vec<String> = numeric.iter().map(|column| (column + 1).to_string()).collect();
                Err(self.error(format!(
                    "has several columns that could be the value ({}): pass --value-column with a name or a number",
                    numbers.join(", ")
                )))
            }
        }
    }
}

/// Returns the rows of the text's beginning that are not blank, as this separator splits them.
fn split(text: &Input, separator: u8) -> Vec<Row> {
    let mut records =
        Records::new(Box::new(Cursor::new(text.beginning.clone())), separator, text.line_end(), true);
    let mut rows = Vec::new();
    // If the separator is the right one, an error is reported when the whole file is read.
    while records.advance().unwrap_or(false) {
        rows.push(Row::of(&records));
    }
    if !text.is_whole() {
        // The beginning ends somewhere in this row.
        rows.pop();
    }
    rows.retain(|row| !row.is_blank());
    rows
}

/// Finds the header among the rows above the first data row. Those above the header are titles.
fn header_position(rows: &[Row], first_data: usize) -> Option<usize> {
    let filled = |row: &Row| row.cells.iter().filter(|cell| !cell.is_empty()).count();
    let without_data = (0..first_data).filter(|position| rows[*position].data_cells() == 0);
    let best = without_data.max_by_key(|position| (filled(&rows[*position]), names_a_time(&rows[*position])));
    // A column's name may be a number, as in `time,2024`. A row that has digits in its first cell is data.
    let has_numeric_name = first_data > 0 && !rows[0].get(0).contains(|letter: char| letter.is_ascii_digit());
    best.or(has_numeric_name.then_some(0))
}

fn names_a_time(row: &Row) -> bool {
    row.cells.iter().any(|cell| is_time_name(&simple(cell.as_bytes())))
}

fn is_time_name(simplified: &str) -> bool {
    simplified == "day" || is_time(without_unit(simplified).0)
}
