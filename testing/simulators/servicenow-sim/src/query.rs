//! Encoded queries. `^OR` binds tighter than `^`, which binds tighter than `^NQ`. Unrecognized
//! terms are dropped.

use std::cmp::Ordering;

use crate::clock::shifted;
use crate::instance::Instance;
use crate::table::{Kind, Row, Table, cell};

/// The supported operators. An operator comes before any shorter one that is its prefix.
const OPERATORS: [&str; 17] = [
    "!=",
    "<=",
    ">=",
    "=",
    "<",
    ">",
    "BETWEEN",
    "LIKE",
    "NOT LIKE",
    "STARTSWITH",
    "ENDSWITH",
    "IN",
    "NOT IN",
    "ISEMPTY",
    "ISNOTEMPTY",
    "ANYTHING",
    "CONTAINS",
];

/// The operators that the `query_match` permission covers. All others need `query_range`.
const MATCHING: [&str; 6] = ["=", "!=", "IN", "NOT IN", "ISEMPTY", "ISNOTEMPTY"];

struct Condition {
    column: String,
    kind: Kind,
    operator: &'static str,
    value: String,
}

pub(crate) struct Sort {
    pub(crate) column: String,
    kind: Kind,
    pub(crate) descending: bool,
}

/// Conditions joined by OR.
type Group = Vec<Condition>;

pub(crate) struct Query<'a> {
    instance: &'a Instance,
    table: &'a Table,
    branches: Vec<Vec<Group>>,
    pub(crate) order: Vec<Sort>,
    /// Whether the user lacks the permission for a term.
    pub(crate) is_denied: bool,
}

impl<'a> Query<'a> {
    pub(crate) fn parse(instance: &'a Instance, table: &'a Table, text: &str) -> Self {
        let mut query =
            Self { instance, table, branches: Vec::new(), order: Vec::new(), is_denied: false };
        let mut is_valid = true;
        for branch in text.replace("^^", "\0").split("^NQ") {
            let mut groups: Vec<Group> = Vec::new();
            let (branch, join) = split_join(branch);
            groups.extend(join.and_then(|join| query.join(&join)).map(|condition| vec![condition]));
            for term in branch.split('^').filter(|term| !matches!(*term, "" | "EQ")) {
                is_valid &= query.take(&term.replace('\0', "^"), &mut groups).is_some();
            }
            groups.retain(|group| !group.is_empty());
            query.branches.push(groups);
        }
        if !is_valid && instance.switches.invalid_query_returns_no_rows {
            query.branches.clear();
        }
        query
    }

    /// Adds a term to the query. Returns `None` if the term is invalid.
    fn take(&mut self, term: &str, groups: &mut Vec<Group>) -> Option<()> {
        if let Some(sort) = term.strip_prefix("ORDERBY") {
            let column = sort.trim_start_matches("DESC").to_owned();
            let (kind, descending) = (self.instance.kind(self.table, &column)?, column != sort);
            if self.may_range(&column) {
                self.order.push(Sort { column, kind, descending });
            } else {
                self.is_denied = true;
            }
            return Some(());
        }
        let alternative = term.strip_prefix("OR");
        if alternative.is_none() || groups.is_empty() {
            groups.push(Group::new());
        }
        let condition = self.condition(alternative.unwrap_or(term))?;
        let is_allowed = if MATCHING.contains(&condition.operator) {
            let name = format!("{}.{}", self.table.name, condition.column);
            !self.instance.switches.unmatched_columns.contains(&name)
        } else {
            self.may_range(&condition.column)
        };
        if is_allowed {
            groups.last_mut()?.push(condition);
        } else {
            self.is_denied = true;
        }
        Some(())
    }

    /// Reads `own.column=other.column!conditions` as a condition on the own column.
    fn join(&self, text: &str) -> Option<Condition> {
        let (columns, conditions) = text.split_once('!')?;
        let (own, other) = columns.split_once('=')?;
        let (table, column) = other.split_once('.')?;
        let table = self.instance.tables.get(table)?;
        let query = Query::parse(self.instance, table, conditions);
        let joined = table.rows.values().filter(|row| query.matches(row));
        let values: Vec<_> = joined.map(|row| cell(row, column)).collect();
        self.condition(&format!("{}IN{}", own.split_once('.')?.1, values.join(",")))
    }

