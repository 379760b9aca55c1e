//! Polls one table in rounds: its definition, its future rows, its changes, and its deletes.
//!
//! A *future row* has a timestamp ahead of the instance's clock. A *barrier* is a time up to which
//! all changes are requested. A table *passes* it by completing a round that began after that time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::Cell;
use highwater_cdc::schema::TableSchema;
use highwater_cdc::source::QualifiedName;
use tokio::time::Instant;

use super::catalog::{self, DELETED_CLASS, UPDATED};
use super::checks;
use super::fields::{Field, ID, Image};
use super::journal::{self, Journal};
use super::offset::TableState;
use super::output::warn;
use super::scan::Scan;
use super::settings::DIALECT;
use super::task::{Result, Trail};
use super::versions::{Version, Versions};
use crate::client::Client;
use crate::clock::Second;
use crate::error::Error;
use crate::query::{BaseQuery, is_name};
use crate::row::Row;
use crate::source::feeds::{deleted_id, still_deleted};
use crate::source::page::PositionedRow;
use crate::source::stepped_reader::{PollStep, SteppedReader};
use crate::source::table::{CLASS, MOD_COUNT, Table};
use crate::source::window::Cursor;

/// The pause after a scan for future rows, in poll intervals for each of its pages.
const FUTURE_PAUSE: u32 = 2;

/// Maximum number of skipped rows per table that are remembered, so that each has only one gap.
const REMEMBERED_GAPS: usize = 10_000;

/// A search for the rows whose timestamp is after `from`.
struct FutureScan {
    scan: Scan,
    from: Second,
    found: BTreeSet<String>,
    pages: u32,
}

enum Stage {
    Resting,
    Future(Box<FutureScan>),
    Changes,
    Deletes,
}

/// A table that the task follows.
pub(super) struct Polled {
    pub(super) name: QualifiedName,
    pub(super) table: Table,
    pub(super) fields: Vec<Field>,
    /// The inactive fields, each with the table's position when that was noticed.
    pub(super) inactive: BTreeMap<String, Second>,
    /// The fields that are left out because of their type, unless they are requested.
    pub(super) omitted: BTreeSet<String>,
    /// The fields that rows have lacked, for which the dictionary was already asked.
    pub(super) lacking: BTreeSet<String>,
    /// The tables of the entries, if this is the journal table.
    pub(super) journal: Option<Journal>,
    /// The schema of the table's records, once this task has described it.
    pub(super) schema: Option<TableSchema>,
    pub(super) versions: Versions,
    changes: SteppedReader,
    /// The reader of `sys_audit_delete`, unless the user cannot read it.
    deletes: Option<SteppedReader>,
    pub(super) classes: BTreeSet<String>,
    /// Whether the table is known to extend no other.
    pub(super) is_base_table: bool,
    /// The versions of the skipped rows that have a gap record.
    gaps: BTreeSet<u128>,
    stage: Stage,
    /// The time of the next step. The `_due` fields below schedule the optional parts of a round.
    pub(super) due: Instant,
    pub(super) definition_due: Instant,
    deletes_due: Instant,
    future_due: Instant,
    /// The barrier that the current round passes.
    barrier: Option<Second>,
    /// The newest barrier that a round has passed.
    pub(super) passed: Option<Second>,
    pub(super) read_until: Second,
}

impl Polled {
    pub(super) fn new(
        client: &Arc<Client>,
        name: QualifiedName,
        table: Table,
        state: &TableState,
    ) -> Self {
        let now = Instant::now();
        Self {
            name,
            fields: state.fields.clone(),
            inactive: BTreeMap::new(),
            omitted: state.omitted.clone(),
            lacking: BTreeSet::new(),
            journal: None,
            schema: None,
            versions: Versions(state.future.clone()),
            changes: SteppedReader::new(client, table.cursors_only(), state.changes.second),
            deletes: None,
            classes: state.classes.clone(),
            is_base_table: false,
            gaps: BTreeSet::new(),
            stage: Stage::Resting,
            due: now,
            definition_due: now,
            deletes_due: now,
            future_due: now,
            barrier: None,
            passed: None,
            read_until: Second(state.changes.second),
            table,
        }
    }

