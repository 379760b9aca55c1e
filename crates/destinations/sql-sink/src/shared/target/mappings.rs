//! Stores each source-to-target table [`TableMapping`] as JSON in the target database.
//!
//! A mapping is stored in `highwater_tables`, under a digest of the source table's id. Long JSON is split
//! into numbered rows, called *parts*. This file also moves and deletes a target table's other rows there.
//!
//! A [`Marker`] tells a target table from a later one of the same name. In PostgreSQL, it has the table's
//! OID. Its `scope` is the OID of `highwater_tables`: if that differs, the database was restored, and the
//! marker proves nothing.

use highwater_connector::advice;

use super::{CopyName, Target};
use crate::error::{Result, SinkError, code, stop};
use crate::shared::evolve::TableMapping;
use crate::shared::record::TableName;
use crate::shared::sql::bookkeeping::{
    IdDigest, RowGroup, RowKey, StoredRow, TABLES, joined_mappings, split_into_parts,
};
use crate::shared::sql::{Marker, SinkDialect as _, SnapshotKeys, literal};
use crate::shared::types::Engine;

/// Returns the keys of the first two parts of a `TableMapping`. Most have only one, which the absence of
/// the second proves.
pub(super) fn first_parts(id: &str) -> [RowKey; 2] {
    let table = IdDigest::of(id);
    [0, 1].map(|part| RowKey::Mapping { table: table.clone(), part })
}

fn unreadable_mapping(connector: &str, table: &IdDigest) -> SinkError {
    let remedy = advice!(
        "let the sink match that table by name: <sql>DELETE FROM {TABLES} WHERE connector = {} AND \
         target_table LIKE {}</sql>",
        literal(connector),
        RowGroup::MappingOf(table).pattern()
    );
    stop(code::TABLE, format!("the ids of a table in {TABLES} are not readable"), remedy)
}

/// Returns the statements that delete all parts of each mapping that has a part among `rows`.
fn mapping_deletions(connector: &str, rows: &[StoredRow]) -> Vec<String> {
    let connector = literal(connector);
    let deletions = joined_mappings(rows).into_keys().map(|table| {
        let parts = RowGroup::MappingOf(table).condition();
        format!("DELETE FROM {TABLES} WHERE connector = {connector} AND {parts}")
    });
    deletions.collect()
}

/// Returns a query that yields `at` if the table `name` is not the one that `marker` identifies.
fn replacement_query(engine: Engine, name: &TableName, marker: &Marker, at: usize) -> String {
    match engine {
        Engine::Postgres => format!(
            "SELECT {at} WHERE to_regclass({})::oid::text <> {} AND to_regclass('{TABLES}')::oid::text = {}",
            literal(&engine.qualified(name)),
            literal(&marker.table),
            literal(&marker.scope)
        ),
        Engine::MySql => super::mysql_catalog::other_comment(name, &marker.table, at),
    }
}

impl Target {
    /// Returns the rows of the first part of a `TableMapping`, if they were read ahead and no other part
    /// exists.
    fn prefetched_mapping(&self, id: &str) -> Option<&[StoredRow]> {
        let [first, second] = first_parts(id).map(|key| self.prefetched_rows(&key));
        let has_one_part = second.is_some_and(|rows| self.own_text(rows).is_none());
        if has_one_part { first } else { None }
    }

    /// Reads the stored `TableMapping` of the source table `id`, or those of all tables if `id` is
    /// `None`.
    pub(crate) async fn mappings(&mut self, id: Option<&str>) -> Result<Vec<TableMapping>> {
        if let Some(rows) = id.and_then(|id| self.prefetched_mapping(id))
            && let Ok(mapping) = self.own_text(rows).map(serde_json::from_str).transpose()
        {
            return Ok(Vec::from_iter::<Option<TableMapping>>(mapping));
        }

        let wanted = id.map(IdDigest::of);
        let sql = format!(
            "SELECT {} FROM {TABLES} WHERE connector = {} AND {}",
            StoredRow::COLUMNS,
            literal(&self.connector),
            wanted.as_ref().map_or(RowGroup::Mappings, RowGroup::MappingOf).condition()
        );
        let rows = StoredRow::parse_all(self.query(&sql).await?);

        let mut mappings = Vec::new();
        for (table, json) in joined_mappings(&rows) {
            let mapping = serde_json::from_str(&json);
            mappings.push(mapping.map_err(|_| unreadable_mapping(&self.connector, table))?);
        }
        Ok(mappings)
    }

    /// Stores a mapping, in the open transaction if there is one.
    pub(crate) async fn store_mapping(&mut self, mapping: &TableMapping) -> Result<()> {
        let json = serde_json::to_string(mapping).unwrap_or_default();
        let table = IdDigest::of(&mapping.id);
        let mut names = Vec::new();
        for (part, text) in split_into_parts(&json).into_iter().enumerate() {
            let key = RowKey::Mapping { table: table.clone(), part };
            self.store_row(&key, text).await?;
            names.push(key.literal());
        }

        // The previous JSON may have had more parts, unless it is known to have had only one.
        if self.prefetched_mapping(&mapping.id).is_some() {
            return Ok(());
        }

        let own = format!("connector = {}", literal(&self.connector));
        let parts = RowGroup::MappingOf(&table).condition();
        let stale_parts = format!("{parts} AND target_table NOT IN ({})", names.join(", "));
        self.execute(format!("DELETE FROM {TABLES} WHERE {own} AND {stale_parts}")).await.map(drop)
    }

