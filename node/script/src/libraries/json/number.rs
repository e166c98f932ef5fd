//! Numbers as text, in the way of C's `printf` and `strtod`, on which Redis's `cjson` relies.

use predis_resp::IntegerText;

/// Appends a number as `%.{precision}g` formats it. `precision` must be between 1 and 18.
pub(super) fn format(number: f64, precision: usize, out: &mut Vec<u8>) {
    let integer = number as i64;
    if (integer as f64).to_bits() == number.to_bits() && integer.unsigned_abs() < 10_u64.pow(precision as u32)
    {
        return out.extend_from_slice(IntegerText::new(integer).as_bytes());
    }
    // The notation depends on the exponent after rounding.
    let scientific = format!("{number:.*e}", precision - 1);
    let Some((digits, exponent)) = scientific.split_once('e') else {
        // NaN and the infinities have no exponent.
        return out.extend(scientific.to_lowercase().bytes());
    };
    let exponent: i32 = exponent.parse().unwrap_or_default();
    if (-4..precision as i32).contains(&exponent) {
        let decimals = (precision as i32 - 1 - exponent) as usize;
        out.extend(without_trailing_zeros(&format!("{number:.decimals$}")).bytes());
    } else {
        out.extend(format!("{}e{exponent:+03}", without_trailing_zeros(digits)).bytes());
    }
}

fn without_trailing_zeros(digits: &str) -> &str {
    if digits.contains('.') { digits.trim_end_matches('0').trim_end_matches('.') } else { digits }
}

/// Returns true if `text` begins with something that `strtod` accepts and JSON does not: a plus sign, a leading zero, a
/// hexadecimal number, an infinity or NaN.
pub(super) fn is_beyond_json(text: &[u8]) -> bool {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    text.starts_with(b"+")
        || matches!(unsigned, [b'0', b'x' | b'X' | b'0'..=b'9', ..])
        || starts_with_word(unsigned, "inf")
        || starts_with_word(unsigned, "nan")
}

/// Parses the longest prefix of `text` that is a number. Returns the number and the length of the prefix.
pub(super) fn parse_prefix(text: &[u8]) -> Option<(f64, usize)> {
    let sign_len = usize::from(matches!(text.first(), Some(b'+' | b'-')));
    let unsigned = &text[sign_len..];
    let words = [("infinity", f64::INFINITY), ("inf", f64::INFINITY), ("nan", f64::NAN)];
    let (magnitude, len) = match words.into_iter().find(|(word, _)| starts_with_word(unsigned, word)) {
        Some((word, number)) => (number, word.len()),
        None => parse_hexadecimal(unsigned).or_else(|| parse_decimal(unsigned))?,
    };
    Some((if text.starts_with(b"-") { -magnitude } else { magnitude }, sign_len + len))
}

fn parse_decimal(text: &[u8]) -> Option<(f64, usize)> {
    let mantissa_len = mantissa_len(text, 10)?;
    let len = mantissa_len + exponent_len(&text[mantissa_len..], b'e');
    Some((std::str::from_utf8(&text[..len]).ok()?.parse().ok()?, len))
}

/// Parses a prefix such as `0x1f` or `0x1.8p3`, whose exponent is a power of two.
fn parse_hexadecimal(text: &[u8]) -> Option<(f64, usize)> {
    let text = text.get(2..).filter(|_| starts_with_word(text, "0x"))?;
    let (mantissa, rest) = text.split_at(mantissa_len(text, 16)?);
    let exponent = &rest[..exponent_len(rest, b'p')];
    let digits = mantissa.iter().filter_map(|digit| char::from(*digit).to_digit(16));
    let integer = digits.fold(0.0, |number, digit| number * 16.0 + f64::from(digit));
    let fraction_digits = mantissa.iter().rev().position(|byte| *byte == b'.').unwrap_or(0);
    let power: f64 = match exponent {
        [_, power @ ..] => std::str::from_utf8(power).ok()?.parse().ok()?,
        [] => 0.0,
    };
    let number = if integer == 0.0 { 0.0 } else { integer * (power - 4.0 * fraction_digits as f64).exp2() };
    Some((number, 2 + mantissa.len() + exponent.len()))
}

/// Returns the length of the digits and the optional point at the start of `text`, or `None` if there is no digit.
fn mantissa_len(text: &[u8], radix: u32) -> Option<usize> {
    let whole = digit_count(text, radix);
    match text[whole..].strip_prefix(b".").map(|fraction| digit_count(fraction, radix)) {
        None | Some(0) if whole == 0 => None,
        None => Some(whole),
        Some(fraction) => Some(whole + 1 + fraction),
    }
}

/// Returns the length of the exponent at the start of `text`, including its letter, or 0 if there is no complete one.
fn exponent_len(text: &[u8], letter: u8) -> usize {
    if !text.first().is_some_and(|first| first.eq_ignore_ascii_case(&letter)) {
        return 0;
    }
    let prefix_len = 1 + usize::from(matches!(text.get(1), Some(b'+' | b'-')));
    match digit_count(&text[prefix_len..], 10) {
        0 => 0,
        digits => prefix_len + digits,
    }
}

fn digit_count(text: &[u8], radix: u32) -> usize {
    text.iter().take_while(|byte| char::from(**byte).is_digit(radix)).count()
}

fn starts_with_word(text: &[u8], word: &str) -> bool {
    text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn numbers_are_formatted_as_the_c_library_does() {
        let lua = mlua::Lua::new();
        let printf: mlua::Function = lua.load("string.format").eval().unwrap();
        let mut rng = SplitMix64::new(1);
        let edges =
            [0.0, -0.0, 0.5, 2.5, 9.5, 99.99, 1e-4, 9.9999e-5, 1e14, 1e14 - 1.0, 1e300, f64::NEG_INFINITY];
        let random: Vec<f64> = (0..500)
            .map(|_| (rng.next_u64() as i64 >> rng.below(64)) as f64 / 10_f64.powi(rng.below(24) as i32))
            .collect();
        for number in edges.into_iter().chain(random) {
            for precision in 1..=14 {
                let mut out = Vec::new();
                format(number, precision, &mut out);
                let expected: String = printf.call((format!("%.{precision}g"), number)).unwrap();
                assert_eq!(String::from_utf8(out).unwrap(), expected, "{number:e} with {precision} digits");
            }
        }
    }

    #[test]
    fn the_longest_prefix_is_parsed() {
        for (text, expected) in [
            ("-12.5e-1,", Some((-1.25, 8))),
            ("1e+", Some((1.0, 1))),
            ("1.]", Some((1.0, 2))),
            ("-.5", Some((-0.5, 3))),
            ("0x1.8p1", Some((3.0, 7))),
            ("0xg", Some((0.0, 1))),
            ("+Infinite", Some((f64::INFINITY, 4))),
            ("1e999", Some((f64::INFINITY, 5))),
            ("-.", None),
            ("-", None),
        ] {
            assert_eq!(parse_prefix(text.as_bytes()), expected, "{text}");
        }
    }
}