    pub(super) fn schema(&self) -> Result<&TableSchema> {
        self.schema.as_ref().ok_or_else(|| DIALECT.transient("the table is not described"))
    }

    pub(super) fn image<'a>(&'a self, row: &'a Row) -> Image<'a> {
        Image { fields: &self.fields, row, missing: Cell::Unavailable, inactive: &self.inactive }
    }

    /// Returns true if the timestamp and `sys_mod_count` tell a row's versions apart. Without that
    /// count, only the values distinguish two updates within one second.
    pub(super) fn has_versions(&self) -> bool {
        self.table.time_column != UPDATED
            || self.fields.iter().any(|field| field.name == MOD_COUNT)
                && !self.lacking.contains(MOD_COUNT)
    }

    /// Returns the settings with which changes are listed.
    fn listing(&self) -> Table {
        let mut table = self.table.cursors_only();
        if !self.has_versions() {
            table.columns.clear();
        } else if self.journal.is_some() {
            table.columns.extend(journal::OWNER_COLUMNS.map(str::to_owned));
        }
        table
    }

    /// Makes the reader forget `row`, so that it is returned again if a later poll lists it.
    pub(super) fn list_again(&mut self, row: &PositionedRow) {
        self.changes.reader.forget(row);
    }

    /// Continues the poll of changes with another timestamp field.
    pub(super) fn poll_by(&mut self, client: &Arc<Client>, column: &str) {
        column.clone_into(&mut self.table.time_column);
        self.changes = SteppedReader::new(client, self.table.cursors_only(), self.read_until.0);
        self.versions.0.clear();
        self.future_due = Instant::now();
    }

    /// Returns the barrier that a round would pass if it began `now`.
    fn passable_barrier(&self, barrier: Option<Second>, now: Option<Second>) -> Option<Second> {
        let horizon = now.map(|now| now.minus(self.table.lag + 1));
        barrier.filter(|_| self.passed < barrier && barrier <= horizon)
    }

    pub(super) fn has_work(&self, barrier: Option<Second>, now: Option<Second>) -> bool {
        self.due <= Instant::now() || self.passable_barrier(barrier, now).is_some()
    }

    /// Remembers a row that was delivered outside the poll of changes.
    pub(super) fn remember(&mut self, row: &Row) {
        let version = Version::of(row, &self.table.time_column);
        let passed = self.read_until.minus(self.table.overlap);
        self.versions.remember(row.text(ID).unwrap_or_default(), version, passed);
    }
}

impl Trail {
    /// Performs the next step of a table's round, which delivers at most one page.
    pub(super) async fn poll(&mut self, polled: &mut Polled) -> Result<()> {
        polled.due = Instant::now();
        polled.stage = match std::mem::replace(&mut polled.stage, Stage::Resting) {
            Stage::Resting => self.begin_round(polled).await?,
            Stage::Future(search) => self.read_future(polled, search).await?,
            Stage::Changes => self.read_changed(polled).await?,
            Stage::Deletes => self.read_deleted(polled).await?,
        };
        if matches!(polled.stage, Stage::Resting) {
            polled.passed = polled.passed.max(polled.barrier.take());
            polled.due = Instant::now() + polled.table.interval;
        }
        self.store_future(polled);
        Ok(())
    }

    pub(super) fn store_future(&mut self, polled: &Polled) {
        let Ok(now) = self.client.now() else { return };
        let future = polled.versions.stored(now);
        self.context.state.change_table(&polled.name, |state| state.future = future);
    }

