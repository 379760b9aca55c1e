//! Follows DDL, finds the columns of table maps, and responds to changes without rows (rule R7).

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use highwater_cdc::Op;
use highwater_cdc::filter::work_table_notice;
use highwater_cdc::settings::ChangeHandling;
use highwater_cdc::task::reread::Removal;
use highwater_connector::{ConnectorError, ErrorKind};

use super::changes::{Mapped, MappedRows, Open};
use super::{Engine, session};
use crate::binlog::event::Event;
use crate::binlog::statement::Effect;
use crate::binlog::table_map::{MapHead, TableMap};
use crate::catalog::{self, DictionaryLookup, load_charsets};
use crate::delivery::state::{Job, Known, Outcome, Reach};
use crate::error::{Result, code, patch, unreadable};
use crate::name::TableName;
use crate::position::Start;
use crate::preflight;
use crate::schema::{Definition, Layout};
use crate::settings::SnapshotMode;

/// The combined effects of one statement on a captured name.
#[derive(Debug, Default)]
struct TableChange {
    is_gone: bool,
    is_truncated: bool,
    /// Whether the name now has rows that came without row events.
    is_filled: bool,
    /// The reason that consumers' rows under this name are stale.
    stale: Option<&'static str>,
    /// `Some` if columns got new types. The flag is true if the statement ran in strict mode.
    retyped: Option<bool>,
    /// The table's known definition. Set if the statement changed no column.
    unchanged: Option<Known>,
}

impl Engine {
    pub(super) async fn statement(&mut self, open: &mut Open, event: &Event) -> Result<()> {
        let Some((text, effects)) =
            self.lookahead.statement(&self.source, (event, &open.start)).await?
        else {
            return Ok(());
        };
        let (mut changes, mut written) = (BTreeMap::new(), Vec::new());
        for (name, effect) in effects {
            self.follow_work_tables(&name, &effect);
            match effect {
                Effect::Write | Effect::Call => written.push((name, effect == Effect::Call)),
                _ => self.note_effect(&mut changes, name, effect),
            }
        }
        changes.retain(|name, change| {
            self.settings.filter.matches(name)
                && (!change.is_gone || self.state.tables().contains_key(name))
        });
        self.logged_as_text(open, &written, &changes)?;
        if changes.is_empty() {
            return Ok(());
        }
        self.maps.clear();
        for (name, change) in changes {
            self.window.iter_mut().for_each(|window| window.is_void |= window.table == name);
            let (old, start) =
                (self.state.tables().get(&name).cloned(), Start::File(open.end.clone(), None));
            let new = match change.is_gone {
                true => None,
                false => Some(
                    self.resolve(&name, &start)
                        .await?
                        .filter(|it| !matches!((it, &change.unchanged), (Known::Later(_), Some(_))))
                        .or(change.unchanged.clone())
                        .unwrap_or(Known::Unknown),
                ),
            };
            if new.as_ref().or(old.as_ref()) != Some(&Known::Sequence) {
                self.announce(open, event, (&name, &text), change.is_truncated)?;
            }
            self.changed(open, &name, &change, [old, new])?;
        }
        Ok(())
    }

    fn follow_work_tables(&mut self, name: &TableName, effect: &Effect) {
        match effect {
            Effect::Create { .. } => self.note_work_table(name),
            Effect::Drop => drop(self.work_tables.remove(name)),
            Effect::DropDatabase => self.work_tables.retain(|it| it.database != name.database),
            Effect::RenameTo(to) => {
                self.work_tables.remove(name);
                self.note_work_table(to);
            }
            _ => {}
        }
    }

    /// Lists a table in the status if it is left out as a work table.
    pub(super) fn note_work_table(&mut self, name: &TableName) {
        if self.settings.filter.is_left_out(name) && self.work_tables.insert(name.clone()) {
            tracing::warn!("{}", work_table_notice([name]).unwrap_or_default());
        }
    }

