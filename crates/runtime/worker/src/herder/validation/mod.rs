//! Validates a submitted connector configuration.
//!
//! `sink_check` and `transform_check` compare a sink with the topics that it reads. `edit_plan`
//! previews a patch.

mod edit_plan;
mod sink_check;
mod transform_check;

pub(crate) use edit_plan::EditPlanner;
pub(crate) use sink_check::{SinkChecks, reselection_warning, rule_problem};

use std::sync::Arc;

use highwater_connector::{DEBEZIUM_DEFAULTS, Problem, RecordForm};
use tokio::sync::MutexGuard;

use self::transform_check::check_transforms;
use super::Refusal;
use super::state::{ConfigLog, ConnectorRegistry, WorkerState};
use crate::config::{debezium, keys, masking, ownership, size_limits};
use crate::plan::{Plan, Planned};
use crate::plugins::{Plugin, Properties};
use crate::storage::StoredOffset;
use crate::task::Shared;

/// Maximum number of attempts to validate a configuration. A validation is repeated if another
/// request changes the connector meanwhile.
const MAX_ATTEMPTS: usize = 10;

/// A validated connector configuration, with the guard of the lock that serializes configuration
/// changes.
pub(crate) struct Admitted<'a> {
    pub(crate) change_lock: MutexGuard<'a, ()>,
    pub(crate) properties: Properties,
    pub(crate) plan: Arc<Plan>,
}

/// Decides whether a configuration may be stored.
pub(crate) struct Validator {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    config_log: Arc<ConfigLog>,
    sink_checks: Arc<SinkChecks>,
}

impl Validator {
    pub(crate) fn new(state: &WorkerState, sink_checks: &Arc<SinkChecks>) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            config_log: Arc::clone(&state.config_log),
            sink_checks: Arc::clone(sink_checks),
        }
    }

    /// Validates the configuration that `wanted` returns, then acquires the lock that serializes
    /// configuration changes.
    ///
    /// Validation covers the name, secrets, keys and topics. It runs without the lock, because
    /// connector code may hang. If another request changes the connector meanwhile, the validation
    /// is repeated.
    ///
    /// # Errors
    /// The configuration is invalid, the connector changed during every attempt, or this worker is
    /// not the leader.
    pub(crate) async fn admit(
        &self,
        name: &str,
        wanted: impl Fn() -> Result<Properties, Refusal>,
    ) -> Result<Admitted<'_>, Refusal> {
        check_name(name)?;
        for _ in 0..MAX_ATTEMPTS {
            let revision = self.registry.configs().revision(name);
            let mut properties = wanted()?;
            check_named(name, &mut properties)?;
            let plan =
                self.plan_submitted(name, &mut properties).await.map_err(Refusal::Invalid)?;
            let change_lock = self.config_log.lock_changes().await?;
            if self.registry.configs().revision(name) == revision {
                self.check_conflicts(&plan).map_err(Refusal::Invalid)?;
                return Ok(Admitted { change_lock, properties, plan });
            }
        }
        Err(Refusal::rebalancing())
    }

    /// Validates and plans a submitted configuration, after replacing its masks with the stored
    /// secrets.
    ///
    /// # Errors
    /// The configuration's problems.
    pub(crate) async fn validate_submitted(
        &self,
        name: &str,
        properties: &mut Properties,
    ) -> Planned {
        let plan = self.plan_submitted(name, properties).await?;
        self.check_conflicts(&plan)?;
        Ok(plan)
    }

    /// Validates and plans a submitted configuration, without checking for conflicts with other
    /// connectors.
    async fn plan_submitted(&self, name: &str, properties: &mut Properties) -> Planned {
        self.run_checks(name, properties).await.map_err(size_limits::abridged)
    }

    async fn run_checks(&self, name: &str, properties: &mut Properties) -> Planned {
        size_limits::check_key_count(properties)?;
        let given = properties.clone();
        let lists = tokio::task::spawn_blocking(move || size_limits::check_long_lists(&given));
        lists.await.unwrap_or(Ok(()))?;
        let stored = self.registry.configs().properties(name).cloned();
        masking::unmask(self.registry.plugin(&properties.clone()), properties, stored.as_ref())?;
        let is_source = matches!(self.registry.plugin(properties), Some(Plugin::Source(_)));
        debezium::choose(
            properties,
            stored.as_ref(),
            is_source && self.shared.worker.debezium_defaults,
        );
        let plan = self.registry.build_plan(name, properties, &[]).await?;
        size_limits::check_record_limits(properties, stored.as_ref())?;
        if let Some(stored) = &stored {
            self.shared.worker.secrets.check_changed_user(stored, properties)?;
        }

        if let Some(sink) = plan.sink() {
            Box::pin(check_transforms(&self.shared.cluster, sink)).await?;
            Box::pin(self.sink_checks.check_copy(sink, properties, stored.as_ref())).await?;
            Box::pin(self.sink_checks.check_whole_rows(sink, properties, stored.as_ref())).await?;
        }

        let was_chosen = stored.as_ref().map(debezium::is_chosen);
        let is_chosen = debezium::is_chosen(properties);
        if was_chosen != Some(is_chosen) {
            self.check_format(&plan, was_chosen, is_chosen).await.map_err(|it| vec![it])?;
        }
        Ok(plan)
    }

    /// Rejects a change of `debezium.defaults` once a task has stored an offset, because the
    /// setting changes the record format. An offset inherited from Kafka Connect does not prevent
    /// the change.
    async fn check_format(
        &self,
        plan: &Plan,
        was_chosen: Option<bool>,
        is_chosen: bool,
    ) -> Result<(), Problem> {
        let readers = plan.readers();
        let Some(reader) = readers.first().filter(|it| it.connector.form() == RecordForm::Either)
        else {
            return Ok(());
        };

        let offsets =
            self.shared.offsets.all(plan.settings.offsets_topic.as_deref(), &plan.name).await;
        let offsets = offsets.map_err(|error| {
            Problem::new(
                DEBEZIUM_DEFAULTS,
                format!("cannot be checked against the offset: {error}"),
            )
        })?;
        let own = offsets.iter().find(|it| {
            it.partition == reader.partition
                && it.offset.as_ref().is_some_and(|it| !it.0.is_empty())
        });
        match own.and_then(|own| choice_of_offset(own, was_chosen)) {
            Some(earlier) if earlier != is_chosen => Err(Problem::new(
                DEBEZIUM_DEFAULTS,
                format!(
                    "cannot change because the connector has an offset; set it to {earlier}, or choose another topic.prefix \
                 and slot, or stop the connector and delete its offset"
                ),
            )),
            _ => Ok(()),
        }
    }

    fn check_conflicts(&self, plan: &Plan) -> Result<(), Vec<Problem>> {
        self.check_owner(plan)?;
        self.check_claims(plan)
    }

    /// Rejects a plan that claims a resource which another connector uses.
    fn check_claims(&self, plan: &Plan) -> Result<(), Vec<Problem>> {
        let others = self.registry.plans.others(&plan.name);
        let others = others.iter().map(|other| (other.name.as_str(), other.claims.as_slice()));
        match ownership::claimed(&plan.claims, others) {
            None => Ok(()),
            Some((owner, claim)) => Err(vec![Problem::new(
                claim.key,
                format!(
                    "refers to {}, which connector {owner} uses; two connectors cannot share it",
                    claim.what
                ),
            )]),
        }
    }

    /// Rejects a connector that would write an internal topic, or a topic that another connector
    /// owns.
    fn check_owner(&self, plan: &Plan) -> Result<(), Vec<Problem>> {
        let Some(topics) = &plan.topics else { return Ok(()) };
        if let Some(topic) = ownership::internal(topics) {
            let message = format!(
                "results in topic {topic}; names that begin with highwater. are reserved for internal topics"
            );
            let key = ownership::key(topics).to_owned();
            return Err(vec![Problem { key, message }]);
        }

        let others = self.registry.plans.others(&plan.name);
        let others =
            others.iter().filter_map(|other| Some((other.name.as_str(), other.topics.as_ref()?)));
        match ownership::owner(topics, others) {
            None => Ok(()),
            Some((owner, topic)) => Err(vec![Problem::new(
                ownership::key(topics),
                format!(
                    "results in topic {topic}, which connector {owner} owns; a topic can have only one owner"
                ),
            )]),
        }
    }
}

