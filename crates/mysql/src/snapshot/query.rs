//! Builds the query of a chunk, and reads its rows.

use highwater_cdc::schema::ColumnSchema;
use highwater_database::mysql::fields;
use highwater_database::mysql::reader::Parsed;

use super::OwnedRow;
use crate::binlog::rows::Field;
use crate::name::{TableName, literal, quoted};
use crate::schema::{Column, Definition, Kind, Layout};

/// The extent to which a table's key can order its rows for a chunked snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Order {
    /// The table cannot be read in chunks.
    None,
    /// Only the server can compare keys, because they have a collation.
    Server,
    /// Keys can be compared here too.
    Known,
}

impl Order {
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
            // Such a label does not tell its index.
            Kind::Enum(labels) if labels.iter().all(|it| !it.is_empty() && !it.contains('?')) => {
                Self::Server
            }
            _ => Self::None,
        };
        definition.key_indexes().into_iter().map(of_column).min().unwrap_or(Self::None)
    }
}

/// Returns an SQL literal that compares with the column in the order of its index.
fn key_literal(column: &Column, text: &str) -> String {
    let only = |text: &str, is_valid: fn(char) -> bool| {
        text.chars().filter(|it| is_valid(*it)).collect::<String>()
    };
    match &column.kind {
        Kind::Int { .. } | Kind::Year | Kind::Decimal { .. } => {
            only(text, |it| matches!(it, '0'..='9' | '-' | '.'))
        }
        Kind::Binary(_) => format!("X'{}'", only(text, |it| it.is_ascii_hexdigit())),
        Kind::Enum(labels) => {
            labels.iter().position(|it| it == text).map_or(0, |at| at + 1).to_string()
        }
        Kind::Timestamp(_) => literal(text.trim_end_matches("+00")),
        _ => literal(text),
    }
}

/// Returns the query for the rows that meet `condition`. With `chunk`, it returns at most that many
/// rows after that key. Columns that records leave out are not read.
pub(crate) fn select(
    (name, definition): (&TableName, &Definition),
    (columns, record_key): &(Vec<ColumnSchema>, Vec<usize>),
    condition: Option<&str>,
    chunk: Option<(Option<&[String]>, usize)>,
) -> String {
    let key = definition.key_indexes();
    let expression = |(index, column): (usize, &Column)| match column.kind {
        _ if columns[index].is_excluded
            && !key.contains(&index)
            && !record_key.contains(&index) =>
        {
            "NULL".to_owned()
        }
        // The server prints a FLOAT with six digits, and a DOUBLE(M,D) with D.
        Kind::Double => format!("{} * 1e0", quoted(&column.name)),
        // MariaDB prints -0 as 0. The smallest double becomes -0 again.
        Kind::Float => {
            format!("IF({0} = 0 AND ATAN2({0}, -1) < 0, -5e-324, {0} * 1e0)", quoted(&column.name))
        }
        _ => quoted(&column.name),
    };
    let list: Vec<String> = definition.columns.iter().enumerate().map(expression).collect();
    let mut sql = format!(
        "SELECT {} FROM {} WHERE ({})",
        list.join(", "),
        name.sql(),
        condition.unwrap_or("TRUE")
    );
    let Some((after, limit)) = chunk else { return sql };
    // The server uses no index for a comparison of rows.
    let parts =
        key.iter().map(|index| &definition.columns[*index]).zip(after.unwrap_or_default()).rev();
    let later =
        parts.fold(None, |rest: Option<String>, (column, text)| {
            let (name, value) = (quoted(&column.name), key_literal(column, text));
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
    let order: Vec<String> = definition.key.iter().map(|it| quoted(it)).collect();
    format!("{sql} ORDER BY {} LIMIT {limit}", order.join(", "))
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
