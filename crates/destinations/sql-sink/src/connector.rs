//! The SQL sink's implementation of `SinkConnector`.

use std::collections::BTreeMap;

use async_trait::async_trait;
use highwater_connector::{
    Config, ConfigDef, ConnectorError, ErrorKind, Problem, Replay, SinkConnector, SinkTask,
    TopicPartition, WorkerOptions,
};
use highwater_sink_task::selection::Selection;
use highwater_sink_task::{CopySink, CopyTask};

use crate::shared::settings::{
    InsertMode, KeyMode, OVERWRITE_CONSENT, Settings, WriteMode, confluent, keys,
};
use crate::shared::target::Target;
use crate::write::SqlStore;

/// The JDBC or SQL sink that a connector acts as. This determines its class name, configuration
/// keys and defaults.
#[derive(Clone, Copy)]
enum SinkClass {
    Highwater,
    Debezium,
    Confluent,
}

/// The SQL sink, under Highwater's class name or under that of Debezium's or Confluent's JDBC sink.
pub struct SqlSinkConnector {
    definition: ConfigDef,
    class: SinkClass,
}

impl SqlSinkConnector {
    /// Creates the sink with Highwater's class name and defaults, which keep each target table
    /// equal to its source table.
    pub fn new() -> Self {
        Self { definition: keys::highwater(), class: SinkClass::Highwater }
    }

    /// Returns the sink with the class name, the keys and the defaults of Debezium's JDBC sink.
    pub fn debezium() -> Self {
        Self { definition: keys::debezium(), class: SinkClass::Debezium }
    }

    /// Returns the sink with the class name, the keys and the defaults of Confluent's JDBC sink.
    pub fn confluent() -> Self {
        Self { definition: keys::confluent(), class: SinkClass::Confluent }
    }

    /// Returns the target of one task, without connecting.
    ///
    /// # Errors
    /// If the settings contradict each other.
    pub fn store(&self, config: &Config) -> Result<impl CopySink + use<>, ConnectorError> {
        Ok(SqlStore::new(self.settings(config)?))
    }

    fn checked(&self, config: &Config) -> Result<Settings, Problem> {
        match self.class {
            SinkClass::Highwater => Settings::new(config, false),
            SinkClass::Debezium => Settings::new(config, true),
            SinkClass::Confluent => confluent::settings(&self.definition, config),
        }
    }

    fn settings(&self, config: &Config) -> Result<Settings, ConnectorError> {
        self.checked(config).map_err(|Problem { key, message }| {
            let what = format!("{key} {message}");
            let remedy = format!("correct {key}");
            ConnectorError::stop("CONFIG_INVALID", ErrorKind::Configuration, what, remedy)
        })
    }
}

impl Default for SqlSinkConnector {
    fn default() -> Self {
        Self::new()
    }
}

/// Rejects an item of [`OVERWRITE_CONSENT`] that is neither a code nor the name of one table.
fn consent_problem(item: &str) -> Option<Problem> {
    let is_digest =
        |it: &str| it.len() == 8 && it.chars().all(|it| matches!(it, '0'..='9' | 'a'..='f'));
    let is_valid = match item.rsplit_once(':') {
        Some((label, digest)) => !label.is_empty() && is_digest(digest) && !label.contains(' '),
        None => !item.contains('*'),
    };
    if is_valid {
        return None;
    }

    let message = format!(
        "has {item}, which is not a code such as notes:5f0c1e7a; copy each code from the status, \
         and separate them with commas"
    );
    Some(Problem::new(OVERWRITE_CONSENT, message))
}

#[async_trait]
impl SinkConnector for SqlSinkConnector {
    fn classes(&self) -> &'static [&'static str] {
        match self.class {
            SinkClass::Confluent => &["io.confluent.connect.jdbc.JdbcSinkConnector"],
            SinkClass::Debezium => {
                &["io.debezium.connector.jdbc.JdbcSinkConnector", "JdbcSinkConnector", "JdbcSink"]
            }
            SinkClass::Highwater => {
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

    fn applies_defaults(&self, config: &Config) -> bool {
        self.checked(config).is_ok_and(|settings| settings.applies_defaults())
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        let settings = match self.checked(config) {
            Ok(settings) => settings,
            Err(problem) => return vec![problem],
        };
        let source = settings.schema_copy.source.as_ref();
        let of_source = source.and_then(|source| source.iam_problem("schema.source.url"));
        let of_target = settings.address.iam_problem("connection.url");
        let of_consent = settings.consented_tables.iter().find_map(|item| consent_problem(item));
        [of_target, of_source, of_consent].into_iter().flatten().collect()
    }

    fn conflicts(&self, config: &Config, worker: WorkerOptions) -> Vec<Problem> {
        Vec::from_iter(Selection::read(config).ok().and_then(|lists| lists.conflict(worker)))
    }

    fn replay(&self, config: &Config) -> Replay {
        let replaces_rows = |settings: &Settings| {
            settings.write_mode != WriteMode::History
                && settings.insert_mode != InsertMode::Insert
                && !matches!(settings.key_mode, KeyMode::Kafka | KeyMode::None)
        };
        match self.checked(config).ok().filter(replaces_rows) {
            Some(settings) => Replay::Reread { removes_rows: settings.deletes && settings.sweeps },
            None => {
                Replay::Unsupported("it appends rows, so reading them again would add duplicates")
            }
        }
    }

    async fn alter_offsets(
        &self,
        config: &Config,
        wanted: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<(), ConnectorError> {
        Ok(Target::connect(&self.settings(config)?).await?.move_checkpoints(wanted).await?)
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>, ConnectorError> {
        Ok(Box::new(CopyTask::new(self.store(config)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_consent_is_a_code_or_a_name() {
        for item in ["notes", "shop.notes", "notes:5f0c1e7a", "it's:*:5f0c1e7a"] {
            assert!(consent_problem(item).is_none(), "{item}");
        }
        for item in ["*", "shop.*", "notes:", "notes:5f0c", ":5f0c1e7a", "a:5f0c1e7a b:5f0c1e7a"] {
            assert!(consent_problem(item).is_some(), "{item}");
        }
    }
}
