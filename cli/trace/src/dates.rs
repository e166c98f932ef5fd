//! Parses timestamps in year-month-day order, the only order that is unambiguous. Never panics on any input.

use std::ops::RangeInclusive;

use super::numbers::{SECONDS, milliseconds as clock_ms, whole};

/// Parses a timestamp such as `2024-01-31 12:00:00` into milliseconds since the Unix epoch. Returns `None` if `text` is
/// not such a timestamp.
///
/// The date may use slashes instead of hyphens, or be followed by `T` instead of a space. Seconds are optional and may
/// have a fraction. A trailing `Z` or UTC offset is optional; the default is UTC.
pub(super) fn milliseconds(text: &[u8]) -> Option<u64> {
    let (minute, rest) = text.split_at_checked(16)?;
    let marks = [minute[4], minute[7], minute[10], minute[13]];
    if !matches!(marks, [b'-', b'-', b' ' | b'T', b':'] | [b'/', b'/', b' ', b':']) {
        return None;
    }
    let part = |from: usize, to: usize, range: RangeInclusive<u64>| {
        whole(&minute[from..to]).filter(|part| range.contains(part))
    };
    let year = part(0, 4, 1970..=9999)?;
    let month = part(5, 7, 1..=12)?;
    let days = days_since_1970(year, month, part(8, 10, 1..=days_in_month(year, month))?);
    let minutes = (days * 24 + part(11, 13, 0..=23)?) * 60 + part(14, 16, 0..=59)?;
    let (second, zone) = match rest {
        [b':', rest @ ..] => {
            let is_other = |byte: &u8| !matches!(byte, b'0'..=b'9' | b'.');
            rest.split_at(rest.iter().position(is_other).unwrap_or(rest.len()))
        }
        _ => (&b"0"[..], rest),
    };
    // A leap second is the 60th.
    let second_ms = clock_ms(second, SECONDS, false).filter(|ms| *ms < 61_000)?;
    let minutes = minutes.checked_add_signed(-offset_minutes(zone)?)?;
    Some(minutes * 60_000 + second_ms)
}

fn days_in_month(year: u64, month: u64) -> u64 {
    days_since_1970(year + month / 12, month % 12 + 1, 1) - days_since_1970(year, month, 1)
}

/// Howard Hinnant's `days_from_civil`, for years from 1970 on.
fn days_since_1970(year: u64, month: u64, day: u64) -> u64 {
    // Years begin in March here, so that the leap day is their last.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let leap_days = year / 4 - year / 100 + year / 400;
    year * 365 + leap_days + (153 * month + 2) / 5 + day - 1 - 719_468
}

/// How far a clock with this mark is ahead of UTC.
fn offset_minutes(zone: &[u8]) -> Option<i64> {
    let (digits, sign) = match zone {
        b"" | b"Z" => return Some(0),
        [b'+', digits @ ..] => (digits, 1),
        [b'-', digits @ ..] => (digits, -1),
        _ => return None,
    };
    let (hours, minutes) = match digits {
        [_, _] => (digits, &b"00"[..]),
        [_, _, b':', minutes @ ..] | [_, _, minutes @ ..] => (&digits[..2], minutes),
        _ => return None,
    };
    let minutes = whole(minutes).filter(|minutes| *minutes < 60)?;
    Some(sign * i64::try_from(whole(hours)? * 60 + minutes).ok()?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn dates_are_milliseconds_since_1970() {
        let read = |text: &str| milliseconds(text.as_bytes());
        assert_eq!(read("1970-01-01 00:00:00"), Some(0));
        assert_eq!(read("1970-01-01T00:00:01.5Z"), Some(1500));
        // As `date -u -d 2024-02-29T12:30:00 +%s` has it.
        for text in [
            "2024-02-29 12:30:00",
            "2024-02-29 12:30",
            "2024/02/29 12:30:00",
            "2024-02-29T12:30Z",
            "2024-02-29T12:30:00.000Z",
            "2024-02-29 12:30:00+00",
            "2024-02-29T18:00:00+05:30",
            "2024-02-29T08:30:00-0400",
        ] {
            assert_eq!(read(text), Some(1_709_209_800_000), "{text}");
        }
        assert_eq!(read("2000-03-01 00:00:00"), Some(951_868_800_000));
        assert_eq!(read("9999-12-31 23:59:60"), Some(253_402_300_800_000));
    }

    #[test]
    fn what_leaves_a_doubt_is_refused() {
        for text in [
            "01/02/2024",
            "01/02/2024 12:00:00",
            "2024-01-31",
            "2024/01-31 12:00:00",
            "2024-13-01 00:00:00",
            "2024-00-01 00:00:00",
            "2023-02-29 00:00:00",
            "2024-04-31 00:00:00",
            "2024-01-31 24:00:00",
            "2024-01-31 12:00:",
            "2024-01-31 12:00:61",
            "2024-01-31 12:00:00 CET",
            "2024-01-31 12:00:00+1",
            "2024-01-31 12:00:00+01:60",
            "1970-01-01 00:00:00+01:00",
        ] {
            assert_eq!(milliseconds(text.as_bytes()), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(text in prop::collection::vec(any::<u8>(), 0..40)) {
            let _ = milliseconds(&text);
        }

        #[test]
        fn nearly_right_dates_are_read_or_refused(text in "[0-9]{4}-[0-9]{2}-[0-9]{2}[ T][0-9:.Z+-]{0,20}") {
            let _ = milliseconds(text.as_bytes());
        }
    }
}