    async fn begin_round(&mut self, polled: &mut Polled) -> Result<Stage> {
        let now = self.now()?;
        polled.barrier = polled.passable_barrier(self.barrier, Some(now));
        let is_due = |at: Instant| at <= Instant::now();
        let is_forced = polled.barrier.is_some();
        if is_forced || is_due(polled.definition_due) {
            self.refresh(polled, &[]).await?;
        }
        if is_forced || is_due(polled.deletes_due) {
            self.follow_deletes(polled).await?;
        }
        if !is_forced && !is_due(polled.future_due) {
            return Ok(Stage::Changes);
        }

        // The poll of changes that follows covers the time up to a barrier.
        let from = polled.barrier.unwrap_or(now.plus(1));
        let mut table = polled.table.cursors_only();
        table.query =
            table.query.intersection(&self.query(&format!("{}>{from}", table.time_column))?);
        let scan = Scan::new(table, None);
        let found = BTreeSet::new();
        Ok(Stage::Future(Box::new(FutureScan { scan, from, found, pages: 0 })))
    }

    pub(super) fn query(&self, text: &str) -> Result<BaseQuery> {
        BaseQuery::parse(text).map_err(|why| DIALECT.wrong_config(format!("the condition {why}")))
    }

    async fn follow_deletes(&mut self, polled: &mut Polled) -> Result<()> {
        polled.deletes_due = Instant::now() + self.context.settings.dictionary_interval;
        if self.context.shared().skipped.delete {
            return Ok(());
        }
        let client = Arc::clone(&self.client);
        let table = &polled.name.table;
        let hierarchy = self.request(table, catalog::classes(&client, table)).await?;
        let finding = checks::unknown_classes(table, &hierarchy, &polled.fields);
        warn(&mut self.context, "classes", table, finding);
        self.context.state.change_table(&polled.name, |state| state.note_hierarchy(&hierarchy));
        if polled.deletes.is_none() || !hierarchy.classes.is_subset(&polled.classes) {
            polled.classes.extend(hierarchy.classes);
            self.open_deletes(polled);
        }
        Ok(())
    }

    fn open_deletes(&self, polled: &mut Polled) {
        let state = self.context.state.tables().get(&polled.name);
        let audit = catalog::deletes(&polled.table, &polled.classes).zip(state);
        polled.deletes =
            audit.map(|(it, state)| SteppedReader::new(&self.client, it, state.deletes.second));
    }

    /// Follows the deletes of the classes of `rows`, which the hierarchy may hide. The rows have
    /// just been read, so the position has passed none of their deletes.
    pub(super) fn note_classes(&mut self, polled: &mut Polled, rows: &[Row]) {
        let classes = rows.iter().filter_map(|row| row.text(CLASS));
        let is_new = |class: &&str| is_name(class) && !polled.classes.contains(*class);
        let new: BTreeSet<_> = classes.filter(is_new).map(str::to_owned).collect();
        if new.is_empty() {
            return;
        }
        polled.classes.extend(new);
        self.context.state.change_table(&polled.name, |it| it.classes.clone_from(&polled.classes));
        if polled.deletes.is_some() {
            self.open_deletes(polled);
        }
    }

    /// Delivers the new versions among the next future rows. The cursor never moves to them,
    /// because it would pass all changes until then.
    async fn read_future(
        &mut self,
        polled: &mut Polled,
        mut search: Box<FutureScan>,
    ) -> Result<Stage> {
        let client = Arc::clone(&self.client);
        let name = polled.name.table.clone();
        let mut changed = Vec::new();
        for row in self.request(&name, search.scan.next_page(&client)).await? {
            let id = row.text(ID).unwrap_or_default().to_owned();
            let version = Version::of(&row, &polled.table.time_column);
            // An instance that ignores the condition returns all rows, and the next stage stops.
            let time = row.text(&polled.table.time_column).and_then(Second::parse);
            if let Some(second) = time.filter(|time| *time > search.from) {
                if !polled.versions.has(&id, version.as_ref()) {
                    changed.push(Cursor { second, id: id.clone() });
                }
                search.found.insert(id);
            }
        }

        let rows: Vec<_> = self.fetch(polled, &changed).await?.into_values().flatten().collect();
        self.prepare_for(polled, &rows).await?;
        rows.iter().for_each(|row| polled.remember(row));
        for chosen in self.choose(polled, rows).await? {
            self.write_row(polled, &chosen, None)?;
        }

        search.pages += 1;
        if !search.scan.is_complete() {
            return Ok(Stage::Future(search));
        }

        polled.versions.forget_vanished(search.from, &search.found);
        let pause = polled.table.interval.saturating_mul(FUTURE_PAUSE.saturating_mul(search.pages));
        polled.future_due = Instant::now() + pause.min(Duration::from_secs(3_600));
        Ok(Stage::Changes)
    }

