//! Removes the differences in the objects that Highwater has created, between the copier's steps.

mod rebuild;

use std::collections::{BTreeMap, BTreeSet};

use highwater_database::ReadOnlySession;

use super::compare::DefinitionGap;
use super::item::{DefinitionItem, ItemClass};
use super::repair::{RepairAttempt, RepairMoment, RepairPlanner};
use super::{CopiedExtent, DefinitionSurvey};
use crate::definitions::runner::DdlRunner;
use crate::definitions::{Omission, Reason, Stage, read_only};
use crate::error::{Result, SinkError};
use crate::shared::evolve::TableMapping;
use crate::shared::types::Engine;

/// One run of the copier. Whatever appears in the target during it counts as Highwater's, if the
/// source has it too.
pub(in crate::definitions) struct CopierPass {
    survey: DefinitionSurvey,
    target: ReadOnlySession,
    /// The keys of the changed items that have been repaired. A second repair would not help.
    repaired: BTreeSet<String>,
    /// The failures of the last round.
    failures: Vec<Omission>,
}

impl CopierPass {
    /// Reads both databases, and claims the missing items.
    pub(in crate::definitions) async fn begin(
        runner: &mut DdlRunner<'_>,
        source: &mut ReadOnlySession,
        extent: CopiedExtent,
        copies_all: bool,
        copies_partitions: bool,
    ) -> Result<Self> {
        let mut target = read_only(&runner.settings.address, "target").await?;
        let mut survey =
            DefinitionSurvey::new(target.engine(), extent, runner.store().records().await?);
        let inventory = survey.read_both(source, &mut target).await?;
        survey.ledger.copies_all = copies_all && !survey.is_relocated();
        survey.ledger.copies_partitions = copies_partitions && !survey.is_relocated();
        survey.select(inventory, |_, _| false);
        survey.ledger.claim(&survey.source.items, &survey.target.items);
        runner.store().set_ledger(&survey.ledger).await?;
        Ok(Self { survey, target, repaired: BTreeSet::new(), failures: Vec::new() })
    }

    /// Takes over the target's items that are equal to the source's.
    pub(in crate::definitions) fn adopt_shared(&mut self) {
        let survey = &mut self.survey;
        let originals: BTreeMap<_, _> =
            survey.source.items.iter().map(|it| (it.key(), it)).collect();

        for item in &survey.target.items {
            if originals.get(&item.key()).is_some_and(|source| survey.is_equal(source, item)) {
                survey.ledger.adopt(item);
            }
        }
    }

    /// Reads the target again, after the copier has changed it.
    pub(in crate::definitions) async fn refresh(&mut self) -> Result<()> {
        self.survey.read_target(&mut self.target).await
    }

    /// Removes the outdated objects whose names the copier may need.
    pub(in crate::definitions) async fn clear_way(
        &mut self,
        runner: &mut DdlRunner<'_>,
    ) -> Result<()> {
        self.repair_round(runner, RepairMoment::First).await.map(drop)
    }

    /// Removes the differences that the copier has left. Returns true if the target has changed, so
    /// that the copier must run again.
    pub(in crate::definitions) async fn repair(
        &mut self,
        runner: &mut DdlRunner<'_>,
        stage: Stage,
    ) -> Result<bool> {
        let moment =
            if stage == Stage::Cutover { RepairMoment::Stopped } else { RepairMoment::Later };
        self.repair_round(runner, moment).await
    }

    /// Corrects the reason why a MySQL table has no partitions, if the cut-over adds them.
    pub(in crate::definitions) fn postpone_partitioning(&self, omissions: &mut [Omission]) {
        if self.survey.engine == Engine::MySql && self.survey.copies_all() {
            for own in omissions.iter_mut().filter(|own| own.kind == "partitioning") {
                own.reason = Reason::AtCutover;
            }
        }
    }

    /// Records what has been created, and reports the failed repairs as rejected.
    pub(in crate::definitions) async fn end(mut self, runner: &mut DdlRunner<'_>) -> Result<()> {
        let name = |omission: &Omission| format!("{} {}", omission.kind, omission.name);
        let reported: BTreeSet<_> = runner.rejected.iter().map(name).collect();
        self.failures.retain(|omission| !reported.contains(&name(omission)));
        runner.rejected.append(&mut self.failures);
        self.survey.ledger.settle(&self.survey.target.items);
        runner.store().set_ledger(&self.survey.ledger).await
    }

