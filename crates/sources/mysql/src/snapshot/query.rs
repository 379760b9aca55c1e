//! Builds the query of a chunk, and reads its rows.

use highwater_database::Engine;
use highwater_database::mysql::fields;
use highwater_database::mysql::reader::Parsed;

use super::boundary::Boundary;
use crate::binlog::rows::Field;
use crate::changes::OwnedRow;
use crate::name::TableName;
use crate::output::TableShape;
use crate::schema::{Column, Definition, Kind, Layout};

/// Indicates whether a table can be read in chunks by key, and whether the connector can compare
/// those keys itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum KeyOrdering {
    /// The table cannot be read in chunks.
    None,
    /// Only the server can compare keys, because they have a collation.
    Server,
    /// The connector can compare keys itself, in the same order as the server.
    Known,
}

impl KeyOrdering {
    pub(crate) fn of(definition: &Definition) -> Self {
        let of_column = |index: usize| match &definition.columns[index].kind {
            _ if definition.has_prefix_key => Self::None,
            Kind::Int { .. }
            | Kind::Year
            | Kind::Binary(_)
            | Kind::Date
            | Kind::DateTime(_)
            | Kind::Timestamp(_) => Self::Known,
            Kind::Text(_)
            | Kind::Decimal { .. }
            | Kind::Time(_)
            | Kind::Uuid
            | Kind::Inet4
            | Kind::Inet6 => Self::Server,
            // An empty label, or one with a question mark, cannot be mapped back to its index.
            Kind::Enum(labels)
                if labels.iter().all(|label| !label.is_empty() && !label.contains('?')) =>
            {
                Self::Server
            }
            _ => Self::None,
        };
        definition.key_indexes().into_iter().map(of_column).min().unwrap_or(Self::None)
    }
}

/// Formats a key value as an SQL literal that compares in the same order as the column's index. For
/// a text column, `hex` holds the value's raw bytes, or is empty if they are unknown.
fn key_literal(column: &Column, text: &str, hex: &str) -> String {
    let keep_only = |text: &str, is_valid: fn(char) -> bool| {
        text.chars().filter(|letter| is_valid(*letter)).collect::<String>()
    };
    match &column.kind {
        Kind::Int { .. } | Kind::Year | Kind::Decimal { .. } => {
            keep_only(text, |letter| matches!(letter, '0'..='9' | '-' | '.'))
        }
        Kind::Binary(_) => format!("X'{}'", keep_only(text, |letter| letter.is_ascii_hexdigit())),
        Kind::Text(_) if !hex.is_empty() => {
            let charset = keep_only(&column.charset, |letter| letter.is_ascii_alphanumeric());
            format!("_{charset} X'{}'", keep_only(hex, |letter| letter.is_ascii_hexdigit()))
        }
        Kind::Enum(labels) => {
            labels.iter().position(|label| label == text).map_or(0, |at| at + 1).to_string()
        }
        Kind::Timestamp(_) => Engine::MySql.literal(text.trim_end_matches("+00")),
        _ => Engine::MySql.literal(text),
    }
}

/// Builds the `SELECT` for the table's rows that meet `condition`. Excluded columns are selected as
/// `NULL`.
pub(super) fn select(
    name: &TableName,
    definition: &Definition,
    shape: &TableShape<'_>,
    condition: Option<&str>,
) -> String {
    let key = definition.key_indexes();
    let expression = |(index, column): (usize, &Column)| match column.kind {
        _ if shape.columns[index].is_excluded
            && !key.contains(&index)
            && !shape.key.contains(&index) =>
        {
            "NULL".to_owned()
        }
        // The server prints a FLOAT with six digits, and a DOUBLE(M,D) with D.
        Kind::Double => format!("{} * 1e0", Engine::MySql.quoted(&column.name)),
        // MariaDB prints -0 as 0. The smallest double becomes -0 again.
        Kind::Float => {
            format!(
                "IF({0} = 0 AND ATAN2({0}, -1) < 0, -5e-324, {0} * 1e0)",
                Engine::MySql.quoted(&column.name)
            )
        }
        _ => Engine::MySql.quoted(&column.name),
    };
    select_list(name, definition.columns.iter().enumerate().map(expression).collect(), condition)
}

/// Returns the query for the keys of the rows that meet `condition`. Other columns are `NULL`.
pub(super) fn select_keys(
    name: &TableName,
    definition: &Definition,
    condition: Option<&str>,
) -> String {
    let expression = |column: &Column| match definition.key.contains(&column.name) {
        true => Engine::MySql.quoted(&column.name),
        false => "NULL".to_owned(),
    };
    select_list(name, definition.columns.iter().map(expression).collect(), condition)
}

fn select_list(name: &TableName, list: Vec<String>, condition: Option<&str>) -> String {
    format!(
        "SELECT {} FROM {} WHERE ({})",
        list.join(", "),
        name.sql(),
        condition.unwrap_or("TRUE")
    )
}

/// Extends the query `sql` so that it returns the first `limit` rows after the key `after`, in key
/// order.
pub(super) fn select_chunk(
    mut sql: String,
    definition: &Definition,
    after: Option<&Boundary>,
    limit: usize,
) -> String {
    let key = definition.key_indexes();
    // The server uses no index for `(a, b) > (1, 2)`, so the condition is expanded from the last column
    // to the first, to `a > 1 OR a = 1 AND (b > 2)`.
    let texts = after.map(|after| &after.key[..]).unwrap_or_default();
    let parts = key.iter().map(|index| &definition.columns[*index]).zip(texts).enumerate().rev();
    let later =
        parts.fold(None, |rest: Option<String>, (nth, (column, text))| {
            let hex = after.and_then(|after| after.bytes.get(nth)).map_or("", String::as_str);
            let name = Engine::MySql.quoted(&column.name);
            let value = key_literal(column, text, hex);
            let greater = match (&column.kind, value.parse::<usize>()) {
                // The index of an ENUM serves only equality.
                (Kind::Enum(labels), Ok(index)) => (index + 1..=labels.len())
                    .fold("FALSE".to_owned(), |sql, later| sql + &format!(" OR {name} = {later}")),
                _ => format!("{name} > {value}"),
            };
            Some(rest.map_or(greater.clone(), |rest| {
                format!("{greater} OR {name} = {value} AND ({rest})")
            }))
        });
    sql.extend(later.map(|later| format!(" AND ({later})")));
    let order: Vec<String> =
        definition.key.iter().map(|column| Engine::MySql.quoted(column)).collect();
    format!("{sql} ORDER BY {} LIMIT {limit}", order.join(", "))
}

/// Extends the query `sql` so that it returns the first `limit` rows, in key order if the table can
/// be read in chunks.
pub(super) fn select_first(sql: String, definition: &Definition, limit: usize) -> String {
    match KeyOrdering::of(definition) {
        KeyOrdering::None => format!("{sql} LIMIT {limit}"),
        KeyOrdering::Server | KeyOrdering::Known => select_chunk(sql, definition, None, limit),
    }
}

/// Decodes a row of the query.
pub(crate) fn selected_row(layout: &Layout, row: &[u8]) -> Parsed<OwnedRow> {
    let field = |(index, field): (usize, Parsed<Option<&[u8]>>)| {
        Ok(field?.map_or(Field::Null, |bytes| {
            layout.selected(index, bytes).map_or_else(Field::Invalid, Field::Text)
        }))
    };
    (0..layout.definition.columns.len()).zip(fields(row)).map(field).collect()
}
