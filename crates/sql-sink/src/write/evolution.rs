//! Applies a source table's schema changes: finds its target table by id, and runs the steps that
//! `evolve` plans.
//!
//! Each function here runs twice for a record that changes a table. The first run is a
//! [`Mode::Probe`], which stops before the first statement. The writer then applies all earlier
//! records, and the second run makes the changes.

use std::sync::Arc;

use highwater_connector::Retry;
use highwater_connector::remedy::RESTART;

use super::apply::Applier;
use crate::error::{Cause, Result, SinkError, code, retry};
use crate::evolve::{Mapping, Planner, Step};
use crate::record::{Action, Change, Identity, SOURCE_PARTITION, Shape, source_table};
use crate::settings::Evolution;
use crate::sql::Table;
use crate::target::{CopyEvent, not_defined};
use crate::types::Engine;

/// The maximum number of schema change steps that one record may cause. It leaves room for several
/// steps on each of PostgreSQL's 1,600 columns.
const MAX_STEPS: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// A dry run that only determines whether a schema change is needed. It must not alter any
    /// table, because earlier records may not have been written yet.
    Probe,
    Change,
}

/// The result of looking up the target table for a record.
pub(super) enum Placement {
    /// The target table needs a schema change before the record can be written.
    Due,
    /// The record is ignored, because its table has been dropped.
    Nowhere,
    /// The table and its columns are found by the record's names, without ids.
    ByName(Arc<Shape>),
    Mapped {
        /// The table name and columns that the record needs in the target. For a record of a
        /// partition, they are those of the partitioned table.
        wanted: Arc<Shape>,
        /// The record's column layout, with the actual names of the target table and its columns.
        placed: Arc<Shape>,
        /// The mapping from the source table to the target table. It is stored once the target
        /// table exists.
        mapping: Box<Mapping>,
    },
}

/// The record whose target table is being determined, with the ids of its source table.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) shape: &'a Arc<Shape>,
    pub(super) identity: &'a Identity,
    pub(super) action: &'a Action,
    pub(super) mode: Mode,
}

impl Subject<'_> {
    /// Returns true for a control record in a trail, which reports that a snapshot began or ended,
    /// or that a change was skipped.
    ///
    /// Such a record never alters the target table, because it can refer to an outdated table
    /// description. That happens, for example, with the empty snapshot of a renamed table.
    pub(super) const fn is_mark(&self) -> bool {
        self.identity.is_trail
            && matches!(self.action, Action::SnapshotBegin | Action::SnapshotEnd | Action::Gap)
    }
}

impl Applier {
    /// Applies the schema change that a record needs to the target table. If `is_open` is true, the
    /// change runs in the open PostgreSQL transaction.
    pub(super) async fn evolve(&mut self, change: &Change, is_open: bool) -> Result<()> {
        // PostgreSQL cannot alter a table whose deferred constraints are pending.
        self.target
            .execute(if is_open { "SET CONSTRAINTS ALL IMMEDIATE" } else { "BEGIN" })
            .await?;
        let released = self.release_waiting(&change.shape).await?;
        self.statements.clear();
        self.forget_altered(&change.shape);
        self.bind(change, Mode::Change, false).await?;
        self.migrate_waiting(&change.shape, &released.mappings).await?;
        // The drop of a column that lacked values has cleared the report of the lost rows.
        if let Some(identity) = change.shape.identity.as_ref().filter(|_| released.has_lost_rows) {
            let root = identity.root.as_ref().and_then(|root| root.identity.as_ref());
            let mapping = self.mappings.get(&root.unwrap_or(identity).table_id);
            if let Some(mapping) = mapping.filter(|mapping| !mapping.is_dropped).cloned() {
                self.note_copy(&mapping, CopyEvent::Unfilled).await?;
            }
        }

        self.forget_altered(&change.shape);
        self.target
            .execute(if is_open { "SET CONSTRAINTS ALL DEFERRED" } else { "COMMIT" })
            .await
            .map(drop)
    }

