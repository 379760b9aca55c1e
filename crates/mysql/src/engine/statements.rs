//! Follows DDL, finds the columns of table maps, and responds to changes without rows (rule R7).

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use highwater_cdc::Op;
use highwater_cdc::settings::ChangeHandling;
use highwater_connector::{ConnectorError, ErrorKind};

use super::changes::{Mapped, MappedRows, Open};
use super::{Engine, session};
use crate::binlog::event::Event;
use crate::binlog::statement::Effect;
use crate::binlog::table_map::{MapHead, TableMap};
use crate::catalog::{self, Found, Variables, load_charsets};
use crate::delivery::state::{Job, Known, Outcome, Reach};
use crate::error::{Result, code, patch, unreadable};
use crate::name::TableName;
use crate::position::Start;
use crate::preflight;
use crate::schema::{Definition, Layout};
use crate::settings::SnapshotMode;

/// What one statement did to a captured name.
#[derive(Debug, Default)]
struct Touch {
    is_gone: bool,
    is_truncated: bool,
    /// Whether the name now has rows that came without row events.
    is_filled: bool,
    /// Why the rows that consumers have under the name are no longer right.
    stale: Option<&'static str>,
    /// The definition, if the statement changed no column.
    unchanged: Option<Known>,
}

impl Engine {
    pub(super) async fn statement(&mut self, open: &mut Open, event: &Event) -> Result<()> {
        let Some((text, effects)) =
            self.lookahead.statement(&self.source, (event, &open.start)).await?
        else {
            return Ok(());
        };
        let mut touched = BTreeMap::new();
        for (name, effect) in effects {
            match effect {
                Effect::Write | Effect::Call => {
                    self.logged_as_text(open, &name, effect == Effect::Call)?
                }
                _ => self.touch(&mut touched, name, effect),
            }
        }
        touched.retain(|name, touch| {
            self.settings.filter.matches(name)
                && (!touch.is_gone || self.state.tables().contains_key(name))
        });
        if touched.is_empty() {
            return Ok(());
        }
        self.maps.clear();
        let has_names =
            Variables::read(self.session().await?).await?.get("binlog_row_metadata") == "FULL";
        for (name, touch) in touched {
            self.window.iter_mut().for_each(|window| window.is_void |= window.table == name);
            let (old, start) =
                (self.state.tables().get(&name).cloned(), Start::File(open.end.clone(), None));
            let new = match touch.is_gone {
                true => None,
                false => Some(
                    self.resolve(&name, &start, has_names)
                        .await?
                        .or(touch.unchanged.clone())
                        .unwrap_or(Known::Unknown),
                ),
            };
            if new.as_ref().or(old.as_ref()) != Some(&Known::Sequence) {
                self.announce(open, event, (&name, &text), touch.is_truncated)?;
            }
            self.changed(open, &name, &touch, [old, new])?;
        }
        Ok(())
    }

