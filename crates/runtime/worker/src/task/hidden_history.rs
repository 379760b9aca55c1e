//! Finds the part of a trail that may hold values which its source hides today (rule R12).
//!
//! A source stores its selection before it writes under it. Every server can therefore determine which
//! records a new consumer must not get, without reading the trail. The consumers that do read those
//! records get them through a [`HiddenBacklog`].

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::columns::{ColumnRules, HiddenBacklog};
use highwater_cdc::filter::Patterns;
use highwater_cdc::schema::{ColumnSchema, LogicalType};
use highwater_connector::{
    Column, Config, ConnectorError, Routing, TableDescription, name_parts, patterns, schema_topic,
};
use highwater_kafka_client::{KafkaError, OffsetSpec};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::schema_topic::table_descriptions;
use super::shared::Shared;
use crate::plan::SourcePipeline;
use crate::storage::{Selection, TrailSelection, log_error};

const EXCLUDED: &str = "column.exclude.list";
const ORACLE_EXCLUDED: &str = "cdc.columns.exclude";
const EXCLUDED_TABLES: [&str; 2] = ["table.exclude.list", "cdc.tables.exclude"];

/// The time for which a backlog is reused while its source has yet to start with its new settings.
const UNBOUNDED_LIFETIME: Duration = Duration::from_secs(1);

/// The records of a trail that were written under wider settings than today's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HiddenHistory {
    /// The records before this offset.
    Before(i64),
    /// All records so far, and more may follow: the source has yet to start with its new settings.
    Unbounded,
}

impl HiddenHistory {
    /// Returns the first offset that is known to hold no hidden value.
    pub(crate) const fn end(self) -> i64 {
        match self {
            Self::Before(offset) => offset,
            Self::Unbounded => i64::MAX,
        }
    }
}

/// A trail's end, and its stored selection.
struct Trail<'a> {
    shared: &'a Shared,
    topic: &'a str,
    topic_id: String,
    end: i64,
    stored: Option<TrailSelection>,
}

impl<'a> Trail<'a> {
    async fn read(shared: &'a Shared, topic: &'a str) -> Result<Option<Self>, KafkaError> {
        let Some(described) = shared.cluster.admin.describe_topic(topic).await? else {
            return Ok(None);
        };
        // In this order, every record before the end has its selection stored.
        let end = shared.cluster.reader.list_offset(topic, 0, OffsetSpec::Latest).await?;
        let stored = shared.offsets.trail_selection(topic).await?;
        let topic_id = described.id.to_string();
        let end = end.map_or(0, |listed| listed.offset);
        let stored = stored.filter(|stored| stored.topic_id == topic_id);
        Ok(Some(Self { shared, topic, topic_id, end, stored }))
    }

    fn hidden_before(&self) -> i64 {
        self.stored.as_ref().map_or(0, |stored| stored.hidden_before)
    }

    /// Returns true if `source` may hide something that the trail's newest records have.
    async fn is_narrowed_by(&self, source: &SourcePipeline) -> Result<bool, ConnectorError> {
        match &self.stored {
            Some(stored) => Ok(selection(source).narrows(&stored.selection)),
            None if self.end == 0 => Ok(false),
            // An earlier release wrote the trail, so only its table descriptions are evidence.
            None => {
                let topic = schema_topic(self.topic);
                let described = table_descriptions(&self.shared.cluster, &topic).await?;
                Ok(hides_described(&source.config, &described))
            }
        }
    }
}

/// Returns the hidden history of the trail `topic`. `source` is its connector, if it has one.
pub(crate) async fn of(
    shared: &Shared,
    topic: &str,
    source: Option<&SourcePipeline>,
) -> Result<HiddenHistory, ConnectorError> {
    let Some(trail) = Trail::read(shared, topic).await.map_err(|error| log_error(&error))? else {
        return Ok(HiddenHistory::Before(0));
    };
    if let Some(source) = source.filter(|source| selected_trail(source) == Some(topic))
        && trail.is_narrowed_by(source).await?
    {
        return Ok(HiddenHistory::Unbounded);
    }
    Ok(HiddenHistory::Before(trail.hidden_before()))
}

struct CachedBacklog {
    source: Arc<SourcePipeline>,
    backlog: Option<Arc<HiddenBacklog>>,
    expires: Option<Instant>,
}

/// The hidden backlog of each trail, which changes only with its source's settings.
#[derive(Default)]
pub(crate) struct HiddenBacklogs(Mutex<HashMap<String, CachedBacklog>>);

impl HiddenBacklogs {
    /// Returns the backlog of `topic`, which `source` writes, or `None` if it has nothing to hide.
    pub(crate) async fn get(
        &self,
        shared: &Shared,
        topic: &str,
        source: Option<Arc<SourcePipeline>>,
    ) -> Result<Option<Arc<HiddenBacklog>>, ConnectorError> {
        // Converters and transforms write records that the descriptions do not match.
        let Some(source) = source.filter(|source| source.conversion.is_none()) else {
            self.0.lock().remove(topic);
            return Ok(None);
        };
        if let Some(cached) = self.0.lock().get(topic)
            && Arc::ptr_eq(&cached.source, &source)
            && cached.expires.is_none_or(|expires| Instant::now() < expires)
        {
            return Ok(cached.backlog.clone());
        }

        let mut cached = CachedBacklog { source, backlog: None, expires: None };
        if selected_trail(&cached.source) == Some(topic)
            && let Some((columns, tables)) = hiding_rules(&cached.source.config)
        {
            let history = Box::pin(of(shared, topic, Some(&cached.source))).await?;
            if history.end() > 0 {
                let described = table_descriptions(&shared.cluster, &schema_topic(topic)).await?;
                let backlog = HiddenBacklog::new(columns, tables, &described, history.end());
                cached.backlog = Some(Arc::new(backlog));
            }
            let is_unbounded = history == HiddenHistory::Unbounded;
            cached.expires = is_unbounded.then(|| Instant::now() + UNBOUNDED_LIFETIME);
        }

        let backlog = cached.backlog.clone();
        self.0.lock().insert(topic.to_owned(), cached);
        Ok(backlog)
    }
}

