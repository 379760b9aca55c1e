//! Holds the stored configurations of all connectors, and the plan that each one validates to.
//! Does not read or write the log.
//!
//! A *plan* is a validated configuration with its division into tasks. The leader stores its division
//! as task configurations, and the other workers follow those. A connector's work is *settled* once
//! the stored task configurations equal the plan's. Only settled work is assigned.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use futures_util::future::join_all;
use highwater_connector::remedy::Action;
use highwater_connector::{
    ConnectorError, ErrorKind, FEATURE_MISSING, MissingClass, Problem, Routing, advice,
};
use highwater_kafka_client::OutgoingRecord;
use tokio::sync::watch;

use crate::config::{WorkerConfig, keys, ownership};
use crate::distributed::{LocalAssignment, Work};
use crate::herder::Refusal;
use crate::plan::{Division, Plan, PlanCache, Planned, SinkPipeline, SourcePipeline, task_plan};
use crate::plugins::{Plugin, Plugins, Properties, listed};
use crate::storage::{ConfigState, TargetState, config_records};

/// Distinguishes this process's revisions from those of another server or an earlier start.
static PROCESS_NONCE: LazyLock<u64> = LazyLock::new(rand::random);

/// The configurations and plans of all connectors, as far as the configuration topic has been read.
pub(crate) struct ConnectorRegistry {
    config: WorkerConfig,
    pub(crate) plugins: Plugins,
    configs: watch::Sender<ConfigState>,
    pub(crate) plans: PlanCache,
    assignment: watch::Receiver<LocalAssignment>,
}

/// A snapshot of a connector's stored configuration and task configurations.
struct StoredConfig {
    properties: Properties,
    revision: u64,
    tasks: Vec<Properties>,
}

impl ConnectorRegistry {
    /// Plans every stored connector.
    pub(crate) async fn new(
        config: &WorkerConfig,
        plugins: &Plugins,
        configs: ConfigState,
        assignment: watch::Receiver<LocalAssignment>,
    ) -> Self {
        let plans = initial_plans(&configs, plugins, config).await;
        let configs = watch::Sender::new(configs);
        Self { config: config.clone(), plugins: plugins.clone(), configs, plans, assignment }
    }

    /// Subscribes to the changes of any configuration.
    pub(crate) fn subscribe(&self) -> watch::Receiver<ConfigState> {
        self.configs.subscribe()
    }

    /// Changes the configurations, and then wakes the subscribers. The plans do not change.
    pub(super) fn modify(&self, change: impl FnOnce(&mut ConfigState)) {
        self.configs.send_modify(change);
    }

