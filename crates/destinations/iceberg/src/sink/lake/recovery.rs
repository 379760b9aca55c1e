//! Continues without a table that fails, and frees a full disk.
//!
//! While a table is stopped, the others commit but the ledger does not. That is the state after a
//! crash within a round, so the table catches up when the task starts again.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connector::{ConnectorError, Retry, TableDescription};

use super::Lake;
use crate::catalog::TableName;
use crate::error::UNAVAILABLE;
use crate::format::now_ms;
use crate::sink::checkpoint::{Defect, Stored as _};
use crate::sink::errors::{RECORD, Result, concerns_table, interrupted, needs_new_table};
use crate::table::{TableOptions, TableWriter, withdraw_fields};

/// The minimum time before a stopped table is tested, if its error needs an operator.
const MIN_PAUSE: Duration = Duration::from_secs(10);
const MAX_PAUSE: Duration = Duration::from_secs(600);
/// The pause after a failed test, as a multiple of its duration. Other tables wait during a test.
const TEST_PAUSE_FACTOR: u32 = 10;
/// The free space below which a failure counts as a full disk, even with small files.
const MIN_FREE_BYTES: u64 = 64 << 20;

/// A table that this task no longer writes, and the reason.
pub(in crate::sink) struct Stop {
    pub(in crate::sink) error: ConnectorError,
    /// The reason why readers still see an excluded column.
    pub(in crate::sink) exposure: Option<String>,
    /// The time of the next write test. `None` after a bad record, which needs new settings or a rebuild.
    test_at: Option<Instant>,
}

impl Lake {
    /// Stops writing a table, and discards its uncommitted changes. Returns the error if it must end the task.
    pub(in crate::sink) fn stop_table(
        &mut self,
        source: &str,
        error: ConnectorError,
    ) -> Result<()> {
        if needs_new_table(&error) {
            if self.rebuilds.replaces(source, self.position) {
                tracing::warn!(table = source, %error, "the table waits for its rebuild");
                self.mirrors.remove(source);
                self.set_aside.insert(source.to_owned());
                self.state.ledger.entry(source).note(Defect::Skipped, self.position);
                return Ok(());
            }
            self.rebuilds.note_stop(source);
        }

        if !self.settings.isolates_tables || !concerns_table(&error) || self.is_disk_full(&error) {
            return Err(error);
        }
        if self.stopped.contains_key(source) {
            return Ok(());
        }

        let since_ms = self.state.freeze(source, self.position)?;
        // A test can pass although the table fails again, and each restart reads more records.
        let age = Duration::from_millis(now_ms().saturating_sub(since_ms).max(0).cast_unsigned());
        let shortest = if error.retry == Retry::Never { MIN_PAUSE } else { Duration::ZERO };
        let test_at =
            (error.code != RECORD).then(|| Instant::now() + age.clamp(shortest, MAX_PAUSE));
        let error = error.of(&self.settings.connector);
        tracing::error!(table = source, %error, "the table is stopped, and the others continue");
        self.mirrors.remove(source);
        self.stopped.insert(source.to_owned(), Stop { error, exposure: None, test_at });
        Ok(())
    }

    /// Returns true if a table has committed records that this task has yet to read.
    fn is_replaying(&self, next_offset: i64) -> bool {
        self.mirrors.values().any(|it| it.checkpoint.next_offset > next_offset)
    }

    /// Returns true if this task has read the records that the tables of an earlier stop lack.
    pub(super) fn has_passed_stop(&self, next_offset: i64) -> bool {
        self.state.ledger.stopped_at.is_none_or(|offset| offset < next_offset)
            && !self.is_replaying(next_offset)
    }

    /// Ends the task if a stopped table can be written again, or if no other table is left.
    pub(in crate::sink) fn test_stopped(
        &mut self,
        next_offset: i64,
        has_caught_up: bool,
    ) -> Result<()> {
        // A paused task counts as caught up too, although it has not retried anything.
        if has_caught_up && self.has_passed_stop(next_offset) {
            self.state.forget_stop();
        }
        if let Some(stop) = self
            .stopped
            .values()
            .next()
            .filter(|_| has_caught_up && self.mirrors.is_empty() && self.set_aside.is_empty())
        {
            return Err(stop.error.clone());
        }

        // A restart during the replay would keep the other tables from ever getting a new record.
        let is_replaying = self.is_replaying(next_offset);
        for source in self.stopped.keys().cloned().collect::<Vec<_>>() {
            let began = Instant::now();
            let Stop { error, test_at: Some(due), .. } = &self.stopped[&source] else { continue };
            if *due > began {
                continue;
            }
            if !is_replaying && self.test_write(&source).is_ok() {
                return Err(interrupted(format!(
                    "table {source} is tried again after: {}",
                    error.what
                )));
            }
            let pause = if is_replaying { MAX_PAUSE } else { began.elapsed() * TEST_PAUSE_FACTOR };
            self.stopped.entry(source).and_modify(|stop| stop.test_at = Some(began + pause));
        }
        Ok(())
    }

    /// Ends the task if a table that was missing exists again, so that the next task opens it.
    pub(in crate::sink) fn test_missing(&self) -> Result<()> {
        let returned = self.state.ledger.tables.iter().find(|(source, entry)| {
            entry.defects.contains_key(&Defect::Lost)
                && !(entry.is_removed
                    || self.mirrors.contains_key(*source)
                    || self.set_aside.contains(*source)
                    || self.stopped.contains_key(*source))
                && matches!(self.catalog.peek(&self.settings.table_name(source)), Ok(Some(_)))
        });
        returned.map_or(Ok(()), |(source, _)| {
            Err(interrupted(format!("the copy of {source} exists again")))
        })
    }

    /// Lets the ledger advance without the stopped tables that have left the selection.
    pub(in crate::sink) fn release_departed(&mut self, departed: &BTreeSet<String>, offset: i64) {
        for (source, _) in self.stopped.extract_if(.., |source, _| departed.contains(source)) {
            self.state.ledger.entry(&source).note(Defect::Skipped, offset);
        }
        self.state.is_frozen &= !self.stopped.is_empty();
    }

    /// Drops the excluded columns of the stopped tables. `descriptions` are keyed by table id.
    pub(in crate::sink) fn exclude_from_stopped(
        &mut self,
        descriptions: &HashMap<String, TableDescription>,
    ) {
        for source in self.stopped.keys().chain(&self.set_aside).cloned().collect::<Vec<_>>() {
            let exposure = self.exclude_from(&source, descriptions);
            self.stopped.entry(source).and_modify(|stop| stop.exposure = exposure);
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
