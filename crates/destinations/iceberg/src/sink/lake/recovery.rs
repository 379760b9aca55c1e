//! Reports a table that fails to the engine, tests it, and frees a full disk.
//!
//! A writer that has failed loses its uncommitted changes. If the round has records of its table, the
//! round must therefore fail too. The engine then repeats it without that table.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{ConnectorError, TableDescription};
use highwater_sink_task::copy::Defect;

use super::Lake;
use crate::catalog::TableName;
use crate::error::UNAVAILABLE;
use crate::sink::checkpoint::Stored as _;
use crate::sink::errors::{Result, concerns_table, interrupted, needs_new_table, round_discarded};
use crate::table::{TableOptions, TableWriter, withdraw_fields};

/// The free space below which a failure counts as a full disk, even with small files.
const MIN_FREE_BYTES: u64 = 64 << 20;

impl Lake {
    /// Closes and stops a table that the current record has not changed. Fails if the round cannot
    /// continue without the table, or if the error must end the task.
    pub(in crate::sink) fn close_table(
        &mut self,
        source: &str,
        error: ConnectorError,
    ) -> Result<()> {
        if needs_new_table(&error) {
            if self.rebuilds.replaces(source, self.position_of(source)) {
                self.put_aside(source, &error);
                return Ok(());
            }
            self.rebuilds.note_stop(source);
        }
        if !self.settings.isolates_tables || !concerns_table(&error) || self.is_disk_full(&error) {
            return Err(error);
        }
        // A table that has left the selection has no record to wait for.
        if self.mirrors.contains_key(source) && self.reporter.departed_tables().contains(source) {
            self.put_aside(source, &error);
            return Ok(());
        }

        let is_in_round = self.mirrors.remove(source).is_some_and(|mirror| mirror.is_in_round);
        self.closed.insert(source.to_owned(), None);
        self.reporter.stop_table(source, None, error.of(&self.settings.connector));
        if is_in_round { Err(round_discarded(source)) } else { Ok(()) }
    }

    fn put_aside(&mut self, source: &str, error: &ConnectorError) {
        tracing::warn!(table = source, %error, "the table is not written until it is read again");
        let position = self.position_of(source);
        self.mirrors.remove(source);
        self.set_aside.insert(source.to_owned());
        self.state.ledger.entry(source).note(Defect::SkippedChange, position);
    }

    /// Stops a table in the middle of a record. Fails the round, unless the table is set aside.
    pub(in crate::sink) fn stop_table(
        &mut self,
        source: &str,
        error: ConnectorError,
    ) -> Result<()> {
        self.close_table(source, error)?;
        if self.set_aside.contains(source) { Ok(()) } else { Err(round_discarded(source)) }
    }

    /// Checks that a stopped table can be written.
    pub(in crate::sink) fn test_table(&mut self, source: &str) -> Result<()> {
        // The test would fence an open writer, and with it the changes that the round must commit.
        if self.mirrors.get(source).is_some_and(|mirror| mirror.is_in_round) {
            return Ok(());
        }
        self.mirrors.remove(source);
        self.closed.entry(source.to_owned()).or_default();
        self.test_write(source)
    }

    /// Ends the task if a table that was missing exists again, so that the next task opens it.
    pub(in crate::sink) fn test_missing(&self) -> Result<()> {
        let returned = self.state.ledger.tables.iter().find(|(source, entry)| {
            entry.defects.contains_key(&Defect::LostCopy)
                && !(entry.is_removed
                    || self.mirrors.contains_key(*source)
                    || self.set_aside.contains(*source)
                    || self.closed.contains_key(*source))
                && matches!(self.catalog.peek(&self.settings.table_name(source)), Ok(Some(_)))
        });
        returned.map_or(Ok(()), |(source, _)| {
            Err(interrupted(format!("the copy of {source} exists again")))
        })
    }

