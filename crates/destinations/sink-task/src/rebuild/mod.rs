//! Reads a table again for one sink, which builds it under its current settings.
//!
//! The worker stores an operator's request, and restarts the task. Until the read begins, an error
//! of that table stops nothing: the sink marks the copy as incomplete, and continues. The read then
//! replaces the rows like any snapshot, under the guard of `removal`. `requester` asks the source,
//! and `decision` has the rules.

mod decision;
mod requester;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use highwater_cdc::ReadReason;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::text::shell_word;
use highwater_connector::{
    ConnectorError, ErrorKind, Fact, LogRecord, RebuildLedger, RebuildStore, SinkContext,
    TableRebuild, TopicPartition, advice,
};
use parking_lot::Mutex;

pub(crate) use self::requester::ReadRequester;
use crate::Result;

/// The time for which a sink waits for the source's part of a remedy.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The rebuilds of one run of a task. The default has none, and offers none.
#[derive(Default)]
pub struct Rebuilds {
    context: Option<Arc<dyn SinkContext>>,
    trail: String,
    /// The pipeline's name, if a source of this cluster writes the trail.
    pipeline: Option<String>,
    requests: Mutex<BTreeMap<String, TableRebuild>>,
    /// The stopped tables that the worker has not stored yet.
    new_stops: Mutex<BTreeSet<String>>,
    /// The tables whose requested read has begun, until the requester finds that it has not ended.
    begun: Mutex<BTreeSet<String>>,
    /// The offset before which the failed records of a table that has waited may be skipped.
    excuses: Mutex<BTreeMap<String, i64>>,
    /// The tables that have skipped a row under such an excuse, until the writer records their gaps.
    excused: Mutex<BTreeSet<String>>,
    /// The first offset that each waiting table lacks.
    behind: Mutex<BTreeMap<String, i64>>,
    /// The source's answer for each table that has had a partial row.
    whole_row_statements: Mutex<BTreeMap<String, Option<String>>>,
    accepted_offset: AtomicI64,
    confirmed_offset: AtomicI64,
}

impl fmt::Debug for Rebuilds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rebuilds").field("requests", &self.requests).finish_non_exhaustive()
    }
}

fn decode(record: &LogRecord) -> Option<ChangeEvent<'_>> {
    let LogRecord { offset, key, value, headers, .. } = record;
    ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers).ok()
}

impl Rebuilds {
    /// Loads the requests for a task that reads `partitions`, and that still holds the tables `held`.
    pub(crate) async fn load(
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        held: &BTreeSet<String>,
    ) -> Result<Self> {
        let store = context.removal_evidence().and_then(|worker| worker.rebuild_store());
        let Some(store) = store else { return Ok(Self::default()) };
        let [trail] = partitions else { return Ok(Self::default()) };

        // This run retries the other tables. A request's offsets are void in a recreated topic.
        let topic_id = context.topic_id(&trail.topic).await?;
        let reset = |ledger: &mut RebuildLedger| {
            ledger.stopped.retain(|table| held.contains(table));
            ledger.requests.retain(|_, rebuild| rebuild.topic_id == topic_id);
        };
        let ledger = store.edit_rebuilds(&reset).await?;

        Ok(Self {
            context: Some(Arc::clone(context)),
            trail: trail.topic.to_string(),
            pipeline: store.pipeline_of(&trail.topic).await,
            requests: Mutex::new(ledger.requests),
            ..Self::default()
        })
    }

    /// Returns true if a read of `table` follows the record at `offset`, and replaces its effect.
    pub fn replaces(&self, table: &str, offset: i64) -> bool {
        self.is_excused(table, offset)
            || self.requests.lock().get(table).is_some_and(|it| decision::replaces(it, offset))
    }

    fn is_excused(&self, table: &str, offset: i64) -> bool {
        self.excuses.lock().get(table).is_some_and(|until| offset < *until)
    }

