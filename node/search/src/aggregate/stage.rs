//! One stage of an aggregation: steps on single rows, and then grouping or sorting within a memory limit.

use super::expression::Expression;
use super::reducers::{Reducer, State};
use super::value::{Row, Value};
use crate::{Budget, Error};
use std::cmp::Ordering;
use std::collections::{BTreeMap, btree_map::Entry};
use std::ops::Range;

/// The work of grouping or sorting one row.
const ROW_WORK: u64 = 256;

/// The memory of a group besides its keys and states.
const GROUP_BYTES: usize = 96;

#[derive(Debug)]
pub(super) enum Step {
    Apply { expression: Expression, column: usize },
    Filter(Expression),
}

#[derive(Debug)]
pub(super) struct Grouping {
    pub(super) keys: Vec<usize>,
    pub(super) reducers: Vec<Reducer>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SortKey {
    pub(super) column: usize,
    pub(super) is_descending: bool,
}

#[derive(Debug, Default)]
pub(super) struct Sorting {
    pub(super) keys: Vec<SortKey>,
    /// The positions of the rows that are kept, if not all.
    pub(super) page: Option<Range<usize>>,
    /// Whether it stands for a KNN clause, and not for the client's SORTBY or LIMIT.
    pub(super) is_nearest: bool,
}

#[derive(Debug)]
pub(super) enum End {
    Group(Grouping),
    Sort(Sorting),
}

#[derive(Debug)]
pub(super) struct Stage {
    pub(super) steps: Vec<Step>,
    pub(super) end: End,
}

/// What a stage has collected so far. It has either rows or groups.
#[derive(Debug)]
pub(super) struct Collected {
    /// The number of rows that have passed the steps.
    pub(super) entered: u64,
    rows: Vec<Row>,
    groups: BTreeMap<Vec<Value>, Vec<State>>,
    size_bytes: usize,
    max_bytes: usize,
}

impl Collected {
    pub(super) fn new(max_bytes: usize) -> Collected {
        Collected { entered: 0, rows: Vec::new(), groups: BTreeMap::new(), size_bytes: 0, max_bytes }
    }

    fn ensure_fits(&self, size_bytes: usize) -> Result<(), Error> {
        if size_bytes <= self.max_bytes { Ok(()) } else { Err(Error::AggregationTooLarge(self.max_bytes)) }
    }
}

impl Stage {
    pub(super) fn has_filter(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Filter(_)))
    }

    pub(super) fn is_clients_page(&self) -> bool {
        matches!(self.end, End::Sort(Sorting { page: Some(_), is_nearest: false, .. }))
    }

    pub(super) fn keeps_all_rows(&self) -> bool {
        !self.has_filter() && matches!(self.end, End::Sort(Sorting { page: None, .. }))
    }

    pub(super) fn add(
        &self,
        collected: &mut Collected,
        mut row: Row,
        budget: &mut Budget<'_>,
    ) -> Result<(), Error> {
        let mut applied_bytes = 0;
        for step in &self.steps {
            match step {
                Step::Apply { expression, column } => {
                    let value = expression.evaluate(&row, budget)?.or_null();
                    applied_bytes += value.size_bytes();
                    collected.ensure_fits(applied_bytes)?;
                    row.set(*column, value);
                }
                Step::Filter(expression) if expression.evaluate(&row, budget)?.is_true() => {}
                Step::Filter(_) => return Ok(()),
            }
        }
        collected.entered += 1;
        budget.spend(ROW_WORK)?;
        match &self.end {
            End::Group(grouping) => grouping.add_row(collected, &row, budget),
            End::Sort(sorting) => sorting.add(collected, row),
        }
    }

    /// Returns the rows for the next stage.
    pub(super) fn finish(&self, mut collected: Collected) -> Vec<Row> {
        match &self.end {
            End::Group(Grouping { reducers, .. }) => {
                let to_row = |(mut values, states): (Vec<Value>, Vec<State>)| {
                    values.extend(reducers.iter().zip(states).map(|(reducer, state)| reducer.finish(state)));
                    Row { values, ..Row::default() }
                };
                collected.groups.into_iter().map(to_row).collect()
            }
            End::Sort(sorting) => {
                sorting.trim(&mut collected);
                collected.rows.into_iter().skip(sorting.page.as_ref().map_or(0, |page| page.start)).collect()
            }
        }
    }

    /// Returns a list of the number of rows that have entered, and of the rows or groups.
    pub(super) fn encode(&self, mut collected: Collected) -> Value {
        if let End::Sort(sorting) = &self.end {
            sorting.trim(&mut collected);
        }
        let rows = collected
            .rows
            .into_iter()
            .map(|row| vec![row.order, Value::List(row.values), Value::List(row.others)]);
        let groups = collected.groups.into_iter().map(|(keys, states)| {
            [Value::List(keys)].into_iter().chain(states.into_iter().map(State::encode)).collect()
        });
        Value::List(
            [Value::Number(collected.entered as f64)]
                .into_iter()
                .chain(rows.chain(groups).map(Value::List))
                .collect(),
        )
    }

    /// Adds the result of [`Stage::encode`].
    pub(super) fn merge(&self, collected: &mut Collected, encoded: Value) -> Result<(), Error> {
        let malformed = || Error::invalid("a node sent invalid results");
        let list = |value| if let Some(Value::List(items)) = value { Ok(items) } else { Err(malformed()) };
        let mut entries = list(Some(encoded))?.into_iter();
        collected.entered += entries.next().and_then(|count| count.as_number()).ok_or_else(malformed)? as u64;
        for entry in entries {
            let mut parts = list(Some(entry))?.into_iter();
            match &self.end {
                End::Group(grouping) => {
                    let keys = list(parts.next())?;
                    let states = grouping.reducers.iter().map(|reducer| reducer.decode(parts.next()?));
                    grouping.add(collected, keys, states.collect::<Option<_>>().ok_or_else(malformed)?)?;
                }
                End::Sort(sorting) => {
                    let order = parts.next().ok_or_else(malformed)?;
                    sorting.add(
                        collected,
                        Row { order, values: list(parts.next())?, others: list(parts.next())? },
                    )?;
                }
            }
        }
        Ok(())
    }
}

