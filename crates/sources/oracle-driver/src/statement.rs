//! A statement with its binds.

use std::fmt::Display;

use highwater_oracle::{Scn, TableName};

/// A bind value. Times are bound as text with a format mask in the statement, because the driver
/// binds every time as a TIMESTAMP without a zone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Bind {
    Number(u64),
    Text(String),
}

impl From<u64> for Bind {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

impl From<u32> for Bind {
    fn from(number: u32) -> Self {
        Self::Number(number.into())
    }
}

impl From<Scn> for Bind {
    fn from(scn: Scn) -> Self {
        Self::Number(scn.0)
    }
}

impl From<&str> for Bind {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

/// The bind values of a statement under construction, in text order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Binds(pub(crate) Vec<Bind>);

impl Binds {
    /// Adds a bind value and returns its placeholder.
    pub(crate) fn add(&mut self, bind: impl Into<Bind>) -> String {
        self.0.push(bind.into());
        format!(":{}", self.0.len())
    }
}

/// SQL or PL/SQL, and a bind for each of its placeholders.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Statement {
    pub(crate) sql: String,
    pub(crate) binds: Vec<Bind>,
}

impl Statement {
    pub(crate) fn new(sql: impl Into<String>) -> Self {
        Self { sql: sql.into(), binds: Vec::new() }
    }

    /// Builds a SELECT statement. `from` includes the WHERE clause.
    ///
    /// A constant column is added to work around a driver bug. Oracle flags the columns that repeat
    /// the previous row's value, and may omit the flags if no column repeats. The driver then
    /// wrongly reuses the previous flags. A constant column always repeats, so the flags are always
    /// sent.
    pub(crate) fn select(columns: &str, from: &str) -> Self {
        Self::new(format!("SELECT {columns}, 0 FROM {from}"))
    }

    #[must_use]
    pub(crate) fn bind(mut self, bind: impl Into<Bind>) -> Self {
        self.binds.push(bind.into());
        self
    }

    #[must_use]
    pub(crate) fn with(self, Binds(binds): Binds) -> Self {
        Self { binds, ..self }
    }
}

/// Quotes an identifier, keeping its case. A name that contains a double quote matches no object,
/// because Oracle does not allow such names.
pub(crate) fn quoted(name: &str) -> String {
    highwater_connector::Dialect::Oracle.quote(name)
}

/// Returns the quoted `OWNER.TABLE` name, without the container.
pub(crate) fn qualified(table: &TableName) -> String {
    format!("{}.{}", quoted(&table.owner), quoted(&table.table))
}

pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

pub(crate) fn joined<T: Display>(items: impl IntoIterator<Item = T>, between: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(between)
}

/// Joins conditions with OR, in parentheses. An empty list is false.
pub(crate) fn any_of(conditions: impl IntoIterator<Item = String>) -> String {
    match joined(conditions, " OR ") {
        none if none.is_empty() => "1 = 0".to_owned(),
        some => format!("({some})"),
    }
}

/// Builds `column IN (…)`, split into lists of at most `most` items (ORA-01795).
pub(crate) fn is_in<T: Display>(column: &str, items: &[T], most: usize) -> String {
    any_of(items.chunks(most.max(1)).map(|list| format!("{column} IN ({})", joined(list, ", "))))
}