    /// Returns the current configurations of all connectors.
    pub(crate) fn configs(&self) -> watch::Ref<'_, ConfigState> {
        self.configs.borrow()
    }

    /// Returns the names of all connectors.
    pub(crate) fn names(&self) -> Vec<String> {
        self.configs().names().map(str::to_owned).collect()
    }

    /// Returns a connector's properties.
    ///
    /// # Errors
    /// The connector does not exist.
    pub(crate) fn properties(&self, name: &str) -> Result<Properties, Refusal> {
        let properties = self.configs().properties(name).cloned();
        properties.ok_or_else(|| Refusal::NotFound(format!("Connector {name} not found")))
    }

    /// Returns a text that changes whenever a connector's configuration is written, even if only a
    /// secret changes.
    pub(crate) fn revision_tag(&self, name: &str) -> String {
        format!("{:x}-{}", *PROCESS_NONCE, self.configs().revision(name))
    }

    /// Returns a connector's configuration.
    ///
    /// # Errors
    /// The connector does not exist, or its revision is not the `expected` one.
    pub(crate) fn properties_at(
        &self,
        name: &str,
        expected: Option<&str>,
    ) -> Result<Properties, Refusal> {
        let properties = self.properties(name)?;
        match expected {
            Some(expected) if expected != self.revision_tag(name) => {
                Err(Refusal::Changed(name.to_owned()))
            }
            _ => Ok(properties),
        }
    }

    /// Returns the plugin that a configuration names, if this worker has it.
    pub(crate) fn plugin(&self, properties: &Properties) -> Option<&Plugin> {
        let class = properties.get(keys::CLASS)?;
        self.plugins.find(class)
    }

    /// Returns the class that a configuration names, if this worker was built without it.
    pub(crate) fn missing_class(&self, properties: &Properties) -> Option<MissingClass<'_>> {
        self.plugins.find_missing(properties.get(keys::CLASS)?)
    }

    /// Returns the error of a stored connector whose class this worker was built without.
    pub(crate) fn feature_error(&self, name: &str) -> Option<ConnectorError> {
        let missing = self.missing_class(&self.properties(name).ok()?)?.missing;
        Some(ConnectorError::stop(
            FEATURE_MISSING,
            ErrorKind::Configuration,
            format!("the connector {}", missing.requirement()),
            missing.remedy.clone(),
        ))
    }

    /// Returns the cached plan for a connector's stored configuration.
    pub(crate) fn plan(&self, name: &str) -> Planned {
        self.plans.get(name)
    }

    /// Returns the cached plan, or the error that lists the configuration's problems.
    pub(crate) fn valid_plan(&self, name: &str) -> Result<Arc<Plan>, ConnectorError> {
        self.plan(name).map_err(|problems| unplannable(name, &problems))
    }

    /// Returns the pipeline of a sink connector.
    pub(crate) fn sink_pipeline(&self, name: &str) -> Result<Arc<SinkPipeline>, Refusal> {
        self.properties(name)?;
        let sink = self.plan(name).map_err(Refusal::Invalid)?.sink().cloned();
        sink.ok_or_else(|| Refusal::BadRequest(format!("Connector {name} is not a sink")))
    }

    /// Returns the sinks whose configurations are valid.
    pub(crate) fn sinks(&self) -> Vec<Arc<SinkPipeline>> {
        self.names().iter().filter_map(|name| self.plan(name).ok()?.sink().cloned()).collect()
    }

    /// Returns the pipeline of the source connector that writes a topic.
    pub(crate) fn source_writing(&self, topic: &str) -> Option<Arc<SourcePipeline>> {
        let mut plans = self.names().into_iter().filter_map(|name| self.plan(&name).ok());
        let plan = plans.find(|plan| {
            plan.topics.as_ref().is_some_and(|topics| ownership::writes(topics, topic))
        })?;
        plan.tasks.first()?.source().cloned()
    }

    /// Returns the name of the connector whose trail is `topic`.
    pub(crate) fn trail_writer(&self, topic: &str) -> Option<String> {
        self.names().into_iter().find(|name| {
            let Ok(plan) = self.plan(name) else { return false };
            let routing = plan.topics.as_ref().map(|topics| &topics.routing);
            matches!(routing, Some(Routing::Trail(trail)) if trail == topic)
        })
    }

    /// Validates a connector configuration and builds its task plans. The configuration may be one
    /// that is not stored yet. Uses the task configurations in `stored`, if there are any.
    pub(crate) async fn build_plan(
        &self,
        name: &str,
        properties: &Properties,
        stored: &[Properties],
    ) -> Planned {
        task_plan::plan_with_timeout(name, properties, stored, &self.plugins, &self.config).await
    }

    /// Builds the plan for a connector's stored configuration, unless the cached plan is current.
    /// Every worker uses the task configurations that the leader stored.
    pub(crate) async fn replan(&self, name: &str) {
        let Some(given) = self.stored_config(name) else { return };
        if !self.plans.fits(name, given.revision, &given.tasks) {
            self.plan_stored(name, given).await;
        }
    }

    /// Rebuilds a connector's task plans from its stored configuration, bypassing the cache. The
    /// cached plans stay in use until the new ones are ready.
    pub(crate) async fn rebuild_plan(&self, name: &str) {
        if let Some(given) = self.stored_config(name) {
            self.plan_stored(name, given).await;
        }
    }

    fn stored_config(&self, name: &str) -> Option<StoredConfig> {
        let configs = self.configs();
        let properties = configs.properties(name)?.clone();
        let tasks = configs.tasks(name).committed().unwrap_or_default();
        let tasks = tasks.into_iter().cloned().collect();
        Some(StoredConfig { properties, revision: configs.revision(name), tasks })
    }

    /// Plans a stored configuration, and caches the plan unless the configuration has changed meanwhile.
    async fn plan_stored(&self, name: &str, given: StoredConfig) {
        let StoredConfig { properties, revision, tasks } = given;
        let own = self.build_plan(name, &properties, &[]).await;
        // A follower whose own division of the work differs from the stored one uses the leader's.
        let differs = own.as_ref().is_ok_and(|plan| plan.stored != tasks) && !tasks.is_empty();
        let (planned, division) = if differs && !self.assignment.borrow().leads() {
            (self.build_plan(name, &properties, &tasks).await, Division::Stored)
        } else {
            (own, Division::Own)
        };
        // Hold the borrow until the plan is set, so that a later deletion removes this plan.
        let configs = self.configs();
        // If the revision changed, the concurrent update or deletion has already handled the plan.
        if configs.revision(name) == revision {
            self.plans.set(name, revision, planned, division);
        }
    }

    /// Returns the records that rewrite a connector's task configurations, if the stored ones are
    /// incomplete or differ from this worker's plan.
    pub(crate) fn changed_tasks(&self, name: &str) -> Vec<OutgoingRecord> {
        let topic = &self.config.configs_topic;
        let configs = self.configs();
        let Ok(plan) = self.plan(name) else { return Vec::new() };
        let wanted = wanted_tasks(configs.target(name), &plan);
        let stored = configs.tasks(name).committed();
        if stored.is_none() {
            tracing::warn!(
                connector = name,
                "the stored task configurations are incomplete; rewriting them"
            );
        }
        let same = stored.is_some_and(|stored| stored.into_iter().eq(wanted));
        if same { Vec::new() } else { config_records::put_tasks(topic, name, wanted) }
    }

    /// Returns all connectors and tasks in the configuration topic.
    pub(crate) fn all_work(&self) -> BTreeSet<Work> {
        self.names().iter().flat_map(|name| self.work_of(name)).collect()
    }

    /// Returns the connectors and tasks whose stored task configurations will not be rewritten.
    pub(crate) fn settled_work(&self) -> BTreeSet<Work> {
        let names = self.names();
        let settled = names.iter().filter(|name| self.has_settled_tasks(name));
        settled.flat_map(|name| self.work_of(name)).collect()
    }

    fn work_of(&self, name: &str) -> BTreeSet<Work> {
        let tasks = self.configs().task_count(name);
        let tasks = (0..).take(tasks).map(|id| Work::Task(name.to_owned(), id));
        std::iter::once(Work::Connector(name.to_owned())).chain(tasks).collect()
    }

    /// Returns true if the stored task configurations are complete and will not be rewritten.
    fn has_settled_tasks(&self, name: &str) -> bool {
        let configs = self.configs();
        let stored = configs.tasks(name).committed();
        match (stored, self.plan(name)) {
            (None, _) => false,
            // An invalid configuration has no plan from which its tasks could be rewritten.
            (Some(_), Err(_)) => true,
            (Some(stored), Ok(plan)) => {
                stored.into_iter().eq(wanted_tasks(configs.target(name), &plan))
            }
        }
    }
}

