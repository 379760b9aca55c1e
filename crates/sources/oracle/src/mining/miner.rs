//! Reads redo step by step.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, RangeInclusive};
use std::time::Instant;

use highwater_connector::advice;
use highwater_connector::remedy::RESTART_TASK;

use crate::model::row::{ObjectId, Operation, RedoRow};
use crate::schema::{LayoutVersion, Layouts};
use crate::session::{
    Dictionary, ErrorClass, Identity, MiningStart, RedoLog, RowQuery, Session, SessionError,
    TableObject,
};
use crate::{
    Code, Cursor, Marks, OracleError, RedoThread, Scn, TableLayout, TableName, TransactionKey,
};

use super::advance::Advance;
use super::dictionary_build::{logs_with_dictionary, unavailable_in_range_mode};
use super::failure::{MiningError, unreadable};
use super::later_renames::LaterRenames;
use super::logs::plan::Plan;
use super::logs::safe_end::safe_end;
use super::logs::survey::{list, survey};
use super::logs::topology::Topology;
use super::logs::window::Window;
use super::objects::{CapturedObjects, TableChanges, named_table};
use super::positional::PositionalDecoder;
use super::settings::MiningSettings;
use super::start_floor::StartFloor;
use super::statement_join::StatementJoin;
use super::step::{StagedStep, Step, StepEnd};
use super::step_reader::{StepContext, StepReader};
use super::table_filter::TableFilter;

/// Maximum number of consecutive retries of a step before the task stops.
const MAX_RETRIES: u32 = 20;

/// The question that a search of the later redo for DDL answers.
#[derive(Clone, Copy)]
enum ScanFor {
    DroppedObjects,
    Positions,
    Renames,
}

/// The starting point of mining.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MiningFrom {
    /// The cursor up to which redo has already been read.
    pub cursor: Cursor,
    /// Selects which rows below the connector's initial start SCN are kept. Those rows are mined
    /// only to complete the transactions that were open at that SCN.
    pub floor: Option<StartFloor>,
    /// The database that the position belongs to; `None` at a first start.
    pub identity: Option<Identity>,
}

/// An iterator over the keys of the buffered open transactions. Some redo rows have an incomplete
/// transaction ID, and are matched to one of these transactions by undo slot.
pub(crate) type OpenKeys<'a> = &'a mut dyn Iterator<Item = TransactionKey>;

/// Reads redo in steps, each of which is one LogMiner query over an SCN range. A step is read
/// completely and then applied by the caller, and only then does the cursor move. After a failed
/// read, the same rows are therefore read again.
#[derive(Debug)]
pub(crate) struct Miner {
    settings: MiningSettings,
    topology: Topology,
    objects: CapturedObjects,
    changes: TableChanges,
    at: Advance,
    floor: Option<StartFloor>,
    window: Window,
    retries: u32,
    /// Time at which the session was opened.
    opened: Instant,
    /// Whether the session ran out of server memory and must be reopened; see
    /// [`ErrorClass::OutOfMemory`].
    is_exhausted: bool,
    /// The DDL row at which the previous LogMiner query stopped. If set, the object IDs of the
    /// captured tables must be looked up again.
    refresh: Option<RedoRow>,
    /// Whether the objects must be looked up again although no statement was mined.
    is_lookup_requested: bool,
    /// An SCN after the last lookup of the objects.
    last_lookup: Scn,
    /// The logs and SCN range that must be mined again with a data dictionary stored in the redo,
    /// because the current dictionary could not decode them.
    lagging: Option<Plan>,
    /// The IDs of objects for which LogMiner gave no table name. Their redo must be mined again
    /// with a data dictionary stored in the redo.
    unnamed: BTreeSet<ObjectId>,
    /// Whether the miner is scanning later redo for DDL statements. The scan determines whether the
    /// dropped objects in `unnamed` belonged to a captured table.
    is_scanning: bool,
    /// Whether the current step returns the rows that cannot be decoded.
    keeps_undecoded: bool,
    /// The tables whose rows the last step could not decode.
    undecoded: BTreeSet<TableName>,
    positional: PositionalDecoder,
    renames: LaterRenames,
    /// Exclusive upper bound on the SCNs that mining may read.
    limit: Scn,
    /// The SCN up to which redo was available when the last LogMiner query was planned.
    redo_end: Scn,
}