/// Adds the connector's name to its properties, or checks that the name in them matches.
fn check_named(name: &str, properties: &mut Properties) -> Result<(), Refusal> {
    let named = properties.entry(keys::NAME.to_owned()).or_insert_with(|| name.to_owned());
    if named == name {
        return Ok(());
    }
    Err(Refusal::BadRequest(format!(
        "Connector name configuration ({named}) doesn't match connector name in the URL ({name})"
    )))
}

/// Maximum length of a connector name, in bytes.
const MAX_NAME: usize = 255;

fn check_name(name: &str) -> Result<(), Refusal> {
    let message = if name.is_empty() {
        "must not be empty".to_owned()
    } else if name.len() > MAX_NAME {
        format!("must not be longer than {MAX_NAME} bytes")
    } else if name.chars().any(char::is_control) {
        "must not contain control characters".to_owned()
    } else {
        return Ok(());
    };
    Err(Refusal::Invalid(vec![Problem::new(keys::NAME, message)]))
}

/// Returns the value of `debezium.defaults` with which an offset was stored, if it is known.
/// `was_chosen` is the value in the stored configuration, if there is one.
fn choice_of_offset(stored: &StoredOffset, was_chosen: Option<bool>) -> Option<bool> {
    // An offset from Kafka Connect has no version field `v`. A start adds a generation mark to it
    // even if the source then rejects the offset, so that mark proves nothing.
    let is_taken_over = stored.tail.0.is_empty()
        && stored.offset.as_ref().is_some_and(|it| !it.0.contains_key("v"));
    match &stored.mark {
        Some(mark) if !is_taken_over => Some(debezium::is_marked(&mark.fingerprint)),
        _ => was_chosen.filter(|was_chosen| *was_chosen),
    }
}

#[cfg(test)]
mod tests {
    use crate::herder::test_support::{SINK, empty_herder, sink_properties};

    #[tokio::test]
    async fn an_admitted_configuration_blocks_other_changes_until_it_is_dropped() {
        let (_log, herder) = empty_herder().await;
        let admitted =
            Box::pin(herder.validator.admit(SINK, || Ok(sink_properties()))).await.unwrap();
        assert!(futures_util::FutureExt::now_or_never(herder.config_log.pause_changes()).is_none());

        drop(admitted);
        assert!(herder.config_log.lock_changes().await.is_ok());
    }
}
