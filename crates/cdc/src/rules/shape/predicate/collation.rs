//! Rejects the comparisons of text whose result a collation decides. Each error is a remedy.
//!
//! A plain comparison of a column with a constant is exempt, because stored conditions must keep
//! their results. It compares code points, and the plan warns of that.

use super::scope::ConditionScope;
use super::value_type::{ValueType, require};
use crate::rules::comparison::{ComparisonKind, DatabaseFamily};
use crate::rules::shape::error::ShapeError;
use crate::rules::shape::parser::{RowCondition, RowValue, SqlLiteral, ValueCheck};

const ORDER_REMEDY: &str = "compare the column itself with < or >= and a plain string, which uses \
                            code points, because the order of text follows a collation";

/// Checks each test of a condition. `is_under_is` is true inside `IS TRUE` and `IS DISTINCT FROM`.
pub(super) fn check_collations(
    condition: &RowCondition,
    scope: ConditionScope<'_>,
    table: &str,
    is_under_is: bool,
) -> Result<(), ShapeError> {
    match condition {
        RowCondition::Constant(_) => Ok(()),
        RowCondition::And(terms) | RowCondition::Or(terms) => {
            terms.iter().try_for_each(|term| check_collations(term, scope, table, is_under_is))
        }
        RowCondition::Not(term) => check_collations(term, scope, table, is_under_is),
        RowCondition::Is(term, _) => check_collations(term, scope, table, true),
        RowCondition::Test(value, check) => check_test(value, check, scope, is_under_is)
            .map_err(|remedy| super::rejection(value, scope, table, &remedy)),
    }
}

fn check_test(
    value: &RowValue,
    check: &ValueCheck,
    scope: ConditionScope<'_>,
    is_under_is: bool,
) -> Result<(), String> {
    let (is_bound, is_plain) = match check {
        ValueCheck::Compare(operator, literal) => (operator.is_bound(), !has_cast(literal)),
        ValueCheck::In(literals) => (false, !literals.iter().any(has_cast)),
        ValueCheck::Between(..) => (true, false),
        _ => return Ok(()),
    };
    let is_column = matches!(value, RowValue::Column(_));
    if is_column && is_plain && !is_under_is {
        return Ok(());
    }

    let Some((_, tested)) = scope.value(value)? else { return Ok(()) };
    if !tested.is_text() {
        return Ok(());
    }
    if is_bound {
        // The catalog does not have the collation of a computed text.
        return require(is_column && !has_own_order(&tested), ORDER_REMEDY);
    }

    require(
        tested.family() != DatabaseFamily::Collated,
        "write LIKE BINARY 'text' for each string, because equality follows the column's collation",
    )?;
    require(
        tested.kind() != ComparisonKind::CaselessText,
        "apply lower to the value, because its type ignores case",
    )?;
    tested.check_exact_equality()
}

const fn has_cast(literal: &SqlLiteral) -> bool {
    matches!(literal, SqlLiteral::Typed(..))
}

fn has_own_order(tested: &ValueType) -> bool {
    tested.family() == DatabaseFamily::Collated
        || tested.kind() == ComparisonKind::CaselessText
        || tested.facts.as_ref().is_some_and(|facts| facts.has_own_order || facts.has_own_equality)
}
