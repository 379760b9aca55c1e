//! Derives valid Kafka topic names for tables, and detects collisions between them.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use highwater_connector::TableDescription;

use crate::schema::SchemaHistory;

/// The longest topic name that Kafka accepts.
const MAX_NAME_BYTES: usize = 249;

/// The rule by which a table's topic name is made valid for Kafka, and whether tables may share a
/// topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TopicRule {
    /// Each invalid character becomes one `_` per UTF-16 code unit, as in Debezium. Two tables may
    /// not share a topic.
    Debezium,
    /// Each invalid character becomes one `_`. Tables may share a topic if the configured name
    /// template gives them the same name.
    Template,
}

/// The reason that a table cannot use its topic name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the topic of {table} would be {topic:?}, {reason}")]
pub struct TopicError {
    table: String,
    topic: String,
    reason: String,
}

/// Assigns a topic to each of a connector's tables, and detects tables whose topic names collide.
#[derive(Clone, Debug)]
pub struct TopicRegistry {
    rule: TopicRule,
    /// Whether names are escaped as in Debezium's Unicode naming strategies.
    escapes: bool,
    reserved: Vec<Arc<str>>,
    /// For each topic, the tables that use it, as pairs of the table name and the topic name before
    /// invalid characters were replaced.
    owners: HashMap<Arc<str>, Vec<(String, String)>>,
    /// For each topic, the tables whose records it may hold, including those that are no longer captured.
    writers: HashMap<Arc<str>, BTreeSet<String>>,
    /// The topics that may contain the records of more than one table.
    shared: BTreeSet<Arc<str>>,
    /// The `source.name` of the connector's records. Another connector can route its own to the
    /// same topics.
    pub(crate) server: Option<String>,
}

impl TopicRegistry {
    /// Returns an empty registry. No table may use one of the `reserved` topics.
    pub fn new(rule: TopicRule, reserved: Vec<Arc<str>>) -> Self {
        Self {
            rule,
            escapes: false,
            reserved,
            owners: HashMap::new(),
            writers: HashMap::new(),
            shared: BTreeSet::new(),
            server: None,
        }
    }

    /// Selects Debezium's Unicode naming if `escapes` is true: `_` and each character that Kafka
    /// rejects become `_u` and a hexadecimal code.
    #[must_use]
    pub const fn escaping(mut self, escapes: bool) -> Self {
        self.escapes = escapes;
        self
    }

    /// Notes that an earlier run may have written records of `table` to the topic `wanted`, so that
    /// shared topics can be detected. Other tables can still claim the topic.
    pub fn remember(&mut self, table: &str, wanted: &str) {
        let topic = self.valid_name(wanted);
        let writers = self.writers.entry(Arc::clone(&topic)).or_default();
        writers.insert(table.to_owned());
        if writers.len() > 1 {
            self.shared.insert(topic);
        }
    }

    /// Notes that an earlier run may have written each table in `history` to its default topic,
    /// `prefix.schema.table`. See [`Self::remember`].
    pub(crate) fn remember_all(&mut self, prefix: &str, history: &SchemaHistory) {
        for table in history.tables() {
            self.remember(table, &default_topic(prefix, table));
        }
    }

    /// Reserves the topic that an earlier run used for a table that is still captured. Call it
    /// before other tables claim topics.
    ///
    /// It never fails on a collision, because release 0.2.0 allowed tables to share a topic (rule
    /// U5).
    pub fn restore(&mut self, table: &str, wanted: &str) {
        self.remember(table, wanted);
        let owners = self.owners.entry(self.valid_name(wanted)).or_default();
        if !owners.iter().any(|(owner, _)| owner == table) {
            owners.push((table.to_owned(), wanted.to_owned()));
        }
    }

    /// Returns true if the topic may hold the records of several tables.
    pub fn is_shared(&self, topic: &str) -> bool {
        self.shared.contains(topic)
    }