    /// Repairs the differences that are due at `moment`. Returns true if a statement has succeeded.
    async fn repair_round(
        &mut self,
        runner: &mut DdlRunner<'_>,
        moment: RepairMoment,
    ) -> Result<bool> {
        let successes = runner.successes;
        let mut planner = RepairPlanner::new(&self.survey);
        planner.may_restart = moment == RepairMoment::Later;
        let mut gaps = self.survey.gaps();
        gaps.retain(|gap| planner.moment(gap) <= moment);
        // Surplus items are removed first.
        gaps.sort_by_key(|gap| !matches!(gap, DefinitionGap::Surplus(_)));

        let mut rewritten = Vec::new();
        let mut mappings = Vec::new();
        if moment == RepairMoment::Stopped && self.survey.engine == Engine::MySql {
            mappings = runner.target.mappings(None).await?;
        }

        self.failures.clear();
        for gap in &gaps {
            let item = gap.item();
            let is_changed = matches!(gap, DefinitionGap::Changed { .. });
            if is_changed && self.repaired.contains(&item.key()) {
                continue;
            }

            let plan = planner.plan(gap);
            if let DefinitionGap::Changed { target, .. } = gap
                && target.commented_kind.as_deref() == Some("table")
                && !plan.attempts.is_empty()
            {
                forget_marker(runner, target, &mut mappings).await?;
            }

            let obstacle = plan.obstacle.map(|key| format!("the target's own {key} depends on it"));
            let mut failure = obstacle.map(|cause| omission(item, cause, String::new()));
            // The attempts are alternatives. If none succeeds, the first error is reported.
            for attempt in plan.attempts {
                if let Some(error) = run_attempt(runner, &attempt, item).await? {
                    let sql = attempt.statements.join("; ");
                    failure.get_or_insert_with(|| omission(item, error.what.clone(), sql));
                    continue;
                }

                failure = None;
                planner.dropped_ids.extend(attempt.dropped);
                if is_changed {
                    self.repaired.insert(item.key());
                    if may_print_differently(item) {
                        rewritten.push(item.clone());
                    }
                }
                break;
            }
            self.failures.extend(failure);
        }

        drop(gaps);
        self.record_spellings(&rewritten).await?;
        Ok(runner.successes > successes)
    }

    /// Records how the target prints the items that were just created from the source's text.
    async fn record_spellings(&mut self, originals: &[DefinitionItem]) -> Result<()> {
        if !originals.is_empty() {
            self.refresh().await?;
        }
        for source in originals {
            let is_copy =
                |own: &&DefinitionItem| own.kind == source.kind && own.key() == source.key();
            if let Some(target) = self.survey.target.items.iter().find(is_copy) {
                self.survey.ledger.record_spelling(source, target);
            }
        }
        Ok(())
    }
}

/// Lets a resumed sink find a MySQL table by its name, before the table loses the sink's `comment`.
/// It would otherwise look as if somebody had replaced it.
async fn forget_marker(
    runner: &mut DdlRunner<'_>,
    comment: &DefinitionItem,
    mappings: &mut [TableMapping],
) -> Result<()> {
    let name = comment.relation.as_ref().map(|name| &name.table);
    for mapping in mappings.iter_mut().filter(|own| Some(&own.table.table) == name) {
        mapping.marker = None;
        runner.target.store_mapping(mapping).await?;
    }
    Ok(())
}

/// Returns true if a server may print the item differently from the statement that created it.
fn may_print_differently(item: &DefinitionItem) -> bool {
    use ItemClass as C;
    let has_expressions = matches!(
        item.class(),
        C::View
            | C::Routine
            | C::Action
            | C::Index
            | C::Unique
            | C::Constraint
            | C::Default
            | C::Property
            | C::ColumnRule
            | C::Partitioning
    );
    has_expressions && !item.creation.is_empty()
}

/// Runs the statements, in PostgreSQL as one transaction. Returns the target's rejection.
async fn run_attempt(
    runner: &mut DdlRunner<'_>,
    attempt: &RepairAttempt,
    item: &DefinitionItem,
) -> Result<Option<SinkError>> {
    if runner.settings.engine() == Engine::Postgres {
        return runner.attempt(&attempt.statements.join("; "), None).await;
    }
    for sql in &attempt.statements {
        if let Some(error) = runner.attempt(sql, item.sql_mode.as_deref()).await? {
            return Ok(Some(error));
        }
    }
    Ok(None)
}

fn omission(item: &DefinitionItem, cause: String, definition: String) -> Omission {
    // The key is the kind, a space and the name.
    let name = item.key().split_off(item.kind.len() + 1);
    Omission { reason: Reason::Rejected(cause), kind: item.kind.clone(), name, definition }
}
