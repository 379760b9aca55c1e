//! Gives the operations on whole pipelines the parts of the server that no route exposes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;

use async_trait::async_trait;
use highwater_access::{Operation, Resource};
use highwater_api::events::PipelineEvent;
use highwater_api::overview::ConnectorKind;
use highwater_connector::Problem;
use highwater_pipeline::lifecycle::{Context, Platform, StoredConnector};
use highwater_pipeline_traits::cluster::change_failure;
use highwater_pipeline_traits::error::{CommandError, not_done};
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::text::or_dash;
use highwater_reports::DetailedStatus;
use highwater_worker::{ConnectorSummary, ResolvedSettings, Worker, note_recovery, recent_events};
use serde_json::Value;

use super::Operations;
use super::caller::{Caller, LocalApi};
use super::cutovers::RECORD_PREFIX;

impl Caller {
    /// Runs a short operation on the current thread.
    pub(super) async fn with_context<T>(
        &self,
        operator: &dyn Operator,
        work: impl AsyncFnOnce(Context<'_>) -> T,
    ) -> T {
        let api = LocalApi { caller: self, operator };
        let platform = LocalPlatform::new(self);
        let Operations { kinds, host, .. } = &*self.operations;

        work(Context::new(&api, &platform, kinds, &host.allowed_paths)).await
    }
}

/// This server, as one caller may see it.
pub(super) struct LocalPlatform<'a> {
    caller: &'a Caller,
    /// The resolved secrets, which `redact` removes from answers. They are keyed by the settings before and after
    /// resolution, so that the map does not grow while the leader resolves the same settings repeatedly.
    resolved: RefCell<BTreeMap<[Settings; 2], ResolvedSettings>>,
}

impl<'a> LocalPlatform<'a> {
    pub(super) fn new(caller: &'a Caller) -> Self {
        Self { caller, resolved: RefCell::default() }
    }

    fn is_visible(&self, connector: &str) -> bool {
        self.caller.session.allows(Operation::DescribeConfigs, Resource::Connector(connector))
    }
}

pub(super) fn stored_connector(
    worker: &Worker,
    summary: ConnectorSummary,
) -> Option<StoredConnector> {
    let settings = worker.stored_settings(&summary.name)?;
    let ConnectorSummary { name, status, class, dead_letter_topic, mut topics, .. } = summary;
    let status = DetailedStatus::of(&status);
    topics.auxiliary.extend(dead_letter_topic);

    Some(StoredConnector {
        name,
        is_source: status.kind == Some(ConnectorKind::Source),
        class: class.unwrap_or_default(),
        config: settings.stored,
        shown: settings.shown,
        state: or_dash(&status.connector.state),
        routing: topics.routing,
        active_topics: topics.active,
        auxiliary_topics: topics.auxiliary,
        group: topics.group,
    })
}

#[async_trait(?Send)]
impl Platform for LocalPlatform<'_> {
    fn connectors(&self) -> Vec<StoredConnector> {
        let worker = &self.caller.operations.worker;
        let all = worker.summaries().into_iter();
        all.filter(|it| self.is_visible(&it.name))
            .filter_map(|it| stored_connector(worker, it))
            .collect()
    }

    fn records(&self) -> BTreeMap<String, Value> {
        let mut records = self.caller.operations.worker.pipeline_records();
        records.retain(|name, _| !name.starts_with(RECORD_PREFIX) && self.is_visible(name));
        records
    }

    async fn store(&self, name: &str, record: Option<Value>) -> Result<(), CommandError> {
        let stored = self.caller.operations.worker.store_pipeline(name, record.as_ref()).await;
        stored.map_err(|cause| not_done(format!("the pipeline's state was not stored: {cause}")))
    }

    fn resolve(&self, settings: &Settings) -> Result<Settings, Vec<Problem>> {
        let resolved = self.caller.operations.worker.resolve_references(settings)?;
        let values = resolved.settings.clone();
        self.resolved.borrow_mut().insert([settings.clone(), values.clone()], resolved);
        Ok(values)
    }

    fn redact(&self, text: &str) -> String {
        self.resolved.borrow().values().fold(text.to_owned(), |text, secrets| secrets.redact(&text))
    }

    fn complete_stream(&self, definition: &Value) -> Result<Value, String> {
        highwater_streams::complete_definition(definition)
    }

    fn is_on_kafka(&self) -> bool {
        self.caller.operations.is_on_kafka
    }

    fn follows(&self, path: &str) -> bool {
        let files = self.caller.operations.worker.followed_files();
        files.is_some_and(|files| files.contains_key(Path::new(path)))
    }

    async fn topic_id(&self, topic: &str) -> Result<Option<String>, CommandError> {
        let described = self.caller.operations.host.cluster().admin.describe_topic(topic).await;
        let described =
            described.map_err(|error| change_failure(&error, "highwater topic list"))?;
        Ok(described.map(|it| it.id.to_string()))
    }

    async fn request_reads(
        &self,
        sink: &str,
        trail: &str,
        tables: Vec<String>,
    ) -> Result<Vec<String>, CommandError> {
        let requested = self.caller.operations.worker.request_reads(sink, trail, tables).await;
        requested.map_err(|error| not_done(format!("the read was not requested: {}", error.what)))
    }

    fn events(&self, connectors: &[&str]) -> Vec<PipelineEvent> {
        recent_events(&self.caller.operations.worker, connectors)
    }

    fn note_recovery(&self, name: &str, what: &str) {
        note_recovery(&self.caller.operations.worker, name, what);
    }

    async fn delete_topic(&self, topic: &str) -> Result<(), CommandError> {
        let deleted = self.caller.operations.host.cluster().admin.delete_topic(topic).await;
        deleted.map(drop).map_err(|error| change_failure(&error, "highwater topic list"))
    }

    async fn delete_group(&self, group: &str) -> Result<(), CommandError> {
        let cluster = self.caller.operations.host.cluster();
        let deleted = async {
            // The member of a killed server stays until its session expires.
            cluster.admin.remove_own_members(group).await?;
            cluster.admin.delete_group(group).await
        };
        deleted.await.map(drop).map_err(|error| change_failure(&error, "highwater status"))
    }
}
