//! The functions of expressions. Times are seconds since the Unix epoch, and are interpreted in UTC.

use super::value::Value;
use crate::error::{Error, excerpt};
use crate::geo::{Point, parse_point};
use crate::text::map_text;
use bytes::Bytes;
use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, Timelike, Utc};
use predis_types::earth;
use std::fmt::Write;
use std::ops::RangeInclusive;

/// The maximum size of a function's result, unless its arguments are as large. Without it, nested calls could double it each time.
const MAX_RESULT_BYTES: usize = 1 << 20;

const ISO_FORMAT: &str = "%FT%TZ";

#[derive(Debug)]
pub(super) struct Function {
    name: &'static str,
    pub(super) arity: RangeInclusive<usize>,
    body: Body,
}

#[derive(Debug)]
enum Body {
    /// It gives NaN for anything but a number.
    Math(fn(f64) -> f64),
    /// It gives null for anything but a time.
    Time(fn(DateTime<Utc>) -> i64),
    /// It gives null if an argument is missing.
    Strict(fn(&[Value]) -> Result<Value, Error>),
    Any(fn(&[Value]) -> Result<Value, Error>),
}

const fn unary(name: &'static str, body: Body) -> Function {
    Function { name, arity: 1..=1, body }
}

static FUNCTIONS: &[Function] = &[
    unary("abs", Body::Math(f64::abs)),
    unary("ceil", Body::Math(f64::ceil)),
    unary("floor", Body::Math(f64::floor)),
    unary("exp", Body::Math(f64::exp)),
    unary("log", Body::Math(f64::ln)),
    unary("log2", Body::Math(f64::log2)),
    unary("sqrt", Body::Math(f64::sqrt)),
    unary("minute", Body::Time(|time| time.timestamp() - i64::from(time.second()))),
    unary("hour", Body::Time(|time| time.timestamp() - i64::from(time.num_seconds_from_midnight() % 3600))),
    unary("day", Body::Time(midnight)),
    unary("month", Body::Time(|time| midnight(time) - 86_400 * i64::from(time.day0()))),
    unary("dayofweek", Body::Time(|time| time.weekday().num_days_from_sunday().into())),
    unary("dayofmonth", Body::Time(|time| time.day().into())),
    unary("dayofyear", Body::Time(|time| time.ordinal0().into())),
    unary("monthofyear", Body::Time(|time| time.month0().into())),
    unary("year", Body::Time(|time| time.year().into())),
    Function { name: "timefmt", arity: 1..=2, body: Body::Strict(format_time) },
    Function { name: "parsetime", arity: 2..=2, body: Body::Strict(parse_time) },
    unary("exists", Body::Any(|args| Ok(Value::of_bool(!args[0].is_absent())))),
    unary("to_number", Body::Strict(|args| args[0].to_number().map(Value::Number))),
    unary("to_str", Body::Strict(|args| Ok(Value::Text(args[0].to_text())))),
    unary(
        "lower",
        Body::Strict(|args| Ok(Value::Text(map_text(&args[0].to_text(), str::to_lowercase).into()))),
    ),
    unary(
        "upper",
        Body::Strict(|args| Ok(Value::Text(map_text(&args[0].to_text(), str::to_uppercase).into()))),
    ),
    unary("strlen", Body::Strict(|args| Ok(Value::Number(args[0].to_text().len() as f64)))),
    Function {
        name: "startswith",
        arity: 2..=2,
        body: Body::Strict(|args| Ok(Value::of_bool(args[0].to_text().starts_with(&args[1].to_text())))),
    },
    Function {
        name: "contains",
        arity: 2..=2,
        body: Body::Strict(|args| {
            Ok(
                Value::Number(
                    memchr::memmem::find_iter(&args[0].to_text(), &args[1].to_text()).count() as f64
                ),
            )
        }),
    },
    Function { name: "substr", arity: 3..=3, body: Body::Strict(substring) },
    Function { name: "split", arity: 1..=3, body: Body::Strict(split) },
    Function { name: "format", arity: 1..=usize::MAX, body: Body::Any(format) },
    Function { name: "geodistance", arity: 2..=4, body: Body::Strict(distance) },
];

impl Function {
    pub(super) fn named(name: &str) -> Option<&'static Function> {
        FUNCTIONS.iter().find(|function| function.name == name)
    }

    /// The number of arguments must be within the arity.
    pub(super) fn call(&self, args: &[Value]) -> Result<Value, Error> {
        match self.body {
            Body::Math(compute) => Ok(Value::Number(args[0].as_number().map_or(f64::NAN, compute))),
            Body::Time(compute) => {
                Ok(time_of(&args[0]).map_or(Value::Null, |time| Value::Number(compute(time) as f64)))
            }
            Body::Strict(_) if args.iter().any(Value::is_absent) => Ok(Value::Null),
            Body::Strict(compute) | Body::Any(compute) => compute(args),
        }
    }
}

