//! Compiles a filter's `where` and `columnValues` into [`Comparison`]s, and tests rows with them.
//!
//! A stream's rules are stored before any table is known, so the column's type is looked up for each
//! record. A test that cannot be decided is an uncertain match, where a shape would stop.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::rules::comparison::{Comparison, ComparisonKind, FilterMatch, Operand, text};
use crate::rules::fields::{Fields, MAX_LIST_ITEMS, list};
use crate::rules::lineage::Aliases;
use crate::rules::row_values::{RowAge, RowValues};
use crate::rules::shape::CompareOperator;
use crate::schema::described_types::DescribedType;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
enum FilterOperator {
    Eq,
    Ne,
    Lt,
    Lte,
    Gt,
    Gte,
    In,
    NotIn,
    IsNull,
}

const OPERATORS: [(&str, FilterOperator); 9] = [
    ("eq", FilterOperator::Eq),
    ("ne", FilterOperator::Ne),
    ("lt", FilterOperator::Lt),
    ("lte", FilterOperator::Lte),
    ("gt", FilterOperator::Gt),
    ("gte", FilterOperator::Gte),
    ("in", FilterOperator::In),
    ("notIn", FilterOperator::NotIn),
    ("isNull", FilterOperator::IsNull),
];

impl FilterOperator {
    /// Returns the reason that an operand is invalid.
    fn problem(self, operand: &Value) -> Option<String> {
        let is_scalar =
            |value: &Value| value.is_string() || value.is_number() || value.is_boolean();
        match self {
            Self::IsNull if operand.is_boolean() => None,
            Self::IsNull => Some("must be true or false".to_owned()),
            Self::In | Self::NotIn
                if list(operand).is_some_and(|set| set.iter().all(is_scalar)) =>
            {
                None
            }
            Self::In | Self::NotIn => Some(format!(
                "must be a list of 1 to {MAX_LIST_ITEMS} strings, numbers or booleans"
            )),
            _ if is_scalar(operand) => None,
            _ => {
                Some("must be a string, number or boolean; to test for NULL, use isNull".to_owned())
            }
        }
    }

    /// Returns lists of comparisons. The test holds if one comparison of each list does.
    fn compile(self, operand: &Value) -> Vec<Vec<Comparison>> {
        let operator = match self {
            Self::IsNull => return Vec::new(),
            Self::Eq | Self::In => CompareOperator::Eq,
            Self::Ne | Self::NotIn => CompareOperator::Ne,
            Self::Lt => CompareOperator::Lt,
            Self::Lte => CompareOperator::Le,
            Self::Gt => CompareOperator::Gt,
            Self::Gte => CompareOperator::Ge,
        };

        let members = operand.as_array().map_or(std::slice::from_ref(operand), Vec::as_slice);
        let comparisons = members.iter().map(|member| Comparison::new(operator, member.clone()));
        match self {
            Self::In => vec![comparisons.collect()],
            _ => comparisons.map(|comparison| vec![comparison]).collect(),
        }
    }
}

/// The tests on one column, all of which must hold.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(transparent)]
pub(super) struct ColumnCondition {
    written: BTreeMap<FilterOperator, Value>,
    #[serde(skip)]
    comparisons: Vec<Vec<Comparison>>,
}

/// The `where` member: conditions by column name.
pub(super) type Conditions = BTreeMap<String, ColumnCondition>;

impl ColumnCondition {
    /// Parses a filter's `where` member.
    pub(super) fn parse_all(fields: &mut Fields<'_>) -> Conditions {
        let Some(value) = fields.get("where") else { return Conditions::new() };
        let columns = value.as_object().filter(|all| (1..=MAX_LIST_ITEMS).contains(&all.len()));
        if columns.is_none() {
            let example = r#"{"total": {"gt": 100}}"#;
            fields.wrong(
                "where",
                &format!("must name 1 to {MAX_LIST_ITEMS} columns, as in {example}"),
            );
        }

        let parse = |(column, tests): (&String, &Value)| {
            (column.clone(), fields.object(&format!("where.{column}"), tests, Self::parse))
        };
        columns.into_iter().flatten().map(parse).collect()
    }

    fn parse(fields: &mut Fields<'_>) -> Self {
        let mut tests = BTreeMap::new();
        for (name, operator) in OPERATORS {
            let Some(operand) = fields.get_nullable(name) else { continue };

            if let Some(problem) = operator.problem(operand) {
                fields.wrong(name, &problem);
            }
            tests.insert(operator, operand.clone());
        }

        if tests.is_empty() {
            fields.wrong("eq", "or another operator must be specified");
        }
        let compiled = tests.iter().flat_map(|(operator, operand)| operator.compile(operand));
        Self { comparisons: compiled.collect(), written: tests }
    }

    pub(super) fn test(&self, kind: ComparisonKind, value: &Value) -> FilterMatch {
        let null_test = self.written.get(&FilterOperator::IsNull);
        // As in SQL, NULL satisfies no comparison.
        if null_test.is_some_and(|it| *it != value.is_null()) || value.is_null() && self.compares()
        {
            return FilterMatch::No;
        }

        let results = self.comparisons.iter().filter_map(|alternatives| {
            alternatives.iter().map(|it| FilterMatch::from(holds(it, kind, value))).max()
        });
        results.min().unwrap_or(FilterMatch::Yes)
    }

    /// Returns true if a test depends on the value, and not only on whether it is NULL.
    pub(super) const fn compares(&self) -> bool {
        !self.comparisons.is_empty()
    }

    /// Returns each value with which the column is compared.
    pub(super) fn operands(&self) -> impl Iterator<Item = Operand<'_>> {
        self.comparisons.iter().flatten().map(Comparison::operand)
    }
}

