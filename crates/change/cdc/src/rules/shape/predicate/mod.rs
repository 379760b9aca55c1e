//! Compiles a condition with the types of one table version, and evaluates it in SQL's three-valued
//! logic.
//!
//! `scope`, `value_type` and `collation` decide which tests give the source's answer. `expression`,
//! `json` and `value_test` compute it.
//!
//! A row is a function from a column's index to its text. [`FilterMatch`] sorts as `No < Perhaps <
//! Yes`, so AND is the minimum and OR the maximum. An error that is a `String` tells the user what
//! to write instead.
//!
//! A condition may test a column that a migration adds later. In the table versions before that,
//! the column counts as NULL.

mod collation;
mod expression;
mod json;
mod scope;
#[cfg(test)]
mod tests;
mod value_test;
mod value_type;

use std::borrow::Cow;

use expression::{CaseMapping, TextOperation, Undecidable, ValueExpression};
pub(super) use scope::ConditionScope;
use scope::TypedValue;
use value_test::ValueTest;
pub(super) use value_type::ValueType;
use value_type::{LetterCase, require};

use super::error::{ShapeError, ShapeRule};
use super::parser::{
    ArrayText, CompareOperator, LikePattern, RowCondition, RowValue, SqlLiteral, ValueCheck,
};
use crate::rules::comparison::{ComparisonKind, FilterMatch};

/// A condition whose columns are indexes. [`FilterMatch::Perhaps`] is SQL's UNKNOWN.
#[derive(Debug)]
pub(super) enum RowPredicate {
    And(Vec<Self>),
    Or(Vec<Self>),
    Not(Box<Self>),
    Is(Box<Self>, FilterMatch),
    Test(Box<CompiledTest>),
    /// A constant, or the result for a column that the table gets only later.
    Fixed(FilterMatch),
}

/// The test of one value.
#[derive(Debug)]
pub(super) struct CompiledTest {
    /// The index of the column that an error names.
    column: usize,
    value: ValueExpression,
    check: CompiledCheck,
    /// The rules for `lower` and `upper` that the source may use instead of `CaseMapping::Simple`.
    /// A row is undecidable unless all of them give the same result.
    other_mappings: &'static [CaseMapping],
}

#[derive(Debug)]
enum CompiledCheck {
    IsNull,
    /// One of the tests holds.
    Any(Vec<ValueTest>),
    /// The tests of both bounds hold.
    Between(Box<[ValueTest; 2]>),
    Like(LikePattern),
    HasKey(String),
    HasElement {
        test: ValueTest,
        is_null_unknown: bool,
    },
}

impl RowPredicate {
    /// Compiles a condition whose columns have this version's names. `table` is the table as the
    /// rule names it.
    ///
    /// Changes `LIKE` into `ILIKE` in `condition` where the value's type ignores case, so that SQL
    /// which is generated from the condition has the same meaning.
    pub(super) fn new(
        condition: &mut RowCondition,
        scope: ConditionScope<'_>,
        table: &str,
    ) -> Result<Self, ShapeError> {
        let predicate = Self::compile(condition, scope, table)?;
        collation::check_collations(condition, scope, table)?;
        Ok(predicate)
    }

    fn compile(
        condition: &mut RowCondition,
        scope: ConditionScope<'_>,
        table: &str,
    ) -> Result<Self, ShapeError> {
        Ok(match condition {
            RowCondition::Constant(result) => Self::Fixed((*result).into()),
            RowCondition::And(terms) => Self::And(Self::compile_each(terms, scope, table)?),
            RowCondition::Or(terms) => Self::Or(Self::compile_each(terms, scope, table)?),
            RowCondition::Not(term) => Self::Not(Self::compile(term, scope, table)?.into()),
            RowCondition::Is(term, result) => {
                Self::Is(Self::compile(term, scope, table)?.into(), (*result).into())
            }
            RowCondition::Test(value, check) => {
                let at = value.columns().into_iter().find_map(|name| scope.position(name));
                Self::compile_test(value, check, scope, at.unwrap_or_default())
                    .map_err(|remedy| rejection(value, scope, table, &remedy))?
            }
        })
    }

