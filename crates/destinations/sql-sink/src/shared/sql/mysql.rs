//! Builds the MySQL statements for a group of row changes, with values as literals. One insert or
//! delete statement covers many rows.

use super::key_list::{KeyList, KeyListColumn};
use super::mysql_keyless::change_one;
use super::{
    BatchStep, Column, CountCheck, SNAPSHOT_KEYS, SnapshotKeys, Statement, Verb, join, literal,
};
use crate::shared::record::Row;
use crate::shared::types::{Engine, SqlType, is_number};

/// Statement size in bytes at which the remaining rows go into a new statement. It is far below
/// `max_allowed_packet`.
pub(super) const STATEMENT_BYTES: usize = 256 << 10;

fn value(step: &BatchStep<'_>, row: &Row, at: usize) -> String {
    let value = row[at].text().zip(step.binding.column(at));
    value.map_or_else(|| "NULL".to_owned(), |(text, column)| typed_literal(column, text))
}

/// Returns a value as an SQL literal. Numbers are not quoted, because MySQL compares a number with
/// a string as floating point.
pub(super) fn typed_literal(column: &Column, text: &str) -> String {
    let is_all = |text: &str, is: fn(&u8) -> bool| text.as_bytes().iter().all(is);
    match (column.kind, text.strip_prefix("\\x")) {
        (kind, _) if kind.is_numeric() && is_number(text) => text.to_owned(),
        (SqlType::Binary(_), Some(hex)) if is_all(hex, u8::is_ascii_hexdigit) => {
            format!("x'{hex}'")
        }
        (SqlType::Bits(_), _) if is_all(text, u8::is_ascii_digit) => format!("b'{text}'"),
        (SqlType::Json, _) => super::mysql_json::expression(text),
        _ => literal(text),
    }
}

fn key_condition(step: &BatchStep<'_>, alias: &str, row: &Row) -> String {
    let equal =
        |at: &usize| format!("{alias}{} = {}", step.binding.quoted(*at), compared(step, row, *at));
    format!("({})", join(&step.binding.shape.key, " AND ", equal))
}

/// Returns a cell's value in the form for a comparison, in which JSON needs a cast.
pub(super) fn compared(step: &BatchStep<'_>, row: &Row, at: usize) -> String {
    match step.binding.column(at).map(|column| column.kind) {
        Some(SqlType::Json) => format!("CAST({} AS JSON)", value(step, row, at)),
        _ => value(step, row, at),
    }
}

fn names(step: &BatchStep<'_>) -> String {
    join(step.inserted(), ", ", |at| step.binding.quoted(at).to_owned())
}

fn values(step: &BatchStep<'_>, row: &Row, columns: &[usize]) -> String {
    join(columns, ",", |at| value(step, row, *at))
}

pub(super) fn assignments(step: &BatchStep<'_>, row: &Row) -> String {
    join(step.assigned(), ", ", |at| {
        format!("{} = {}", step.binding.quoted(at), value(step, row, at))
    })
}

/// Builds multi-row statements of the form `head item,item ... tail`, with one `item` for each new
/// row. Starts another statement when [`STATEMENT_BYTES`] is reached.
fn multi_row_statements<'a>(
    step: &BatchStep<'_>,
    [head, tail]: [&str; 2],
    item: impl Fn(&Row) -> String,
) -> Vec<Statement<'a>> {
    let mut texts: Vec<String> = Vec::new();
    for (_, row) in &step.rows {
        let item = item(row);
        match texts.last_mut().filter(|text| text.len() + item.len() < STATEMENT_BYTES) {
            Some(text) => text.extend([",", &item]),
            None => texts.push([head, &item].concat()),
        }
    }
    texts.into_iter().map(|text| Statement::from(text + tail)).collect()
}

/// Builds statements of the form `head condition tail`, whose conditions together select the rows
/// with the new rows' keys.
fn statements_by_key<'a>(
    step: &BatchStep<'_>,
    alias: &str,
    [head, tail]: [&str; 2],
) -> Vec<Statement<'a>> {
    let binding = step.binding;
    let column = |at: &usize| {
        let name = format!("{alias}{}", binding.quoted(*at));
        KeyListColumn::new(Engine::MySql, name, binding.column(*at))
    };
    let columns = binding.shape.key.iter().map(column).collect();
    let list = KeyList { engine: Engine::MySql, columns, is_indexed: binding.has_unique_key };

    let mut groups = Vec::<Vec<Vec<String>>>::new();
    let mut bytes = 0;
    for (_, row) in &step.rows {
        let key: Vec<_> = binding.shape.key.iter().map(|at| compared(step, row, *at)).collect();
        let size: usize = key.iter().map(String::len).sum();
        bytes += size;
        match groups.last_mut() {
            Some(keys) if keys.len() < list.capacity() && bytes < STATEMENT_BYTES => keys.push(key),
            _ => {
                groups.push(vec![key]);
                bytes = size;
            }
        }
    }

    groups.iter().map(|keys| format!("{head}{}{tail}", list.condition(keys)).into()).collect()
}

