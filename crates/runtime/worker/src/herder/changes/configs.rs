//! Creates connectors and replaces their configurations.
//!
//! `Validator::admit` validates a configuration, and returns it with the lock that serializes changes.
//! The checks after that call therefore stay true until `put` has written the configuration. It takes a
//! closure, because it reads the configuration again if the connector changes during the validation.
//!
//! A file mark records that a file in the connectors directory manages a connector.

use std::sync::Arc;

use highwater_connector::text::ROW_DATA_START;
use highwater_connector::{CONNECTOR_NAME, Problem};

use crate::config::edit::{Patch, patched};
use crate::config::{debezium, keys, ownership};
use crate::connectors_dir::Declaration;
use crate::herder::Refusal;
use crate::herder::services::EvidenceStore;
use crate::herder::state::{ConfigLog, ConnectorRegistry, StatusLog, WorkerState, wanted_tasks};
use crate::herder::validation::{Admitted, Validator};
use crate::plan::Plan;
use crate::plugins::Properties;
use crate::storage::{FileMark, TargetState, config_records};
use crate::task::Shared;

/// Whether a configuration created a connector or updated one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Put {
    Created,
    Updated,
}

/// Stores validated configurations.
pub(crate) struct ConfigEditor {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    config_log: Arc<ConfigLog>,
    status_log: Arc<StatusLog>,
    validator: Arc<Validator>,
    evidence: Arc<EvidenceStore>,
}

impl ConfigEditor {
    pub(crate) fn new(
        state: &WorkerState,
        validator: &Arc<Validator>,
        evidence: &Arc<EvidenceStore>,
    ) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            config_log: Arc::clone(&state.config_log),
            status_log: Arc::clone(&state.status_log),
            validator: Arc::clone(validator),
            evidence: Arc::clone(evidence),
        }
    }

    /// Creates a connector.
    ///
    /// # Errors
    /// The name is taken, the configuration is invalid, or the log fails.
    pub(crate) async fn create(
        &self,
        name: &str,
        properties: Properties,
        target: TargetState,
    ) -> Result<(), Refusal> {
        let admitted = self.validator.admit(name, || Ok(properties.clone())).await?;
        if self.registry.configs().properties(name).is_some() {
            return Err(Refusal::Exists(format!("Connector {name} already exists")));
        }
        check_new_names(&admitted.plan)?;
        self.put(name, target, admitted).await
    }

    /// Replaces a connector's configuration, creating the connector if it does not exist.
    ///
    /// # Errors
    /// The configuration is invalid, or the log fails.
    pub(crate) async fn put_config(
        &self,
        name: &str,
        properties: Properties,
    ) -> Result<Put, Refusal> {
        let admitted = self.validator.admit(name, || Ok(properties.clone())).await?;
        let put = match self.registry.configs().properties(name) {
            Some(_) => Put::Updated,
            None => check_new_names(&admitted.plan).map(|()| Put::Created)?,
        };
        let target = self.registry.configs().target(name);
        self.put(name, target, admitted).await?;
        Ok(put)
    }

    /// Changes some keys of a connector's configuration; `None` removes a key (KIP-477).
    ///
    /// # Errors
    /// The connector does not exist, it no longer has the given `revision`, the configuration is
    /// invalid, or the log fails.
    pub(crate) async fn patch_config(
        &self,
        name: &str,
        patch: &Patch,
        revision: Option<&str>,
    ) -> Result<(), Refusal> {
        let admitted = self
            .validator
            .admit(name, || Ok(patched(self.registry.properties_at(name, revision)?, patch)))
            .await?;
        let target = self.registry.configs().target(name);
        self.put(name, target, admitted).await
    }

    /// Creates or updates a connector from its file.
    ///
    /// The connector is recorded as managed by the file before its configuration is written.
    /// Otherwise a crash between the two writes would leave a connector that is not deleted with
    /// its file.
    ///
    /// # Errors
    /// The configuration is invalid, or the log fails.
    pub(crate) async fn declare(
        &self,
        declaration: &Declaration,
        mark: &FileMark,
    ) -> Result<(), Refusal> {
        let Declaration { name, properties, target, .. } = declaration;
        if self.registry.configs().mark(name) != Some(mark) {
            self.set_mark(name, Some(mark)).await?;
        }
        let stored = self.registry.configs().properties(name).map(debezium::as_given);
        match stored {
            None => self.create(name, properties.clone(), *target).await,
            Some(stored) if stored == *properties => Ok(()),
            Some(_) => self.put_config(name, properties.clone()).await.map(drop),
        }
    }

    /// Records which file manages a connector. `None` records that no file does.
    ///
    /// # Errors
    /// The log fails.
    pub(crate) async fn set_mark(
        &self,
        name: &str,
        mark: Option<&FileMark>,
    ) -> Result<(), Refusal> {
        let _change_lock = self.config_log.lock_changes().await?;
        let record = config_records::put_mark(&self.shared.worker.configs_topic, name, mark);
        self.config_log.write(vec![record]).await.map_err(Refusal::Log)
    }

    /// Stores a validated configuration. For a new connector, first removes the audit, the removal evidence
    /// and the events of a deleted one of its name. The offsets stay.
    async fn put(
        &self,
        name: &str,
        target: TargetState,
        Admitted { change_lock: _change_lock, properties, plan }: Admitted<'_>,
    ) -> Result<(), Refusal> {
        if self.registry.configs().properties(name).is_none() {
            // The audit of a deleted sink is removed with a delay, and must not pass to a new one.
            if self.shared.audits.of(name).is_some() {
                self.status_log.store_audit(name, None).await.map_err(Refusal::Log)?;
            }
            self.evidence.clear_removal_evidence(name).await.map_err(Refusal::Source)?;
            Box::pin(self.status_log.forget_events(name)).await;
        }

        let topic = &self.shared.worker.configs_topic;
        let tasks = wanted_tasks(target, &plan);
        let records = config_records::put_connector(topic, name, &properties, target, tasks);
        // Like every other worker, this one plans the connector only when it reads the records
        // back.
        self.config_log.write(records).await.map_err(Refusal::Log)
    }
}

