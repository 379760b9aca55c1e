//! Polls the change tables. Each poll reads one range of committed transactions, called a window,
//! page by page.

mod barrier;
mod merge;

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::debezium::Signal;
use highwater_cdc::settings::Skipped;
use highwater_cdc::source::{DatabaseSource as _, publish_status};
use highwater_cdc::{Op, Origin};
use highwater_connector::{ConnectorError, Position};
use tiberius::ColumnData;
use tokio::time::Instant;

use crate::catalog::history;
use crate::catalog::instances::next_boundary;
use crate::client::sql::{self, After};
use crate::client::{Failure, Fields};
use crate::error::{Result, code, lost_position};
use crate::offset::operation::{DELETE, INSERT};
use crate::offset::{Anchor, Lsn, Partial, RowKey};
use crate::output::{PAGE_BYTES, SourceBlock, Table};
use crate::schema::{ChangeRow, Values};
use crate::source::SqlServer;
pub(crate) use barrier::Barrier;
use merge::{Event, Merge};

/// The longest time between two checks of the catalog and the capture job in an idle database.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of change tables whose newest change is queried in one statement.
const TABLES_PER_QUERY: usize = 200;

/// The schedule of the queries for changes.
#[derive(Debug)]
pub(crate) struct Polling {
    next_poll: Instant,
    next_check: Instant,
    /// Whether the last window (the range of transactions that one poll reads) ended before the
    /// newest captured commit.
    pub(crate) has_backlog: bool,
    /// The reason that the capture job appears to be stopped.
    pub(crate) stall: Option<String>,
    /// The time for which the cleanup job keeps changes, if it is known.
    pub(crate) retention_minutes: Option<i64>,
    /// False once the server has denied the query for that time.
    pub(crate) may_read_retention: bool,
}

impl Default for Polling {
    fn default() -> Self {
        Self {
            next_poll: Instant::now(),
            next_check: Instant::now(),
            has_backlog: false,
            stall: None,
            retention_minutes: None,
            may_read_retention: true,
        }
    }
}

/// The transaction whose events are being delivered.
#[derive(Default)]
struct Transaction {
    lsn: Lsn,
    position: String,
    id: String,
    anchor: Option<Anchor>,
    /// The commit time on the server's clock.
    local_time: i64,
    utc_time: i64,
    events: u64,
    /// The values of Debezium's `change_lsn` and `event_serial_no` source fields for the last event
    /// delivered.
    change: Option<(Lsn, u64)>,
}

impl Transaction {
    /// Counts the next event, and sets [`Self::change`] to its values.
    fn count(&mut self, event: &Event) {
        // Debezium's `event_serial_no` counts the change rows with the same seqval. An update has two.
        let earlier_rows = match self.change {
            Some((seqval, serial)) if seqval == event.key.seqval => serial,
            _ => 0,
        };
        let rows = u64::from(event.before.is_some()) + u64::from(event.after.is_some());
        self.change = Some((event.key.seqval, earlier_rows + rows));
        self.events += 1;
    }
}

impl SqlServer {
    /// Reads the next range of transactions if it is time to poll the change tables. Otherwise
    /// waits for up to `wait`.
    pub(crate) async fn poll(&mut self, wait: Duration) -> Result<()> {
        let now = Instant::now();
        if !self.streams() {
            tokio::time::sleep(wait).await;
            return Ok(());
        }

        if self.polling.next_check <= now {
            self.polling.next_check = now + CHECK_INTERVAL.min(self.settings.stall_timeout / 2);
            self.check_capture_job().await?;
            self.check_history().await?;
            self.check_switches().await?;
        }

        if self.polling.next_poll <= now || self.polling.has_backlog {
            self.polling.next_poll = now + self.settings.poll_interval;
            self.polling.has_backlog = self.read_window().await?;
        } else if !wait.is_zero() {
            tokio::time::sleep_until(self.polling.next_poll.min(now + wait)).await;
        }
        Ok(())
    }

    pub(crate) async fn flush_if_full(&mut self) -> Result<()> {
        if self.context.is_full() { self.context.flush().await } else { Ok(()) }
    }

    /// Flushes a full buffer after `event`. If the rest of the transaction may be skipped as unchanged,
    /// the newest record stays in the buffer, because it must then become the transaction's boundary.
    async fn flush_after(&mut self, event: &Event) -> Result<()> {
        let may_skip_rest = self.settings.source.options.skips_unchanged && !event.is_last;
        if may_skip_rest && self.context.is_full() {
            let all_but_newest = self.context.output.records.len().saturating_sub(1);
            return self.context.send_first(all_but_newest).await;
        }
        self.flush_if_full().await
    }

