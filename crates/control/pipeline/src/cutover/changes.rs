//! Detects writes to the source database during or after a cut-over.

use highwater_api::lifecycle::PipelineStatus;
use highwater_api::topics::{PageEnd, Record, RecordPage};
use highwater_cdc::repair;
use highwater_connector::advice;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{Marker, Phase};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::selection::is_bookkeeping;
use highwater_pipeline_traits::server::{Server, fetch, url_flag};
use highwater_pipeline_traits::text::{indented, printable, segment, shell_word};
use serde_json::Value;

use super::{CutoverRun, STILL_REPLICATING};
use crate::model::route;
use crate::waiting::catch_up::{self, through_outage};

pub(super) const CHANGED: &str = "CUTOVER_SOURCE_CHANGED";

const PAGE_SIZE: usize = 100;

/// Whether a deletion can drop the pipeline's objects in its source.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OldSource {
    Reachable,
    Lost,
}

/// Returns true for a record of another sink's repair or bookkeeping, which does not change the
/// source's data.
pub(super) fn is_unrelated_record(record: &Record, sink: &str) -> bool {
    let table = record.row.as_ref().and_then(|row| row.table.rsplit('.').next());
    let mut headers = record.headers.iter();
    headers.any(|header| header.name == repair::HEADER && header.value.as_deref() != Some(sink))
        || table.is_some_and(is_bookkeeping)
}

/// Checks whether the source database has changed since the trail topic ended at `offset`. Returns
/// a description of the first change for an error message, or `None` if there is no change.
///
/// First waits until the source connector has written all changes committed so far.
async fn first_change(
    api: &dyn Server,
    pipeline: &Pipeline,
    offset: u64,
) -> Result<Option<String>, CommandError> {
    let reached = catch_up::barrier(api, &pipeline.source.name).await?;
    if let Some(stale) = reached.stale_tables.first() {
        return Ok(Some(format!("table {}", stale.table)));
    }
    if reached.offset == offset {
        return Ok(None);
    }

    let trail = segment(&pipeline.trail());
    let mut from = offset;
    let unknown_table = || "a captured table".to_owned();
    let record = loop {
        // The route truncates the records of a longer page sooner.
        let limit = if from == offset { 1 } else { PAGE_SIZE };
        let path = format!("/highwater/v1/topics/{trail}/records?from={from}&limit={limit}");
        let page: RecordPage = match through_outage(async || fetch(api, &path).await).await {
            Err(error) if error.exit == Exit::Denied => return Ok(Some(unknown_table())),
            page => page?,
        };

        let is_empty = page.records.is_empty();
        let mut records = page.records.into_iter();
        if let Some(record) =
            records.find(|record| !is_unrelated_record(record, &pipeline.sink.name))
        {
            break record;
        }

        // The other offsets belong to transaction markers, unless retention has deleted records.
        match page.next.parse() {
            _ if page.from.parse() != Ok(from) => return Ok(Some(unknown_table())),
            _ if page.stopped == PageEnd::End => return Ok(None),
            Ok(next) if !is_empty => from = next,
            _ => return Ok(Some(unknown_table())),
        }
    };

    let text = record.value.flatten().unwrap_or_default();
    let value: Value = serde_json::from_str(&text).unwrap_or_default();
    Ok(Some(
        value["source"]["table"]
            .as_str()
            .map_or_else(unknown_table, |table| format!("table {table}")),
    ))
}

/// Returns the name under which the operator accepts the loss of writes to an unlogged table.
fn late_writes_name(table: &str) -> String {
    printable(format!("late writes to {table}").as_bytes())
}

/// Returns the error for writes to unlogged tables after the cut-over. The trail lacks such changes,
/// so `--apply-changes` is no remedy.
fn later_unlogged_change_error(tables: &[String]) -> CommandError {
    let what = format!(
        "unlogged tables have changed in the source since the cut-over, and the target lacks those changes: {}",
        tables.join(", ")
    );
    let flag = |table: &String| format!(" --accept {}", shell_word(&late_writes_name(table)));
    CommandError::new(Exit::Refused, CHANGED, printable(what.as_bytes()))
        .kept("the pipeline, whose sink stays stopped")
        .remedy(format!(
            "find the application that still uses the source, copy the rows that you need by hand, and add{}",
            tables.iter().map(flag).collect::<String>()
        ))
}

