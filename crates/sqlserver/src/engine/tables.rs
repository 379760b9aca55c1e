//! Follows the capture instances: new tables, switches, changed columns, and lost changes.

use std::sync::Arc;

use highwater_cdc::settings::ChangeHandling;
use highwater_cdc::task::now_us;
use highwater_cdc::{Op, Origin};
use highwater_connector::{ConnectorError, ErrorKind, Severity};

use super::Engine;
use crate::delivery::SourceBlock;
use crate::delivery::state::{Capture, Job};
use crate::error::{Result, code, lost_position, patch};
use crate::preflight::instances::{Continuity, choose, cleaned};
use crate::preflight::{Session, tables};
use crate::schema::{Instance, TableName, UserTables};
use crate::server::{history, user_tables};
use crate::settings::SnapshotMode;

impl Engine {
    /// Checks that the database has not been restored or replaced since the offset was stored, and
    /// still has all changes after the offset.
    pub(super) async fn check_history(&mut self) -> Result<()> {
        let is_changed = self.refresh().await?;
        self.compare_history().await?;
        self.adopt_tables(is_changed).await.map(drop)
    }

    pub(super) async fn compare_history(&mut self) -> Result<()> {
        let Session { connection, database, catalog, .. } = &mut self.session;
        let Some(oldest) = history::compare(connection, database, &self.offset).await? else {
            return Ok(());
        };
        let subject = format!("database {}", database.name);
        let known: Vec<_> = self.state.tables().values().filter_map(|it| it.capture).collect();
        let is_known = |instance| known.iter().any(|capture| capture.is(instance));
        if !known.is_empty() && !catalog.instances.iter().any(is_known) {
            return Err(lost_position(
                code::OTHER_DATABASE,
                format!(
                    "{subject} has other capture instances than before, and no changes between LSN {} \
                     and {oldest}; it is another database, or CDC was enabled again",
                    self.offset.lsn
                ),
            ));
        }
        self.choices()?;
        Err(cleaned(&subject, &self.offset, oldest))
    }

    async fn refresh(&mut self) -> Result<bool> {
        let Session { connection, database, catalog, .. } = &mut self.session;
        catalog.refresh(connection, &self.settings).await.map_err(|it| database.cdc_failure(it))
    }

    /// Rereads each capture instance's lowest available LSN, and fails if CDC cleanup has passed
    /// the offset. Returns true if the tables have changed, so that rows which were read before
    /// must be read again.
    pub(super) async fn follow_catalog(&mut self) -> Result<bool> {
        let is_changed = self.refresh().await?;
        if is_changed {
            self.compare_history().await?;
        }
        self.adopt_tables(is_changed).await
    }

    /// Returns the instance to read for each table.
    fn choices(&self) -> Result<Vec<(&str, &Instance, Continuity)>> {
        let mut choices = Vec::new();
        for (name, instances) in self.session.catalog.tables() {
            match choose(&instances, self.state.tables().get(name), self.offset.first_unread()) {
                Some((instance, Continuity::Cleaned)) if self.streams() => {
                    return Err(cleaned(name, &self.offset, instance.start));
                }
                choice => choices.extend(choice.map(|(instance, it)| (name, instance, it))),
            }
        }
        Ok(choices)
    }

    pub(super) fn streams(&self) -> bool {
        self.settings.snapshot != SnapshotMode::InitialOnly
    }

    /// Returns the stored tables that no longer have an instance, or are no longer selected.
    fn vanished(&self) -> Vec<(String, Option<Capture>)> {
        let gone = self.state.tables().iter().filter(|(name, _)| !self.session.catalog.has(name));
        gone.map(|(name, table)| (name.clone(), table.capture)).collect()
    }

    pub(super) fn has_lost_instance(&self) -> Result<bool> {
        let exists =
            |capture: &Capture| self.session.catalog.instances.iter().any(|it| capture.is(it));
        let is_gone = self.vanished().iter().any(|it| it.1.is_some_and(|it| !exists(&it)));
        let is_replaced = self.choices()?.iter().any(|it| it.2 == Continuity::Replaced);
        // A task that stops must leave its generation as it is.
        Ok((is_gone || is_replaced)
            && !(is_replaced && self.settings.handling == ChangeHandling::Fail))
    }

    /// Reconciles the tables with the catalog and the offset. Returns true if any table has
    /// changed.
    pub(super) async fn adopt_tables(&mut self, is_changed: bool) -> Result<bool> {
        let is_current = |name, id| self.tables.get(name).is_some_and(|it| it.instance.id == id);
        let due = self.choices()?.into_iter().filter(|it| is_changed || !is_current(it.0, it.1.id));
        let mut due: Vec<_> = due.map(|(_, instance, it)| (instance.clone(), it)).collect();
        if due.is_empty() && !is_changed {
            return Ok(false);
        }
        let all = user_tables(&mut self.session.connection).await?;
        for (name, capture) in self.vanished() {
            self.forget(&name, capture, &all)?;
        }
        // The positions of their DDL records must ascend.
        due.sort_by_key(|(instance, _)| instance.id.cast_unsigned());
        // A table that was read before keeps its topic, so that a collision is blamed on the new one.
        let names = due.iter().filter_map(|(instance, _)| instance.table.as_ref());
        for name in names.filter(|name| self.state.tables().contains_key(&name.qualified())) {
            self.output.topic(name)?;
        }
        let reads_new = self.offset.is_first || self.offset.state.is_some();
        for (instance, continuity) in &due {
            if let Some(name) = &instance.table {
                self.adopt((name, instance), *continuity, reads_new)?;
            }
        }
        let Session { database, catalog, .. } = &self.session;
        let found =
            tables::warnings(&self.settings, (database, catalog), &all, self.offset.first_unread());
        let found = found.into_iter().filter(|it| it.severity != Severity::Note).map(|it| it.what);
        let warnings: Vec<String> = found.collect();
        warnings
            .iter()
            .filter(|it| !self.warnings.contains(it))
            .for_each(|it| tracing::warn!("{it}"));
        self.warnings = warnings;
        Ok(true)
    }

