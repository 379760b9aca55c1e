//! The Iceberg sink's implementation of `SinkConnector`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{
    Config, ConfigDef, ConnectorError, ErrorKind, Problem, Replay, SinkConnector, SinkTask,
    TopicPartition, WorkerOptions,
};
use highwater_sink_task::CopyTask;
use highwater_sink_task::selection::Selection;

use crate::catalog::Allowed;
use crate::settings::{self, ClusterLookup, Settings};
use crate::sink::{IcebergStore, move_offset};

/// The Iceberg sink plugin.
pub struct IcebergSink {
    allowed: Allowed,
    cache: PathBuf,
    /// `None` without a folder of the server's own.
    index_folder: Option<PathBuf>,
    cluster: Option<ClusterLookup>,
    definition: ConfigDef,
}

impl IcebergSink {
    /// Creates a sink that uses only the folders and URLs that the server's operator allows.
    pub fn new(allowed: Allowed) -> Self {
        Self {
            allowed,
            cache: std::env::temp_dir(),
            cluster: None,
            index_folder: None,
            definition: settings::definition(),
        }
    }

    /// Keeps key indexes and unfinished files in `folder` instead of the system's temporary folder.
    #[must_use]
    pub(crate) fn with_cache(self, folder: PathBuf) -> Self {
        Self { index_folder: Some(folder.join("iceberg-indexes")), cache: folder, ..self }
    }

    /// Ties the tables to the server's cluster, so that a connector of the same name elsewhere cannot
    /// overwrite them. `lookup` returns the cluster's id, and may block.
    #[must_use]
    pub(crate) fn with_cluster(
        self,
        lookup: impl Fn() -> Result<String, String> + Send + Sync + 'static,
    ) -> Self {
        Self { cluster: Some(Arc::new(lookup)), ..self }
    }

    pub(crate) fn settings(&self, config: &Config) -> Result<Settings, ConnectorError> {
        let read = Settings::read(config, &self.allowed, &self.cache);
        let mut settings = read.map_err(|Problem { key, message }| {
            let what = format!("{key} {message}");
            let remedy = format!("correct {key}");
            ConnectorError::stop("CONFIG_INVALID", ErrorKind::Configuration, what, remedy)
        })?;
        settings.cluster.clone_from(&self.cluster);
        settings.table_options.index_folder.clone_from(&self.index_folder);
        Ok(settings)
    }
}

#[async_trait]
impl SinkConnector for IcebergSink {
    fn classes(&self) -> &'static [&'static str] {
        &[
            "io.highwater.iceberg.IcebergSinkConnector",
            "IcebergSinkConnector",
            "IcebergSink",
            "iceberg-sink",
        ]
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        Settings::read(config, &self.allowed, &self.cache).err().into_iter().collect()
    }

    fn conflicts(&self, config: &Config, worker: WorkerOptions) -> Vec<Problem> {
        Vec::from_iter(Selection::read(config).ok().and_then(|lists| lists.conflict(worker)))
    }

    fn replay(&self, config: &Config) -> Replay {
        match self.settings(config) {
            Ok(settings) if !settings.is_history => Replay::Reread { removes_rows: true },
            _ => Replay::Unsupported("it appends rows, so reading them again would add duplicates"),
        }
    }

    async fn alter_offsets(
        &self,
        config: &Config,
        wanted: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<(), ConnectorError> {
        move_offset(self.settings(config)?, wanted.clone()).await
    }

    fn starts_read_only(&self) -> bool {
        true
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>, ConnectorError> {
        Ok(Box::new(CopyTask::new(IcebergStore::new(self.settings(config)?))))
    }
}