    /// Returns a warning for each shared topic that a captured table uses.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.shared.iter().filter(|topic| self.owners.contains_key(*topic)).map(|topic| {
            let tables = self.writers.get(topic).into_iter().flatten().map(String::as_str);
            format!(
                "{} share the topic {topic}: rows with equal keys replace each other, and a snapshot \
                 removes only keys that are known to be its table's; rename the captured table to \
                 give it its own topic",
                tables.collect::<Vec<_>>().join(" and ")
            )
        })
    }

    /// Replaces or escapes the characters that Kafka rejects in a topic name.
    pub(crate) fn valid_name(&self, wanted: &str) -> Arc<str> {
        if self.escapes {
            return escaped(wanted).into();
        }

        let is_debezium = self.rule == TopicRule::Debezium;
        let valid = |c: char| {
            if c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-') {
                std::iter::repeat_n(c, 1)
            } else {
                std::iter::repeat_n('_', if is_debezium { c.len_utf16() } else { 1 })
            }
        };
        wanted.chars().flat_map(valid).collect::<String>().into()
    }

    /// Reserves the topic `wanted` for `table`, and returns the topic's name with invalid
    /// characters replaced.
    ///
    /// # Errors
    /// When Kafka would reject the name, or it is reserved or belongs to another table.
    pub fn claim(&mut self, table: &str, wanted: &str) -> Result<Arc<str>, TopicError> {
        let is_debezium = self.rule == TopicRule::Debezium;
        let topic = self.valid_name(wanted);
        let error = |reason| TopicError { table: table.into(), topic: topic.to_string(), reason };
        if topic.len() > MAX_NAME_BYTES || ["", ".", ".."].contains(&&*topic) {
            return Err(error(format!(
                "but Kafka accepts only names of 1 to {MAX_NAME_BYTES} bytes"
            )));
        }
        if self.reserved.contains(&topic) {
            return Err(error("which is one of the connector's own topics".to_owned()));
        }

        let owners = self.owners.get(&topic).map_or(&[][..], Vec::as_slice);
        if owners.iter().any(|(owner, name)| owner == table && name == wanted) {
            return Ok(topic);
        }

        // Tables may share a topic only if a template gave them the same name before it was made valid.
        let mut others = owners.iter().filter(|(owner, _)| owner != table);
        if let Some((other, _)) = others.find(|(_, name)| is_debezium || name != wanted) {
            return Err(error(format!("which is already the topic of {other}")));
        }
        self.restore(table, wanted);
        Ok(topic)
    }

    /// Frees the topic of a table that is no longer captured.
    pub fn release(&mut self, table: &str) {
        self.owners.retain(|_, owners| {
            owners.retain(|(owner, _)| owner != table);
            !owners.is_empty()
        });
    }
}

/// Escapes a topic name as Debezium's Unicode naming strategies do.
fn escaped(name: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii_alphanumeric() || b".-".contains(&byte) => {
            char::from(byte).into()
        }
        // Debezium pads only these codes, and always with two zeros.
        Ok(byte) => format!("_u00{byte:x}"),
        Err(_) => format!("_u{unit:x}"),
    };
    name.encode_utf16().map(escape).collect()
}

/// Returns the topic that a table wants by default, given its possibly quoted name.
pub(crate) fn default_topic(prefix: &str, table: &str) -> String {
    format!("{prefix}.{}", highwater_connector::name_parts(table).join("."))
}

/// Returns a description of each table of one database. A renamed or recreated table counts once.
pub fn distinct_tables<'a>(
    tables: impl IntoIterator<Item = &'a TableDescription>,
) -> impl Iterator<Item = &'a TableDescription> {
    let mut tables = Vec::from_iter(tables);
    tables.sort_by_key(|it| it.identity.revision);

    // A later entry replaces an earlier one, so each map keeps one description for its key.
    let by_id = tables.into_iter().map(|it| (it.identity.id.as_ref().unwrap_or(&it.table), it));
    let by_name = by_id.collect::<HashMap<_, _>>().into_values().map(|it| (&it.table, it));
    by_name.collect::<HashMap<_, _>>().into_values()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_qualified_name_loses_only_its_own_quotes() {
        for (schema, table) in [("a", "b"), ("a.b", "c"), ("\"", "x\"\"y."), ("", "\"a\"")] {
            let name = highwater_connector::qualified_name(schema, table);
            assert_eq!(default_topic("p", &name), format!("p.{schema}.{table}"));
        }
    }

    #[test]
    fn the_rules_differ_outside_the_basic_multilingual_plane() {
        for (rule, topic) in [(TopicRule::Debezium, "k_._a__b"), (TopicRule::Template, "k_._a_b")] {
            let claimed = TopicRegistry::new(rule, Vec::new()).claim("t", "k .äa\u{1F600}b");
            assert_eq!(claimed.unwrap().as_ref(), topic);
        }
    }

    #[test]
    fn under_debeziums_rule_two_tables_never_share_a_topic() {
        let mut topics = TopicRegistry::new(TopicRule::Debezium, Vec::new());
        let topic = topics.claim("first", "a.b c").unwrap();
        assert_eq!(topics.claim("first", "a.b c").unwrap(), topic);
        for wanted in ["a.b c", "a.b_c"] {
            let error = topics.claim("second", wanted).unwrap_err().to_string();
            assert!(error.contains("first") && error.contains("second"), "{error}");
        }
        assert!(topics.claim("third", &"t".repeat(250)).is_err());
    }

    #[test]
    fn restored_tables_keep_their_topic_and_no_other_table_joins_them() {
        let mut topics = TopicRegistry::new(TopicRule::Debezium, Vec::new());
        topics.restore("first", "a b");
        assert!(topics.claim("second", "a_b").is_err());
        assert!(!topics.is_shared("a_b"));
        topics.restore("second", "a_b");
        assert!(topics.claim("first", "a b").is_ok() && topics.claim("second", "a_b").is_ok());
        assert!(topics.claim("third", "a$b").is_err());
        assert!(topics.warnings().any(|it| it.starts_with("first and second share the topic a_b")));
    }

    #[test]
    fn the_topic_of_a_table_that_is_gone_is_reused_with_a_warning() {
        let mut topics = TopicRegistry::new(TopicRule::Debezium, Vec::new());
        topics.remember("first", "a b");
        topics.claim("second", "a_b").unwrap();
        assert_eq!((topics.is_shared("a_b"), topics.warnings().count()), (true, 1));
        topics.release("second");
        assert_eq!((topics.is_shared("a_b"), topics.warnings().count()), (true, 0));
    }
}
