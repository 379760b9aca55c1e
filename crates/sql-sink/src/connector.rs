//! The SQL sink's implementation of `SinkConnector`.

use std::collections::BTreeMap;

use async_trait::async_trait;
use highwater_connector::{
    Config, ConfigDef, ConnectorError, ErrorKind, Problem, SinkConnector, SinkTask, TopicPartition,
};

use crate::keys;
use crate::settings::Settings;
use crate::target::Target;
use crate::write::SqlSinkTask;

/// The SQL sink, under Highwater's class name or under that of Debezium's JDBC sink.
pub struct SqlSinkConnector {
    definition: ConfigDef,
    is_debezium: bool,
}

impl SqlSinkConnector {
    /// Creates the sink with Highwater's class name and defaults, which keep each target table
    /// equal to its source table.
    pub fn new() -> Self {
        Self { definition: keys::highwater(), is_debezium: false }
    }

    /// Returns the sink with the class name, the keys and the defaults of Debezium's JDBC sink.
    pub fn debezium() -> Self {
        Self { definition: keys::debezium(), is_debezium: true }
    }

    fn settings(&self, config: &Config) -> Result<Settings, ConnectorError> {
        Settings::new(config, self.is_debezium).map_err(|Problem { key, message }| {
            let (what, remedy) = (format!("{key} {message}"), format!("correct {key}"));
            ConnectorError::stop("CONFIG_INVALID", ErrorKind::Configuration, what, remedy)
        })
    }
}

impl Default for SqlSinkConnector {
    fn default() -> Self {
        Self::new()
    }
}

#[async_trait]
impl SinkConnector for SqlSinkConnector {
    fn classes(&self) -> &'static [&'static str] {
        match self.is_debezium {
            true => {
                &["io.debezium.connector.jdbc.JdbcSinkConnector", "JdbcSinkConnector", "JdbcSink"]
            }
            false => {
                &["io.highwater.sql.SqlSinkConnector", "SqlSinkConnector", "SqlSink", "sql-sink"]
            }
        }
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn keeps_nulls(&self) -> bool {
        true
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        Settings::new(config, self.is_debezium).err().into_iter().collect()
    }

    async fn alter_offsets(
        &self,
        config: &Config,
        wanted: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<(), ConnectorError> {
        Target::connect(&self.settings(config)?).await?.move_checkpoints(wanted).await
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>, ConnectorError> {
        Ok(Box::new(SqlSinkTask::new(self.settings(config)?)))
    }
}
