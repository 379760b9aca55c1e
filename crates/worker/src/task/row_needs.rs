//! Finds the records of a trail that were written before its source met a new sink's needs.
//!
//! Neither a database nor the trail records when a table began to log its old rows, so the records
//! themselves are the evidence. The sink starts each table from a snapshot after the last such record.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_cdc::decode::{ChangeEvent, Image, Operation};
use highwater_cdc::rules::internal::ReplacingWebhook;
use highwater_cdc::rules::shape::{DestinationShape, TableShape, TrailShaper};
use highwater_cdc::rules::{Aliases, Lineage, Rules};
use highwater_connector::{
    ConnectorError, LogRecord, TableDescription, TableKey, TopicPartition, schema_topic,
};
use highwater_kafka::ReadRecord;

use super::schema_topic::table_descriptions;
use crate::plan::SinkPipeline;
use crate::storage::{Cluster, log_error};

/// The offset of each table's last record that does not meet a sink's needs.
pub(crate) type UnsuitableRecords = BTreeMap<String, i64>;

/// What a sink needs of each record, beyond a key and the changed values.
#[derive(Default)]
pub(crate) struct RowNeeds {
    /// The sink's `where`, with the rules that decide which values it sends.
    shape: DestinationShape,
    /// The rules of a webhook that keeps a copy.
    rules: Rules,
    /// Whether the sink replaces a row with each update.
    whole_rows: bool,
}

impl RowNeeds {
    /// Returns `None` for a sink that can start from any record.
    pub(crate) fn of(SinkPipeline { connector, config, .. }: &SinkPipeline) -> Option<Self> {
        let mut needs = Self {
            shape: DestinationShape::read(config).unwrap_or_default(),
            rules: Rules::default(),
            whole_rows: ReplacingWebhook::of(|key| config.text(key)).is_some()
                || config.text("kafka.format") == "row",
        };
        if config.text("http.mode") == "copy"
            && let Some(given) = connector.rules(config)
        {
            needs.rules = Rules::from_json(&given.rules).unwrap_or_default();
        }

        let has_any =
            needs.whole_rows || needs.shape.spec().has_filters() || needs.rules.filters_values();
        has_any.then_some(needs)
    }

    /// Returns the needs of a stream with these rules.
    pub(crate) fn of_shape(shape: DestinationShape) -> Self {
        Self { shape, ..Self::default() }
    }

    /// Reads the retained trail up to its present end.
    pub(crate) async fn search(
        &self,
        cluster: &Cluster,
        trail: &TopicPartition,
    ) -> Result<UnsuitableRecords, ConnectorError> {
        let descriptions = table_descriptions(cluster, &schema_topic(&trail.topic)).await?;
        let mut search = RecordSearch::new(self, descriptions);

        let mut each = |ReadRecord { offset, timestamp, key, value, headers, .. }| {
            let from = trail.clone();
            search.observe(&LogRecord { from, offset, timestamp, key, value, headers });
        };
        let read = cluster.reader.read_all(&trail.topic, trail.partition, &mut each).await;
        read.map_err(|error| log_error(&error))?;
        Ok(search.found)
    }
}

/// One pass over a trail's records. No I/O.
struct RecordSearch<'a> {
    needs: &'a RowNeeds,
    shaper: TrailShaper,
    lineage: Lineage,
    aliases: HashMap<TableKey, Aliases>,
    found: UnsuitableRecords,
}

impl<'a> RecordSearch<'a> {
    fn new(needs: &'a RowNeeds, descriptions: Vec<TableDescription>) -> Self {
        let mut lineage = Lineage::default();
        descriptions.into_iter().for_each(|table| lineage.add(Arc::new(table)));

        let shaper = TrailShaper::new(needs.shape.clone());
        Self { needs, shaper, lineage, aliases: HashMap::new(), found: UnsuitableRecords::new() }
    }

    fn observe(&mut self, record: &LogRecord) {
        let LogRecord { offset, key, value, headers, .. } = record;
        let decoded = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers);
        let Ok(event) = decoded else { return };
        let Some((table, version)) = event.qualified_table().zip(event.hw.table_version) else {
            return;
        };

        // A version that was described after the search began is too new to matter.
        let key = TableKey { table: table.to_owned(), version };
        let Some(description) = self.lineage.description(&key) else { return };
        if self.needs.whole_rows && lacks_new_values(&event)
            || self.fails_filter(record, &event, &description)
            || self.fails_rules(&event, &key)
        {
            self.found.insert(key.table, *offset);
        }
    }

    /// Returns true if the record would stop its table, or does not show whether its old row matched.
    fn fails_filter(
        &self,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
        description: &TableDescription,
    ) -> bool {
        match self.shaper.table(&self.lineage, event) {
            Ok(Some(shape)) if shape.condition().is_some() => {
                lacks_tested_old_values(event, &shape, description)
                    || shape.apply(record, event).is_err()
            }
            Ok(_) => false,
            Err(_) => true,
        }
    }

    fn fails_rules(&mut self, event: &ChangeEvent<'_>, key: &TableKey) -> bool {
        if !self.needs.rules.filters_values() {
            return false;
        }

        let aliases = self.aliases.entry(key.clone());
        let aliases = aliases.or_insert_with(|| self.lineage.aliases(key).unwrap_or_default());
        self.needs.rules.undecided(event, aliases).is_some()
    }
}

fn lacks_new_values(event: &ChangeEvent<'_>) -> bool {
    if event.operation != Operation::Update || event.states.is_empty() {
        return false;
    }

    // A column can be unavailable in only the old row.
    let new = event.envelope.after.and_then(Image::parse);
    let is_absent = |column: &String| new.as_ref().is_none_or(|row| row.value(column).is_none());
    !event.states.unchanged.is_empty() || event.states.unavailable.iter().any(is_absent)
}

fn lacks_tested_old_values(
    event: &ChangeEvent<'_>,
    shape: &TableShape,
    description: &TableDescription,
) -> bool {
    if !matches!(event.operation, Operation::Update | Operation::Delete) {
        return false;
    }

    let old = event.envelope.before.and_then(Image::parse);
    let tested = shape.tested_columns();
    // An update without an old row has kept its key.
    let mut columns =
        description.columns.iter().filter(|it| !it.key && tested.contains(&&*it.name));
    columns.any(|column| old.as_ref().is_none_or(|row| row.value(&column.name).is_none()))
}
