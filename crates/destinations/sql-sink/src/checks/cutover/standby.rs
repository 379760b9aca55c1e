//! Keeps the old database ready for a fallback. The way back (the pipeline from the new database to the
//! old one) carries neither sequences nor triggers, so they are read while the new database is reachable.

use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::refused;
use highwater_pipeline_traits::selection::selected;
use highwater_verify::{Cause, CounterGap, Database, Engine, Scope};
use serde::{Deserialize, Serialize};

use super::SqlCutover;
use super::saved_triggers::{self, SavedTrigger};
use crate::checks::stored::config::as_settings;
use crate::checks::stored::document::StoredDocument;
use crate::checks::stored::{has_table, target_of};
use crate::shared::sql::bookkeeping::{Document, OFFSETS};

/// The number of values by which each sequence is kept ahead, for transactions that never reach the trail.
pub(super) const LOST_VALUES: u64 = 1_000;

/// The last observation of the new database. The old one stores it.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StandbyRecord {
    /// The sequences are past the values of all records before this offset.
    pub(super) offset: u64,
    /// The triggers of a MySQL database.
    pub(super) triggers: Option<Vec<SavedTrigger>>,
    /// Whether a cut-over has since put the sequences back, so that applications may be using them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_rewound: bool,
}

impl StandbyRecord {
    const fn document(sink: &str) -> StoredDocument<'_> {
        StoredDocument { document: Document::Standby, sink }
    }

    pub(super) async fn read(old: &mut Database, sink: &str) -> Result<Self, CommandError> {
        Ok(Self::document(sink).read(old).await?.unwrap_or_default())
    }
}

/// Keeps the old database's sequences ahead of those of `source`, and records its triggers.
pub(crate) async fn refresh(way_back: &Pipeline, source: &Endpoint) -> Result<(), CommandError> {
    let sink = &way_back.sink.name;
    let target = target_of(&as_settings(&way_back.sink.config))?;
    let mut new = Database::connect(source.address(), "source", STATEMENT_TIMEOUT).await?;
    let mut old = Database::connect(target.address(), "target", STATEMENT_TIMEOUT).await?;
    if !has_table(&mut old, OFFSETS).await? {
        return Ok(());
    }

    // The offset is read before the sequences, so that they cover its records.
    let name = old.engine.literal(sink);
    let sql = format!("SELECT MAX(next_offset) FROM {OFFSETS} WHERE connector = {name}");
    let offset = old.value(&sql).await?.parse().unwrap_or(0);

    let tables = selected(&way_back.source.config, &new.tables().await?)?;
    let names = old.target_names(&new, None).await?;
    let scope = Scope { tables: &tables, names: &names, is_whole: false };
    close_gaps(&target, &old.counter_leads(&mut new, scope, LOST_VALUES).await?).await?;

    let mut record = StandbyRecord { offset, ..StandbyRecord::default() };
    if new.engine == Engine::MySql {
        let mut triggers = saved_triggers::existing(&mut new).await?;
        triggers.retain(|trigger| tables.iter().any(|it| it.name.table == trigger.table));
        record.triggers = Some(triggers);
    }

    if record != StandbyRecord::read(&mut old, sink).await? {
        StandbyRecord::document(sink).store(&target, &record).await?;
    }
    Ok(())
}

impl SqlCutover<'_> {
    /// Gives up the lead of the old database's sequences, so that an ordinary return leaves no gap.
    /// The sink of `way_back` must have stopped.
    pub(super) async fn rewind_counters(&self, way_back: &Pipeline) -> Result<(), CommandError> {
        let sink = &way_back.sink.name;
        let mut old = Database::connect(self.target.address(), "target", self.timeout).await?;
        let mut record = StandbyRecord::read(&mut old, sink).await?;
        if record.is_rewound {
            return Ok(());
        }

        record.is_rewound = true;
        StandbyRecord::document(sink).store(&self.target, &record).await?;

        let mut new = Database::connect(self.source.address(), "source", self.timeout).await?;
        let tables = selected(&way_back.source.config, &new.tables().await?)?;
        let names = old.target_names(&new, None).await?;
        let is_whole = way_back.source.setting("table.include.list").is_empty();
        let scope = Scope { tables: &tables, names: &names, is_whole };

        let mut writer = self.target.connect_writable(self.timeout).await?;
        for sql in old.counter_rewinds(&mut new, scope).await? {
            // A counter that stays ahead only skips some values.
            if let Err(error) = writer.rows(&sql).await
                && error.cause == Cause::Connection
            {
                return Err(error.into());
            }
        }
        Ok(())
    }
}

/// Sets every sequence that it can, and then fails if one remains behind.
async fn close_gaps(target: &Endpoint, gaps: &[CounterGap]) -> Result<(), CommandError> {
    if gaps.is_empty() {
        return Ok(());
    }

    let mut writer = target.connect_writable(STATEMENT_TIMEOUT).await?;
    if target.engine == Engine::MySql {
        // The sink and all readers of a table wait for an ALTER TABLE that waits for its lock.
        writer.rows("SET lock_wait_timeout = 1").await?;
    }

    let mut failures = Vec::new();
    for gap in gaps {
        match gap {
            CounterGap::Behind { statement, .. } => {
                failures.extend(writer.rows(statement).await.err().map(|error| error.what));
            }
            CounterGap::Unreadable { .. } => failures.push(gap.to_string()),
            CounterGap::Missing { .. } => {}
        }
    }
    failures.first().map_or(Ok(()), |what| Err(refused(what, "grant access to the sequence")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_record_opens_with_its_triggers() {
        let json = r#"{"offset":7,"triggers":[{"name":"book","table":"payments","action":"AFTER INSERT DO 1","sql_mode":"ANSI","collation":"utf8mb4_bin","definition":"CREATE TRIGGER book"}]}"#;
        let record: StandbyRecord = serde_json::from_str(json).unwrap();

        assert!(!record.is_rewound);
        assert_eq!(serde_json::to_string(&record).unwrap(), json);
    }
}