    async fn read_changed(&mut self, polled: &mut Polled) -> Result<Stage> {
        let name = polled.name.table.clone();
        polled.changes.reader.table = Arc::new(polled.listing());
        let page = match self.request(&name, polled.changes.step()).await? {
            PollStep::Rows(page) => page,
            PollStep::End(horizon) => {
                let horizon = horizon.unwrap_or(polled.read_until);
                let overlap = polled.table.overlap;
                polled.read_until = horizon;
                polled.versions.forget_until(horizon);
                let pass = |it: &mut TableState| it.changes.pass_poll(horizon.0, overlap);
                self.context.state.change_table(&polled.name, pass);
                let omissions = polled.changes.reader.read_status.borrow().omissions.clone();
                warn(&mut self.context, "omissions", &name, omissions.findings(&polled.table));
                return Ok(Stage::Deletes);
            }
        };
        let skipped = std::mem::take(&mut polled.changes.reader.skipped_versions);
        if polled.gaps.len() > REMEMBERED_GAPS {
            polled.gaps.clear();
        }

        for version in skipped {
            if polled.gaps.insert(version) {
                self.write_gap(polled)?;
            }
        }

        let last = page.last().map(|last| last.cursor.second);
        self.write_listed(polled, page).await?;
        if let Some(second) = last {
            polled.read_until = polled.read_until.max(second);
            self.context.state.change_table(&polled.name, |it| it.changes.pass_row(second.0));
        }
        Ok(Stage::Changes)
    }

    async fn read_deleted(&mut self, polled: &mut Polled) -> Result<Stage> {
        let client = Arc::clone(&self.client);
        let name = polled.name.table.clone();
        let Some(feed) = &mut polled.deletes else { return Ok(Stage::Resting) };
        let mut page = match self.watch(feed.step()).await {
            Ok(PollStep::Rows(page)) => page,
            Ok(PollStep::End(horizon)) => {
                let is_hiding = feed.reader.read_status.borrow().omissions.hidden_rows > 0;
                let finding = is_hiding.then(|| checks::no_deletes(&name, checks::HIDDEN_DELETES));
                warn(&mut self.context, "deletes", &name, finding);
                let horizon = horizon.map_or(0, |it| it.0);
                let overlap = polled.table.overlap;
                let pass = |it: &mut TableState| it.deletes.pass_poll(horizon, overlap);
                self.context.state.change_table(&polled.name, pass);
                return Ok(Stage::Resting);
            }
            Err(error) if checks::is_instance_wide(&error) => {
                return Err(self.context.settings.failure(&name, &error));
            }
            // The position stays, so the deletes arrive once the user may read them.
            Err(error) => {
                let finding = checks::no_deletes(&name, &Error::Deletes(error.into()).to_string());
                warn(&mut self.context, "deletes", &name, [finding]);
                polled.deletes = None;
                return Ok(Stage::Resting);
            }
        };
        let last = page.last().map(|last| last.cursor.second);
        page.retain(|it| {
            it.row().text(DELETED_CLASS).is_some_and(|it| polled.classes.contains(it))
        });
        let mut restored: BTreeMap<_, _> =
            page.iter().map(|audit| (deleted_id(audit), audit.cursor.second)).collect();
        for audit in self.request(&name, still_deleted(&client, &polled.table, page)).await? {
            let id = deleted_id(&audit);
            self.write_delete(polled, &id, audit.cursor.second)?;
            restored.remove(&id);
        }
        let restored: Vec<_> =
            restored.into_iter().map(|(id, second)| Cursor { second, id }).collect();
        self.write_restored(polled, &restored).await?;

        if let Some(second) = last {
            self.context.state.change_table(&polled.name, |it| it.deletes.pass_row(second.0));
        }
        Ok(Stage::Deletes)
    }
}
