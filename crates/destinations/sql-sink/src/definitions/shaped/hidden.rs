//! Decides whether a constant can be a value that a copy's rules hide in one column. No I/O.
//!
//! A mask or an exclusion hides every value. A `where` condition hides the values that fail it: under
//! `tenant = 7`, a definition may have the constant 7, but not 9. A doubtful value counts as hidden.
//!
//! The functions that walk a condition take the result `wanted` of a term, for the row to be copied. It is
//! true for the whole condition, and each `NOT` inverts it.

use std::cmp::Ordering;

use highwater_cdc::rules::shape::{
    CompareOperator, RowCondition, RowValue, SqlLiteral, ValueCheck,
};

use super::literals::{Constants, is_value};
use crate::definitions::model::DefinedTable;
use crate::shared::types::Engine;

/// A column of which a copy does not get every value.
#[derive(Clone)]
pub(in crate::definitions) struct HiddenColumn {
    /// The name, in lower case.
    pub(super) name: String,
    /// The column's position in its table.
    pub(in crate::definitions) position: usize,
    /// The condition that tests the column. `None` if all its values are hidden, as by a mask.
    pub(super) condition: Option<RowCondition>,
}

impl HiddenColumn {
    /// Lists the columns of `table` that `condition` reads.
    pub(super) fn tested_by(condition: &RowCondition, table: &DefinedTable) -> Vec<Self> {
        let mut tested = Vec::new();
        for (position, column) in table.columns.iter().enumerate() {
            let name = column.name.to_lowercase();
            let hidden = Self { name, position, condition: Some(condition.clone()) };
            // The label in `status <> 'draft'` is a state that the application needs in its type, its
            // defaults and its views. It does not tell who has the hidden rows.
            let is_state = !column.labels.is_empty() && hidden.only_excludes(condition, true);
            if hidden.is_read_by(condition) && !is_state {
                tested.push(hidden);
            }
        }
        tested
    }

    /// Returns true if `condition` only rejects listed values of this column, as `<>` and `NOT IN` do.
    fn only_excludes(&self, condition: &RowCondition, wanted: bool) -> bool {
        match condition {
            RowCondition::And(terms) | RowCondition::Or(terms) => {
                let mut own = terms.iter().filter(|term| self.is_read_by(term));
                own.all(|term| self.only_excludes(term, wanted))
            }
            RowCondition::Not(term) => self.only_excludes(term, !wanted),
            RowCondition::Is(term, Some(result)) => self.only_excludes(term, *result == wanted),
            RowCondition::Test(RowValue::Column(_), check) => match check {
                ValueCheck::Compare(CompareOperator::Ne, _) => wanted,
                ValueCheck::Compare(CompareOperator::Eq, _)
                | ValueCheck::In(_)
                | ValueCheck::IsNull => !wanted,
                _ => false,
            },
            RowCondition::Is(_, None) | RowCondition::Test(..) | RowCondition::Constant(_) => false,
        }
    }

    fn is_read_by(&self, condition: &RowCondition) -> bool {
        condition.columns().iter().any(|name| name.to_lowercase() == self.name)
    }

    /// Returns true for a value that only hidden rows may have.
    pub(in crate::definitions) fn hides(&self, value: &str) -> bool {
        is_value(value)
            && self
                .condition
                .as_ref()
                .is_none_or(|it| !self.allows(it, &value.to_lowercase(), true))
    }

    /// Returns true if the column's `default` has a hidden value.
    pub(super) fn is_shown_by(&self, engine: Engine, default: &str) -> bool {
        Constants::of(engine, default).all().any(|it| self.hides(&it))
    }

    /// Returns true if a row with `value` in this column can give `condition` the result `wanted`.
    /// Returns false if that is unknown.
    fn allows(&self, condition: &RowCondition, value: &str, wanted: bool) -> bool {
        match condition {
            RowCondition::And(terms) | RowCondition::Or(terms) => {
                // Every term must comply for a true AND or a false OR. Otherwise one is enough.
                let needs_all = matches!(condition, RowCondition::And(_)) == wanted;
                // A term about another column says nothing about this value.
                let mut own = terms.iter().filter(|term| self.is_read_by(term));
                if needs_all {
                    own.all(|term| self.allows(term, value, wanted))
                } else {
                    own.any(|term| self.allows(term, value, wanted))
                }
            }
            RowCondition::Not(term) => self.allows(term, value, !wanted),
            RowCondition::Is(term, Some(result)) => self.allows(term, value, *result == wanted),
            // `IS UNKNOWN` holds only for NULL, which no constant is.
            RowCondition::Is(_, None) => !wanted,
            RowCondition::Test(RowValue::Column(_), check) => has_result(check, value, wanted),
            RowCondition::Test(..) | RowCondition::Constant(_) => false,
        }
    }
}

