//! Finds the other connectors that write a target table, in `highwater_tables`.

use std::collections::BTreeMap;

use highwater_sink_task::OtherWriter;

use super::Target;
use super::copy_state::{CopyName, TableState};
use crate::error::Result;
use crate::shared::record::{Shape, TableName};
use crate::shared::sql::bookkeeping::{
    OFFSETS, RowContents, RowKey, SingleRow, StoredRow, TABLES, table_rows_condition,
};
use crate::shared::sql::literal;

/// The number of commits of each sink in the target.
type CommitCounts = BTreeMap<String, String>;

/// Returns the SQL statement that makes the target forget the tables of a connector that is gone.
pub(crate) fn deregistration(connector: &str) -> String {
    format!(
        "DELETE FROM {TABLES} WHERE connector = {} AND {}",
        literal(connector),
        table_rows_condition()
    )
}

/// Returns the names under which a sink may have listed `table`. One in the sessions' default schema
/// can be listed with or without it.
pub(super) fn spellings(table: &TableName, default_schema: &str) -> Vec<TableName> {
    let other_schema = match table.schema.as_deref() {
        None => Some(default_schema.to_owned()),
        Some(schema) if schema == default_schema => None,
        Some(_) => return vec![table.clone()],
    };
    vec![table.clone(), TableName { schema: other_schema, table: table.table.clone() }]
}

impl Target {
    /// Stores the commit counts of the target's other sinks, at this sink's first start. A sink whose
    /// count never grows afterwards may be a predecessor that has only left its entries behind.
    pub(crate) async fn note_earlier_sinks(&mut self) -> Result<()> {
        let commits = self.other_commits().await?;
        if commits.is_empty() {
            return Ok(());
        }

        let json = serde_json::to_string(&commits).unwrap_or_default();
        let insertion = self.row_insertion(RowContents::Note(SingleRow::EarlierSinks.key(), json));
        self.run(&[insertion]).await.map(drop)
    }

    async fn other_commits(&mut self) -> Result<CommitCounts> {
        let sql = format!(
            "SELECT connector, sum(commits) FROM {OFFSETS} WHERE connector <> {} GROUP BY connector",
            literal(&self.connector)
        );
        let rows = self.query(&sql).await?.into_iter().flat_map(<[String; 2]>::try_from);
        Ok(rows.map(|[connector, count]| (connector, count)).collect())
    }

    /// Returns the other connectors that write the target table of `shape`.
    pub(crate) async fn other_writers(&mut self, shape: &Shape) -> Result<Vec<OtherWriter>> {
        let source = shape.source.as_ref().map(|(_, table)| table.clone());
        self.writers_of(&shape.table, &CopyName { source, ..shape.copy_name() }).await
    }

    /// Returns the other connectors that write `table`, which has the rows of `copy`.
    pub(crate) async fn writers_of(
        &mut self,
        table: &TableName,
        copy: &CopyName,
    ) -> Result<Vec<OtherWriter>> {
        // Most targets have one sink, and need no further query.
        let commits = self.other_commits().await?;
        if commits.is_empty() {
            return Ok(Vec::new());
        }

        let stored = self.own_row(&SingleRow::EarlierSinks.key()).await?;
        let earlier = stored.and_then(|json| serde_json::from_str(&json).ok());
        let earlier: CommitCounts = earlier.unwrap_or_default();

        let mut writers = Vec::new();
        for (connector, source) in self.listed_writers(table, copy).await? {
            let has_same_source = source.is_some() && source == copy.source;
            let is_idle = commits.get(&connector) == earlier.get(&connector);
            writers.push(OtherWriter { connector, may_be_predecessor: has_same_source && is_idle });
        }
        Ok(writers)
    }

    /// Like [`Self::writers_of`], but returns each connector's name with that of its source table.
    pub(crate) async fn listed_writers(
        &mut self,
        table: &TableName,
        copy: &CopyName,
    ) -> Result<Vec<(String, Option<String>)>> {
        // A sink that never removes rows reserves no table, and has only the row of its state.
        let default_schema = self.default_schema().await?;
        let reserved = spellings(table, &default_schema);
        let partition = spellings(&copy.table, &default_schema);
        let states = reserved.iter().chain(&partition).map(RowKey::state);
        let names: Vec<_> = reserved
            .iter()
            .map(RowKey::registration)
            .chain(states)
            .map(|key| key.literal())
            .collect();
        let sql = format!(
            "SELECT {} FROM {TABLES} WHERE connector <> {} AND target_table IN ({}) ORDER BY connector",
            StoredRow::COLUMNS,
            literal(&self.connector),
            names.join(", ")
        );

        let mut writers = Vec::new();
        for StoredRow { connector, contents } in StoredRow::parse_all(self.query(&sql).await?) {
            let source = match contents {
                RowContents::Registration(registration) => Some(registration.source),
                RowContents::Note(RowKey::State(_), json) => match TableState::parse(&json) {
                    // That sink waits for a claim, and has written nothing.
                    TableState { is_written: false, stop: Some(_), .. } => continue,
                    state => state.source,
                },
                _ => continue,
            };
            writers.push((connector, source));
        }
        Ok(writers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_table_of_the_default_schema_has_two_spellings() {
        let names = |schema: Option<&str>| {
            let table = TableName { schema: schema.map(str::to_owned), table: "t".to_owned() };
            Vec::from_iter(spellings(&table, "public").iter().map(ToString::to_string))
        };

        assert_eq!(names(None), ["t", "public.t"]);
        assert_eq!(names(Some("public")), ["public.t", "t"]);
        assert_eq!(names(Some("sales")), ["sales.t"]);
    }
}
