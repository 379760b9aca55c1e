//! Applies a selection to the records of a task's trail.
//!
//! A selection has *lists* of tables and columns, and shaping *rules*: conditions and masks. Under
//! `new: hold`, it also leaves out a new table until somebody has *reviewed* it. A destination either
//! keeps a *copy* of each table, or receives *events*.
//!
//! A [`TableDecision`] is the selection's verdict on one version of a table. Its `shape` has three states:
//!
//! - `None`: the table is not selected, or has no rule. Only the lists can remove its columns.
//! - `Some(Ok(_))`, from `bound_shape`: the rules, bound to this version's columns.
//! - `Some(Err(_))`, tested by `is_unbound`: the rules do not suit this version, so the table stops.
//!
//! Each record takes two steps:
//!
//! 1. [`Narrower::narrow_from_cache`], or else [`Narrower::narrow`], decides whether the sink
//!    receives the record, and removes its hidden values.
//! 2. [`Narrower::queued`] updates the table's *omission*, which records what the copy lacks. A
//!    copy is *misshaped* if it has rows from other rules, or has lost a change.
//!
//! Each transition of an [`Omission`] returns the new one, or `None` if the old one still holds. A
//! snapshot's end mark clears what the copy lacked, unless something was lost while that snapshot ran.
//!
//! A record that needs a review, or for which a rule fails, makes its table [wait](crate::waits). It is
//! *lost* only if a requested read follows it. The table's omission then has `is_stopped`, which leaves
//! out its rows until that read begins. A destination of events has no omissions, and receives a gap
//! record in place of a lost change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_cdc::ReadReason;
use highwater_cdc::apply::{EnvelopePatterns, is_source_envelope};
use highwater_cdc::decode::{ChangeEvent, JournalField, Operation, stated_format};
use highwater_cdc::rules::events::outbox::message::TrailMessage;
use highwater_cdc::rules::shape::{self, ShapeError};
use highwater_cdc::schema::{SchemaAction, SchemaChange};
use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::remedy::DISCARDS;
use highwater_connector::{
    ConnectorError, ErrorKind, Fact, Generation, Hw, LogRecord, SinkContext, SinkRecord,
    TopicPartition, schema_topic,
};
use parking_lot::Mutex;

use super::awaited::AwaitedTables;
use super::direct::DirectSelection;
use super::events::EventSelection;
use super::selector::TableDecision;
use super::stops::ShapeStops;
use super::{
    EXCLUDED_COLUMNS, EXCLUDED_TABLES, INCLUDED_TABLES, Omission, Omissions, Selector, record,
};
use crate::facts::append_fact;
use crate::{Reporter, Result};

/// The most warnings that the status shows of each group: tables, unmatched rules and outdated names.
const MAX_GROUP_WARNINGS: usize = 10;

/// The selection's decision to write a record, or the reason why it does not.
enum Admission {
    Written,
    /// The lists leave out its table or its journal field.
    Unselected,
    /// The row fails the condition, so the copy is complete without it.
    Filtered,
    /// The rules do not suit the table's definition, or an earlier record has failed.
    Stopped,
    /// The record lacks a value that the rules need.
    Failed(Box<ShapeError>),
    /// The record stays in the trail until its table is reviewed, or its rules are corrected.
    Waits(Box<ShapeError>),
}

/// The effect of the selection on one record.
pub(crate) struct Narrowed {
    admission: Admission,
    /// The record without its hidden columns, if it differs.
    pub(crate) record: Option<SinkRecord>,
    /// The record's table and kind, if it has a described table.
    subject: Option<(Arc<TableDecision>, Operation)>,
    /// The field of a journal entry that is left out, although its own table is selected.
    withheld: Option<JournalField>,
}

impl Narrowed {
    const fn whole(is_selected: bool) -> Self {
        let admission = if is_selected { Admission::Written } else { Admission::Unselected };
        Self { admission, record: None, subject: None, withheld: None }
    }

    pub(crate) const fn is_written(&self) -> bool {
        matches!(self.admission, Admission::Written)
    }

    pub(crate) fn reason_to_wait(&self) -> Option<&ShapeError> {
        match &self.admission {
            Admission::Waits(error) => Some(error),
            _ => None,
        }
    }