/// Returns true if `check` certainly has the result `wanted` for `value`.
fn has_result(check: &ValueCheck, value: &str, wanted: bool) -> bool {
    use CompareOperator::{Eq, Ge, Gt, Le, Lt, Ne};

    match check {
        ValueCheck::IsNull => !wanted,
        // A truth value identifies no row.
        ValueCheck::Truth | ValueCheck::Compare(_, SqlLiteral::Boolean(_)) => true,
        ValueCheck::Compare(operator, literal) => match (*operator, wanted) {
            (Eq, true) | (Ne, false) => text_of(literal) == value,
            (Ne, true) | (Eq, false) => lacks(value, literal),
            (Lt, true) | (Ge, false) => order(value, literal).is_some_and(Ordering::is_lt),
            (Le, true) | (Gt, false) => order(value, literal).is_some_and(Ordering::is_le),
            (Gt, true) | (Le, false) => order(value, literal).is_some_and(Ordering::is_gt),
            (Ge, true) | (Lt, false) => order(value, literal).is_some_and(Ordering::is_ge),
        },
        ValueCheck::Between(low, high) => order(value, low)
            .zip(order(value, high))
            .is_some_and(|(low, high)| (low.is_ge() && high.is_le()) == wanted),
        ValueCheck::In(list) if wanted => list.iter().any(|literal| text_of(literal) == value),
        ValueCheck::In(list) => list.iter().all(|literal| lacks(value, literal)),
        _ => false,
    }
}

fn text_of(literal: &SqlLiteral) -> String {
    match literal {
        SqlLiteral::Number(text) | SqlLiteral::Text(text) => text.to_lowercase(),
        SqlLiteral::Boolean(truth) => truth.to_string(),
        SqlLiteral::Typed(literal, _) => text_of(literal),
    }
}

/// Returns true if `value` does not even contain `literal`, as an array or a pattern could.
fn lacks(value: &str, literal: &SqlLiteral) -> bool {
    let text = text_of(literal);
    text.is_empty() || !value.contains(&text)
}

/// Compares numerically with a number, and otherwise as text.
fn order(value: &str, literal: &SqlLiteral) -> Option<Ordering> {
    match literal.plain() {
        SqlLiteral::Number(number) => {
            value.parse::<f64>().ok()?.partial_cmp(&number.parse::<f64>().ok()?)
        }
        _ => Some(value.cmp(text_of(literal).as_str())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenant(condition: &str) -> HiddenColumn {
        let condition = Some(RowCondition::parse(condition).unwrap());
        HiddenColumn { name: "tenant".to_owned(), position: 0, condition }
    }

    #[test]
    fn a_value_is_hidden_unless_it_passes_the_condition() {
        for (condition, value, is_hidden) in [
            ("tenant = 7", "7", false),
            ("tenant = 7", "9", true),
            ("tenant = 7 or shared", "9", true),
            ("tenant in (7, 9) and paid", "9", false),
            ("tenant <> 'Acme'", "Acme", true),
            ("tenant <> 'Acme'", "{own,Acme}", true),
            ("not (tenant = 'Acme')", "own", false),
            ("tenant % 2 = 0", "9", true),
        ] {
            assert_eq!(tenant(condition).hides(value), is_hidden, "{condition}: {value}");
        }
    }

    #[test]
    fn a_default_is_kept_unless_it_is_a_hidden_value() {
        for (condition, default, is_shown) in [
            ("tenant = 7", "9", true),
            ("tenant = 7", "'7'", false),
            ("tenant = 7", "'0'", false),
            ("tenant = 7", "(current_setting('app.tenant'::text))::integer", false),
            ("tenant % 2 = 0", "nextval('t_id_seq'::regclass)", false),
            ("tenant >= 10", "12", false),
            ("tenant > '2026-01-01'", "CURRENT_TIMESTAMP(6)", false),
            ("tenant > '2026-01-01'", "(now() + '1 day'::interval)", false),
            ("tenant = 'own'", "lower('Acme'::text)", true),
        ] {
            let column = tenant(condition);
            assert_eq!(column.is_shown_by(Engine::Postgres, default), is_shown, "{default}");
        }
    }
}
