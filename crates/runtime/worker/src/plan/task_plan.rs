//! A connector's configuration, validated and divided among its tasks.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{
    Claim, Problem, Routing, SinkConnector, SourceConnector, SourcePartition, Topics,
};
use highwater_transforms::Chain;

use super::sink_pipeline::SinkPipeline;
use super::source_pipeline::{self, Parsed, SourcePipeline};
use crate::config::{
    TaskSettings, Unanswered, WithoutEffect, WorkerConfig, client_overrides, debezium, keys,
    none_free, ownership, plugin_versions, sink_keys, without_effect,
};
use crate::plugins::{Plugin, Plugins, Properties, panic_guard};
use crate::secrets::{Redactor, has_reference};

const TASK_CLASS: &str = "task.class";

/// The validated configuration of one source or sink task.
#[derive(Clone)]
pub(crate) enum TaskPlan {
    Source(Arc<SourcePipeline>),
    Sink(Arc<SinkPipeline>),
}

impl TaskPlan {
    /// Returns the source pipeline, or `None` for a sink task.
    pub(crate) const fn source(&self) -> Option<&Arc<SourcePipeline>> {
        match self {
            Self::Source(pipeline) => Some(pipeline),
            Self::Sink(_) => None,
        }
    }

    /// Returns the partitions under which a source task stores its offsets.
    pub(crate) fn partitions(&self) -> Vec<&SourcePartition> {
        let readers = self.source().into_iter().flat_map(SourcePipeline::readers);
        readers.map(|reader| &reader.partition).collect()
    }

    pub(crate) fn settings(&self) -> &TaskSettings {
        match self {
            Self::Source(pipeline) => &pipeline.settings,
            Self::Sink(pipeline) => &pipeline.settings,
        }
    }

    /// Returns the redactor that removes the task's resolved secrets from messages.
    pub(crate) fn redactor(&self) -> &Redactor {
        match self {
            Self::Source(pipeline) => &pipeline.redactor,
            Self::Sink(pipeline) => &pipeline.redactor,
        }
    }

    /// Returns the task's transform chains. A source task has a separate chain for each source
    /// partition.
    pub(crate) fn transforms(&self) -> Vec<Arc<Chain>> {
        let conversions = match self {
            Self::Source(pipeline) => {
                pipeline.readers().iter().filter_map(|it| it.conversion.as_ref()).collect()
            }
            Self::Sink(pipeline) => vec![&pipeline.conversion],
        };
        conversions.into_iter().map(|it| Arc::clone(&it.chain)).collect()
    }

    /// Returns the task ID.
    pub(crate) fn id(&self) -> u32 {
        match self {
            Self::Source(pipeline) => pipeline.task,
            Self::Sink(pipeline) => pipeline.task,
        }
    }

    /// Returns the plugin's version.
    pub(crate) fn version(&self) -> &'static str {
        match self {
            Self::Source(pipeline) => pipeline.connector.version(),
            Self::Sink(pipeline) => pipeline.connector.version(),
        }
    }

    /// Returns true if `self` and `other` refer to the same pipeline instance.
    pub(crate) fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Source(one), Self::Source(other)) => Arc::ptr_eq(one, other),
            (Self::Sink(one), Self::Sink(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}

/// A connector's validated configuration, with the plans of its tasks.
pub(crate) struct Plan {
    pub(crate) name: String,
    pub(crate) settings: TaskSettings,
    /// The topics that a source writes. `None` for a sink.
    pub(crate) topics: Option<Topics>,
    pub(crate) claims: Vec<Claim>,
    /// The task plans, ordered by task ID. There is at least one.
    pub(crate) tasks: Vec<TaskPlan>,
    /// The task configurations, in their stored form.
    pub(crate) stored: Vec<Properties>,
    /// Keys that are accepted but have no effect.
    pub(crate) without_effect: Vec<WithoutEffect>,
    /// A warning about the configuration.
    pub(crate) warning: Option<&'static str>,
}

impl Plan {
    /// Returns the warnings about a valid configuration.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let keys = Some(client_overrides::listed(&self.without_effect)).filter(|it| !it.is_empty());
        let keys = keys.map(|keys| format!("these configuration keys have no effect: {keys}"));
        let own = self.warning.map(str::to_owned).into_iter().chain(keys);
        let of_sink = self.sink().into_iter().flat_map(|sink| sink.warnings()).map(|it| it.what);
        own.chain(of_sink).chain(self.transform_warnings()).collect()
    }

    /// Returns the warnings about transforms that have no effect on some or all records.
    pub(crate) fn transform_warnings(&self) -> BTreeSet<String> {
        let chains = self.tasks.iter().flat_map(TaskPlan::transforms);
        chains.flat_map(|chain| chain.warnings()).collect()
    }

    /// Returns one pipeline for each source partition. Empty for a sink.
    pub(crate) fn readers(&self) -> Vec<&Arc<SourcePipeline>> {
        self.tasks.iter().filter_map(TaskPlan::source).flat_map(SourcePipeline::readers).collect()
    }

    /// Returns the pipeline of a sink's first task, or `None` for a source. All tasks of a sink
    /// have the same configuration.
    pub(crate) fn sink(&self) -> Option<&Arc<SinkPipeline>> {
        match self.tasks.first()? {
            TaskPlan::Sink(pipeline) => Some(pipeline),
            TaskPlan::Source(_) => None,
        }
    }

    /// Validates the properties of connector `name` and plans its tasks. Uses the `stored` task
    /// configurations, or lets the connector generate them if `stored` is empty.
    ///
    /// # Errors
    /// Returns all problems found.
    pub(crate) fn of(
        name: &str,
        properties: &Properties,
        stored: &[Properties],
        plugins: &Plugins,
        worker: &WorkerConfig,
    ) -> Result<Self, Vec<Problem>> {
        let plugin = class(properties, plugins)?;
        let problems = plugin_versions::of_connector(properties, plugin.version());
        if !problems.is_empty() {
            return Err(problems);
        }

        let plan = || match plugin {
            Plugin::Source(source) => plan_source(name, properties, stored, source, worker),
            Plugin::Sink(sink) => plan_sink(name, properties, stored, sink, worker),
        };
        panic_guard::caught(plan).unwrap_or_else(|panic| {
            let redactor = worker.secrets.resolve(properties).map(|resolved| resolved.redactor);
            let panic = redactor.unwrap_or_default().text(&panic);
            Err(vec![Problem::new(
                keys::CLASS,
                format!("could not validate this configuration: the validation {panic}"),
            )])
        })
    }
}

