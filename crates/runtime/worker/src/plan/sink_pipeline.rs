//! A sink task's configuration, validated and with its references resolved.

use std::sync::Arc;

use highwater_cdc::debezium::destination::{VALUE_FORMAT, ignored_settings};
use highwater_cdc::rules::events::BEGIN;
use highwater_cdc::source::warning_code::NEEDS_REVIEW;
use highwater_connector::{
    Begin, Config, Finding, Problem, Severity, SinkConnector, TopicPartition, WorkerOptions,
};
use highwater_kafka_client::{Admin, KafkaError, Subscription};

use super::conversion_chain::ConversionChain;
use crate::config::{
    SinkSettings, TaskSettings, WorkerConfig, client_overrides, debezium, keys, record_keys,
    sink_keys, without_overrides, without_parts,
};
use crate::plugins::Properties;
use crate::secrets::{Redactor, Resolved};

/// Everything that one run of a sink task needs.
pub(crate) struct SinkPipeline {
    pub(crate) name: String,
    /// The task ID.
    pub(crate) task: u32,
    pub(crate) connector: Arc<dyn SinkConnector>,
    pub(crate) config: Config,
    pub(crate) settings: TaskSettings,
    pub(crate) sink: SinkSettings,
    /// The converters and transforms between the log and the sink.
    pub(crate) conversion: Arc<ConversionChain>,
    /// The configuration as stored, in which secret references such as `${env:NAME}` are not
    /// resolved.
    pub(crate) given: Properties,
    /// Removes resolved secrets from messages.
    pub(crate) redactor: Redactor,
}

impl SinkPipeline {
    /// Validates the properties of task `task` of connector `name`.
    ///
    /// # Errors
    /// Returns all problems found.
    pub(crate) fn plan(
        name: &str,
        task: u32,
        connector: &Arc<dyn SinkConnector>,
        given: &Properties,
        worker: &WorkerConfig,
    ) -> Result<Self, Vec<Problem>> {
        let Resolved { properties, redactor } = worker.secrets.resolve(given)?;
        let converted = match connector.keeps_nulls() {
            true => debezium::of_sink(&properties, &worker.converters),
            false => properties.clone(),
        };
        let conversion = ConversionChain::new(&converted, &worker.converters, &redactor);
        let read = Self::read(name, task, connector.as_ref(), &properties, worker);
        let ((config, settings, sink), conversion) = match (read, conversion) {
            (Ok(read), Ok(conversion)) => (read, Arc::new(conversion.for_sink())),
            (read, conversion) => {
                let mut problems = read.err().unwrap_or_default();
                problems.extend(conversion.err().unwrap_or_default());
                return Err(redactor.problems(problems, given));
            }
        };
        let options = WorkerOptions {
            has_transforms: conversion.has_transforms(),
            keeps_dead_letters: settings.tolerance.skips && sink.dead_letters.is_some(),
        };
        let problems =
            [connector.problems(&config), connector.conflicts(&config, options)].concat();
        if !problems.is_empty() {
            return Err(redactor.problems(problems, given));
        }

        // Create and drop a task, only to check that the values are consistent.
        connector
            .task(&config)
            .map_err(|error| vec![Problem::new("configuration:", redactor.text(&error.what))])?;
        let name = name.to_owned();
        let connector = Arc::clone(connector);
        let given = given.clone();
        Ok(Self { name, task, connector, config, settings, sink, conversion, given, redactor })
    }

    /// Returns the sink's own warnings about its settings.
    pub(crate) fn warnings(&self) -> Vec<Finding> {
        self.warnings_beside(&Properties::new())
    }

    /// Returns true if the sink has its own settings instead of converters, and instead of its source's.
    pub(crate) fn encodes_records(&self) -> bool {
        self.connector.config().keys().iter().any(|key| key.name == VALUE_FORMAT)
    }

    /// Returns the warnings of a sink whose source has the settings `source`.
    pub(crate) fn warnings_beside(&self, source: &Properties) -> Vec<Finding> {
        let mut findings = Vec::new();
        if !self.encodes_records() {
            return findings;
        }

        let ignored = ignored_settings(source, &self.given);
        if !ignored.is_empty() {
            findings.push(Finding::new(
                Severity::Warning,
                NEEDS_REVIEW,
                ignored.join("; "),
                "consumers get other records than these settings say",
                "remove the settings; or prepare the consumers, and then apply the pipeline's file or set \
                 the equivalents",
            ));
        }
        findings
    }

    /// Returns the existing partitions of the topics that the sink reads.
    ///
    /// # Errors
    /// If the log is unreachable.
    pub(crate) async fn partitions(
        &self,
        admin: &Admin,
    ) -> Result<Vec<TopicPartition>, KafkaError> {
        let mut topics = admin.topics().await?;
        topics.retain(|topic| match &self.sink.consumer.subscription {
            Subscription::Topics(names) => names.contains(&topic.name),
            Subscription::Pattern { pattern, except } => {
                !topic.internal && !topic.name.starts_with(except) && pattern.is_match(&topic.name)
            }
        });
        let partitions = topics.iter().flat_map(|topic| {
            let indexes = (0..).take(usize::try_from(topic.partitions).unwrap_or(0));
            indexes.map(|index| TopicPartition::new(topic.name.as_str(), index))
        });
        Ok(partitions.collect())
    }

    fn read(
        name: &str,
        task: u32,
        connector: &dyn SinkConnector,
        properties: &Properties,
        worker: &WorkerConfig,
    ) -> Result<(Config, TaskSettings, SinkSettings), Vec<Problem>> {
        let mut problems = Vec::new();
        let mut collect = |found: Vec<Problem>| problems.extend(found);
        let worker_defined = [keys::worker_keys(), record_keys(), sink_keys()].concat();
        let others = without_overrides(&without_parts(properties), connector.config());
        let config = connector.config().parse(&others, &worker_defined).map_err(&mut collect).ok();
        let settings = TaskSettings::read(properties, worker).map_err(&mut collect).ok();
        let sink = SinkSettings::read(name, task, properties).map_err(&mut collect).ok();
        collect(client_overrides::problems(properties, &worker_defined));
        match (config, settings, sink) {
            (Some(mut config), Some(settings), Some(sink)) if problems.is_empty() => {
                // The key is the worker's, but a sink of events must know that it may send rows.
                if sink.begin == Some(Begin::Snapshot) {
                    config = config.with(BEGIN, "snapshot");
                }
                Ok((config, settings, sink))
            }
            _ => Err(problems),
        }
    }
}
