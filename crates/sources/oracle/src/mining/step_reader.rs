//! Reads the rows of one step.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use highwater_connector::advice;
use highwater_connector::remedy::{Advice, DISCARDS, OffsetEdit, RESTART_CONNECTOR};

use crate::model::row::{ObjectId, Operation, RedoRow};
use crate::session::{Dictionary, OpenTransaction, RedoLog};
use crate::{Code, OracleError, RedoPoint, RedoThread, Scn, TableName, TransactionKey};

use super::advance::Advance;
use super::dictionary_build::{still_generic, still_unnamed};
use super::lagging::is_lagging;
use super::objects::{CapturedObjects, is_of_table};
use super::positional::PositionalDecoder;
use super::settings::MiningSettings;
use super::slots::Slots;
use super::stage::Stage;
use super::start_floor::StartFloor;
use super::statement_join::StatementJoin;
use super::step::{StagedStep, Step, StepEnd};

/// The inputs for reading a step.
pub(super) struct StepContext<'a> {
    pub(super) objects: &'a CapturedObjects,
    /// The only redo thread that may appear in the redo. `None` if all threads are allowed.
    pub(super) only_thread: Option<RedoThread>,
    /// First SCN that is not read.
    pub(super) until: Scn,
    pub(super) dictionary: Dictionary,
    /// Whether rows that the dictionary cannot decode or name are returned as they are.
    pub(super) keeps_undecoded: bool,
    pub(super) positional: &'a PositionalDecoder,
    /// The cursor before the step, which identifies rows that were already applied.
    pub(super) before: &'a Advance,
    pub(super) floor: Option<&'a StartFloor>,
    /// Transactions that are open in the buffer.
    pub(super) open: &'a mut dyn Iterator<Item = TransactionKey>,
    pub(super) settings: &'a MiningSettings,
}

/// Filters the rows of one LogMiner query (a mining step), joins the pieces of their SQL, and
/// collects them.
pub(super) struct StepReader<'a> {
    objects: &'a CapturedObjects,
    only_thread: Option<RedoThread>,
    until: Scn,
    dictionary: Dictionary,
    keeps_undecoded: bool,
    positional: &'a PositionalDecoder,
    before: &'a Advance,
    after: Advance,
    /// The redo threads in which reading has reached the starting SCN. This is tracked only for
    /// threads that have no redo address to resume from.
    begun: BTreeSet<RedoThread>,
    join: StatementJoin,
    /// Memory limit in bytes for rows that wait for the end of a statement.
    join_max_bytes: usize,
    slots: Slots,
    floor: Option<&'a StartFloor>,
    stage: Stage,
    /// Whether a row beyond the end of the step has been seen.
    is_past_end: bool,
    lagging: BTreeSet<TableName>,
    /// Objects of rows whose table is not known.
    unnamed: BTreeSet<ObjectId>,
    /// The IDs of objects without a known table that have redo rows after the end of this step's
    /// SCN range.
    ///
    /// The step stops at the first row after its range. If the step is repeated with a dictionary
    /// from the redo, the query must select these objects too, so that it stops at the same row.
    /// Otherwise a later row with a lower SCN would move the cursor past unread rows.
    beyond: BTreeSet<ObjectId>,
    /// The DDL row that ended the step. It has not been added to the step's rows yet.
    ddl: Option<RedoRow>,
    failure: Option<OracleError>,
}

/// The cursor that a mining step (one LogMiner query) reached, and whether the step ended early.
struct StepProgress {
    scn: Scn,
    ended_by: StepEnd,
    /// The result to report if the mining step ended early without advancing the cursor. `None` if
    /// the step did not end early.
    held_back: Option<Step>,
}