/// Returns a source's column rules and excluded tables, unless it has none.
fn hiding_rules(config: &Config) -> Option<(ColumnRules, Patterns)> {
    let columns = column_rules(config)?;
    let tables = EXCLUDED_TABLES.map(|key| patterns(config.text(key))).concat();
    let tables = Patterns::new(&tables, config.text("cdc.tables.case.sensitive") == "true").ok()?;
    (!columns.is_empty() || !tables.is_empty()).then_some((columns, tables))
}

fn column_rules(config: &Config) -> Option<ColumnRules> {
    match config.given(ORACLE_EXCLUDED) {
        Some(list) => ColumnRules::read(&Config::default().with(EXCLUDED, list)).ok(),
        None => ColumnRules::read(config).ok(),
    }
}

/// Stores the selection of a source whose previous task has ended, before its first record.
pub(super) async fn store(shared: &Shared, source: &SourcePipeline) -> Result<(), ConnectorError> {
    let Some(topic) = selected_trail(source) else { return Ok(()) };
    let to_error = |error: KafkaError| log_error(&error);
    let Some(trail) = Trail::read(shared, topic).await.map_err(to_error)? else { return Ok(()) };
    let hidden_before = match trail.is_narrowed_by(source).await? {
        true => trail.end,
        false => trail.hidden_before().min(trail.end),
    };
    let new =
        TrailSelection { topic_id: trail.topic_id, selection: selection(source), hidden_before };
    if trail.stored.as_ref() == Some(&new) {
        return Ok(());
    }
    let record = shared.offsets.trail_selection_record(topic, &new);
    shared.journal.write(vec![record]).await.map_err(to_error)?;
    shared.offsets.await_trail_selection(topic).await.map_err(to_error)
}

/// Returns the trail of a source that can select its tables and columns.
fn selected_trail(source: &SourcePipeline) -> Option<&str> {
    let Routing::Trail(trail) = &source.topics.routing else { return None };
    let keys = source.connector.config().keys();
    keys.iter().any(|key| key.covers(EXCLUDED) || key.covers(ORACLE_EXCLUDED)).then_some(trail)
}

fn selection(SourcePipeline { config, given, .. }: &SourcePipeline) -> Selection {
    // The parsed configuration has the defaults and resolved references, but not the transforms.
    let given = given.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    let unparsed = given.filter(|(key, _)| config.given(key).is_none());
    Selection::of(config.keys().map(|key| (key, config.text(key))).chain(unparsed))
}

/// Returns true if the column rules in `config` hide a column that a table version delivered.
fn hides_described(config: &Config, described: &[TableDescription]) -> bool {
    let Some(rules) = column_rules(config) else { return true };
    described.iter().any(|table| {
        let parents = table.identity.parents.iter().map(|parent| &parent.table);
        let names: Vec<String> =
            [&table.table].into_iter().chain(parents).map(|it| rule_name(it)).collect();
        let is_hidden_today = |column: &Column| {
            let mut schema = ColumnSchema::new(&column.name, LogicalType::Text, true);
            rules.apply_any(&names, &[], &mut schema, None);
            let earlier = table.identity.hidden.iter().find(|it| it.name == column.name);
            // A key column that an include list omits stays in the key.
            let is_excluded = schema.is_excluded && !column.key;
            // The column is newly excluded, or it is masked now and was not hidden at all before.
            is_excluded && earlier.is_none_or(|it| !it.is_excluded)
                || schema.mask.is_some() && earlier.is_none()
        };
        table.columns.iter().any(is_hidden_today)
    })
}

/// Returns a table's name as rules match it: without quotes, and without a database before its schema.
fn rule_name(table: &str) -> String {
    let parts = name_parts(table);
    parts[parts.len().saturating_sub(2)..].join(".")
}

#[cfg(test)]
mod tests {
    use highwater_connector::HiddenColumn;

    use super::*;

    #[test]
    fn descriptions_show_what_an_earlier_release_delivered() {
        let column = |name: &str| Column { name: name.to_owned(), ..Column::default() };
        let mut table = TableDescription {
            table: "shop.s.t".to_owned(),
            columns: vec![
                Column { key: true, ..column("id") },
                column("card"),
                column("pin"),
                column("old"),
            ],
            ..TableDescription::default()
        };
        let hidden = |name: &str, is_excluded| HiddenColumn {
            name: name.to_owned(),
            is_excluded,
            ..HiddenColumn::default()
        };
        table.identity.hidden = vec![hidden("pin", false), hidden("old", true)];
        for (key, list, expected) in [
            (EXCLUDED, "", false),
            (EXCLUDED, "s.t.card", true),
            (EXCLUDED, "s.t.old", false),
            (ORACLE_EXCLUDED, "S.T.CARD", true),
            ("column.include.list", "s.t.card", true),
            ("column.include.list", "s.t.card,s.t.pin", false),
            ("column.truncate.to.2.chars", "s.t.card", true),
            ("column.mask.with.3.chars", "s.t.pin", false),
        ] {
            let config = Config::default().with(key, list);
            let found = hides_described(&config, std::slice::from_ref(&table));
            assert_eq!(found, expected, "{key}={list}");
        }
    }
}
