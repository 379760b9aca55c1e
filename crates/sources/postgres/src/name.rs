//! Table names, and their text forms for records, for include lists and for SQL.

use std::fmt;
use std::str::FromStr;

use highwater_cdc::source::Name;
use highwater_connector::qualified_name;
use highwater_database::Engine;

/// A table's schema and name, verbatim.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct TableName {
    /// The schema name.
    pub schema: String,
    /// The table name within the schema.
    pub table: String,
}

impl TableName {
    /// Creates a name from its unquoted parts.
    pub fn new(schema: impl Into<String>, table: impl Into<String>) -> Self {
        Self { schema: schema.into(), table: table.into() }
    }

    /// Returns `schema.table` without quoting. Include and exclude lists match this form, as in
    /// Debezium.
    pub fn plain(&self) -> String {
        format!("{}.{}", self.schema, self.table)
    }

    /// Returns both parts as quoted SQL identifiers.
    pub fn sql(&self) -> String {
        format!("{}.{}", quoted(&self.schema), quoted(&self.table))
    }
}

/// Formats the qualified name that records and stored table schemas carry, such as `public.orders`.
///
/// A part that contains a dot or a quote is quoted, as in `"My.Schema"."Order.Items"`, so that the
/// name can be parsed back.
impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&qualified_name(&self.schema, &self.table))
    }
}

/// The error for text that is not a qualified table name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0:?} is not a qualified table name; expected a name such as public.orders")]
pub struct NameError(String);

impl FromStr for TableName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = split_part(text).and_then(|(schema, rest)| {
            let (table, rest) = split_part(rest.strip_prefix('.')?)?;
            rest.is_empty().then(|| Self::new(schema, table))
        });
        parts.ok_or_else(|| NameError(text.to_owned()))
    }
}

impl Name for TableName {
    fn parse(text: &str) -> Option<Self> {
        text.parse().ok()
    }

    fn plain(&self) -> String {
        Self::plain(self)
    }
}

/// Splits a qualified name into its first part, unquoted, and the rest.
fn split_part(text: &str) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let end = text.find('.').unwrap_or(text.len());
        return (end > 0).then(|| (text[..end].to_owned(), &text[end..]));
    };

    let mut rest = quoted;
    let mut name = String::new();
    loop {
        let end = rest.find('"')?;
        name.push_str(&rest[..end]);
        rest = &rest[end + 1..];
        match rest.strip_prefix('"') {
            Some(after) => rest = after,
            None => return Some((name, rest)),
        }
        name.push('"');
    }
}

/// Quotes an SQL identifier.
pub(crate) fn quoted(name: &str) -> String {
    Engine::Postgres.quoted(name)
}

/// Returns `schema.table` for a table and for the partitioned tables above it, nearest first.
pub(crate) fn rule_names(name: &TableName, ancestors: &[TableName]) -> Vec<String> {
    [name].into_iter().chain(ancestors).map(TableName::plain).collect()
}

/// Joins table names into a list for an error or warning. Only the first ten names are shown.
pub(crate) fn list<'a>(names: impl IntoIterator<Item = &'a TableName>) -> String {
    let mut names = names.into_iter();
    let named = names.by_ref().take(10).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

impl serde::Serialize for TableName {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for TableName {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_dots_or_quotes_are_quoted() {
        assert_eq!(TableName::new("public", "t").to_string(), "public.t");
        assert_eq!(TableName::new("a.b", "c").to_string(), "\"a.b\".c");
        assert_eq!(TableName::new("a", "b.c").to_string(), "a.\"b.c\"");
        assert_eq!(TableName::new("a", "q\"").to_string(), "a.\"q\"\"\"");
        assert_eq!(TableName::new("a", "q\"").sql(), "\"a\".\"q\"\"\"");
    }

    #[test]
    fn names_are_read_back() {
        for (schema, table) in [("public", "t"), ("a.b", "c\""), ("", "\"\""), ("ключ", " ")] {
            let name = TableName::new(schema, table);
            assert_eq!(name.to_string().parse(), Ok(name));
        }
        for text in ["", "a", "a.", ".a", "a.b.c", "\"a", "\"a\"b.c"] {
            assert!(text.parse::<TableName>().is_err(), "{text}");
        }
    }
}