    pub(crate) fn set_excuses(&self, excuses: BTreeMap<String, i64>) {
        *self.excuses.lock() = excuses;
    }

    pub(crate) fn take_excused(&self) -> Vec<String> {
        Vec::from_iter(std::mem::take(&mut *self.excused.lock()))
    }

    /// Notes the stored positions of the waiting tables, whose rebuilds the checkpoint does not confirm.
    pub(crate) fn note_behind(&self, behind: BTreeMap<String, i64>) {
        *self.behind.lock() = behind;
    }

    /// Returns true if the record at `offset` is the begin mark of a rebuild of `table`.
    pub fn begins_at(&self, table: &str, offset: i64) -> bool {
        self.requests.lock().get(table).is_some_and(|it| it.begin == Some(offset))
    }

    /// Returns the command that rebuilds stopped tables, if this sink can have a rebuild.
    pub fn command(&self) -> Option<String> {
        Some(format!("highwater pipeline repair {}", shell_word(self.pipeline.as_ref()?)))
    }

    /// Returns the name of the sink's pipeline, if it has one.
    pub fn pipeline(&self) -> Option<&str> {
        self.pipeline.as_deref()
    }

    /// Asks the source how it can log the whole rows of `tables`. A run asks once for each table,
    /// because every question may be a failed login (rule R8).
    pub async fn ask_for_whole_row_statements(&self, mut tables: Vec<String>) {
        tables.retain(|table| !self.whole_row_statements.lock().contains_key(table));
        let Some(store) = self.store() else { return };
        if tables.is_empty() {
            return;
        }

        let question = store.whole_row_statements(&self.trail);
        let mut answer = tokio::time::timeout(SOURCE_TIMEOUT, question).await.unwrap_or_default();
        for table in tables {
            let statement = answer.remove(&table);
            self.whole_row_statements.lock().insert(table, statement);
        }
    }

    /// Returns the SQL that [`Self::ask_for_whole_row_statements`] has received, by table.
    pub fn whole_row_statements(&self) -> BTreeMap<String, String> {
        let answers = self.whole_row_statements.lock();
        answers.iter().filter_map(|(table, sql)| Some((table.clone(), sql.clone()?))).collect()
    }

    /// Offers a rebuild of a table that an error has stopped, or that ignores a setting.
    pub fn note_stop(&self, table: &str) {
        if self.pipeline.is_some() {
            self.new_stops.lock().insert(table.to_owned());
        }
    }

    /// Offers a rebuild of a copy that does not follow its shaping rules, unless one is under way.
    pub(crate) fn note_misshaped(&self, table: &str) {
        if !self.is_requested(table) {
            self.note_stop(table);
        }
    }

    /// Returns true if a rebuild of `table` is requested, and the target has not confirmed its end.
    pub fn is_requested(&self, table: &str) -> bool {
        self.request(table).is_some_and(|rebuild| !rebuild.is_abandoned)
    }

    /// Decides about a record that `errors.tolerance` has not skipped. If this succeeds, the sink
    /// skips the record, and marks its table as incomplete.
    ///
    /// # Errors
    /// `error`, unless the record is a row that a rebuild replaces.
    pub fn excuse(&self, record: &LogRecord, mut error: ConnectorError) -> Result<()> {
        let row = decode(record).filter(|it| it.envelope.before.or(it.envelope.after).is_some());
        let Some(table) = row.as_ref().and_then(ChangeEvent::qualified_table) else {
            return Err(error);
        };
        if error.kind != ErrorKind::Data {
            return Err(error);
        }
        if self.is_excused(table, record.offset) {
            self.excused.lock().insert(table.to_owned());
        }
        if self.replaces(table, record.offset) {
            return Ok(());
        }

        self.note_stop(table);
        if let Some(command) = self.command() {
            error.remedy +=
                advice!("; or correct the row in the source, and run <command>{command}</command>");
        }
        Err(error)
    }

