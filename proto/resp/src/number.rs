//! Numbers as text, both ways. Knows nothing of frames.

/// The longest text of an `i64`: a sign and 19 digits.
const MAX_DIGITS: usize = 20;

/// Reads an integer as strictly as Redis does: decimal digits with an optional minus sign, no plus sign, no
/// leading zeros, no spaces, no `-0`. `None` for anything else and for what does not fit.
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [b'0'] => return Some(0),
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    if digits.len() >= MAX_DIGITS || !matches!(digits.first(), Some(b'1'..=b'9')) {
        return None;
    }
    let mut magnitude: u64 = 0;
    for &digit in digits {
        // Nineteen digits cannot overflow a u64.
        magnitude = magnitude * 10 + u64::from(digit.checked_sub(b'0').filter(|d| *d <= 9)?);
    }
    if negative { 0i64.checked_sub_unsigned(magnitude) } else { i64::try_from(magnitude).ok() }
}

/// Reads a decimal number or an infinity. `None` for NaN, and for what is too large or too small to be held.
pub fn parse_double(text: &[u8]) -> Option<f64> {
    let value: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    let mut digits = text.iter().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
    let is_lost = (value == 0.0 || value.is_infinite()) && digits.any(|byte| (b'1'..=b'9').contains(byte));
    (!value.is_nan() && !is_lost).then_some(value)
}

/// The shortest text that reads back as the same number, with an exponent where Redis writes one.
pub fn double_text(value: f64) -> String {
    if value.is_nan() {
        return "nan".to_owned();
    }
    if value.fract() == 0.0 && (1.0..=(i64::MAX / 2) as f64).contains(&value.abs()) {
        return (value as i64).to_string();
    }
    let scientific = format!("{value:e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent: i32 = exponent.parse().unwrap_or_default();
    let last = exponent + 1 - digits.bytes().filter(u8::is_ascii_digit).count() as i32;
    if (-6..8).contains(&last) || exponent.abs() < 4 {
        value.to_string()
    } else {
        format!("{digits}e{exponent:+}")
    }
}

/// Writes an integer's decimal text so that it ends before `end`; where it begins.
#[inline]
pub(crate) fn write_before(end: usize, value: i64, bytes: &mut [u8]) -> usize {
    let (mut start, mut rest) = (end, value.unsigned_abs());
    while rest >= 10 {
        start -= 2;
        bytes[start..start + 2].copy_from_slice(&TWO_DIGITS[(rest % 100) as usize]);
        rest /= 100;
    }
    if rest > 0 || start == end {
        start -= 1;
        bytes[start] = b'0' + rest as u8;
    }
    if value < 0 {
        start -= 1;
        bytes[start] = b'-';
    }
    start
}

/// The digits of each number below 100. Looking them up is cheaper than dividing.
pub(crate) const TWO_DIGITS: [[u8; 2]; 100] = {
    let mut digits = [[0; 2]; 100];
    let mut number = 0;
    while number < 100 {
        digits[number as usize] = [b'0' + number / 10, b'0' + number % 10];
        number += 1;
    }
    digits
};

/// An integer's decimal text, on the stack.
#[derive(Clone, Copy, Debug)]
pub struct IntegerText {
    bytes: [u8; MAX_DIGITS],
    start: usize,
}

impl IntegerText {
    /// The text of `value`.
    pub fn new(value: i64) -> Self {
        let mut bytes = [0; MAX_DIGITS];
        let start = write_before(MAX_DIGITS, value, &mut bytes);
        IntegerText { bytes, start }
    }

    /// The digits, with a minus sign before them when the integer is negative.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn extremes_round_trip() {
        for value in [0, 1, -1, 9, 10, -10, i64::MAX, i64::MIN, i64::MIN + 1] {
            let text = IntegerText::new(value);
            assert_eq!(text.as_bytes(), value.to_string().as_bytes());
            assert_eq!(parse_integer(text.as_bytes()), Some(value));
        }
    }

    #[test]
    fn anything_but_the_canonical_text_is_refused() {
        for text in [
            "",
            "-",
            "+1",
            "01",
            "-0",
            "-01",
            "00",
            " 1",
            "1 ",
            "1.0",
            "0x1",
            "/",
            ":",
            "1:",
            "9223372036854775808",
            "-9223372036854775809",
            "99999999999999999999",
            "18446744073709551616",
        ] {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn every_integer_round_trips(value in any::<i64>()) {
            prop_assert_eq!(parse_integer(IntegerText::new(value).as_bytes()), Some(value));
        }

        #[test]
        fn only_canonical_text_parses(text in "[-+ 0-9]{0,22}") {
            let canonical = text.parse::<i64>().ok().filter(|value| value.to_string() == text);
            prop_assert_eq!(parse_integer(text.as_bytes()), canonical);
        }
    }
}
