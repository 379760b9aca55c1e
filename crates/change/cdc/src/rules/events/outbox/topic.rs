//! Names the Kafka topic of an outbox event, from a pattern such as `events.{aggregate_type}`.
//!
//! The application's values fill the placeholders, so they must not be able to select one of
//! Highwater's own topics. The pattern is checked when the setting is read, and each name again for
//! its event. `trail` is the topic to which the pipeline's source writes its changes.

use highwater_connector::schema_topic;

use super::{AGGREGATE_TYPE, OutboxEvent, OutboxMistake, TOPIC, TYPE};
use crate::settings::{signals_topic, state_topic};

const AGGREGATE_TYPE_PLACEHOLDER: &str = "{aggregate_type}";
const TYPE_PLACEHOLDER: &str = "{type}";

/// Kafka's limit.
const MAX_TOPIC_BYTES: usize = 249;

/// The beginnings of the internal topics of Highwater and of Kafka.
const INTERNAL_PREFIXES: [&str; 2] = ["highwater.", "__"];
/// A part of the default name of every Kafka destination's state topic.
const STATE_TOPIC_PART: &str = "highwater-state.";

/// The validated text of `topic` in the setting `outbox`.
#[derive(Clone, Debug)]
pub(super) struct TopicPattern(String);

const fn is_topic_character(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '.' | '_' | '-')
}

/// Returns true for `trail`, for the side topics of any pipeline, and for internal topics. Another
/// pipeline's trail is not recognized, but no placeholder can select it, since it has no dot.
fn is_own_topic(topic: &str, trail: &str) -> bool {
    // The name of a pipeline, and so of its trail, has no dot.
    let pipeline = topic.split('.').next().unwrap_or_default();
    let side_topics =
        [trail, pipeline].map(|it| [schema_topic(it), state_topic(it), signals_topic(it)]);

    topic == trail
        || side_topics.iter().flatten().any(|own| own == topic)
        || INTERNAL_PREFIXES.iter().any(|prefix| topic.starts_with(prefix))
        || topic.contains(STATE_TOPIC_PART)
}

impl TopicPattern {
    /// Validates a pattern. The caller has already rejected an empty one.
    pub(super) fn parse(text: &str) -> Result<Self, OutboxMistake> {
        // The checks use the shortest name that the pattern can give. The trail is not known yet.
        let example = text.replace(AGGREGATE_TYPE_PLACEHOLDER, "x").replace(TYPE_PLACEHOLDER, "x");
        let cause = if !example.chars().all(is_topic_character) || example.len() > MAX_TOPIC_BYTES {
            "may have only letters, digits, . _ - and the placeholders {aggregate_type} and {type}, \
             up to 249 characters"
        } else if text.starts_with(['.', '-']) {
            "begins with a dot or a hyphen"
        } else if text.split_once('{').is_some_and(|(fixed, _)| !fixed.contains('.')) {
            "needs a fixed part with a dot before its placeholder, or an event could name any topic"
        } else if is_own_topic(&example, "") {
            "names one of Highwater's own topics"
        } else {
            return Ok(Self(text.to_owned()));
        };

        let cause = format!("the outbox's topic {cause}");
        Err(OutboxMistake::new(TOPIC, cause, "write topic: \"events.{aggregate_type}\""))
    }

    /// Returns true if the pattern has the placeholder `{member}`.
    pub(super) fn uses(&self, member: &str) -> bool {
        self.0.contains(&format!("{{{member}}}"))
    }

    /// Returns the event's topic. A character that Kafka forbids becomes `_`. The error continues a
    /// sentence about the event.
    pub(super) fn fill(&self, event: &OutboxEvent, trail: &str) -> Result<String, String> {
        let mut topic = self.0.clone();
        for (member, placeholder, value) in [
            (AGGREGATE_TYPE, AGGREGATE_TYPE_PLACEHOLDER, &event.aggregate_type),
            (TYPE, TYPE_PLACEHOLDER, &event.event_type),
        ] {
            if !topic.contains(placeholder) {
                continue;
            }
            let value = value.as_deref().filter(|value| !value.is_empty());
            let value = value.ok_or_else(|| format!("has no {member}, which its topic needs"))?;
            // This also removes braces, so that no value is read as the next placeholder.
            let valid = value.replace(|letter| !is_topic_character(letter), "_");
            topic = topic.replace(placeholder, &valid);
        }

        if topic.len() > MAX_TOPIC_BYTES {
            Err(format!("names a topic of more than {MAX_TOPIC_BYTES} characters"))
        } else if is_own_topic(&topic, trail) {
            Err("names one of Highwater's own topics".to_owned())
        } else {
            Ok(topic)
        }
    }
}