    /// Returns true if table renames, drops and partition changes from this source table are
    /// applied to the target. That requires `schema.evolution=follow` and a trail topic.
    pub(super) fn follows_tables(&self, identity: &Identity) -> bool {
        self.settings.evolution == Evolution::Follow && identity.is_trail
    }

    pub(super) async fn place(&mut self, change: &Change, mode: Mode) -> Result<Placement> {
        let Change { shape, action, .. } = change;
        let Some(identity) = &shape.identity else {
            let is_ddl = *action == Action::Alter;
            // The empty snapshot after a drop can lack the table's id.
            let is_held = action.row().is_none() && self.is_held(&shape.table);
            return Ok(if is_ddl || is_held || self.marks_former_name(change).await? {
                Placement::Nowhere
            } else {
                Placement::ByName(Arc::clone(shape))
            });
        };

        let subject = Subject { shape, identity, action, mode };
        if identity.former_parents.is_some() && !self.follows_tables(identity) {
            return Ok(Placement::Nowhere);
        }
        if self.follows_tables(identity)
            && let Some(placement) = self.place_partition(subject).await?
        {
            return Ok(placement);
        }
        self.place_table(subject).await
    }

    /// Returns true for the empty snapshot that follows a rename in MySQL, if the rule `rename` gives
    /// the old and the new name the same copy.
    async fn marks_former_name(&mut self, change: &Change) -> Result<bool> {
        let Change { shape, action, .. } = change;
        let is_mark = matches!(action, Action::SnapshotBegin | Action::SnapshotEnd);
        if !is_mark || self.settings.evolution != Evolution::Follow {
            return Ok(false);
        }
        if self.mappings.is_empty() {
            self.mapping("").await?;
        }

        let is_its_copy = |own: &&Mapping| own.is_renamed && own.table == shape.table;
        let mut copies = self.mappings.values().filter(is_its_copy);
        Ok(copies.any(|own| !own.is_dropped && !own.is_shared && own.origin != shape.source))
    }

    /// Determines the target table for a record from its shape, without the special handling of
    /// partitions.
    pub(super) async fn place_table(&mut self, subject: Subject<'_>) -> Result<Placement> {
        let Subject { shape, identity, mode, .. } = subject;
        let mut stored = self.mapping(&identity.table_id).await?;
        if let Some(before) = &identity.before
            && stored
                .as_ref()
                .is_none_or(|mapping| mapping.columns.is_empty() && !mapping.is_dropped)
        {
            stored = self.adopt(&identity.table_id, before, stored).await?;
        }

        let is_moved = stored.as_ref().is_some_and(|mapping| mapping.origin != shape.source);
        let is_gone =
            identity.is_dropped || stored.as_ref().is_some_and(|mapping| mapping.is_dropped);
        let has_lost_name = stored
            .as_ref()
            .is_some_and(|own| own.table == own.aside_name() && !own.columns.is_empty());
        if subject.is_mark() && (is_moved || is_gone || has_lost_name) {
            // Only an exact copy has lost its rows already.
            let is_done =
                self.follows_tables(identity) && (!is_gone || self.settings.is_exact_copy());
            let is_known = stored.as_ref().is_some_and(|mapping| !mapping.is_shared);
            return Ok(if is_done && is_known {
                Placement::Nowhere
            } else {
                Placement::ByName(shape.bare())
            });
        }

        // The partitioned table stays where it is, until a record says what it is called now.
        if self.gives_root_a_taken_name(subject)
            && let Some(own) = stored.clone().filter(|own| !own.is_shared && !own.is_dropped)
            && self.target.describe(&own.table).await?.is_some()
        {
            let shape = &shape.modified(|root| {
                (root.table, root.source) = (own.wanted.clone(), own.origin.clone());
            });
            return self.follow_columns(Subject { shape, ..subject }, own).await;
        }

        let is_aside = |mapping: &Mapping| mapping.table == mapping.aside_name();
        let is_renamed = self.is_named_by_rule(shape);
        let follows_rule = |mapping: &Mapping| is_renamed || mapping.is_renamed;
        let mut mapping = match stored {
            Some(mapping) if mapping.is_shared => return Ok(by_name(subject)),
            Some(mapping) if mapping.is_dropped => return Ok(Placement::Nowhere),
            _ if identity.is_dropped && mode == Mode::Probe => return Ok(Placement::Due),
            _ if identity.is_dropped => {
                let mapping = stored.unwrap_or_else(|| Mapping::new(&identity.table_id, shape));
                return self.drop_copy(subject, mapping).await.map(|()| Placement::Nowhere);
            }
            Some(mapping) if mapping.wanted == shape.table && !is_moved && !is_aside(&mapping) => {
                mapping
            }
            _ if mode == Mode::Probe && (stored.is_some() || self.must_vacate(subject)) => {
                return Ok(Placement::Due);
            }
            // Otherwise the name format has changed, which renames nothing.
            Some(mapping)
                if self.follows_tables(identity)
                    && (is_moved || is_aside(&mapping) || follows_rule(&mapping)) =>
            {
                self.move_copy(subject, mapping).await?
            }
            _ => match self.claim_name(subject, stored.as_ref()).await? {
                Some(mapping) => mapping,
                None => return Ok(by_name(subject)),
            },
        };
        mapping.is_renamed = is_renamed;
        mapping.has_masked_key |= self.masks_key(shape);
        self.follow_columns(subject, mapping).await
    }

