//! Rejects the comparisons of text whose result a collation decides. An error's text tells the user
//! what to write instead.
//!
//! A *plain comparison* has a column, an operator or `IN`, constants without a cast, and no `IS`
//! around it. `BETWEEN` is never plain. A plain comparison is exempt, because stored conditions
//! must keep their results. It compares code points, and the plan warns of that.

use super::scope::ConditionScope;
use super::value_type::{ValueType, require};
use crate::rules::comparison::{ComparisonKind, DatabaseFamily};
use crate::rules::shape::error::ShapeError;
use crate::rules::shape::parser::{RowCondition, RowValue, SqlLiteral, ValueCheck};

const ORDER_REMEDY: &str = "compare the column itself with < or >= and a plain string, which uses \
                            code points, because the order of text follows a collation";

/// The position of a test in its condition.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Nesting {
    OutsideIs,
    /// Inside `IS TRUE`, `IS DISTINCT FROM` or the like.
    InsideIs,
}

/// Checks each test of a condition.
pub(super) fn check_collations(
    condition: &RowCondition,
    scope: ConditionScope<'_>,
    table: &str,
) -> Result<(), ShapeError> {
    check_term(condition, scope, table, Nesting::OutsideIs)
}

fn check_term(
    condition: &RowCondition,
    scope: ConditionScope<'_>,
    table: &str,
    nesting: Nesting,
) -> Result<(), ShapeError> {
    match condition {
        RowCondition::Constant(_) => Ok(()),
        RowCondition::And(terms) | RowCondition::Or(terms) => {
            terms.iter().try_for_each(|term| check_term(term, scope, table, nesting))
        }
        RowCondition::Not(term) => check_term(term, scope, table, nesting),
        RowCondition::Is(term, _) => check_term(term, scope, table, Nesting::InsideIs),
        RowCondition::Test(value, check) => check_test(value, check, scope, nesting)
            .map_err(|remedy| super::rejection(value, scope, table, &remedy)),
    }
}

fn check_test(
    value: &RowValue,
    check: &ValueCheck,
    scope: ConditionScope<'_>,
    nesting: Nesting,
) -> Result<(), String> {
    let tests_order = match check {
        ValueCheck::Compare(operator, _) => operator.is_bound(),
        ValueCheck::In(_) => false,
        ValueCheck::Between(..) => true,
        // `ValueType` checks the collation for `LIKE` and for the elements of an array.
        _ => return Ok(()),
    };
    let is_column = matches!(value, RowValue::Column(_));
    if is_column && is_plain(check) && nesting == Nesting::OutsideIs {
        return Ok(());
    }

    let Some((_, tested)) = scope.value(value)? else { return Ok(()) };
    if !tested.is_text() {
        return Ok(());
    }
    if tests_order {
        // The catalog does not have the collation of a computed text.
        return require(is_column && !has_own_order(&tested), ORDER_REMEDY);
    }

    // `Collated` stands for MySQL, SQL Server and ServiceNow, whose usual collations ignore case.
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

fn is_plain(check: &ValueCheck) -> bool {
    match check {
        ValueCheck::Compare(_, literal) => !has_cast(literal),
        ValueCheck::In(literals) => !literals.iter().any(has_cast),
        _ => false,
    }
}

const fn has_cast(literal: &SqlLiteral) -> bool {
    matches!(literal, SqlLiteral::Typed(..))
}

/// Returns true if the database may not sort these texts by their code points.
fn has_own_order(tested: &ValueType) -> bool {
    tested.family() == DatabaseFamily::Collated
        || tested.kind() == ComparisonKind::CaselessText
        || tested.facts.as_ref().is_some_and(|facts| facts.has_own_order || facts.has_own_equality)
}