/// Rejects a new connector's name or topic names if commands, URLs or error messages cannot handle
/// them. Connectors that earlier releases stored keep their names.
fn check_new_names(Plan { name, topics, .. }: &Plan) -> Result<(), Refusal> {
    if let Some(problem) = topics.as_ref().and_then(ownership::unusable) {
        return Err(Refusal::Invalid(vec![problem]));
    }
    let rule = if name.starts_with('-') && name != "-" {
        "must not begin with a hyphen, which commands read as an option"
    } else if matches!(name.as_str(), "." | "..") {
        "must not be . or .., which HTTP clients remove from a URL"
    } else if name.contains(ROW_DATA_START) || name.contains(CONNECTOR_NAME) {
        "must not contain ⟦⟦ or <connector>, which are placeholders in error messages"
    } else {
        return Ok(());
    };
    Err(Refusal::Invalid(vec![Problem::new(keys::NAME, rule)]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::{SINK, herder_with_sink, sink_properties};

    #[tokio::test]
    async fn an_existing_connector_can_be_updated_but_not_created() {
        let (_log, herder) = herder_with_sink(TargetState::Stopped).await;
        let editor = &herder.config_editor;

        let created = Box::pin(editor.create(SINK, sink_properties(), TargetState::Started)).await;
        assert!(matches!(created, Err(Refusal::Exists(_))));
        assert_eq!(
            Box::pin(editor.put_config(SINK, sink_properties())).await.unwrap(),
            Put::Updated
        );
        assert_eq!(herder.registry.configs().target(SINK), TargetState::Stopped);
    }
}