    /// Returns true if the rule `rename` gives a shape's table its name.
    pub(super) fn is_named_by_rule(&self, shape: &Shape) -> bool {
        let Some((_, table)) = &shape.source else { return false };
        self.settings.selection.copy_name(&source_table(table).to_string()).is_some()
    }

    /// Returns true if the rules mask a key column of a shape's table.
    fn masks_key(&self, shape: &Shape) -> bool {
        let Some((_, table)) = &shape.source else { return false };
        let rules = self.settings.selection.shape_of(&source_table(table).to_string());
        let Some(Ok(rules)) = rules else { return false };

        let key: Vec<&str> = rules.description().key_columns().collect();
        let masked = rules.columns().iter().filter(|column| column.mask.is_some());
        masked.filter_map(|column| column.target.as_deref()).any(|name| key.contains(&name))
    }

    /// Returns true for a begin mark of a table that is being rebuilt. Its description is the current
    /// one, and no row may follow that would give the table the columns of changed rules.
    fn begins_rebuild(&self, subject: Subject<'_>) -> bool {
        let is_rebuilt =
            |table: String| self.rebuilds.is_requested(&source_table(&table).to_string());
        *subject.action == Action::SnapshotBegin
            && subject.shape.copy_name().source.is_some_and(is_rebuilt)
    }

