//! Finds the values that a path matches, in the order in which Redis returns them.
//!
//! A short path such as `$..*..*..*` can take exponential time, so each command has a budget of work. Its unit is the scan of
//! one byte.

use super::{Comparison, Filter, Operand, Step, from_start};
use crate::value::{Equality, Type, Value};
use crate::{Error, MAX_VALUES};
use regex::bytes::{Regex, RegexBuilder};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// The budget is this many scans of the document, within the bounds below. `..` needs a few scans for each level.
const SCANS: u64 = 512;
const MIN_BUDGET: u64 = 32 << 20;
const MAX_BUDGET: u64 = 4 << 30;

/// The work of handling one value, besides that of its bytes.
const VALUE_WORK: usize = 16;

/// The work of compiling a regular expression, and its maximum size afterwards.
const REGEX_WORK: usize = 1 << 18;
const MAX_REGEX_BYTES: usize = 2 << 20;
const MAX_CACHED_REGEXES: usize = 32;

/// Evaluates the paths of one command on one document.
pub(crate) struct Selector<'a> {
    root: Value<'a>,
    budget: u64,
    /// The matches of the current path's absolute operands, which are the same for each value that a filter tests.
    absolute_operands: BTreeMap<usize, Vec<Value<'a>>>,
    /// The compiled patterns. As in Redis, an invalid one matches nothing.
    regexes: BTreeMap<Vec<u8>, Option<Regex>>,
}

impl<'a> Selector<'a> {
    pub(crate) fn new(document: &'a [u8]) -> Selector<'a> {
        Selector {
            root: Value::root(document),
            budget: (SCANS * document.len() as u64).clamp(MIN_BUDGET, MAX_BUDGET),
            absolute_operands: BTreeMap::new(),
            regexes: BTreeMap::new(),
        }
    }

    pub(crate) fn select(&mut self, steps: &[Step]) -> Result<Vec<Value<'a>>, Error> {
        self.absolute_operands.clear();
        let matches = self.follow(self.root, steps)?;
        // The command is going to scan them.
        self.charge(matches.iter().map(|value| value.text.len()).sum())?;
        Ok(matches)
    }