    /// Returns the part of a direct copy that the sink receives, for the record that announces it.
    pub(crate) fn direct_selection(&self) -> DirectSelection {
        let decision = self.subject.as_ref().map(|(decision, _)| decision);
        DirectSelection::of(self.is_written(), decision)
    }

    pub(crate) fn is_omitted_truncate(&self) -> bool {
        !self.is_written() && matches!(self.subject, Some((_, Operation::Truncate)))
    }
}

/// The decision about the records of one table version and operation, apart from their rows.
#[derive(Clone)]
struct CachedDecision {
    decision: Arc<TableDecision>,
    operation: Operation,
    is_selected: bool,
}

/// The selection of one run of a task.
pub(crate) struct Narrower {
    selector: Arc<Mutex<Selector>>,
    /// The worker's own context, whose descriptions are whole.
    context: Arc<dyn SinkContext>,
    reporter: Reporter,
    schema_topic: String,
    /// False if the sink selects everything, and only has omissions left from an earlier selection.
    has_selection: bool,
    /// Whether a column list or a shaping rule exists.
    hides_values: bool,
    generation: Option<Generation>,
    /// The omissions after all queued records.
    omissions: Omissions,
    /// The ids of the tables that have a copy.
    copies: BTreeSet<String>,
    /// The ids of the copies that had other rules when this run began.
    outdated: BTreeSet<String>,
    /// The value of the selector's change counter from which `refusals` and `warnings` were derived.
    selector_steps: Option<u64>,
    /// The error text for each partitioned table that is only partly excluded, by the table's id.
    refusals: BTreeMap<String, String>,
    warnings: Vec<String>,
    /// The tables whose rules cannot be applied, with the errors that the status shows.
    stops: ShapeStops,
    /// The tables that the source has yet to describe. Until then, an unmatched rule may be right.
    awaited: AwaitedTables,
    /// `None` for a copy.
    events: Option<EventSelection>,
    /// Cached decisions. They are discarded when the generation or the selector changes.
    cached: EnvelopePatterns<CachedDecision>,
}

fn has_default_format(record: &SinkRecord) -> bool {
    let LogRecord { value, headers, .. } = &record.original;
    record.is_raw()
        && value.as_deref().is_some_and(|it| is_source_envelope(stated_format(headers), it))
}

/// Returns true for a record in the default format that has no header but `hw`.
fn is_cacheable(record: &SinkRecord) -> bool {
    record.original.headers.len() == 1 && has_default_format(record)
}

fn held_field_warning(field: &str) -> CodedWarning {
    let text = format!(
        "`new: hold` leaves out the journal entries of {field}, which is no column of a captured table; \
         capture the table that has this field, or set `new: send`"
    );
    CodedWarning::new("NOT_CAPTURED", [field], text)
}

fn config_error(what: String, remedy: String) -> ConnectorError {
    ConnectorError::stop("CONFIG_INVALID", ErrorKind::Configuration, what, remedy)
}

fn needs_trail_error(reason: &str) -> ConnectorError {
    config_error(
        format!(
            "shape, {INCLUDED_TABLES}, {EXCLUDED_TABLES} and {EXCLUDED_COLUMNS} need one trail in the default format, but {reason}"
        ),
        "remove these settings from the sink, and set them in the source connector".to_owned(),
    )
}

fn foreign_record_error(LogRecord { offset, from, .. }: &LogRecord) -> ConnectorError {
    needs_trail_error(&format!("the record at offset {offset} of {from} is of another kind"))
}

impl Narrower {
    /// Reads the trail's descriptions. Returns `None` if there is nothing to narrow or to fill.
    pub(crate) async fn open(
        selector: &Arc<Mutex<Selector>>,
        context: &Arc<dyn SinkContext>,
        reporter: &Reporter,
        partitions: &[TopicPartition],
        omissions: Omissions,
        copies: Vec<String>,
    ) -> Result<Option<Self>> {
        let selection = selector.lock().selection().clone();
        if selection.lacks_mask_key() {
            let what = "the mask hash has no key".to_owned();
            return Err(config_error(what, format!("set {}", shape::MASK_KEY)));
        }

        let has_selection = !selection.is_empty();
        let trail = match partitions {
            [trail] if has_selection || !omissions.is_empty() => trail,
            _ if has_selection => {
                return Err(needs_trail_error("the sink reads several partitions"));
            }
            _ => return Ok(None),
        };
        let mut narrower = Self {
            selector: Arc::clone(selector),
            context: Arc::clone(context),
            reporter: reporter.clone(),
            schema_topic: schema_topic(&trail.topic),
            has_selection,
            hides_values: selection.lists_columns() || selection.is_shaped,
            generation: None,
            omissions,
            copies: copies.into_iter().collect(),
            selector_steps: None,
            refusals: BTreeMap::new(),
            warnings: Vec::new(),
            stops: ShapeStops::default(),
            awaited: AwaitedTables::watch(context, &trail.topic, selector),
            events: EventSelection::of(&selection),
            outdated: BTreeSet::new(),
            cached: EnvelopePatterns::default(),
        };
        narrower.reload().await?;
        narrower.refresh_from_selector();
        if narrower.events.is_none() {
            narrower.find_outdated();
        }
        Ok(Some(narrower))
    }

