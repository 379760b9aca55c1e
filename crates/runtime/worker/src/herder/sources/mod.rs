//! Queries a source connector outside its task. `check` runs its checks against the database.
//!
//! A *report* is a named JSON answer about the source's state. An *order* is a named operator action,
//! which the source plans and the worker applies. A *signal* is a request to the running task, which
//! reads it from the signals topic.

mod check;

pub(crate) use check::CheckOccasion;

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::baseline::SourceTables;
use highwater_cdc::{ListedTables, baseline};
use highwater_connector::{
    Config, ConnectorError, OperatorAction, Outcome, OwnRecord, Retry, SideTopics as _,
    TableDescription,
};
use highwater_kafka_client::{OffsetSpec, OutgoingRecord};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::timeout;

use super::offsets::OffsetReader;
use super::state::{ConnectorRegistry, WorkerState};
use super::{Refusal, ResourceKind};
use crate::plan::SourcePipeline;
use crate::plugins::no_response_error;
use crate::storage::log_error;
use crate::task::{Shared, table_descriptions};

/// Timeout of a report without which the caller can continue.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(5);

/// Calls a source connector's code, within timeouts and with the current values of its secrets.
pub(crate) struct SourceClient {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    offsets: Arc<OffsetReader>,
}

impl SourceClient {
    pub(crate) fn new(state: &WorkerState, offsets: &Arc<OffsetReader>) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            offsets: Arc::clone(offsets),
        }
    }

    /// Returns a named report from a connector's source.
    ///
    /// # Errors
    /// The connector or report does not exist, or the source or the log cannot be queried.
    pub(crate) async fn report(&self, name: &str, report: &str) -> Result<Value, Refusal> {
        let (pipeline, report) = self.unredacted_report(name, report).await?;
        Ok(pipeline.redactor.json(report))
    }

    /// Returns a report for the worker's own use. Redaction would alter a table or topic name that
    /// contains a password's text.
    pub(crate) async fn unredacted_report(
        &self,
        name: &str,
        report: &str,
    ) -> Result<(Arc<SourcePipeline>, Value), Refusal> {
        let pipeline =
            self.only_reader(name).await?.ok_or_else(|| not_defined(name, "report", report))?;
        let offset = self.offsets.of_partition(&pipeline).await?;
        let SourcePipeline { connector, config, .. } = pipeline.as_ref();
        // Finding the present names of renamed tables reads the schema topic. The frequent reports on
        // snapshots skip that, because they come from the task's state, which has those names.
        let config = match report {
            "snapshot" | baseline::REPORT => config.clone(),
            _ => self.with_present_names(&pipeline).await,
        };
        let asked = connector.report(&config, report, offset.as_ref(), &self.shared.cluster);
        let answer = self.await_source(&pipeline, report, asked).await?;
        let answer = answer.ok_or_else(|| not_defined(name, "report", report))?;
        Ok((pipeline, answer))
    }

    /// Returns a source's report, or `T::default()` if the source has no report of that name. Returns
    /// `None` if the source does not answer in time, fails, or answers with another type.
    pub(crate) async fn source_report<T: DeserializeOwned + Default>(
        &self,
        name: &str,
        report: &str,
    ) -> Option<T> {
        self.report_within(BRIEF_TIMEOUT, name, report).await
    }

    /// Does what [`Self::source_report`] does, with another timeout.
    pub(crate) async fn report_within<T: DeserializeOwned + Default>(
        &self,
        limit: Duration,
        name: &str,
        report: &str,
    ) -> Option<T> {
        // A password that is also a table's name would otherwise be removed from that name.
        match timeout(limit, Box::pin(self.unredacted_report(name, report))).await.ok()? {
            Ok((_, report)) => serde_json::from_value(report).ok(),
            Err(Refusal::Unknown(..)) => Some(T::default()),
            Err(_) => None,
        }
    }

    pub(crate) async fn source_tables(&self, source: &str) -> Option<SourceTables> {
        let (_, report) = self.unredacted_report(source, baseline::REPORT).await.ok()?;
        serde_json::from_value(report).ok()
    }

    /// Asks the source to plan an action, without applying it.
    pub(crate) async fn plan_action(
        &self,
        name: &str,
        order: &str,
        arguments: &Value,
    ) -> Result<(Arc<SourcePipeline>, Outcome), Refusal> {
        let pipeline =
            self.only_reader(name).await?.ok_or_else(|| not_defined(name, "order", order))?;
        let offset = self.offsets.of_partition(&pipeline).await?;
        let action =
            OperatorAction { name: order.to_owned(), arguments: arguments.clone(), offset };
        let config = self.with_present_names(&pipeline).await;
        let asked = pipeline.connector.order(&config, &action);
        let outcome = self.await_source(&pipeline, order, asked).await?;
        let outcome = outcome.ok_or_else(|| not_defined(name, "order", order))?;
        Ok((pipeline, outcome))
    }

    /// Returns a source's configuration with the present names of its renamed tables. A request runs
    /// outside the task, which alone follows the renames.
    pub(crate) async fn with_present_names(&self, source: &SourcePipeline) -> Config {
        const TABLES: &str = "table.include.list";
        let config = source.config.clone();
        // A connector may have another key for its list, but `ListedTables` reads only the usual one.
        let key = source.connector.url_form().map_or(TABLES, |form| form.key(TABLES));
        let listed = ListedTables::read(&config.clone().with(TABLES, config.text(key)));

        // A source that has not started has no schema topic.
        if !listed.is_empty()
            && let Some(topic) = &source.topics.schema
            && let Ok(Some(_)) = self.shared.cluster.admin.describe_topic(topic).await
            && let Ok(versions) = Box::pin(table_descriptions(&self.shared.cluster, topic)).await
            && let Some(list) = listed.updated_list(versions)
        {
            return config.with(key, &list);
        }
        config
    }

    /// Reads a source's table descriptions in the order of their topic, which shows the renames.
    pub(crate) async fn described_tables(
        &self,
        source: &SourcePipeline,
    ) -> Result<Vec<TableDescription>, Refusal> {
        let mut tables = Vec::new();
        let Some(topic) = &source.topics.schema else { return Ok(tables) };
        let cluster = &self.shared.cluster;
        cluster
            .read(topic, &mut |record: OwnRecord| {
                let value = record.value.as_deref();
                tables.extend(
                    value.and_then(|it| serde_json::from_slice::<TableDescription>(it).ok()),
                );
            })
            .await
            .map_err(Refusal::Source)?;
        Ok(tables)
    }

    /// Returns the offset after the last record of a trail.
    pub(crate) async fn end_of_trail(&self, topic: &str) -> Result<i64, ConnectorError> {
        let end = self.shared.cluster.reader.list_offset(topic, 0, OffsetSpec::Latest).await;
        Ok(end.map_err(|error| log_error(&error))?.map_or(0, |listed| listed.offset))
    }

    /// Writes a request to the signals topic of the source that has made `report`.
    pub(crate) async fn signal(
        &self,
        report: &SourceTables,
        value: String,
    ) -> Result<(), ConnectorError> {
        let record = OutgoingRecord {
            topic: report.signals_topic.as_str().into(),
            partition: Some(0),
            key: Some(report.signal_key.clone().into()),
            value: Some(value.into()),
            headers: Vec::new(),
        };
        self.shared.journal.write(vec![record]).await.map_err(|error| log_error(&error))
    }

    /// Returns the pipeline of a source connector that reads exactly one source partition. Only
    /// such connectors support reports and operator actions.
    async fn only_reader(&self, name: &str) -> Result<Option<Arc<SourcePipeline>>, Refusal> {
        self.registry.properties(name)?;
        let plan = self.registry.plan(name).map_err(Refusal::Invalid)?;
        let [reader] = plan.readers()[..] else { return Ok(None) };
        reader.fresh(&self.shared.worker).await.map(Some).map_err(Refusal::Connector)
    }

    /// Awaits a call to the source within the timeout, and converts its error into a refusal.
    async fn await_source<T>(
        &self,
        pipeline: &SourcePipeline,
        about: &str,
        asked: impl Future<Output = Result<T, ConnectorError>> + Send,
    ) -> Result<T, Refusal> {
        let limit = self.shared.worker.source_timeout;
        let answer = tokio::time::timeout(limit, pipeline.redacted(asked)).await;
        answer.unwrap_or_else(|_| Err(no_response_error(about, limit))).map_err(|error| {
            let error = error.of(&pipeline.name).keeping("everything: nothing was changed");
            match error.retry {
                Retry::Never => Refusal::Connector(error),
                Retry::Backoff => Refusal::Source(error),
            }
        })
    }
}

fn not_defined(connector: &str, kind: &str, name: &str) -> Refusal {
    Refusal::Unknown(ResourceKind::Order, format!("Connector {connector} has no {kind} {name}"))
}

#[cfg(test)]
mod tests {
    use crate::herder::test_support::{SINK, herder_with_sink};
    use crate::storage::TargetState;

    #[tokio::test]
    async fn an_undefined_report_is_empty_but_a_missing_connector_has_none() {
        let (_log, herder) = herder_with_sink(TargetState::Stopped).await;
        let sources = &herder.sources;
        assert_eq!(sources.source_report::<Vec<String>>(SINK, "snapshot").await, Some(Vec::new()));
        assert_eq!(sources.source_report::<Vec<String>>("absent", "snapshot").await, None);
    }
}
