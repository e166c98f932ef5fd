//! Cluster settings that are durations.

use predis_meta::ClusterState;
use std::time::Duration;

/// Reads a number of seconds, or a whole number with one of the units `ms`, `s`, `m`, `h` and `d`.
pub fn parse(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let unit_ms = match unit.trim() {
        "ms" => 1,
        "" | "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return None,
    };
    Some(Duration::from_millis(u64::from(number.parse::<u32>().ok()?) * unit_ms))
}

/// The value of a setting, or `default` if it is not set.
pub fn setting(state: &ClusterState, name: &str, default: Duration) -> Duration {
    state.config().get(name).and_then(|text| parse(text)).unwrap_or(default)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_number_means_seconds() {
        for (text, ms) in
            [("0", 0), ("10", 10_000), ("10s", 10_000), ("500ms", 500), ("2 m", 120_000), ("1d", 86_400_000)]
        {
            assert_eq!(parse(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "s", "-1", "1.5s", "ten", "99999999999"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