/// Runs [`Plan::of`] on a validation thread, because connector code may hang. Gives up after
/// [`WorkerConfig::source_timeout`].
///
/// # Errors
/// Returns all problems found.
pub(crate) async fn plan_with_timeout(
    name: &str,
    properties: &Properties,
    stored: &[Properties],
    plugins: &Plugins,
    worker: &WorkerConfig,
) -> Result<Arc<Plan>, Vec<Problem>> {
    let limit = worker.source_timeout;
    let name = name.to_owned();
    let properties = properties.clone();
    let stored = stored.to_vec();
    let plugins = plugins.clone();
    let worker = worker.clone();
    let checks = worker.checks.clone();
    let planned =
        checks.run(limit, move || Plan::of(&name, &properties, &stored, &plugins, &worker)).await;
    let message = match planned {
        Ok(plan) => return plan.map(Arc::new),
        Err(Unanswered::NoneFree(number)) => none_free(number),
        Err(Unanswered::Silent) => {
            format!("did not validate this configuration within {limit:?}")
        }
        Err(Unanswered::Broken(error)) => format!("could not validate this configuration: {error}"),
    };
    Err(vec![Problem::new(keys::CLASS, message)])
}

/// Plans a source, which divides its work among its tasks.
fn plan_source(
    name: &str,
    properties: &Properties,
    stored: &[Properties],
    connector: &Arc<dyn SourceConnector>,
    worker: &WorkerConfig,
) -> Result<Plan, Vec<Problem>> {
    let Parsed { settings, config, redactor, .. } =
        source_pipeline::parse(connector.as_ref(), properties, worker)?;
    let topics = connector.topics(&config);
    let problems = connector.problems(&config);
    if !problems.is_empty() {
        return Err(redactor.problems(problems, properties));
    }

    let refused = |problem| Err(redactor.problems(vec![problem], properties));
    if matches!(&topics.routing, Routing::Shared(all) if all.iter().any(|it| it.trim().is_empty()))
    {
        return refused(Problem::new(ownership::key(&topics), "must not be empty".to_owned()));
    }
    if let Some(message) = ownership::impossible(&topics) {
        return refused(Problem::new(ownership::key(&topics), message));
    }

    let named = settings.offsets_topic.as_deref();
    if let Some(problem) = ownership::offsets_topic_problem(named, &worker.offsets_topic, &topics) {
        return refused(problem);
    }

    let divided = if stored.is_empty() {
        let divided = connector.tasks(properties, &config, settings.tasks_max);
        let divided = divided
            .map_err(|error| vec![Problem::new("configuration:", redactor.text(&error.what))])?;
        check_task_count(divided.len(), &settings)?;
        check_references(properties, &divided)?;
        divided
    } else {
        stored.iter().map(without_task_class).collect()
    };
    let task = |(id, task): (u32, &Properties)| {
        SourcePipeline::plan(name, id, connector, task, worker).map(Arc::new)
    };
    let tasks: Vec<_> = (0..).zip(&divided).map(task).collect::<Result<_, _>>()?;
    check_partitions(&tasks)?;
    Ok(Plan {
        name: name.to_owned(),
        topics: Some(topics),
        claims: connector.claims(&config),
        settings,
        tasks: tasks.into_iter().map(TaskPlan::Source).collect(),
        stored: divided
            .into_iter()
            .map(|task| with_task_class(task, connector.classes()))
            .collect(),
        without_effect: without_effect(
            &debezium::with_topic_prefix(connector.as_ref(), properties),
            &[
                &keys::worker_keys(),
                super::dead_letter_keys(connector.as_ref()),
                connector.config().keys(),
            ]
            .concat(),
        ),
        warning: debezium::warning(properties),
    })
}

