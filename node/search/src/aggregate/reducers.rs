//! The reducers of GROUPBY. Each row gives a [`State`], and states merge in any order, so nodes can reduce their own rows first.

use super::expression::Resolve;
use super::value::{Row, Value};
use crate::args::{Args, bad};
use crate::error::Error;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64;

/// The largest RANDOM_SAMPLE, which is Redis's.
const MAX_SAMPLE: usize = 1000;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Count,
    Statistic(fn(&Moments) -> f64),
    CountDistinct,
    List,
    Quantile(f64),
    First { by: Option<usize>, is_descending: bool },
    Sample(usize),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Reducer {
    kind: Kind,
    column: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Moments {
    count: f64,
    sum: f64,
    min: f64,
    max: f64,
    /// The sum of the squared differences from the mean.
    spread: f64,
}

impl Moments {
    const NONE: Moments =
        Moments { count: 0.0, sum: 0.0, min: f64::INFINITY, max: f64::NEG_INFINITY, spread: 0.0 };

    fn of(number: f64) -> Moments {
        Moments { count: 1.0, sum: number, min: number, max: number, spread: 0.0 }
    }

    fn mean(&self) -> f64 {
        self.sum / self.count
    }

    /// The spread is combined after Chan, Golub and LeVeque, which stays accurate for large, similar numbers.
    fn merge(self, other: Moments) -> Moments {
        let count = self.count + other.count;
        let weight = self.count * other.count / count;
        let shift = if weight > 0.0 { (self.mean() - other.mean()).powi(2) * weight } else { 0.0 };
        Moments {
            count,
            sum: self.sum + other.sum,
            min: self.min.min(other.min),
            max: self.max.max(other.max),
            spread: self.spread + other.spread + shift,
        }
    }
}

/// What a reducer knows of some rows of one group.
#[derive(Debug)]
pub(super) enum State {
    Moments(Moments),
    Numbers(Vec<f64>),
    /// Distinct values. For FIRST_VALUE and RANDOM_SAMPLE, each is a list that ends with the value, and whose start ranks it.
    Set(BTreeSet<Value>),
}

impl Reducer {
    /// Parses a reducer's arguments. Its name is in upper case.
    pub(super) fn parse(name: &str, mut args: Args<'_>, resolve: &mut Resolve<'_>) -> Result<Reducer, Error> {
        let mut column = |args: &mut Args<'_>| resolve(super::property_name(args.value(name)?));
        let simple = match name {
            "COUNT" => Some(Kind::Count),
            "SUM" => Some(Kind::Statistic(|moments| moments.sum)),
            "MIN" => Some(Kind::Statistic(|moments| moments.min)),
            "MAX" => Some(Kind::Statistic(|moments| moments.max)),
            "AVG" => Some(Kind::Statistic(Moments::mean)),
            "STDDEV" => {
                Some(Kind::Statistic(|moments| (moments.spread / (moments.count - 1.0).max(1.0)).sqrt()))
            }
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Some(Kind::CountDistinct),
            "TOLIST" => Some(Kind::List),
            "QUANTILE" | "FIRST_VALUE" | "RANDOM_SAMPLE" => None,
            _ => return Err(Error::Unsupported(format!("The reducer {name}"))),
        };
        let own_column = if name == "COUNT" { 0 } else { column(&mut args)? };
        let kind = match (simple, name) {
            (Some(kind), _) => kind,
            (_, "QUANTILE") => {
                let share = Some(args.non_negative(name)?).filter(|share| *share <= 1.0);
                // Redis takes the resolution of its estimate here.
                args.next();
                Kind::Quantile(share.ok_or_else(|| bad(name, "the quantile must be from 0 to 1"))?)
            }
            (_, "RANDOM_SAMPLE") => Kind::Sample(args.integer(name, 0..=MAX_SAMPLE)?),
            _ => {
                let by = args.accept("BY").then(|| column(&mut args)).transpose()?;
                Kind::First { by, is_descending: by.is_some() && !args.accept("ASC") && args.accept("DESC") }
            }
        };
        if args.0.is_empty() {
            Ok(Reducer { kind, column: own_column })
        } else {
            Err(bad(name, "too many arguments"))
        }
    }

    /// Returns the state of a group that has only this row. Values that a reducer cannot use are ignored.
    pub(super) fn state_of(self, row: &Row) -> State {
        let value = row.get(self.column);
        let numbers = value.items().iter().filter_map(Value::as_number).filter(|number| !number.is_nan());
        let ranked = |rank: Vec<Value>| {
            let entry = || Value::List(rank.into_iter().chain([row.order.clone(), value.clone()]).collect());
            State::Set((!value.is_absent()).then(entry).into_iter().collect())
        };
        match self.kind {
            Kind::Count => State::Moments(Moments::of(0.0)),
            Kind::Statistic(_) => {
                State::Moments(numbers.map(Moments::of).fold(Moments::NONE, Moments::merge))
            }
            Kind::Quantile(_) => State::Numbers(numbers.collect()),
            Kind::CountDistinct | Kind::List => {
                State::Set(value.items().iter().filter(|item| !item.is_absent()).cloned().collect())
            }
            Kind::First { by: None, .. } => ranked(Vec::new()),
            Kind::First { by: Some(by), is_descending } => {
                // A row without that value comes last in both directions.
                ranked(vec![Value::of_bool(row.get(by).is_absent() != is_descending), row.get(by).clone()])
            }
            Kind::Sample(_) => ranked(vec![Value::Number(xxh3_64(&row.order.to_text()) as f64)]),
        }
    }

    /// Adds `other` to `state`, and returns by how many bytes that has grown.
    pub(super) fn merge(self, state: &mut State, other: State) -> isize {
        match (state, other) {
            (State::Moments(moments), State::Moments(other)) => {
                *moments = moments.merge(other);
                0
            }
            (State::Numbers(numbers), State::Numbers(other)) => {
                numbers.extend_from_slice(&other);
                size_of_val(&other[..]) as isize
            }
            (State::Set(set), State::Set(other)) => {
                let mut grown = 0;
                for value in other {
                    let size_bytes = set_entry_bytes(&value);
                    grown += if set.insert(value) { size_bytes as isize } else { 0 };
                    let dropped = match self.kind {
                        Kind::First { is_descending: true, .. } if set.len() > 1 => set.pop_first(),
                        Kind::First { .. } if set.len() > 1 => set.pop_last(),
                        Kind::Sample(size) if set.len() > size.max(1) => set.pop_last(),
                        _ => None,
                    };
                    grown -= dropped.as_ref().map_or(0, set_entry_bytes) as isize;
                }
                grown
            }
            // The states of one reducer have the same variant.
            _ => 0,
        }
    }

    pub(super) fn finish(self, state: State) -> Value {
        let unranked = |entry: &Value| entry.items().last().cloned().unwrap_or(Value::Null);
        match (self.kind, state) {
            (Kind::Statistic(compute), State::Moments(moments)) => Value::Number(compute(&moments)),
            (_, State::Moments(moments)) => Value::Number(moments.count),
            (Kind::Quantile(share), State::Numbers(mut numbers)) if !numbers.is_empty() => {
                let rank = ((share * numbers.len() as f64).ceil() as usize).saturating_sub(1);
                Value::Number(*numbers.select_nth_unstable_by(rank, f64::total_cmp).1)
            }
            (_, State::Numbers(_)) => Value::Number(f64::NAN),
            (Kind::CountDistinct, State::Set(set)) => Value::Number(set.len() as f64),
            (Kind::First { .. }, State::Set(set)) => set.first().map_or(Value::Null, unranked),
            (Kind::Sample(size), State::Set(set)) => {
                Value::List(set.iter().take(size).map(unranked).collect())
            }
            (_, State::Set(set)) => Value::List(set.into_iter().collect()),
        }
    }

    /// Decodes the result of [`State::encode`].
    pub(super) fn decode(self, encoded: Value) -> Option<State> {
        let Value::List(items) = encoded else { return None };
        let numbers = || items.iter().map(Value::as_number).collect::<Option<Vec<f64>>>();
        Some(match self.kind {
            Kind::Count | Kind::Statistic(_) => {
                let [count, sum, min, max, spread] = numbers()?.try_into().ok()?;
                State::Moments(Moments { count, sum, min, max, spread })
            }
            Kind::Quantile(_) => State::Numbers(numbers()?),
            _ => State::Set(items.into_iter().collect()),
        })
    }
}

/// The nodes of a tree are about half full.
fn set_entry_bytes(value: &Value) -> usize {
    size_of::<Value>() + value.size_bytes()
}

impl State {
    pub(super) fn size_bytes(&self) -> usize {
        size_of::<State>()
            + match self {
                State::Moments(_) => 0,
                State::Numbers(numbers) => size_of_val(&numbers[..]),
                // A tree's first node has space for eleven values.
                State::Set(set) => 11 * size_of::<Value>() + set.iter().map(set_entry_bytes).sum::<usize>(),
            }
    }

    /// Encodes it for another node.
    pub(super) fn encode(self) -> Value {
        Value::List(match self {
            State::Moments(Moments { count, sum, min, max, spread }) => {
                [count, sum, min, max, spread].map(Value::Number).into()
            }
            State::Numbers(numbers) => numbers.into_iter().map(Value::Number).collect(),
            State::Set(set) => set.into_iter().collect(),
        })
    }
}
