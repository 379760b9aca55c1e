//! `highwater cutover --check`, and the use that a later cut-over makes of it.
//!
//! A comparison that begins after the target has reached an offset proves every row equal that no
//! later record changes, and that nobody else writes in the target. The target records such writes, so
//! the cut-over compares only those two sets of rows.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use aws_lc_rs::digest::{SHA256, digest};
use highwater_connector::advice;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::{Connector, Pipeline};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{
    CUTOVER_REFUSED, Comparison, Rehearsal, RehearsalTarget, Unconfirmed, refused,
};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::text::hex;
use highwater_pipeline_traits::units::duration;
use highwater_verify::{Changes, DifferenceKind, Listed, NoteKind, Options, RowEffect, TableName};
use serde_json::json;

use super::{CutoverReport, CutoverRun, STILL_REPLICATING, decision, trail};
use crate::model::task_report::TaskDetails;
use crate::verify::{report, verdict};

/// The seconds for which a rehearsal counts. Writes that bypass the trail get likelier with time.
const LIFETIME_SECONDS: u64 = 3_600;

/// The number of records that are read even if the tables have fewer rows.
const MIN_RECORDS: u64 = 100_000;

/// The time for which a difference must last in a comparison under writes.
pub(super) const RECHECK: Duration = Duration::from_secs(5);

/// The most keys of a table that the first pass leaves to the second.
const MAX_CARRIED_KEYS: usize = 100_000;

/// The most bytes of keys in the stored record, which must fit MySQL's `text`.
const MAX_STORED_BYTES: usize = 50_000;

/// The result of checking the target's rows once.
struct RehearsalPass {
    record: Rehearsal,
    all: Vec<Listed>,
    comparison: Comparison,
    failures: Vec<CommandError>,
}