    /// Reads and delivers the next window of transactions. Returns true if more changes are
    /// waiting.
    async fn read_window(&mut self) -> Result<bool> {
        let anchor = self.context.offset.anchor;
        let first = self.context.offset.first_unread();
        // The query starts at the stored commit (the anchor), to check that it still exists.
        let from = anchor.map_or(first, |anchor| anchor.lsn);
        let max_commits = self.settings.window_transactions + 1;
        let mut commits = history::commits(&mut self.session.connection, from, max_commits).await?;
        if anchor.is_some() && commits.first() != anchor.as_ref() {
            self.check_history().await?;
        }

        let is_full = commits.len() == max_commits;
        commits.retain(|commit| commit.lsn >= first);
        let Some(newest) = commits.last().map(|commit| commit.lsn) else { return Ok(false) };
        let upper =
            next_boundary(&self.session.catalog, first).map_or(newest, |lsn| lsn.min(newest));
        commits.retain(|commit| commit.lsn <= upper);
        if !self.read_range(&commits, upper).await? {
            return Ok(true);
        }

        self.context.offset.pass(upper);
        self.context.offset.anchor = commits.last().copied().or(self.context.offset.anchor);
        // The new offset may have reached a table's next capture instance, or passed a column's drop.
        let is_catalog_changed = false;
        self.adopt_tables(is_catalog_changed).await?;
        self.announce().await?;
        Ok(is_full || upper < newest)
    }

    /// Reads and delivers the changes up to `upper`. Returns false if the catalog changed, so that
    /// the rest of the range must be read again.
    async fn read_range(&mut self, commits: &[Anchor], upper: Lsn) -> Result<bool> {
        let tables = match self.changed_tables().await {
            Ok(tables) => tables,
            Err(failure) => return self.recover(failure).await,
        };
        let mut cursors: Vec<_> = tables.iter().map(|table| self.resume_point(table)).collect();
        // SQL Server stores some updates as a delete and an insert. These are not joined for
        // Debezium's consumers, which expect them as they are stored. Nor are they joined if an
        // operation is skipped, because `read_page` filters by the stored operation.
        let Skipped { insert, update, delete, .. } = self.settings.source.skipped;
        let has_debezium_defaults = self.settings.source.options.has_defaults;
        let joins = !(has_debezium_defaults || insert || update || delete);
        let mut merge = Merge::new(tables.len(), joins);
        let mut transaction = None;
        loop {
            while let Some(index) = merge.starved() {
                let budget = PAGE_BYTES / tables.len();
                match self.read_page(&tables[index], &mut cursors[index], upper, budget).await {
                    Ok((rows, is_last)) => merge.add(rows, is_last),
                    Err(failure) => return self.recover(failure).await,
                }
            }

            // Cleanup raises the low bound before it deletes, so pages that pass this check are whole.
            if self.follow_catalog().await? {
                return Ok(false);
            }

            while let Some(event) = merge.next().map_err(|(at, key)| unpaired(&tables[at], key))? {
                transaction.take_if(|open: &mut Transaction| open.lsn != event.key.lsn);
                let open =
                    transaction.get_or_insert_with(|| self.transaction(event.key.lsn, commits));
                self.deliver(&tables[event.table], &event, open)?;
                if event.is_last && !self.notices.is_empty() {
                    self.announce().await?;
                }
                self.flush_after(&event).await?;
            }

            if merge.starved().is_none() {
                return Ok(true);
            }
            self.polling.has_backlog = true;
            publish_status(self);
        }
    }

    /// Handles a failed read by reloading the catalog if an object is missing. A capture instance
    /// may be disabled at any time, which drops its change table.
    async fn recover(&mut self, failure: Failure) -> Result<bool> {
        if failure.is_missing() && self.follow_catalog().await? {
            return Ok(false);
        }
        let database = &self.session.database;
        Err(match failure.is_missing_column() {
            true => database.outdated(&failure),
            false => database.cdc_failure(failure),
        })
    }

