//! Evaluates a condition in SQL's three-valued logic, with the types of one table version.

use std::borrow::Cow;
use std::cmp::Ordering;

use highwater_connector::{Column, Dialect};
use serde_json::Value;

use super::parser::{CompareOperator, SqlLiteral};
use crate::rules::SourceColumn;
use crate::rules::agreement::{AgreementDoubt, OperandTest};
use crate::rules::comparison::{ComparisonKind, text};
use crate::rules::condition::{FilterMatch, Operand};
use crate::rules::times::instant;
use crate::schema::described_types::DescribedType;

/// A condition whose columns are indexes. [`FilterMatch::Perhaps`] is SQL's UNKNOWN.
#[derive(Debug)]
pub(super) enum RowPredicate {
    And(Vec<Self>),
    Or(Vec<Self>),
    Not(Box<Self>),
    IsNull(usize),
    /// One of the tests holds for the column.
    Any(usize, Vec<ValueTest>),
    /// The result for a column that the table gets only later, and that counts as NULL until then.
    Fixed(FilterMatch),
}

impl RowPredicate {
    /// Tests a row. The error is the index of a column whose value is not of its type.
    pub(super) fn test<'a>(
        &self,
        value: &impl Fn(usize) -> Option<Cow<'a, str>>,
    ) -> Result<FilterMatch, usize> {
        match self {
            Self::And(terms) => {
                terms.iter().try_fold(FilterMatch::Yes, |all, term| Ok(all.min(term.test(value)?)))
            }
            Self::Or(terms) => {
                terms.iter().try_fold(FilterMatch::No, |any, term| Ok(any.max(term.test(value)?)))
            }
            Self::Not(term) => Ok(match term.test(value)? {
                FilterMatch::Yes => FilterMatch::No,
                FilterMatch::No => FilterMatch::Yes,
                FilterMatch::Perhaps => FilterMatch::Perhaps,
            }),
            Self::IsNull(column) => Ok(value(*column).is_none().into()),
            Self::Any(column, tests) => {
                let Some(text) = value(*column) else { return Ok(FilterMatch::Perhaps) };
                for test in tests {
                    if test.holds(&text).ok_or(*column)? {
                        return Ok(FilterMatch::Yes);
                    }
                }
                Ok(FilterMatch::No)
            }
            Self::Fixed(result) => Ok(*result),
        }
    }
}

/// The comparison of a column with one value.
#[derive(Debug)]
pub(super) struct ValueTest {
    kind: ComparisonKind,
    operator: CompareOperator,
    operand: Value,
    /// The operand's nearest double, if numbers are compared.
    rounded: Option<f64>,
    /// The operand in nanoseconds since 1970, if dates or timestamps are compared.
    instant: Option<i128>,
}

impl ValueTest {
    /// Fails with a remedy unless the test gives the database's answer, apart from collations.
    pub(super) fn new(
        column: &Column,
        described: &DescribedType,
        facts: Option<&SourceColumn>,
        operator: CompareOperator,
        literal: &SqlLiteral,
    ) -> Result<Self, String> {
        let operand = match literal {
            SqlLiteral::Number(digits) => digits.parse().map_or(Value::Null, Value::Number),
            SqlLiteral::Text(text) => Value::from(text.as_str()),
            SqlLiteral::Boolean(flag) => Value::from(*flag),
        };
        if described.dialect == Dialect::Oracle && operand == "" {
            return Err("write IS NULL, because Oracle has no empty string".to_owned());
        }

        let kind = match ComparisonKind::of(column, described) {
            ComparisonKind::CaselessText => ComparisonKind::Text,
            kind => kind,
        };
        let is_domain = described.base != column.source_type;
        if matches!(kind, ComparisonKind::Text | ComparisonKind::PaddedText) && !operand.is_string()
        {
            return Err("write a string in single quotes".to_owned());
        }

        let is_text =
            kind == ComparisonKind::Text || kind == ComparisonKind::PaddedText && !is_domain;
        let is_bound = !matches!(operator, CompareOperator::Eq | CompareOperator::Ne);
        // A comparison of a copy with its source gets its descriptions over REST, which withholds MySQL's labels.
        // The operand therefore cannot be checked against them.
        let is_label =
            matches!(&*described.base, "enum" | "set") && operand.is_string() && !is_bound;

        if !is_text && !is_label {
            // A plan accepts only what also works where an older description names just the domain.
            let domain = described.named(&column.source_type);
            let described = if is_domain && facts.is_some() { &domain } else { described };
            let operand = Operand { value: &operand, is_bound };
            OperandTest { column, described, facts, operand }.check().map_err(remedy)?;
        }

        let rounded = match kind {
            ComparisonKind::Exact | ComparisonKind::Float => {
                text(&operand).and_then(|it| it.parse().ok())
            }
            _ => None,
        };
        let instant = match kind {
            ComparisonKind::Timestamp => text(&operand).and_then(instant),
            _ => None,
        };
        Ok(Self { kind, operator, operand, rounded, instant })
    }

    fn holds(&self, value: &str) -> Option<bool> {
        let order = self.order(value)?;
        Some(match self.operator {
            CompareOperator::Eq => order.is_eq(),
            CompareOperator::Ne => order.is_ne(),
            CompareOperator::Lt => order.is_lt(),
            CompareOperator::Le => order.is_le(),
            CompareOperator::Gt => order.is_gt(),
            CompareOperator::Ge => order.is_ge(),
        })
    }

    fn order(&self, value: &str) -> Option<Ordering> {
        if let Some(operand) = self.instant {
            return Some(instant(value)?.cmp(&operand));
        }

        // Rounding keeps the order, so only numbers that round alike need their digits compared.
        let rounded_order =
            self.rounded.and_then(|operand| value.parse::<f64>().ok()?.partial_cmp(&operand));
        if rounded_order.is_some_and(|order| order.is_ne() || text(&self.operand) == Some(value)) {
            return rounded_order;
        }

        match (self.kind, self.operand.as_str()) {
            // UTF-8 sorts by code point. Labels are tested only for equality.
            (ComparisonKind::Text | ComparisonKind::Opaque, Some(operand)) => {
                Some(value.cmp(operand))
            }
            (kind, _) => kind.order(&Value::from(value), &self.operand),
        }
    }
}

fn remedy(doubt: AgreementDoubt) -> String {
    match doubt {
        AgreementDoubt::Operand(valid) => format!("write {valid}"),
        AgreementDoubt::Order | AgreementDoubt::Rounding => doubt.explanation(),
        AgreementDoubt::Equality | AgreementDoubt::Collation => {
            "test another column, or test this one only with IS NULL".to_owned()
        }
    }
}
