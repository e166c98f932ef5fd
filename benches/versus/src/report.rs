//! Tables: as Markdown for people, as JSON for programs.

use anyhow::{Context, bail};
use serde_json::{Map, Value};
use std::{fmt, fs, path::Path};

/// The bytes in a mebibyte.
pub(crate) const MIB: f64 = (1 << 20) as f64;

/// A table of numbers and names.
pub(crate) struct Table {
    /// What it says and how that was measured.
    pub(crate) about: String,
    pub(crate) columns: Vec<&'static str>,
    pub(crate) rows: Vec<Vec<Cell>>,
}

impl Table {
    /// Appends the rows of a measurement. If it failed or was interrupted, the error shows the earlier rows, which took minutes.
    pub(crate) fn append(&mut self, measured: anyhow::Result<Vec<Vec<Cell>>>) -> anyhow::Result<()> {
        match measured {
            Err(error) if !self.rows.is_empty() => bail!("{error:#}\n\nThe table so far:\n\n{self}"),
            measured => measured.map(|rows| self.rows.extend(rows)),
        }
    }
}

/// What stands in a table.
pub(crate) enum Cell {
    Text(String),
    /// A number, and how many decimals of it are shown.
    Number(f64, usize),
    Nothing,
}

impl From<&str> for Cell {
    fn from(text: &str) -> Cell {
        Cell::Text(text.to_owned())
    }
}

impl From<usize> for Cell {
    fn from(number: usize) -> Cell {
        Cell::Number(number as f64, 0)
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cell::Text(text) => f.write_str(text),
            Cell::Number(number, decimals) => write!(f, "{number:.decimals$}"),
            Cell::Nothing => Ok(()),
        }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n\n| {} |", self.about, self.columns.join(" | "))?;
        let numeric = |column: usize| self.rows.iter().any(|row| matches!(row[column], Cell::Number(..)));
        let rules = (0..self.columns.len()).map(|column| if numeric(column) { "---:" } else { "---" });
        writeln!(f, "|{}|", rules.collect::<Vec<_>>().join("|"))?;
        for row in &self.rows {
            let cells: Vec<String> = row.iter().map(Cell::to_string).collect();
            writeln!(f, "| {} |", cells.join(" | "))?;
        }
        Ok(())
    }
}

/// Writes named tables as an array of objects. Each row is an object whose keys are the columns.
pub(crate) fn write(path: &Path, tables: &[(&str, Table)]) -> anyhow::Result<()> {
    let value = |cell: &Cell| match cell {
        Cell::Text(text) => Value::from(text.as_str()),
        Cell::Number(number, _) => Value::from(*number),
        Cell::Nothing => Value::Null,
    };
    let row = |table: &Table, row: &Vec<Cell>| -> Value {
        let named = table.columns.iter().zip(row).map(|(column, cell)| ((*column).to_owned(), value(cell)));
        Value::Object(named.collect::<Map<_, _>>())
    };
    let tables = tables.iter().map(|(name, table)| {
        let rows: Value = table.rows.iter().map(|cells| row(table, cells)).collect();
        serde_json::json!({ "name": name, "about": table.about, "rows": rows })
    });
    let text = serde_json::to_string_pretty(&tables.collect::<Value>())?;
    fs::write(path, text + "\n").with_context(|| format!("cannot write {}", path.display()))
}

/// Returns the median of at least one number.
pub(crate) fn median(numbers: impl Iterator<Item = f64>) -> f64 {
    let mut numbers: Vec<f64> = numbers.collect();
    numbers.sort_by(f64::total_cmp);
    numbers[(numbers.len() - 1) / 2].midpoint(numbers[numbers.len() / 2])
}

/// Returns the median, the minimum and the maximum of at least one number.
pub(crate) fn median_and_range(numbers: impl Iterator<Item = f64> + Clone) -> [f64; 3] {
    [median(numbers.clone()), numbers.clone().fold(f64::MAX, f64::min), numbers.fold(f64::MIN, f64::max)]
}

/// Returns the sample that each of the `shares` of at least one sample do not exceed. A share of 1 gives the maximum.
pub(crate) fn quantiles<const N: usize>(samples: &mut [u64], shares: [f64; N]) -> [f64; N] {
    samples.sort_unstable();
    shares.map(|share| samples[((samples.len() as f64 * share) as usize).min(samples.len() - 1)] as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_table_shows_its_finished_rows() {
        let mut table = Table { about: String::new(), columns: vec!["setup"], rows: Vec::new() };
        table.append(Ok(vec![vec!["standalone".into()]])).unwrap();
        let error = table.append(Err(anyhow::anyhow!("stopped"))).unwrap_err().to_string();
        assert!(error.starts_with("stopped") && error.contains("| standalone |"), "{error}");
    }
}
