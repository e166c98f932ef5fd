//! Parses numbers in the notations that programs and spreadsheets write, such as `100.0` and `1e+05`. Never panics on
//! any input.

/// The power of ten that makes milliseconds of seconds.
pub(super) const SECONDS: i64 = 3;

/// Decimal digits and nothing else, at least one, that fit 64 bits.
pub(super) fn whole(text: &[u8]) -> Option<u64> {
    if text.is_empty() {
        return None;
    }
    text.iter().try_fold(0u64, |number, byte| {
        let digit = byte.is_ascii_digit().then_some(u64::from(byte.wrapping_sub(b'0')))?;
        number.checked_mul(10)?.checked_add(digit)
    })
}

/// A whole number, also as `100.0` or `1e+05`; `comma` says that a comma may be the decimal point.
pub(super) fn size(text: &[u8], comma: bool) -> Option<u64> {
    if let Some(number) = whole(text) {
        return Some(number);
    }
    // `4.000` is four to some and four thousand to others.
    if let [.., b'.' | b',', a, b, c] = text
        && [a, b, c].iter().all(|digit| digit.is_ascii_digit())
    {
        return None;
    }
    scaled(text, 0, comma).and_then(|(number, is_exact)| is_exact.then_some(number))
}

/// Whether this is how a spreadsheet rounds a long number, such as `1.23457E+18`.
pub(super) fn is_rounded(text: &[u8]) -> bool {
    let [b'1'..=b'9', rest @ ..] = text else { return false };
    let exponent = match rest {
        [b'.' | b',', fraction @ ..] => {
            let digits = fraction.iter().take_while(|byte| byte.is_ascii_digit()).count();
            &fraction[digits..]
        }
        _ => rest,
    };
    matches!(exponent, [b'E', b'+', digits @ ..] if digits.len() >= 2 && digits.iter().all(u8::is_ascii_digit))
}

/// A time in a unit of which `tens`, a power of ten, makes milliseconds. Finer digits are dropped.
pub(super) fn milliseconds(text: &[u8], tens: i64, comma: bool) -> Option<u64> {
    if tens == SECONDS
        && let Some(seconds) = whole(text)
    {
        return seconds.checked_mul(1000);
    }
    decimal(text, tens, comma)
}

/// Returns a decimal number times ten to the power of `tens`, without its fraction.
pub(super) fn decimal(text: &[u8], tens: i64, comma: bool) -> Option<u64> {
    scaled(text, tens, comma).map(|(number, _)| number)
}

/// A decimal number times a power of ten, cut to a whole one; and whether nothing but zeros was cut off.
fn scaled(text: &[u8], tens: i64, comma: bool) -> Option<(u64, bool)> {
    let (text, tens) = match text.iter().position(|byte| matches!(byte, b'e' | b'E')) {
        Some(at) => (&text[..at], tens.checked_add(exponent(&text[at + 1..])?)?),
        None => (text, tens),
    };
    let point = text.iter().position(|byte| *byte == b'.' || comma && *byte == b',');
    let (before, after) = match point {
        Some(at) if at + 1 < text.len() => (&text[..at], &text[at + 1..]),
        Some(_) => return None,
        None => (text, &text[text.len()..]),
    };
    if before.is_empty() {
        return None;
    }
    // How many digits make up the whole number, once the point has moved.
    let kept = tens.checked_add(before.len() as i64)?;
    let (mut number, mut is_exact) = (0u64, true);
    for (at, byte) in (0i64..).zip(before.iter().chain(after)) {
        if !byte.is_ascii_digit() {
            return None;
        }
        let digit = u64::from(byte - b'0');
        if at < kept {
            number = number.checked_mul(10)?.checked_add(digit)?;
        } else {
            is_exact &= digit == 0;
        }
    }
    // The zeros that are missing. A number that is not 0 soon has too many.
    for _ in (before.len() + after.len()) as i64..kept {
        if number == 0 {
            break;
        }
        number = number.checked_mul(10)?;
    }
    Some((number, is_exact))
}