fn too_large(function: &str) -> Error {
    Error::Invalid(format!("The result of {function} is larger than 1 MiB"))
}

fn time_of(value: &Value) -> Option<DateTime<Utc>> {
    DateTime::from_timestamp(value.as_number().filter(|seconds| seconds.is_finite())?.floor() as i64, 0)
}

fn midnight(time: DateTime<Utc>) -> i64 {
    time.timestamp() - i64::from(time.num_seconds_from_midnight())
}

fn format_time(args: &[Value]) -> Result<Value, Error> {
    let Some(time) = time_of(&args[0]) else { return Ok(Value::Null) };
    let layout = args.get(1).map_or(Bytes::from_static(ISO_FORMAT.as_bytes()), Value::to_text);
    let mut text = String::new();
    write!(text, "{}", time.format(&String::from_utf8_lossy(&layout)))
        .map_err(|_| Error::Invalid(format!("Invalid format for timefmt: '{}'", excerpt(&layout))))?;
    if text.len() > MAX_RESULT_BYTES { Err(too_large("timefmt")) } else { Ok(Value::Text(text.into())) }
}

fn parse_time(args: &[Value]) -> Result<Value, Error> {
    let [text, layout] = [&args[0], &args[1]].map(|arg| String::from_utf8_lossy(&arg.to_text()).into_owned());
    let date = || NaiveDate::parse_from_str(&text, &layout).map(NaiveDateTime::from);
    let time = NaiveDateTime::parse_from_str(&text, &layout).or_else(|_| date());
    Ok(time.map_or(Value::Null, |time| Value::Number(time.and_utc().timestamp() as f64)))
}

/// A negative offset counts from the end, and a negative length leaves that many bytes out. As in Redis, an offset outside the text
/// gives nothing.
fn substring(args: &[Value]) -> Result<Value, Error> {
    let text = args[0].to_text();
    let position = |number: f64, len: usize| {
        let distance = (number.abs() as usize).min(len);
        if number < 0.0 { len - distance } else { distance }
    };
    let offset = args[1].to_number()?;
    let start = if offset < -(text.len() as f64) { text.len() } else { position(offset, text.len()) };
    let len = position(args[2].to_number()?, text.len() - start);
    Ok(Value::Text(text.slice(start..start + len)))
}

fn split(args: &[Value]) -> Result<Value, Error> {
    let text = args[0].to_text();
    let byte_set = |position: usize, default: &'static str| {
        let mut set = [false; 256];
        args.get(position)
            .map_or(default.into(), Value::to_text)
            .iter()
            .for_each(|byte| set[usize::from(*byte)] = true);
        move |byte: &u8| set[usize::from(*byte)]
    };
    let (is_separator, is_stripped) = (byte_set(1, ","), byte_set(2, " "));
    let parts = text.split(is_separator).filter_map(|part| {
        let start = part.iter().position(|byte| !is_stripped(byte))?;
        let end = part.iter().rposition(|byte| !is_stripped(byte))?;
        Some(Value::Text(text.slice_ref(&part[start..=end])))
    });
    let max_items = MAX_RESULT_BYTES / size_of::<Value>();
    let items: Vec<Value> = parts.take(max_items + 1).collect();
    if items.len() > max_items { Err(too_large("split")) } else { Ok(Value::List(items)) }
}

fn format(args: &[Value]) -> Result<Value, Error> {
    let layout = args[0].to_text();
    let mut values = args[1..].iter();
    let mut bytes = layout.iter();
    let mut text = Vec::new();
    while let Some(byte) = bytes.next() {
        match (*byte == b'%').then(|| bytes.next()) {
            None | Some(Some(b'%')) => text.push(*byte),
            Some(Some(b's')) => {
                match values.next().ok_or_else(|| Error::invalid("Not enough arguments for format"))? {
                    Value::Missing | Value::Null => text.extend_from_slice(b"(null)"),
                    value => text.extend_from_slice(&value.to_text()),
                }
            }
            Some(_) => return Err(Error::invalid("Unknown format specifier passed: use %s or %%")),
        }
        if text.len() > MAX_RESULT_BYTES {
            return Err(too_large("format"));
        }
    }
    Ok(Value::Text(text.into()))
}

/// Returns the distance in metres, to a centimetre. Each point is two numbers, or a string with both.
fn distance(mut args: &[Value]) -> Result<Value, Error> {
    let mut next_point = || -> Option<Point> {
        let first = args.split_off_first()?;
        match first.as_number() {
            Some(longitude) => Some([longitude, args.split_off_first()?.as_number()?]),
            None => parse_point(&first.to_text()).ok(),
        }
    };
    let metres = next_point().zip(next_point()).map(|(from, to)| earth::distance_m(from, to));
    Ok(Value::Number(metres.map_or(f64::NAN, |metres| (metres * 100.0).round() / 100.0)))
}