    /// Finds the copies that do not follow the present rules, and offers their rebuild.
    fn find_outdated(&mut self) {
        let selector = self.selector.lock();
        for decision in selector.current().filter(|it| it.is_selected && !it.is_unbound()) {
            let old = self.omissions.get(decision.id());
            let new = Omission::under_rules(old, decision, self.copies.contains(decision.id()));
            if new.as_ref().or(old).is_some_and(|omission| omission.is_misshaped) {
                self.outdated.insert(decision.id().to_owned());
                self.reporter.rebuilds.note_misshaped(&decision.table.table);
            }
        }
    }

    async fn reload(&self) -> Result<()> {
        let all = self.context.table_descriptions(&self.schema_topic).await?;
        self.selector.lock().update(&all);
        Ok(())
    }

    /// Derives the refusals and the status again if the selector has learned of a new version.
    fn refresh_from_selector(&mut self) {
        let selector = self.selector.lock();
        if self.selector_steps.replace(selector.steps) == Some(selector.steps) {
            return;
        }
        self.cached = EnvelopePatterns::default();
        if let Some(events) = &mut self.events {
            events.forget_names();
        }
        self.stops.review(&selector);
        self.refusals = selector.refusals();
        self.warnings = selector.warnings();
        self.warnings.extend(selector.outdated_names());

        // A table has departed if it has a copy, but is no longer selected.
        let departed =
            selector.current().filter(|it| !it.is_selected && self.copies.contains(it.id()));
        let departed = Arc::new(departed.map(|it| it.table.table.clone()).collect());

        // The status locks the progress before the selector, so holding both here could deadlock.
        drop(selector);
        self.reporter.progress.send_modify(|progress| progress.departed = departed);
    }

    /// Finds the decision about a record's table. Returns `None` if nothing describes the table.
    async fn decision(
        &self,
        event: &ChangeEvent<'_>,
        table: &str,
        change: Option<&SchemaChange>,
    ) -> Result<Option<Arc<TableDecision>>> {
        let version = change.map(|change| change.version).or(event.hw.table_version);
        let find = |version| self.selector.lock().decision(table, version).cloned();
        if let Some(cached) = find(version) {
            return Ok(Some(cached));
        }

        self.reload().await?;
        let has_rows = event.envelope.before.or(event.envelope.after).is_some();
        match (find(version), change) {
            (Some(cached), _) => Ok(Some(cached)),
            (None, Some(change)) => Ok(Some(self.selector.lock().announce(change))),
            (None, None) if has_rows && self.has_selection => {
                let what =
                    format!("topic {} does not describe a version of {table}", self.schema_topic);
                Err(self.reporter.errors.interrupted(what))
            }
            (None, None) => Ok(find(None)),
        }
    }

    /// Decides about a record that resembles an earlier one, without parsing its envelope. Returns
    /// `None` if [`Self::narrow`] must decide.
    pub(crate) fn narrow_from_cache(&mut self, record: &SinkRecord, hw: &Hw) -> Option<Narrowed> {
        if self.generation != Some(hw.generation) || !is_cacheable(record) {
            return None;
        }

        self.refresh_from_selector();
        let (cached, rows) = self.cached.find(&record.original, hw)?;
        let CachedDecision { decision, operation, is_selected } = cached.clone();
        if is_selected && self.is_stopped(&decision, operation, &record.original) {
            return None;
        }

        let mut narrowed = Narrowed::whole(is_selected);
        if is_selected && let Some(shape) = decision.bound_shape() {
            match shape.apply_to_rows(&record.original, operation, rows).ok()? {
                Some(shaped) => narrowed.record = Some(SinkRecord::raw(shaped)),
                None => narrowed.admission = Admission::Filtered,
            }
        }
        narrowed.subject = Some((decision, operation));
        Some(narrowed)
    }

