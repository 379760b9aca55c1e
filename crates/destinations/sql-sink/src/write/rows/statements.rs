//! Groups row changes into statements, and runs those inside a savepoint, so that they can be rolled
//! back if the target rejects a record.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::Retry;
use highwater_sink_task::copy::CopyEvent;

use super::{BoundChange, ChangeOrder, must_split};
use crate::error::Result;
use crate::shared::record::{Action, Change};
use crate::shared::settings::Settings;
use crate::shared::sql::{
    BatchStep, Binding, BulkChange, CountCheck, SinkDialect as _, Statement, Verb, merge_runs,
    net_steps, steps,
};
use crate::shared::target::{Assumption, Cleanup, Target};
use crate::shared::types::Engine;
use crate::write::session::WriteSession;
use crate::write::status::Counts;
use crate::write::tables::RunningSnapshots;
use crate::write::{Entry, is_cleanup, is_from_snapshot};

pub(crate) const SAVE: &str = "SAVEPOINT batch";
pub(crate) const UNDO: &str = "ROLLBACK TO SAVEPOINT batch";
pub(crate) const RELEASE: &str = "RELEASE SAVEPOINT batch";

/// Row changes, grouped so that each step can share a statement.
pub(super) struct GroupedSteps<'a> {
    pub(super) steps: Vec<BatchStep<'a>>,
    /// Whether changes to a table without a key were reordered.
    is_reordered: bool,
    /// Whether updates of a table without a key share a statement.
    pub(super) has_merged_updates: bool,
}

impl<'a> GroupedSteps<'a> {
    /// Groups `changes`. `may_wait` is true if rows can be postponed.
    pub(super) fn new(settings: &Settings, may_wait: bool, changes: &[BoundChange<'a>]) -> Self {
        let engine = settings.engine();
        let changes = || changes.iter().copied();

        // A table whose records have several shapes may have a key in only some of them.
        let keyless = changes().filter(|(binding, _)| binding.shape.key.is_empty());
        let keyless: BTreeSet<_> = keyless.map(|(binding, _)| &binding.table.name).collect();
        let mut by_table = BTreeMap::<_, Vec<_>>::new();
        for (binding, action) in changes().filter(|(it, _)| keyless.contains(&it.table.name)) {
            by_table.entry(&binding.table.name).or_default().push((binding, action));
        }

        // MySQL cannot suspend triggers, but highwater replicate rejects a target that has any.
        let ignores_links =
            !settings.checks_foreign_keys && (engine == Engine::Postgres || may_wait);
        let mut all_steps = Vec::new();
        let mut netted_tables = BTreeSet::new();
        let mut is_reordered = false;
        // Reduce the changes of each table without a key to their net effect, where reordering is safe.
        for (name, table_changes) in by_table {
            let may_reorder =
                ignores_links || table_changes.iter().all(|(it, _)| !it.table.is_linked);
            if may_reorder && let Some(netted) = net_steps(engine, &table_changes) {
                is_reordered |=
                    table_changes.iter().any(|(_, action)| !matches!(action, Action::Delete(_)));
                all_steps.extend(netted);
                netted_tables.insert(name);
            }
        }

        all_steps
            .extend(steps(changes().filter(|(it, _)| !netted_tables.contains(&it.table.name))));
        Self { steps: all_steps, is_reordered, has_merged_updates: false }
    }

    /// Merges consecutive steps of a table without a key. Updates are merged only on request.
    pub(super) fn merged(self, merges_updates: bool) -> Self {
        let (steps, has_merged_updates) = merge_runs(self.steps, merges_updates);
        Self { steps, is_reordered: self.is_reordered, has_merged_updates }
    }

    /// Returns true if the result is correct only if every updated or deleted row is found.
    fn must_find_rows(&self) -> bool {
        self.is_reordered || self.has_merged_updates
    }
}

/// The statements for some steps. `tables` has the target table of each statement.
#[derive(Default)]
struct StatementPlan<'a> {
    statements: Vec<Statement<'a>>,
    tables: Vec<&'a Binding>,
}

/// The statements that have run for a group of changes.
#[derive(Default)]
pub(super) struct ExecutedStatements<'a> {
    plan: StatementPlan<'a>,
    /// The row count of each statement.
    changed: Vec<u64>,
}