    /// Returns the tables that have unread changes.
    async fn changed_tables(&mut self) -> Result<Vec<Arc<Table>>, Failure> {
        let all = Vec::from_iter(self.tables.values().cloned());
        let mut changed = Vec::new();
        if all.len() < 2 {
            return Ok(all);
        }
        for tables in all.chunks(TABLES_PER_QUERY) {
            let query =
                sql::newest_changes(tables.iter().map(|table| table.instance.name.as_str()));
            let rows = self.session.connection.all(query).await?;
            let rows =
                rows.iter().filter(|row| row.lsn(1) >= Some(self.context.offset.first_unread()));
            changed
                .extend(rows.filter_map(|row| tables.get(usize::try_from(row.number(0)?).ok()?)));
        }
        Ok(changed.into_iter().cloned().collect())
    }

    /// Returns the position in a table's change table after which the unread rows begin.
    fn resume_point(&self, table: &Table) -> After {
        let Some(Partial::After(key, _)) = self.context.offset.partial else {
            return After::Transaction(self.context.offset.first_unread().previous());
        };
        // Rows with the same command id and seqval are ordered by table, and then by operation.
        let operation = match table.instance.id.cmp(&key.instance) {
            std::cmp::Ordering::Less => i32::MAX,
            std::cmp::Ordering::Equal => key.operation,
            std::cmp::Ordering::Greater => 0,
        };
        After::Row(RowKey { operation, ..key })
    }

    /// Reads the page after `cursor` and advances the cursor. Returns the rows whose operations are
    /// not skipped, and whether this was the last page.
    async fn read_page(
        &mut self,
        table: &Table,
        cursor: &mut After,
        upper: Lsn,
        budget: usize,
    ) -> Result<(Vec<ChangeRow>, bool), Failure> {
        let top = table.page_rows(self.settings.page_rows, budget);
        let query = sql::changes(&table.instance.name, &table.change_list, *cursor, upper, top);
        let page = self.session.connection.page(query, top, budget).await?;
        table.observe(&page);
        let rows = page.rows.into_iter().map(|values| change_row(table.instance.id, values));
        let mut rows = rows.collect::<Option<Vec<_>>>().ok_or_else(|| Failure {
            number: None,
            message: format!("a row of capture instance {} has no key", table.instance.name),
        })?;
        *cursor = rows.last().map_or(*cursor, |row| After::Row(row.key));
        let skipped = self.settings.source.skipped;
        rows.retain(|row| !is_skipped(skipped, row.key.operation, table.is_signal_table));
        Ok((rows, page.is_last))
    }

    /// Returns the delivery state for the transaction at `lsn`. If the offset lies inside that
    /// transaction, its event count continues from there.
    fn transaction(&self, lsn: Lsn, commits: &[Anchor]) -> Transaction {
        let commit =
            commits.get(commits.partition_point(|commit| commit.lsn < lsn)).or(commits.last());
        let time = commit.map_or(self.session.clock.now, |commit| commit.time);
        let (events, change) = match self.context.offset.partial {
            Some(Partial::After(key, events)) if key.lsn == lsn => {
                (events, self.context.offset.change)
            }
            _ => (0, None),
        };
        Transaction {
            lsn,
            position: lsn.sortable(),
            id: lsn.to_string(),
            anchor: commit
                .copied()
                .filter(|commit| commit.lsn == lsn)
                .or(self.context.offset.anchor),
            local_time: time,
            utc_time: self.session.clock.utc(time),
            events,
            change,
        }
    }