impl Grouping {
    /// Adds a row to its group. If keys are lists, it belongs to the group of each combination of their items.
    fn add_row(&self, collected: &mut Collected, row: &Row, budget: &mut Budget<'_>) -> Result<(), Error> {
        let choices: Vec<&[Value]> = self.keys.iter().map(|key| row.get_whole(*key).items()).collect();
        let combinations =
            choices.iter().fold(1_usize, |count, items| count.saturating_mul(items.len().max(1)));
        for mut combination in 0..combinations {
            let mut pick = |items: &&[Value]| {
                let position = combination % items.len().max(1);
                combination /= items.len().max(1);
                items.get(position).cloned().unwrap_or_default().or_null()
            };
            let keys: Vec<Value> = choices.iter().map(&mut pick).collect();
            let states: Vec<State> = self.reducers.iter().map(|reducer| reducer.state_of(row)).collect();
            budget.spend(
                (ROW_WORK as usize + keys.len() + states.iter().map(State::size_bytes).sum::<usize>()) as u64,
            )?;
            self.add(collected, keys, states)?;
        }
        Ok(())
    }

    fn add(&self, collected: &mut Collected, keys: Vec<Value>, states: Vec<State>) -> Result<(), Error> {
        match collected.groups.entry(keys) {
            Entry::Vacant(group) => {
                let sizes =
                    group.key().iter().map(Value::size_bytes).chain(states.iter().map(State::size_bytes));
                collected.size_bytes += GROUP_BYTES + sizes.sum::<usize>();
                group.insert(states);
            }
            Entry::Occupied(group) => {
                for ((reducer, state), other) in self.reducers.iter().zip(group.into_mut()).zip(states) {
                    collected.size_bytes =
                        collected.size_bytes.saturating_add_signed(reducer.merge(state, other));
                }
            }
        }
        collected.ensure_fits(collected.size_bytes)
    }
}

impl Sorting {
    fn kept(&self) -> usize {
        self.page.as_ref().map_or(usize::MAX, |page| page.end)
    }

    fn add(&self, collected: &mut Collected, row: Row) -> Result<(), Error> {
        collected.size_bytes += row.size_bytes();
        collected.rows.push(row);
        // Trimming a few rows at a time would take quadratic time, so the kept rows need some space beside them.
        let allowance =
            if collected.size_bytes > collected.max_bytes { self.kept() / 8 } else { self.kept() };
        if collected.rows.len() > self.kept().saturating_add(allowance) {
            self.trim(collected);
        }
        collected.ensure_fits(collected.size_bytes)
    }

    /// Sorts the rows, and removes those after the page.
    fn trim(&self, collected: &mut Collected) {
        collected.rows.sort_by(|left, right| self.compare(left, right));
        let kept = self.kept().min(collected.rows.len());
        collected.size_bytes -= collected.rows.drain(kept..).map(|row| row.size_bytes()).sum::<usize>();
    }

    /// A row without a value comes last in both directions.
    fn compare(&self, left: &Row, right: &Row) -> Ordering {
        let by = |key: &SortKey| {
            let (left, right) = (left.get(key.column), right.get(key.column));
            let order = if key.is_descending { right.cmp(left) } else { left.cmp(right) };
            left.is_absent().cmp(&right.is_absent()).then(order)
        };
        self.keys.iter().map(by).find(|order| order.is_ne()).unwrap_or_else(|| left.order.cmp(&right.order))
    }
}