    /// Drops the excluded columns of the tables that are not open. `descriptions` are keyed by table id.
    pub(in crate::sink) fn exclude_from_closed(
        &mut self,
        descriptions: &HashMap<String, TableDescription>,
    ) {
        for source in self.closed.keys().chain(&self.set_aside).cloned().collect::<Vec<_>>() {
            let exposure = self.exclude_from(&source, descriptions);
            self.closed.entry(source).and_modify(|known| *known = exposure);
        }
    }

    /// Returns the reason if the table is known to keep an excluded column.
    fn exclude_from(
        &self,
        source: &str,
        descriptions: &HashMap<String, TableDescription>,
    ) -> Option<String> {
        if descriptions.is_empty() {
            return None;
        }

        let table = self.catalog.peek(&self.settings.table_name(source)).ok()??;
        let mut checkpoint = self.own_checkpoint(source, &table).ok()?;
        let description = descriptions.get(checkpoint.mapping.table_id.as_ref()?)?;
        let fields = checkpoint.mapping.exposed_fields(description, table.metadata.schema());
        if fields.is_empty() {
            return None;
        }

        checkpoint.mapping.withhold(description, &[]);
        let properties = checkpoint.properties();
        match properties.and_then(|it| withdraw_fields(&*self.catalog, &table, &fields, it)) {
            Ok(Some(_)) => {
                // Some readers use the schema of the newest snapshot, and the test adds one.
                drop(self.test_write(source));
                None
            }
            Ok(None) => Some("its key or its partitions use the column".to_owned()),
            Err(error) => Some(error.to_string()),
        }
    }

    /// Checks that a table is readable, and that it accepts an empty commit.
    fn test_write(&self, source: &str) -> Result<()> {
        let Some(mut writer) = self.reopen(source, self.settings.table_options.clone())? else {
            return Ok(());
        };
        writer.check_files()?;
        Ok(writer.fence()?)
    }

    fn reopen(&self, source: &str, options: TableOptions) -> Result<Option<TableWriter>> {
        let Some(table) = self.catalog.load(&self.settings.table_name(source))? else {
            return Ok(None);
        };
        self.own_checkpoint(source, &table)?;
        Ok(Some(TableWriter::open(Arc::clone(&self.catalog), table, options)?))
    }

    /// Returns true if `error` probably comes from a full disk. Some space can be free even then, because
    /// the file that did not fit has been removed.
    fn is_disk_full(&self, error: &ConnectorError) -> bool {
        let needed = MIN_FREE_BYTES.max(2 * self.settings.table_options.target_file_bytes);
        error.code == UNAVAILABLE
            && self.settings.target.free_bytes().is_some_and(|free| free < needed)
    }

    /// Returns the name of the copy of `source`, unless the table of that name is somebody else's.
    fn own_table_name(&self, source: &str) -> Option<TableName> {
        let table = self.catalog.peek(&self.settings.table_name(source)).ok()??;
        self.own_checkpoint(source, &table).is_ok().then_some(table.name)
    }

    /// Frees space for the next task if a full disk has ended this one.
    pub(in crate::sink) fn reclaim(&mut self, error: &ConnectorError) {
        if !self.is_disk_full(error) {
            return;
        }

        tracing::warn!("the disk is full, so snapshots expire unless a setting retains them");
        self.mirrors.clear();
        let sources = self.state.ledger.tables.keys();
        // An expiry is a commit, for which the earlier metadata files make room.
        let names = sources.clone().filter_map(|source| self.own_table_name(source));
        names.chain([self.settings.state_table()]).for_each(|name| drop(self.catalog.trim(&name)));
        let mut options = self.settings.table_options.clone();
        options.retention.default_age = Duration::ZERO;
        for source in sources {
            let reclaim =
                |writer: Option<TableWriter>| writer.map_or(Ok(()), |mut it| Ok(it.reclaim()?));
            if let Err(error) = self.reopen(source, options.clone()).and_then(reclaim) {
                tracing::warn!(table = source, %error, "no space was freed");
            }
        }
    }
}
