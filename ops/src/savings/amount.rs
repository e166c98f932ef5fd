//! Reads a number as people type it: `1,5`, `1,000.50`, `1 000,50 €`, `$3`, `12 ms` or `35%`.

/// Amounts must be below this, so that no product of them overflows.
pub(super) const LIMIT: f64 = 1e15;

/// A currency symbol, and the ISO 4217 codes that it stands for. The most common one is first.
struct Symbol {
    text: &'static str,
    codes: &'static [&'static str],
    /// Whether a comma in an amount with this symbol usually separates thousands.
    groups_by_comma: bool,
}

const SYMBOLS: [Symbol; 7] = [
    Symbol {
        text: "$",
        codes: &["USD", "CAD", "AUD", "NZD", "SGD", "HKD", "TWD", "MXN", "ARS", "CLP", "COP"],
        groups_by_comma: true,
    },
    Symbol { text: "€", codes: &["EUR"], groups_by_comma: false },
    Symbol { text: "£", codes: &["GBP"], groups_by_comma: true },
    Symbol { text: "¥", codes: &["JPY", "CNY"], groups_by_comma: true },
    Symbol { text: "₹", codes: &["INR"], groups_by_comma: true },
    Symbol { text: "₩", codes: &["KRW"], groups_by_comma: true },
    Symbol { text: "R$", codes: &["BRL"], groups_by_comma: false },
];

/// Why a text is not an amount. Each message follows the quoted text.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(super) enum AmountError {
    #[error("is not a number; write it like 1234.50")]
    NotANumber,
    #[error("is negative")]
    Negative,
    #[error("is too large; it must be below 1e15")]
    TooLarge,
    #[error("has separators in unexpected places; write it like 1234.50")]
    Separators,
    #[error("is ambiguous; write {whole} or {fraction}")]
    Ambiguous { whole: String, fraction: String },
    #[error("has the unit {0:?}, but must be in milliseconds")]
    NotMilliseconds(String),
    #[error("has the unit {0:?}, but must be a percentage")]
    NotAPercentage(String),
    #[error("is more than 100%")]
    AboveHundredPercent,
    #[error("has the unit {0:?}, but must be a plain number")]
    NotACount(String),
    #[error("has the unit {0:?}, which is not a currency")]
    NotACurrency(String),
    #[error("is not in the selected currency, {0}")]
    OtherCurrency(String),
}

/// Returns true if `text` has the form of an ISO 4217 code.
pub(super) fn is_currency_code(text: &str) -> bool {
    text.len() == 3 && text.bytes().all(|byte| byte.is_ascii_uppercase())
}

/// Reads a duration in milliseconds.
pub(super) fn milliseconds(text: &str) -> Result<f64, AmountError> {
    match split_unit(text)? {
        (digits, "" | "ms") => number(digits, false),
        (_, unit) => Err(AmountError::NotMilliseconds(unit.to_owned())),
    }
}

/// Reads a percentage from 0 to 100.
pub(super) fn percent(text: &str) -> Result<f64, AmountError> {
    let value = match split_unit(text)? {
        (digits, "" | "%") => number(digits, false)?,
        (_, unit) => return Err(AmountError::NotAPercentage(unit.to_owned())),
    };
    if value <= 100.0 { Ok(value) } else { Err(AmountError::AboveHundredPercent) }
}

/// Reads a number without a unit. It may be a mean, so it need not be whole.
pub(super) fn count(text: &str) -> Result<f64, AmountError> {
    match split_unit(text)? {
        (digits, "") => number(digits, false),
        (_, unit) => Err(AmountError::NotACount(unit.to_owned())),
    }
}

/// Reads a price. If it names a currency, that must be `currency`, or becomes it if there is none yet.
pub(super) fn money(text: &str, currency: &mut Option<String>) -> Result<f64, AmountError> {
    let (digits, unit) = split_unit(text)?;
    let symbol = SYMBOLS.iter().find(|symbol| symbol.text == unit);
    let codes = match symbol {
        Some(symbol) => symbol.codes,
        None if unit.is_empty() => return number(digits, false),
        None if is_currency_code(unit) => &[unit][..],
        None => return Err(AmountError::NotACurrency(unit.to_owned())),
    };
    let value = number(digits, symbol.is_some_and(|symbol| symbol.groups_by_comma))?;
    let selected = currency.get_or_insert_with(|| codes[0].to_owned());
    if codes.contains(&selected.as_str()) {
        Ok(value)
    } else {
        Err(AmountError::OtherCurrency(selected.clone()))
    }
}

/// Splits a text into its number and the unit before or after it.
fn split_unit(text: &str) -> Result<(&str, &str), AmountError> {
    let is_numeric = |character: char| character.is_ascii_digit() || matches!(character, '.' | ',');
    let (Some(first), Some(last)) = (text.find(is_numeric), text.rfind(is_numeric)) else {
        return Err(AmountError::NotANumber);
    };
    let digits = &text[first..=last];
    match (text[..first].trim(), text[last + 1..].trim()) {
        (before, _) if before.contains(['-', '−']) => Err(AmountError::Negative),
        (unit, "") | ("", unit) => Ok((digits, unit)),
        _ => Err(AmountError::NotANumber),
    }
}

