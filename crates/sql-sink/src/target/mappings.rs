//! Stores each source-to-target table [`TableMapping`] as JSON in the target database.
//!
//! The mappings are extra rows in the existing bookkeeping table `highwater_tables`, so an upgrade
//! needs no privilege to create or alter a table. Their keys begin with a dot, so they cannot
//! collide with a table's name. Highwater 0.2.0 ignores these rows.

use sha2::{Digest as _, Sha256};

use super::checkpoint::TABLES;
use super::{CopyName, Target};
use crate::error::{Result, code, stop};
use crate::evolve::TableMapping;
use crate::record::TableName;
use crate::sql::{Marker, SinkDialect as _, SnapshotKeys, literal, move_created};
use crate::types::Engine;

/// The maximum size in bytes of the JSON stored in one row of `highwater_tables`. MySQL's `text`
/// type holds 65,535 bytes.
const PART_BYTES: usize = 60_000;

/// The first character in the name of a row that holds an omission, which records what the sink's
/// selection of tables and columns has left out.
pub(crate) const OMISSION: char = '-';

/// Returns the name prefix of the `highwater_tables` rows that store one `TableMapping`. Its JSON is
/// split into parts, and each row's name ends with a part number.
fn prefix(id: &str) -> String {
    format!(".{}.", base16ct::lower::encode_string(&Sha256::digest(id)[..16]))
}

/// Returns the names of the first two rows of a `TableMapping` as SQL literals. Most have only one row.
pub(super) fn first_parts(id: &str) -> [String; 2] {
    let start = prefix(id);
    [0, 1].map(|number| format!("'{start}{number:03}'"))
}

impl Target {
    /// Returns the rows of the first part of a `TableMapping`, if they were read ahead and no other part
    /// exists.
    fn prefetched_mapping(&self, id: &str) -> Option<&super::Rows> {
        let [first, second] = first_parts(id).map(|name| self.prefetched_rows(&name));
        let has_one_part = second.is_some_and(|rows| self.own_text(rows).is_none());
        if has_one_part { first } else { None }
    }

    /// Reads the stored `TableMapping` of the source table `id`, or those of all tables if `id` is
    /// `None`.
    pub(crate) async fn mappings(&mut self, id: Option<&str>) -> Result<Vec<TableMapping>> {
        if let Some(rows) = id.and_then(|id| self.prefetched_mapping(id))
            && let Ok(mapping) = self.own_text(rows).map(|it| serde_json::from_str(it)).transpose()
        {
            return Ok(Vec::from_iter::<Option<TableMapping>>(mapping));
        }

        let connector = literal(&self.connector);
        let start = id.map_or(".".to_owned(), prefix);
        let sql = format!(
            "SELECT target_table, source_name FROM {TABLES} WHERE connector = {connector} AND target_table LIKE '{start}%'"
        );
        let rows = self.query(&sql).await?.into_iter().filter_map(|row| row.try_into().ok());
        let mut parts: Vec<[String; 2]> = rows.collect();
        parts.sort();

        // The parts of one mapping have the same name up to the last dot.
        let prefix_of =
            |name: &str| name.rsplit_once('.').map_or(String::new(), |(start, _)| start.to_owned());
        let parse = |parts: &[[String; 2]]| {
            let json: String = parts.iter().map(|[_, json]| json.as_str()).collect();
            serde_json::from_str(&json).map_err(|_| {
                let rows = literal(&format!("{}.%", prefix_of(&parts[0][0])));
                let remedy = format!(
                    "let the sink match that table by name: DELETE FROM {TABLES} WHERE connector = {connector} AND \
                     target_table LIKE {rows}"
                );
                stop(code::TABLE, format!("the ids of a table in {TABLES} are not readable"), remedy)
            })
        };
        parts.chunk_by(|[a, _], [b, _]| prefix_of(a) == prefix_of(b)).map(parse).collect()
    }

    /// Stores a mapping, in the open transaction if there is one.
    pub(crate) async fn store_mapping(&mut self, mapping: &TableMapping) -> Result<()> {
        let json = serde_json::to_string(mapping).unwrap_or_default();
        let start = prefix(&mapping.id);
        let own = format!("connector = {}", literal(&self.connector));
        let mut rest = json.as_str();
        let mut names = Vec::new();
        while !rest.is_empty() {
            let (part, tail) = rest.split_at(rest.floor_char_boundary(PART_BYTES));
            let name = format!("'{start}{:03}'", names.len());
            self.store_row(&name, part).await?;
            names.push(name);
            rest = tail;
        }

        // The previous JSON may have had more parts, unless it is known to have had only one.
        if self.prefetched_mapping(&mapping.id).is_some() {
            return Ok(());
        }

        let stale_parts =
            format!("target_table LIKE '{start}%' AND target_table NOT IN ({})", names.join(", "));
        self.execute(format!("DELETE FROM {TABLES} WHERE {own} AND {stale_parts}")).await.map(drop)
    }