    /// Stops reading a table.
    fn forget(&mut self, name: &str, capture: Option<Capture>, all: &UserTables) -> Result<()> {
        let table = all.iter().map(|it| &it.0).find(|it| it.qualified() == name);
        let Session { database, catalog, .. } = &self.session;
        let instance = catalog.instances.iter().find(|it| capture.is_some_and(|own| own.is(it)));
        if let Some(Instance { table: None, name: instance, .. }) = instance {
            let (schema, table) = name.split_once('.').unwrap_or(("dbo", name));
            let table = TableName { schema: schema.to_owned(), table: table.to_owned() };
            if self.settings.selects(&table, all) {
                // Only the capture job marks the instance of a dropped table, so this is retried.
                let what = format!(
                    "{name} is no longer visible to user {}, but its capture instance {instance} exists",
                    database.user
                );
                let remedy = format!(
                    "if the table was dropped, wait for the capture job's next scan; otherwise {}",
                    tables::denied(database, &table).remedy
                );
                let error = ConnectorError::again(code::PERMISSION, ErrorKind::Source, what);
                return Err(ConnectorError { remedy, ..error });
            }
        }
        self.tables.remove(name);
        self.output.topics.release(name);
        self.offset.reading.take_if(|it| it.table == name);
        match table.map(|it| self.settings.selects(it, all)) {
            Some(true) if capture.is_some() => {
                tracing::warn!("{name} has no capture instance any more, so its changes are lost");
                let state = self.state.table_mut(name);
                (state.capture, state.jobs) = (None, [].into());
                state.mark_stale("it has no capture instance".to_owned());
            }
            Some(true) => {}
            Some(false) => self.state.remove(name),
            None => {
                self.warn(format!(
                    "{name} was dropped or renamed; its last changes may be missing"
                ));
                self.state.remove(name);
            }
        }
        Ok(())
    }

    fn adopt(
        &mut self,
        (name, instance): (&TableName, &Instance),
        continuity: Continuity,
        reads_new: bool,
    ) -> Result<()> {
        let layout = Arc::clone(self.session.catalog.layout(instance, &self.session.database)?);
        let (id, mut at) = (name.qualified(), self.offset.lsn.sortable());
        let capture = self.state.tables().get(&id).and_then(|it| it.capture);
        let is_same = capture.is_some_and(|it| it.is(instance));
        let has_old_keys = self.output.history.knows(&id);
        // A switch has the same position after every restart. A change of a column has no known place.
        match continuity {
            Continuity::New => {}
            _ if is_same => at += &format!("~{:016x}", now_us()),
            _ => at += &format!("+{:08x}", instance.id),
        }
        if continuity == Continuity::Replaced {
            self.respond_to_loss(&id, instance)?;
        }
        let position = self.position();
        let (table, ddl) = self.output.table((name, instance, &layout), &at, position)?;
        if !is_same {
            let state = self.state.table_mut(&id);
            state.capture = Some(Capture::of(instance));
            if continuity != Continuity::New {
                tracing::info!("{id} is now read from capture instance {}", instance.name);
            } else if reads_new && self.settings.snapshot != SnapshotMode::NoData {
                state.jobs.push_back(Job { is_first: true, has_old_keys, ..Job::default() });
            }
        }
        let has_record = !self.settings.is_per_table && self.offset.partial.is_none();
        if has_record && continuity != Continuity::New && !ddl.is_empty() {
            self.save();
            let (position, lane) = (self.position(), Some(self.settings.login.database.as_str()));
            let time_us =
                self.offset.anchor.map_or_else(now_us, |it| self.session.clock.utc(it.time));
            let origin =
                Origin { lane, position: &at, count: Some(1), time_us, ..Origin::default() };
            let source = SourceBlock { commit: self.offset.lsn, change: None };
            let op = Op::Ddl { statement: &ddl, is_inferred: true, change: None };
            self.output.change((&table, op), (origin, source), |_| Arc::clone(&position))?;
            self.output.records.last_mut().into_iter().for_each(|it| it.boundary = true);
        }
        self.tables.insert(id, Arc::new(table));
        Ok(())
    }

    /// Applies `table.change.handling.mode` to a table whose capture instance was replaced (rule
    /// R7).
    fn respond_to_loss(&mut self, table: &str, instance: &Instance) -> Result<()> {
        let reason = format!(
            "its capture instance was replaced by {}, which begins at LSN {}",
            instance.name, instance.start
        );
        let what = format!("changes of {table} may be missing: {reason}");
        match self.settings.handling {
            ChangeHandling::Fail => {
                let remedy = format!(
                    "to read the table again: {}; or, to continue without those changes: {}",
                    patch("table.change.handling.mode=snapshot"),
                    patch("table.change.handling.mode=warn")
                );
                return Err(ConnectorError::stop(
                    code::TABLE_CHANGED,
                    ErrorKind::Data,
                    what,
                    remedy,
                ));
            }
            ChangeHandling::Warn => self.state.table_mut(table).mark_stale(reason),
            ChangeHandling::Snapshot => {
                self.offset.reading.take_if(|it| it.table == table);
                let job = Job { reason: Some(reason), has_old_keys: true, ..Job::default() };
                self.state.table_mut(table).jobs.push_front(job);
            }
        }
        tracing::warn!("{what}");
        Ok(())
    }
}