pub(super) fn statements<'a>(
    step: &BatchStep<'a>,
    keys: Option<&SnapshotKeys>,
) -> Vec<Statement<'a>> {
    let table = &step.binding.name;
    let insert = |tail: &str| {
        let head = format!("INSERT INTO {table} ({}) VALUES ", names(step));
        let columns = step.inserted();
        multi_row_statements(step, [&head, tail], |row| {
            format!("({})", values(step, row, &columns))
        })
    };

    // The stored list of the source partition's key values, if it has one (see `ValueList`).
    let list = step.binding.list.as_ref().and_then(|list| {
        let values =
            list.indexes(step)?.into_iter().map(|at| format!("t.{}", step.binding.quoted(at)));
        Some((list, values.collect::<Vec<_>>()))
    });

    let mut statements = match step.verb {
        Verb::Insert => insert(""),
        Verb::Upsert => insert(&on_duplicate(step)),
        Verb::Update { moves, inserts } => {
            step.rows.iter().flat_map(|(old, new)| update(step, old, new, moves, inserts)).collect()
        }
        Verb::Delete => {
            // The values leave the list only if they are the whole key, so that no other row has them.
            let unlisted = list.filter(|(_, values)| values.len() == step.binding.shape.key.len());
            let unlisted = unlisted.into_iter().flat_map(|(list, values)| {
                let joined = list.joined(Engine::MySql, &values);
                let head = format!(
                    "DELETE k FROM {table} t STRAIGHT_JOIN {SNAPSHOT_KEYS} k ON {joined} WHERE "
                );
                statements_by_key(step, "t.", [&head, ""])
            });
            let head = format!("DELETE FROM {table} WHERE ");
            return unlisted.chain(statements_by_key(step, "", [&head, ""])).collect();
        }
        Verb::UpdateOne | Verb::DeleteOne => {
            return step.rows.iter().map(|(old, new)| change_one(step, old, new)).collect();
        }
    };
    if let Some((list, values)) = list {
        let [head, tail] = list.addition(Engine::MySql, &values);
        let head = format!("{head}{table} t WHERE ");
        statements.extend(statements_by_key(step, "t.", [&head, &tail]));
    }

    // During a snapshot, a written row counts as seen, so its key hash is removed.
    if let Some(keys) = keys
        && !step.binding.shape.key.is_empty()
    {
        let head = format!(
            "DELETE k FROM {table} t STRAIGHT_JOIN {SNAPSHOT_KEYS} k ON {} WHERE ",
            keys.joined()
        );
        statements.extend(statements_by_key(step, "t.", [&head, ""]));
    }
    statements
}

/// Returns the `ON DUPLICATE KEY UPDATE` clause of an upsert.
///
/// MySQL also applies this clause to a row with a different key, if that row conflicts in another
/// unique index or under a case-insensitive collation. To protect such a row, the clause
/// deliberately raises error 1242 with a subquery that returns two rows.
fn on_duplicate(step: &BatchStep<'_>) -> String {
    let key = &step.binding.shape.key;
    let quoted = |at: usize| step.binding.quoted(at);
    let is_same = join(key, " AND ", |at| {
        format!("CAST({0} AS BINARY) = CAST(VALUES({0}) AS BINARY)", quoted(*at))
    });

    // The guard assigns a column to itself. A generated column cannot be assigned.
    let inserted = step.inserted();
    let first = key.iter().find(|at| inserted.contains(at)).or(inserted.first());
    let first = first.map_or("", |at| quoted(*at));
    let guard =
        format!("{first} = IF({is_same}, {first}, (SELECT {first} UNION ALL SELECT {first}))");
    let set = join(step.assigned(), "", |at| format!(", {0} = VALUES({0})", quoted(at)));
    format!(" ON DUPLICATE KEY UPDATE {guard}{set}")
}

fn update<'a>(
    step: &BatchStep<'_>,
    old: &Row,
    new: &Row,
    moves: bool,
    inserts: bool,
) -> Vec<Statement<'a>> {
    let table = &step.binding.name;
    let has_new_key = key_condition(step, "", new);
    let mut statements = Vec::new();
    let mut condition = has_new_key.clone();
    if moves {
        // After a replay or a soft delete, another row can have the new key. It is deleted if the row
        // to move (`m`) still exists.
        let [has_new_key, moved, is_old] =
            [("t.", new), ("m.", old), ("t.", old)].map(|it| key_condition(step, it.0, it.1));
        let sql = format!(
            "DELETE t FROM {table} t, {table} m WHERE {has_new_key} AND {moved} AND NOT {is_old}"
        );
        statements.push(Statement { count: CountCheck::Displaced, ..sql.into() });
        condition = format!("{condition} OR {}", key_condition(step, "", old));
    }

    let set = assignments(step, new);
    if !set.is_empty() {
        statements.push(format!("UPDATE {table} SET {set} WHERE {condition}").into());
    }

    if inserts {
        let sql = format!(
            "INSERT INTO {table} ({}) SELECT {} FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM {table} WHERE {has_new_key})",
            names(step),
            values(step, new, &step.inserted()),
        );
        let count = if step.is_partial() { CountCheck::Incomplete } else { CountCheck::Ignored };
        statements.push(Statement { count, ..sql.into() });
    }
    statements
}