    fn note_effect(
        &self,
        changes: &mut BTreeMap<TableName, TableChange>,
        name: TableName,
        effect: Effect,
    ) {
        let (tables, gone) =
            (self.state.tables(), || TableChange { is_gone: true, ..TableChange::default() });
        let before = changes
            .get(&name)
            .map_or_else(|| tables.get(&name).cloned(), |it| it.unchanged.clone());
        let earlier = || TableChange { unchanged: before.clone(), ..TableChange::default() };
        match effect {
            Effect::Create { may_exist: true }
                if tables.get(&name).is_some_and(|it| *it != Known::Unknown) => {}
            Effect::Create { .. } => drop(changes.insert(
                name,
                TableChange { stale: Some("it was created again"), ..TableChange::default() },
            )),
            Effect::CreateSequence => drop(changes.insert(
                name,
                TableChange { unchanged: Some(Known::Sequence), ..TableChange::default() },
            )),
            Effect::Drop => drop(changes.insert(name, gone())),
            Effect::DropDatabase => {
                changes.extend(
                    tables
                        .keys()
                        .filter(|it| it.database == name.database)
                        .map(|it| (it.clone(), gone())),
                );
            }
            Effect::RenameTo(to) => {
                changes.insert(name, gone());
                changes.insert(
                    to,
                    TableChange {
                        is_filled: true,
                        stale: Some("another table took its name"),
                        ..earlier()
                    },
                );
            }
            Effect::Truncate => changes.entry(name).or_insert_with(earlier).is_truncated = true,
            Effect::ReplaceRows => {
                let change = changes.entry(name).or_insert_with(earlier);
                change.stale = Some("a statement added or removed rows, or gave them values");
                // A partition can become a new table.
                change.is_filled = true;
            }
            Effect::Retype { is_strict } => {
                changes.entry(name).or_insert_with(earlier).retyped = Some(is_strict)
            }
            Effect::Alter(added) => {
                let keeps_columns = added.is_some_and(|it| it.is_empty());
                changes.entry(name).or_insert_with(earlier).unchanged.take_if(|_| !keeps_columns);
            }
            Effect::Write | Effect::Call => {}
        }
    }

    /// Writes the record of a DDL statement or a TRUNCATE.
    fn announce(
        &mut self,
        open: &mut Open,
        event: &Event,
        (name, statement): (&TableName, &str),
        is_truncate: bool,
    ) -> Result<()> {
        if self.is_withheld(name) || is_truncate && self.settings.skipped.truncate {
            return Ok(());
        }
        // A TRUNCATE shares the schema of the table's rows.
        let table =
            match self.state.tables().get(name).and_then(Known::definition).filter(|_| is_truncate)
            {
                Some(definition) => {
                    let layout = Arc::new(Layout::new(
                        definition.clone(),
                        Vec::new(),
                        &self.lookahead.charsets,
                    ));
                    self.output.table(
                        name,
                        &layout,
                        (open.origin(event, 0).0.position, 0),
                        open.after(0),
                    )?
                }
                None => self.output.without_columns(name)?,
            };
        if self.settings.is_per_table && self.settings.has_schema_changes && !open.is_repeat() {
            self.output.schema_change((&table, statement), open.origin(event, 0), open.after(0));
        }
        match is_truncate {
            true => self.emit(open, &table, Op::Truncate, (event, 0)),
            false if !self.settings.is_per_table => self.emit(
                open,
                &table,
                Op::Ddl { statement, is_inferred: false, change: None },
                (event, 0),
            ),
            false => Ok(()),
        }
    }