    /// Stores the decision about a record, if [`Self::narrow_from_cache`] can repeat it for similar ones.
    /// That is safe if only the table's version, the operation and the shape decide, because the cache
    /// applies the shape to each row again.
    fn remember(
        &mut self,
        record: &SinkRecord,
        event: &ChangeEvent<'_>,
        decision: &Arc<TableDecision>,
        narrowed: &Narrowed,
    ) {
        let is_selected = match narrowed.admission {
            Admission::Written | Admission::Filtered => true,
            Admission::Unselected => false,
            Admission::Stopped | Admission::Failed(_) | Admission::Waits(_) => return,
        };
        // Without a shape, only `narrow` removes columns and statements.
        let is_edited = narrowed.record.is_some() && decision.shape.is_none();
        // Each row of a journal can belong to another field.
        let is_journal = event.qualified_table() == Some(JournalField::TABLE);
        // A `when` can give another answer for each row.
        let is_compared = self.events.as_ref().is_some_and(EventSelection::compares_values);
        if is_edited || is_journal || is_compared || !is_cacheable(record) {
            return;
        }

        let operation = event.operation;
        self.cached.add(&record.original, event, || CachedDecision {
            decision: Arc::clone(decision),
            operation,
            is_selected,
        });
    }

    /// Decides about a record. It fails rather than let a value pass that may be hidden.
    pub(crate) async fn narrow(&mut self, record: &SinkRecord) -> Result<Narrowed> {
        let original = &record.original;
        let LogRecord { from, offset, key, value, headers, .. } = original;

        // A message belongs to no table, and the worker passes it only to the sink that asks for it.
        if TrailMessage::of(headers).is_some() {
            return Ok(Narrowed::whole(true));
        }

        // Only an event of this trail can be narrowed, and with a selection only one in the default format.
        let event = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers).ok();
        let event = event.filter(|it| {
            it.server() == Some(&from.topic) && (has_default_format(record) || !self.has_selection)
        });
        let read = event.and_then(|event| Some((event.schema_change().ok()?, event)));
        let Some((change, event)) = read else {
            return if self.has_selection {
                Err(foreign_record_error(original))
            } else {
                Ok(Narrowed::whole(true))
            };
        };

        // Table versions can start again in a new generation.
        if self.generation != Some(event.hw.generation) {
            self.reload().await?;
            self.generation = Some(event.hw.generation);
            self.cached = EnvelopePatterns::default();
        }

        let Some(table) = change.as_ref().map(|it| it.table.as_str()).or(event.qualified_table())
        else {
            return Ok(Narrowed::whole(true));
        };
        let Some(decision) = self.decision(&event, table, change.as_ref()).await? else {
            // Nothing describes the table, so its name alone decides.
            return Ok(Narrowed::whole(self.selector.lock().selects(table, &[])));
        };

        self.refresh_from_selector();
        let mut narrowed = self.admit(&decision, original, &event);
        if narrowed.is_written() {
            self.check_exclusions(&decision, &event)?;
            self.rewrite(&mut narrowed, record, &event, change, &decision)?;
        }

        self.wait_unless_replaced(&mut narrowed, &decision, original.offset);

        // This precedes the next step, which turns a lost event into a written gap record. That
        // result must not be cached.
        self.remember(record, &event, &decision, &narrowed);
        self.report_lost_event(&mut narrowed, original, &event, &decision)?;

