//! The cut-over's step for owners, privileges and settings.

use std::collections::BTreeSet;

use highwater_pipeline_traits::connector::{Pipeline, is_set};
use highwater_pipeline_traits::endpoint::READ_WRITE_OPTION;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Difference, Impact};
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Database, Engine};

use super::{SqlCutover, behaviour};
use crate::checks::privileges::{self, Fix};
use crate::checks::stored::config::LEVEL;
use crate::checks::verify::access::{AccessSides, is_access_copied};
use crate::shared::sql::privileges::{BackupRoles, bookkeeping_privileges};

/// The most rounds of corrections. A change of owner merges privileges, and a new definer drops them, so
/// one round is not enough.
const ROUNDS: usize = 3;

impl SqlCutover<'_> {
    async fn connect_sides(&self, pipeline: &Pipeline) -> Result<AccessSides, CommandError> {
        let addresses = [self.source.address(), self.target.address()];
        let mut sides = AccessSides::connect(addresses, self.timeout).await?;
        sides.select_pipeline(pipeline, &self.narrowing).await?;
        sides.scope.has_large_objects = true;
        sides.scope.is_way_back = self.target.part("options").contains(READ_WRITE_OPTION);
        Ok(sides)
    }

    /// Adds to the scope the privileges that the operator has declared a freeze: revoked only to stop
    /// writes during the cut-over. Returns the undeclared revocations that look like a freeze.
    async fn lift_freezes(
        &self,
        pipeline: &Pipeline,
        sides: &mut AccessSides,
    ) -> Result<Vec<Difference>, CommandError> {
        let mut questions = Vec::new();
        if !is_access_copied([&self.source, &self.target], &pipeline.sink) {
            return Ok(questions);
        }

        let Some((losses, present)) = sides.losses(&pipeline.sink.name).await? else {
            self.warn_once(
                "the source's earlier privileges are unknown, so undo in the target any REVOKE that froze it",
            );
            return Ok(questions);
        };

        let warnings = [present.unrecorded_freeze(&losses), present.unprivileged(&losses)];
        for warning in warnings.iter().flatten() {
            self.warn_once(warning);
        }
        for mut loss in losses {
            let is_permanent = self.log.accepts(&loss.revocation());
            // The operator may correct an earlier answer.
            if loss.holdings.iter().all(|holding| holding.is_revoked)
                && self.log.accepts(&loss.freeze())
            {
                for holding in loss.holdings.iter_mut() {
                    holding.is_revoked = false;
                }
            }
            if let Some(unrelated) = loss.split_unrelated() {
                self.warn_once(&unrelated.warning());
            }

            if loss.holdings.is_empty() {
                continue;
            }

            if !is_permanent && self.log.accepts(&loss.freeze()) {
                self.warn_once(&loss.restoration());
                sides.scope.restored.extend(loss.holdings);
            } else if !is_permanent && loss.is_total {
                questions.push(loss.question());
            } else {
                self.warn_once(&loss.warning());
            }
        }
        Ok(questions)
    }

    /// Returns true if the cut-over removes a difference. One that the operator has accepted stays.
    fn should_apply(&self, fix: &Fix) -> bool {
        !fix.statements.is_empty() && !self.log.accepts(&fix.difference.name)
    }

    pub(super) fn warn_once(&self, text: &str) {
        super::promotion::warn_once(self.log, text);
    }

    /// Protects the routines that were just created, because the cut-over may not follow.
    pub(super) async fn close_routines(&self, pipeline: &Pipeline) -> Result<(), CommandError> {
        let is_postgres = [self.source.engine, self.target.engine] == [Engine::Postgres; 2];
        if !is_postgres || !is_set(&pipeline.sink.config, LEVEL, "full") {
            return Ok(());
        }

        let mut source = Database::connect(self.source.address(), "source", self.timeout).await?;
        let mut writer = self.target.connect_writable(self.timeout).await?;
        Ok(privileges::close_routines(&mut source, &mut writer).await?)
    }

    /// Copies the privileges, the settings and then the owners. The sink must be stopped, because
    /// its user may lose the right to alter the tables.
    pub(super) async fn copy_access(&self, pipeline: &Pipeline) -> Result<(), CommandError> {
        if is_access_copied([&self.source, &self.target], &pipeline.sink) {
            self.apply_access_fixes(pipeline).await?;
        }

        // Only now does the target show who will back it up.
        if self.target.engine == Engine::Postgres {
            let mut writer = self.target.connect_writable(self.timeout).await?;
            writer.rows(&bookkeeping_privileges(BackupRoles::All)).await?;
        }
        Ok(())
    }

    async fn apply_access_fixes(&self, pipeline: &Pipeline) -> Result<(), CommandError> {
        let engine = self.target.engine;
        self.log.operator.note("Copying access. A REVOKE in the source applies to the target too.");
        let mut previous = Vec::new();
        let mut failures = Vec::new();
        let mut names = BTreeSet::new();
        for round in 0..ROUNDS {
            // Only a new session has the new search path.
            let mut sides = self.connect_sides(pipeline).await?;
            self.lift_freezes(pipeline, &mut sides).await?;
            let AccessSides { mut source, mut target, scope } = sides;
            let mut fixes = privileges::plan(&mut source, &mut target, &scope).await?.fixes;
            fixes.retain(|fix| self.should_apply(fix));
            if fixes.is_empty() || fixes == previous {
                break;
            }

            for fix in fixes.iter().filter(|fix| round == 0 && fix.is_more_open) {
                let text = format!("Correcting the target: {}", fix.difference.text());
                self.log.operator.note(&safe(text));
            }

            let mut writer = self.target.connect_writable(self.timeout).await?;
            failures = privileges::apply(&mut writer, engine, &fixes).await?;
            names.extend(fixes.iter().map(|fix| fix.difference.name.clone()));
            previous = fixes;
        }

        for failure in failures.iter() {
            self.warn_once(failure);
        }
        if !names.is_empty() && failures.is_empty() {
            self.log
                .say("access", &format!("{} owners, privileges and settings copied", names.len()));
        }
        Ok(())
    }

    /// Lists the differences in access, and in the behaviour of another engine's columns.
    pub(super) async fn access_differences(
        &self,
        pipeline: &Pipeline,
        is_sink_stopped: bool,
    ) -> Result<Vec<Difference>, CommandError> {
        let mut sides = self.connect_sides(pipeline).await?;
        let mut differences = self.lift_freezes(pipeline, &mut sides).await?;
        let AccessSides { mut source, mut target, scope } = sides;
        let found =
            behaviour::compare(&mut source, &mut target, &scope.copies, is_sink_stopped).await?;
        for note in found.notes.iter() {
            self.warn_once(note);
        }
        differences.extend(found.differences);
        if source.engine != target.engine {
            self.warn_once("owners, privileges and settings are not copied to another engine");
            return Ok(differences);
        }

        let plan = privileges::plan(&mut source, &mut target, &scope).await?;
        for note in plan.notes.iter() {
            self.warn_once(note);
        }
        let is_full = is_set(&pipeline.sink.config, LEVEL, "full");
        for mut fix in plan.fixes.into_iter().chain(plan.unread) {
            if is_full && !is_sink_stopped && self.should_apply(&fix) {
                fix.difference.impact = Impact::Pending;
            }
            differences.push(fix.difference);
        }

        if is_full && !is_sink_stopped && target.engine == Engine::MySql {
            let fixes = scope.future_definers(&mut source, &mut target).await?;
            differences.extend(fixes.into_iter().map(|fix| fix.difference));
        }
        Ok(differences)
    }
}
