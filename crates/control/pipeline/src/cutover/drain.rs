//! Lets a sink apply what its trail holds, without a barrier from the source.

use highwater_api::topics::{PageEnd, Record, RecordPage};
use highwater_cdc::apply::PartitionState;
use highwater_connector::{HW_HEADER, Hw};
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::configs::reconfigure;
use highwater_pipeline_traits::server::fetch;
use highwater_pipeline_traits::text::segment;
use highwater_pipeline_traits::{Client, ConnectorState};
use http::Method;
use serde_json::json;

use super::CutoverRun;
use crate::waiting::catch_up::{
    POLL_INTERVAL, require_no_stopped_table, sink_offset, through_outage,
};

type Result<T> = std::result::Result<T, CommandError>;

const SCHEMA_COPY: &str = "schema.copy";

/// The number of offsets that are searched for the last change before an offset.
const SEARCH_WINDOW: u64 = 50;

fn header_of(record: &Record) -> Option<Hw> {
    let header = record.headers.iter().find(|header| header.name == HW_HEADER)?;
    Hw::decode(header.value.as_ref()?.as_bytes()).ok()
}

/// Returns true if the records from `first` to `last` are one transaction whose end is missing.
fn is_torn_transaction(first: &Hw, last: &Hw) -> bool {
    PartitionState::expects_more(last)
        && first.generation == last.generation
        && first.lane == last.lane
        && first.position == last.position
}

impl CutoverRun<'_> {
    /// Waits until the target has every complete transaction. The source connector must be stopped.
    pub(super) async fn drain_trail(&self, pipeline: &Pipeline) -> Result<()> {
        if self.has_all_tables(pipeline).await? {
            return Ok(());
        }

        let sink = &pipeline.sink.name;
        let client = Client::new(self.api);
        let mut progress = self.api.operator().progress();
        progress.say("applying the trail");
        self.resume_sink(pipeline).await?;

        let mut reads_source = !["", "none"].contains(&pipeline.sink.setting(SCHEMA_COPY).as_str());
        while !self.has_all_tables(pipeline).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
            let status = through_outage(async || client.status(sink).await).await?;
            if status.task_state() == Some(ConnectorState::Running) {
                require_no_stopped_table(self.api, sink).await?;
            } else if let Some(failure) = client.failure(sink).await? {
                // A sink that reads the source's definitions is retried once without them.
                if !std::mem::take(&mut reads_source) {
                    return Err(failure);
                }
                self.stop_reading_definitions(sink).await?;
            }
        }
        Ok(())
    }

    /// Returns true if the trail is drained, and no table is behind the sink's offset. Only a task that has
    /// opened its target knows the latter.
    async fn has_all_tables(&self, pipeline: &Pipeline) -> Result<bool> {
        if !self.is_drained(pipeline).await? {
            return Ok(false);
        }
        let client = Client::new(self.api);
        let status = through_outage(async || client.status(&pipeline.sink.name).await).await?;
        Ok(status.tasks.first().is_some_and(|task| {
            task.fact("rows_written").is_some() && task.fact("tables_behind").is_none()
        }))
    }

    /// Frees a sink that waits for the lost database's catalog.
    async fn stop_reading_definitions(&self, sink: &str) -> Result<()> {
        self.log.warn(
            "the sink continues without the source's definitions, so tables and columns that the \
             remaining changes add get no defaults, indexes or constraints",
        );
        let patch = json!({ SCHEMA_COPY: "none" });
        let (_, watch) = reconfigure(self.api, Method::PATCH, sink, &patch, true).await?;
        watch.settled().await.map(drop)
    }

    /// Returns true if the sink has applied the whole trail, apart from an incomplete last transaction.
    async fn is_drained(&self, pipeline: &Pipeline) -> Result<bool> {
        let page = self.trail_page(pipeline, self.applied_offset(pipeline).await?, 1).await?;
        let Some(first) = page.records.first() else { return Ok(page.stopped == PageEnd::End) };

        let last = self.change_before(pipeline, page.end.parse().unwrap_or(0)).await?;
        let ends = header_of(first).zip(last);
        let is_torn = ends.is_some_and(|(first, last)| is_torn_transaction(&first, &last));
        if is_torn {
            self.log.warn("the trail ends inside a transaction, of which nothing is applied");
        }
        Ok(is_torn)
    }

    pub(super) async fn applied_offset(&self, pipeline: &Pipeline) -> Result<u64> {
        let offset = through_outage(async || sink_offset(self.api, &pipeline.sink.name).await);
        Ok(offset.await?.unwrap_or(0))
    }

    /// Returns the header of the last change shortly before `end`. A snapshot's rows do not count.
    pub(super) async fn change_before(&self, pipeline: &Pipeline, end: u64) -> Result<Option<Hw>> {
        let page =
            self.trail_page(pipeline, end.saturating_sub(SEARCH_WINDOW), SEARCH_WINDOW).await?;
        let is_before = |record: &&Record| record.offset.parse().is_ok_and(|at: u64| at < end);
        let mut headers = page.records.iter().filter(is_before).filter_map(header_of);
        // Only changes from the source's log have a lane.
        Ok(headers.rfind(|header| header.lane.is_some()))
    }

    async fn trail_page(&self, pipeline: &Pipeline, from: u64, limit: u64) -> Result<RecordPage> {
        let trail = segment(&pipeline.trail());
        let path = format!("/highwater/v1/topics/{trail}/records?from={from}&limit={limit}");
        through_outage(async || fetch(self.api, &path).await).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(position: &str, index: u64, count: Option<u64>) -> Hw {
        let base = Hw::decode(br#"{"v":1,"g":"0000000000000001","pos":"","i":0}"#).unwrap();
        Hw { lane: Some(String::new()), position: position.to_owned(), index, count, ..base }
    }

    #[test]
    fn only_a_transaction_without_its_end_is_given_up() {
        let first = change("a", 0, None);
        assert!(is_torn_transaction(&first, &change("a", 7, None)));
        assert!(!is_torn_transaction(&first, &change("a", 7, Some(8))));
        assert!(!is_torn_transaction(&first, &change("b", 7, None)));
    }
}
