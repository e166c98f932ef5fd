//! Parses and evaluates the expressions of APPLY and FILTER.
//!
//! From the weakest to the strongest, the operators are `||`, `&&`, `!`, the comparisons, `+ -`, `* / %` and `^`. Arithmetic on a
//! missing value gives null, and such a value is neither less nor greater than any other.

use super::functions::Function;
use super::value::{Row, Value};
use crate::Budget;
use crate::args::number;
use crate::error::{Error, excerpt};
use crate::query::Scanner;
use crate::text::take_while;
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// The maximum nesting of an expression, which bounds all recursion over it.
const MAX_DEPTH: usize = 64;

/// The work of one operation, besides the size of its result.
const OPERATION_WORK: u64 = 16;

#[derive(Debug)]
pub(super) enum Expression {
    Literal(Value),
    Column(usize),
    Not(Box<Expression>),
    /// Operators of one strength, which apply from left to right. A long chain needs no recursion.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    /// `case(condition, then, otherwise)`, which evaluates only one of its branches.
    Case(Box<[Expression; 3]>),
    Call(&'static Function, Vec<Expression>),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Compare(fn(Ordering) -> bool),
    Arithmetic(fn(f64, f64) -> f64),
}

const SUBTRACT: Operator = Operator::Arithmetic(|left, right| left - right);

/// The binary operators from the weakest to the strongest, except for `^`.
const LEVELS: [&[(&str, Operator)]; 5] = [
    &[("||", Operator::Or)],
    &[("&&", Operator::And)],
    &[
        ("==", Operator::Equal),
        ("!=", Operator::NotEqual),
        ("<=", Operator::Compare(Ordering::is_le)),
        (">=", Operator::Compare(Ordering::is_ge)),
        ("<", Operator::Compare(Ordering::is_lt)),
        (">", Operator::Compare(Ordering::is_gt)),
    ],
    &[("+", Operator::Arithmetic(|left, right| left + right)), ("-", SUBTRACT)],
    &[
        ("*", Operator::Arithmetic(|left, right| left * right)),
        ("/", Operator::Arithmetic(|left, right| left / right)),
        ("%", Operator::Arithmetic(|left, right| left % right)),
    ],
];

/// The level of the comparisons, to which `!` applies.
const COMPARISONS: usize = 2;

/// Returns the column of a property, given its name.
pub(super) type Resolve<'a> = dyn FnMut(&[u8]) -> Result<usize, Error> + 'a;

struct Parser<'a, 'r> {
    scanner: Scanner<'a>,
    resolve: &'a mut Resolve<'r>,
    depth: usize,
}

impl Parser<'_, '_> {
    fn nested(
        &mut self,
        parse: impl FnOnce(&mut Self) -> Result<Expression, Error>,
    ) -> Result<Expression, Error> {
        if self.depth == MAX_DEPTH {
            return Err(self.scanner.error(format!("the expression has more than {MAX_DEPTH} levels")));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn level(&mut self, level: usize) -> Result<Expression, Error> {
        let Some(operators) = LEVELS.get(level) else { return self.power() };
        if level == COMPARISONS && self.scanner.accept("!") {
            return Ok(Expression::Not(self.nested(|parser| parser.level(level))?.into()));
        }
        let first = self.level(level + 1)?;
        let mut rest = Vec::new();
        while let Some((_, operator)) = operators.iter().find(|(token, _)| self.scanner.accept(token)) {
            rest.push((*operator, self.level(level + 1)?));
        }
        Ok(if rest.is_empty() { first } else { Expression::Chain(first.into(), rest) })
    }

    fn power(&mut self) -> Result<Expression, Error> {
        let base = self.nested(Self::atom)?;
        if !self.scanner.accept("^") {
            return Ok(base);
        }
        Ok(Expression::Chain(base.into(), vec![(Operator::Arithmetic(f64::powf), self.nested(Self::power)?)]))
    }

    fn atom(&mut self) -> Result<Expression, Error> {
        if self.scanner.accept("(") {
            let inner = self.level(0)?;
            self.scanner.expect(")")?;
            Ok(inner)
        } else if self.scanner.accept("+") {
            self.nested(Self::atom)
        } else if self.scanner.accept("-") {
            let zero = Expression::Literal(Value::Number(0.0));
            Ok(Expression::Chain(zero.into(), vec![(SUBTRACT, self.nested(Self::atom)?)]))
        } else if self.scanner.accept("@") {
            (self.resolve)(&self.scanner.word()?).map(Expression::Column)
        } else if let Some(mut text) = self.scanner.quoted()? {
            Ok(Expression::Literal(Value::Text(take_while(&mut text, |_| true).into())))
        } else if matches!(self.scanner.peek(), Some(b'0'..=b'9' | b'.')) {
            self.number()
        } else if self.scanner.is_at_word() {
            self.symbol()
        } else {
            Err(self.scanner.error("expected a number, a string, a @property or a function"))
        }
    }

    fn number(&mut self) -> Result<Expression, Error> {
        let rest = self.scanner.rest;
        let is_part = |position: &usize| match rest[*position] {
            b'0'..=b'9' | b'.' | b'e' | b'E' => true,
            b'+' | b'-' => rest[position - 1].eq_ignore_ascii_case(&b'e'),
            _ => false,
        };
        let (text, after) = rest.split_at((0..rest.len()).take_while(is_part).count());
        let value = number(text).ok_or_else(|| self.scanner.error("expected a number"))?;
        self.scanner.rest = after;
        Ok(Expression::Literal(Value::Number(value)))
    }

    fn symbol(&mut self) -> Result<Expression, Error> {
        let name = excerpt(&self.scanner.word()?);
        let lowercase = name.to_ascii_lowercase();
        if !self.scanner.accept("(") {
            return match &*lowercase {
                "null" => Ok(Expression::Literal(Value::Null)),
                "inf" => Ok(Expression::Literal(Value::Number(f64::INFINITY))),
                _ => Err(Error::Invalid(format!("Unknown symbol '{name}': a property begins with @"))),
            };
        }
        let mut args = Vec::new();
        while !self.scanner.accept(")") {
            if !args.is_empty() {
                self.scanner.expect(",")?;
            }
            args.push(self.level(0)?);
        }
        let wrong_count = || Error::Invalid(format!("Invalid number of arguments for function '{name}'"));
        if lowercase == "case" {
            return args.try_into().map(Expression::Case).map_err(|_| wrong_count());
        }
        let function = Function::named(&lowercase)
            .ok_or_else(|| Error::Unsupported(format!("The function '{name}'")))?;
        if function.arity.contains(&args.len()) {
            Ok(Expression::Call(function, args))
        } else {
            Err(wrong_count())
        }
    }
}

impl Expression {
    pub(super) fn parse(text: &[u8], resolve: &mut Resolve<'_>) -> Result<Expression, Error> {
        let parameters = BTreeMap::new();
        let mut parser = Parser { scanner: Scanner::new(text, &parameters)?, resolve, depth: 0 };
        let expression = parser.level(0)?;
        if parser.scanner.peek().is_some() {
            return Err(parser.scanner.error("expected an operator, or the end of the expression"));
        }
        Ok(expression)
    }

    pub(super) fn evaluate(&self, row: &Row, budget: &mut Budget<'_>) -> Result<Value, Error> {
        let value = match self {
            Expression::Literal(value) => value.clone(),
            Expression::Column(column) => row.get(*column).clone(),
            Expression::Not(inner) => Value::of_bool(!inner.evaluate(row, budget)?.is_true()),
            Expression::Chain(first, rest) => {
                let mut left = first.evaluate(row, budget)?;
                for (operator, right) in rest {
                    left = match operator {
                        Operator::Or if left.is_true() => return Ok(Value::of_bool(true)),
                        Operator::And if !left.is_true() => return Ok(Value::of_bool(false)),
                        _ => operator.apply(&left, &right.evaluate(row, budget)?)?,
                    };
                }
                left
            }
            Expression::Case(parts) => {
                let [condition, then, otherwise] = &**parts;
                if condition.evaluate(row, budget)?.is_true() { then } else { otherwise }
                    .evaluate(row, budget)?
            }
            Expression::Call(function, args) => function
                .call(&args.iter().map(|arg| arg.evaluate(row, budget)).collect::<Result<Vec<_>, _>>()?)?,
        };
        budget.spend(OPERATION_WORK + value.size_bytes() as u64)?;
        Ok(value)
    }
}

impl Operator {
    /// `left` must not have decided `||` or `&&` already.
    fn apply(self, left: &Value, right: &Value) -> Result<Value, Error> {
        let is_absent = left.is_absent() || right.is_absent();
        // A string is compared with a number as a number.
        let is_numeric = matches!((left, right), (Value::Number(_), _) | (_, Value::Number(_)));
        let is_equal = || if is_numeric { left.as_number() == right.as_number() } else { left == right };
        Ok(match self {
            Operator::Or | Operator::And => Value::of_bool(right.is_true()),
            Operator::Equal => Value::of_bool(is_equal()),
            Operator::NotEqual => Value::of_bool(!is_equal()),
            Operator::Compare(_) if is_absent => Value::of_bool(false),
            Operator::Compare(holds) if is_numeric => {
                Value::of_bool(left.to_number()?.partial_cmp(&right.to_number()?).is_some_and(holds))
            }
            Operator::Compare(holds) => Value::of_bool(holds(left.cmp(right))),
            Operator::Arithmetic(_) if is_absent => Value::Null,
            Operator::Arithmetic(compute) => Value::Number(compute(left.to_number()?, right.to_number()?)),
        })
    }
}