/// The values that `columnValues` lists for one column, each as a test for equality.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct ListedValues(Vec<Comparison>);

impl ListedValues {
    /// Parses a filter's `columnValues` member.
    pub(super) fn parse_all(fields: &mut Fields<'_>) -> BTreeMap<String, Self> {
        let Some(value) = fields.get("columnValues") else { return BTreeMap::new() };
        let column = |(name, values): (&String, &Value)| Some((name.clone(), Self::parse(values)?));
        let columns = value.as_object().and_then(|columns| columns.iter().map(column).collect());
        columns.unwrap_or_else(|| {
            fields.wrong("columnValues", r#"must be an object such as {"status": ["OPEN", null]}"#);
            BTreeMap::new()
        })
    }

    fn parse(values: &Value) -> Option<Self> {
        let values = list(values)?.iter();
        Some(Self(values.map(|it| Comparison::new(CompareOperator::Eq, it.clone())).collect()))
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Value> {
        self.0.iter().map(|equality| equality.operand().value)
    }

    /// Compares by the type if that has several notations for a value, and otherwise by the text.
    pub(super) fn test(&self, kind: ComparisonKind, value: &Value) -> FilterMatch {
        let results = self.0.iter().map(|equality| {
            let by_type = if kind.has_notations() { holds(equality, kind, value) } else { None };
            by_type
                .map_or_else(|| has_same_text(equality.operand().value, value), FilterMatch::from)
        });
        results.max().unwrap_or(FilterMatch::Perhaps)
    }
}

impl Serialize for ListedValues {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.values())
    }
}

/// A record whose rows one filter tests.
pub(super) struct TestedRecord<'a> {
    pub(super) rows: RowValues<'a>,
    pub(super) aliases: Option<&'a Aliases>,
    /// Whether a column that the table gets only later counts as NULL.
    pub(super) assumes_null: bool,
}

impl TestedRecord<'_> {
    /// Tests whether the rows pass the `tests` of all columns. A missing value is an uncertain match.
    pub(super) fn passes<T>(
        &self,
        tests: &BTreeMap<String, T>,
        test_value: fn(&T, ComparisonKind, &Value) -> FilterMatch,
    ) -> FilterMatch {
        self.rows.test(|age| {
            let results = tests.iter().map(|(name, test)| {
                let column = self.current_name(name);
                match self.value(age, column) {
                    Some(value) => test_value(test, self.kind(column), &value),
                    None => FilterMatch::Perhaps,
                }
            });
            results.min().unwrap_or(FilterMatch::Yes)
        })
    }

    pub(super) fn changes_any(&self, columns: &[String]) -> FilterMatch {
        self.rows.changes_any(columns.iter().map(|name| self.current_name(name)))
    }

    fn current_name<'n>(&'n self, column: &'n str) -> &'n str {
        self.aliases.map_or(column, |aliases| aliases.current_name(column))
    }

    fn value(&self, age: RowAge, column: &str) -> Option<Value> {
        match self.rows.value(age, column) {
            Some(json) => serde_json::from_str(json).ok(),
            None => {
                (self.assumes_null && self.aliases?.is_added_later(column)).then_some(Value::Null)
            }
        }
    }

    /// A column without a description is compared as text.
    fn kind(&self, name: &str) -> ComparisonKind {
        let found = self.aliases.and_then(|it| it.description.as_ref().zip(it.column(name)));
        found.map_or(ComparisonKind::Text, |(table, column)| {
            ComparisonKind::of(column, &DescribedType::unresolved(table, column))
        })
    }
}

/// Tests a value as a record has it. Returns `None` if it cannot be compared.
fn holds(comparison: &Comparison, kind: ComparisonKind, value: &Value) -> Option<bool> {
    let written = text(value)?;
    // A JSON number is compared as one in any column, such as a time in Debezium's encoding.
    let is_exact = value.is_number() && kind != ComparisonKind::Float;
    match comparison.holds(if is_exact { ComparisonKind::Exact } else { kind }, written) {
        None if kind.is_textual()
            || matches!(kind, ComparisonKind::Bits | ComparisonKind::Uuid) =>
        {
            comparison.holds_as_text(written)
        }
        result => result,
    }
}

/// Compares two JSON values. A number or boolean equals its text form, so `5` equals `"5"`.
///
/// This is needed because rows store decimals as strings, and because `treatAllColumnsAsStrings`
/// shows clients every value as a string.
fn has_same_text(one: &Value, other: &Value) -> FilterMatch {
    if one.is_null() || other.is_null() || (one.is_string() && other.is_string()) {
        return (one == other).into();
    }

    let one = normalized_text(one);
    let other = normalized_text(other);
    if one == other {
        return FilterMatch::Yes;
    }

    // Either one number in two notations, or two numbers that are equal as floats.
    let is_near = one.parse::<f64>().is_ok_and(|one| other.parse() == Ok(one));
    FilterMatch::from(is_near).min(FilterMatch::Perhaps)
}

/// Returns a JSON value as text, without trailing zeros after a decimal point. For example, `1.50`
/// becomes `1.5`.
fn normalized_text(value: &Value) -> String {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let ends_with_fraction = text.contains('.') && !text.contains(['e', 'E']);
    if ends_with_fraction {
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    } else {
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_or_boolean_equals_its_text() {
        assert_eq!(has_same_text(&"10.50".into(), &10.5.into()), FilterMatch::Yes);
        assert_eq!(has_same_text(&true.into(), &"true".into()), FilterMatch::Yes);
        assert_eq!(has_same_text(&"10".into(), &1.into()), FilterMatch::No);
        assert_eq!(has_same_text(&"null".into(), &Value::Null), FilterMatch::No);
    }
}
