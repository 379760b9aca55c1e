//! Applies a selection to the records of a task's trail.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_cdc::apply::is_source_envelope;
use highwater_cdc::decode::internal::JournalField;
use highwater_cdc::decode::{ChangeEvent, Operation, stated_format};
use highwater_cdc::schema::{SchemaAction, SchemaChange};
use highwater_connector::remedy::internal::DISCARDS;
use highwater_connector::{
    ConnectorError, ErrorKind, Fact, Generation, LogRecord, SinkContext, SinkRecord,
    TopicPartition, schema_topic,
};
use parking_lot::Mutex;

use super::selector::Verdict;
use super::{
    EXCLUDED_COLUMNS, EXCLUDED_TABLES, INCLUDED_TABLES, Omission, Omissions, Selector, record,
};
use crate::{Reporter, Result};

/// The most warnings that the status shows.
const MAX_WARNINGS: usize = 10;

/// The effect of the selection on one record.
pub(crate) struct Narrowed {
    pub(crate) is_selected: bool,
    /// The record without its hidden columns, if it differs.
    pub(crate) record: Option<SinkRecord>,
    /// The record's table and kind, if it has a described table.
    subject: Option<(Arc<Verdict>, Operation)>,
    /// The field of a journal entry that is left out, although its own table is selected.
    withheld: Option<JournalField>,
}

impl Narrowed {
    const fn whole(is_selected: bool) -> Self {
        Self { is_selected, record: None, subject: None, withheld: None }
    }

    pub(crate) fn is_omitted_truncate(&self) -> bool {
        !self.is_selected && matches!(self.subject, Some((_, Operation::Truncate)))
    }
}

/// The selection of one run of a task.
pub(crate) struct Narrower {
    selector: Arc<Mutex<Selector>>,
    /// The worker's own context, whose descriptions are whole.
    context: Arc<dyn SinkContext>,
    reporter: Reporter,
    schema_topic: String,
    /// False if the sink selects everything, and only has omissions left from an earlier selection.
    has_lists: bool,
    generation: Option<Generation>,
    /// The omissions after all queued records.
    omissions: Omissions,
    /// The ids of the tables that have a copy.
    copies: BTreeSet<String>,
    /// The selector's state from which `refusals` and `warnings` were derived.
    steps: Option<u64>,
    refusals: BTreeMap<String, String>,
    warnings: Vec<String>,
}

fn invalid(what: String, remedy: String) -> ConnectorError {
    ConnectorError::stop("CONFIG_INVALID", ErrorKind::Configuration, what, remedy)
}

fn needs_trail(reason: &str) -> ConnectorError {
    invalid(
        format!(
            "{INCLUDED_TABLES}, {EXCLUDED_TABLES} and {EXCLUDED_COLUMNS} need one trail in the default format, but {reason}"
        ),
        "remove these settings from the sink, and set them in the source connector".to_owned(),
    )
}

