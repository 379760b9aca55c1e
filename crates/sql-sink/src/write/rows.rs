//! Writes row changes inside a savepoint, so that they can be rolled back if the target rejects a
//! record.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::Retry;

use super::apply::Applier;
use super::status::Counts;
use super::{Entry, is_cleanup, is_from_snapshot};
use crate::error::{Cause, Result, SinkError, bad_record};
use crate::record::{Action, Change};
use crate::sql::{
    Binding, BulkChange, Count, Dialect as _, Statement, Step, Verb, merge_runs, net_steps, steps,
};
use crate::target::{Assumption, Cleanup, CopyEvent, Violation};
use crate::types::Engine;

pub(super) const SAVE: &str = "SAVEPOINT batch";
pub(super) const UNDO: &str = "ROLLBACK TO SAVEPOINT batch";
pub(super) const RELEASE: &str = "RELEASE SAVEPOINT batch";

/// The statements for a group of row changes. `tables` has the target table of each statement.
#[derive(Default)]
struct Plan<'a> {
    statements: Vec<Statement<'a>>,
    tables: Vec<&'a Binding>,
    /// True if every statement is a cleanup, such as the delete half of a key change, and not a
    /// source `DELETE`. Such statements must not cascade to other tables.
    is_cleanup: bool,
    /// Whether changes to a table without a key were reordered. The result is then correct only if
    /// every updated or deleted row is found.
    must_find_rows: bool,
}

/// The relation between the order of a group's changes and the source's order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Source,
    /// The changes pass records that are independent of them.
    Ahead,
    /// The changes have been reduced to one per key.
    Net,
}

type Changes<'c, 'a> = &'c [(&'a Binding, &'a Action)];

/// Returns a bad-record error that makes the caller retry a group of row changes in smaller groups.
pub(super) fn split() -> SinkError {
    bad_record("these changes must be applied one by one").caused_by(Cause::MustSplit)
}

/// Returns true if the target will differ from the source after this entry, because a column value
/// or a cascaded update is missing.
fn is_incomplete(entry: &Entry) -> bool {
    let (Some(change), Some(binding)) = (&entry.change, &entry.binding) else { return false };
    let Change { shape, action, is_partial } = change;
    // MySQL may not log the ON UPDATE actions of a key change, and a delete cannot repeat them.
    let misses_actions = is_cleanup(entry)
        && entry.key_change.is_some()
        && binding.table.is_linked
        && shape.provenance.as_ref().is_some_and(|source| source.engine == Engine::MySql);
    misses_actions || *is_partial && matches!(action, Action::Insert(_))
}

/// Returns true if the sink must count the duplicates of each old row in the target before it can
/// build the statements for `step`.
fn counts_copies(engine: Engine, step: &Step<'_>) -> bool {
    let has_no_key = matches!(step.verb, Verb::UpdateOne | Verb::DeleteOne);
    engine == Engine::MySql && has_no_key && step.rows.len() > 1
}

impl Applier {
    /// Applies row changes. If a record is rejected, the transaction is left as it was before the
    /// call.
    pub(super) async fn write_rows(&mut self, entries: &[&Entry]) -> Result<()> {
        if let Some(waiting) = &self.waiting
            && entries.iter().any(|entry| waiting.is_changed_by(entry))
        {
            let [entry] = entries else { return Err(split()) };
            self.make_room(entry).await?;
            if self.waiting.as_mut().is_some_and(|waiting| waiting.absorb(entry)) {
                self.counts.rows += 1;
                return Ok(());
            }
        }

        if self.write_net(entries).await? {
            return Ok(());
        }

        let changes: Vec<_> = entries.iter().filter_map(|entry| entry.action()).collect();
        let Err(mut error) = self.write_changes(entries, &changes, Order::Source).await else {
            return Ok(());
        };

        if Violation::of(&error) == Some(Violation::ForeignKey)
            && (entries.len() == 1 || entries.iter().all(|entry| is_from_snapshot(entry)))
            && self.suspend_foreign_keys().await?
        {
            let written = self.write_changes(entries, &changes, Order::Source).await;
            if !written.as_ref().is_err_and(|error| error.retry == Retry::Backoff) {
                self.target.resume_foreign_keys().await?;
            }
            let Err(other) = written else {
                self.counts.unchecked += entries.len() as u64;
                return Ok(());
            };
            error = other;
        }

        match (entries, Violation::of(&error)) {
            ([entry], Some(Violation::Unique)) if self.postpone(entry).await? => Ok(()),
            _ => Err(error),
        }
    }