    /// Stores a table's new definition, and queues a snapshot if consumers lack the table's rows.
    fn changed(
        &mut self,
        open: &Open,
        name: &TableName,
        change: &TableChange,
        [old, new]: [Option<Known>; 2],
    ) -> Result<()> {
        self.state.set_table(name, new.clone());
        let is_delivered = self.output.history.knows(&name.to_string());
        let what = |reason: &str| {
            format!("table {name} changed without row events at {}: {reason}", open.end)
        };
        let handling = self.settings.handling(ChangeHandling::Warn);
        if new.as_ref().is_none_or(|it| *it == Known::Sequence) {
            let reason = "it was dropped or renamed";
            while self.state.job(name).is_some() {
                self.end_job(name, "failed", Some(reason.to_owned()), &open.after(0));
            }
            self.state
                .change_snapshots(name, |it| drop(it.last.take_if(|last| last.request.is_none())));
            self.output.topics.release(&name.to_string());
            // The marks of an empty snapshot void the rows. A table's topic keeps its records.
            let has_marks = Job::default().removal(&self.settings) == Removal::Marks;
            let keeps_rows = handling == ChangeHandling::Warn
                || handling == ChangeHandling::Snapshot && !has_marks;
            match is_delivered && new.is_none() {
                true if keeps_rows => self.warn(format!(
                    "{}: {}; consumers keep its rows",
                    code::TABLE_CHANGED,
                    what(reason)
                )),
                true => self.stale(name, reason, handling, (code::TABLE_CHANGED, what(reason)))?,
                false => {}
            }
            return Ok(());
        }
        if old.is_none() && !is_delivered {
            if change.is_filled {
                self.queue_first(name);
            }
            return Ok(());
        }
        let converted = match (&old, &new) {
            (Some(Known::Exact(old)), Some(Known::Exact(new))) => {
                // The progress is a key, and a renamed key column may have moved.
                if old.key != new.key {
                    self.state.change_job(name, Job::restart);
                }
                // In a table's topic, later tombstones would not match the keys with the old names.
                let is_rekeyed = self.settings.is_per_table && old.key != new.key;
                old.invalidated_by(new, change.retyped != Some(false))
                    .or_else(|| is_rekeyed.then(|| "its key changed".to_owned()))
            }
            _ if change.retyped.is_some() && is_delivered => {
                Some("a column was modified, and its other type is unknown".to_owned())
            }
            _ => self
                .state
                .job(name)
                .filter(|job| job.began.is_some())
                .map(|_| "it was altered during its snapshot".to_owned())
                .or_else(|| {
                    let [old, new] = [&old, &new].map(|it| it.as_ref().and_then(Known::definition));
                    old?.invalidated_by(new?, true)
                }),
        };
        let Some(reason) = change.stale.map(str::to_owned).or(converted) else { return Ok(()) };
        self.stale(name, &reason, handling, (code::TABLE_CHANGED, what(&reason)))
    }

    fn is_withheld(&self, name: &TableName) -> bool {
        self.state.job(name).is_some_and(|job| job.reach == Reach::Nothing)
    }

    /// Queues a table's first snapshot, unless the snapshot mode is `NoData`.
    pub(super) fn queue_first(&mut self, name: &TableName) {
        if self.settings.snapshot != SnapshotMode::NoData {
            let (reason, condition) =
                (Some("the first snapshot".to_owned()), self.settings.snapshot_condition(name));
            let is_repeat = self.output.history.knows(&name.to_string());
            let job = Job {
                is_first: true,
                is_repeat,
                is_returning: is_repeat,
                reason,
                condition,
                reach: Reach::Nothing,
                ..Job::default()
            };
            self.state.change_snapshots(name, |it| it.jobs.push_front(job));
        }
    }

    /// Queues another snapshot of a table, unless a job that covers it has yet to start.
    pub(super) fn queue_again(&mut self, name: &TableName, reason: &str) {
        let condition = self.settings.snapshot_condition(name);
        self.state.change_snapshots(name, |it| {
            if !it.jobs.iter().any(|job| {
                job.began.is_none() && (job.condition.is_none() || job.condition == condition)
            }) {
                it.jobs.push_back(Job {
                    reason: Some(reason.to_owned()),
                    condition,
                    ..Job::default()
                });
            }
        });
    }

