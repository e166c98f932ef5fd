//! Parses durations such as `90s`, `10m`, `1h` and `7d`.

use std::time::Duration;

/// The number of seconds in a day.
pub const DAY_S: u64 = 86_400;

/// Parses a duration: a whole number followed by s, m, h or d.
///
/// # Errors
/// Returns the rule if the text has any other form.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let rule = || "must be a whole number and one of s, m, h, d, such as 30s, 10m, 1h or 7d".to_owned();
    let unit = text.chars().last().ok_or_else(rule)?;
    let seconds: u64 = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3600,
        'd' => DAY_S,
        _ => return Err(rule()),
    };
    let digits = &text[..text.len() - 1];
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(rule());
    }
    let count: u64 = digits.parse().map_err(|_| rule())?;
    count.checked_mul(seconds).map(Duration::from_secs).ok_or_else(rule)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_a_unit() {
        for (text, seconds) in [("0s", 0), ("30s", 30), ("10m", 600), ("1h", 3600), ("7d", 604_800)] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)));
        }
        for wrong in [
            "",
            "5",
            "h",
            "-1h",
            "+1h",
            "1.5h",
            "1w",
            "1 h",
            "1é",
            "99999999999999999999d",
            "9999999999999999d",
        ] {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
    }
}
