//! The setting `outbox`: turns the rows of an outbox table, or PostgreSQL's logical decoding
//! messages, into the events that they describe. No I/O.
//!
//! The default columns and the default topic are those of the transform `EventRouter`. `event`
//! reads an event, `topic` names its topic, and `message` has the trail's record of a message.
//!
//! The setting is a JSON object, and its keys are called *members*. A table's `aliases` are its
//! former names and those of its partitioned parents. A *gap* is a record that stands in for lost
//! changes. An outbox reads either a table or messages, never both.

mod event;
pub mod message;
#[cfg(test)]
mod tests;
mod topic;

use std::collections::BTreeMap;

use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem, keys};
use serde_json::json;

pub use self::event::{OutboxEvent, Payload};
use self::topic::TopicPattern;
use crate::decode::{ChangeEvent, Operation};
use crate::rules::{Aliases, Rules};
use crate::schema::CHANGES_REPLACED;

/// The name of a destination's setting, and of its key in a pipeline file.
pub const SETTING: &str = "outbox";

/// The definition of the setting.
pub const KEYS: &[ConfigKey] = &keys! {
    /// The table or the messages whose payloads are sent instead of changes, as JSON, in the form of a
    /// pipeline file's `outbox`. It requires the mode `events`.
    SETTING: KeyType::String, Some(""), Importance::Medium;
};

/// The member that names the table.
pub const TABLE: &str = "table";
/// The member that has the prefix of the messages.
pub const MESSAGES: &str = "messages";
const ID: &str = "id";
const AGGREGATE_TYPE: &str = "aggregate_type";
const AGGREGATE_ID: &str = "aggregate_id";
const TYPE: &str = "type";
const PAYLOAD: &str = "payload";
const TOPIC: &str = "topic";

/// All members of the setting.
pub const MEMBERS: &[&str] =
    &[TABLE, MESSAGES, ID, AGGREGATE_TYPE, AGGREGATE_ID, TYPE, PAYLOAD, TOPIC];

const DEFAULT_TOPIC: &str = "outbox.event.{aggregate_type}";
const MAX_PREFIX_BYTES: usize = 200;

/// The members of the setting, as they are written.
pub type OutboxMembers = BTreeMap<String, String>;

/// A mistake in one member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OutboxMistake {
    /// The member of `outbox` that is wrong.
    pub member: &'static str,
    /// The reason why it is wrong.
    pub cause: String,
    /// The change that would correct it.
    pub suggestion: String,
}

impl OutboxMistake {
    fn new(member: &'static str, cause: impl Into<String>, suggestion: impl Into<String>) -> Self {
        Self { member, cause: cause.into(), suggestion: suggestion.into() }
    }
}

/// A column of the table, or a member of a message's content.
#[derive(Clone, Debug)]
struct EventField {
    /// The member of the setting that names it.
    member: &'static str,
    name: String,
    /// Whether a table must have it.
    is_required: bool,
}

impl EventField {
    /// Uses the name `default` unless the setting has `member`. A column that the setting names is
    /// required, and so are the aggregate id and the payload.
    fn new(members: &OutboxMembers, member: &'static str, default: &str) -> Self {
        let given = members.get(member);
        Self {
            member,
            name: given.map_or(default, String::as_str).to_owned(),
            is_required: given.is_some() || [AGGREGATE_ID, PAYLOAD].contains(&member),
        }
    }

    /// Finds the field among `names`. The exact spelling wins, and any other case serves too,
    /// because Oracle stores names in upper case.
    fn find<'a>(&self, names: &[&'a str]) -> Option<&'a str> {
        let exact = names.iter().find(|name| **name == self.name);
        exact.or_else(|| names.iter().find(|name| name.eq_ignore_ascii_case(&self.name))).copied()
    }
}

#[derive(Clone, Debug)]
enum EventSource {
    /// The rules that select the table, also under a later name and in its partitions.
    Table(Rules),
    /// The prefix of the messages.
    Messages(String),
}