    /// Writes the records of one event, and advances the offset past it.
    fn deliver(&mut self, table: &Table, event: &Event, open: &mut Transaction) -> Result<()> {
        let before = event.before.as_ref();
        let after = event.after.as_ref();
        let key = event.key;
        open.count(event);

        // The offset after this event. The context keeps the earlier one until the records are written.
        let mut next = self.context.offset.clone();
        (next.lsn, next.change, next.anchor) = (key.lsn, open.change, open.anchor);
        next.partial = (!event.is_last).then_some(Partial::After(key, open.events));

        // Skip the events that Debezium delivered. At the last one, switch to Highwater's offset.
        let is_taken_over = self.context.offset.partial == Some(Partial::Debezium)
            && self.context.offset.lsn == key.lsn;
        if is_taken_over && open.change <= self.context.offset.change {
            if open.change == self.context.offset.change {
                self.context.offset = next;
            }
            return Ok(());
        }

        // Consumers cannot find the changed row if the old value of an identifying column is missing.
        let missing_column = before.and_then(|old| table.lost_identity(old, after));
        if let Some(column) = missing_column {
            self.respond_to_unknown_row(&table.name, column);
        }
        if table.is_signal_table || table.layout.key.is_empty() || missing_column.is_some() {
            self.observe_change(table, event, open.local_time);
            // That call saved the state, which the context's offset now refers to. `next` was copied
            // earlier, and would otherwise lead a restart back to the old state and snapshot jobs.
            (next.state, next.is_first) = (self.context.offset.state, self.context.offset.is_first);
            next.reading.clone_from(&self.context.offset.reading);
        }

        let op = match (before, after) {
            (Some(old), Some(new)) => Op::Update {
                before: Some(table.change_image(old, after)),
                after: table.change_image(new, before),
                key_changed: table
                    .schema
                    .key_columns()
                    .any(|(at, _)| old.values.get(at) != new.values.get(at)),
            },
            (Some(old), None) => Op::Delete(table.change_image(old, None)),
            (None, Some(new)) => Op::Create(table.change_image(new, None)),
            (None, None) => return Ok(()),
        };
        let origin = Origin {
            lane: Some(&self.settings.login.database),
            position: &open.position,
            index: open.events - 1,
            count: event.is_last.then_some(open.events),
            xid: Some(&open.id),
            time_us: open.utc_time,
            ..Origin::default()
        };
        let source = SourceBlock { commit: key.lsn, change: open.change };

        let first_record = self.context.output.records.len();
        // An event may yield several records. Only the last one advances the position.
        let position = |is_last| -> Arc<dyn Position> {
            Arc::new(if is_last { next.clone() } else { self.context.offset.clone() })
        };
        if self.settings.source.options.skips_unchanged && op.changes_nothing(&table.schema) {
            // The transaction then ends with its previous record, which `flush_after` has kept.
            if let Some(record) = self.context.output.records.last_mut() {
                record.boundary |= event.is_last;
            }
        } else {
            table.write(&mut self.context.output, op, origin, source, position)?;
            if let Some(record) = self.context.output.records[first_record..].last_mut() {
                record.boundary = event.is_last;
            }
        }
        self.context.offset = next;
        Ok(())
    }

    /// Runs the side effects of a change event. Checks whether it overlaps the snapshot of a table
    /// without a key, and executes an insert into the signal table as a signal. Then saves the state.
    fn observe_change(&mut self, table: &Table, event: &Event, time: i64) {
        self.check_overlap(table, time);
        if let (true, None, Some(row)) = (table.is_signal_table, &event.before, &event.after) {
            let fields = Fields(row.values.clone());
            let [id, kind, data] = [0, 1, 2].map(|at| fields.text(at).unwrap_or_default());
            self.take_signal(Signal::of_row(&id, &kind, &data));
        }
        self.context.save_state();
    }
}

/// Returns true if `skipped.operations` leaves out a change row. An insert into the signal table is a
/// command, so it is always kept.
const fn is_skipped(skipped: Skipped, operation: i32, is_signal_table: bool) -> bool {
    match operation {
        DELETE => skipped.delete,
        INSERT => skipped.insert && !is_signal_table,
        _ => skipped.update,
    }
}

/// Parses a row of [`sql::changes`]. Its first five values are the commit LSN, the command id, the
/// seqval, the operation and the update mask.
fn change_row(instance: i32, values: Values) -> Option<ChangeRow> {
    let fields = Fields(values);
    let lsn = fields.lsn(0)?;
    let command = fields.int(1);
    let seqval = fields.lsn(2)?;
    let key = RowKey { lsn, command, seqval, instance, operation: fields.int(3)? };
    let mut values = fields.0;
    let mask = match values.drain(..values.len().min(5)).nth(4)? {
        ColumnData::Binary(Some(mask)) => mask.into_owned(),
        _ => Vec::new(),
    };
    Some(ChangeRow { key, mask, values })
}

fn unpaired(table: &Table, key: RowKey) -> ConnectorError {
    let what = format!(
        "capture instance {} has a row with operation {} at LSN {} that is not part of a whole change",
        table.instance.name, key.operation, key.lsn
    );
    lost_position(code::VALUE, what)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_is_read_even_if_inserts_are_skipped() {
        let skipped = Skipped { insert: true, update: false, delete: true, truncate: false };
        assert!(!is_skipped(skipped, INSERT, true));
        assert!(is_skipped(skipped, INSERT, false));
        assert!(is_skipped(skipped, DELETE, true));
    }
}