fn number(text: &str, groups_by_comma: bool) -> Result<f64, AmountError> {
    let plain =
        if text.contains(['e', 'E']) { text.to_owned() } else { without_grouping(text, groups_by_comma)? };
    let value: f64 = plain.parse().map_err(|_| AmountError::NotANumber)?;
    if value < LIMIT { Ok(value) } else { Err(AmountError::TooLarge) }
}

/// Removes the separators of thousands, and turns a decimal comma into a point.
fn without_grouping(text: &str, groups_by_comma: bool) -> Result<String, AmountError> {
    let is_separator = |character: char| character.is_whitespace() || ".,'’".contains(character);
    if !text.chars().all(|character| character.is_ascii_digit() || is_separator(character)) {
        return Err(AmountError::NotANumber);
    }
    // Only the last point or comma can be the decimal mark, and only if it is the only one of its kind.
    let mark = text.rmatches(['.', ',']).next().filter(|mark| text.matches(mark).count() == 1);
    let (whole, fraction) = mark.and_then(|mark| text.split_once(mark)).unwrap_or((text, ""));
    let groups: Vec<&str> = whole.split(is_separator).collect();
    let can_lead = |group: &str| (1..=3).contains(&group.len()) && !group.starts_with('0');
    let is_grouped_well = match groups[..] {
        // In India, the groups before the last have two digits.
        [first, ref middle @ .., last] => {
            can_lead(first) && middle.iter().all(|group| matches!(group.len(), 2 | 3)) && last.len() == 3
        }
        _ => true,
    };
    if !is_grouped_well || fraction.contains(is_separator) {
        return Err(AmountError::Separators);
    }
    if groups.len() == 1 && can_lead(whole) && fraction.len() == 3 {
        let is_comma = mark == Some(",");
        if is_comma && groups_by_comma {
            return Ok(format!("{whole}{fraction}"));
        }
        // A point is the decimal mark, as in the saved prices, unless a trailing zero suggests thousands: 5.000.
        if is_comma || (fraction.ends_with('0') && !groups_by_comma) {
            let decimal = format!("{whole}.{fraction}");
            return Err(AmountError::Ambiguous {
                whole: format!("{whole}{fraction}"),
                fraction: decimal.trim_end_matches('0').trim_end_matches('.').to_owned(),
            });
        }
    }
    Ok(format!("{}.{fraction}", groups.concat()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn prices_are_read_as_people_type_them() {
        for (text, value) in [
            ("0", 0.0),
            (" 12 ", 12.0),
            (".5", 0.5),
            ("1,5", 1.5),
            ("0,125", 0.125),
            ("1.125", 1.125),
            ("1234,567", 1234.567),
            ("1,000.50", 1000.5),
            ("1.000,50", 1000.5),
            ("1,234,567", 1_234_567.0),
            ("1.234.567", 1_234_567.0),
            ("1\u{202f}000,50 €", 1000.5),
            ("CHF 1'000.50", 1000.5),
            ("₹1,00,000", 100_000.0),
            ("$3", 3.0),
            ("$1,000", 1000.0),
            ("$1.250", 1.25),
            ("3 USD", 3.0),
            ("2.5e-7", 2.5e-7),
        ] {
            assert_eq!(money(text, &mut None), Ok(value), "{text}");
        }
        assert_eq!([milliseconds("0,4 ms"), milliseconds("12")], [Ok(0.4), Ok(12.0)]);
    }

    #[test]
    fn other_text_is_rejected_with_its_cause() {
        for (text, cause) in [
            ("free", "not a number"),
            ("NaN", "not a number"),
            (".", "not a number"),
            ("1-2", "not a number"),
            ("$3/month", "not a number"),
            ("-1", "negative"),
            ("-$1", "negative"),
            ("1e15", "too large"),
            ("1e999", "too large"),
            ("1,2,3", "separators"),
            ("1.5 000", "separators"),
            ("12 34", "separators"),
            ("1,000", "write 1000 or 1"),
            ("€2.500", "write 2500 or 2.5"),
            ("10k", "\"k\", which is not a currency"),
        ] {
            let message = money(text, &mut None).unwrap_err().to_string();
            assert!(message.contains(cause), "{text} {message}");
        }
        assert_eq!(milliseconds("2 s"), Err(AmountError::NotMilliseconds("s".to_owned())));
    }

    #[test]
    fn a_symbol_selects_the_currency_or_must_agree_with_it() {
        let mut currency = None;
        assert_eq!(money("£2", &mut currency), Ok(2.0));
        assert_eq!(money("$2", &mut currency), Err(AmountError::OtherCurrency("GBP".to_owned())));
        assert_eq!(money("$2", &mut Some("CAD".to_owned())), Ok(2.0));
    }

    proptest! {
        #[test]
        fn a_saved_price_reads_back_unchanged(digits in 0..10_000_000u32, decimals in 0..8i32) {
            let value = f64::from(digits) / 10f64.powi(decimals);
            prop_assert_eq!(money(&value.to_string(), &mut None), Ok(value));
        }

        #[test]
        fn any_text_is_an_error_or_within_the_limits(text in "[0-9.,' e$€\u{a0}-]{0,12}|\\PC{0,8}") {
            if let Ok(value) = money(&text, &mut None) {
                prop_assert!((0.0..LIMIT).contains(&value));
            }
        }
    }
}
