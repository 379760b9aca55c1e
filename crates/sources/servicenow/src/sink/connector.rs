//! The sink's `SinkConnector` implementation.

use highwater_connector::{Config, ConfigDef, ConnectorError, Problem, SinkConnector, SinkTask};

use super::keys;
use super::settings::Settings;
use super::task::WritingTask;
use crate::error::invalid;
use crate::instances::Instances;

/// A sink that creates, updates and deletes rows in ServiceNow tables. Each record is written at
/// least once, in the order of its Kafka partition.
pub struct ServiceNowSink {
    instances: Instances,
    definition: ConfigDef,
}

impl ServiceNowSink {
    /// Creates a sink that shares the request limits in `instances`.
    pub fn new(instances: Instances) -> Self {
        Self { instances, definition: ConfigDef::new([crate::keys::KEYS, keys::KEYS].concat()) }
    }
}

impl SinkConnector for ServiceNowSink {
    fn classes(&self) -> &'static [&'static str] {
        &[
            "io.highwater.servicenow.ServiceNowSinkConnector",
            "servicenow-sink",
            "sh.oso.servicenow.sink.ServiceNowSinkConnector",
            "ServiceNowSinkConnector",
        ]
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        Settings::read(config).err().into_iter().collect()
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>, ConnectorError> {
        let settings = Settings::read(config).map_err(invalid)?;
        Ok(Box::new(WritingTask::new(self.instances.clone(), config.clone(), settings)))
    }
}