impl Miner {
    /// Checks the database and looks up the captured objects.
    ///
    /// # Errors
    /// Fails with CDC-5001 if the database cannot be captured; see [`MiningError`].
    pub(crate) fn new(
        session: &mut dyn Session,
        settings: MiningSettings,
        filter: TableFilter,
        from: MiningFrom,
    ) -> Result<Self, MiningError> {
        let topology =
            Topology::probe(session, &settings, from.identity).map_err(MiningError::settle)?;
        topology.check_marks(&from.cursor.marks)?;
        let window = Window::new(settings.max_logs_per_step, settings.target_latency);
        let mut miner = Self {
            settings,
            topology,
            objects: CapturedObjects::new(filter),
            changes: TableChanges::default(),
            at: Advance::resume(from.cursor),
            floor: from.floor,
            window,
            retries: 0,
            opened: Instant::now(),
            is_exhausted: false,
            refresh: None,
            is_lookup_requested: false,
            last_lookup: Scn(0),
            lagging: None,
            unnamed: BTreeSet::new(),
            is_scanning: false,
            keeps_undecoded: false,
            undecoded: BTreeSet::new(),
            positional: PositionalDecoder::default(),
            renames: LaterRenames::default(),
            limit: Scn::MAX,
            redo_end: Scn::MAX,
        };
        miner.look_up_objects(session, None).map_err(|error| MiningError::from(error).settle())?;
        Ok(miner)
    }

    /// Returns the cursor up to which redo has been read and applied.
    pub(crate) const fn cursor(&self) -> &Cursor {
        self.at.cursor()
    }