    fn touch(&self, touched: &mut BTreeMap<TableName, Touch>, name: TableName, effect: Effect) {
        let (tables, gone) = (self.state.tables(), || Touch { is_gone: true, ..Touch::default() });
        let before = touched
            .get(&name)
            .map_or_else(|| tables.get(&name).cloned(), |it| it.unchanged.clone());
        let earlier = || Touch { unchanged: before.clone(), ..Touch::default() };
        match effect {
            Effect::Create { may_exist: true } if tables.contains_key(&name) => {}
            Effect::Create { .. } => {
                drop(touched.insert(
                    name,
                    Touch { stale: Some("it was created again"), ..Touch::default() },
                ))
            }
            Effect::CreateSequence => drop(
                touched
                    .insert(name, Touch { unchanged: Some(Known::Sequence), ..Touch::default() }),
            ),
            Effect::Drop => drop(touched.insert(name, gone())),
            Effect::DropDatabase => {
                touched.extend(
                    tables
                        .keys()
                        .filter(|it| it.database == name.database)
                        .map(|it| (it.clone(), gone())),
                );
            }
            Effect::RenameTo(to) => {
                touched.insert(name, gone());
                touched.insert(
                    to,
                    Touch {
                        is_filled: true,
                        stale: Some("another table took its name"),
                        ..earlier()
                    },
                );
            }
            Effect::Truncate => touched.entry(name).or_insert_with(earlier).is_truncated = true,
            Effect::ReplaceRows => {
                touched.entry(name).or_insert_with(earlier).stale =
                    Some("a statement added or removed rows")
            }
            Effect::Alter(added) => {
                let keeps_columns = added.is_some_and(|it| it.is_empty());
                touched.entry(name).or_insert_with(earlier).unchanged.take_if(|_| !keeps_columns);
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
        if self.is_withheld(name) {
            return Ok(());
        }
        let table = self.output.bare(name)?;
        if self.settings.is_per_table && self.settings.has_schema_changes && !open.is_repeat() {
            self.output.schema_change((&table, statement), open.origin(event, 0), open.after(0));
        }
        match is_truncate {
            true if !self.settings.skipped.truncate => {
                self.emit(open, &table, Op::Truncate, (event, 0))
            }
            false if !self.settings.is_per_table => {
                self.emit(open, &table, Op::Ddl { statement, is_inferred: false }, (event, 0))
            }
            _ => Ok(()),
        }
    }

    /// Stores a table's new definition, and has the table read if consumers lack its rows.
    fn changed(
        &mut self,
        open: &Open,
        name: &TableName,
        touch: &Touch,
        [old, new]: [Option<Known>; 2],
    ) -> Result<()> {
        self.state.set_table(name, new.clone());
        if new.as_ref().is_none_or(|it| *it == Known::Sequence) {
            while self.state.job(name).is_some() {
                self.end_job(
                    name,
                    "failed",
                    Some("the table was dropped or renamed".to_owned()),
                    &open.after(0),
                );
            }
            self.state
                .change_snapshots(name, |it| drop(it.last.take_if(|last| last.request.is_none())));
            return Ok(());
        }
        if old.is_none() && !self.output.history.knows(&name.to_string()) {
            if touch.is_filled {
                self.queue_first(name);
            }
            return Ok(());
        }
        let converted = match [&old, &new].map(|it| it.as_ref().and_then(Known::definition)) {
            [Some(old), Some(new)] => {
                // The progress is a key, and a renamed key column may have moved.
                if old.key != new.key {
                    self.state.change_job(name, Job::restart);
                }
                old.invalidated_by(new)
            }
            _ => (self.state.job(name).is_some() && old != new)
                .then(|| "it was altered during its snapshot".to_owned()),
        };
        let Some(reason) = touch.stale.map(str::to_owned).or(converted) else { return Ok(()) };
        let what = format!("table {name} changed without row events at {}: {reason}", open.end);
        self.stale(
            name,
            &reason,
            self.settings.handling(ChangeHandling::Warn),
            (code::TABLE_CHANGED, what),
        )
    }

    fn is_withheld(&self, name: &TableName) -> bool {
        self.state.job(name).is_some_and(|job| job.reach == Reach::Nothing)
    }

    /// Has a table read whose rows consumers do not have, if the snapshot mode reads data.
    pub(super) fn queue_first(&mut self, name: &TableName) {
        if self.settings.snapshot != SnapshotMode::NoData {
            let (reason, condition) =
                (Some("the first snapshot".to_owned()), self.settings.snapshot_condition(name));
            let is_repeat = self.output.history.knows(&name.to_string());
            let job = Job {
                is_first: true,
                is_repeat,
                reason,
                condition,
                reach: Reach::Nothing,
                ..Job::default()
            };
            self.state.change_snapshots(name, |it| it.jobs.push_front(job));
        }
    }

    /// Has a table read again, unless a job that covers it is still to begin.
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

    /// Responds to a table whose copies are no longer right.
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
                let remedy = format!(
                    "to read such tables again: {}",
                    patch("table.change.handling.mode=snapshot")
                );
                return Err(ConnectorError::stop(code, ErrorKind::Data, what, remedy));
            }
        }
        tracing::warn!(code, "{what}");
        Ok(())
    }

    /// Responds to a write that is logged as a statement. A stored function may write any table of its database.
    fn logged_as_text(&mut self, open: &Open, name: &TableName, is_call: bool) -> Result<()> {
        let names: Vec<TableName> = match is_call {
            true => self
                .state
                .tables()
                .keys()
                .filter(|it| it.database == name.database)
                .cloned()
                .collect(),
            false => self.settings.filter.matches(name).then(|| name.clone()).into_iter().collect(),
        };
        let handling = self.settings.change_handling.unwrap_or(ChangeHandling::Fail);
        let reason = "a session with binlog_format=STATEMENT or MIXED wrote to it";
        for name in names
            .iter()
            .filter(|it| handling == ChangeHandling::Fail || self.state.tables().contains_key(it))
            .collect::<Vec<_>>()
        {
            let what = format!(
                "the changes of table {name} at {} are not in the binary log: {reason}",
                open.start
            );
            self.stale(name, reason, handling, (code::STATEMENT_LOGGED, what))?;
        }
        Ok(())
    }

    /// Responds to rows that cannot be given their columns' names, and marks the gap (rule R5).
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
        let table = self.output.bare(name)?;
        self.emit(open, &table, Op::Gap { code: code::LAYOUT, what: &what }, (event, 0))
    }

    /// Returns what a table was at `start`. If table maps have names, today's definition will do.
    pub(super) async fn resolve(
        &mut self,
        name: &TableName,
        start: &Start,
        has_names: bool,
    ) -> Result<Option<Known>> {
        let session = session(&mut self.session, &self.source).await?;
        let found = match has_names {
            true => Some(catalog::definition(session, name).await?),
            false => self.lookahead.definition_at((&self.source, session), name, start).await?,
        };
        Ok(match found {
            Some(Found::Table(definition)) if has_names => Some(Known::Later(definition)),
            Some(Found::Table(definition)) => Some(Known::Exact(definition)),
            Some(Found::Other) => Some(Known::Sequence),
            _ => None,
        })
    }

    /// Prepares the rows after a table map that has not been seen. Returns `None` if they are not captured.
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
                "{name} is not in the dictionary for this user, so no snapshot has its earlier rows"
            ));
        }
        if definition.is_none() {
            let (session, start) = (
                session(&mut self.session, &self.source).await?,
                Start::File(open.start.clone(), None),
            );
            match self.lookahead.definition_at((&self.source, session), name, &start).await? {
                Some(Found::Table(found)) => {
                    definition = Definition::of_map(map, Some(&found), &self.lookahead.charsets);
                    self.state.set_table(name, Some(Known::Exact(found)));
                }
                Some(Found::Other) => return Ok(MappedRows::Ignored),
                Some(Found::Denied) => {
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
