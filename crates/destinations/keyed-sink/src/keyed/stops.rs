//! Stops a table that has no place in the store, and decides when it can continue.
//!
//! `placement` records the reason in the table's state. The engine then withholds the table's records,
//! and delivers them once `probe_table` succeeds.
//!
//! A version can be refused for good, as when it has no key. It is *superseded* once the table is
//! dropped, or has a later version that the store accepts. Its records are then left out, and the table
//! is read again.

use highwater_connector::{ConnectorError, ErrorKind, TableDescription, schema_topic};
use highwater_sink_task::Round;

use super::KeyedStore;
use super::writer::KeyedWriter;
use crate::Result;

pub(super) const STOP_REMEDY: &str =
    "once the cause is fixed, the table resumes by itself; or leave it out with `exclude_tables`";

/// Returns the error of a table that has no place in the store.
pub(super) fn stop_error(code: &'static str, reason: &str) -> ConnectorError {
    ConnectorError::stop(code, ErrorKind::Sink, reason, STOP_REMEDY)
}

/// Returns the newest description of the table that `version` describes, under any name.
pub(super) fn newest_version<'a>(
    all: &'a [TableDescription],
    version: &'a TableDescription,
) -> &'a TableDescription {
    let id = &version.identity.id;
    let own = all.iter().filter(|it| match id {
        Some(_) => it.identity.id == *id,
        None => it.table == version.table,
    });
    own.max_by_key(|it| (it.identity.revision, it.version)).unwrap_or(version)
}

/// Returns the newest description of the last table that had the name `table`.
pub(super) fn newest_named<'a>(
    all: &'a [TableDescription],
    table: &str,
) -> Option<&'a TableDescription> {
    let last = all.iter().filter(|it| it.table == table).max_by_key(|it| it.version)?;
    Some(newest_version(all, last))
}

impl<S: KeyedStore> KeyedWriter<S> {
    pub(super) async fn all_descriptions(&mut self) -> Result<Vec<TableDescription>> {
        self.context.table_descriptions(&schema_topic(&self.trail.topic)).await
    }

    /// Returns the reason why the records of a version must wait, unless its copy has a place or the
    /// version is superseded. The copy must have followed the version.
    pub(super) async fn reason_to_wait(
        &mut self,
        name: &str,
        version: &TableDescription,
    ) -> Result<Option<String>> {
        let Some(reason) = self.state.tables.get(name).and_then(|table| table.stop.clone()) else {
            return Ok(None);
        };
        if self.superseded.contains(&version.key()) {
            return Ok(None);
        }

        let all = self.all_descriptions().await?;
        let newest = newest_version(&all, version);
        let is_superseded = newest.identity.is_dropped
            || newest.key() != version.key() && self.refusal_of(newest).await?.is_none();
        if !is_superseded {
            return Ok(Some(reason));
        }
        self.superseded.insert(version.key());
        Ok(None)
    }

    /// Returns the error with which the store still refuses a table's newest version. Each earlier one
    /// is otherwise accepted too, or superseded.
    pub(super) async fn probe_table(&mut self, source: &str) -> Result<Option<ConnectorError>> {
        let all = self.all_descriptions().await?;
        let reason = match newest_named(&all, source) {
            Some(newest) if !newest.identity.is_dropped => self.refusal_of(newest).await?,
            _ => None,
        };
        for table in self.state.tables.values_mut().filter(|it| it.source == source) {
            table.stop = table.stop.take().and(reason.clone());
        }
        Ok(reason.map(|reason| stop_error(S::REJECTED, &reason)))
    }

    /// Stops the tables that have no place, although none of their records waits. The store can refuse a
    /// copy between records, and release 0.6.0 stored a defect instead of a position.
    pub(super) fn stop_tables_without_records(&self, round: &Round) {
        // Such a stop begins at the last commit, which must have all written records.
        if round.is_replaying() || !round.changed().is_empty() {
            return;
        }
        for table in self.state.tables.values().filter(|it| !it.is_uncaptured) {
            if let Some(reason) = &table.stop
                && !round.is_held(&table.source)
                && !self.reporter.departed_tables().contains(&table.source)
            {
                self.reporter.stop_table(&table.source, None, stop_error(S::REJECTED, reason));
            }
        }
    }
}