impl CutoverRun<'_> {
    pub(super) fn rehearsal_target(&mut self) -> Result<&mut dyn RehearsalTarget, CommandError> {
        let unsupported = || refused("this target has no rehearsal", "omit --check");
        self.databases.rehearsal().ok_or_else(unsupported)
    }

    /// Does the slow work of a cut-over while the source is written. Fails with all obstacles.
    pub(super) async fn rehearse(
        &mut self,
        pipeline: &Pipeline,
    ) -> Result<CutoverReport, CommandError> {
        decision::refuse_kept_rows(&pipeline.sink)?;
        self.rehearsal_target()?.store_rehearsal(&pipeline.sink.name, None).await?;
        let mut obstacles = Vec::new();
        let mut first = None;
        match self.catch_up(pipeline).await {
            Ok(offset) => {
                self.databases.create_definitions(pipeline, false).await?;
                first = Some(self.pass(pipeline, offset, None).await?);
            }
            Err(error) => obstacles.push(error),
        }

        // The second pass covers the changes during the first, whose duration grows with the rows.
        // It is also the work that remains for the cut-over, and so yields the estimate.
        let began = Instant::now();
        let mut rejected = Vec::new();
        if let Some(first) = first {
            self.log.operator.note("\nChecking what has changed meanwhile, as the cut-over will.");
            let offset = self.catch_up(pipeline).await?;
            rejected = self.databases.create_definitions(pipeline, false).await?;
            let mut second = self.pass(pipeline, offset, Some(&first.record)).await?;
            second.failures.retain(|own| first.failures.iter().all(|it| it.what != own.what));
            second.failures.extend(first.failures);
            obstacles.extend(self.conclude(pipeline, second).await?);
        }

        self.databases.warn_of_hidden_definitions(pipeline).await?;
        obstacles.extend(self.refuse_incomplete(pipeline, false, &rejected).await.err());
        obstacles.extend(Box::pin(self.plan_sequel(pipeline)).await.err());

        obstacles.dedup_by(|second, first| first.what == second.what);
        refuse_all(&obstacles)?;
        // The cut-over passes further barriers, and reads the definitions again after the sink's stop.
        let checks = began.elapsed() * 2;
        let remaining = self.rehearsal_target()?.estimate_remaining(pipeline).await?;
        let estimated_pause = Some(checks + remaining);
        Ok(CutoverReport { estimated_pause, ..self.report(pipeline).await? })
    }

    /// Checks a target that has reached `offset`: all of it, or what an `earlier` pass has left.
    async fn pass(
        &mut self,
        pipeline: &Pipeline,
        offset: u64,
        earlier: Option<&Rehearsal>,
    ) -> Result<RehearsalPass, CommandError> {
        let mut record = Rehearsal {
            offset,
            fingerprint: self.fingerprint(pipeline).await?,
            ..Default::default()
        };
        let all = self.logged_tables().await?;
        let mut options = self.comparison_options(pipeline, &all).await?;
        options.base.max_keys = MAX_CARRIED_KEYS;
        if let Some(earlier) = earlier {
            options.base.recheck = RECHECK;
            options.changes = self.changes_since(pipeline, earlier, offset, &all).await?;
        }

        let failures = self.rehearsal_target()?.rehearse(pipeline, &all, &mut options).await?;
        let comparison = self.databases.compare(pipeline, &all, &options).await?;
        let reports = &comparison.reports;
        let rows = reports.iter().map(|report| report.rows).sum();
        self.log.say("verify", &format!("{rows} rows of {} tables compared", reports.len()));
        record.rows = earlier.map_or(rows, |earlier| earlier.rows);
        record.ended_at = now();
        record.unconfirmed = (reports.iter().filter(|report| !report.is_equal()))
            .map(|report| Unconfirmed::new(report.source.clone(), report.unconfirmed_keys()))
            .collect();
        Ok(RehearsalPass { record, all, comparison, failures })
    }

    /// Lists the source's tables that a pipeline can keep current.
    pub(super) async fn logged_tables(&mut self) -> Result<Vec<Listed>, CommandError> {
        let unlogged = self.rehearsal_target()?.unlogged_tables().await?;
        let mut all = self.databases.source_tables().await?;
        all.retain(|table| !unlogged.contains(&table.name));
        Ok(all)
    }

    /// Returns the obstacles that the last pass has found, and stores its record if the rows are right.
    async fn conclude(
        &mut self,
        pipeline: &Pipeline,
        RehearsalPass { mut record, all, mut comparison, mut failures }: RehearsalPass,
    ) -> Result<Vec<CommandError>, CommandError> {
        for report in &mut comparison.reports {
            // The record leaves these rows to the cut-over.
            report.counts[DifferenceKind::Unsettled as usize] = 0;
            report.differences.retain(|row| row.verdict != DifferenceKind::Unsettled);
            report.differences.truncate(Options::default().max_keys);
        }

        comparison
            .notes
            .retain(|it| !matches!(it.kind, NoteKind::Sequence | NoteKind::LargeObject));
        comparison.notes.iter().for_each(|note| self.log.warn(&note.what));
        if !comparison.is_equal() {
            self.log.operator.note(&report::text(&comparison, false));
        } else if failures.is_empty() {
            if json!(record.unconfirmed).to_string().len() > MAX_STORED_BYTES {
                record.unconfirmed.iter_mut().for_each(|table| table.keys = None);
            }
            self.rehearsal_target()?.store_rehearsal(&pipeline.sink.name, Some(&record)).await?;
        }

        failures
            .extend(verdict::outcome(&comparison, Some(pipeline), &all, self.options.strict).err());
        Ok(failures)
    }

    /// Returns the rows that a cut-over at `offset` must check, or `None` for all.
    pub(super) async fn unrehearsed_changes(
        &mut self,
        pipeline: &Pipeline,
        offset: u64,
        all: &[Listed],
    ) -> Result<Option<Arc<Changes>>, CommandError> {
        if self.options.verify_all {
            // A later run must not pass over a difference that this one finds.
            return self.forget_rehearsal(pipeline).await.map(|()| None);
        }

        let Some(target) = self.databases.rehearsal() else { return Ok(None) };
        let Some(last) = target.last_rehearsal(&pipeline.sink.name).await? else { return Ok(None) };
        let changes = self.changes_since(pipeline, &last, offset, all).await?;
        if changes.is_some() {
            let age = duration(now().abs_diff(last.ended_at).max(1) as f64);
            let result =
                format!("{age} ago; the rows written since, in either database, are compared");
            self.log.say("rehearsal", &result);
        }
        Ok(changes)
    }

    pub(super) async fn forget_rehearsal(
        &mut self,
        pipeline: &Pipeline,
    ) -> Result<(), CommandError> {
        let Some(target) = self.databases.rehearsal() else { return Ok(()) };
        target.store_rehearsal(&pipeline.sink.name, None).await
    }

    /// Returns the rows that the `last` rehearsal does not cover at `offset`, or `None` for all rows.
    async fn changes_since(
        &mut self,
        pipeline: &Pipeline,
        last: &Rehearsal,
        offset: u64,
        all: &[Listed],
    ) -> Result<Option<Arc<Changes>>, CommandError> {
        let present =
            PipelineNow { fingerprint: self.fingerprint(pipeline).await?, offset, time: now() };
        let reason = objection(last, &present, &pipeline.source);
        let changes = match reason {
            Some(_) => None,
            None => trail::changes(self.api, pipeline, last.offset..offset, all).await?,
        };
        let Some(mut changes) = changes else {
            let reason = reason.unwrap_or("the trail does not show which rows have changed");
            self.log.warn(&format!("all rows are compared again, because {reason}"));
            return Ok(None);
        };

        for Unconfirmed { schema, table, keys, .. } in last.unconfirmed.iter().cloned() {
            let table = TableName { schema, table };
            if keys.is_none() {
                changes.add_table(&table);
            }
            for key in keys.into_iter().flatten() {
                changes.add_row(&table, key, RowEffect::Inserted);
            }
        }

        self.rehearsal_target()?.add_unrecorded(pipeline, all, &mut changes).await?;
        changes.spread(all);
        Ok(Some(Arc::new(changes)))
    }

    /// Returns a hash of everything that must stay the same for a rehearsal to count, or an empty text
    /// if the source's generation is unknown. A move of the source's offset can skip changes without a
    /// record, but always begins a generation (rule P4).
    async fn fingerprint(&mut self, pipeline: &Pipeline) -> Result<String, CommandError> {
        let status = Client::new(self.api).status(&pipeline.source.name).await?;
        let Some(generation) =
            status.tasks.first().and_then(|task| TaskDetails::of(&task.highwater).generation)
        else {
            return Ok(String::new());
        };
        let constraints = self.rehearsal_target()?.constraints().await?;
        // The audit's settings do not change what the sink writes.
        let mut sink = pipeline.sink.config.as_object().cloned().unwrap_or_default();
        sink.retain(|key, _| !key.starts_with("audit."));
        let mut parts = json!([generation, pipeline.source.config, sink, constraints]);
        parts.sort_all_objects();
        Ok(hex(digest(&SHA256, parts.to_string().as_bytes()).as_ref()))
    }
}