    fn compile_each(
        terms: &mut [RowCondition],
        scope: ConditionScope<'_>,
        table: &str,
    ) -> Result<Vec<Self>, ShapeError> {
        terms.iter_mut().map(|term| Self::compile(term, scope, table)).collect()
    }

    /// Compiles one test. `column` is the index of the column that an error at run time names.
    fn compile_test(
        value: &RowValue,
        check: &mut ValueCheck,
        scope: ConditionScope<'_>,
        column: usize,
    ) -> Result<Self, String> {
        Ok(match (scope.value(value)?, check) {
            (Some(value), check) => Self::Test(CompiledTest::new(column, value, check)?.into()),
            // The table gets the column only later, so its value is NULL.
            (None, ValueCheck::IsNull) => Self::Fixed(FilterMatch::Yes),
            (None, _) => Self::Fixed(FilterMatch::Perhaps),
        })
    }

    /// Tests a row. The error is the index of a column for whose value the source's answer is not
    /// known.
    ///
    /// AND and OR stop at a term that decides them, so that a test can guard a cast.
    pub(super) fn test<'a>(
        &self,
        row: &impl Fn(usize) -> Option<Cow<'a, str>>,
    ) -> Result<FilterMatch, usize> {
        match self {
            Self::And(terms) => terms.iter().try_fold(FilterMatch::Yes, |all, term| match all {
                FilterMatch::No => Ok(all),
                _ => Ok(all.min(term.test(row)?)),
            }),
            Self::Or(terms) => terms.iter().try_fold(FilterMatch::No, |any, term| match any {
                FilterMatch::Yes => Ok(any),
                _ => Ok(any.max(term.test(row)?)),
            }),
            Self::Not(term) => Ok(match term.test(row)? {
                FilterMatch::Yes => FilterMatch::No,
                FilterMatch::No => FilterMatch::Yes,
                FilterMatch::Perhaps => FilterMatch::Perhaps,
            }),
            Self::Is(term, expected) => Ok((term.test(row)? == *expected).into()),
            Self::Test(test) => test.result(row).map_err(|Undecidable| test.column),
            Self::Fixed(result) => Ok(*result),
        }
    }
}

/// Returns the error for a test whose result could differ from the source's.
fn rejection(value: &RowValue, scope: ConditionScope<'_>, table: &str, remedy: &str) -> ShapeError {
    let name = value.columns().first().copied().unwrap_or_default();
    let declared = scope.position(name).map(|at| scope.table.columns[at].source_type.as_str());
    let what = format!(
        "the test of column {name}, whose type is {:.60}, may not give the source's answer",
        declared.unwrap_or("not known yet")
    );
    ShapeRule::Where.error(table, what, remedy).at(name)
}

impl CompiledTest {
    fn new(
        column: usize,
        (mut value, value_type): TypedValue,
        check: &mut ValueCheck,
    ) -> Result<Self, String> {
        let is_postgres = value_type.is_postgres();
        let check = CompiledCheck::new(value_type, check)?;
        // Such a pattern matches only text in lower case.
        if matches!(&check, CompiledCheck::Like(pattern) if pattern.ignores_case) {
            value = value.with(TextOperation::Case(LetterCase::Lower));
        }

        // A description does not name PostgreSQL's locale.
        let other_mappings: &[CaseMapping] = if is_postgres && value.changes_case() {
            &[CaseMapping::Ascii, CaseMapping::Full]
        } else {
            &[]
        };
        Ok(Self { column, value, check, other_mappings })
    }

