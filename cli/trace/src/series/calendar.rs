//! Parses dates as people and spreadsheets write them, by rewriting them into the one form that `dates` reads.

use crate::dates;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// The order of the parts of a date such as `01/02/03`. A date that begins with four digits, or that names its month,
/// is read the same in every order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    /// Day, month, year.
    DayFirst,
    /// Month, day, year.
    MonthFirst,
    /// Year, month, day.
    YearFirst,
}

impl DateOrder {
    pub(super) const ALL: [DateOrder; 3] = [DateOrder::DayFirst, DateOrder::MonthFirst, DateOrder::YearFirst];
}

/// Returns true if the text is a date in any order.
pub(super) fn is_date(text: &str) -> bool {
    DateOrder::ALL.into_iter().any(|order| parse(text, order).is_some())
}

/// Returns true if the text is a time of day without a date.
pub(super) fn is_time_of_day(text: &str) -> bool {
    time_of_day(&text.to_ascii_lowercase()).is_some_and(|time| unix_seconds("2000-01-01", &time).is_some())
}

/// Parses a date with an optional time of day into seconds since the Unix epoch. The default time zone is UTC.
pub(super) fn parse(text: &str, order: DateOrder) -> Option<f64> {
    let text = text.to_ascii_lowercase();
    let Some(colon) = text.find(':') else {
        // ISO 8601's basic format, such as 20240131T120000Z, has no colons.
        let basic = || parse_digits(&text.trim_end_matches('z').replacen('t', "", 1));
        let is_basic = text.find('t') == Some(8) && text.starts_with(|first: char| first.is_ascii_digit());
        return if is_basic { basic() } else { unix_seconds(&date(&text, order)?, "00:00") };
    };
    let hour_start = text[..colon].trim_end_matches(|letter: char| letter.is_ascii_digit()).len();
    let (day, time) = text.split_at(hour_start);
    let day = day.strip_suffix('t').unwrap_or(day).trim_end();
    if day.len() == 8 && is_digits(day) {
        return unix_seconds(&iso_date(&day[..4], &day[4..6], &day[6..])?, &time_of_day(time)?);
    }
    unix_seconds(&date(day, order)?, &time_of_day(time)?)
}

/// Parses a date that is written without separators, from `YYYYMM` to `YYYYMMDDhhmmss`.
pub(super) fn parse_digits(text: &str) -> Option<f64> {
    // Later years are left out, so that fewer ordinary numbers look like dates.
    let is_plausible = text.starts_with("19") || text.starts_with("20");
    if !is_plausible || !is_digits(text) || !matches!(text.len(), 6 | 8 | 10 | 12 | 14) {
        return None;
    }
    let pair = |start: usize, default: &'static str| text.get(start..start + 2).unwrap_or(default);
    let time = format!("{}:{}:{}", pair(8, "00"), pair(10, "00"), pair(12, "00"));
    unix_seconds(&iso_date(&text[..4], pair(4, "01"), pair(6, "01"))?, &time)
}

fn unix_seconds(iso_date: &str, time: &str) -> Option<f64> {
    dates::milliseconds(format!("{iso_date} {time}").as_bytes()).map(|ms| ms as f64 / 1e3)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the index of the name that `word` abbreviates to at least three letters.
fn find_name(names: &[&str], word: &str) -> Option<usize> {
    names.iter().position(|name| word.len() >= 3 && name.starts_with(word))
}

/// Rewrites a date in lower case as `YYYY-MM-DD`.
fn date(text: &str, order: DateOrder) -> Option<String> {
    let parts: Vec<&str> = text
        .split(|letter: char| letter.is_whitespace() || "-/.,".contains(letter))
        .filter(|part| !part.is_empty() && find_name(&WEEKDAYS, part).is_none())
        .collect();
    if let Some((position, month)) =
        parts.iter().enumerate().find_map(|(position, part)| Some((position, find_name(&MONTHS, part)?)))
    {
        let month = (month + 1).to_string();
        return match (position, &parts[..]) {
            (0, [_, year]) if year.len() == 4 => iso_date(year, &month, "1"),
            (1, [year, _, day]) if year.len() == 4 => iso_date(year, &month, day),
            (0, [_, day, year]) | (1, [day, _, year]) => iso_date(year, &month, day),
            _ => None,
        };
    }
    // Commas and spaces separate the digits of numbers, not of dates.
    let has_dots = text.contains('.');
    if text.matches(['-', '/', '.']).count() + 1 < parts.len() {
        return None;
    }
    match (&parts[..], order) {
        ([year, month], _) if year.len() == 4 && !has_dots => iso_date(year, month, "1"),
        ([year, month, day], _) if year.len() == 4 => iso_date(year, month, day),
        ([day, month, year], DateOrder::DayFirst) => iso_date(year, month, day),
        // By convention, a date with dots begins with its day.
        ([month, day, year], DateOrder::MonthFirst) if !has_dots => iso_date(year, month, day),
        ([year, month, day], DateOrder::YearFirst) if !has_dots => iso_date(year, month, day),
        _ => None,
    }
}

/// Joins the parts of a date. Their ranges are checked when the result is parsed.
fn iso_date(year: &str, month: &str, day: &str) -> Option<String> {
    if ![year, month, day].into_iter().all(is_digits) || month.len() > 2 || day.len() > 2 {
        return None;
    }
    let century = match year.len() {
        4 => "",
        2 if year >= "70" => "19",
        2 => "20",
        _ => return None,
    };
    Some(format!("{century}{year}-{month:0>2}-{day:0>2}"))
}

/// Rewrites a time of day in lower case as `hh:mm`, followed by its seconds and its UTC offset if it has them.
fn time_of_day(text: &str) -> Option<String> {
    let text: String = text.chars().filter(|letter| !letter.is_whitespace()).collect();
    let (hour, rest) = text.split_once(':').filter(|(hour, _)| is_digits(hour))?;
    let hour: u8 = hour.parse().ok()?;
    let is_clock = |letter: char| letter.is_ascii_digit() || ":.,".contains(letter);
    let suffix = rest.trim_start_matches(is_clock);
    let minute_and_second = rest[..rest.len() - suffix.len()].replace(',', ".");
    let (hour, zone) = match suffix.split_at_checked(2) {
        Some(("am" | "pm", _)) if !(1..=12).contains(&hour) => return None,
        Some(("am", zone)) => (hour % 12, zone),
        Some(("pm", zone)) => (hour % 12 + 12, zone),
        _ => (hour, suffix),
    };
    // The name may stand alone, before an offset or after it.
    let offset = if zone == "z" { String::new() } else { zone.replacen("utc", "", 1).replacen("gmt", "", 1) };
    Some(format!("{hour:02}:{minute_and_second}{offset}"))
}
