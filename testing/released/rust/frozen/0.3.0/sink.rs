//! A sink that appends text values to a list in memory, and stores its offsets with them.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{
    Begin, Claim, Config, ConfigDef, ConnectorError, ErrorKind, Importance, KeyType, Problem,
    SinkConnector, SinkContext, SinkOffsets, SinkProgress, SinkRecord, SinkTask, TopicPartition,
    Value, keys,
};
use parking_lot::Mutex;

type Result<T> = std::result::Result<T, ConnectorError>;

/// The target system.
#[derive(Default)]
pub(crate) struct List {
    pub(crate) lines: Vec<String>,
    offsets: SinkOffsets,
}

pub(crate) struct ListSink {
    definition: ConfigDef,
    list: Arc<Mutex<List>>,
}

impl ListSink {
    pub(crate) fn new(list: Arc<Mutex<List>>) -> Self {
        let keys = keys! {
            /// The text before each value.
            "prefix": KeyType::String, None, Importance::High;
        };
        Self { definition: ConfigDef::new(keys.into()), list }
    }
}

#[async_trait]
impl SinkConnector for ListSink {
    fn classes(&self) -> &'static [&'static str] {
        &["list"]
    }

    fn version(&self) -> &'static str {
        "1.0.0"
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        let has_break = config.text("prefix").contains('\n');
        has_break.then(|| Problem::new("prefix", "must be one line")).into_iter().collect()
    }

    fn claims(&self, config: &Config) -> Vec<Claim> {
        vec![Claim { key: "prefix", what: format!("the prefix {}", config.text("prefix")) }]
    }

    async fn alter_offsets(
        &self,
        _config: &Config,
        wanted: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<()> {
        // Without an offset of its own, a task starts at the worker's.
        self.list.lock().offsets.retain(|partition, _| !wanted.contains_key(partition));
        Ok(())
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>> {
        Ok(Box::new(ListTask {
            prefix: config.text("prefix").to_owned(),
            list: Arc::clone(&self.list),
            context: None,
            pending: Vec::new(),
        }))
    }
}

struct ListTask {
    prefix: String,
    list: Arc<Mutex<List>>,
    context: Option<Arc<dyn SinkContext>>,
    /// Lines that are accepted, but not durable.
    pending: Vec<(TopicPartition, String)>,
}

impl ListTask {
    fn context(&self) -> &dyn SinkContext {
        self.context.as_deref().expect("the worker calls start first")
    }
}

#[async_trait]
impl SinkTask for ListTask {
    async fn start(&mut self, context: Arc<dyn SinkContext>) -> Result<()> {
        self.context = Some(context);
        Ok(())
    }

    async fn open(&mut self, partitions: &SinkOffsets) -> Result<()> {
        for (partition, offset) in &self.list.lock().offsets {
            if partitions.contains_key(partition) {
                self.context().rewind(partition, *offset);
            }
        }
        Ok(())
    }

    fn begin(&self, _partition: &TopicPartition) -> Begin {
        Begin::Earliest
    }

    async fn put(&mut self, records: &[SinkRecord]) -> Result<usize> {
        for record in records {
            if let Value::String(text) = &record.value.value {
                self.pending.push((record.original.from.clone(), format!("{}{text}", self.prefix)));
            } else {
                let (cause, remedy) = ("the value is not text", "use the string converter");
                let error = ConnectorError::stop("LIST_VALUE", ErrorKind::Data, cause, remedy);
                self.context().report(record, error).await?;
            }
        }
        Ok(records.len())
    }

    async fn pre_commit(&mut self, accepted: &SinkOffsets) -> Result<SinkOffsets> {
        // The stored offsets pass the bad records, so their dead letters must be written first.
        self.context().flush_reports().await?;
        let mut list = self.list.lock();
        list.lines.extend(self.pending.drain(..).map(|(_, line)| line));
        list.offsets.extend(accepted.clone());
        Ok(accepted.clone())
    }

    fn progress(&self, _accepted: &SinkOffsets) -> Option<SinkProgress> {
        Some(SinkProgress {
            confirmed: self.list.lock().offsets.clone(),
            unconfirmed: Some(self.pending.len()),
            steps: 0,
            is_holding: !self.pending.is_empty(),
        })
    }

    async fn close(&mut self, partitions: &[TopicPartition]) {
        self.pending.retain(|(partition, _)| !partitions.contains(partition));
    }

    async fn stop(&mut self) {
        self.context = None;
    }

    fn activity(&self) -> String {
        format!("{} lines are waiting for a commit", self.pending.len())
    }
}