    /// Returns true if the last step reached the end of the redo that was readable when it began.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.cursor().scn >= self.redo_end
    }

    /// Returns the properties of the mined database.
    pub(crate) const fn topology(&self) -> &Topology {
        &self.topology
    }

    /// Returns the captured objects and their tables. They do not change while a step is applied.
    pub(crate) const fn objects(&self) -> &CapturedObjects {
        &self.objects
    }

    pub(crate) const fn objects_mut(&mut self) -> &mut CapturedObjects {
        &mut self.objects
    }

    /// Returns the tables added and removed since the previous call.
    pub(crate) fn take_table_changes(&mut self) -> TableChanges {
        std::mem::take(&mut self.changes)
    }

    /// Records that the data dictionary shows a captured table as altered, so that a DDL statement
    /// on the table is expected in the redo between the cursor and `scn`.
    pub(crate) fn expect_ddl(&mut self, table: &TableName, scn: Scn) {
        let from = self.cursor().scn;
        if scn > from {
            self.objects.expect_ddl(table, from, scn);
        }
    }

    /// Makes the next step look up the captured objects again.
    pub(crate) const fn request_lookup(&mut self) {
        self.is_lookup_requested = true;
    }

    pub(crate) const fn is_lookup_requested(&self) -> bool {
        self.is_lookup_requested
    }

    /// Returns an SCN after the last lookup of the captured objects.
    pub(crate) const fn last_lookup(&self) -> Scn {
        self.last_lookup
    }

    /// Prevents steps from reading at or beyond `until`. [`Scn::MAX`] removes the limit.
    pub(crate) const fn limit(&mut self, until: Scn) {
        self.limit = until;
    }

    /// Reads the next range of redo (a mining step), without moving the cursor.
    ///
    /// # Errors
    /// Returns [`MiningError::Stop`], or a session error if the connection is lost. In that case,
    /// call [`Miner::reconnect`] and repeat the step.
    pub(crate) fn step(
        &mut self,
        session: &mut dyn Session,
        open: OpenKeys<'_>,
    ) -> Result<Step, MiningError> {
        self.lagging = None;
        self.unnamed.clear();
        self.undecoded.clear();
        let step = self.try_step(session, open);
        self.settle(step)
    }

    /// Reads the next step like [`Miner::step`], but includes the rows that the online catalog
    /// cannot decode or name. The caller must account for them.
    pub(crate) fn step_undecoded(
        &mut self,
        session: &mut dyn Session,
        open: OpenKeys<'_>,
    ) -> Result<Step, MiningError> {
        self.keeps_undecoded = true;
        let step = self.step(session, open);
        self.keeps_undecoded = false;
        step
    }

    /// Prepares to decode the last step's rows by the positions of their columns. Returns true if the
    /// step is worth repeating.
    pub(crate) fn look_up_positions(
        &mut self,
        session: &mut dyn Session,
        layouts: &Layouts,
    ) -> Result<bool, SessionError> {
        let mut has_found = false;
        for version in self.undecoded.iter().filter_map(|it| layouts.current_unless_doubtful(it)) {
            has_found |= self.positional.look_up(session, version)?;
        }
        Ok(has_found)
    }

    /// Returns true if the last step could not decode a table that has only just been found.
    pub(crate) fn has_undecoded_new_table(&self) -> bool {
        self.changes.added.iter().any(|table| self.undecoded.contains(table))
    }

    /// Tells the next step under which versions the rows that it decodes by position are delivered.
    /// `has_rules` is true if any column is excluded or masked.
    pub(crate) fn use_versions(&mut self, layouts: &Layouts, has_rules: bool) {
        self.positional.prepare(layouts, has_rules);
    }

    /// Begins a search for the DDL on a table after `scn`. Returns false if the table is gone.
    pub(crate) fn look_up_after(
        &mut self,
        session: &mut dyn Session,
        version: &LayoutVersion,
        scn: Scn,
    ) -> Result<bool, SessionError> {
        self.positional.look_up_after(session, version, scn)
    }

    /// Returns true until the search for DDL has reached the last lookup.
    pub(crate) fn has_unsearched_redo(&self) -> bool {
        self.positional.unscanned().is_some()
    }

    /// Continues the search for DDL. Returns false, and gives it up, if the redo cannot be read now.
    pub(crate) fn search_next_redo(&mut self, session: &mut dyn Session) -> bool {
        let Some(from) = self.positional.unscanned() else { return true };
        let step = self.scan_ahead(session, from, ScanFor::Positions);
        let has_advanced = matches!(step, Ok(Step::Scanned));
        if !has_advanced {
            self.positional.abandon_scan();
        }
        has_advanced
    }

    /// Continues the search for renames of tables. Returns [`Step::Idle`] once it has reached `until`.
    pub(crate) fn search_renames(
        &mut self,
        session: &mut dyn Session,
        until: Scn,
    ) -> Result<Step, MiningError> {
        if self.renames.scanned >= until {
            return Ok(Step::Idle);
        }
        self.scan_ahead(session, self.renames.scanned, ScanFor::Renames)
    }

    /// Returns true if the search has found a statement that gives a table this name.
    pub(crate) fn has_later_rename(&self, name: &TableName, during: &RangeInclusive<Scn>) -> bool {
        self.renames.gives_name(name, during)
    }

    /// Returns a table's layout with the names that it had right after a statement at `scn`, if the
    /// search proves them. `object` is the statement's table, if its row has that.
    pub(crate) fn layout_after(
        &self,
        table: &TableName,
        scn: Scn,
        object: Option<ObjectId>,
    ) -> Option<TableLayout> {
        self.positional.layout_after(table, scn, object)
    }

    fn try_step(
        &mut self,
        session: &mut dyn Session,
        open: OpenKeys<'_>,
    ) -> Result<Step, MiningError> {
        self.renew_session(session)?;
        if let Some(ddl) = self.refresh.take() {
            let looked_up = self.look_up_objects(session, Some(&ddl));
            if looked_up.is_err() {
                self.refresh = Some(ddl);
            }
            looked_up?;
        }
        if self.is_lookup_requested {
            let listed = session.table_objects()?;
            self.refresh_objects(listed, session.current_scn()?, None);
        }
        if let Some(from) = self.objects.unscanned().filter(|_| self.is_scanning) {
            return self.scan_ahead(session, from, ScanFor::DroppedObjects);
        }
        if let Some(from) = self.positional.unscanned() {
            return self.scan_ahead(session, from, ScanFor::Positions);
        }

        let Some(plan) = self.plan(session)? else { return Ok(Step::Idle) };
        let start = plan.mining_start(self.topology.is_range_mode);
        self.read(session, plan, &start, open)
    }

    /// Scans the next few logs ahead of the cursor for DDL statements.
    fn scan_ahead(
        &mut self,
        session: &mut dyn Session,
        from: Scn,
        purpose: ScanFor,
    ) -> Result<Step, MiningError> {
        let began = Instant::now();
        let from = from.max(self.cursor().scn);
        let cursor = Cursor { scn: from, marks: Marks::None };
        let survey = survey(session, &self.settings, &self.topology, &cursor)?;
        let inventory = &survey.inventory;
        let is_standby = self.topology.is_standby();
        let readable_end = safe_end(inventory, self.settings.capture, is_standby, survey.current);
        if readable_end <= from {
            return Ok(Step::Idle);
        }

        let plan =
            Plan::new(inventory, &cursor, self.window.end(from, readable_end, inventory.logs()));
        // Without objects and tables, the query returns only DDL, transaction boundaries and gaps.
        let query = RowQuery {
            marks: Vec::new(),
            objects: Vec::new(),
            tables: Vec::new(),
            unnamed_until: Scn(0),
            ..self.query(&plan)
        };
        let start = plan.mining_start(self.topology.is_range_mode);
        session.start_mining(&start).map_err(|error| unreadable(error, &start.logs))?;
        let mut join = StatementJoin::default();
        let mut gap = Ok(());
        let rows = session.rows(&query, &mut |row| {
            // Missing redo may hold the DDL of a captured table.
            if row.operation == Operation::MissingScn {
                gap = super::step_reader::check(&row, None);
                return ControlFlow::Break(());
            }
            if row.operation == Operation::Ddl {
                join.push(row);
                std::iter::from_fn(|| join.pop()).for_each(|ddl| match purpose {
                    ScanFor::DroppedObjects => self.objects.scan(&ddl),
                    ScanFor::Positions => self.positional.scan(&ddl),
                    ScanFor::Renames => self.renames.scan(&ddl),
                });
            }
            ControlFlow::Continue(())
        });
        rows.map_err(|error| unreadable(error, &start.logs))?;
        gap?;
        if let Some(at) = join.unfinished().filter(|at| at.scn < plan.until) {
            return Ok(Step::Retry(format!("the DDL statement at SCN {} is incomplete", at.scn)));
        }

        self.window.completed(began.elapsed());
        match purpose {
            ScanFor::DroppedObjects => {
                self.objects.scanned(plan.until);
                self.is_scanning = self.objects.unscanned().is_some();
            }
            ScanFor::Positions => self.positional.scanned(plan.until),
            ScanFor::Renames => self.renames.scanned = plan.until,
        }
        self.retries = 0;
        Ok(Step::Scanned)
    }

    /// Reopens an old or exhausted session. A LogMiner session's server memory keeps growing and is
    /// released only when the session ends.
    fn renew_session(&mut self, session: &mut dyn Session) -> Result<(), MiningError> {
        if self.is_exhausted || self.opened.elapsed() >= self.settings.session_max_age {
            session.end_mining();
            self.try_reconnect(session)?;
        }
        Ok(())
    }

    fn look_up_objects(
        &mut self,
        session: &mut dyn Session,
        ddl: Option<&RedoRow>,
    ) -> Result<(), SessionError> {
        self.take_objects((session.table_objects()?, session.current_scn()?), ddl);
        match session.data_objects() {
            Ok(listed) => self.objects.add_segments(listed),
            Err(error) if error.class == ErrorClass::Transient => return Err(error),
            // The only effect is that the end of a statement on large objects is detected later.
            Err(error) => tracing::warn!("cannot list the data object numbers: {error}"),
        }
        Ok(())
    }

    /// Updates the captured objects from a listing of the data dictionary. `listed_before` is an SCN from
    /// after the listing was read. `ddl` is the DDL row that prompted the listing, if any.
    pub(crate) fn take_objects(
        &mut self,
        (listed, listed_before): (Vec<TableObject>, Scn),
        ddl: Option<&RedoRow>,
    ) {
        self.refresh_objects(listed, listed_before, ddl.and_then(named_table).as_ref());
        if ddl.is_none_or(|ddl| self.objects.may_gain_by(ddl)) {
            self.objects.may_have_missed(listed_before);
        }
    }

    fn refresh_objects(&mut self, listed: Vec<TableObject>, scn: Scn, cause: Option<&TableName>) {
        let changes = self.objects.refresh(listed, cause);
        self.changes.added.extend(changes.added);
        self.changes.removed.extend(changes.removed);
        self.is_lookup_requested = false;
        self.last_lookup = scn;
    }

    fn plan(&mut self, session: &mut dyn Session) -> Result<Option<Plan>, MiningError> {
        let cursor = self.at.cursor();
        let survey = survey(session, &self.settings, &self.topology, cursor)?;
        let inventory = &survey.inventory;
        let is_standby = self.topology.is_standby();
        self.redo_end = safe_end(inventory, self.settings.capture, is_standby, survey.current);
        let readable_end = self.redo_end.min(self.limit).min(self.positional.limit(cursor.scn));
        if readable_end <= cursor.scn {
            return Ok(None);
        }
        let until = self.window.end(cursor.scn, readable_end, inventory.logs());
        Ok(Some(Plan::new(inventory, cursor, until)))
    }

    fn read(
        &mut self,
        session: &mut dyn Session,
        plan: Plan,
        start: &MiningStart,
        open: OpenKeys<'_>,
    ) -> Result<Step, MiningError> {
        let began = Instant::now();
        let mut reader = StepReader::new(StepContext {
            objects: &self.objects,
            only_thread: self.only_thread(),
            until: plan.until,
            dictionary: start.dictionary,
            keeps_undecoded: self.keeps_undecoded,
            positional: &self.positional,
            before: &self.at,
            floor: self.floor.as_ref(),
            open,
            settings: &self.settings,
        });
        session.start_mining(start).map_err(|error| unreadable(error, &start.logs))?;
        let rows = session.rows(&self.query(&plan), &mut |row| reader.take(row));
        rule!("step.whole", rows.map_err(|error| unreadable(error, &start.logs)) => Ok(()))?;

        let is_ddl_open = reader.is_cut()
            && session.open_transactions()?.iter().any(|open| reader.is_ddl_of(open));
        let step = reader.finish(&self.captured_thread_logs(&plan), is_ddl_open)?;
        if matches!(&step, Step::Rows(step) if step.is_whole) {
            self.window.completed(began.elapsed());
        }
        self.note_lagging(plan, &step)?;
        Ok(step)
    }

    /// Builds the row filter for one LogMiner query.
    ///
    /// Rows that have no redo address are selected by SCN. If such a row is written to the log
    /// late, it is found in the logs that the query reads anyway.
    fn query(&self, plan: &Plan) -> RowQuery {
        let others = self.unnamed.iter().copied().chain(self.objects.segment_ids());
        RowQuery {
            marks: self.at.row_marks(),
            from: plan.start,
            until: plan.mined_until,
            objects: self.objects.ids().into_iter().chain(others).collect(),
            tables: rule!("objects.named", self.objects.tables() => BTreeSet::new())
                .iter()
                .map(|it| TableName::clone(it))
                .collect(),
            unnamed_until: self.objects.unnamed_until(),
            excluded_users: rule!("users.excluded", self.settings.excluded_users.clone() => Vec::new()),
        }
    }

    /// Returns the only redo thread that may appear in the redo, or `None` if all threads are
    /// allowed.
    fn only_thread(&self) -> Option<RedoThread> {
        match self.settings.is_rac_enabled {
            true => None,
            false => self.topology.enabled.first().copied(),
        }
    }

    /// Returns the logs in `plan` that belong to captured redo threads. Other logs are omitted, so
    /// that the cursor records no progress for their threads.
    fn captured_thread_logs(&self, plan: &Plan) -> Vec<RedoLog> {
        let only = self.only_thread();
        let is_own = |log: &&RedoLog| only.is_none_or(|only| only == log.thread);
        plan.logs.iter().filter(is_own).cloned().collect()
    }

    fn note_lagging(&mut self, plan: Plan, step: &Step) -> Result<(), OracleError> {
        let Step::Lagging { objects, tables } = step else { return Ok(()) };
        self.undecoded.clone_from(tables);
        self.unnamed.clone_from(objects);
        if self.topology.is_range_mode {
            return Err(unavailable_in_range_mode());
        }
        self.lagging = Some(plan);
        Ok(())
    }

    /// Rereads a mining step whose rows the current dictionary could not decode or name. Uses the
    /// newest dictionary in the redo that precedes the step.
    ///
    /// # Errors
    /// Fails with CDC-6001 if there is no such dictionary or it cannot decode the rows either.
    /// Otherwise fails like [`Miner::step`].
    pub(crate) fn replay(
        &mut self,
        session: &mut dyn Session,
        open: OpenKeys<'_>,
    ) -> Result<Step, MiningError> {
        let step = match self.lagging.clone() {
            Some(plan) => self.try_replay(session, plan, open),
            None => self.try_step(session, open),
        };
        self.settle(step)
    }

    fn try_replay(
        &mut self,
        session: &mut dyn Session,
        plan: Plan,
        open: OpenKeys<'_>,
    ) -> Result<Step, MiningError> {
        let threads = session.threads()?;
        let listed = list(session, &self.topology, Scn(0), Scn::MAX)?;
        let logs = logs_with_dictionary(&listed, &plan, &threads, self.settings.capture)?;
        // `true` omits the plan's own logs, which `logs` replaces.
        let start = MiningStart { logs, dictionary: Dictionary::Redo, ..plan.mining_start(true) };
        self.read(session, plan, &start, open)
    }

    /// Moves the cursor past a step that has been applied.
    pub(crate) fn applied(&mut self, step: StagedStep) {
        self.at = step.after;
        self.positional.advance(self.at.cursor().scn);
        self.renames.advance(self.at.cursor().scn);
        self.lagging = None;
        self.unnamed.clear();
        if let StepEnd::Cut(ddl) = step.ended_by {
            self.refresh = Some(*ddl);
        }
    }

    /// Reopens the session, and checks that the database is the same and can still be captured.
    /// Rows that were read but not applied are read again.
    ///
    /// # Errors
    /// Fails with CDC-5001 for a different database or incarnation; see [`MiningError`].
    pub(crate) fn reconnect(&mut self, session: &mut dyn Session) -> Result<(), MiningError> {
        self.try_reconnect(session).map_err(|error| match error {
            MiningError::Session(SessionError { class: ErrorClass::StepRetry, .. }) => error,
            other => other.settle(),
        })
    }

    fn try_reconnect(&mut self, session: &mut dyn Session) -> Result<(), MiningError> {
        session.reconnect()?;
        let identity = Some(self.topology.database.identity);
        let expected = rule!("identity.reconnect", identity => None);
        self.topology = Topology::probe(session, &self.settings, expected)?;
        self.topology.check_marks(&self.cursor().marks)?;
        self.opened = Instant::now();
        self.is_exhausted = false;
        Ok(())
    }

    /// Handles the result of reading a mining step, turning a failure into a retry, a timeout, a
    /// DDL scan or a fatal error.
    fn settle(&mut self, step: Result<Step, MiningError>) -> Result<Step, MiningError> {
        match step {
            Ok(Step::Retry(reason)) => self.retry(reason),
            Ok(step) => {
                if matches!(step, Step::Rows(_)) {
                    self.retries = 0;
                }
                Ok(step)
            }
            Err(MiningError::Session(error)) => self.handle_session_error(error),
            Err(MiningError::Stop(error))
                // The later DDL may still show that the unnamed objects were never captured.
                if error.code == Code::DictionaryUnavailable
                    && !self.unnamed.is_empty()
                    && self.objects.unscanned().is_some() =>
            {
                self.is_scanning = true;
                Ok(Step::Scanned)
            }
            Err(stop) => Err(stop),
        }
    }

    fn handle_session_error(&mut self, error: SessionError) -> Result<Step, MiningError> {
        match error.class {
            ErrorClass::StepRetry => self.retry(error.message),
            ErrorClass::Timeout => self.time_out(&error),
            ErrorClass::OutOfMemory => {
                self.is_exhausted = true;
                self.time_out(&error)
            }
            _ => Err(MiningError::Session(error).settle()),
        }
    }

    fn time_out(&mut self, error: &SessionError) -> Result<Step, MiningError> {
        self.window.timed_out(&error.message)?;
        Ok(Step::TimedOut)
    }

    fn retry(&mut self, reason: String) -> Result<Step, MiningError> {
        self.retries += 1;
        if self.retries <= MAX_RETRIES {
            return Ok(Step::Retry(reason));
        }
        let scn = self.cursor().scn;
        Err(OracleError::new(
            Code::MiningStepRetry,
            format!("the mining step at SCN {scn} failed {} times in a row: {reason}", self.retries),
            advice!("check whether the archiver is stuck and whether online logs are overwritten before they are \
             archived; then {RESTART_TASK}"),
        )
        .into())
    }
}