/// Runs the statements for the steps into which `entries` were grouped. If the target rejects one,
/// all are rolled back.
pub(super) async fn execute<'a>(
    session: &mut WriteSession,
    snapshots: &mut RunningSnapshots,
    entries: &[&Entry],
    grouped: &GroupedSteps<'a>,
) -> Result<ExecutedStatements<'a>> {
    let engine = session.engine();
    let is_cleanup = entries.first().is_some_and(|entry| is_cleanup(entry));

    // A step that counts its rows first must see the results of all earlier steps.
    let parts: Vec<_> =
        grouped.steps.chunk_by(|_, next| !needs_duplicate_count(engine, next)).collect();
    let mut undo_parts = Vec::new();
    if parts.len() > 1 {
        session.target.execute("SAVEPOINT parts").await?;
        undo_parts.push(Statement::from("ROLLBACK TO SAVEPOINT parts".to_owned()));
    }

    let mut executed = ExecutedStatements::default();
    for part in parts {
        let mut plan = match plan_steps(session, snapshots, entries, part).await {
            // The caller writes the entries again in smaller groups, so no part may remain.
            Err(error) if error.retry == Retry::Never => {
                session.target.run(&undo_parts).await?;
                return Err(error);
            }
            planned => planned?,
        };
        if plan.statements.is_empty() {
            continue;
        }

        match plan.run(session, is_cleanup, grouped.must_find_rows()).await {
            Ok(changed) => executed.changed.extend(changed),
            Err(error) if error.retry == Retry::Never => {
                let mut undo = vec![Statement::from(UNDO.to_owned()), RELEASE.to_owned().into()];
                undo.append(&mut undo_parts);
                session.target.run_aside(&undo).await?;
                return Err(error);
            }
            Err(error) => return Err(error),
        }
        executed.plan.statements.append(&mut plan.statements);
        executed.plan.tables.append(&mut plan.tables);
    }
    Ok(executed)
}

/// Returns true if the sink must count the duplicates of each old row in the target before it can
/// build the statements for `step`.
fn needs_duplicate_count(engine: Engine, step: &BatchStep<'_>) -> bool {
    let has_no_key = matches!(step.verb, Verb::UpdateOne | Verb::DeleteOne);
    engine == Engine::MySql && has_no_key && step.rows.len() > 1
}

/// Builds the SQL statements for consecutive steps.
async fn plan_steps<'a>(
    session: &mut WriteSession,
    snapshots: &mut RunningSnapshots,
    entries: &[&Entry],
    steps: &[BatchStep<'a>],
) -> Result<StatementPlan<'a>> {
    let engine = session.engine();
    let mut plan = StatementPlan::default();

    for step in steps {
        if needs_duplicate_count(engine, step) {
            for changes in BulkChange::of(step) {
                let census = session.target.query(&changes.census()).await?;
                plan.statements.extend(changes.statements(&census));
            }
        } else {
            let keys = snapshots.keys_if_running(session, step.binding).await?;
            plan.statements.extend(engine.statements(step, keys.as_ref()));

            // The check costs a round trip. A rejected batch is split until it has one step.
            if steps.len() == 1 && cannot_insert(entries, step) {
                leave_inserts_to_snapshot(&mut session.target, step.binding, &mut plan).await?;
            }
        }
        plan.tables.resize(plan.statements.len(), step.binding);
    }
    Ok(plan)
}

/// Returns true if updates cannot insert the rows that they do not find, because they lack the
/// unchanged value of a `NOT NULL` column.
fn cannot_insert(entries: &[&Entry], step: &BatchStep<'_>) -> bool {
    let binding = step.binding;
    let lacks_required_value = |at: usize| {
        !step.columns.contains(&at)
            && binding.column(at).is_some_and(|it| !it.is_nullable && !it.has_default)
    };
    let is_partial_change = |entry: &&Entry| {
        !is_from_snapshot(entry) && entry.change.as_ref().is_some_and(|it| it.is_partial)
    };

    // The PostgreSQL source also reads a row whose key moves into the finished range.
    entries.iter().all(is_partial_change)
        && binding.shape.is_from_postgres()
        && (0..binding.shape.columns.len()).any(lacks_required_value)
}

/// Removes the inserts of incomplete rows from `plan`, if a running snapshot will deliver the whole
/// rows.
async fn leave_inserts_to_snapshot(
    target: &mut Target,
    binding: &Binding,
    plan: &mut StatementPlan<'_>,
) -> Result<()> {
    if !target.copy_state(&binding.shape.copy_name().table).await?.copy.is_reading() {
        return Ok(());
    }

    plan.statements.retain(|statement| statement.count != CountCheck::Incomplete);
    // The snapshot's end clears this defect. A cancelled snapshot must leave it.
    target.note(&binding.shape, CopyEvent::RowNotFound).await
}