    /// Reads the task's record of what its selection has left out.
    pub(crate) async fn omissions(&mut self) -> Result<Vec<String>> {
        let sql = format!(
            "SELECT source_name FROM {TABLES} WHERE connector = {} AND source_table = '' \
             AND target_table LIKE '{OMISSION}%'",
            literal(&self.connector)
        );
        Ok(self.query(&sql).await?.concat())
    }

    /// Stores or deletes the omission of the source table `id`, in the open transaction.
    pub(crate) async fn store_omission(&mut self, id: &str, json: Option<&str>) -> Result<()> {
        let name = format!("'{OMISSION}{}'", prefix(id));
        if let Some(json) = json {
            return self.store_row(&name, json).await;
        }
        let row = format!("target_table = {name} AND connector = {}", literal(&self.connector));
        self.execute(format!("DELETE FROM {TABLES} WHERE {row}")).await.map(drop)
    }

    /// Deletes the stored mappings of dropped source tables, so that the records of those tables
    /// are applied again after an offset reset. A drop that waits for consent continues to wait.
    pub(super) async fn forget_dropped_tables(&mut self) -> Result<()> {
        let connector = literal(&self.connector);
        let dropped = "target_table LIKE '.%' AND source_name LIKE '%\"is_dropped\":true%' \
                       AND source_name NOT LIKE '%\"is_held\":true%'";
        self.execute(format!("DELETE FROM {TABLES} WHERE connector = {connector} AND {dropped}"))
            .await
            .map(drop)
    }

    /// Moves the sink's bookkeeping rows for a target table to the table's new name. `source` is
    /// the new name of its source table.
    pub(crate) async fn move_records(
        &mut self,
        from: &TableName,
        to: &TableName,
        source: Option<&str>,
    ) -> Result<()> {
        if from != to {
            self.forget_table(to).await?;
            self.execute(move_created(&self.connector, from, Some(to))).await?;
            self.execute(SnapshotKeys::renaming(self.engine(), &self.connector, from, to)).await?;
        }

        let [old, new, connector] =
            [&from.to_string(), &to.to_string(), &self.connector].map(|text| literal(text));
        let source_table = source.map_or("source_table".to_owned(), literal);
        self.execute(format!(
            "UPDATE {TABLES} SET target_table = {new}, source_table = {source_table} \
             WHERE target_table = {old} AND connector = {connector}"
        ))
        .await?;
        self.move_state(from, Some(to), source).await
    }

    /// Deletes the sink's bookkeeping rows for a target table, except for its `TableMapping`.
    pub(crate) async fn forget_table(&mut self, table: &TableName) -> Result<()> {
        let [name, connector] = [&table.to_string(), &self.connector].map(|text| literal(text));
        self.execute(format!(
            "DELETE FROM {TABLES} WHERE target_table = {name} AND connector = {connector}"
        ))
        .await?;
        self.execute(SnapshotKeys::discard_named(&self.connector, &self.engine().qualified(table)))
            .await?;
        self.execute(move_created(&self.connector, table, None)).await?;
        self.move_state(table, None, None).await
    }

    /// Returns true if a connector has recorded a target table as the copy of another source table.
    pub(crate) async fn is_other_copy(&mut self, name: &CopyName) -> Result<bool> {
        let rows = self.named_rows(&literal(&name.table.to_string())).await?;
        Ok(rows.iter().any(|row| row.last() != name.source.as_ref()))
    }

    /// Finds a PostgreSQL table by its OID (`marker`), and returns its current name.
    ///
    /// MySQL tables are not searched. There the marker is a table comment, which may not be unique
    /// because `CREATE TABLE ... LIKE` copies it.
    pub(crate) async fn find_marker(&mut self, marker: &Marker) -> Result<Option<TableName>> {
        if self.engine() == Engine::MySql {
            return Ok(None);
        }

        let sql = format!(
            "SELECT nspname, relname FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace \
             WHERE c.oid = {}::oid AND to_regclass('{TABLES}')::oid::text = {}",
            literal(&marker.table),
            literal(&marker.scope)
        );
        let name = <[String; 2]>::try_from(self.query(&sql).await?.concat()).ok();
        Ok(name.map(|[schema, table]| TableName { schema: Some(schema), table }))
    }

    /// Returns the indexes of those `tables` that another table of the same name has replaced. A
    /// replacement is detected by its different `Marker` (OID or table comment).
    pub(crate) async fn replaced(
        &mut self,
        tables: &[(&TableName, &Marker)],
    ) -> Result<Vec<usize>> {
        let engine = self.engine();
        let query = |(at, (name, marker)): (usize, &(&TableName, &Marker))| match engine {
            Engine::Postgres => format!(
                "SELECT {at} WHERE to_regclass({})::oid::text <> {} AND to_regclass('{TABLES}')::oid::text = {}",
                literal(&engine.qualified(name)),
                literal(&marker.table),
                literal(&marker.scope)
            ),
            Engine::MySql => super::mysql_catalog::other_comment(name, &marker.table, at),
        };
        let sql = tables.iter().enumerate().map(query).collect::<Vec<_>>().join(" UNION ALL ");
        Ok(self.query(&sql).await?.concat().iter().filter_map(|at| at.parse().ok()).collect())
    }
}
