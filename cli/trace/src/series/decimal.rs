//! Parses a column of numbers that have decimal points or decimal commas, and perhaps thousands separators.

use std::str::FromStr;

use super::row::Cell;
use crate::error::Fault;

/// Thousands separators that cannot be a decimal mark: spaces of three widths, and apostrophes.
const GROUP_MARKS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '\u{2019}'];

/// What separates the fraction of a number. The other one of the two may separate thousands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMark {
    /// As in `1,234.5`.
    Point,
    /// As in `1.234,5`.
    Comma,
}

impl FromStr for DecimalMark {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<DecimalMark, &'static str> {
        match name {
            "point" | "." => Ok(DecimalMark::Point),
            "comma" | "," => Ok(DecimalMark::Comma),
            _ => Err("must be point or comma"),
        }
    }
}

/// What is known about a file's numbers before they are read.
#[derive(Clone, Copy)]
pub(super) struct Notation {
    /// The decimal mark, if the user has named it.
    pub(super) mark: Option<DecimalMark>,
    /// The separator between the file's fields.
    pub(super) separator: u8,
}

/// Parses a finite number.
pub(super) fn parse(text: &str, mark: DecimalMark) -> Option<f64> {
    let (decimal, thousands) = match mark {
        DecimalMark::Point => ('.', ','),
        DecimalMark::Comma => (',', '.'),
    };
    let unsigned = text.strip_prefix(['+', '-', '\u{2212}']).unwrap_or(text);
    let sign = if text.starts_with(['-', '\u{2212}']) { "-" } else { "+" };
    let (integer, rest) = unsigned.split_at(unsigned.find([decimal, 'e', 'E']).unwrap_or(unsigned.len()));
    let groups: Vec<&str> =
        integer.split(|letter| letter == thousands || GROUP_MARKS.contains(&letter)).collect();
    if !is_valid_grouping(&groups) || rest.contains(thousands) {
        return None;
    }
    let plain = format!("{sign}{}{}", groups.concat(), rest.replace(decimal, "."));
    plain.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Groups have three digits, except that the first may have fewer. In India, all but the last have two.
fn is_valid_grouping(groups: &[&str]) -> bool {
    let [first, middle @ .., last] = groups else { return true };
    let middle_has = |digits: usize| middle.iter().all(|group| group.len() == digits);
    (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && (middle_has(3) || middle_has(2))
        && last.len() == 3
}

/// Parses a number with whichever decimal mark fits it. That is good enough to detect what a column contains.
pub(super) fn estimate(text: &str) -> Option<f64> {
    parse(text, DecimalMark::Point).or_else(|| parse(text, DecimalMark::Comma))
}

/// Returns true if the text is a number or a percentage.
pub(super) fn is_number(text: &str) -> bool {
    estimate(text.strip_suffix('%').unwrap_or(text).trim_end()).is_some()
}

/// Removes the percent signs, but only if every cell has one. Otherwise the cells would be on different scales.
pub(super) fn strip_percent_signs(cells: &mut [Cell]) {
    if cells.iter().all(|cell| cell.text.ends_with('%')) {
        for cell in cells {
            cell.text = cell.text.trim_end_matches('%').trim_end().to_owned();
        }
    }
}

/// Parses all cells with one decimal mark. `field` names their contents in messages.
pub(super) fn parse_column(
    field: &'static str,
    cells: &[&Cell],
    notation: Notation,
    warnings: &mut Vec<String>,
) -> Result<Vec<f64>, Fault> {
    let valid_prefix = |mark| cells.iter().map_while(|cell| parse(&cell.text, mark)).collect::<Vec<f64>>();
    if let Some(mark) = notation.mark {
        return whole_column(field, cells, valid_prefix(mark));
    }
    let with_point = valid_prefix(DecimalMark::Point);
    let with_comma = valid_prefix(DecimalMark::Comma);
    if with_point.len() < cells.len() || with_comma.len() < cells.len() {
        return whole_column(field, cells, std::cmp::max_by_key(with_comma, with_point, Vec::len));
    }
    let Some(index) = (0..cells.len()).find(|index| with_point[*index] != with_comma[*index]) else {
        return Ok(with_point);
    };

    // Every mark in the column is followed by three digits, so it may also be a thousands separator.
    let cell = cells[index];
    let has_comma = cell.text.contains(',');
    let is_mixed = cells.iter().any(|other| other.text.contains(if has_comma { '.' } else { ',' }));
    // Spreadsheets separate fields with semicolons where the comma is the decimal mark.
    let has_semicolons = notation.separator == b';';
    if is_mixed || (has_comma && !has_semicolons) {
        let rule = format!(
            "is ambiguous: pass --decimal-mark point if it means {}, or --decimal-mark comma if it means {}",
            with_point[index], with_comma[index]
        );
        return Err(cell.error(field, rule));
    }
    let (numbers, other_numbers, other_mark) =
        if has_comma { (with_comma, with_point, "point") } else { (with_point, with_comma, "comma") };
    if has_semicolons {
        warnings.push(format!(
            "line {}: {field} '{}' was read as {}; pass --decimal-mark {other_mark} if it means {}",
            cell.line, cell.text, numbers[index], other_numbers[index]
        ));
    }
    Ok(numbers)
}

/// Returns the numbers if there is one for every cell, and otherwise the error of the first cell without one.
fn whole_column(field: &'static str, cells: &[&Cell], numbers: Vec<f64>) -> Result<Vec<f64>, Fault> {
    let Some(cell) = cells.get(numbers.len()) else { return Ok(numbers) };
    let rule = if estimate(&cell.text).is_some() {
        "must use the same decimal mark as the rest of the column"
    } else {
        "must be a finite number without a unit, such as 12.5"
    };
    Err(cell.error(field, rule))
}
