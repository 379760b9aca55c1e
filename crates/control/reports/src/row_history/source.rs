//! Finds the connector, the table descriptions and the tables that belong to a topic.

use highwater_api::row_history::{KeyColumn, SearchableTable};
use highwater_cdc::schema::SchemaHistory;
use highwater_connector::{Routing, TableDescription, advice, name_parts, schema_topic};
use highwater_kafka_client::{ErrorCode, TopicDescription};
use highwater_pipeline_traits::cluster::Cluster;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_worker::{ConnectorSummary, RecordLayout, Worker};

use super::table::{Table, find_name};
use super::unavailable;
use crate::detailed_status::DetailedStatus;
use crate::overview::delay_of;

/// Reads the table descriptions in a schema topic, oldest first.
pub(crate) async fn descriptions(
    cluster: &Cluster,
    topic: &str,
) -> Result<Vec<TableDescription>, CommandError> {
    let mut all = Vec::new();
    // A connector that has never started has no schema topic.
    if cluster.admin.describe_topic(topic).await?.is_some() {
        let mut add = |record: highwater_kafka_client::ReadRecord| {
            all.extend(serde_json::from_slice(&record.value.unwrap_or_default()).ok());
        };
        cluster.reader.read_all(topic, 0, &mut add).await?;
    }
    Ok(all)
}

/// Returns true if `topic` is the per-table topic of `table`. SQL Server puts the database between
/// the prefix and the table, and Oracle may leave out the container.
fn is_topic_of(topic: &str, prefix: &str, table: &str) -> bool {
    let parts = name_parts(table);
    // A topic's name has one underscore for each UTF-16 unit of any other character.
    let to_topic_chars =
        |letter: char| match letter.is_ascii_alphanumeric() || ".-".contains(letter) {
            true => std::iter::repeat_n(letter, 1),
            false => std::iter::repeat_n('_', letter.len_utf16()),
        };
    let name = format!(".{}", parts[parts.len().saturating_sub(2)..].join("."));
    let suffix: String = name.chars().flat_map(to_topic_chars).collect();
    topic.strip_prefix(prefix).is_some_and(|rest| rest.starts_with('.') && rest.ends_with(&suffix))
}

/// Returns the topic with the changes of a connector's table. Returns `None` if that depends on the
/// table, and `wanted` is `None`.
pub(crate) async fn topic_of(
    cluster: &Cluster,
    layout: &RecordLayout,
    tables: &[TableDescription],
    wanted: Option<&str>,
) -> Result<Option<String>, CommandError> {
    let (prefix, wanted) = match (&layout.routing, wanted) {
        (Routing::Trail(trail), _) => return Ok(Some(trail.clone())),
        (Routing::Tables(prefix), Some(wanted)) => (prefix, wanted),
        _ => return Ok(None),
    };
    let mut names: Vec<_> = tables.iter().map(|table| table.table.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    let table = find_name(&names, wanted, "the connector")?;
    let mut topics: Vec<_> = cluster.admin.topics().await?.into_iter().map(|it| it.name).collect();
    topics.retain(|topic| is_topic_of(topic, prefix, table));
    match topics.len() {
        1 => Ok(topics.pop()),
        0 => Err(unavailable(format!(
            "table {table} has no topic: it has had no records, or its topic has a custom name"
        ))
        .remedy(advice!("<command>highwater topic list</command> shows the topics"))),
        _ => Err(unavailable(format!("several topics could hold the changes of {table}"))
            .remedy(advice!("name the topic instead of the connector; <command>highwater topic list</command> shows them"))),
    }
}

/// The connector that writes a topic.
pub(super) struct Writer {
    /// The connector's state, if it may not have delivered the latest changes.
    pub(super) delay: Option<String>,
    /// The tables that have changed without row events since their last snapshot.
    pub(super) stale_tables: Vec<String>,
    pub(super) layout: RecordLayout,
}

impl Writer {
    fn new(connector: &ConnectorSummary, layout: RecordLayout) -> Self {
        let status = DetailedStatus::of(&connector.status);
        let stale_tables = status.stale_tables().map(|stale| stale.table.clone()).collect();
        Self { delay: delay_of(connector), stale_tables, layout }
    }
}

/// A topic with change records.
pub(super) struct ChangeTopic {
    pub(super) description: TopicDescription,
    /// `None` for the trail of a deleted connector.
    pub(super) writer: Option<Writer>,
    schema_topic: String,
}

impl ChangeTopic {
    /// Checks that a topic holds changes in a format that can be searched.
    pub(super) async fn open(
        cluster: &Cluster,
        worker: &Worker,
        topic: &str,
    ) -> Result<Self, CommandError> {
        let description = match cluster.admin.describe_topic(topic).await {
            Err(error) if error.is(ErrorCode::INVALID_TOPIC_EXCEPTION) => None,
            description => description?,
        };
        let description = description.ok_or_else(|| {
            let what = format!("topic {topic} does not exist");
            CommandError::unchanged(Exit::NotFound, "TOPIC_NOT_FOUND", what)
                .remedy(advice!("<command>highwater topic list</command>"))
        })?;
        let not_a_change_topic = || {
            unavailable(format!("topic {topic} does not hold the changes of a database source"))
                .remedy("name a database source, its trail, or the topic of one of its tables")
        };
        let writer = worker.writer_of(topic).and_then(|(name, _)| worker.summary(&name));
        let Some(connector) = writer else {
            // The trail of a deleted connector can be searched as long as its schema topic exists.
            let schema_topic = schema_topic(topic);
            let has_schemas = cluster.admin.describe_topic(&schema_topic).await?.is_some();
            let orphan = Self { description, writer: None, schema_topic };
            return if has_schemas { Ok(orphan) } else { Err(not_a_change_topic()) };
        };

        let layout = worker.record_layout(&connector.name).ok_or_else(|| {
            unavailable(format!(
                "the configuration of the connector that writes {topic} is invalid, so its hidden \
                 columns are unknown"
            ))
            .remedy(advice!(
                "correct the configuration; <command>highwater status</command> shows the cause"
            ))
        })?;
        let schema_topic = layout.schema_topic.clone().ok_or_else(not_a_change_topic)?;
        if matches!(&layout.routing, Routing::Trail(trail) if trail != topic) {
            return Err(not_a_change_topic());
        }

        if layout.is_converted {
            return Err(unavailable(format!(
                "the records of {topic} pass through converters or transforms, and only \
                 Highwater's own format can be searched by key"
            ))
            .remedy(format!("search the topic for a text, or run highwater topic read {topic}")));
        }
        Ok(Self { description, writer: Some(Writer::new(&connector, layout)), schema_topic })
    }

    /// Returns the topic prefix if each table has its own topic.
    pub(super) fn table_prefix(&self) -> Option<&str> {
        match &self.writer.as_ref()?.layout.routing {
            Routing::Tables(prefix) => Some(prefix),
            _ => None,
        }
    }

    pub(super) async fn catalog(&self, cluster: &Cluster) -> Result<Catalog<'_>, CommandError> {
        let all = descriptions(cluster, &self.schema_topic).await?;
        Ok(Catalog { topic: self, history: SchemaHistory::new(all.clone()), all })
    }
}

