//! Makes a copy fit for applications while its source stays the live database.
//!
//! Unlike a cut-over, a promotion copies nothing that the sink's rules have not seen, such as large
//! objects or the database's settings. The objects keep the target's user as their owner.

use std::collections::BTreeSet;

use highwater_control::connector::Pipeline;
use highwater_control::error::CommandError;
use highwater_control::kind::{CutoverTarget as _, Rejected};
use highwater_verify::CopyOptions;

use super::rehearsal::lineages;
use super::steps::CutoverSessions;
use super::{SqlCutover, is_essential};
use crate::kind::config::configure_comparison;
use crate::kind::schema::{SchemaCopySteps, shape_of};
use crate::schema::{Omission, Reason, Stage};

impl SqlCutover<'_> {
    /// Creates the definitions that are due at `stage`, sets the sequences, and checks the foreign keys.
    pub(super) async fn prepare_for_applications(
        &mut self,
        pipeline: &Pipeline,
        options: &mut CopyOptions,
        stage: Stage,
    ) -> Result<Vec<Rejected>, CommandError> {
        configure_comparison(&pipeline.sink, options);
        let all = self.source_tables().await?;
        let captured = self.captured(pipeline, &all, options).await?;
        let mut rejected = self.create_remaining(pipeline, stage).await?;
        self.close_routines(pipeline).await?;

        let scope = captured.scope();
        let mut sessions = CutoverSessions {
            source: self.connect_source().await?,
            target: self.connect_target().await?,
            writer: self.target.connect_writable(self.timeout).await?,
        };
        // While the sink runs, this finds a missing privilege before anything has stopped.
        self.set_counters(&mut sessions, scope).await?;
        if stage == Stage::CaughtUp {
            return Ok(rejected);
        }

        let wanted: BTreeSet<_> = lineages(scope).map(|name| scope.names.of(name)).collect();
        let existing = sessions.target.tables().await?.into_iter().map(|table| table.name);
        let copies: Vec<_> = existing.filter(|name| wanted.contains(name)).collect();

        let keys = sessions.target.foreign_keys(&copies).await?;
        if !keys.is_empty() && shape_of(&pipeline.sink.config).has_filters() {
            self.log.operator.note(
                "A row whose parent fails the copy's condition is in the copy without that parent. \
                 Each foreign key that has such rows is named below.",
            );
        }
        self.check_foreign_keys(&mut sessions.target, &keys, true).await?;
        self.refresh_statistics(&mut sessions.writer, &copies).await?;

        let unfilled = self.refresh_views().await?;
        rejected.extend(unfilled.into_iter().map(|name| Rejected::new(name, false)));
        Ok(rejected)
    }

    async fn create_remaining(
        &self,
        pipeline: &Pipeline,
        stage: Stage,
    ) -> Result<Vec<Rejected>, CommandError> {
        let configs = [&pipeline.source.config, &pipeline.sink.config];
        let endpoints = [&self.source, &self.target];
        let Some(mut schema) = SchemaCopySteps::of(endpoints, configs, &self.narrowing) else {
            self.warn_once("the copy has only columns and keys, because its schema is not copied");
            return Ok(Vec::new());
        };

        if stage == Stage::Cutover {
            schema = schema.for_promotion();
        } else if let Some(last) = SchemaCopySteps::of(endpoints, configs, &self.narrowing) {
            // The last stage needs `pg_dump`, so its absence must show while the sink still runs.
            last.for_promotion().copier_for(self.log.operator, Stage::Cutover).await?;
        }

        let mut rejected = Vec::new();
        for Omission { reason, kind, name, .. } in schema.finish(self.log.operator, stage).await? {
            let name = format!("{kind} {name}");
            match reason {
                Reason::Rejected(_) => {
                    rejected.push(Rejected::new(name.clone(), is_essential(&name)))
                }
                Reason::NeedsFull => self.warn_once(
                    "the copy lacks defaults, sequences or views that only schema: full gives it",
                ),
                Reason::Unsupported | Reason::AtCutover => {}
            }
        }
        Ok(rejected)
    }
}
