//! The names of the tables' topics. No I/O.

use highwater_cdc::route::{TopicRegistry, TopicRule};
use highwater_connector::{Problem, name_parts};
use highwater_kafka_client::is_topic_name;

use super::keys::TOPICS;
use super::route::SEPARATOR;
use crate::error::{Result, unusable_topic};

const TRAIL: &str = "{trail}";
const SCHEMA: &str = "{schema}";
const TABLE: &str = "{table}";

pub(crate) const RENAME_TABLE: &str = "rename or exclude the table in this destination";

/// The value of `kafka.topics`.
#[derive(Clone, Debug)]
pub(crate) struct TopicTemplate(String);

impl TopicTemplate {
    pub(crate) fn parse(text: &str) -> Result<Self, Problem> {
        let example =
            [TRAIL, SCHEMA, TABLE].iter().fold(text.to_owned(), |all, it| all.replace(it, "x"));
        if !is_topic_name(&example) {
            let message = format!(
                "must contain only {TABLE}, {SCHEMA}, {TRAIL}, letters, digits, dots, underscores and \
                 hyphens"
            );
            return Err(Problem::new(TOPICS, message));
        }
        Ok(Self(text.to_owned()))
    }

    /// Returns true if several tables get the same topic.
    pub(crate) fn is_shared(&self) -> bool {
        !self.0.contains(TABLE)
    }

    /// Returns the topic of a table with this qualified name, as `TOPIC/ORIGIN` if it is shared. Invalid
    /// characters are replaced as in Debezium.
    pub(crate) fn topic(&self, trail: &str, table: &str) -> Result<String> {
        let mut parts = name_parts(table);
        let name = parts.pop().unwrap_or_default();
        // A schema's name must not be read as a placeholder.
        let schema = parts.pop().unwrap_or_default().replace('{', "_");
        let wanted = self.0.replace(TRAIL, trail).replace(SCHEMA, &schema).replace(TABLE, &name);

        let valid = TopicRegistry::new(TopicRule::Debezium, Vec::new()).claim(table, &wanted);
        let valid = valid.map_err(|it| unusable_topic(it.to_string(), RENAME_TABLE))?;
        if self.is_shared() {
            return Ok(format!("{valid}{SEPARATOR}{}.{schema}.{name}", self.server_name(trail)));
        }
        Ok(valid.to_string())
    }

    /// Returns the text with which all topics begin.
    pub(crate) fn prefix(&self, trail: &str) -> String {
        let text = self.0.replace(TRAIL, trail);
        match (text.split_once('{'), text.rsplit_once('.')) {
            (Some((start, _)), _) => start.to_owned(),
            (None, Some((start, _))) => format!("{start}."),
            (None, None) => format!("{text}."),
        }
    }

    /// Returns the envelope's `source.name`, which is `topic.prefix` in Debezium.
    pub(crate) fn server_name(&self, trail: &str) -> String {
        self.prefix(trail).strip_suffix('.').unwrap_or(trail).to_owned()
    }
}

/// Returns a key that is equal for topics that cannot both exist. Kafka's metrics do not distinguish a
/// dot from an underscore (`Topic.hasCollision`).
pub(crate) fn collision_key(topic: &str) -> String {
    topic.replace('.', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(table: &str) -> Result<String> {
        TopicTemplate::parse("{trail}.{schema}.{table}").unwrap().topic("shop", table)
    }

    #[test]
    fn names_are_made_valid_and_can_then_collide() {
        assert_eq!(topic("public.foo@bar").unwrap(), "shop.public.foo_bar");
        assert_eq!(topic("public.foo$bar").unwrap(), "shop.public.foo_bar");
        assert_eq!(topic("{table}.t").unwrap(), "shop._table_.t");
        assert_eq!(
            collision_key(&topic("a.b_c").unwrap()),
            collision_key(&topic("a_b.c").unwrap())
        );
        assert!(topic(&format!("public.{}", "x".repeat(240))).is_err());
    }

    #[test]
    fn a_template_needs_known_placeholders() {
        for text in ["", "{tabel}", "{db}.{table}", "${table}", "a b.{table}"] {
            assert!(TopicTemplate::parse(text).is_err(), "{text}");
        }
    }
}