async fn initial_plans(
    configs: &ConfigState,
    plugins: &Plugins,
    worker: &WorkerConfig,
) -> PlanCache {
    let plans = PlanCache::default();
    let each = configs.names().map(async |name| {
        let properties = configs.properties(name).cloned().unwrap_or_default();
        let planned = task_plan::plan_with_timeout(name, &properties, &[], plugins, worker).await;
        plans.set(name, configs.revision(name), planned, Division::Own);
    });
    // Plan concurrently, so that the timeouts of hanging validations overlap.
    join_all(each).await;
    plans
}

/// Returns the task configurations that should be stored for a connector in this target state.
pub(crate) fn wanted_tasks(target: TargetState, plan: &Plan) -> &[Properties] {
    match target {
        TargetState::Started | TargetState::Paused => &plan.stored,
        TargetState::Stopped => &[],
    }
}

pub(crate) fn unplannable(name: &str, problems: &[Problem]) -> ConnectorError {
    ConnectorError::stop(
        "CONFIG_INVALID",
        ErrorKind::Configuration,
        format!("the stored configuration is invalid: {}", listed(problems)),
        advice!(
            "{} with a valid configuration, or {} to remove a key",
            Action::Update.of(name),
            Action::Unset("KEY".to_owned()).of(name)
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::{SINK, sink_properties};
    use crate::test_support::sink::shelf_plugins;

    async fn empty_registry() -> ConnectorRegistry {
        let config = WorkerConfig::new("log.invalid:9092", "w");
        let (_, assignment) = watch::channel(LocalAssignment::Alone);
        ConnectorRegistry::new(&config, &shelf_plugins(), ConfigState::default(), assignment).await
    }

    /// Stores a started sink without its task configurations.
    fn store_sink(registry: &ConnectorRegistry) {
        let records =
            config_records::put_connector("c", SINK, &sink_properties(), TargetState::Started, &[]);
        registry.modify(|configs| configs.apply_written(&records));
    }

    #[tokio::test]
    async fn work_is_settled_only_once_the_planned_tasks_are_stored() {
        let registry = empty_registry().await;
        store_sink(&registry);
        registry.replan(SINK).await;
        assert!(registry.settled_work().is_empty());

        let repair = registry.changed_tasks(SINK);
        registry.modify(|configs| configs.apply_written(&repair));
        let expected = [Work::Connector(SINK.to_owned()), Work::Task(SINK.to_owned(), 0)];
        assert_eq!(registry.settled_work(), BTreeSet::from(expected));
        assert!(registry.changed_tasks(SINK).is_empty());
    }

    #[tokio::test]
    async fn the_plan_of_a_replaced_configuration_is_discarded() {
        let registry = empty_registry().await;
        store_sink(&registry);
        let replaced = registry.stored_config(SINK).unwrap();
        store_sink(&registry);

        registry.plan_stored(SINK, replaced).await;
        assert!(registry.plan(SINK).is_err());
        registry.replan(SINK).await;
        assert!(registry.plan(SINK).is_ok());
    }

    #[tokio::test]
    async fn every_write_outdates_a_revision_tag() {
        let registry = empty_registry().await;
        store_sink(&registry);
        let tag = registry.revision_tag(SINK);
        assert!(registry.properties_at(SINK, Some(&tag)).is_ok());

        store_sink(&registry);
        assert!(matches!(registry.properties_at(SINK, Some(&tag)), Err(Refusal::Changed(_))));
    }
}
