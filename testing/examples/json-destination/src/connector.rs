//! The sink's settings and its task.

use std::collections::BTreeMap;
use std::path::Path;

use async_trait::async_trait;
use highwater_connector::{
    AllowedPaths, Config, ConfigDef, ConfigKey, ConnectorError, ErrorKind, Importance, KeyType,
    Problem, SinkConnector, SinkTask, TopicPartition, WorkerOptions,
};
use highwater_keyed_sink::keyed::{KeyedSink, KeyedStore as _, WRITE_MODE};
use highwater_sink_task::CopyTask;

use crate::file::FILE_NAME;
use crate::store::{JsonStore, Result};

pub(crate) const CLASS: &str = "example.JsonSinkConnector";
pub(crate) const FOLDER: &str = "json.folder";

type Offsets = BTreeMap<TopicPartition, Option<i64>>;

fn unusable(what: impl Into<String>) -> ConnectorError {
    let remedy = "replicate into an empty, allowed folder under a new name";
    ConnectorError::stop(JsonStore::REJECTED, ErrorKind::Configuration, what, remedy)
}

pub(crate) struct JsonSink {
    allowed: AllowedPaths,
    definition: ConfigDef,
}

impl JsonSink {
    pub(crate) fn new(allowed: AllowedPaths) -> Self {
        let key = ConfigKey::new(FOLDER, KeyType::Path, None, Importance::High, "The folder.");
        Self { allowed, definition: ConfigDef::new(vec![key, WRITE_MODE]) }
    }
}

#[async_trait]
impl SinkConnector for JsonSink {
    fn classes(&self) -> &'static [&'static str] {
        &[CLASS]
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn conflicts(&self, _: &Config, worker: WorkerOptions) -> Vec<Problem> {
        // The sink decodes the original record, so a transform's mask would have no effect.
        let problem = Problem::new("transforms", "are not supported by this sink");
        Vec::from_iter(worker.has_transforms.then_some(problem))
    }

    async fn alter_offsets(&self, _: &Config, _: &Offsets) -> Result<()> {
        Err(unusable("the file's checkpoint cannot be moved"))
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>> {
        let path = self.allowed.resolve(&Path::new(config.text(FOLDER)).join(FILE_NAME));
        let path = path.map_err(|error| unusable(error.to_string()))?;
        if !path.parent().is_some_and(Path::is_dir) {
            return Err(unusable("the folder does not exist"));
        }
        let sink = KeyedSink::new(config.connector(), JsonStore::new(path)).with_keyless_tables();
        Ok(Box::new(CopyTask::new(sink)))
    }
}
