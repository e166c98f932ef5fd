//! Numbers in canonical text, and the floating-point formats in which Redis can store an array.

use predis_resp::Reply;
use std::cmp::Ordering;

/// A number as commands compute with it. An integer above `i64::MAX` is stored exactly, but computed with as a float.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Number {
    Integer(i64),
    Float(f64),
}

impl Number {
    pub(crate) fn parse(text: &[u8]) -> Option<Number> {
        let text = str::from_utf8(text).ok()?;
        text.parse().map(Number::Integer).or_else(|_| text.parse().map(Number::Float)).ok()
    }

    pub(crate) fn to_float(self) -> f64 {
        match self {
            Number::Integer(integer) => integer as f64,
            Number::Float(float) => float,
        }
    }

    pub(crate) fn compare(self, other: Number) -> Option<Ordering> {
        match (self, other) {
            (Number::Integer(left), Number::Integer(right)) => Some(left.cmp(&right)),
            _ => self.to_float().partial_cmp(&other.to_float()),
        }
    }

    /// Returns the canonical text of a finite number.
    pub(crate) fn to_text(self) -> Vec<u8> {
        match self {
            Number::Integer(integer) => integer.to_string().into(),
            Number::Float(float) => ryu::Buffer::new().format(float).into(),
        }
    }
}

impl From<Number> for Reply {
    fn from(number: Number) -> Reply {
        match number {
            Number::Integer(integer) => Reply::Integer(integer),
            Number::Float(float) => Reply::Double(float),
        }
    }
}

/// A binary floating-point format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Precision {
    Bfloat16,
    Half,
    Single,
    Double,
}

impl Precision {
    /// Returns the number that the bits of this format stand for.
    pub(crate) fn decode(self, bits: u64) -> f64 {
        match self {
            Precision::Bfloat16 => f32::from_bits((bits as u32) << 16).into(),
            Precision::Half => {
                let fraction = (bits & 0x3ff) as f64;
                let magnitude = match bits >> 10 & 0x1f {
                    0 => fraction * power_of_two(-24),
                    0x1f => f64::INFINITY,
                    exponent => (1024.0 + fraction) * power_of_two(exponent as i64 - 25),
                };
                if bits & 0x8000 == 0 { magnitude } else { -magnitude }
            }
            Precision::Single => f32::from_bits(bits as u32).into(),
            Precision::Double => f64::from_bits(bits),
        }
    }

    /// Returns the nearest number of this format, which is infinite if `number` is out of its range.
    fn round(self, number: f64) -> f64 {
        let (fraction_bits, max_exponent) = match self {
            Precision::Bfloat16 => (7, 127),
            Precision::Half => (10, 15),
            Precision::Single => (23, 127),
            Precision::Double => return number,
        };
        let exponent = (number.to_bits() >> 52 & 0x7ff) as i64 - 1023;
        let unit = power_of_two(exponent.max(1 - max_exponent) - fraction_bits);
        let rounded = (number / unit).round_ties_even() * unit;
        if rounded.abs() < power_of_two(max_exponent + 1) { rounded } else { f64::INFINITY }
    }

    /// Rounds a number to this format, and returns the shortest decimal that identifies the result, as Redis prints it. Returns
    /// `None` if the number is out of the format's range.
    pub(crate) fn shorten(self, number: f64) -> Option<Number> {
        let rounded = Some(self.round(number)).filter(|rounded| rounded.is_finite())?;
        let shortest = match self {
            Precision::Single => ryu::Buffer::new().format(rounded as f32).parse().ok(),
            Precision::Bfloat16 | Precision::Half if rounded.fract() != 0.0 => {
                // Formatting rounds a tie to even, but Redis rounds it away from zero.
                let nudged = rounded.abs().next_up().copysign(rounded);
                let mut decimals = (0..5).filter_map(|digits| format!("{nudged:.digits$e}").parse().ok());
                decimals.find(|decimal| self.round(*decimal) == rounded)
            }
            _ => None,
        };
        Some(Number::Float(shortest.unwrap_or(rounded)))
    }
}

fn power_of_two(exponent: i64) -> f64 {
    f64::from_bits(((exponent + 1023) as u64) << 52)
}