    async fn follow_columns(
        &mut self,
        subject: Subject<'_>,
        mut mapping: Mapping,
    ) -> Result<Placement> {
        let Subject { shape, identity, action, mode } = subject;
        let settings = Arc::clone(&self.settings);
        let collation = self.target.collation();
        let engine = settings.engine();
        let Some(mut table) = self.find_copy(subject, &mut mapping).await? else {
            (mapping.columns, mapping.marker, mapping.table) =
                (Vec::new(), None, mapping.wanted.clone());
            return Ok(mapped(subject, mapping, false));
        };

        let is_new = mapping.columns.is_empty();
        // Per-table topics have no order across partitions, so an older description can come later.
        let is_outdated = !identity.is_trail && identity.revision < mapping.revision;
        let needs_column = shape.column_by_id(SOURCE_PARTITION).is_some()
            && mapping.column(SOURCE_PARTITION).is_none();
        let is_passive = !is_new
            && !needs_column
            && !self.begins_rebuild(subject)
            && (is_outdated || subject.is_mark() && mapping.generation == identity.generation);
        let applied = mapping.clone();
        let mut filled = Vec::new();
        for _ in 0..MAX_STEPS {
            let lost = mapping.locate(engine, shape, &table);
            mapping.unfilled.extend(lost.into_iter().filter(|_| !is_passive));
            let planner = Planner {
                settings: &settings,
                collation,
                shape,
                identity,
                table: &table,
                is_ddl: *action == Action::Alter,
            };
            let step = match is_passive {
                true => planner.late_drop(&mut mapping).filter(|_| !is_outdated),
                // The table is first checked not to be the source, under its own names.
                false
                    if is_new && mode == Mode::Probe && !self.may_write(shape, action).await? =>
                {
                    return Ok(Placement::Nowhere);
                }
                false => planner.next_step(&mut mapping)?,
            };
            // A change that somebody has made already also waits, or a replay would undo it.
            let discards = !identity.exposed.is_empty() && self.follows_tables(identity);
            let changes_rows = discards || !identity.defaults.is_empty();
            if mode == Mode::Probe
                && (step.is_some() || changes_rows || mapping.contradicts(&applied))
            {
                return Ok(Placement::Due);
            }

            let Some(mut step) = step else {
                if !identity.defaults.is_empty() {
                    self.finish_defaults(&planner, &mut mapping, &filled).await?;
                }
                if discards {
                    self.discard_exposed(&planner, &mut mapping).await?;
                }
                return Ok(mapped(subject, mapping, is_passive));
            };

            if let Step::AddKey { names } = &mut step {
                self.follower.order_key(&settings, shape, names).await;
            }

            self.store(&mapping).await?;
            if !self.add_with_default(&planner, &step, &mapping, &mut filled).await? {
                self.run_step(&planner, &step, &mut mapping).await?;
            }
            self.store(&mapping).await?;
            table = self.target.described(&mapping.table).await?;
        }
        Err(not_settled(shape))
    }

    /// Sets target columns to NULL after a rename has made them match an exclusion or masking rule.
    ///
    /// The target still has the unmasked values from before the rename. Only a snapshot can supply
    /// the masked values.
    async fn discard_exposed(
        &mut self,
        planner: &Planner<'_>,
        mapping: &mut Mapping,
    ) -> Result<()> {
        for id in &planner.identity.exposed {
            let name = mapping.column(id).map(|column| &column.name);
            let column = name.and_then(|name| planner.table.column(self.settings.engine(), name));
            let Some(column) = column.filter(|column| !column.is_generated) else { continue };
            let relax = (!column.is_nullable).then(|| Step::Relax { name: column.name.clone() });
            for step in relax.into_iter().chain([Step::Clear { name: column.name.clone() }]) {
                let sql = step.sql(planner);
                if let Err(error) = self.alter(&sql).await {
                    return Err(self.not_altered(error, &sql));
                }
            }
            mapping.unfilled.extend(planner.shape.column_by_id(id).map(|_| id.clone()));
        }
        Ok(())
    }

    async fn run_step(
        &mut self,
        planner: &Planner<'_>,
        step: &Step,
        mapping: &mut Mapping,
    ) -> Result<()> {
        let sql = step.sql(planner);
        if let Step::Inspect { id, name } = step {
            self.accept_values(planner.table, name).await?;
            let has_values = !self.target.query(&sql).await?.is_empty();
            mapping.unfilled.extend(has_values.then(|| id.clone()));
        } else if let Err(error) = self.alter(&sql).await {
            // The statement of a previous task may have completed meanwhile.
            let is_changed = |now: Table| now.columns != planner.table.columns;
            if error.retry == Retry::Never
                && (is_changed(self.target.described(&mapping.table).await?)
                    || self.clear_way(planner.table, &sql).await?)
            {
                return Ok(());
            }
            return self.recover(planner, step, mapping, error).await;
        }
        step.record(mapping);
        Ok(())
    }