/// The table descriptions of a topic's connector.
pub(super) struct Catalog<'a> {
    topic: &'a ChangeTopic,
    history: SchemaHistory,
    all: Vec<TableDescription>,
}

impl Catalog<'_> {
    /// Returns the current and former names of the tables whose records the topic holds. A grant on
    /// one table's topic therefore reveals no other table.
    fn names(&self) -> Vec<&str> {
        let topic = &self.topic.description.name;
        let prefix = self.topic.table_prefix();
        let is_held = |name: &&str| prefix.is_none_or(|prefix| is_topic_of(topic, prefix, name));
        let mut names: Vec<_> = self.history.tables().filter(is_held).collect();
        names.sort_unstable();
        names
    }

    /// Returns the newest description of the table that has or last had a name.
    fn newest(&self, name: &str) -> Option<std::sync::Arc<TableDescription>> {
        let named = self.history.newest(name)?;
        named.identity.id.as_deref().and_then(|id| self.history.by_id(id)).or(Some(named))
    }

    pub(super) fn table(&self, wanted: &str) -> Result<Table, CommandError> {
        let place = format!("topic {}", self.topic.description.name);
        let name = find_name(&self.names(), wanted, &place)?;
        let newest = self.newest(name);
        let newest = newest.ok_or_else(|| unavailable(format!("table {name} was dropped")))?;
        let layout = self.topic.writer.as_ref().map(|writer| &writer.layout);
        Table::new(name, &newest, &self.all, layout)
    }

    /// Lists the tables with their key columns.
    pub(super) fn searchable(&self) -> Vec<SearchableTable> {
        let entry = |name: &str| {
            let newest = self.newest(name)?;
            let key = newest.columns.iter().filter(|column| column.key);
            let key = key.map(|column| KeyColumn {
                column: column.name.clone(),
                type_name: column.source_type.clone(),
            });
            Some(SearchableTable {
                table: name.to_owned(),
                key: key.collect(),
                renamed_to: (newest.table != name).then(|| newest.table.clone()),
                dropped: newest.identity.is_dropped,
            })
        };
        self.names().into_iter().filter_map(entry).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_topic_has_the_prefix_and_the_whole_name() {
        assert!(is_topic_of("shop.public.a_b", "shop", "public.a b"));
        assert!(is_topic_of("shop.db.dbo.t", "shop", "dbo.t"));
        assert!(!is_topic_of("shop.republic.t", "shop", "public.t"));
        assert!(!is_topic_of("shop2.public.t", "shop", "public.t"));
    }
}
