//! A minimal Kafka Connect worker and log for testing the source. It can simulate a crash between
//! any two records.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{
    Config, ConfigKey, ConnectorError, Generation, Importance, KeyType, OwnRecord, Retry,
    SourceConnector, SourceItem, SourceOffset, Start, TaskStore, Value, ValueRecord,
};
use highwater_servicenow::ServiceNowSource;
use highwater_servicenow::snapshot::Snapshots;
use highwater_servicenow_sim::second;
use parking_lot::Mutex;
use serde_json::json;
use tokio::task::JoinSet;

use crate::world::{Properties, World, properties, wait};

pub(crate) const INCIDENTS: &str = "snow.tables=t; t.name=incident; t.topic=incident";

/// Text that appears in the request line of every page request.
pub(crate) const PAGE: &str = "^ORDERBYsys_updated_on";

/// The records, stored offsets and error that a table's reader produced between one start and the
/// following stop or crash.
#[derive(Clone, Default)]
pub(crate) struct Run {
    pub(crate) from: Option<SourceOffset>,
    pub(crate) records: Vec<ValueRecord>,
    /// The offsets that were stored, each paired with the number of records that had been emitted
    /// when it was stored.
    pub(crate) stored: Vec<(usize, SourceOffset)>,
    pub(crate) error: Option<ConnectorError>,
    pub(crate) activity: String,
    pub(crate) warnings: String,
}

impl Run {
    pub(crate) fn offset(&self) -> Option<SourceOffset> {
        self.stored.last().map(|(_, offset)| offset).or(self.from.as_ref()).cloned()
    }
}

/// The simulated log of one source partition, with one `Run` for each start of its reader.
#[derive(Default)]
pub(crate) struct Log(pub(crate) Mutex<Vec<Run>>);

impl Log {
    fn last<T>(&self, change: impl FnOnce(&mut Run) -> T) -> Option<T> {
        self.0.lock().last_mut().map(change)
    }
}

#[async_trait]
impl TaskStore for Log {
    async fn store(&self, offset: &SourceOffset) -> Result<(), ConnectorError> {
        wait(15).await;
        self.last(|run| run.stored.push((run.records.len(), offset.clone())));
        Ok(())
    }

    async fn read_back(
        &self,
        _: &str,
        _: i64,
        _: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        Ok(())
    }
}

pub(crate) struct Source {
    pub(crate) connector: Arc<ServiceNowSource>,
    pub(crate) properties: Properties,
    /// The simulated log of each table, keyed by the table's serialized Kafka Connect source
    /// partition.
    logs: BTreeMap<String, Arc<Log>>,
    readers: JoinSet<()>,
}

impl Source {
    pub(crate) fn new(world: &World, text: &str) -> Self {
        let connector = Arc::new(ServiceNowSource::new(world.instances.clone()));
        let properties = properties(&format!("{INCIDENTS}; {text}"));
        Self { connector, properties, logs: BTreeMap::new(), readers: JoinSet::new() }
    }

    /// Starts a source and lets it run for ten seconds.
    pub(crate) async fn run(world: &World, text: &str) -> Self {
        let mut source = Self::new(world, text);
        source.start(1);
        wait(10_000).await;
        source
    }

    pub(crate) fn config(&self) -> Config {
        self.parse(&self.properties)
    }

    fn parse(&self, properties: &Properties) -> Config {
        let class = ConfigKey {
            name: "connector.class",
            key_type: KeyType::String,
            default: Some(""),
            importance: Importance::Low,
            documentation: "The worker's key.",
        };
        self.connector.config().parse(properties, &[class]).unwrap()
    }

    pub(crate) fn start(&mut self, tasks: u32) {
        assert_eq!(self.connector.problems(&self.config()), []);
        for task in self.connector.tasks(&self.properties, &self.config(), tasks).unwrap() {
            let several = self.connector.readers(&task, &self.parse(&task));
            for reader in if several.is_empty() { vec![task] } else { several } {
                let config = self.parse(&reader);
                let partition = serde_json::to_string(&self.connector.partition(&config)).unwrap();
                let log = self.logs.entry(partition).or_default().clone();
                self.readers.spawn(keep_reading(self.connector.clone(), config, log));
            }
        }
    }

    /// Simulates a crash that loses recent records. Of the records after the last stored offset,
    /// only the first `kept` survive.
    ///
    /// `stored` is an index into the surviving records. If a record has that index, its offset is
    /// stored, so the source restarts after that record.
    pub(crate) async fn crash(&mut self, kept: usize, stored: usize) {
        self.readers.shutdown().await;
        for log in self.logs.values() {
            log.last(|run| {
                let safe = run.stored.last().map_or(0, |(records, _)| *records);
                run.records.truncate(safe + kept);
                let covered = run.records.get(safe + stored);
                run.stored.extend(covered.map(|it| (safe + stored + 1, it.position.offset())));
            });
        }
    }