/// A destination's outbox.
#[derive(Clone, Debug)]
pub struct Outbox {
    source: EventSource,
    id: EventField,
    aggregate_type: EventField,
    aggregate_id: EventField,
    event_type: EventField,
    payload: EventField,
    topic: TopicPattern,
}

impl Outbox {
    /// Reads the setting. `is_events` tells whether the destination's mode is `events`.
    ///
    /// # Errors
    /// If the setting is invalid, or the destination is a copy.
    pub fn read(config: &Config, is_events: bool) -> Result<Option<Self>, Problem> {
        let Some(text) = config.given(SETTING) else { return Ok(None) };
        if !is_events {
            return Err(Problem::new(SETTING, "requires the mode events"));
        }

        let members = members_of(text).ok_or_else(|| {
            let message = format!("must be a JSON object of strings: {}", MEMBERS.join(", "));
            Problem::new(SETTING, message)
        })?;
        Self::new(&members).map(Some).map_err(|OutboxMistake { cause, suggestion, .. }| {
            Problem::new(SETTING, format!("is invalid: {cause}; {suggestion}"))
        })
    }

    /// Validates the members.
    ///
    /// # Errors
    /// The first mistake.
    pub fn new(members: &OutboxMembers) -> Result<Self, OutboxMistake> {
        for member in MEMBERS.iter().copied() {
            if members.get(member).is_some_and(|value| value.trim().is_empty()) {
                let cause = format!("the outbox's {member} is empty");
                return Err(OutboxMistake::new(member, cause, "add the value or remove the key"));
            }
        }

        Ok(Self {
            source: event_source(members)?,
            id: EventField::new(members, ID, "id"),
            aggregate_type: EventField::new(members, AGGREGATE_TYPE, "aggregatetype"),
            aggregate_id: EventField::new(members, AGGREGATE_ID, "aggregateid"),
            event_type: EventField::new(members, TYPE, "type"),
            payload: EventField::new(members, PAYLOAD, "payload"),
            topic: TopicPattern::parse(members.get(TOPIC).map_or(DEFAULT_TOPIC, String::as_str))?,
        })
    }

    /// Returns true if a table is the outbox, or a partition of it.
    pub fn has_table(&self, table: &str, aliases: Option<&Aliases>) -> bool {
        matches!(&self.source, EventSource::Table(rules) if rules.selects_table(table, aliases))
    }

    /// Returns true if the destination must not get a record. `lists_tables` tells whether it has a
    /// list of tables, without which it gets only the outbox.
    pub fn ignores(
        &self,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
        lists_tables: bool,
    ) -> bool {
        use Operation::{Delete, Truncate, Update};

        match change.qualified_table() {
            // Only a new row is an event. Applications delete the rows to keep the table small.
            Some(table) if self.has_table(table, aliases) => {
                matches!(change.operation, Update | Delete | Truncate)
            }
            // Another table's gap passes even without a list if messages may be lost with it.
            Some(_) => !lists_tables && !self.may_have_lost_messages(change),
            None => false,
        }
    }

    /// Returns true if a change belongs to the outbox's table, to which `when` does not apply.
    pub fn has_change(&self, change: &ChangeEvent<'_>, aliases: Option<&Aliases>) -> bool {
        change.qualified_table().is_some_and(|table| self.has_table(table, aliases))
    }

    /// Returns the name under which a gap is reported, or `None` if the destination has missed
    /// nothing. `lists_tables` is as for [`Self::ignores`].
    ///
    /// The name is usually that of the gap's table. A destination that gets only messages uses the
    /// word `outbox` for the gaps of all tables, and so warns once.
    pub fn gap_name<'c>(&self, gap: &'c ChangeEvent<'_>, lists_tables: bool) -> Option<&'c str> {
        let Some(table) = gap.qualified_table() else { return Some(SETTING) };
        if lists_tables || matches!(self.source, EventSource::Table(_)) {
            return Some(table);
        }
        self.may_have_lost_messages(gap).then_some(SETTING)
    }