    fn result<'a>(
        &self,
        row: &impl Fn(usize) -> Option<Cow<'a, str>>,
    ) -> Result<FilterMatch, Undecidable> {
        let text = self.value.evaluate(row, CaseMapping::Simple)?;
        let result = self.check.result(text.as_deref())?;
        for mapping in self.other_mappings {
            let other = self.value.evaluate(row, *mapping)?;
            if other != text && self.check.result(other.as_deref())? != result {
                return Err(Undecidable);
            }
        }
        Ok(result)
    }
}

impl CompiledCheck {
    fn new(value_type: ValueType, check: &mut ValueCheck) -> Result<Self, String> {
        Ok(match check {
            ValueCheck::IsNull => Self::IsNull,
            ValueCheck::Truth => {
                // For MySQL, every number but zero is true.
                let is_boolean = value_type.kind() == ComparisonKind::Boolean;
                require(
                    is_boolean || value_type.is_mysql() && value_type.is_plain_number(),
                    "compare it with a value",
                )?;
                Self::Any(vec![ValueTest::new(
                    &value_type,
                    CompareOperator::Ne,
                    &SqlLiteral::Boolean(false),
                )?])
            }
            ValueCheck::Compare(operator, literal) => {
                Self::Any(vec![ValueTest::new(&value_type, *operator, literal)?])
            }
            ValueCheck::Between(low, high) => Self::Between(Box::new([
                ValueTest::new(&value_type, CompareOperator::Ge, low)?,
                ValueTest::new(&value_type, CompareOperator::Le, high)?,
            ])),
            ValueCheck::In(literals) => {
                let tests =
                    literals.iter().map(|it| ValueTest::new(&value_type, CompareOperator::Eq, it));
                Self::Any(tests.collect::<Result<_, _>>()?)
            }
            ValueCheck::Like(pattern) => {
                pattern.ignores_case |= value_type.kind() == ComparisonKind::CaselessText;
                value_type.check_pattern(pattern)?;
                Self::Like(pattern.clone())
            }
            ValueCheck::HasKey(key) => {
                let is_jsonb = value_type.described.has_name(&["jsonb"]);
                require(is_jsonb, "use ? only on PostgreSQL's jsonb")?;
                Self::HasKey(key.clone())
            }
            ValueCheck::HasElement { element, is_null_unknown } => Self::HasElement {
                test: ValueTest::new(&value_type.element()?, CompareOperator::Eq, element)?,
                is_null_unknown: *is_null_unknown,
            },
        })
    }

    /// Tests the text of a value, or `None` for NULL.
    fn result(&self, text: Option<&str>) -> Result<FilterMatch, Undecidable> {
        let Some(text) = text else {
            let is_null_test = matches!(self, Self::IsNull);
            return Ok(if is_null_test { FilterMatch::Yes } else { FilterMatch::Perhaps });
        };

        match self {
            Self::IsNull => Ok(FilterMatch::No),
            Self::Any(tests) => {
                for test in tests {
                    if test.holds(text).ok_or(Undecidable)? {
                        return Ok(FilterMatch::Yes);
                    }
                }
                Ok(FilterMatch::No)
            }
            Self::Between(bounds) => {
                let [low, high] = &**bounds;
                let results = low.holds(text).zip(high.holds(text));
                results.map(|both| FilterMatch::from(both == (true, true))).ok_or(Undecidable)
            }
            Self::Like(pattern) => Ok(pattern.matches(text).into()),
            Self::HasKey(key) => json::has_key(text, key).map(FilterMatch::from),
            Self::HasElement { test, is_null_unknown } => {
                let mut result = FilterMatch::No;
                for element in ArrayText::parse(text).ok_or(Undecidable)?.elements {
                    result = result.max(match element {
                        Some(element) => test.holds(&element).ok_or(Undecidable)?.into(),
                        None if *is_null_unknown => FilterMatch::Perhaps,
                        None => FilterMatch::No,
                    });
                }
                Ok(result)
            }
        }
    }
}