    /// Returns the tables' snapshot state, built from their stored offsets in the same way as by
    /// `highwater snapshot`.
    pub(crate) fn snapshots(&self) -> Snapshots {
        let entry = |(partition, log): (&String, &Arc<Log>)| {
            let partition: serde_json::Value = serde_json::from_str(partition).unwrap();
            json!({"partition": partition, "offset": log.last(|run| run.offset())})
        };
        Snapshots::new(&self.properties, &Vec::from_iter(self.logs.iter().map(entry))).unwrap()
    }

    /// Stops the readers and stores the offset entries that `plan` returns. This simulates the
    /// `highwater snapshot` command.
    pub(crate) async fn edit(&mut self, plan: impl FnOnce(Snapshots) -> Vec<serde_json::Value>) {
        self.readers.shutdown().await;
        for entry in plan(self.snapshots()) {
            let offset = serde_json::from_value(entry["offset"].clone()).unwrap();
            let log = &self.logs[&entry["partition"].to_string()];
            log.last(|run| run.stored.push((run.records.len(), offset)));
        }
        self.start(1);
    }

    pub(crate) fn warnings(&self) -> String {
        self.logs.values().filter_map(|log| log.last(|run| run.warnings.clone())).collect()
    }

    pub(crate) fn runs(&self, table: &str) -> Vec<Run> {
        let own =
            self.logs.iter().filter(|(partition, _)| partition.contains(&format!("\"{table}\"")));
        own.flat_map(|(_, log)| log.0.lock().clone()).collect()
    }

    pub(crate) fn records(&self) -> Vec<ValueRecord> {
        self.logs
            .values()
            .flat_map(|log| log.0.lock().clone())
            .flat_map(|run| run.records)
            .collect()
    }

    pub(crate) fn error(&self) -> Option<ConnectorError> {
        self.logs.values().find_map(|log| log.0.lock().iter().find_map(|run| run.error.clone()))
    }
}

async fn keep_reading(connector: Arc<ServiceNowSource>, config: Config, log: Arc<Log>) {
    while let Err(error) = read(&connector, &config, &log).await {
        log.last(|run| run.error = Some(error.clone()));
        if error.retry == Retry::Never {
            return;
        }
        wait(300).await;
    }
}

pub(crate) fn start_at(offset: Option<SourceOffset>) -> Start {
    Start { offset, generation: Generation::from_bits(1), tables: Vec::new() }
}

async fn read(
    connector: &ServiceNowSource,
    config: &Config,
    log: &Arc<Log>,
) -> Result<(), ConnectorError> {
    let (from, mut task) = (log.last(|run| run.offset()).flatten(), connector.task(config)?);
    log.0.lock().push(Run { from: from.clone(), ..Run::default() });
    task.start(start_at(from), log.clone()).await?;
    loop {
        for item in task.poll().await? {
            let SourceItem::Values(record) = item else { panic!("{item:?}") };
            log.last(|run| run.records.push(record));
        }
        let warnings = task.facts().into_iter().find(|(name, _)| *name == "warnings");
        let warnings = warnings.map(|(_, lines)| lines).unwrap_or_default();
        log.last(|run| (run.activity, run.warnings) = (task.activity(), warnings));
    }
}

/// Returns a nested value of a map or struct, by a slash-separated path.
pub(crate) fn part<'a>(value: &'a Value, path: &str) -> &'a Value {
    path.split('/').fold(value, |value, name| match value {
        Value::Map(map) => map.get(&Value::text(name)).unwrap_or(&Value::Null),
        Value::Struct(fields) => fields.get(name).unwrap_or(&Value::Null),
        _ => &Value::Null,
    })
}

pub(crate) fn cell<'a>(record: &'a ValueRecord, path: &str) -> &'a str {
    if let Value::String(text) = part(&record.value.value, path) { text } else { "" }
}

/// A row's timestamp in seconds, and its ID.
pub(crate) type Cursor = (i64, String);

pub(crate) fn cursor(record: &ValueRecord) -> Cursor {
    let Value::String(id) = &record.key.value else { panic!("no key") };
    (record.timestamp.unwrap() / 1000, id.to_string())
}

pub(crate) fn cursor_of(offset: &SourceOffset) -> Cursor {
    (second(offset.text("timestamp").unwrap()).unwrap(), offset.text("sys_id").unwrap().into())
}
