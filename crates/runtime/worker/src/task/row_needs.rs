//! Finds the records of a trail from which a new sink cannot start.
//!
//! A sink may need more than a key and the changed values: the old row for a `where`, or the whole new
//! row. A record that was written before its source supplied those is *unsuitable*.
//!
//! Neither a database nor the trail records when a table began to log its old rows, so the records
//! themselves are the evidence. The sink starts each table from a snapshot after the last such record.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_cdc::decode::{ChangeEvent, Image, Operation};
use highwater_cdc::filter::NameFilter;
use highwater_cdc::rules::events::BEGIN;
use highwater_cdc::rules::shape::{DestinationShape, TableShape, TrailShaper};
use highwater_cdc::rules::{Aliases, Lineage, ReplacingWebhook, Rules};
use highwater_connector::{
    Config, ConnectorError, LogRecord, TableDescription, TableKey, TopicPartition, name_parts,
    patterns, schema_topic,
};
use highwater_kafka_client::ReadRecord;
use jiff::Timestamp;

use super::schema_topic::table_descriptions;
use crate::plan::SinkPipeline;
use crate::storage::{Cluster, log_error};

/// The end of the JSON text that a source sends by default for a value that it does not know.
/// A custom placeholder with another ending is not recognized.
const PLACEHOLDER_END: &str = "_unavailable_value\"";

/// The offset of each table's last record that does not meet a sink's needs.
pub(crate) type UnsuitableRecords = BTreeMap<String, i64>;

/// A sink's needs of each record, beyond a key and the changed values.
#[derive(Default)]
pub(crate) struct RowNeeds {
    /// The sink's `where`, with the rules that decide which values it sends.
    shape: DestinationShape,
    /// The rules of a webhook that keeps a copy.
    rules: Rules,
    /// Whether the sink replaces a row with each update.
    whole_rows: bool,
    /// The sink's lists of tables.
    tables: NameFilter,
    /// For a sink of events that begins with the current rows, the time of its start in milliseconds. It
    /// does not get earlier changes, so it needs a snapshot that already contains them.
    events_from: Option<i64>,
}

impl RowNeeds {
    /// Returns `None` for a sink that can start from any record.
    pub(crate) fn of(SinkPipeline { connector, config, .. }: &SinkPipeline) -> Option<Self> {
        let [include, exclude] =
            ["table.include.list", "table.exclude.list"].map(|key| patterns(config.text(key)));
        let mut needs = Self {
            tables: NameFilter::new(&include, &exclude, false).unwrap_or_default(),
            shape: DestinationShape::read(config).unwrap_or_default(),
            rules: Rules::default(),
            events_from: begins_with_current_rows(config)
                .then(|| Timestamp::now().as_millisecond()),
            whole_rows: ReplacingWebhook::of(|key| config.text(key)).is_some()
                || config.text("kafka.format") == "row"
                || config.text("kafka.mode") == "copy",
        };
        if config.text("http.mode") == "copy"
            && let Some(given) = connector.rules(config)
        {
            needs.rules = Rules::from_json(&given.rules).unwrap_or_default();
        }

        let has_any = needs.whole_rows
            || needs.events_from.is_some()
            || needs.shape.spec().has_filters()
            || needs.rules.filters_values();
        has_any.then_some(needs)
    }

    /// Returns the needs of a stream with these rules.
    pub(crate) fn of_shape(shape: DestinationShape) -> Self {
        Self { shape, ..Self::default() }
    }

    /// Returns false if the sink certainly does not receive a table, under any of its names.
    fn may_receive(&self, table: &str, aliases: &Aliases) -> bool {
        let mut names = aliases.tables.iter().map(String::as_str).chain([table]);
        self.rules.selects_table(table, Some(aliases)) && names.any(|name| self.lists(name))
    }

    /// Returns true if the lists accept a qualified name, with or without its database.
    fn lists(&self, name: &str) -> bool {
        let parts = name_parts(name);
        let short = &parts[parts.len().saturating_sub(2)..];
        self.tables.accepts(&parts.join(".")) || self.tables.accepts(&short.join("."))
    }

    /// Reads the retained trail up to its present end.
    pub(crate) async fn search(
        &self,
        cluster: &Cluster,
        trail: &TopicPartition,
    ) -> Result<UnsuitableRecords, ConnectorError> {
        let descriptions = table_descriptions(cluster, &schema_topic(&trail.topic)).await?;
        let mut search = RecordSearch::new(self, descriptions);

        let read = cluster
            .reader
            .read_all(&trail.topic, trail.partition, &mut |record: ReadRecord| {
                let ReadRecord { offset, timestamp, key, value, headers, .. } = record;
                let from = trail.clone();
                search.observe(&LogRecord { from, offset, timestamp, key, value, headers });
            })
            .await;
        read.map_err(|error| log_error(&error))?;
        Ok(search.found)
    }
}

