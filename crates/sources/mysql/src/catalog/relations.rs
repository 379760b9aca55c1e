//! Looks up cascading foreign keys and the members of `MERGE` tables. With either feature, a write
//! to one table can change another table without logging row events for it.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::KeyAction;
use highwater_database::Engine;
use highwater_database::mysql::{Connection, Flavor, Row};

use super::locks::is_locked;
use crate::binlog::statement::{Alteration, ForeignKey, created_table};
use crate::error::Result;
use crate::name::TableName;

/// Returns true if the server logs row events for cascading foreign key actions, as MySQL 9.6 does
/// by default.
pub(crate) async fn logs_cascades(session: &mut Connection) -> Result<bool> {
    let rows = session.optional("SELECT @@innodb_native_foreign_keys").await?;
    Ok(rows.iter().flatten().any(|row| row.text(0) == "0"))
}

/// Lists the tables that have a foreign key.
pub(crate) async fn child_tables(
    session: &mut Connection,
    folds_case: bool,
) -> Result<BTreeSet<TableName>> {
    let sql = "SELECT DISTINCT TABLE_SCHEMA, TABLE_NAME FROM information_schema.KEY_COLUMN_USAGE \
               WHERE REFERENCED_TABLE_NAME IS NOT NULL";
    let name = |row: &Row| TableName::new(row.text(0), row.text(1)).folded(folds_case);
    Ok(session.query(sql).await?.iter().map(name).collect())
}

/// Reads the foreign keys of a table that have a `CASCADE` or `SET NULL` action. Returns `None` if
/// the table is locked, or the user may not see its keys.
pub(crate) async fn foreign_keys(
    session: &mut Connection,
    name: &TableName,
) -> Result<Option<Vec<ForeignKey>>> {
    // MariaDB's `information_schema` shows the actions only to users who may change the table.
    if session.flavor == Flavor::MariaDb {
        return Ok(shown_table(session, name).await?.map(|table| table.added_keys));
    }

    let keys = listed_keys(&session.query(&keys_query(name)).await?);
    if !keys.is_empty() && logs_cascades(session).await? {
        return Ok(Some(Vec::new()));
    }
    Ok(Some(keys))
}

/// Returns the result of [`foreign_keys`] for each of many tables, in a few round trips.
pub(super) async fn all_foreign_keys<'a>(
    session: &mut Connection,
    names: &[&'a TableName],
) -> Result<BTreeMap<&'a TableName, Option<Vec<ForeignKey>>>> {
    let flavor = session.flavor;
    if flavor == Flavor::MySql && !names.is_empty() && logs_cascades(session).await? {
        return Ok(names.iter().map(|name| (*name, Some(Vec::new()))).collect());
    }

    let query = if flavor == Flavor::MariaDb { show_without_wait } else { keys_query };
    let queries: Vec<_> = names.iter().copied().map(query).collect();
    let mut results = session.query_all(&queries).await?.into_iter();

    let mut all = BTreeMap::new();
    for name in names {
        let keys = match (results.next(), flavor) {
            (Some(rows), Flavor::MariaDb) => parse_shown(name, &rows).map(|table| table.added_keys),
            (Some(rows), Flavor::MySql) => Some(listed_keys(&rows)),
            (None, _) => foreign_keys(session, name).await?,
        };
        all.insert(*name, keys);
    }
    Ok(all)
}

/// Returns MySQL's query for the columns of a table's foreign keys.
fn keys_query(name: &TableName) -> String {
    let [database, table] = [&name.database, &name.table].map(|name| Engine::MySql.literal(name));
    format!(
        "SELECT CONSTRAINT_NAME, k.REFERENCED_TABLE_SCHEMA, k.REFERENCED_TABLE_NAME, COLUMN_NAME, \
         REFERENCED_COLUMN_NAME, DELETE_RULE, UPDATE_RULE FROM information_schema.KEY_COLUMN_USAGE k \
         JOIN information_schema.REFERENTIAL_CONSTRAINTS r USING (CONSTRAINT_NAME) \
         WHERE k.TABLE_SCHEMA = {database} AND k.TABLE_NAME = {table} AND r.CONSTRAINT_SCHEMA = {database} \
         AND r.TABLE_NAME = {table} AND k.REFERENCED_TABLE_NAME IS NOT NULL ORDER BY ORDINAL_POSITION"
    )
}

/// Returns the foreign keys with actions in the result of [`keys_query`].
fn listed_keys(rows: &[Row]) -> Vec<ForeignKey> {
    let action = |rule: &str| match rule {
        "CASCADE" => KeyAction::Cascade,
        "SET NULL" => KeyAction::SetNull,
        _ => KeyAction::None,
    };
    let mut keys = BTreeMap::new();
    for row in rows {
        let key = keys.entry(row.text(0).to_owned()).or_insert_with(|| ForeignKey {
            name: row.text(0).to_owned(),
            parent: TableName::new(row.text(1), row.text(2)),
            columns: Vec::new(),
            parent_columns: Vec::new(),
            on_delete: action(row.text(5)),
            on_update: action(row.text(6)),
        });
        key.columns.push(row.text(3).to_owned());
        key.parent_columns.push(row.text(4).to_owned());
    }

    keys.into_values().filter(ForeignKey::has_action).collect()
}

/// Lists the `MERGE` tables that the user can see, each with the tables that hold its rows.
pub(crate) async fn merge_tables(
    session: &mut Connection,
    folds_case: bool,
) -> Result<BTreeMap<TableName, Vec<TableName>>> {
    let sql = "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE UPPER(ENGINE) = 'MRG_MYISAM'";
    let mut tables = BTreeMap::new();
    for row in session.query(sql).await? {
        let name = TableName::new(row.text(0), row.text(1)).folded(folds_case);
        let members = shown_table(session, &name).await?.unwrap_or_default().members;
        tables.insert(name, members.into_iter().map(|member| member.folded(folds_case)).collect());
    }
    Ok(tables)
}

/// Reads `SHOW CREATE TABLE`. Returns `None` if the table is locked or gone, or the user may not see it.
async fn shown_table(session: &mut Connection, name: &TableName) -> Result<Option<Alteration>> {
    let shown = if session.flavor == Flavor::MariaDb {
        session.optional(&show_without_wait(name)).await
    } else {
        session.query("SET @hw_lock_wait = @@lock_wait_timeout, lock_wait_timeout = 1").await?;
        let shown = session.optional(&format!("SHOW CREATE TABLE {}", name.sql())).await;
        session.query("SET lock_wait_timeout = @hw_lock_wait").await?;
        shown
    };
    match shown {
        Err(error) if is_locked(&error) => Ok(None),
        rows => Ok(rows?.and_then(|rows| parse_shown(name, &rows))),
    }
}

/// Returns MariaDB's statement that shows a table, and fails at once if the table is locked.
fn show_without_wait(name: &TableName) -> String {
    format!("SET STATEMENT lock_wait_timeout = 0 FOR SHOW CREATE TABLE {}", name.sql())
}

fn parse_shown(name: &TableName, rows: &[Row]) -> Option<Alteration> {
    created_table(rows.last()?.text(1), &name.database, false)
}
