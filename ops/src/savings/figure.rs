//! A number that knows which inputs it lacks. Arithmetic passes them on, so a formula cannot forget to name one.

use super::prices::{Field, Prices};
use serde::{Serialize, Serializer, ser::SerializeStruct};
use std::{
    collections::BTreeSet,
    ops::{Add, Div, Mul, Sub},
};

/// Something that a figure is computed from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Input {
    Price(Field),
    Reads,
    BaselineHits,
    Nodes,
    Memory,
    Latency,
    OriginTime,
}

impl Input {
    pub(super) fn label(self) -> &'static str {
        match self {
            Input::Price(field) => field.label(),
            Input::Reads => "Measured reads",
            Input::BaselineHits => "Simulated hits of the baseline",
            Input::Nodes => "Measured node count",
            Input::Memory => "Measured memory",
            Input::Latency => "Measured command latency",
            Input::OriginTime => "Measured origin time of most misses",
        }
    }
}

impl Serialize for Input {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let field = if let Input::Price(field) = self { Some(field) } else { None };
        let mut object = serializer.serialize_struct("Input", 2)?;
        object.serialize_field("label", self.label())?;
        object.serialize_field("field", &field)?;
        object.end()
    }
}

/// A number, or the inputs that are missing for it. In JSON it is the number or `null`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Figure(Result<f64, BTreeSet<Input>>);

impl Figure {
    /// Returns the figure for an input that may be missing.
    pub(super) fn of(input: Input, value: Option<f64>) -> Figure {
        Figure(value.ok_or_else(|| [input].into()))
    }

    pub(super) fn price(prices: &Prices, field: Field) -> Figure {
        Figure::of(Input::Price(field), prices.get(field))
    }

    /// Returns the number, unless an input is missing or a divisor was zero.
    pub(super) fn value(&self) -> Option<f64> {
        self.0.as_ref().ok().copied().filter(|value| value.is_finite())
    }

    pub(super) fn missing(&self) -> impl Iterator<Item = Input> + '_ {
        self.0.as_ref().err().into_iter().flatten().copied()
    }

    /// Applies `operation`, or returns what either figure lacks.
    pub(super) fn combine(self, other: Figure, operation: impl FnOnce(f64, f64) -> f64) -> Figure {
        match (&self.0, &other.0) {
            (Ok(left), Ok(right)) => Figure(Ok(operation(*left, *right))),
            _ => Figure(Err(self.missing().chain(other.missing()).collect())),
        }
    }
}

impl From<f64> for Figure {
    fn from(value: f64) -> Figure {
        Figure(Ok(value))
    }
}

impl Serialize for Figure {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.value().serialize(serializer)
    }
}

macro_rules! arithmetic {
    ($($operator:ident::$method:ident),+) => {$(
        impl<T: Into<Figure>> $operator<T> for Figure {
            type Output = Figure;

            fn $method(self, other: T) -> Figure {
                self.combine(other.into(), f64::$method)
            }
        }
    )+};
}

arithmetic!(Add::add, Sub::sub, Mul::mul, Div::div);
