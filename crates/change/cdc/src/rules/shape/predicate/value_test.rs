//! Compiles the comparison of a value with one constant, if it gives the source's answer.

use highwater_connector::Dialect;
use serde_json::Value;

use super::value_type::ValueType;
use crate::rules::agreement::{AgreementDoubt, OperandTest};
use crate::rules::comparison::{Comparison, ComparisonKind, Operand};
use crate::rules::shape::parser::{CompareOperator, SqlLiteral};

/// The comparison of a column with one value.
#[derive(Debug)]
pub(in crate::rules::shape) struct ValueTest {
    kind: ComparisonKind,
    comparison: Comparison,
}

impl ValueTest {
    /// Fails with a remedy unless the test gives the database's answer, apart from collations.
    pub(super) fn new(
        tested: &ValueType,
        operator: CompareOperator,
        literal: &SqlLiteral,
    ) -> Result<Self, String> {
        tested.check_constant(operator, literal)?;
        let ValueType { column, described, facts, .. } = tested;
        let facts = facts.as_ref();
        let operand = json_of(literal);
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
        let is_bound = operator.is_bound();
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

        // A string for a type without an order is a label, which is tested only for equality.
        let kind = match kind {
            ComparisonKind::Opaque if operand.is_string() => ComparisonKind::Text,
            kind => kind,
        };
        Ok(Self { kind, comparison: Comparison::new(operator, operand) })
    }

    pub(super) fn holds(&self, value: &str) -> Option<bool> {
        self.comparison.holds(self.kind, value)
    }
}

pub(super) fn json_of(literal: &SqlLiteral) -> Value {
    match literal {
        SqlLiteral::Number(digits) => digits.parse().map_or(Value::Null, Value::Number),
        SqlLiteral::Text(text) => Value::from(text.as_str()),
        SqlLiteral::Boolean(flag) => Value::from(*flag),
        SqlLiteral::Typed(plain, _) => json_of(plain),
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