    pub(crate) fn has_requests(&self) -> bool {
        self.requests.lock().values().any(|rebuild| !rebuild.is_abandoned)
    }

    /// Stores the offset of a rebuild's mark. The destination must get the mark only afterwards, so
    /// that a replay reaches the same decisions, and no later read uses the request's consent to remove
    /// rows (rule R15).
    pub(crate) async fn observe(&self, record: &LogRecord) -> Result<()> {
        if ReadReason::of_mark(&record.headers) == ReadReason::Requested
            && let Some(mark) = decode(record)
            && let Some(table) = mark.qualified_table()
            && let Some(rebuild) = self.request(table)
        {
            if mark.operation == Operation::SnapshotBegin && record.offset >= rebuild.from {
                self.begun.lock().insert(table.to_owned());
            }
            if let Some(next) = decision::after_mark(&rebuild, mark.operation, record.offset) {
                self.update(table, Some(next)).await?;
            }
        }
        Ok(())
    }

    /// Notes the offsets up to which the task has accepted records, and the target confirmed them.
    pub(crate) fn note_offsets(&self, accepted: i64, confirmed: i64) {
        self.accepted_offset.store(accepted, Ordering::Release);
        self.confirmed_offset.store(confirmed, Ordering::Release);
    }

    /// Passes the newly stopped tables to the worker, where they outlive a failed task.
    pub(crate) async fn store_stops(&self) {
        let tables = std::mem::take(&mut *self.new_stops.lock());
        let add = |ledger: &mut RebuildLedger| ledger.stopped.extend(tables.iter().cloned());
        if !tables.is_empty()
            && let Some(store) = self.store()
            && store.edit_rebuilds(&add).await.is_err()
        {
            self.new_stops.lock().extend(tables);
        }
    }

    pub(crate) fn add_facts(&self, facts: &mut Vec<Fact>) {
        let running = self.tables_where(|rebuild| !rebuild.is_abandoned);
        if !running.is_empty() {
            facts.push(("tables_rebuilding", running.join(", ")));
        }

        let abandoned = self.tables_where(|rebuild| rebuild.is_abandoned);
        let Some((table, command)) = abandoned.first().zip(self.command()) else { return };
        let warning = format!(
            "table {table} was not rebuilt, because the source did not finish reading it; fix the \
             cause that the server's log names, and run {command}"
        );
        CodedWarning::new(warning_code::COPY_INCOMPLETE, [table], warning.clone()).add_to(facts);
        match facts.iter_mut().find(|(name, _)| *name == "warnings") {
            Some((_, others)) => *others = format!("{warning}\n{others}"),
            None => facts.push(("warnings", warning)),
        }
    }

    fn store(&self) -> Option<&dyn RebuildStore> {
        self.context.as_ref()?.removal_evidence()?.rebuild_store()
    }

    fn request(&self, table: &str) -> Option<TableRebuild> {
        self.requests.lock().get(table).cloned()
    }

    fn tables_where(&self, is_wanted: impl Fn(&TableRebuild) -> bool) -> Vec<String> {
        let requests = self.requests.lock();
        requests.iter().filter(|(_, it)| is_wanted(it)).map(|(table, _)| table.clone()).collect()
    }

    /// Stores a request's progress, or removes the request. A newer one is left to the next run.
    async fn update(&self, table: &str, next: Option<TableRebuild>) -> Result<()> {
        let Some((store, current)) = self.store().zip(self.request(table)) else { return Ok(()) };
        let apply = |requests: &mut BTreeMap<String, TableRebuild>| {
            if requests.get(table).is_some_and(|it| it.requested_at_ms == current.requested_at_ms) {
                match &next {
                    Some(next) => requests.insert(table.to_owned(), next.clone()),
                    None => requests.remove(table),
                };
            }
        };

        store.edit_rebuilds(&|ledger| apply(&mut ledger.requests)).await?;
        apply(&mut self.requests.lock());
        Ok(())
    }
}