impl StatementPlan<'_> {
    /// Runs the statements inside a savepoint, and returns the row count of each. On an error, the
    /// savepoint is left in place.
    ///
    /// `is_cleanup` is true if the statements do not come from a source `DELETE`, like the delete half
    /// of a key change. They must then not cascade to other tables.
    async fn run(
        &mut self,
        session: &mut WriteSession,
        is_cleanup: bool,
        must_find_rows: bool,
    ) -> Result<Vec<u64>> {
        if is_cleanup {
            session.target.execute(SAVE).await?;
            return self.run_guarded(session, true).await;
        }

        // The savepoint shares the round trip. So does its release, unless the counts can undo it.
        // A statement displaces a row if it removes the one that already has a changed key's new value.
        let may_displace = self.statements.iter().any(|it| it.count == CountCheck::Displaced);
        let may_undo = may_displace || must_find_rows;
        let count = self.statements.len();
        self.statements.insert(0, SAVE.to_owned().into());
        let changed = if may_undo {
            session.target.run(&self.statements).await
        } else {
            self.statements.push(RELEASE.to_owned().into());
            session.target.run_aside(&self.statements).await
        };
        self.statements.remove(0);
        self.statements.truncate(count);
        // Drop the counts of the savepoint statements.
        let changed: Vec<_> = changed?.into_iter().skip(1).take(count).collect();

        if must_find_rows && self.has_missed_rows(&changed) {
            return Err(must_split());
        }

        // A key change rarely has to remove another row, so the check for cascades runs only when
        // one did.
        if self.has_displaced_rows(&changed) {
            session.target.execute(UNDO).await?;
            return self.run_guarded(session, false).await;
        }

        if may_undo {
            session.target.execute(RELEASE).await?;
        }
        Ok(changed)
    }

    fn has_missed_rows(&self, changed: &[u64]) -> bool {
        self.statements.iter().zip(changed).any(|(statement, rows)| match statement.count {
            CountCheck::Found(wanted) => *rows != wanted,
            _ => false,
        })
    }

    fn has_displaced_rows(&self, changed: &[u64]) -> bool {
        let mut results = self.statements.iter().zip(changed);
        results.any(|(statement, rows)| statement.count == CountCheck::Displaced && *rows > 0)
    }

    /// Runs the statements one by one, so that the removal of rows cannot reach other tables.
    async fn run_guarded(&self, session: &mut WriteSession, is_cleanup: bool) -> Result<Vec<u64>> {
        let mut changed = Vec::new();
        for (statements, tables) in self.statements.chunks(1).zip(self.tables.chunks(1)) {
            if is_cleanup || statements[0].count == CountCheck::Displaced {
                let cleanup = Cleanup { tables, statements, empties: false };
                changed.push(session.target.clean_up(&session.settings, &cleanup).await?);
            } else {
                changed.extend(session.target.run(statements).await?);
            }
        }

        session.target.execute(RELEASE).await?;
        Ok(changed)
    }
}

impl ExecutedStatements<'_> {
    pub(super) fn is_empty(&self) -> bool {
        self.plan.statements.is_empty()
    }

    /// Checks that the statements were safe. Then counts the changes that lacked a value or a row,
    /// and reports their tables as incomplete.
    pub(super) async fn review(
        &self,
        session: &mut WriteSession,
        entries: &[&Entry],
        steps: &[BatchStep<'_>],
        order: ChangeOrder,
    ) -> Result<Counts> {
        check_assumptions(&mut session.target, entries, steps, order).await?;

        let (counts, incomplete_tables) = self.count_incomplete(entries);
        for binding in incomplete_tables {
            session.target.note(&binding.shape, CopyEvent::RowNotFound).await?;
        }
        Ok(counts)
    }

    /// Counts the changes that lacked a value or a row, and returns their tables.
    fn count_incomplete<'a>(&'a self, entries: &[&'a Entry]) -> (Counts, Vec<&'a Binding>) {
        let incomplete = entries.iter().copied().filter(|entry| is_incomplete(entry));
        let mut tables: Vec<_> = incomplete.filter_map(|it| it.item.binding.as_deref()).collect();
        let mut counts = Counts { incomplete: tables.len() as u64, ..Counts::default() };

        let results = self.plan.statements.iter().zip(&self.plan.tables).zip(&self.changed);
        for ((statement, &table), &rows) in results {
            match statement.count {
                CountCheck::Incomplete if rows > 0 => counts.incomplete += rows,
                CountCheck::Found(wanted) if rows < wanted => counts.not_found += wanted - rows,
                _ => continue,
            }
            tables.push(table);
        }

        tables.sort_by_key(|binding| binding.shape.id);
        tables.dedup_by_key(|binding| binding.shape.id);
        (counts, tables)
    }
}