    /// Recovers from a column type change or key change that failed because of existing data.
    /// Discards the column's values or all rows, and then retries the change.
    ///
    /// The source connector takes a new snapshot after such a change. Until then, the target table
    /// is reported as incomplete.
    async fn recover(
        &mut self,
        planner: &Planner<'_>,
        step: &Step,
        mapping: &mut Mapping,
        error: SinkError,
    ) -> Result<()> {
        let sql = step.sql(planner);
        let is_partition = planner.identity.partition.is_some();
        let is_about_values = error.code == code::RECORD && self.settings.is_exact_copy();
        match step {
            // Partitions with keys of their own can have equal keys.
            Step::AddKey { .. } if is_about_values && is_partition => {
                mapping.key = planner.shape.key_ids();
                return Ok(());
            }
            // A view may be the reason why the old table's copy was kept.
            Step::Drop { name } if mapping.is_surplus(name) && error.retry == Retry::Never => {
                tracing::warn!(
                    "table {} keeps columns of the source table that had its name before, because {}; \
                     to remove the first of them, drop what depends on it and run: {sql}",
                    mapping.table,
                    error.what
                );
                mapping.drops_inherited = false;
                return Ok(());
            }
            Step::AddKey { .. } | Step::Retype { .. }
                if is_about_values && planner.identity.is_trail => {}
            _ => return Err(self.step_refused(planner, step, error, &sql).await),
        }

        if mapping.is_adopted {
            let occasion = format!("{} {}", mapping.id, planner.identity.revision);
            let held = Mapping::held(&mapping.wanted, &occasion);
            self.hold_rows(held, planner.table, "TRUE").await?;
        }

        mapping.unfilled.push(mapping.id.clone());
        self.store(mapping).await?;
        let statements = match step.without_values(planner) {
            Some(statements) => statements,
            None => {
                self.check_emptying(&self.bare_binding(planner.shape, planner.table)?).await?;
                self.empty(planner.shape, planner.table).await?;
                vec![sql]
            }
        };
        for sql in statements {
            if let Err(error) = self.alter(&sql).await {
                return Err(self.step_refused(planner, step, error, &sql).await);
            }
        }
        step.record(mapping);
        Ok(())
    }

    /// Returns the error for a schema change statement `sql` that the target rejected.
    ///
    /// If foreign keys use the affected columns, the error's remedy is to drop those foreign keys.
    /// Running the statement manually would fail too.
    async fn step_refused(
        &mut self,
        planner: &Planner<'_>,
        step: &Step,
        error: SinkError,
        sql: &str,
    ) -> SinkError {
        let error = self.not_altered(error, sql);
        let table = planner.table;
        let columns = match (step, &table.primary_key) {
            _ if error.retry == Retry::Backoff || !table.is_linked => return error,
            (Step::Retype { name, .. } | Step::Drop { name }, _) => std::slice::from_ref(name),
            (Step::DropKey, Some((_, key))) => key,
            _ => return error,
        };
        let removals =
            self.target.foreign_key_removals(&table.name, columns, true).await.unwrap_or_default();
        dropping_keys(error, &removals)
    }

    /// Removes all rows of a table.
    pub(super) async fn empty(&mut self, shape: &Shape, table: &Table) -> Result<u64> {
        let binding = self.bare_binding(shape, table)?;
        // PostgreSQL answers no query after the error.
        let columns = table.keys.concat();
        let mut removals = Vec::new();
        if table.is_linked && !columns.is_empty() {
            removals = self.target.foreign_key_removals(&table.name, &columns, false).await?;
        }
        self.clear_where(&[&binding], &[None]).await.map_err(|error| {
            // With the checks off, the keys would still prevent a change of the table's columns.
            let is_violation = error.cause == Cause::ForeignKey;
            if is_violation { dropping_keys(error, &removals) } else { error }
        })
    }

