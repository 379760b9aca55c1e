//! Expressions and conditions, and their evaluation on a row.

use std::cmp::Ordering;

use super::function;
use super::relation::Environment;
use crate::{Ora, Value};

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Expression {
    Constant(Value),
    /// An index into the column names of the query.
    Column(usize),
    Call(String, Vec<Self>),
    Case(Box<Condition>, Box<Self>),
}

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Condition {
    Any(Vec<Self>),
    All(Vec<Self>),
    Not(Box<Self>),
    /// True if the ordering of the two expressions is one of those listed.
    Compare(Expression, &'static [Ordering], Expression),
    IsNull(Expression),
    BeginsWith(Expression, String),
}

/// The row on which an expression is evaluated.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) row: &'a [Value],
    /// The index in `row` of each column that the query names.
    pub(super) places: &'a [usize],
    pub(super) environment: &'a dyn Environment,
}

impl Expression {
    pub(super) fn value(&self, scope: Scope<'_>) -> Result<Value, Ora> {
        match self {
            Self::Constant(value) => Ok(value.clone()),
            Self::Column(named) => Ok(scope.row[scope.places[*named]].clone()),
            Self::Call(name, arguments) => {
                let values = arguments.iter().map(|argument| argument.value(scope));
                function::call(name, &values.collect::<Result<Vec<_>, _>>()?, scope.environment)
            }
            Self::Case(when, then) if when.truth(scope)? == Some(true) => then.value(scope),
            Self::Case(..) => Ok(Value::Null),
        }
    }
}

impl Condition {
    /// Evaluates the condition. `None` is SQL's UNKNOWN.
    pub(super) fn truth(&self, scope: Scope<'_>) -> Result<Option<bool>, Ora> {
        Ok(match self {
            Self::Any(conditions) => decided_by(true, conditions, scope)?,
            Self::All(conditions) => decided_by(false, conditions, scope)?,
            Self::Not(condition) => condition.truth(scope)?.map(|truth| !truth),
            Self::Compare(left, wanted, right) => {
                compare(&left.value(scope)?, &right.value(scope)?)?
                    .map(|order| wanted.contains(&order))
            }
            Self::IsNull(expression) => Some(expression.value(scope)? == Value::Null),
            Self::BeginsWith(expression, start) => match expression.value(scope)? {
                Value::Text(text) => Some(text.starts_with(start)),
                _ => None,
            },
        })
    }
}

fn decided_by(
    decisive: bool,
    conditions: &[Condition],
    scope: Scope<'_>,
) -> Result<Option<bool>, Ora> {
    let mut truth = Some(!decisive);
    for condition in conditions {
        match condition.truth(scope)? {
            Some(found) if found == decisive => return Ok(Some(decisive)),
            found => truth = truth.and(found),
        }
    }
    Ok(truth)
}

/// Compares two values. Returns `None` if either is NULL. There is no implicit conversion, so a
/// client that relies on one gets ORA-00932.
pub(super) fn compare(left: &Value, right: &Value) -> Result<Option<Ordering>, Ora> {
    Ok(match (left, right) {
        (Value::Null, _) | (_, Value::Null) => None,
        (Value::Text(left), Value::Text(right)) => Some(left.cmp(right)),
        (Value::Raw(left), Value::Raw(right)) => Some(left.cmp(right)),
        (Value::Time(left), Value::Time(right)) => Some(left.cmp(right)),
        (Value::Number(left), Value::Number(right)) => {
            match (left.parse::<i128>(), right.parse()) {
                (Ok(left), Ok(right)) => Some(left.cmp(&right)),
                _ => left.parse::<f64>().ok().partial_cmp(&right.parse().ok()),
            }
        }
        _ => return Err(Ora::new(932, format!("inconsistent datatypes: {left:?} and {right:?}"))),
    })
}