    /// Reads the task's record of what its selection has left out.
    pub(crate) async fn omissions(&mut self) -> Result<Vec<String>> {
        let sql = format!(
            "SELECT source_name FROM {TABLES} WHERE connector = {} AND {}",
            literal(&self.connector),
            RowGroup::Omissions.condition()
        );
        Ok(self.query(&sql).await?.concat())
    }

    /// Stores or deletes the omission of the source table `id`, in the open transaction.
    pub(crate) async fn store_omission(&mut self, id: &str, json: Option<&str>) -> Result<()> {
        let key = RowKey::Omission { table: IdDigest::of(id) };
        match json {
            Some(json) => self.store_row(&key, json).await,
            None => self.execute(self.row_deletion(&key)).await.map(drop),
        }
    }

    /// Deletes the stored mappings of dropped source tables, so that the records of those tables
    /// are applied again after an offset reset. A drop that waits for consent continues to wait.
    pub(super) async fn forget_dropped_tables(&mut self) -> Result<()> {
        let connector = literal(&self.connector);
        let mappings = RowGroup::Mappings.condition();
        let dropped = "source_name LIKE '%\"is_dropped\":true%' \
                       AND source_name NOT LIKE '%\"is_held\":true%'";
        let sql = format!(
            "SELECT {} FROM {TABLES} WHERE connector = {connector} AND {mappings} AND {dropped}",
            StoredRow::COLUMNS
        );

        // Only a mapping's first part has these flags. Its other parts are not readable without it.
        let first_rows = StoredRow::parse_all(self.query(&sql).await?);
        for deletion in mapping_deletions(&self.connector, &first_rows) {
            self.execute(deletion).await?;
        }
        Ok(())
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
            let old = self.own_row_condition(&RowKey::created(from));
            let new = RowKey::created(to).literal();
            self.execute(format!("UPDATE {TABLES} SET target_table = {new} WHERE {old}")).await?;
            self.execute(SnapshotKeys::renaming(self.engine(), &self.connector, from, to)).await?;
        }

        let old = self.own_row_condition(&RowKey::registration(from));
        let new = RowKey::registration(to).literal();
        let source_table = source.map_or("source_table".to_owned(), literal);
        self.execute(format!(
            "UPDATE {TABLES} SET target_table = {new}, source_table = {source_table} WHERE {old}"
        ))
        .await?;
        self.move_state(from, Some(to), source).await
    }

    /// Deletes the sink's bookkeeping rows for a target table, except for its `TableMapping`.
    pub(crate) async fn forget_table(&mut self, table: &TableName) -> Result<()> {
        self.execute(self.row_deletion(&RowKey::registration(table))).await?;
        self.execute(SnapshotKeys::discard_named(&self.connector, &self.engine().qualified(table)))
            .await?;
        self.execute(self.row_deletion(&RowKey::created(table))).await?;
        self.move_state(table, None, None).await
    }

    /// Returns true if a connector has recorded a target table as the copy of another source table.
    pub(crate) async fn is_other_copy(&mut self, name: &CopyName) -> Result<bool> {
        let rows = self.named_rows(&RowKey::registration(&name.table)).await?;
        Ok(rows.iter().any(|row| Some(row.contents.source_table()) != name.source.as_deref()))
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
        let mut queries = Vec::new();
        for (at, (name, marker)) in tables.iter().enumerate() {
            queries.push(replacement_query(self.engine(), name, marker, at));
        }
        let sql = queries.join(" UNION ALL ");
        Ok(self.query(&sql).await?.concat().iter().filter_map(|at| at.parse().ok()).collect())
    }

    /// Returns true if one of `tables` has been replaced, or the version of the merged tables is no
    /// longer `merges`.
    pub(crate) async fn has_changed(
        &mut self,
        tables: &[(&TableName, &Marker)],
        merges: &str,
    ) -> Result<bool> {
        let version = super::merges::version_row();
        let mut queries =
            vec![format!("SELECT 0 FROM {version} AND source_name <> {}", literal(merges))];
        queries
            .extend(tables.iter().map(|(name, it)| replacement_query(self.engine(), name, it, 0)));
        Ok(!self.query(&queries.join(" UNION ALL ")).await?.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mapping_is_deleted_with_all_its_parts() {
        let [first, _] = first_parts("abc");
        let rows = [StoredRow::note("sink", first, "{")];

        assert_eq!(
            mapping_deletions("sink", &rows),
            ["DELETE FROM highwater_tables WHERE connector = 'sink' AND source_table = '' \
              AND target_table LIKE '.ba7816bf8f01cfea414140de5dae2223.%'"]
        );
    }
}
