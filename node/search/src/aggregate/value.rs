//! The values in the rows of an aggregation.

use crate::args::number;
use crate::error::{Error, excerpt};
use crate::results::number_text;
use bytes::Bytes;
use predis_resp::Reply;
use std::cmp::Ordering;

#[derive(Clone, Debug, Default)]
pub(super) enum Value {
    /// The document lacks the field. Replies leave it out.
    #[default]
    Missing,
    Null,
    Number(f64),
    Text(Bytes),
    List(Vec<Value>),
    /// What a JSON path matches, from dialect 3 on. Steps compute with the first match, and replies have the array of all.
    Matches {
        first: Box<Value>,
        array: Bytes,
    },
}

impl Value {
    pub(super) fn of_bool(is_true: bool) -> Value {
        Value::Number(u8::from(is_true).into())
    }

    pub(super) fn is_absent(&self) -> bool {
        matches!(self, Value::Missing | Value::Null)
    }

    pub(super) fn or_null(self) -> Value {
        if self.is_absent() { Value::Null } else { self }
    }

    pub(super) fn is_true(&self) -> bool {
        match self {
            Value::Missing | Value::Null => false,
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::List(items) => !items.is_empty(),
            Value::Matches { first, .. } => first.is_true(),
        }
    }

    /// Returns the number that it is or spells.
    pub(super) fn as_number(&self) -> Option<f64> {
        match self {
            Value::Number(number) => Some(*number),
            Value::Text(text) => number(text),
            _ => None,
        }
    }

    pub(super) fn to_number(&self) -> Result<f64, Error> {
        self.as_number().ok_or_else(|| {
            Error::Invalid(format!("Could not convert value to a number: '{}'", excerpt(&self.to_text())))
        })
    }

    /// Returns it as text. A list has commas between its items.
    pub(super) fn to_text(&self) -> Bytes {
        match self {
            Value::Missing | Value::Null => Bytes::new(),
            Value::Number(number) => number_text(*number).into(),
            Value::Text(text) | Value::Matches { array: text, .. } => text.clone(),
            Value::List(items) => items.iter().map(Value::to_text).collect::<Vec<_>>().join(&b',').into(),
        }
    }

    /// Returns the items of a list, or else the value itself.
    pub(super) fn items(&self) -> &[Value] {
        if let Value::List(items) = self { items } else { std::slice::from_ref(self) }
    }

    pub(super) fn size_bytes(&self) -> usize {
        size_of::<Value>()
            + match self {
                Value::Text(text) => text.len(),
                Value::List(items) => items.iter().map(Value::size_bytes).sum(),
                Value::Matches { first, array } => first.size_bytes() + array.len(),
                _ => 0,
            }
    }

    /// Returns the reply for a client, in which numbers are strings.
    pub(super) fn into_reply(self) -> Reply {
        match self {
            Value::Missing | Value::Null => Reply::Null,
            Value::List(items) => Reply::Array(items.into_iter().map(Value::into_reply).collect()),
            other => Reply::Bulk(other.to_text()),
        }
    }

    /// Encodes it for another node.
    pub(super) fn encode(self) -> Reply {
        match self {
            Value::Missing => Reply::Boolean(false),
            Value::Null => Reply::Null,
            Value::Number(number) => Reply::Double(number),
            Value::Text(text) => Reply::Bulk(text),
            Value::List(items) => Reply::Array(items.into_iter().map(Value::encode).collect()),
            Value::Matches { first, array } => Reply::Map(vec![(Reply::Bulk(array), first.encode())]),
        }
    }

    /// Decodes the result of [`Value::encode`], or a field of a search's result.
    pub(super) fn decode(reply: Reply) -> Value {
        match reply {
            Reply::Null => Value::Null,
            Reply::Double(number) => Value::Number(number),
            Reply::Bulk(text) => Value::Text(text),
            Reply::Array(items) => Value::List(items.into_iter().map(Value::decode).collect()),
            Reply::Map(mut pairs) => match pairs.pop() {
                Some((Reply::Bulk(array), first)) => {
                    Value::Matches { first: Value::decode(first).into(), array }
                }
                _ => Value::Missing,
            },
            _ => Value::Missing,
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Value::Missing | Value::Null => 0,
            Value::Number(_) => 1,
            Value::Text(_) => 2,
            Value::List(_) => 3,
            Value::Matches { .. } => 4,
        }
    }
}

/// The order of groups and of SORTBY. Values of different types are ordered by type, and NaN is the greatest number.
impl Ord for Value {
    fn cmp(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Number(left), Value::Number(right)) => {
                left.partial_cmp(right).unwrap_or_else(|| left.is_nan().cmp(&right.is_nan()))
            }
            (Value::Text(left), Value::Text(right)) => left.cmp(right),
            (Value::List(left), Value::List(right)) => left.cmp(right),
            (Value::Matches { array: left, .. }, Value::Matches { array: right, .. }) => left.cmp(right),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

/// One document or group on its way through the steps.
#[derive(Clone, Debug, Default)]
pub(super) struct Row {
    /// It breaks ties. It is a document's key, so that results do not depend on the node, and later the row's position.
    pub(super) order: Value,
    /// The value of each column. Those beyond the end are missing.
    pub(super) values: Vec<Value>,
    /// The further fields of `LOAD *`, as names and values in turn.
    pub(super) others: Vec<Value>,
}

impl Row {
    /// Returns the value of a column with which steps compute.
    pub(super) fn get(&self, column: usize) -> &Value {
        match self.get_whole(column) {
            Value::Matches { first, .. } => first,
            value => value,
        }
    }

    /// Returns the value of a column as replies have it.
    pub(super) fn get_whole(&self, column: usize) -> &Value {
        self.values.get(column).unwrap_or(&Value::Missing)
    }

    pub(super) fn set(&mut self, column: usize, value: Value) {
        if self.values.len() <= column {
            self.values.resize(column + 1, Value::Missing);
        }
        self.values[column] = value;
    }

    pub(super) fn size_bytes(&self) -> usize {
        let values = self.values.iter().chain(&self.others).chain([&self.order]);
        size_of::<Row>() + values.map(Value::size_bytes).sum::<usize>()
    }
}