fn foreign(LogRecord { offset, from, .. }: &LogRecord) -> ConnectorError {
    needs_trail(&format!("the record at offset {offset} of {from} is of another kind"))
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
        let has_lists = !selector.lock().selection().is_empty();
        let trail = match partitions {
            [trail] if has_lists || !omissions.is_empty() => trail,
            _ if has_lists => return Err(needs_trail("the sink reads several partitions")),
            _ => return Ok(None),
        };
        let mut narrower = Self {
            selector: Arc::clone(selector),
            context: Arc::clone(context),
            reporter: reporter.clone(),
            schema_topic: schema_topic(&trail.topic),
            has_lists,
            generation: None,
            omissions,
            copies: copies.into_iter().collect(),
            steps: None,
            refusals: BTreeMap::new(),
            warnings: Vec::new(),
        };
        narrower.reload().await?;
        narrower.review();
        Ok(Some(narrower))
    }

    async fn reload(&self) -> Result<()> {
        let all = self.context.table_descriptions(&self.schema_topic).await?;
        self.selector.lock().update(&all);
        Ok(())
    }

    /// Derives the refusals and the status again if the selector has learned of a new version.
    fn review(&mut self) {
        let selector = self.selector.lock();
        if self.steps.replace(selector.steps) == Some(selector.steps) {
            return;
        }
        self.refusals = selector.refusals();
        self.warnings = selector.warnings();
        self.warnings.extend(selector.outdated_names());
        let departed =
            selector.current().filter(|it| !it.is_selected && self.copies.contains(it.id()));
        let departed = Arc::new(departed.map(|it| it.table.table.clone()).collect());
        // The status locks these two in the other order.
        drop(selector);
        self.reporter.progress.send_modify(|progress| progress.departed = departed);
    }

    /// Finds the decision about a record's table. Returns `None` if nothing describes the table.
    async fn verdict(
        &self,
        event: &ChangeEvent<'_>,
        table: &str,
        change: Option<&SchemaChange>,
    ) -> Result<Option<Arc<Verdict>>> {
        let version = change.map(|change| change.version).or(event.hw.table_version);
        let find = |version| self.selector.lock().verdict(table, version).cloned();
        if let Some(known) = find(version) {
            return Ok(Some(known));
        }

        self.reload().await?;
        let has_rows = event.envelope.before.or(event.envelope.after).is_some();
        match (find(version), change) {
            (Some(known), _) => Ok(Some(known)),
            (None, Some(change)) => Ok(Some(self.selector.lock().announce(change))),
            (None, None) if has_rows && self.has_lists => {
                let what =
                    format!("topic {} does not describe a version of {table}", self.schema_topic);
                Err(self.reporter.errors.interrupted(what))
            }
            (None, None) => Ok(find(None)),
        }
    }

    /// Decides about a record. It fails rather than let a value pass that may be hidden.
    pub(crate) async fn narrow(&mut self, record: &SinkRecord) -> Result<Narrowed> {
        let original = &record.original;
        let LogRecord { from, offset, key, value, headers, .. } = original;
        let event = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers).ok();
        let is_plain = record.is_raw()
            && value.as_deref().is_some_and(|it| is_source_envelope(stated_format(headers), it));
        let event =
            event.filter(|it| it.server() == Some(&from.topic) && (is_plain || !self.has_lists));
        let read = event.and_then(|event| Some((event.schema_change().ok()?, event)));
        let Some((mut change, event)) = read else {
            return if self.has_lists { Err(foreign(original)) } else { Ok(Narrowed::whole(true)) };
        };
        if self.generation != Some(event.hw.generation) {
            self.reload().await?;
            self.generation = Some(event.hw.generation);
        }
        let Some(table) = change.as_ref().map(|it| it.table.as_str()).or(event.qualified_table())
        else {
            return Ok(Narrowed::whole(true));
        };
        let Some(verdict) = self.verdict(&event, table, change.as_ref()).await? else {
            return Ok(Narrowed::whole(self.selector.lock().selects(table, &[])));
        };

        self.review();
        let mut narrowed = Narrowed::whole(self.selector.lock().admits(&verdict));
        if narrowed.is_selected
            && let Some(field) = JournalField::of(&event)
            && !self.selector.lock().selection().selects_field(&field)
        {
            narrowed.is_selected = false;
            narrowed.withheld = Some(field);
        }

        if narrowed.is_selected {
            self.check(&verdict, &event)?;
            // The former name of a table that was left out may belong to a table of the target's own.
            let is_new = self.omissions.get(verdict.id()).is_some_and(|it| it.lacks_rows)
                && !self.copies.contains(verdict.id());
            let is_entering = is_new && change.is_some();
            if let Some(change) = change.as_mut().filter(|_| is_new) {
                change.actions.retain(|it| !matches!(it, SchemaAction::TableRenamed { .. }));
            }

            let has_statement = || {
                self.selector.lock().selection().lists_columns()
                    && original.value.as_deref().and_then(record::statement_of).is_some()
            };
            if is_plain && (is_entering || !verdict.hidden.is_empty() || has_statement()) {
                let record = record::narrowed(original, &event, change, &verdict);
                narrowed.record = Some(SinkRecord::raw(record.ok_or_else(|| foreign(original))?));
            }
        }

        // The record of a direct copy stands for rows, which lack the hidden columns too.
        let is_direct = event.operation == Operation::Gap
            && headers.iter().any(|(name, _)| name == highwater_cdc::direct::HEADER);
        let operation = if is_direct { Operation::SnapshotRow } else { event.operation };
        narrowed.subject = Some((verdict, operation));
        Ok(narrowed)
    }

    fn check(&self, verdict: &Verdict, event: &ChangeEvent<'_>) -> Result<()> {
        if let Some(what) = self.refusals.get(verdict.id()) {
            let remedy = "apply the exclusion to the whole partitioned table".to_owned();
            return Err(invalid(what.clone(), remedy));
        }
        let Some(column) = record::hidden_key(verdict, event) else { return Ok(()) };
        Err(invalid(
            format!(
                "{EXCLUDED_COLUMNS} hides {}.{column}, which is part of the key",
                verdict.table.table
            ),
            format!("remove the column from {EXCLUDED_COLUMNS}, or leave out its table"),
        ))
    }

    /// Notes that a record was queued, and returns its table's omission if that has changed.
    pub(crate) fn queued(&mut self, narrowed: &Narrowed) -> Option<Box<Omission>> {
        let (verdict, operation) = narrowed.subject.as_ref()?;
        if narrowed.is_selected && !self.copies.contains(verdict.id()) {
            self.copies.insert(verdict.id().to_owned());
        }
        let old = self.omissions.get(verdict.id());
        let new = match &narrowed.withheld {
            Some(field) => Omission::without_field(old, verdict, field)?,
            None => Omission::after(old, verdict, *operation, narrowed.is_selected)?,
        };
        new.clone().store_in(&mut self.omissions);
        Some(Box::new(new))
    }

    /// Adds to a task's facts. `committed` are the omissions that the target has confirmed.
    pub(crate) fn add_facts(&self, committed: &Omissions, facts: &mut Vec<Fact>) {
        let selector = self.selector.lock();
        let unfilled: Vec<_> = committed.values().filter_map(|it| selector.unfilled(it)).collect();
        let mut warnings = Vec::new();
        if !unfilled.is_empty() {
            facts.push(("tables_unfilled", unfilled.join(", ")));
            warnings.extend(unfilled.iter().take(MAX_WARNINGS).map(|table| {
                format!(
                    "table {table} or one of its columns is newly selected, and has no snapshot yet; unless \
                     the source is reading it, fill it with a snapshot, {DISCARDS}: highwater snapshot"
                )
            }));
        }

        warnings.extend(self.warnings.iter().take(MAX_WARNINGS).cloned());
        match facts.iter_mut().find(|(name, _)| *name == "warnings") {
            _ if warnings.is_empty() => {}
            Some((_, own)) => *own = format!("{own}\n{}", warnings.join("\n")),
            None => facts.push(("warnings", warnings.join("\n"))),
        }
    }
}