    /// Runs one statement of a schema change. A target transaction is open on return, even if the
    /// statement failed.
    pub(super) async fn alter(&mut self, sql: &str) -> Result<()> {
        tracing::info!(connector = self.settings.connector, sql, "changing a table in the target");
        if self.settings.engine() == Engine::MySql {
            let outcome = self.target.execute(sql).await;
            return outcome.and(self.target.execute("BEGIN").await).map(drop);
        }
        self.target.execute("SAVEPOINT step").await?;
        match self.target.execute(sql).await {
            Ok(_) => self.statements.push(sql.to_owned()),
            Err(error) if error.retry == Retry::Backoff => return Err(error),
            Err(error) => {
                return self.target.execute("ROLLBACK TO SAVEPOINT step").await.and(Err(error));
            }
        }
        self.target.execute("RELEASE SAVEPOINT step").await.map(drop)
    }

    /// Returns the error for a DDL statement that the target rejected. The error's remedy also
    /// lists the earlier statements of the schema change, because PostgreSQL rolls them back.
    pub(super) fn not_altered(&self, error: SinkError, sql: &str) -> SinkError {
        let all: Vec<_> = self.statements.iter().map(String::as_str).chain([sql]).collect();
        not_defined(error, &all.join("; "))
    }

    /// Stores a source table's mapping to its target table, if the mapping has changed.
    ///
    /// Also updates the warning that the target table lacks column values. The warning is raised if
    /// the mapping's `unfilled` list has grown, and cleared if that list has become empty.
    pub(super) async fn store(&mut self, mapping: &Mapping) -> Result<()> {
        let old = self.mappings.get(&mapping.id);
        if old == Some(mapping) {
            return Ok(());
        }

        let unfilled = old.map_or(0, |old| old.unfilled.len());
        let event = match mapping.unfilled.len() {
            0 if unfilled > 0 => Some(CopyEvent::Filled),
            count if count > unfilled => Some(CopyEvent::Unfilled),
            _ => None,
        };
        let mut stored = mapping.clone();
        stored.unfilled.sort();
        stored.unfilled.dedup();
        self.target.store_mapping(&stored).await?;
        self.mappings.insert(mapping.id.clone(), stored);
        match event {
            Some(event) => self.note_copy(mapping, event).await,
            None => Ok(()),
        }
    }
}

/// Returns the lookup result for a record whose target table needs no further schema change.
///
/// If `is_passive` is true, the record's table description may be outdated, and is not recorded in
/// the mapping as applied.
fn mapped(
    Subject { shape, identity, action, .. }: Subject<'_>,
    mut mapping: Mapping,
    is_passive: bool,
) -> Placement {
    if !is_passive {
        // Partitions have revisions of their own, and only per-table topics need them.
        mapping.revision = if identity.is_trail { 0 } else { identity.revision };
        mapping.generation.clone_from(&identity.generation);
        mapping.has_own_rows |= identity.partition.is_none() && action.row().is_some();
    }
    let wanted = Arc::clone(shape);
    let placed = mapping.place(shape, is_passive);
    Placement::Mapped { wanted, placed, mapping: Box::new(mapping) }
}

/// Returns `error` with a remedy that tells the operator to run `removals`, the statements that
/// drop foreign keys. Returns it unchanged if `removals` is empty.
fn dropping_keys(mut error: SinkError, removals: &[String]) -> SinkError {
    if !removals.is_empty() {
        error.remedy = format!(
            "drop the foreign keys that prevent it: {}, then run {RESTART}",
            removals.join("; ")
        );
    }
    error
}

fn by_name(subject: Subject<'_>) -> Placement {
    match subject.action {
        Action::Alter => Placement::Nowhere,
        _ => Placement::ByName(Arc::clone(subject.shape)),
    }
}

/// Returns the error for a schema change that never completes, for example because another session
/// keeps undoing its statements.
pub(super) fn not_settled(shape: &Shape) -> SinkError {
    let what = format!("table {} changed in the target while the sink altered it", shape.table);
    retry(code::INTERRUPTED, what)
}
