//! The sink's implementation of `SinkConnector`.

use std::collections::BTreeMap;

use async_trait::async_trait;
use highwater_connector::{
    Config, ConfigDef, Problem, Replay, SinkConnector, SinkTask, TopicPartition, WorkerOptions,
};
use highwater_sink_task::CopyTask;

use crate::error::{Result, invalid_setting};
use crate::settings::access::Caller;
use crate::settings::{KafkaSinkSettings, is_events};
use crate::sink::KafkaStore;

pub(crate) const CLASS: &str = "io.highwater.kafka.KafkaSinkConnector";

pub(crate) struct KafkaSinkConnector {
    pub(crate) caller: Caller,
    pub(crate) definition: ConfigDef,
}

impl KafkaSinkConnector {
    fn store(&self, config: &Config) -> Result<KafkaStore, Problem> {
        KafkaSinkSettings::read(config, self.caller.clone()).map(KafkaStore::new)
    }
}

#[async_trait]
impl SinkConnector for KafkaSinkConnector {
    fn classes(&self) -> &'static [&'static str] {
        &[CLASS, "KafkaSinkConnector", "KafkaSink", "kafka-sink"]
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        Vec::from_iter(self.store(config).err())
    }

    fn conflicts(&self, _config: &Config, worker: WorkerOptions) -> Vec<Problem> {
        // The sink decodes the original record, so a transform's mask would have no effect.
        let problem = Problem::new("transforms", "are not supported by this sink");
        Vec::from_iter(worker.has_transforms.then_some(problem))
    }

    fn replay(&self, config: &Config) -> Replay {
        if is_events(config) {
            return Replay::Unsupported("a row that is read again is not an event");
        }
        Replay::Reread { removes_rows: true }
    }

    fn starts_read_only(&self) -> bool {
        true
    }

    async fn alter_offsets(
        &self,
        config: &Config,
        wanted: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<()> {
        let store = self.store(config).map_err(invalid_setting)?;
        for (partition, offset) in wanted {
            store.move_checkpoint(&partition.topic, *offset).await?;
        }
        Ok(())
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>> {
        Ok(Box::new(CopyTask::new(self.store(config).map_err(invalid_setting)?)))
    }
}