impl CutoverRun<'_> {
    /// Fails if the source database has changed since the marker's offset.
    pub(super) async fn refuse_changes(
        &mut self,
        pipeline: &Pipeline,
        marker: &Marker,
    ) -> Result<(), CommandError> {
        if let Some(subject) = first_change(self.api, pipeline, marker.offset).await? {
            return Err(self.source_changed_error(pipeline, &subject).await);
        }
        let tables = self.written_unlogged(marker).await?;
        match tables.first() {
            None => Ok(()),
            Some(_) if marker.is_final() => Err(later_unlogged_change_error(&tables)),
            Some(table) => {
                Err(self.source_changed_error(pipeline, &format!("table {table}")).await)
            }
        }
    }

    /// Lists the unlogged tables with writes that the target lacks and the operator has not accepted.
    async fn written_unlogged(&mut self, marker: &Marker) -> Result<Vec<String>, CommandError> {
        let mut tables = self.databases.written_unlogged(marker).await?;
        tables.retain(|table| !self.log.accepts(&late_writes_name(table)));
        Ok(tables)
    }

    /// Returns the error that reports that the source database was written to during the cut-over.
    pub(super) async fn source_changed_error(
        &mut self,
        pipeline: &Pipeline,
        subject: &str,
    ) -> CommandError {
        let statements = match self.databases.read_only_sql(pipeline).await {
            Ok(statements) => indented(&statements),
            Err(error) => return error,
        };
        let what = format!("{subject} changed in the source during the cut-over");
        CommandError::new(Exit::Refused, CHANGED, printable(what.as_bytes())).kept(STILL_REPLICATING).remedy(format!(
            "stop the applications, or run this SQL in the source as an administrator; then {RETRY}\n{statements}"
        ))
    }

    /// Fails if a copied table or a large object has changed in the source since the cut-over.
    pub(super) async fn refuse_later_changes(
        &mut self,
        pipeline: &Pipeline,
        marker: &Marker,
    ) -> Result<(), CommandError> {
        self.refuse_later_records(pipeline, marker).await?;
        if let Some(copied) = &marker.large_objects
            && self.databases.large_objects().await? != *copied
        {
            return Err(self.later_change_error(pipeline, marker, "a large object").await);
        }
        let tables = self.written_unlogged(marker).await?;
        if tables.is_empty() { Ok(()) } else { Err(later_unlogged_change_error(&tables)) }
    }

    /// Fails if a captured table has changed in the source since the cut-over.
    pub(super) async fn refuse_later_records(
        &mut self,
        pipeline: &Pipeline,
        marker: &Marker,
    ) -> Result<(), CommandError> {
        // A barrier would wait for as long as the source is unavailable.
        if let Err(error) = self.databases.reach_source().await {
            let delete = self.delete_command(marker, OldSource::Lost).await;
            let remedy = advice!(
                "{}. If the source no longer exists, delete the pipeline instead:\n    <command>{delete}</command>",
                error.remedy
            );
            return Err(error.remedy(remedy));
        }
        match first_change(self.api, pipeline, marker.offset).await? {
            Some(subject) => Err(self.later_change_error(pipeline, marker, &subject).await),
            None => Ok(()),
        }
    }

    async fn later_change_error(
        &self,
        pipeline: &Pipeline,
        marker: &Marker,
        subject: &str,
    ) -> CommandError {
        let lacks = if marker.phase == Phase::Reopened { "may lack" } else { "lacks" };
        let what = format!(
            "{subject} has changed in the source since the cut-over, and the target {lacks} that change"
        );
        let discard = self.discard_changes_command(marker).await;
        let remedy = format!(
            "find the application that still uses the source, and run one of these lines\n    {}\n    \
             {} --apply-changes  # applies them, over the target's rows with equal keys, such as new serial ids\n    {discard}",
            self.list_changes_command(marker),
            self.command(pipeline),
        );
        CommandError::new(Exit::Refused, CHANGED, printable(what.as_bytes()))
            .kept("the pipeline, whose sink stays stopped")
            .remedy(remedy)
    }

    /// Returns the command line that prints the source's changes since the cut-over.
    pub(super) fn list_changes_command(&self, marker: &Marker) -> String {
        let trail = shell_word(&marker.trail);
        let url_option = url_flag(self.api);
        format!(
            "highwater topic read {trail} --offset {}{url_option}  # lists the changes",
            marker.offset
        )
    }

    /// Returns the command line that removes the pipeline, whatever has changed in the source.
    pub(super) async fn discard_changes_command(&self, marker: &Marker) -> String {
        self.delete_command(marker, OldSource::Reachable).await + "  # discards them"
    }

    async fn delete_command(&self, marker: &Marker, old_source: OldSource) -> String {
        let [source, sink] = [&marker.connector, &marker.sink].map(|name| shell_word(name));
        let url_arg = url_flag(self.api);

        // Deleting two connectors would leave the pipeline's record and its other destinations.
        if self.options.destination.is_some() || self.has_file(&marker.connector).await {
            let force = if old_source == OldSource::Lost { " --force" } else { "" };
            return format!("highwater pipeline delete {source}{force}{url_arg}");
        }

        let source_flags = if old_source == OldSource::Lost { "" } else { " --drop-slot" };
        format!(
            "highwater connector delete {sink}{url_arg} && highwater connector delete {source}{source_flags}{url_arg}"
        )
    }

    /// Returns true if the server reports that a file describes the pipeline.
    async fn has_file(&self, pipeline: &str) -> bool {
        let status = fetch::<PipelineStatus>(self.api, &route(pipeline, "status")).await;
        status.is_ok_and(|it| it.file.is_some())
    }
}