/// Plans a sink. Its tasks have identical configurations, and their consumer group divides the
/// partitions among them.
fn plan_sink(
    name: &str,
    properties: &Properties,
    stored: &[Properties],
    connector: &Arc<dyn SinkConnector>,
    worker: &WorkerConfig,
) -> Result<Plan, Vec<Problem>> {
    let plan = |id| SinkPipeline::plan(name, id, connector, properties, worker).map(Arc::new);
    let first = plan(0)?;
    let task_count = u32::try_from(stored.len()).ok().filter(|stored| *stored > 0);
    let task_count = task_count.unwrap_or(first.settings.tasks_max);
    let others = (1..task_count).map(plan).collect::<Result<Vec<_>, _>>()?;
    let stored =
        vec![with_task_class(properties.clone(), connector.classes()); task_count as usize];
    Ok(Plan {
        name: name.to_owned(),
        topics: None,
        claims: connector.claims(&first.config),
        settings: first.settings.clone(),
        tasks: [first].into_iter().chain(others).map(TaskPlan::Sink).collect(),
        stored,
        without_effect: without_effect(
            properties,
            &[keys::worker_keys(), sink_keys(), connector.config().keys().to_vec()].concat(),
        ),
        warning: None,
    })
}

/// Adds `task.class` to a task configuration, derived from the connector class by Kafka Connect's
/// naming convention.
///
/// Kafka Connect needs the key if it later replaces Highwater and reads the same configuration
/// topic.
fn with_task_class(mut properties: Properties, classes: &[&str]) -> Properties {
    if let Some(class) = classes.first() {
        let stem = class.strip_suffix("Connector").unwrap_or(class);
        properties.insert(TASK_CLASS.to_owned(), format!("{stem}Task"));
    }
    properties
}

/// Returns a stored task configuration without `task.class`.
fn without_task_class(stored: &Properties) -> Properties {
    let mut properties = stored.clone();
    properties.remove(TASK_CLASS);
    properties
}

fn check_task_count(tasks: usize, settings: &TaskSettings) -> Result<(), Vec<Problem>> {
    let max = settings.tasks_max;
    let exceeds_max = u32::try_from(tasks).is_ok_and(|tasks| tasks > max);
    if exceeds_max && settings.tasks_max_enforced {
        let message = format!(
            "is {max}, but the connector has generated {tasks} tasks; raise it, or set tasks.max.enforce=false"
        );
        return Err(vec![Problem::new(keys::TASKS_MAX, message)]);
    }
    if tasks == 0 {
        let message = "results in no tasks".to_owned();
        return Err(vec![Problem::new("configuration:", message)]);
    }
    Ok(())
}

/// Checks that the task configurations keep every secret reference in `given` unchanged. Otherwise
/// a resolved secret could be written to the configuration topic.
fn check_references(given: &Properties, divided: &[Properties]) -> Result<(), Vec<Problem>> {
    let by_reference = given.iter().filter(|(_, value)| has_reference(value));
    let is_kept = |(key, value): &(&String, &String)| {
        divided.iter().all(|task| task.get(*key).is_none_or(|own| own == *value))
    };
    match by_reference.into_iter().find(|entry| !is_kept(entry)) {
        None => Ok(()),
        Some((key, _)) => {
            let message =
                "cannot be a reference, because it determines how work is divided among tasks"
                    .to_owned();
            Err(vec![Problem::new(key, message)])
        }
    }
}

/// Rejects tasks that share a source partition, because they would overwrite each other's offsets.
fn check_partitions(tasks: &[Arc<SourcePipeline>]) -> Result<(), Vec<Problem>> {
    let all: Vec<_> =
        tasks.iter().flat_map(SourcePipeline::readers).map(|it| &it.partition).collect();
    if all.iter().enumerate().any(|(at, partition)| all[..at].contains(partition)) {
        let message = "results in two tasks with the same offset partition".to_owned();
        return Err(vec![Problem::new("configuration:", message)]);
    }
    Ok(())
}

fn class<'a>(properties: &Properties, plugins: &'a Plugins) -> Result<&'a Plugin, Vec<Problem>> {
    let class = properties.get(keys::CLASS).ok_or_else(|| {
        vec![Problem::new(keys::CLASS, "is required and has no default".to_owned())]
    })?;
    plugins.find(class).ok_or_else(|| {
        if let Some(message) = plugins.missing_class_message(class) {
            return vec![Problem::new(keys::CLASS, message)];
        }

        let known = plugins.class_names();
        vec![Problem::new(
            keys::CLASS,
            format!("is {class}, which is not a known class; available classes: {known}"),
        )]
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::properties;

    #[test]
    fn stored_task_has_a_class_derived_from_its_connector() {
        let stored =
            with_task_class(properties(&[("file", "a")]), &["org.example.FileConnector", "File"]);
        assert_eq!(stored["task.class"], "org.example.FileTask");
        assert_eq!(stored["file"], "a");
    }
}