impl<'a> StepReader<'a> {
    pub(super) fn new(context: StepContext<'a>) -> Self {
        let StepContext { settings, .. } = context;
        Self {
            objects: context.objects,
            only_thread: context.only_thread,
            until: context.until,
            dictionary: context.dictionary,
            keeps_undecoded: context.keeps_undecoded,
            positional: context.positional,
            before: context.before,
            after: context.before.clone(),
            begun: BTreeSet::new(),
            join: StatementJoin::default(),
            join_max_bytes: settings.stage_max_bytes,
            slots: Slots::new(context.open),
            floor: context.floor,
            stage: Stage::new(settings.stage_max_bytes, settings.stage_directory.clone()),
            is_past_end: false,
            lagging: BTreeSet::new(),
            unnamed: BTreeSet::new(),
            beyond: BTreeSet::new(),
            ddl: None,
            failure: None,
        }
    }

    /// Processes the next row from LogMiner. Returns `Break` when the step is complete or has
    /// failed.
    pub(super) fn take(&mut self, row: RedoRow) -> ControlFlow<()> {
        match self.read(row) {
            Ok(flow) => flow,
            Err(error) => {
                self.failure = Some(error);
                ControlFlow::Break(())
            }
        }
    }

    fn read(&mut self, mut row: RedoRow) -> Result<ControlFlow<()>, OracleError> {
        // LogMiner may not know the thread of an empty transaction (Debezium DBZ-8681). Without its
        // thread, an address orders nothing.
        let is_control =
            matches!(row.operation, Operation::Start | Operation::Commit | Operation::Rollback);
        if is_control && row.at.thread == RedoThread(0) {
            (row.at.thread, row.at.address) = (self.only_thread.unwrap_or(row.at.thread), None);
        }
        if self.skip_if_before_start(&row.at) {
            return Ok(ControlFlow::Continue(()));
        }

        check(&row, self.only_thread)?;
        // The first row beyond the end ends the step for all threads. LogMiner merges threads by
        // SCN, so their earlier rows have already arrived. Only rows that reached their log late
        // follow, and the next step reads them in log order. A statement that has begun is read to
        // its last piece.
        self.is_past_end |= rule!("step.end", row.at.scn >= self.until => false);
        if self.is_past_end && self.objects.is_unnamed(&row) {
            self.beyond.insert(row.object);
        }

        // Past the end, only the pieces of an unfinished statement are taken. `join.pass` holds a
        // row back if it or an earlier row awaits more pieces of its SQL.
        let is_taken = !self.is_past_end || self.join.awaits(&row);
        if is_taken
            && (self.begun.contains(&row.at.thread) || !self.before.is_applied(&row.at))
            && let Some(row) = self.join.pass(row)
            && self.accept(row)?.is_break()
        {
            return Ok(ControlFlow::Break(()));
        }

        while let Some(row) = self.join.pop() {
            if self.accept(row)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }

        let is_read = self.is_past_end && self.join.unfinished().is_none();
        Ok(if is_read || self.is_full() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    }

    /// Returns true if a redo row precedes the starting SCN and must be skipped.
    ///
    /// After a first start or a manual offset edit, the cursor has no redo address for a thread.
    /// Reading then begins at the thread's first row at or after the cursor's SCN.
    ///
    /// Each skipped row advances the cursor's redo address. Otherwise an idle thread would get the
    /// address of its log's start, and the next step would deliver the skipped rows.
    fn skip_if_before_start(&mut self, at: &RedoPoint) -> bool {
        let cursor = self.before.cursor();
        if cursor.mark(at.thread).is_some() || self.begun.contains(&at.thread) {
            return false;
        }
        if at.scn >= cursor.scn {
            self.begun.insert(at.thread);
            return false;
        }
        if rule!("edit.passed", self.only_thread.is_none_or(|only| only == at.thread) => false) {
            self.after.pass(at);
        }
        true
    }

    /// Returns true if the rows waiting for an unfinished statement exceed the memory limit. The
    /// step then ends before that statement.
    fn is_full(&self) -> bool {
        self.join.bytes() > self.join_max_bytes
    }

    fn accept(&mut self, row: RedoRow) -> Result<ControlFlow<()>, OracleError> {
        if row.operation == Operation::Ddl
            && rule!("step.cut", self.objects.is_cut_by(&row) => false)
            && self.keeps(&row)
        {
            self.ddl = Some(row);
            return Ok(ControlFlow::Break(()));
        }
        self.put(row)?;
        Ok(ControlFlow::Continue(()))
    }

    /// Returns false for a redo row that is dropped because it was written before the connector's
    /// initial start SCN.
    fn keeps(&self, row: &RedoRow) -> bool {
        self.floor.is_none_or(|floor| floor.keeps(row))
    }

    /// Advances the thread's redo address past a row, and adds the row to the step's rows if it is
    /// wanted.
    pub(super) fn put(&mut self, mut row: RedoRow) -> Result<(), OracleError> {
        // Decode the row by its columns' positions if possible. Its status stays, because the row
        // does not have the dictionary's layout.
        if is_lagging(&row)
            && let Some(table) = self.objects.table_of(&row)
            && let Some(sql) = self.positional.decode(&table, &row)
        {
            row.sql_redo = Some(sql);
        }

        self.after.apply(&row.at);
        let Some(staged) = self.slots.resolve(row) else { return Ok(()) };
        if !self.keeps(staged.row()) {
            return Ok(());
        }
        if !self.is_named(staged.row())? {
            return Ok(());
        }
        if !self.keeps_undecoded
            && rule!("dictionary.old_layout", is_lagging(staged.row()) => false)
        {
            self.note_lagging(staged.row())?;
        }

        // A lagging step is not applied. Its remaining rows are read only to collect their tables.
        match self.is_lagging() {
            true => Ok(()),
            false => self.stage.push(staged),
        }
    }

    fn is_lagging(&self) -> bool {
        !self.lagging.is_empty() || !self.unnamed.is_empty()
    }

    /// Returns true if a row's table is known and wanted. If the table is unknown, records the
    /// row's object so that the step is reread with a dictionary from the redo. Fails if that
    /// dictionary does not know the table either.
    fn is_named(&mut self, row: &RedoRow) -> Result<bool, OracleError> {
        let is_unnamed = self.objects.is_unnamed(row);
        match self.dictionary {
            _ if self.objects.is_of_other_table(row) => Ok(false),
            // Only a complete scan of the later DDL shows whose rows these may be.
            _ if self.keeps_undecoded && self.objects.unscanned().is_none() => Ok(true),
            Dictionary::Online if is_unnamed => {
                self.unnamed.insert(row.object);
                Ok(false)
            }
            Dictionary::Online => Ok(true),
            Dictionary::Redo if is_unnamed => Err(still_unnamed(row)),
            Dictionary::Redo => Ok(!is_of_table(row.operation) || self.objects.is_captured(row)),
        }
    }

    fn note_lagging(&mut self, row: &RedoRow) -> Result<(), OracleError> {
        let Some(table) = self.objects.table_of(row) else { return Ok(()) };
        match self.dictionary {
            Dictionary::Redo => Err(still_generic(&table.to_string())),
            Dictionary::Online => {
                self.lagging.insert(TableName::clone(&table));
                Ok(())
            }
        }
    }

    /// Returns true if `open` is the transaction of the DDL statement that ended the mining step.
    ///
    /// The data dictionary does not show the statement's effect until that transaction ends, so the
    /// step must end before the statement. A standby lists no open transactions, so on a standby
    /// every DDL statement counts as complete.
    pub(super) fn is_ddl_of(&self, open: &OpenTransaction) -> bool {
        let ddl = self.ddl.as_ref();
        // Transaction keys are reused, so one that began after the DDL is a different transaction.
        ddl.is_some_and(|ddl| rule!("step.open_ddl", ddl.transaction == open.key && open.start <= ddl.at.scn => false))
    }

    /// Returns true if a DDL ended the step.
    pub(super) const fn is_cut(&self) -> bool {
        self.ddl.is_some()
    }

    /// Returns the step's result. `logs` are the logs that were read.
    pub(super) fn finish(
        mut self,
        logs: &[RedoLog],
        is_ddl_open: bool,
    ) -> Result<Step, OracleError> {
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        if self.is_lagging() {
            let objects = rule!("step.beyond", self.unnamed.union(&self.beyond).copied().collect() => self.unnamed);
            return Ok(Step::Lagging { tables: self.lagging, objects });
        }

        let reached = self.reach(is_ddl_open)?;
        self.after.complete(reached.scn, logs);
        match reached.held_back {
            Some(held_back) if self.after == *self.before => Ok(held_back),
            held_back => Ok(Step::Rows(Box::new(StagedStep {
                is_whole: held_back.is_none() && reached.ended_by == StepEnd::End,
                rows: self.stage.finish()?,
                ended_by: reached.ended_by,
                without_transaction: self.slots.dropped(),
                after: self.after,
            }))),
        }
    }

    /// Determines the cursor that the mining step reached.
    ///
    /// If an SQL statement is still incomplete, the cursor stops before it. The next step reads
    /// that statement and all rows that LogMiner returned after it.
    fn reach(&mut self, is_ddl_open: bool) -> Result<StepProgress, OracleError> {
        let ending_at = |scn, held_back| StepProgress { scn, ended_by: StepEnd::End, held_back };
        // A DDL whose transaction is still open is left for a later step.
        match (self.ddl.take(), rule!("statement.unfinished", self.join.unfinished() => None)) {
            (Some(ddl), _) if is_ddl_open => Ok(ending_at(ddl.at.scn, Some(Step::Idle))),
            (Some(ddl), _) => {
                let scn = ddl.at.scn;
                self.put(ddl.clone())?;
                Ok(StepProgress { scn, ended_by: StepEnd::Cut(Box::new(ddl)), held_back: None })
            }
            (None, Some(at)) => Ok(ending_at(at.scn, Some(unfinished(at)))),
            (None, None) => Ok(ending_at(self.until, None)),
        }
    }
}

fn unfinished(at: &RedoPoint) -> Step {
    Step::Retry(format!(
        "the statement at SCN {} of thread {} is incomplete in the redo that was read",
        at.scn, at.thread
    ))
}

/// Checks a row for fatal conditions: missing redo, a data row without an address, or an unexpected
/// thread.
pub(super) fn check(row: &RedoRow, only_thread: Option<RedoThread>) -> Result<(), OracleError> {
    let at = &row.at;
    if rule!("redo.missing", row.operation == Operation::MissingScn => false) {
        let info = row.info.as_deref().unwrap_or("no reason given");
        return Err(damaged(
            format!("redo of thread {} is missing at SCN {}: {info}", at.thread, at.scn),
            advice!(
                "restore the logs around that SCN and {RESTART_CONNECTOR}; or skip the missing \
                 redo, and then request a snapshot of all tables, {DISCARDS}: {}",
                OffsetEdit::resume_at_scn(at.scn.next()).allow_skip().because("missing redo")
            ),
        ));
    }

    if rule!("zero_address.data", at.address.is_none() && row.operation.is_content() => false) {
        return Err(damaged(
            format!("a row at SCN {} of thread {} has no redo byte address", at.scn, at.thread),
            "report this error with the Oracle version; without an address, the connector cannot tell whether \
             a row was already read",
        ));
    }

    match only_thread {
        Some(only) if rule!("threads.one", only != at.thread => false) => Err(OracleError::new(
            Code::Topology,
            format!(
                "found redo of thread {} at SCN {}, but only thread {only} is captured",
                at.thread, at.scn
            ),
            format!(
                "set cdc.rac.enabled=true, or start over with a single redo thread and a new snapshot, {DISCARDS}"
            ),
        )),
        _ => Ok(()),
    }
}

fn damaged(what: String, remedy: impl Into<Advice>) -> OracleError {
    OracleError::new(Code::Corruption, what, remedy)
}
