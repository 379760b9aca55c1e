//! The `where` and `changedColumns` members of a filter.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::comparison::ComparisonKind;
use super::fields::{Fields, MAX_LIST_ITEMS, list};
use super::lineage::Aliases;
use crate::decode::{ChangeEvent, Image, Operation};

/// The result of testing a record against a filter, where missing data can make the result unknown.
/// The variants are ordered so that `min` acts as a logical AND.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum FilterMatch {
    No,
    Perhaps,
    Yes,
}

impl From<bool> for FilterMatch {
    fn from(holds: bool) -> Self {
        if holds { Self::Yes } else { Self::No }
    }
}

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

    fn test(self, kind: ComparisonKind, value: &Value, operand: &Value) -> FilterMatch {
        let to_match = |holds: Option<bool>| holds.map_or(FilterMatch::Perhaps, FilterMatch::from);
        let test_order =
            |holds: fn(Ordering) -> bool| to_match(kind.order(value, operand).map(holds));
        let equalities = members(operand).iter().map(|member| kind.equal(value, member));
        match self {
            Self::IsNull => (*operand == value.is_null()).into(),
            // As in SQL, NULL satisfies no comparison.
            _ if value.is_null() => FilterMatch::No,
            Self::Eq | Self::In => equalities.map(to_match).max().unwrap_or(FilterMatch::No),
            Self::Ne | Self::NotIn => {
                let differences = equalities.map(|is_equal| is_equal.map(std::ops::Not::not));
                differences.map(to_match).min().unwrap_or(FilterMatch::Yes)
            }
            Self::Lt => test_order(Ordering::is_lt),
            Self::Lte => test_order(Ordering::is_le),
            Self::Gt => test_order(Ordering::is_gt),
            Self::Gte => test_order(Ordering::is_ge),
        }
    }
}

/// Returns the items of a list operand, or a single operand as a list of one.
fn members(operand: &Value) -> &[Value] {
    operand.as_array().map_or(std::slice::from_ref(operand), Vec::as_slice)
}

/// The tests on one column, all of which must hold.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(super) struct ColumnCondition(BTreeMap<FilterOperator, Value>);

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
        Self(tests)
    }

    /// Tests a value given as JSON text. A missing value is an uncertain match.
    fn test(&self, kind: ComparisonKind, json: Option<&str>) -> FilterMatch {
        let Some(value) = json.and_then(|json| serde_json::from_str(json).ok()) else {
            return FilterMatch::Perhaps;
        };
        let results = self.0.iter().map(|(operator, operand)| operator.test(kind, &value, operand));
        results.min().unwrap_or(FilterMatch::Yes)
    }

    /// Returns true if a test depends on the value, and not only on whether it is NULL.
    pub(super) fn compares(&self) -> bool {
        self.0.keys().any(|operator| *operator != FilterOperator::IsNull)
    }

    /// Returns each value with which the column is compared.
    pub(super) fn operands(&self) -> impl Iterator<Item = Operand<'_>> {
        let comparisons =
            self.0.iter().filter(|(operator, _)| **operator != FilterOperator::IsNull);
        comparisons.flat_map(|(operator, operand)| {
            let is_bound = matches!(
                operator,
                FilterOperator::Lt | FilterOperator::Lte | FilterOperator::Gt | FilterOperator::Gte
            );
            members(operand).iter().map(move |value| Operand { value, is_bound })
        })
    }
}

/// One value in a test.
#[derive(Clone, Copy)]
pub(super) struct Operand<'a> {
    pub(super) value: &'a Value,
    /// Whether the test needs the type's order, and not only its equality.
    pub(super) is_bound: bool,
}

/// The old and new values of a record's columns, as far as the record proves them.
pub(super) struct RowValues<'a> {
    change: &'a ChangeEvent<'a>,
    aliases: Option<&'a Aliases>,
    before: Option<Image<'a>>,
    after: Option<Image<'a>>,
}

impl<'a> RowValues<'a> {
    pub(super) fn of(change: &'a ChangeEvent<'a>, aliases: Option<&'a Aliases>) -> Self {
        let before = change.envelope.before.and_then(Image::parse);
        Self { change, aliases, before, after: change.envelope.after.and_then(Image::parse) }
    }

    fn current_name<'n>(&'n self, column: &'n str) -> &'n str {
        self.aliases.map_or(column, |aliases| aliases.current_name(column))
    }

    fn is_unchanged(&self, column: &str) -> bool {
        self.change.states.unchanged.iter().any(|name| name == column)
    }

    /// Returns the JSON text of a column's old value, or `None` if the record does not prove it.
    pub(super) fn old_value(&self, column: &str) -> Option<&'a str> {
        let new = self.after.as_ref().and_then(|after| after.value(column));
        let Some(before) = &self.before else {
            // An update that changes the key always has a before image.
            let is_key = self.aliases?.column(column)?.key;
            return if is_key && !self.change.lacks(column) { new } else { None };
        };

        let old = before.value(column)?;
        // An unchanged column has its real value in the old row, unless both rows have the same placeholder.
        let is_placeholder =
            self.change.lacks(column) && (!self.is_unchanged(column) || new == Some(old));
        if is_placeholder { None } else { Some(old) }
    }

    fn new_value(&self, column: &str) -> Option<&'a str> {
        if self.is_unchanged(column) {
            return self.old_value(column);
        }
        if self.change.lacks(column) {
            return None;
        }
        self.after.as_ref()?.value(column)
    }

    /// Tests the row. An update that moves it into or out of the conditions is an uncertain match. With
    /// `assumes_null`, a column that the table gets only later counts as NULL.
    pub(super) fn satisfies(&self, conditions: &Conditions, assumes_null: bool) -> FilterMatch {
        let test = |value: fn(&Self, &str) -> Option<&'a str>| {
            let results = conditions.iter().map(|(column, condition)| {
                let name = self.current_name(column);
                let kind = self.aliases.and_then(|aliases| ComparisonKind::of_named(aliases, name));
                let kind = kind.unwrap_or(ComparisonKind::Text);
                let is_null =
                    assumes_null && self.aliases.is_some_and(|it| it.is_added_later(name));
                let assumed = if is_null { Some("null") } else { None };
                condition.test(kind, value(self, name).or(assumed))
            });
            results.min().unwrap_or(FilterMatch::Yes)
        };
        match self.change.operation {
            Operation::Update => match (test(Self::old_value), test(Self::new_value)) {
                (old, new) if old == new => new,
                _ => FilterMatch::Perhaps,
            },
            Operation::Delete | Operation::Tombstone => test(Self::old_value),
            _ => test(Self::new_value),
        }
    }

    /// Tests whether an update changed one of these columns. Other records are uncertain matches.
    pub(super) fn changes_any(&self, columns: &[String]) -> FilterMatch {
        let changes = |column: &String| {
            let column = self.current_name(column);
            match (self.old_value(column), self.new_value(column)) {
                _ if self.change.operation != Operation::Update => FilterMatch::Perhaps,
                _ if self.is_unchanged(column) => FilterMatch::No,
                (Some(old), Some(new)) => (old != new).into(),
                _ => FilterMatch::Perhaps,
            }
        };
        columns.iter().map(changes).max().unwrap_or(FilterMatch::Yes)
    }
}
