//! Writes row changes inside a savepoint, so that they can be rolled back if the target rejects a
//! record.

use highwater_connector::Retry;

use super::Entry;
use super::apply::Applier;
use super::progress::Counts;
use crate::error::Result;
use crate::record::{Action, Change};
use crate::sql::{Binding, Count, Dialect as _, Statement, Step, Verb, steps};
use crate::target::{Cleanup, CopyEvent};
use crate::types::Engine;

const SAVE: &str = "SAVEPOINT batch";
const UNDO: &str = "ROLLBACK TO SAVEPOINT batch";
const RELEASE: &str = "RELEASE SAVEPOINT batch";

/// The statements for a group of row changes. `tables` has the target table of each statement.
#[derive(Default)]
struct Plan<'a> {
    statements: Vec<Statement<'a>>,
    tables: Vec<&'a Binding>,
    /// True if every statement removes rows that the source did not delete itself. Such statements
    /// must not cascade to other tables.
    is_cleanup: bool,
}

/// Returns true if the target will differ from the source after this entry, because a column value
/// or a cascaded update is missing.
fn is_incomplete(entry: &Entry) -> bool {
    let (Some(change), Some(binding)) = (&entry.change, &entry.binding) else { return false };
    let Change { shape, action, is_partial } = change;
    // MySQL may not log the ON UPDATE actions of a key change, and a delete cannot repeat them.
    let misses_actions = entry.is_cleanup()
        && entry.key_change.is_some()
        && binding.table.is_linked
        && shape.provenance.as_ref().is_some_and(|source| source.engine == Engine::MySql);
    misses_actions || *is_partial && matches!(action, Action::Insert(_))
}

impl Applier {
    /// Applies row changes. If a record is rejected, the transaction is left as it was before the
    /// call.
    pub(super) async fn write_rows(&mut self, entries: &[Entry]) -> Result<()> {
        let steps = steps(entries.iter().filter_map(Entry::action));
        let is_cleanup = entries.first().is_some_and(Entry::is_cleanup);
        let mut plan = Plan { is_cleanup, ..Plan::default() };
        for step in &steps {
            let keys = self.running_snapshot(step.binding).await?;
            plan.statements.extend(self.settings.engine().statements(step, keys.as_ref()));
            plan.tables.resize(plan.statements.len(), step.binding);
        }
        if plan.statements.is_empty() {
            return Ok(());
        }
        let changed = match self.run(&mut plan).await {
            Err(error) if error.retry == Retry::Never => {
                let undo = [UNDO, RELEASE].map(|sql| sql.to_owned().into());
                return self.target.run(&undo).await.and(Err(error));
            }
            changed => changed?,
        };
        self.check_assumptions(&steps).await?;
        let mut counts = Counts::default();
        counts.rows += steps.iter().map(|step| step.rows.len() as u64).sum::<u64>();
        let incomplete = entries.iter().filter(|entry| is_incomplete(entry));
        let mut defective: Vec<_> = incomplete.filter_map(|it| it.binding.as_deref()).collect();
        counts.incomplete += defective.len() as u64;
        for ((statement, table), rows) in plan.statements.iter().zip(plan.tables).zip(changed) {
            match statement.count {
                Count::Incomplete if rows > 0 => counts.incomplete += rows,
                Count::Found if rows == 0 => counts.not_found += 1,
                _ => continue,
            }
            defective.push(table);
        }
        defective.sort_by_key(|binding| binding.shape.id);
        defective.dedup_by_key(|binding| binding.shape.id);
        for binding in defective {
            self.target.note(&binding.shape, CopyEvent::MissedChange).await?;
        }
        self.counts += counts;
        Ok(())
    }

    /// Runs a plan inside a savepoint, and returns the row count of each statement. After an error
    /// the savepoint still exists.
    async fn run(&mut self, plan: &mut Plan<'_>) -> Result<Vec<u64>> {
        let displaces = |statement: &Statement<'_>| statement.count == Count::Displaced;
        if plan.is_cleanup {
            self.target.execute(SAVE).await?;
            return self.run_guarded(plan).await;
        }
        let (count, may_displace) = (plan.statements.len(), plan.statements.iter().any(displaces));
        plan.statements.insert(0, SAVE.to_owned().into());
        plan.statements.extend((!may_displace).then(|| RELEASE.to_owned().into()));
        let changed = self.target.run(&plan.statements).await;
        plan.statements.remove(0);
        plan.statements.truncate(count);
        let changed: Vec<_> = changed?.into_iter().skip(1).collect();
        // A key change rarely has to remove another row, so the check for cascades runs only when
        // one did.
        if plan.statements.iter().zip(&changed).any(|(it, rows)| displaces(it) && *rows > 0) {
            self.target.execute(UNDO).await?;
            return self.run_guarded(plan).await;
        }
        if may_displace {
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
    /// The check runs after the statements, because their locks block any later addition.
    async fn check_assumptions(&mut self, steps: &[Step<'_>]) -> Result<()> {
        let may_be_reordered = steps.len() > 1 && steps.iter().any(|step| step.rows.len() > 1);
        let checks_links = may_be_reordered && steps.iter().any(Step::may_cascade);
        let reaches_children = |step: &Step<'_>| !matches!(step.verb, Verb::Insert | Verb::Upsert);
        if !checks_links && !steps.iter().any(reaches_children) {
            return Ok(());
        }
        let tables: Vec<_> = steps.iter().map(|step| step.binding).collect();
        self.target.check_descriptions(&tables, checks_links).await
    }
}
