//! Names of the connector's topics: the single topic for all tables, the per-table topics, and the
//! internal topics.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::route::{TopicRegistry, TopicRule};
use highwater_connector::{Retention, SideTopic, Writers, schema_topic};

use super::template::Template;
use crate::{Code, OracleError, TableName};

/// The routing of table records to topics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TableTopics {
    /// All tables go to this one topic, called the trail (rule R2).
    Trail(Arc<str>),
    /// Each table goes to its own topic, named by this template.
    PerTable(Template),
}

/// The connector's internal topics. Each has one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnTopics {
    /// The topic for operational events (`cdc.ops.topic`).
    pub ops: Arc<str>,
    /// The topic for heartbeats, which advance the stored position while the database is idle
    /// (`cdc.heartbeat.topic`).
    pub heartbeat: Arc<str>,
    /// The topic for rows that could not be delivered (`cdc.dlq.topic`).
    pub dead_letters: Arc<str>,
    /// The topic to which long open transactions are copied, so that a restart need not mine them
    /// again (`cdc.txjournal.topic`).
    pub journal: Arc<str>,
    /// The topic from which the connector reads operators' signals (`cdc.signals.topic`).
    pub signals: Arc<str>,
    /// The topic that stores table descriptions (rule R4).
    pub schema: Arc<str>,
}

impl OwnTopics {
    /// Returns the default topic names for a topic prefix.
    pub fn of(prefix: &str) -> Self {
        let own = |name: &str| Arc::from(format!("{prefix}.cdc.{name}"));
        Self {
            ops: own("ops"),
            heartbeat: own("heartbeat"),
            dead_letters: own("dlq"),
            journal: own("txjournal"),
            signals: own("signals"),
            schema: Arc::from(schema_topic(prefix)),
        }
    }

    /// Returns the internal topics that the worker must create, each with its retention.
    pub fn side(&self) -> Vec<SideTopic> {
        let days = |days: u64| Retention::For(Duration::from_secs(days * 86_400));
        let topic = |name: &Arc<str>, keeps| SideTopic {
            name: name.to_string(),
            keeps,
            writers: Writers::Connector,
        };
        vec![
            topic(&self.ops, days(7)),
            topic(&self.heartbeat, days(1)),
            topic(&self.dead_letters, days(7)),
            topic(&self.journal, Retention::Newest),
            SideTopic { writers: Writers::Anybody, ..topic(&self.signals, days(7)) },
        ]
    }
}

/// Names the topics of one connector.
#[derive(Clone, Debug)]
pub struct TopicNames {
    tables: TableTopics,
    own: OwnTopics,
    registry: TopicRegistry,
}

impl TopicNames {
    /// Creates the topic names of a connector. The internal topics are reserved, so no table can
    /// use them.
    pub fn new(tables: TableTopics, own: OwnTopics) -> Self {
        let OwnTopics { ops, heartbeat, dead_letters, journal, signals, schema } = own.clone();
        let reserved = vec![ops, heartbeat, dead_letters, journal, signals, schema];
        Self { tables, own, registry: TopicRegistry::new(TopicRule::Template, reserved) }
    }

    /// Sets whether per-table topic names use Debezium's Unicode escapes, such as `_u0024` for `$`.
    #[must_use]
    pub(crate) fn escaping(self, escapes: bool) -> Self {
        Self { registry: self.registry.escaping(escapes), ..self }
    }

    /// Returns the connector's internal topics.
    pub const fn own(&self) -> &OwnTopics {
        &self.own
    }

    pub(super) const fn registry(&self) -> &TopicRegistry {
        &self.registry
    }

    /// Whether each table has a topic of its own.
    pub(crate) const fn are_per_table(&self) -> bool {
        matches!(self.tables, TableTopics::PerTable(_))
    }