    /// Suspends foreign keys if the settings and the user's privileges allow that.
    pub(super) async fn suspend_foreign_keys(&mut self) -> Result<bool> {
        Ok(self.settings.suspends_foreign_keys && self.target.suspend_foreign_keys().await?)
    }

    /// Groups row changes so that each group can share a statement. The returned flag
    /// is true if changes to a table without a key were reordered.
    fn group<'a>(&self, changes: Changes<'_, 'a>) -> (Vec<Step<'a>>, bool) {
        let changes = || changes.iter().copied();
        let mut tables = BTreeMap::<_, Vec<_>>::new();
        let engine = self.settings.engine();
        let checks = self.settings.checks_foreign_keys;
        // A table whose records have several shapes may have a key in only some of them.
        let keyless = changes().filter(|(binding, _)| binding.shape.key.is_empty());
        let keyless: BTreeSet<_> = keyless.map(|(binding, _)| &binding.table.name).collect();
        for change in changes().filter(|(binding, _)| keyless.contains(&binding.table.name)) {
            tables.entry(&change.0.table.name).or_default().push(change);
        }

        // MySQL cannot suspend triggers, but highwater replicate rejects a target that has any.
        let is_unlinked = !checks && (engine == Engine::Postgres || self.waiting.is_some());
        let mut netted = Vec::new();
        let mut is_reordered = false;
        tables.retain(|_, changes| {
            let may_reorder = is_unlinked || changes.iter().all(|(it, _)| !it.table.is_linked);
            let Some(steps) = net_steps(engine, changes).filter(|_| may_reorder) else {
                return false;
            };
            is_reordered |= changes.iter().any(|(_, action)| !matches!(action, Action::Delete(_)));
            netted.extend(steps);
            true
        });
        netted.extend(steps(changes().filter(|(it, _)| !tables.contains_key(&it.table.name))));
        (netted, is_reordered)
    }

    /// Writes `changes`, which have the effect of `entries`.
    pub(super) async fn write_changes(
        &mut self,
        entries: &[&Entry],
        changes: Changes<'_, '_>,
        order: Order,
    ) -> Result<()> {
        let (steps, is_reordered) = self.group(changes);
        let (steps, has_merged_updates) = merge_runs(steps, true);
        match self.write_grouped(entries, &steps, is_reordered || has_merged_updates, order).await {
            // A row without a key may have been updated twice.
            Err(error) if has_merged_updates && error.cause == Cause::MustSplit => {
                let (steps, _) = merge_runs(self.group(changes).0, false);
                self.write_grouped(entries, &steps, is_reordered, order).await
            }
            written => written,
        }
    }

    /// Writes the `steps` into which `entries` were grouped.
    async fn write_grouped(
        &mut self,
        entries: &[&Entry],
        steps: &[Step<'_>],
        must_find_rows: bool,
        order: Order,
    ) -> Result<()> {
        let rows = entries
            .iter()
            .filter_map(|entry| entry.action())
            .filter_map(|(_, action)| action.row());
        let mut counts = Counts { rows: rows.count() as u64, ..Counts::default() };
        let is_cleanup = entries.first().is_some_and(|entry| is_cleanup(entry));
        let engine = self.settings.engine();
        let mut plan = Plan::default();
        let mut changed = Vec::new();
        // A step that counts its rows first must see the results of all earlier steps.
        let parts: Vec<_> = steps.chunk_by(|_, next| !counts_copies(engine, next)).collect();
        let mut undo = vec![Statement::from(UNDO.to_owned()), RELEASE.to_owned().into()];
        let mut undo_parts = Vec::new();
        if parts.len() > 1 {
            self.target.execute("SAVEPOINT parts").await?;
            let rollback = || Statement::from("ROLLBACK TO SAVEPOINT parts".to_owned());
            undo.push(rollback());
            undo_parts.push(rollback());
        }

        for part in parts {
            let planned = match self.plan_steps(entries, part).await {
                // The caller writes the entries again in smaller groups, so no part may remain.
                Err(error) if error.retry == Retry::Never => {
                    return self.target.run(&undo_parts).await.and(Err(error));
                }
                planned => planned?,
            };
            let mut part = Plan { is_cleanup, must_find_rows, ..planned };
            if part.statements.is_empty() {
                continue;
            }

            match self.run(&mut part).await {
                Err(error) if error.retry == Retry::Never => {
                    return self.target.run_aside(&undo).await.and(Err(error));
                }
                rows => changed.extend(rows?),
            }
            plan.statements.append(&mut part.statements);
            plan.tables.append(&mut part.tables);
        }

        if plan.statements.is_empty() {
            self.counts += counts;
            return Ok(());
        }

        // The savepoint is gone, so no caller may react to an error by writing the rows again.
        let checked = self.check_assumptions(entries, steps, order).await;
        let noted = match checked {
            Ok(()) => self.note_missing(entries, plan, changed).await,
            Err(error) => Err(error),
        };
        counts += noted.map_err(|error| match error.retry {
            Retry::Never => self.target.give_up(error),
            Retry::Backoff => error,
        })?;
        if let [step @ Step { verb: Verb::Insert | Verb::Upsert, .. }] = steps {
            self.note_writable(step);
        }
        self.counts += counts;
        Ok(())
    }

    /// Counts the changes that lacked a value or a row, and reports their tables as incomplete.
    /// `changed` has the row count of each statement.
    async fn note_missing(
        &mut self,
        entries: &[&Entry],
        plan: Plan<'_>,
        changed: Vec<u64>,
    ) -> Result<Counts> {
        let mut counts = Counts::default();
        let incomplete = entries.iter().filter(|entry| is_incomplete(entry));
        let mut defective: Vec<_> = incomplete.filter_map(|it| it.binding.as_deref()).collect();
        counts.incomplete += defective.len() as u64;
        for ((statement, table), rows) in plan.statements.iter().zip(plan.tables).zip(changed) {
            match statement.count {
                Count::Incomplete if rows > 0 => counts.incomplete += rows,
                Count::Found(wanted) if rows < wanted => counts.not_found += wanted - rows,
                _ => continue,
            }
            defective.push(table);
        }

        defective.sort_by_key(|binding| binding.shape.id);
        defective.dedup_by_key(|binding| binding.shape.id);
        for binding in defective {
            self.target.note(&binding.shape, CopyEvent::MissedChange).await?;
        }
        Ok(counts)
    }

    /// Builds the SQL statements for consecutive groups of row changes.
    async fn plan_steps<'a>(&mut self, entries: &[&Entry], steps: &[Step<'a>]) -> Result<Plan<'a>> {
        let engine = self.settings.engine();
        let mut plan = Plan::default();
        for step in steps {
            if counts_copies(engine, step) {
                for changes in BulkChange::of(step) {
                    let census = self.target.query(&changes.census()).await?;
                    plan.statements.extend(changes.statements(&census));
                }
            } else {
                let keys = self.running_snapshot(step.binding).await?;
                plan.statements.extend(engine.statements(step, keys.as_ref()));
                // The check costs a round trip. A rejected batch is split until it has one step.
                if steps.len() == 1 && self.leaves_inserts_to_snapshot(entries, step).await? {
                    plan.statements.retain(|statement| statement.count != Count::Incomplete);
                    // The snapshot's end clears this defect. A cancelled snapshot must leave it.
                    self.target.note(&step.binding.shape, CopyEvent::MissedChange).await?;
                }
            }
            plan.tables.resize(plan.statements.len(), step.binding);
        }
        Ok(plan)
    }

    /// Returns true if updates must not insert the rows that they do not find. They lack the unchanged
    /// value of a `NOT NULL` column, and a running snapshot will deliver the whole rows.
    async fn leaves_inserts_to_snapshot(
        &mut self,
        entries: &[&Entry],
        step: &Step<'_>,
    ) -> Result<bool> {
        let binding = step.binding;
        let is_needed = |at: usize| {
            !step.columns.contains(&at)
                && binding.column(at).is_some_and(|it| !it.is_nullable && !it.has_default)
        };
        let is_partial_change = |entry: &&Entry| {
            !is_from_snapshot(entry) && entry.change.as_ref().is_some_and(|it| it.is_partial)
        };
        // The PostgreSQL source also reads a row whose key moves into the finished range.
        if !entries.iter().all(is_partial_change)
            || !binding.shape.is_from_postgres()
            || !(0..binding.shape.columns.len()).any(is_needed)
        {
            return Ok(false);
        }
        let name = binding.shape.copy_name();
        Ok(self.target.copy_state(&name.table).await?.has_snapshot())
    }

    /// Runs the planned statements inside a savepoint, and returns the row count of each. On an
    /// error, the savepoint is left in place.
    async fn run(&mut self, plan: &mut Plan<'_>) -> Result<Vec<u64>> {
        let displaces = |statement: &Statement<'_>| statement.count == Count::Displaced;
        if plan.is_cleanup {
            self.target.execute(SAVE).await?;
            return self.run_guarded(plan).await;
        }

        let count = plan.statements.len();
        let may_displace = plan.statements.iter().any(displaces);
        plan.statements.insert(0, SAVE.to_owned().into());
        let may_undo = may_displace || plan.must_find_rows;
        plan.statements.extend((!may_undo).then(|| RELEASE.to_owned().into()));
        let changed = match may_undo {
            true => self.target.run(&plan.statements).await,
            false => self.target.run_aside(&plan.statements).await,
        };
        plan.statements.remove(0);
        plan.statements.truncate(count);
        let changed: Vec<_> = changed?.into_iter().skip(1).take(count).collect();
        let is_missed = |(statement, rows): (&Statement<'_>, &u64)| match statement.count {
            Count::Found(wanted) => *rows != wanted,
            _ => false,
        };
        if plan.must_find_rows && plan.statements.iter().zip(&changed).any(is_missed) {
            return Err(split());
        }
        // A key change rarely has to remove another row, so the check for cascades runs only when
        // one did.
        if plan.statements.iter().zip(&changed).any(|(it, rows)| displaces(it) && *rows > 0) {
            self.target.execute(UNDO).await?;
            return self.run_guarded(plan).await;
        }
        if may_undo {
            self.target.execute(RELEASE).await?;
        }
        Ok(changed)
    }

    async fn run_guarded(&mut self, plan: &Plan<'_>) -> Result<Vec<u64>> {
        let mut changed = Vec::new();
        for (statements, tables) in plan.statements.chunks(1).zip(plan.tables.chunks(1)) {
            if plan.is_cleanup || statements[0].count == Count::Displaced {
                let cleanup = Cleanup { tables, statements, empties: false };
                changed.push(self.target.clean_up(&self.settings, &cleanup).await?);
            } else {
                changed.extend(self.target.run(statements).await?);
            }
        }
        self.target.execute(RELEASE).await.map(|_| changed)
    }

    /// Checks that the target tables have gained no foreign key, trigger or inheriting table. Any
    /// of these would make the grouped statements unsafe.
    ///
    /// The check runs after the statements. By then the transaction holds table locks, so no other
    /// session can add such an object after the check.
    async fn check_assumptions(
        &mut self,
        entries: &[&Entry],
        steps: &[Step<'_>],
        order: Order,
    ) -> Result<()> {
        if order != Order::Source {
            // The changes of a table without a key can cancel out, and leave no step.
            let mut seen = foldhash::HashSet::default();
            let tables = entries.iter().filter_map(|entry| entry.binding.as_deref());
            let tables: Vec<_> = tables.filter(|binding| seen.insert(binding.shape.id)).collect();
            return self.target.check_descriptions(&tables, Assumption::Coupling).await;
        }

        let may_be_reordered = steps.len() > 1 && steps.iter().any(|step| step.rows.len() > 1);
        let checks_links = may_be_reordered && steps.iter().any(Step::may_cascade);
        let reaches_children = |step: &Step<'_>| !matches!(step.verb, Verb::Insert | Verb::Upsert);
        if !checks_links && !steps.iter().any(reaches_children) {
            return Ok(());
        }

        let tables: Vec<_> = steps.iter().map(|step| step.binding).collect();
        let assumption = if checks_links { Assumption::Links } else { Assumption::Inheritance };
        self.target.check_descriptions(&tables, assumption).await
    }
}
