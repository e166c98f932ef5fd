//! The types of settings, and their two grammars: Redis's for CONFIG and `redis.conf`, and Predis's for everything else.

use predis_meta::limits;
use predis_model::drift::Thresholds;
use predis_resp::parse_integer;
use predis_types::parse_size;
use std::{fmt::Display, time::Duration};

const NOT_AN_INTEGER: &str = "argument couldn't be parsed into an integer";
const NOT_A_SIZE: &str = "argument must be a memory value";

/// The type of a setting's value. Ranges are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// `yes` or `no`.
    Switch,
    /// One of these keywords.
    Choice(&'static [&'static str]),
    /// A keyword, or a value of another type.
    Or(&'static str, &'static Type),
    /// An integer in a range.
    Integer(i64, i64),
    /// An integer in a range, without a plus sign or leading zeros, as in Redis.
    StrictInteger(i64, i64),
    /// Any integer, or a size with Redis's units.
    IntegerOrSize,
    /// Any unsigned number of this unit.
    Count(&'static str),
    /// A number of bytes in a range, with the units of the interface.
    Size(u64, u64),
    /// A number of bytes, with the units of either grammar.
    SizeInAnyUnit,
    /// A number of bytes, or a percentage of the memory limit.
    SizeOrPercent,
    /// A duration, such as `10s`.
    Duration {
        /// The minimum, in seconds.
        min_s: u64,
    },
    /// A duration whose plain number is in milliseconds, as in Redis. Redis's grammar moves a value into the range, because
    /// Redis accepts any.
    Milliseconds(i64, i64),
    /// Text that the setting's reader parses.
    Text,
    /// A list of words.
    Words,
    /// A password.
    Secret,
    /// The path of a file or directory.
    Path,
    /// A name that is valid in the cluster metadata.
    Name,
    /// A name, or nothing.
    Location,
    /// A host without a port.
    Host,
    /// A `host:port` to listen on.
    Address,
    /// A `host:port` that others can connect to.
    AnnouncedAddress,
    /// A list of the gRPC addresses of nodes.
    Seeds,
    /// A list of [`crate::BindAddress`].
    BindAddresses,
    /// A SHA-256 digest in hexadecimal.
    Digest,
    /// A list of Ed25519 public keys in hexadecimal.
    PublicKeys,
    /// The storage for string values.
    Device,
    /// A log level, or a list of `target=level`.
    LogFilter,
    /// A number of partitions.
    Partitions,
    /// The name of an eviction policy.
    Policy,
    /// The [`Thresholds`] of the drift tests.
    DriftThresholds,
    /// Groups of `class hard soft seconds`.
    OutputLimits,
    /// Pairs of `seconds changes` in Redis's grammar; `no`, `stop` or a period in Predis's.
    SaveRules,
}

impl Type {
    /// Returns true if `text` is valid in Predis's grammar. Addresses, devices and other types whose parsers belong to higher
    /// crates are only checked for being non-empty here.
    pub fn accepts(self, text: &str) -> bool {
        match self {
            Type::Switch => matches!(text, "yes" | "no"),
            Type::Choice(keywords) => keywords.contains(&text),
            Type::Or(keyword, other) => text == keyword || other.accepts(text),
            // Readers parse an unsigned type, which rejects `-0`.
            Type::Integer(0.., _) if text.starts_with('-') => false,
            Type::Integer(..)
            | Type::StrictInteger(..)
            | Type::IntegerOrSize
            | Type::Count(_)
            | Type::SizeInAnyUnit => self.parse(text.as_bytes()).is_ok(),
            Type::Size(min, max) => parse_size(text).is_ok_and(|bytes| (min..=max).contains(&bytes)),
            Type::Duration { min_s } => parse_duration(text).is_some_and(|time| time.as_secs() >= min_s),
            Type::Milliseconds(min, max) => {
                parse_milliseconds(text).is_some_and(|ms| (min..=max).contains(&ms))
            }
            Type::Name => limits::name("name", text).is_ok(),
            Type::Location => limits::location("location", text).is_ok(),
            Type::Digest => is_256_bit_hex(text),
            Type::PublicKeys => text.split(',').map(str::trim).all(is_256_bit_hex),
            Type::DriftThresholds => text.parse::<Thresholds>().is_ok(),
            Type::SaveRules => matches!(text, "no" | "stop") || matches!(text.parse::<u32>(), Ok(1..)),
            _ => !text.is_empty(),
        }
    }