/// What stands behind the `e` of `1.5e+05`.
fn exponent(text: &[u8]) -> Option<i64> {
    let (digits, sign) = match text {
        [b'+', digits @ ..] => (digits, 1),
        [b'-', digits @ ..] => (digits, -1),
        digits => (digits, 1),
    };
    Some(sign * i64::try_from(whole(digits)?).ok()?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sizes_are_whole_numbers_however_they_are_written() {
        let read = |text: &str| size(text.as_bytes(), false);
        for text in ["100", "0100", "100.0", "100.00", "1e2", "1E+02", "1.0e2", "1000e-1", "0.1e3"] {
            assert_eq!(read(text), Some(100), "{text}");
        }
        assert_eq!(read("18446744073709551615"), Some(u64::MAX));
        assert_eq!((read("0e99999999"), read("0.0")), (Some(0), Some(0)));
        for text in ["", "-1", "+1", "1.5", "1 ", ".5", "1.", "1.0.0", "1e", "e1", "1e1.0", "1e-1", "0x10"] {
            assert_eq!(read(text), None, "{text}");
        }
        for text in ["18446744073709551616", "1e20", "1e99999999999", "1e-9223372036854775808", "NaN"] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn commas_are_points_only_where_they_may_be() {
        assert_eq!((size(b"12,0", true), size(b"12,0", false)), (Some(12), None));
        for grouped in ["4.000", "4,000", "1.234.000", "1,000.0"] {
            assert_eq!(size(grouped.as_bytes(), true), None, "{grouped}");
        }
        let seconds = |text: &str, comma| milliseconds(text.as_bytes(), SECONDS, comma);
        assert_eq!((seconds("12,5", true), seconds("12,5", false)), (Some(12_500), None));
    }

    #[test]
    fn rounded_numbers_are_known() {
        for text in ["1.23457E+18", "1,23457E+18", "7E+10", "1.23456789012346E+018"] {
            assert!(is_rounded(text.as_bytes()), "{text}");
        }
        // R writes 100000 as 1e+05, and 100001 with all its digits.
        for text in ["", "7", "70000000068", "1.5", "1e+05", "7E10", "7E+1", "E+10", "7E+10x", "user:7E+10"] {
            assert!(!is_rounded(text.as_bytes()), "{text}");
        }
    }

    #[test]
    fn times_are_cut_to_milliseconds() {
        let seconds = |text: &str| milliseconds(text.as_bytes(), SECONDS, false);
        assert_eq!(
            (seconds("12"), seconds("12.5"), seconds("1.0429")),
            (Some(12_000), Some(12_500), Some(1042))
        );
        assert_eq!(seconds("1.5857064e9"), Some(1_585_706_400_000));
        assert_eq!(seconds("18446744073709552"), None, "too many");
        let of = |tens| milliseconds(b"1585706400123456789", tens, false);
        assert_eq!(
            (of(0), of(-3), of(-6)),
            (Some(1_585_706_400_123_456_789), Some(1_585_706_400_123_456), Some(1_585_706_400_123))
        );
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(
            text in prop::collection::vec(any::<u8>(), 0..30), tens in -6..=3i64, comma in any::<bool>(),
        ) {
            let _ = (size(&text, comma), milliseconds(&text, tens, comma));
        }

        #[test]
        fn nearly_right_numbers_are_read_or_refused(text in "[0-9.,eE+-]{0,30}", tens in -6..=3i64) {
            if let Some(number) = size(text.as_bytes(), false) {
                prop_assert!((text.parse::<f64>().unwrap() - number as f64).abs() <= number as f64 / 1e9);
            }
            let _ = milliseconds(text.as_bytes(), tens, true);
        }

        #[test]
        fn what_is_written_is_read_back(ms in any::<u64>(), bytes in any::<u64>()) {
            let seconds = format!("{}.{:03}", ms / 1000, ms % 1000);
            prop_assert_eq!(milliseconds(seconds.as_bytes(), SECONDS, false), Some(ms));
            prop_assert_eq!(size(bytes.to_string().as_bytes(), true), Some(bytes));
        }
    }
}