/// One pass over a trail's records. No I/O.
struct RecordSearch<'a> {
    needs: &'a RowNeeds,
    /// Applies the sink's `where` to a record.
    shaper: TrailShaper,
    /// All described versions of the tables, connected across renames.
    lineage: Lineage,
    /// A cache of each version's other names.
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

    /// Notes the record's offset if it is unsuitable. A later record of its table replaces it.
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
        let needs = self.needs;
        let precedes_start =
            needs.events_from.is_some_and(|start| is_change_before(start, record, &event));
        let is_unsuitable = precedes_start
            || self.fails_filter(record, &event, &description)
            || needs.whole_rows && lacks_new_values(&event, &description)
            // A change is undecided if it lacks an old value that one of the rules tests.
            || needs.rules.filters_values()
                && needs.rules.undecided(&event, self.aliases_of(&key)).is_some();
        // The source must not read a table again for a sink that ignores it.
        if is_unsuitable && needs.may_receive(table, self.aliases_of(&key)) {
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

    fn aliases_of(&mut self, key: &TableKey) -> &Aliases {
        let lineage = &self.lineage;
        self.aliases.entry(key.clone()).or_insert_with(|| lineage.aliases(key).unwrap_or_default())
    }
}

fn begins_with_current_rows(config: &Config) -> bool {
    config.text("http.mode") == "events" && config.flag("http.events.snapshot")
        || config.text("kafka.mode") == "events" && config.text(BEGIN) == "snapshot"
}

/// Returns true for a change of rows that was committed before `time`, in milliseconds.
fn is_change_before(time: i64, record: &LogRecord, event: &ChangeEvent<'_>) -> bool {
    let is_change = matches!(
        event.operation,
        Operation::Insert | Operation::Update | Operation::Delete | Operation::Truncate
    );

    // The record's own time covers a database whose clock is ahead.
    is_change
        && (record.timestamp < time
            || event.commit_time_us().is_some_and(|micros| micros / 1000 < time))
}

/// Returns true for an insert or an update that does not have its whole new row.
fn lacks_new_values(event: &ChangeEvent<'_>, description: &TableDescription) -> bool {
    if !matches!(event.operation, Operation::Insert | Operation::Update) {
        return false;
    }

    let new = event.envelope.after.and_then(Image::parse);
    !event.states.unchanged.is_empty()
        || new.is_some_and(|row| is_partial(&row, &event.states.unavailable, description))
}

/// Returns true if a new row lacks a value that its source does not hide. Oracle omits a value that its
/// redo lacks, and does not list it as `unavailable`.
fn is_partial(row: &Image<'_>, unavailable: &[String], description: &TableDescription) -> bool {
    let hidden = &description.identity.hidden;
    description.columns.iter().any(|column| match row.value(&column.name) {
        // A column can be unavailable in only the old row.
        Some(value) => unavailable.contains(&column.name) && value.ends_with(PLACEHOLDER_END),
        None => hidden.iter().all(|it| it.name != column.name),
    })
}

/// Returns true for an update or a delete that lacks the old value of a column that `where` tests.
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
    // Key columns are always known: an update without an old row has kept its key.
    let mut columns =
        description.columns.iter().filter(|it| !it.key && tested.contains(&&*it.name));
    columns.any(|column| old.as_ref().is_none_or(|row| row.value(&column.name).is_none()))
}

#[cfg(test)]
mod tests {
    use highwater_connector::{Column, HiddenColumn};

    use super::*;

    #[test]
    fn a_row_is_partial_if_it_lacks_a_described_column_that_is_not_hidden() {
        let mut table = TableDescription::default();
        for name in ["id", "state", "pin"] {
            table.columns.push(Column { name: name.into(), ..Column::default() });
        }
        table.identity.hidden.push(HiddenColumn { name: "pin".into(), ..HiddenColumn::default() });

        for (row, unavailable, expected) in [
            (r#"{"id":1,"state":null}"#, "", false),
            (r#"{"id":1}"#, "", true),
            (r#"{"id":1,"state":"new"}"#, "state", false),
            (r#"{"id":1,"state":"__cdc_unavailable_value"}"#, "state", true),
            (r#"{"id":1,"state":"__cdc_unavailable_value"}"#, "", false),
        ] {
            let image: Image<'_> = serde_json::from_str(row).unwrap();
            assert_eq!(is_partial(&image, &[unavailable.to_owned()], &table), expected, "{row}");
        }
    }

    #[test]
    fn a_table_counts_if_any_of_its_names_is_listed() {
        let tables = NameFilter::new(&patterns("s.listed"), &[], false).unwrap();
        let needs = RowNeeds { tables, ..RowNeeds::default() };
        let mut aliases = Aliases::default();

        assert!(needs.may_receive("s.listed", &aliases));
        assert!(needs.may_receive("db.s.listed", &aliases));
        assert!(!needs.may_receive("s.other", &aliases));
        assert!(RowNeeds::default().may_receive("s.other", &aliases));

        aliases.tables.insert("s.listed".to_owned());
        assert!(needs.may_receive("s.other", &aliases));
    }
}