    /// Parses a value in Redis's grammar into a number, so that one atomic can store it. A switch is 0 or 1, a choice is the
    /// position of its keyword, and a size or count has the bits of a `u64`.
    ///
    /// # Errors
    /// What a valid value looks like, in Redis's words. Types that do not fit into a number always fail.
    pub fn parse(self, value: &[u8]) -> Result<i64, String> {
        let text = &*String::from_utf8_lossy(value);
        let position = |keywords: &[&str]| keywords.iter().position(|word| word.eq_ignore_ascii_case(text));
        Ok(match self {
            Type::Switch => position(&["no", "yes"]).ok_or("argument must be 'yes' or 'no'")? as i64,
            Type::Choice(keywords) => {
                let error = || format!("argument(s) must be one of the following: {}", keywords.join(", "));
                position(keywords).ok_or_else(error)? as i64
            }
            Type::Integer(min, max) => within(text.parse().ok(), min, max)?,
            Type::StrictInteger(min, max) => {
                within(Some(parse_integer(value).ok_or(NOT_AN_INTEGER)?), min, max)?
            }
            Type::IntegerOrSize => {
                let size = || i64::try_from(parse_memory_size(text)?).ok();
                parse_integer(value).or_else(size).ok_or(NOT_AN_INTEGER)?
            }
            Type::Milliseconds(min, max) => {
                within(Some(parse_milliseconds(text).ok_or(NOT_AN_INTEGER)?), 0, i64::MAX)?.clamp(min, max)
            }
            Type::Count(unit) => {
                text.parse::<u64>().map_err(|_| format!("argument must be a number of {unit}"))? as i64
            }
            Type::Size(min, max) => {
                within(Some(parse_memory_size(text).ok_or(NOT_A_SIZE)?), min, max)? as i64
            }
            Type::SizeInAnyUnit => {
                let bytes = parse_memory_size(text).or_else(|| parse_size(text).ok()).ok_or(NOT_A_SIZE)?;
                within(i64::try_from(bytes).ok(), 0, i64::MAX)?
            }
            _ => return Err("the parameter is not a number".to_owned()),
        })
    }

    /// Parses a value of one of the two types of duration.
    pub(crate) fn duration(self, text: &str) -> Option<Duration> {
        match self {
            Type::Milliseconds(..) => {
                Some(Duration::from_millis(self.parse(text.as_bytes()).ok()?.unsigned_abs()))
            }
            _ => parse_duration(text),
        }
    }

    /// Returns a result of [`Type::parse`] as CONFIG GET shows it: a keyword in lowercase, or a number without a unit.
    pub fn format(self, number: i64) -> String {
        match self {
            Type::Switch => if number == 0 { "no" } else { "yes" }.to_owned(),
            Type::Choice(keywords) => keywords[number as usize].to_owned(),
            Type::Size(..) | Type::Count(_) => (number as u64).to_string(),
            _ => number.to_string(),
        }
    }

    /// Returns `text` as CONFIG GET shows it.
    ///
    /// # Errors
    /// As [`Type::parse`].
    pub fn normalize(self, text: &str) -> Result<String, String> {
        self.parse(text.as_bytes()).map(|number| self.format(number))
    }
}

fn within<T: Copy + PartialOrd + Display>(number: Option<T>, min: T, max: T) -> Result<T, String> {
    let number = number.filter(|number| (min..=max).contains(number));
    number.ok_or_else(|| format!("argument must be between {min} and {max} inclusive"))
}

fn is_256_bit_hex(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Parses a size in Redis's notation: `1k` is 1000 bytes and `1kb` is 1024, and likewise for `m` and `g`. A number with
/// the suffix `b` or without a suffix is in bytes.
pub fn parse_memory_size(value: &str) -> Option<u64> {
    let value = value.to_ascii_lowercase();
    let digits = value.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = value.split_at(digits);
    let scale: u64 = match unit {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(scale)
}

fn parse_milliseconds(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| i64::try_from(parse_duration(text)?.as_millis()).ok())
}

/// Parses a number of seconds, or a whole number with one of the units `ms`, `s`, `m`, `h` and `d`.
fn parse_duration(text: &str) -> Option<Duration> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milliseconds_out_of_range_are_clamped_only_in_the_grammar_of_redis() {
        let kind = Type::Milliseconds(1_000, 60_000);
        for (text, ms, is_accepted) in
            [("15000", 15_000, true), ("5s", 5_000, true), ("5", 1_000, false), ("2m", 60_000, false)]
        {
            assert_eq!(kind.duration(text), Some(Duration::from_millis(ms)), "{text}");
            assert_eq!(kind.accepts(text), is_accepted, "{text}");
        }
        assert!(["", "-1", "soon"].iter().all(|text| kind.normalize(text).is_err()));
    }

    #[test]
    fn a_plain_number_means_seconds() {
        for (text, ms) in
            [("0", 0), ("10", 10_000), ("10s", 10_000), ("500ms", 500), ("2 m", 120_000), ("1d", 86_400_000)]
        {
            assert_eq!(parse_duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "s", "-1", "1.5s", "ten", "99999999999"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
