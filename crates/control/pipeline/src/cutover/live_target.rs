//! Repeats a cut-over whose target may be in use.
//!
//! Such a run never requests a snapshot, and it ends with a stopped sink whatever fails.

use highwater_api::topics::{PageEnd, Record, RecordPage};
use highwater_connector::advice;
use highwater_connector::remedy::Action;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Marker, Phase, refused};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::{Server, fetch, url_flag};
use highwater_pipeline_traits::text::{segment, shell_word};
use serde_json::Value;

use super::CutoverRun;
use super::changes::is_unrelated_record;
use crate::verify::verdict::DIFFERENT;
use crate::waiting::catch_up::{self, POLL_INTERVAL, through_outage};
use crate::waiting::halted;

/// The `op` and a description of each record that can remove or replace many rows of other writers.
const SWEEPING_OPERATIONS: [(&str, &str); 4] = [
    ("ddl", "a schema change"),
    ("t", "a TRUNCATE"),
    ("snapshot_begin", "a snapshot"),
    ("r", "a snapshot"),
];

/// Returns true if the trail has a record with this `op` from the offset `from` on.
async fn has_record(
    api: &dyn Server,
    trail: &str,
    mut from: u64,
    op: &str,
    sink: &str,
) -> Result<bool, CommandError> {
    let trail = segment(trail);
    let text = segment(&format!(r#""op":"{op}""#));
    loop {
        let path = format!("/highwater/v1/topics/{trail}/records?from={from}&limit=1&q={text}");
        let page: RecordPage = through_outage(async || fetch(api, &path).await).await?;

        // A row can contain the same text. A truncated record cannot be parsed, and counts as a match.
        let is_match = |record: Record| {
            let text = record.value.flatten().unwrap_or_default();
            let value: Value = serde_json::from_str(&text).unwrap_or_default();
            value.get("payload").unwrap_or(&value)["op"]
                .as_str()
                .is_none_or(|record_op| record_op == op)
        };
        if page
            .records
            .into_iter()
            .filter(|record| !is_unrelated_record(record, sink))
            .any(is_match)
        {
            return Ok(true);
        }

        match page.next.parse() {
            Ok(next) if page.stopped != PageEnd::End => from = next,
            _ => return Ok(false),
        }
    }
}

impl CutoverRun<'_> {
    /// Continues from the marker of an earlier cut-over. With `--apply-changes`, or if the sink was
    /// resumed, the target is checked again.
    pub(super) async fn repeat(
        &mut self,
        pipeline: &Pipeline,
        mut marker: Marker,
    ) -> Result<Marker, CommandError> {
        self.stop_resumed_sink(pipeline, &mut marker).await?;
        if self.options.apply_changes {
            let applied = self.apply_changes(pipeline, &mut marker).await;
            if marker.phase == Phase::Applying {
                self.close_target(pipeline, &mut marker).await?;
            }
            applied.map_err(|error| self.adapt_to_live_target(pipeline, &marker, error))?;
        }

        if marker.phase == Phase::Reopened {
            let checked = self.check_again(pipeline, &mut marker).await;
            checked.map_err(|error| self.adapt_to_live_target(pipeline, &marker, error))?;
        }
        Ok(marker)
    }

    /// Stops a sink that somebody has resumed, or that an interrupted run has left running.
    pub(super) async fn stop_resumed_sink(
        &self,
        pipeline: &Pipeline,
        marker: &mut Marker,
    ) -> Result<(), CommandError> {
        if marker.phase == Phase::Applying || !self.is_sink_stopped(pipeline).await? {
            self.close_target(pipeline, marker).await?;
        }
        Ok(())
    }

    /// Stops the sink, and stores the phase in which it refuses to start.
    async fn close_target(
        &self,
        pipeline: &Pipeline,
        marker: &mut Marker,
    ) -> Result<(), CommandError> {
        marker.phase = Phase::Reopened;

        // The marker is stored even if the sink cannot be stopped.
        let stopped = self.stop_sink(pipeline).await;
        let stored = self.databases.store(marker).await;
        stopped.map_err(|error| {
            let sink = shell_word(&marker.sink);
            let at = url_flag(self.api);
            error
                .kept("the sink, which may still write to the live target")
                .remedy(advice!("<command>highwater connector stop {sink}{at}</command>"))
        })?;
        stored.map_err(|error| self.adapt_to_live_target(pipeline, marker, error))
    }

    /// Lets the stopped sink apply everything that the source has committed. If the marker's phase
    /// is then [`Phase::Applying`], the sink may be running.
    async fn apply_changes(
        &mut self,
        pipeline: &Pipeline,
        marker: &mut Marker,
    ) -> Result<(), CommandError> {
        let api = self.api;
        let Pipeline { source, sink, .. } = pipeline;
        self.databases.reach_source().await?;
        let end = catch_up::barrier(api, &source.name).await?.offset;
        self.refuse_sweeping_changes(marker, &sink.name).await?;

        self.log.say("changes", "resuming the sink; after an interruption, run this command again");
        marker.phase = Phase::Applying;
        marker.until = end;
        self.databases.store(marker).await?;
        self.resume_sink(pipeline).await?;
        while self.is_sink_stopped(pipeline).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }

        tokio::select! {
            confirmed = catch_up::confirmed(api, &sink.name, end) => confirmed.map(drop)?,
            error = halted(api, &sink.name) => return Err(error),
        }
        marker.offset = end;
        self.log.say("barrier", "the target has the source's changes");
        Ok(())
    }

    /// Fails if a change since the cut-over could remove rows that applications wrote to the target.
    async fn refuse_sweeping_changes(
        &self,
        marker: &Marker,
        sink: &str,
    ) -> Result<(), CommandError> {
        for (op, description) in SWEEPING_OPERATIONS {
            if has_record(self.api, &marker.trail, marker.offset, op, sink).await? {
                let what = format!(
                    "the source's changes include {description}, which could remove data that applications wrote to the target"
                );
                let list = self.list_changes_command(marker);
                let discard = self.discard_changes_command(marker).await;
                let remedy = format!(
                    "copy the changes that you need by hand, and discard the others\n    {list}\n    {discard}"
                );
                return Err(refused(&what, remedy));
            }
        }
        Ok(())
    }

    async fn check_again(
        &mut self,
        pipeline: &Pipeline,
        marker: &mut Marker,
    ) -> Result<(), CommandError> {
        if self.options.apply_changes {
            self.refuse_later_records(pipeline, marker).await?;
        } else {
            self.refuse_later_changes(pipeline, marker).await?;
        }

        let checked = self.run_steps(pipeline, marker).await;
        // `--finish` must know of the large objects that were copied, even if a later step failed.
        let stored = self.databases.store(marker).await;
        checked.and(stored)
    }

    /// Adapts an error to a live target, in which a snapshot would delete the applications' rows.
    fn adapt_to_live_target(
        &self,
        pipeline: &Pipeline,
        marker: &Marker,
        error: CommandError,
    ) -> CommandError {
        let error = error.kept("the target, which applications may be using; the sink is stopped");
        // Only a remedy that leads to a snapshot is replaced. A failed connector's remedy can be one.
        let advises_snapshot = error.remedy.actions().any(|it| matches!(it, Action::Snapshot(_)));
        if error.code != DIFFERENT && !advises_snapshot {
            return error;
        }
        if !marker.was_done {
            return error.remedy(format!("correct the differences in the target, then {RETRY}"));
        }
        error.remedy(format!(
            "rows that applications wrote to the target differ from the source. Correct any other \
             difference in the target, and remove the pipeline:\n    {} --finish",
            self.command(pipeline)
        ))
    }
}