    /// Returns the topic for a table's records.
    ///
    /// # Errors
    /// Fails with CDC-6004 if the name is invalid in Kafka or belongs to an internal topic. Also
    /// fails if replacing invalid characters makes the name equal to another table's. A template
    /// may deliberately give two tables the same topic.
    pub fn topic(&mut self, table: &Arc<TableName>) -> Result<Arc<str>, OracleError> {
        let template = match &self.tables {
            TableTopics::Trail(trail) => return Ok(Arc::clone(trail)),
            TableTopics::PerTable(template) => template,
        };
        self.registry.claim(&table.described(), &template.fill(table)).map_err(|error| {
            let remedy = "change cdc.topic.template, exclude the table with cdc.tables.exclude, or rename the \
                 table";
            OracleError::new(Code::NameCollision, error.to_string(), remedy)
        })
    }

    /// Releases the topic of a table that is no longer captured.
    pub fn release(&mut self, table: &TableName) {
        self.registry.release(&table.described());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(owner: &str, table: &str) -> Arc<TableName> {
        let owner = owner.to_owned();
        let table = table.to_owned();
        Arc::new(TableName { pdb: None, owner, table })
    }

    fn names(template: Option<&str>) -> TopicNames {
        let template = Template::new(template, "shop", "ORCL", false).unwrap();
        TopicNames::new(TableTopics::PerTable(template), OwnTopics::of("shop"))
    }

    #[test]
    fn topic_is_named_after_its_table() {
        let mut names = names(None);
        assert!(names.are_per_table());
        for (owner, name, topic) in [
            ("HR", "EMP", "shop.HR.EMP"),
            ("HR", "X$Y#Z", "shop.HR.X_Y_Z"),
            ("S", "a b-c", "shop.S.a_b-c"),
        ] {
            assert_eq!(names.topic(&table(owner, name)).unwrap().as_ref(), topic);
        }
    }

    #[test]
    fn two_tables_share_a_topic_only_where_the_template_says_so() {
        let mut plain = names(None);
        plain.topic(&table("HR", "A$B")).unwrap();
        plain.topic(&table("HR", "A$B")).unwrap();
        let error = plain.topic(&table("HR", "A#B")).unwrap_err();
        assert_eq!(error.code, Code::NameCollision);
        assert!(error.what.contains("HR.A#B") && error.what.contains("HR.A$B"), "{error}");
        plain.release(&table("HR", "A$B"));
        plain.topic(&table("HR", "A#B")).unwrap();

        let mut merged = names(Some("${prefix}.${table}"));
        let topic = merged.topic(&table("HR", "A")).unwrap();
        assert_eq!(merged.topic(&table("OE", "A")).unwrap(), topic);
        merged.release(&table("HR", "A"));
        assert!(merged.topic(&table("HR", "A")).is_ok());
    }

    #[test]
    fn invalid_or_reserved_topic_name_is_rejected() {
        let mut names = names(Some("${table}"));
        for name in ["shop.cdc.ops", "shop.cdc.heartbeat", "shop.schema", "..", &"T".repeat(250)] {
            let error = names.topic(&table("HR", name)).unwrap_err();
            assert_eq!(error.code, Code::NameCollision, "{name}");
        }
        assert_eq!(names.topic(&table("HR", &"T".repeat(249))).unwrap().len(), 249);
    }

    #[test]
    fn only_the_journal_topic_is_compacted() {
        let kept = |topic: SideTopic| (topic.name, topic.keeps == Retention::Newest);
        let side: Vec<_> = OwnTopics::of("shop").side().into_iter().map(kept).collect();
        let expected = [
            ("shop.cdc.ops", false),
            ("shop.cdc.heartbeat", false),
            ("shop.cdc.dlq", false),
            ("shop.cdc.txjournal", true),
            ("shop.cdc.signals", false),
        ]
        .map(|(name, is_newest)| (name.to_owned(), is_newest));
        assert_eq!(side, expected);
    }

    #[test]
    fn trail_receives_all_tables() {
        let mut names = TopicNames::new(TableTopics::Trail("shop".into()), OwnTopics::of("shop"));
        assert_eq!(names.topic(&table("HR", "A$B")).unwrap().as_ref(), "shop");
        assert_eq!(names.topic(&table("HR", "A#B")).unwrap().as_ref(), "shop");
        assert!(!names.are_per_table());
    }
}