/// Returns true if the target will differ from the source after this entry, because a column value
/// or a cascaded update is missing.
fn is_incomplete(entry: &Entry) -> bool {
    let Some(Change { shape, action, is_partial }) = &entry.change else { return false };
    let Some(binding) = &entry.binding else { return false };

    // MySQL may not log the ON UPDATE actions of a key change, and a delete cannot repeat them.
    let misses_actions = is_cleanup(entry)
        && entry.key_change.is_some()
        && binding.table.is_linked
        && shape.provenance.as_ref().is_some_and(|source| source.engine == Engine::MySql);
    misses_actions || *is_partial && matches!(action, Action::Insert(_))
}

/// Checks that the target tables have gained no foreign key, trigger or inheriting table. Any of
/// these would make the grouped statements unsafe.
///
/// The check runs after the statements. By then the transaction holds table locks, so no other
/// session can add such an object after the check.
async fn check_assumptions(
    target: &mut Target,
    entries: &[&Entry],
    steps: &[BatchStep<'_>],
    order: ChangeOrder,
) -> Result<()> {
    if order != ChangeOrder::Source {
        // The changes of a table without a key can cancel out, and leave no step.
        let mut seen = foldhash::HashSet::default();
        let tables = entries.iter().filter_map(|entry| entry.binding.as_deref());
        let tables: Vec<_> = tables.filter(|binding| seen.insert(binding.shape.id)).collect();
        return target.check_descriptions(&tables, Assumption::Coupling).await;
    }

    let Some(assumption) = assumption_of(steps) else { return Ok(()) };
    let tables: Vec<_> = steps.iter().map(|step| step.binding).collect();
    target.check_descriptions(&tables, assumption).await
}

/// Returns the part of the cached definitions on which steps in the source's order rely.
fn assumption_of(steps: &[BatchStep<'_>]) -> Option<Assumption> {
    let may_be_reordered = steps.len() > 1 && steps.iter().any(|step| step.rows.len() > 1);
    if may_be_reordered && steps.iter().any(BatchStep::may_cascade) {
        return Some(Assumption::Links);
    }

    let reaches_children = |step: &BatchStep<'_>| !matches!(step.verb, Verb::Insert | Verb::Upsert);
    steps.iter().any(reaches_children).then_some(Assumption::Inheritance)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::sql::Table;
    use crate::write::test_support::{bind, binding, keyless_binding, row, settings};

    #[test]
    fn a_linked_table_without_a_key_is_reordered_only_without_checks() {
        let plain = keyless_binding("log");
        let linked = bind(&plain.shape, Table { is_linked: true, ..Table::clone(&plain.table) });
        let actions = [
            Action::Delete(row(["1", "1"])),
            Action::Insert(row(["2", "2"])),
            Action::Delete(row(["3", "3"])),
        ];
        let is_reordered = |binding: &Binding, checks| {
            let changes: Vec<_> = actions.iter().map(|action| (binding, action)).collect();
            let settings = settings(&[("foreign.key.checks", checks)]);
            GroupedSteps::new(&settings, false, &changes).must_find_rows()
        };

        assert!(is_reordered(&plain, "true"));
        assert!(!is_reordered(&linked, "true"));
        assert!(is_reordered(&linked, "false"));
    }

    #[test]
    fn only_statements_that_find_rows_need_a_check_of_the_catalog() {
        let orders = binding("orders");
        let assumption = |actions: &[Action]| {
            assumption_of(&steps(actions.iter().map(|action| (&*orders, action))))
        };
        let upsert = |id| Action::Upsert(row([id, "0"]));
        let delete = |id| Action::Delete(row([id, "0"]));

        assert!(assumption(&[upsert("1"), upsert("2")]).is_none());
        assert!(assumption(&[delete("1"), delete("2")]) == Some(Assumption::Inheritance));
        assert!(assumption(&[delete("1"), delete("2"), upsert("3")]) == Some(Assumption::Links));
    }

    #[test]
    fn row_counts_reveal_missing_and_incomplete_rows() {
        let tables = ["a", "b", "c"].map(binding);
        let statements = [CountCheck::Found(3), CountCheck::Found(2), CountCheck::Incomplete]
            .map(|count| Statement { count, ..Statement::from(String::new()) });
        let plan = StatementPlan {
            statements: statements.into(),
            tables: tables.iter().map(|table| &**table).collect(),
        };
        let executed = ExecutedStatements { plan, changed: vec![1, 2, 4] };

        let (counts, reported) = executed.count_incomplete(&[]);

        assert_eq!(counts.not_found, 2);
        assert_eq!(counts.incomplete, 4);
        let names: Vec<_> = reported.iter().map(|it| it.table.name.table.as_str()).collect();
        assert_eq!(names, ["a", "c"]);
    }
}