    fn may_range(&self, column: &str) -> bool {
        !self.instance.switches.unranged_columns.contains(&format!("{}.{column}", self.table.name))
    }

    fn condition(&self, term: &str) -> Option<Condition> {
        let end = term.find(|it| !matches!(it, 'a'..='z' | '0'..='9' | '_' | '.'))?;
        let (column, rest) = term.split_at(end);
        let operator = OPERATORS.into_iter().find(|operator| rest.starts_with(operator))?;
        let (kind, switches) = (self.instance.kind(self.table, column)?, &self.instance.switches);
        let value = match &rest[operator.len()..] {
            time if kind == Kind::Moment && switches.literals_in_zone => {
                shifted(time, -switches.zone_minutes)
            }
            value => value.to_lowercase(),
        };
        Some(Condition { column: column.to_owned(), kind, operator, value })
    }

    pub(crate) fn matches(&self, row: &Row) -> bool {
        let holds = |it: &Condition| it.holds(self.instance.value(self.table, row, &it.column));
        self.branches.iter().any(|branch| branch.iter().all(|group| group.iter().any(holds)))
    }

    /// Returns a lower bound of `column` in all matching rows, at which an index scan can start.
    pub(crate) fn least(&self, column: &str) -> &str {
        let bounds =
            |it: &&Condition| it.column == column && [">", ">=", "="].contains(&it.operator);
        let of_branches = self.branches.iter().map(|branch| {
            let certain = branch.iter().filter(|group| group.len() == 1).flatten();
            certain.filter(bounds).map(|it| it.value.as_str()).max().unwrap_or_default()
        });
        of_branches.min().unwrap_or_default()
    }

    pub(crate) fn compare(&self, one: &Row, other: &Row) -> Ordering {
        let by = |sort: &Sort| {
            let [one, other] =
                [one, other].map(|row| self.instance.value(self.table, row, &sort.column));
            let order = collate(sort.kind, one, other);
            if sort.descending { order.reverse() } else { order }
        };
        self.order.iter().map(by).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }
}

impl Condition {
    fn holds(&self, found: &str) -> bool {
        let (value, against) = (&*self.value, |value: &str| collate(self.kind, found, value));
        match self.operator {
            "=" => against(value).is_eq(),
            "!=" => against(value).is_ne(),
            "ISEMPTY" => found.is_empty(),
            "ANYTHING" => true,
            // An empty value is NULL in the database.
            _ if found.is_empty() => false,
            "<" => against(value).is_lt(),
            "<=" => against(value).is_le(),
            ">" => against(value).is_gt(),
            ">=" => against(value).is_ge(),
            "BETWEEN" => value
                .split_once('@')
                .is_some_and(|(low, high)| against(low).is_ge() && against(high).is_le()),
            "IN" => value.split(',').any(|item| against(item).is_eq()),
            "NOT IN" => value.split(',').all(|item| against(item).is_ne()),
            "LIKE" | "CONTAINS" => found.to_lowercase().contains(value),
            "NOT LIKE" => !found.to_lowercase().contains(value),
            "STARTSWITH" => found.to_lowercase().starts_with(value),
            "ENDSWITH" => found.to_lowercase().ends_with(value),
            other => other == "ISNOTEMPTY",
        }
    }
}

/// Splits a join off a branch. A join takes all later conditions, but not the sort order
/// (`JoinQuery` in ServiceNow's PySNC).
fn split_join(branch: &str) -> (String, Option<String>) {
    let Some((own, rest)) = branch.split_once("JOIN") else { return (branch.to_owned(), None) };
    let (join, order) = rest.split_at(rest.find("^ORDERBY").unwrap_or(rest.len()));
    (format!("{own}{order}"), Some(join.to_owned()))
}

/// Compares two values as the database does, with a case-insensitive collation.
fn collate(kind: Kind, one: &str, other: &str) -> Ordering {
    match kind {
        Kind::Integer => one.parse::<i64>().ok().cmp(&other.parse().ok()),
        Kind::Moment => one.cmp(other),
        _ => {
            one.chars().flat_map(char::to_lowercase).cmp(other.chars().flat_map(char::to_lowercase))
        }
    }
}