/// The facts with which a rehearsal's record is compared.
struct PipelineNow {
    fingerprint: String,
    offset: u64,
    time: u64,
}

/// Returns the reason that a rehearsal saves no work, if there is one.
fn objection(last: &Rehearsal, present: &PipelineNow, source: &Connector) -> Option<&'static str> {
    let is_set = |key| !["", "none", "false"].contains(&source.setting(key).as_str());
    if ["skipped.operations", "transforms", "debezium.defaults"].into_iter().any(is_set) {
        Some("the source's settings can leave changes out of the trail")
    } else if present.time.abs_diff(last.ended_at) > LIFETIME_SECONDS {
        Some("the rehearsal is more than an hour old")
    } else if present.fingerprint.is_empty()
        || present.fingerprint != last.fingerprint
        || present.offset < last.offset
    {
        Some("the pipeline's settings, its position or the target's foreign keys were changed")
    } else if present.offset - last.offset > last.rows.max(MIN_RECORDS) {
        Some("there are more changes than rows")
    } else {
        None
    }
}

/// Fails with one error that lists the obstacles, each with its remedy.
fn refuse_all(obstacles: &[CommandError]) -> Result<(), CommandError> {
    if obstacles.is_empty() {
        return Ok(());
    }
    let mut what = "a cut-over would fail".to_owned();
    let mut remedy = advice!("remove each obstacle, then {RETRY}");
    for (number, obstacle) in (1..).zip(obstacles) {
        what += &format!("\n  {number}. {}", obstacle.what);
        remedy += advice!("\n  {number}. {}", obstacle.remedy);
    }
    Err(CommandError::new(Exit::Refused, CUTOVER_REFUSED, what)
        .kept(STILL_REPLICATING)
        .remedy(remedy))
}

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_rehearsal_of_the_same_history_counts() {
        let last = Rehearsal { offset: 5, fingerprint: "a".to_owned(), ..Default::default() };
        for (fingerprint, offset, time, skipped, counts) in [
            ("a", 9, LIFETIME_SECONDS, "none", true),
            ("a", 9, LIFETIME_SECONDS + 1, "", false),
            ("b", 9, 0, "", false),
            ("a", 4, 0, "", false),
            ("a", 6 + MIN_RECORDS, 0, "", false),
            ("a", 9, 0, "d", false),
        ] {
            let present = PipelineNow { fingerprint: fingerprint.to_owned(), offset, time };
            let source = Connector::new("shop", json!({ "skipped.operations": skipped }));
            let reason = objection(&last, &present, &source);
            assert_eq!(reason.is_none(), counts, "{fingerprint} {offset} {time} {skipped}");
        }
    }
}