    /// Returns true if the outbox reads messages, and this gap can stem from a lost replication
    /// slot. The source then writes gaps only for tables, although messages were lost too.
    fn may_have_lost_messages(&self, change: &ChangeEvent<'_>) -> bool {
        matches!(self.source, EventSource::Messages(_))
            && change.envelope.code.as_deref() == Some(CHANGES_REPLACED)
    }

    /// Checks that a table with these columns can be the outbox. `needs_topic` is true for Kafka.
    ///
    /// # Errors
    /// The first column that it lacks.
    pub fn check_columns(&self, columns: &[&str], needs_topic: bool) -> Result<(), OutboxMistake> {
        let missing = self.fields().into_iter().find(|field| {
            let is_needed = field.is_required || needs_topic && self.topic.uses(field.member);
            is_needed && field.find(columns).is_none()
        });

        let Some(EventField { member, name, .. }) = missing else { return Ok(()) };
        Err(OutboxMistake::new(
            member,
            format!("the outbox has no column {name}"),
            format!("name the column with {member}: COLUMN in outbox, and do not exclude it"),
        ))
    }

    /// Returns all fields, in the order in which a missing one is reported.
    const fn fields(&self) -> [&EventField; 5] {
        [&self.payload, &self.aggregate_id, &self.aggregate_type, &self.event_type, &self.id]
    }

    /// Returns an event's topic. The error continues a sentence about the event, and quotes no
    /// value.
    ///
    /// # Errors
    /// If the event lacks a part of the name, or the name is too long or one of Highwater's own.
    pub fn topic(&self, event: &OutboxEvent, trail: &str) -> Result<String, String> {
        self.topic.fill(event, trail)
    }
}

/// Parses the setting's JSON. Returns `None` if it has an unknown member or a value that is no
/// string.
pub fn members_of(setting: &str) -> Option<OutboxMembers> {
    let members: OutboxMembers = serde_json::from_str(setting).ok()?;
    members.keys().all(|name| MEMBERS.contains(&name.as_str())).then_some(members)
}

/// Returns the prefix of the messages that a destination with this setting receives.
pub fn prefix_of(setting: &str) -> Option<String> {
    members_of(setting)?.remove(MESSAGES)
}

fn event_source(members: &OutboxMembers) -> Result<EventSource, OutboxMistake> {
    match (members.get(TABLE), members.get(MESSAGES)) {
        (Some(table), None) => table_rules(table).map(EventSource::Table),
        (None, Some(prefix)) if is_valid_prefix(prefix) => {
            Ok(EventSource::Messages(prefix.clone()))
        }
        (None, Some(_)) => Err(OutboxMistake::new(
            MESSAGES,
            "the prefix of the messages is invalid",
            format!("use at most {MAX_PREFIX_BYTES} letters, digits and the characters . _ - : /"),
        )),
        (Some(_), Some(_)) => Err(OutboxMistake::new(
            MESSAGES,
            "the outbox has both table and messages",
            "make them two destinations",
        )),
        (None, None) => Err(OutboxMistake::new(
            TABLE,
            "the outbox has neither table nor messages",
            "write outbox: {table: NAME}",
        )),
    }
}

fn is_valid_prefix(prefix: &str) -> bool {
    prefix.len() <= MAX_PREFIX_BYTES
        && prefix.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-:/".contains(letter))
}

fn table_rules(table: &str) -> Result<Rules, OutboxMistake> {
    if table.contains(',') {
        let suggestion = "name one table, or several with *";
        return Err(OutboxMistake::new(TABLE, "the outbox's table is a list", suggestion));
    }

    // A record names its table after a schema, and perhaps a container, that the setting can omit.
    let names = [table.to_owned(), format!("*.{table}")];
    let rules = json!([{ "action": "include", "filter": { "objectNames": names } }]);
    Rules::from_json(&rules).map_err(|cause| OutboxMistake::new(TABLE, cause, "correct the name"))
}