        // The record of a direct copy stands for rows, which lack the hidden columns too.
        let is_direct = event.operation == Operation::Gap
            && headers.iter().any(|(name, _)| name == highwater_cdc::direct::HEADER);
        let operation = if is_direct { Operation::SnapshotRow } else { event.operation };
        narrowed.subject = Some((decision, operation));
        Ok(narrowed)
    }

    /// Decides whether the sink receives a record, before the table's shape is applied to its rows.
    fn admit(
        &mut self,
        decision: &TableDecision,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
    ) -> Narrowed {
        // `decision.is_selected` is not enough, because a later rename may have excluded the table.
        let mut narrowed = Narrowed::whole(self.selector.lock().admits(decision));
        let has_rows = event.envelope.before.or(event.envelope.after).is_some();
        let reason = self.selector.lock().waiting(decision, has_rows).cloned();
        if let Some(reason) = reason {
            narrowed.admission = self.admit_unreviewed(decision, record, event, reason);
        }
        if narrowed.is_written()
            && let Some(field) = JournalField::of(event)
            && !self.selector.lock().selects_field(&field)
        {
            narrowed.admission = Admission::Unselected;
            narrowed.withheld = Some(field);
        }

        if narrowed.is_written()
            && let Some(events) = &mut self.events
            && !events.shows(&self.selector.lock(), decision, event)
        {
            narrowed.admission = Admission::Filtered;
        }

        if narrowed.is_written() && self.is_stopped(decision, event.operation, record) {
            narrowed.admission = Admission::Stopped;
        }
        narrowed
    }

    /// Decides about a record that needs a review. Only an event that the sink would send makes its
    /// table wait, because an empty or dropped table would otherwise hold the trail for ever.
    fn admit_unreviewed(
        &mut self,
        decision: &TableDecision,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
        reason: ShapeError,
    ) -> Admission {
        let Some(events) = &mut self.events else { return Admission::Waits(Box::new(reason)) };
        if events.may_send(record, event) && events.shows(&self.selector.lock(), decision, event) {
            Admission::Waits(Box::new(reason))
        } else if events.needs_mark(event) {
            Admission::Written
        } else {
            Admission::Unselected
        }
    }

    /// Stores in `narrowed` the admitted record without its hidden values, if that differs. The
    /// table's shape can still filter the record, or fail for it.
    fn rewrite(
        &self,
        narrowed: &mut Narrowed,
        record: &SinkRecord,
        event: &ChangeEvent<'_>,
        mut change: Option<SchemaChange>,
        decision: &TableDecision,
    ) -> Result<()> {
        let original = &record.original;

        // A newly selected table has no copy to rename. Its former name may belong to an unrelated
        // table in the target, so the rename is removed from the schema change.
        let is_newly_selected = self.omissions.get(decision.id()).is_some_and(|it| it.lacks_rows)
            && !self.copies.contains(decision.id());
        let has_edited_change = is_newly_selected && change.is_some();
        if is_newly_selected && let Some(change) = &mut change {
            change.actions.retain(|it| !matches!(it, SchemaAction::TableRenamed { .. }));
        }

        if let Some(shape) = decision.bound_shape() {
            match shape.apply_with(original, event, change) {
                Ok(Some(shaped)) => narrowed.record = Some(SinkRecord::raw(shaped)),
                Ok(None) => narrowed.admission = Admission::Filtered,
                Err(error) => narrowed.admission = Admission::Failed(Box::new(error)),
            }
        } else if has_default_format(record) && (has_edited_change || !decision.hidden.is_empty()) {
            let edited = record::narrowed(original, event, change, decision);
            narrowed.record =
                Some(SinkRecord::raw(edited.ok_or_else(|| foreign_record_error(original))?));
        }

        // A statement can quote the values of any table.
        if self.hides_values && decision.shape.is_none() {
            let sent = narrowed.record.as_ref().map_or(original, |it| &it.original);
            if let Some(edited) = shape::without_statements(sent) {
                narrowed.record = Some(SinkRecord::raw(edited));
            }
        }
        Ok(())
    }

    /// Lets a record that cannot be delivered wait, unless a read follows that replaces it.
    fn wait_unless_replaced(&self, narrowed: &mut Narrowed, decision: &TableDecision, offset: i64) {
        let table = &decision.table.table;
        let rebuilds = &self.reporter.rebuilds;
        let error = match (&narrowed.admission, &decision.shape) {
            (Admission::Failed(error), _) => &**error,
            (Admission::Stopped, Some(Err(error))) => error,
            (Admission::Waits(_), _) if rebuilds.replaces(table, offset) => {
                narrowed.admission = Admission::Unselected;
                return;
            }
            _ => return,
        };

        if !rebuilds.replaces(table, offset) {
            narrowed.admission = Admission::Waits(Box::new(error.clone()));
            rebuilds.note_stop(table);
        }
    }

    /// Gives a destination of events a gap record in place of a change that its rules fail for.
    fn report_lost_event(
        &self,
        narrowed: &mut Narrowed,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
        decision: &TableDecision,
    ) -> Result<()> {
        let Some(events) = &self.events else { return Ok(()) };
        let error: &ShapeError = match (&narrowed.admission, &decision.shape) {
            (Admission::Failed(error), _) => error,
            (Admission::Stopped, Some(Err(error))) => error,
            _ => return Ok(()),
        };

        let replacement = match event.operation {
            Operation::Ddl => return Ok(()),
            // The marks have no values, and show which rows are a table's first ones.
            Operation::SnapshotBegin | Operation::SnapshotEnd => Some(record.clone()),
            _ => events.gap(&self.selector.lock(), record, event, error),
        };
        let replacement = replacement.ok_or_else(|| foreign_record_error(record))?;
        narrowed.record = Some(SinkRecord::raw(replacement));
        narrowed.admission = Admission::Written;
        Ok(())
    }

    /// Returns true if the record must not be written, because its table is stopped.
    ///
    /// After a lost change, only schema changes pass until a snapshot begins. An operator must have
    /// requested that snapshot, because the condition may select other rows now.
    fn is_stopped(
        &self,
        decision: &TableDecision,
        operation: Operation,
        record: &LogRecord,
    ) -> bool {
        let resumes = operation == Operation::SnapshotBegin
            && ReadReason::of_mark(&record.headers) == ReadReason::Requested;

        decision.is_unbound()
            || !resumes
                && operation != Operation::Ddl
                && self.omissions.get(decision.id()).is_some_and(|omission| omission.is_stopped)
    }

    /// Fails if the column list hides a key column, or covers only a part of a partitioned table.
    fn check_exclusions(&self, decision: &TableDecision, event: &ChangeEvent<'_>) -> Result<()> {
        if let Some(what) = self.refusals.get(decision.id()) {
            let remedy = "apply the exclusion to the whole partitioned table".to_owned();
            return Err(config_error(what.clone(), remedy));
        }
        let Some(column) = record::hidden_key(decision, event) else { return Ok(()) };
        Err(config_error(
            format!(
                "{EXCLUDED_COLUMNS} hides {}.{column}, which is part of the key",
                decision.table.table
            ),
            format!("remove the column from {EXCLUDED_COLUMNS}, or leave out its table"),
        ))
    }

    /// Notes that a record was queued, and returns the omissions that it has changed.
    pub(crate) fn queued(&mut self, narrowed: &Narrowed, offset: i64) -> Box<[Omission]> {
        // Events are not a copy, so no later snapshot has to fill what they leave out.
        if self.events.is_some() {
            return Box::default();
        }

        let Some((decision, operation)) = &narrowed.subject else { return Box::default() };
        let mut changed = Vec::new();

        match &narrowed.admission {
            Admission::Written | Admission::Filtered => {
                self.note_written(decision, *operation, &mut changed);
            }
            Admission::Unselected => {
                let old = self.omissions.get(decision.id());
                let is_written = false;
                let new = match &narrowed.withheld {
                    Some(field) => Omission::without_field(old, decision, field),
                    None => Omission::after(old, decision, *operation, is_written),
                };
                self.store_omission(new, &mut changed);
            }
            Admission::Stopped | Admission::Failed(_) => {
                self.note_lost(decision, *operation, offset, &mut changed);
            }
            Admission::Waits(_) => {}
        }
        changed.into()
    }

    /// Updates a table's omission after a record that was written, or that its condition filtered.
    fn note_written(
        &mut self,
        decision: &TableDecision,
        operation: Operation,
        changed: &mut Vec<Omission>,
    ) {
        let id = decision.id();
        let has_copy = self.copies.contains(id);
        if !has_copy {
            self.copies.insert(id.to_owned());
        }

        // A change of the rules is stored first, because it discards the running snapshot. A begin
        // mark then starts one under the new rules, and so needs no offer of a rebuild.
        let new = Omission::under_rules(self.omissions.get(id), decision, has_copy);
        if new.as_ref().is_some_and(|new| new.is_misshaped) && operation != Operation::SnapshotBegin
        {
            self.reporter.rebuilds.note_misshaped(&decision.table.table);
        }
        self.store_omission(new, changed);

        let is_written = true;
        let new = Omission::after(self.omissions.get(id), decision, operation, is_written);
        self.store_omission(new, changed);
    }

    /// Stops a table whose copy lacks the effect of the record at `offset`.
    fn note_lost(
        &mut self,
        decision: &Arc<TableDecision>,
        operation: Operation,
        offset: i64,
        changed: &mut Vec<Omission>,
    ) {
        // The foreign key actions that MySQL does not log are lost with the record.
        let mut tables = vec![Arc::clone(decision)];
        if matches!(operation, Operation::Update | Operation::Delete) {
            tables.extend(self.selector.lock().children(decision));
        }

        for table in tables {
            // Only the record's own table stops. Its children become misshaped, but continue.
            let is_own_table = table.id() == decision.id();
            let new = Omission::misshaped(self.omissions.get(table.id()), &table, is_own_table);
            if new.is_some() && !self.reporter.rebuilds.replaces(&table.table.table, offset) {
                self.reporter.rebuilds.note_stop(&table.table.table);
            }
            self.store_omission(new, changed);
        }
    }

    fn store_omission(&mut self, new: Option<Omission>, changed: &mut Vec<Omission>) {
        if let Some(new) = new {
            new.clone().store_in(&mut self.omissions);
            changed.push(new);
        }
    }

    /// Returns true if [`Self::add_facts`] reports that a table's rules fail, or that it needs a review.
    pub(crate) fn reports_rules_of(&self, table: &str) -> bool {
        self.stops.contains(table) || self.selector.lock().awaits_review(table)
    }

    /// Adds to a task's facts. `committed` are the omissions that the target has confirmed.
    pub(crate) fn add_facts(&self, committed: &Omissions, facts: &mut Vec<Fact>) {
        let selector = self.selector.lock();
        let rebuilds = &self.reporter.rebuilds;
        let repair = match &self.events {
            Some(_) => "highwater pipeline apply FILE with the corrected file".to_owned(),
            None => rebuilds.command().unwrap_or_else(|| "highwater snapshot".to_owned()),
        };
        let mut warnings = self.stops.add_facts(&repair, facts);
        warnings.extend(self.events.iter().flat_map(EventSelection::warnings));

        // A table without a new record has not stored that its rules have changed.
        let mut omissions = committed.clone();
        for decision in selector.current().filter(|it| self.outdated.contains(it.id())) {
            let old = committed.get(decision.id());
            let has_copy = true;
            if let Some(new) = Omission::under_rules(old, decision, has_copy) {
                new.store_in(&mut omissions);
            }
        }

        for omission in omissions.values() {
            let held_fields = selector.unreleasable_fields(omission);
            warnings.extend(held_fields.iter().map(|it| held_field_warning(it)));
            let Some(table) = selector.unfilled(omission) else { continue };
            append_fact(facts, "tables_unfilled", table);
            if self.stops.contains(table) || rebuilds.is_requested(table) {
                continue;
            }

            let text = if omission.is_stopped {
                append_fact(facts, "tables_stopped", table);
                format!(
                    "table {table} is stopped, because its rules did not suit an earlier change; read \
                     it again, {DISCARDS}: {repair}"
                )
            } else if omission.is_misshaped {
                format!(
                    "the copy of {table} does not follow its rules, because a condition, a mask or the \
                     mask key has changed, or a parent table is stopped; read it again, {DISCARDS}: {repair}"
                )
            } else {
                format!(
                    "table {table} or one of its columns is newly selected, and has no snapshot yet; unless \
                     the source is reading it, fill it with a snapshot, {DISCARDS}: highwater snapshot"
                )
            };
            warnings.push(CodedWarning::new(warning_code::COPY_INCOMPLETE, [table], text));
        }

        warnings.truncate(MAX_GROUP_WARNINGS);
        if self.awaited.are_described(&selector) {
            let unmatched = selector.unmatched_warnings().into_iter().take(MAX_GROUP_WARNINGS);
            warnings.extend(
                unmatched.map(|it| CodedWarning::general(warning_code::WITHOUT_EFFECT, it)),
            );
        }

        let of_names = self.warnings.iter().take(MAX_GROUP_WARNINGS).cloned();
        warnings.extend(of_names.map(|it| CodedWarning::general(warning_code::RULE_OUTDATED, it)));
        for warning in warnings {
            warning.report(facts);
        }
    }
}
