//! The predicates, looked up by class name.

use std::collections::BTreeMap;

use highwater_config::{ConfigDef, ConfigKey, Importance, KeyType};

use crate::options::{Problems, required, wrong};
use crate::pattern::Pattern;
use crate::record::Record;

/// A condition that selects the records to which a transform applies.
#[derive(Clone, Debug)]
pub enum Predicate {
    /// The record has a header with this name.
    HasHeaderKey(String),
    /// The value is null.
    RecordIsTombstone,
    /// The topic name matches the pattern.
    TopicNameMatches(TopicPattern),
}

/// A regular expression that must match the entire topic name.
#[derive(Clone, Debug)]
pub struct TopicPattern(Pattern);

/// The class names of all predicates.
pub const PREDICATES: &[&str] = &[
    "org.apache.kafka.connect.transforms.predicates.HasHeaderKey",
    "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone",
    "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
];

const NAME: &str = "name";
const PATTERN: &str = "pattern";

/// Returns a predicate's simple name, given its simple or qualified class name.
fn simple_name(class: &str) -> Option<&'static str> {
    PREDICATES.iter().copied().find_map(|full| {
        let simple = full.rsplit_once('.').map_or(full, |(_, simple)| simple);
        (full == class || simple == class).then_some(simple)
    })
}

/// Returns a predicate's configuration keys without their prefix, or `None` for an unknown class.
pub fn predicate_keys(class: &str) -> Option<Vec<ConfigKey>> {
    Some(match simple_name(class)? {
        "HasHeaderKey" => {
            vec![
                required(NAME, KeyType::String, "Name of the header.")
                    .of_importance(Importance::Medium),
            ]
        }
        "TopicNameMatches" => {
            vec![
                required(
                    PATTERN,
                    KeyType::String,
                    "Regular expression that must match the entire topic name.",
                )
                .of_importance(Importance::Medium),
            ]
        }
        _ => Vec::new(),
    })
}

impl Predicate {
    /// Creates a predicate from its class name and its options, whose keys have no prefix.
    ///
    /// # Errors
    /// Fails if the class is unknown or an option is invalid.
    pub fn new(class: &str, options: &BTreeMap<String, String>) -> Result<Self, Problems> {
        let (Some(keys), Some(name)) = (predicate_keys(class), simple_name(class)) else {
            let known = PREDICATES.join(", ");
            return Err(wrong(
                "type",
                format!("is not a known predicate; valid predicates are {known}"),
            ));
        };

        let config = ConfigDef::new(keys).parse_known(options)?;
        Ok(match name {
            "HasHeaderKey" if config.text(NAME).is_empty() => {
                return Err(wrong(NAME, "must not be empty"));
            }
            "HasHeaderKey" => Self::HasHeaderKey(config.text(NAME).to_owned()),
            "TopicNameMatches" => {
                let pattern =
                    Pattern::new(config.text(PATTERN)).map_err(|what| wrong(PATTERN, what))?;
                Self::TopicNameMatches(TopicPattern(pattern))
            }
            _ => Self::RecordIsTombstone,
        })
    }

    /// Returns true if the record satisfies the predicate.
    pub fn holds(&self, record: &Record) -> bool {
        match self {
            Self::HasHeaderKey(name) => record.headers.iter().any(|header| *header.name == **name),
            Self::RecordIsTombstone => record.value.value.is_null(),
            Self::TopicNameMatches(TopicPattern(pattern)) => pattern.matches(&record.topic),
        }
    }
}
