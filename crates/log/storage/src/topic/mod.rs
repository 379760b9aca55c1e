//! Topic names, settings, retention holds and the catalog that stores them. Uses only `disk`.

pub(crate) mod catalog;
pub(crate) mod config;
pub(crate) mod hold;
pub(crate) mod setting;

use std::sync::Arc;

use uuid::Uuid;

use crate::{LogError, TopicConfig};

/// The most partitions one topic may have.
pub const MAX_PARTITIONS: i32 = 10_000;

/// A topic's current metadata.
#[derive(Clone, Debug)]
pub struct TopicInfo {
    /// The topic's name.
    pub name: String,
    /// The id that distinguishes the topic from an earlier one of the same name.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// The topic's settings.
    pub config: Arc<TopicConfig>,
}

/// Validates a topic name by Kafka's rules.
///
/// # Errors
/// [`LogError::InvalidTopic`].
pub fn check_name(name: &str) -> Result<(), LogError> {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let fits = (1..=249).contains(&name.len()) && name.chars().all(legal);
    if fits && name != "." && name != ".." {
        return Ok(());
    }
    Err(LogError::InvalidTopic { name: name.to_owned() })
}
