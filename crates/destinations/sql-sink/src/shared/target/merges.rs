//! Stores which target tables receive rows from several source tables.

use std::collections::BTreeMap;

use highwater_connector::Generation;
use serde::{Deserialize, Serialize};

use super::Target;
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::sql::bookkeeping::{
    OFFSETS, RowContents, RowGroup, RowKey, SingleRow, StoredRow, TABLES,
};
use crate::shared::sql::literal;

/// The rows that a sink wrote to a merged table before it began to list their owners.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum EarlierRows {
    None,
    /// They are those of the first source table that the sink wrote there.
    OfFirstTable,
    OfSeveralTables,
}

/// The merged tables of a target.
#[derive(Default)]
pub(crate) struct Merges {
    /// A value that changes whenever a sink finds that a table is merged. Empty before the first time.
    pub(crate) version: String,
    default_schema: String,
    /// The notes by the table's qualified name, and then by sink.
    tables: BTreeMap<String, BTreeMap<String, EarlierRows>>,
    /// The time of the last record that the sink had applied when its offsets were moved.
    pub(crate) rewound_from_ms: Option<i64>,
}

impl Merges {
    /// Returns the name of a table with its schema, which is the same for all sinks.
    pub(crate) fn name_of(&self, table: &TableName) -> String {
        let schema = table.schema.as_ref().unwrap_or(&self.default_schema);
        TableName { schema: Some(schema.clone()), table: table.table.clone() }.to_string()
    }

    /// Returns the notes of a table by sink, or `None` if it is not merged.
    pub(crate) fn notes(&self, table: &TableName) -> Option<&BTreeMap<String, EarlierRows>> {
        if self.tables.is_empty() { None } else { self.tables.get(&self.name_of(table)) }
    }
}

/// Returns the `FROM` item and the condition of the row that has [`Merges::version`].
pub(super) fn version_row() -> String {
    format!("{TABLES} WHERE connector = '' AND target_table = {}", SingleRow::Merges.literal())
}

impl Target {
    pub(crate) async fn merges(&mut self) -> Result<Merges> {
        // The version is read first and stored last, so it is never newer than the notes.
        let sql = format!("SELECT source_name FROM {}", version_row());
        let mut merges =
            Merges { version: self.query(&sql).await?.concat().concat(), ..Merges::default() };
        if merges.version.is_empty() {
            return Ok(merges);
        }

        let condition = RowGroup::Merges.condition();
        let sql = format!("SELECT {} FROM {TABLES} WHERE {condition}", StoredRow::COLUMNS);
        for StoredRow { connector, contents } in StoredRow::parse_all(self.query(&sql).await?) {
            if let RowContents::Note(RowKey::Merge(table), json) = contents {
                let rows = serde_json::from_str(&json).unwrap_or(EarlierRows::OfSeveralTables);
                merges.tables.entry(table).or_default().insert(connector, rows);
            }
        }

        merges.default_schema = self.default_schema().await?;
        merges.rewound_from_ms = self.rewound_from_ms().await?;
        Ok(merges)
    }

    /// Records that a table is merged, unless this sink has done so before.
    pub(crate) async fn note_merge(&mut self, table: &TableName, rows: EarlierRows) -> Result<()> {
        let merges = Merges { default_schema: self.default_schema().await?, ..Merges::default() };
        let key = RowKey::Merge(merges.name_of(table));
        if self.own_row(&key).await?.is_some() {
            return Ok(());
        }

        let json = serde_json::to_string(&rows).unwrap_or_default();
        let version = StoredRow::note("", SingleRow::Merges.key(), &Generation::mint().to_string());
        let statements = [
            self.row_insertion(RowContents::Note(key, json)),
            version.upsert(self.engine(), TABLES, literal).into(),
        ];
        self.run(&statements).await.map(drop)
    }

    /// Lists the sinks that read none of this sink's topics, and so have another source.
    pub(crate) async fn sinks_of_other_topics(&mut self) -> Result<Vec<String>> {
        let sql = format!(
            "SELECT DISTINCT connector FROM {OFFSETS} WHERE connector NOT IN (SELECT other.connector \
             FROM {OFFSETS} other JOIN {OFFSETS} own ON own.topic = other.topic WHERE own.connector = {})",
            literal(&self.connector)
        );
        Ok(self.query(&sql).await?.concat())
    }

    async fn rewound_from_ms(&mut self) -> Result<Option<i64>> {
        Ok(self.own_row(&SingleRow::Rewound.key()).await?.and_then(|text| text.parse().ok()))
    }

    /// Records that the records up to the time `applied_ms` may be applied a second time.
    pub(super) async fn note_rewind(&mut self, applied_ms: i64) -> Result<()> {
        let time = self.rewound_from_ms().await?.unwrap_or_default().max(applied_ms);
        self.store_row(&SingleRow::Rewound.key(), &time.to_string()).await
    }
}