    /// Takes the work for one value and `bytes` from the budget.
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        let left = self.budget.checked_sub((VALUE_WORK + bytes) as u64);
        self.budget = left.ok_or(Error::Other("the path takes too long to evaluate on this document"))?;
        Ok(())
    }

    fn follow(&mut self, from: Value<'a>, steps: &[Step]) -> Result<Vec<Value<'a>>, Error> {
        let mut matches = vec![from];
        for step in steps {
            self.charge(0)?;
            for container in std::mem::take(&mut matches).into_iter().filter(|value| value.is_container()) {
                self.step(container, step, &mut matches)?;
            }
        }
        Ok(matches)
    }

    fn add(
        &mut self,
        values: impl IntoIterator<Item = Value<'a>>,
        out: &mut Vec<Value<'a>>,
    ) -> Result<(), Error> {
        for value in values {
            self.charge(0)?;
            if out.len() == MAX_VALUES {
                return Err(Error::TooManyValues);
            }
            out.push(value);
        }
        Ok(())
    }

    fn step(&mut self, container: Value<'a>, step: &Step, out: &mut Vec<Value<'a>>) -> Result<(), Error> {
        self.charge(container.text.len())?;
        let mut len = None;
        let mut resolve =
            |index: i64| from_start(index, || *len.get_or_insert_with(|| container.children().count()));
        match step {
            Step::Names(names) => match &names[..] {
                [name] => self.add(container.member(name), out),
                _ => self.pick(
                    container.children().map(|member| (member.name, member)),
                    names.iter().map(Vec::as_slice).collect(),
                    out,
                ),
            },
            Step::Indexes(_) | Step::Slice { .. } if container.kind() != Type::Array => Ok(()),
            Step::Indexes(indexes) => match indexes[..] {
                [index] => self.add(container.children().nth(resolve(index)), out),
                _ => self.pick(
                    container.children().enumerate(),
                    indexes.iter().copied().map(resolve).collect(),
                    out,
                ),
            },
            Step::Slice { start, end, stride } => {
                self.add(container.children().take(resolve(*end)).skip(resolve(*start)).step_by(*stride), out)
            }
            Step::Children => self.add(container.children(), out),
            Step::Descend => {
                self.add([container], out)?;
                let mut inner = container.children().filter(|child| child.is_container());
                inner.try_for_each(|child| self.step(child, step, out))
            }
            Step::Filter(filter) => container.children().try_for_each(|child| {
                if self.holds(filter, child)? { self.add([child], out) } else { Ok(()) }
            }),
        }
    }

    /// Adds the children with the wanted names or indexes, in that order, with one scan of their container.
    fn pick<K: Copy + Ord>(
        &mut self,
        children: impl Iterator<Item = (K, Value<'a>)>,
        wanted: Vec<K>,
        out: &mut Vec<Value<'a>>,
    ) -> Result<(), Error> {
        self.charge(wanted.len() * VALUE_WORK)?;
        let mut found: BTreeMap<K, Option<Value<'a>>> = wanted.iter().map(|key| (*key, None)).collect();
        for (key, child) in children {
            found.entry(key).and_modify(|slot| *slot = Some(child));
        }
        self.add(wanted.iter().filter_map(|key| found[key]), out)
    }

    fn holds(&mut self, filter: &Filter, current: Value<'a>) -> Result<bool, Error> {
        match filter {
            Filter::Any(filters) => any(filters, |filter| self.holds(filter, current)),
            Filter::All(filters) => Ok(!any(filters, |filter| Ok(!self.holds(filter, current)?))?),
            Filter::Exists(operand) => Ok(!self.evaluate(operand, current)?.is_empty()),
            Filter::Compare(left, comparison, right) => {
                let lefts = self.evaluate(left, current)?;
                let rights = self.evaluate(right, current)?;
                let has_pair =
                    any(&lefts, |left| any(&rights, |right| self.compare(*left, *comparison, *right)))?;
                Ok(has_pair != (*comparison == Comparison::NotEqual))
            }
        }
    }

    fn evaluate<'o>(&mut self, operand: &'o Operand, current: Value<'a>) -> Result<Vec<Value<'o>>, Error>
    where
        'a: 'o,
    {
        let values = match operand {
            Operand::Literal(text) => vec![Value::root(text)],
            Operand::Relative(steps) => self.follow(current, steps)?,
            Operand::Absolute { position, steps } => {
                if !self.absolute_operands.contains_key(position) {
                    let matches = self.follow(self.root, steps)?;
                    self.charge(self.absolute_operands.len())?;
                    if matches.len() + self.absolute_operands.values().map(Vec::len).sum::<usize>()
                        > MAX_VALUES
                    {
                        return Err(Error::TooManyValues);
                    }
                    self.absolute_operands.insert(*position, matches);
                }
                self.absolute_operands[position].clone()
            }
        };
        self.charge(values.len() * VALUE_WORK)?;
        Ok(values)
    }

    /// Compares one pair of values. `!=` holds if no pair is equal, so it is tested like `==` here.
    fn compare(&mut self, left: Value<'_>, comparison: Comparison, right: Value<'_>) -> Result<bool, Error> {
        self.charge(left.text.len() + right.text.len())?;
        Ok(match comparison {
            Comparison::Equal | Comparison::NotEqual => left.equals(right, Equality::Numeric),
            Comparison::Less => order(left, right).is_some_and(Ordering::is_lt),
            Comparison::LessOrEqual => order(left, right).is_some_and(Ordering::is_le),
            Comparison::Greater => order(left, right).is_some_and(Ordering::is_gt),
            Comparison::GreaterOrEqual => order(left, right).is_some_and(Ordering::is_ge),
            Comparison::Matches => match left.string().zip(right.string()) {
                Some((text, pattern)) => self.is_match(&text, &pattern)?,
                None => false,
            },
        })
    }

    fn is_match(&mut self, text: &[u8], pattern: &[u8]) -> Result<bool, Error> {
        self.charge(text.len() * (VALUE_WORK + pattern.len()))?;
        if !self.regexes.contains_key(pattern) {
            self.charge(REGEX_WORK + pattern.len() * REGEX_WORK / 64)?;
            let regex =
                RegexBuilder::new(&String::from_utf8_lossy(pattern)).size_limit(MAX_REGEX_BYTES).build();
            if let Err(regex::Error::CompiledTooBig(_)) = regex {
                return Err(Error::Other("the regular expression is too large"));
            }
            if self.regexes.len() == MAX_CACHED_REGEXES {
                self.regexes.clear();
            }
            self.regexes.insert(pattern.to_vec(), regex.ok());
        }
        Ok(self.regexes[pattern].as_ref().is_some_and(|regex| regex.is_match(text)))
    }
}

fn any<T>(items: &[T], test: impl FnMut(&T) -> Result<bool, Error>) -> Result<bool, Error> {
    items.iter().map(test).find(|result| *result != Ok(false)).unwrap_or(Ok(false))
}

/// Orders two scalars of the same type.
fn order(left: Value<'_>, right: Value<'_>) -> Option<Ordering> {
    match left.kind() {
        kind if kind != right.kind() => None,
        Type::Number => left.number()?.compare(right.number()?),
        Type::String => Some(left.string().cmp(&right.string())),
        Type::Boolean | Type::Null => Some(left.is_true().cmp(&right.is_true())),
        Type::Array | Type::Object => None,
    }
}