    /// Applies `handling` to a table whose downstream copies no longer match the source.
    fn stale(
        &mut self,
        name: &TableName,
        reason: &str,
        handling: ChangeHandling,
        (code, what): (&'static str, String),
    ) -> Result<()> {
        self.window.iter_mut().for_each(|window| window.is_void |= window.table == *name);
        self.state.change_job(name, Job::restart);
        match handling {
            _ if self.is_withheld(name) => return Ok(()),
            ChangeHandling::Snapshot => self.queue_again(name, reason),
            ChangeHandling::Warn => {
                let outcome = Outcome {
                    state: "stale".to_owned(),
                    rows: 0,
                    request: None,
                    reason: Some(reason.to_owned()),
                };
                self.state.change_snapshots(name, |it| it.last = Some(outcome));
            }
            ChangeHandling::Fail => {
                let prevention = match code {
                    code::LAYOUT => "; to prevent this, set binlog_row_metadata to FULL",
                    code::STATEMENT_LOGGED => {
                        "; to prevent this, have every session use binlog_format=ROW"
                    }
                    _ => "",
                };
                let remedy = format!(
                    "to read such tables again: {}{prevention}",
                    patch("table.change.handling.mode=snapshot")
                );
                return Err(ConnectorError::stop(code, ErrorKind::Data, what, remedy));
            }
        }
        tracing::warn!(code, "{what}");
        Ok(())
    }

    /// Handles a statement that was logged as text instead of row events. The flag in `written` is
    /// true for the name of a function.
    fn logged_as_text(
        &mut self,
        open: &Open,
        written: &[(TableName, bool)],
        created: &BTreeMap<TableName, TableChange>,
    ) -> Result<()> {
        let (tables, filter) = (self.state.tables(), &self.settings.filter);
        let mut names: Vec<TableName> = written
            .iter()
            .map(|it| it.0.clone())
            .filter(|it| tables.contains_key(it) || created.contains_key(it))
            .collect();
        if names.is_empty() {
            // A function, or a view that the lists match, may write any table of its database.
            let may_write = |table: &&TableName| {
                written.iter().any(|(name, is_call)| {
                    name.database == table.database && (*is_call || filter.matches(name))
                })
            };
            names.extend(tables.keys().filter(may_write).cloned());
        }
        let reason = "a session with binlog_format=STATEMENT or MIXED wrote to it";
        if names.is_empty() && written.iter().any(|(name, _)| filter.has_database(&name.database)) {
            self.warn(format!("{}: a session logs statements, so what its triggers and views write to captured tables is lost", code::STATEMENT_LOGGED));
        }
        let handling = self.settings.change_handling.unwrap_or(ChangeHandling::Fail);
        for name in &names {
            let what = format!(
                "the changes of table {name} at {} are not in the binary log: {reason}",
                open.start
            );
            self.stale(name, reason, handling, (code::STATEMENT_LOGGED, what))?;
        }
        Ok(())
    }

    /// Handles row events whose column names cannot be determined, and marks the gap (rule R5).
    pub(super) fn unnamed_rows(
        &mut self,
        open: &mut Open,
        event: &Event,
        name: &TableName,
        is_explained: bool,
    ) -> Result<()> {
        if open.gaps.contains(name) {
            return Ok(());
        }
        open.gaps.push(name.clone());
        let (reason, handling) = match is_explained {
            true => (
                "it was altered or dropped before its columns were read",
                self.settings.handling(ChangeHandling::Fail),
            ),
            false => (
                "its rows do not fit the dictionary",
                self.settings.change_handling.unwrap_or(ChangeHandling::Fail),
            ),
        };
        let what = format!(
            "rows of {name} at {} cannot be decoded, because {reason}, and binlog_row_metadata was not FULL",
            open.start
        );
        self.stale(name, reason, handling, (code::LAYOUT, what.clone()))?;
        if self.is_withheld(name) || self.settings.is_per_table {
            return Ok(());
        }
        let table = self.output.without_columns(name)?;
        self.emit(open, &table, Op::Gap { code: code::LAYOUT, what: &what }, (event, 0))
    }

    /// Returns the table's definition at `start`, or its current definition if that cannot be
    /// determined. Returns `None` if the table is missing or unreadable.
    pub(super) async fn resolve(
        &mut self,
        name: &TableName,
        start: &Start,
    ) -> Result<Option<Known>> {
        let session = session(&mut self.session, &self.source).await?;
        Ok(match self.lookahead.definition_at((&self.source, session), name, start).await? {
            Some(DictionaryLookup::Table(definition)) => Some(Known::Exact(definition)),
            Some(DictionaryLookup::Sequence) => Some(Known::Sequence),
            Some(DictionaryLookup::Missing | DictionaryLookup::Denied) => None,
            None => match catalog::definition(session, name).await? {
                DictionaryLookup::Table(definition) => Some(Known::Later(definition)),
                _ => None,
            },
        })
    }

    /// Prepares to decode the row events that follow a new table map. Returns `None` if the table
    /// is not captured.
    pub(super) async fn map(
        &mut self,
        open: &Open,
        head: &MapHead<'_>,
        event: &Event,
    ) -> Result<Option<Arc<Mapped>>> {
        let name = head.name().folded(self.source.folds_case);
        if !self.settings.filter.matches(&name) {
            return Ok(None);
        }
        let map = head.columns(self.source.flavor).map_err(|why| unreadable(&open.start, why))?;
        let charsets =
            map.columns.iter().filter_map(|it| self.lookahead.charsets.name(it.collation?));
        self.load_charsets(charsets.map(str::to_owned).collect()).await?;
        let rows = match self.state.tables().get(&name) {
            Some(Known::Sequence) => MappedRows::Ignored,
            _ => self.columns(open, &name, &map).await?,
        };
        let mapped = Arc::new(Mapped { name, rows, table: OnceLock::new() });
        self.maps.insert(event.body[6..].into(), Arc::clone(&mapped));
        Ok(Some(mapped))
    }

    async fn columns(
        &mut self,
        open: &Open,
        name: &TableName,
        map: &TableMap,
    ) -> Result<MappedRows> {
        let known = self
            .state
            .tables()
            .get(name)
            .filter(|it| map.has_names() || matches!(it, Known::Exact(_)));
        let mut definition =
            Definition::of_map(map, known.and_then(Known::definition), &self.lookahead.charsets);
        if known.is_none() && map.has_names() {
            self.warn(format!(
                "{name} is not in the dictionary for this user, so no snapshot has its earlier rows; grant SELECT on it and restart the connector"
            ));
        }
        if definition.is_none() {
            let (session, start) = (
                session(&mut self.session, &self.source).await?,
                Start::File(open.start.clone(), None),
            );
            match self.lookahead.definition_at((&self.source, session), name, &start).await? {
                Some(DictionaryLookup::Table(found)) => {
                    definition = Definition::of_map(map, Some(&found), &self.lookahead.charsets);
                    self.state.set_table(name, Some(Known::Exact(found)));
                }
                Some(DictionaryLookup::Sequence) => return Ok(MappedRows::Ignored),
                Some(DictionaryLookup::Denied) => {
                    return Err(
                        preflight::cannot_select(session, std::slice::from_ref(name)).await?
                    );
                }
                found => return Ok(MappedRows::Unnamed(found.is_none())),
            }
        }
        let Some(definition) = definition else { return Ok(MappedRows::Unnamed(false)) };
        let storage = map.columns.iter().map(|it| it.storage).collect();
        Ok(MappedRows::Decoded(self.layout(definition, storage).await?))
    }

    pub(super) async fn layout(
        &mut self,
        definition: Definition,
        storage: Vec<crate::binlog::table_map::Storage>,
    ) -> Result<Arc<Layout>> {
        self.load_charsets(definition.columns.iter().map(|it| it.charset.clone()).collect())
            .await?;
        Ok(Arc::new(Layout::new(definition, storage, &self.lookahead.charsets)))
    }

    async fn load_charsets(&mut self, names: Vec<String>) -> Result<()> {
        if names.iter().all(|name| self.lookahead.charsets.get(name).is_some()) {
            return Ok(());
        }
        load_charsets(
            session(&mut self.session, &self.source).await?,
            &mut self.lookahead.charsets,
            names,
        )
        .await
    }
}
