//! The identifier of a partition: topic name and index.

use std::fmt;
use std::sync::Arc;

/// A partition of a topic. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TopicPartition {
    /// The topic name.
    pub topic: Arc<str>,
    /// Index of the partition.
    pub partition: i32,
}

impl TopicPartition {
    /// Creates the identifier of partition `partition` of `topic`.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_is_displayed_in_kafka_format() {
        assert_eq!(TopicPartition::new("shop.orders", 3).to_string(), "shop.orders-3");
    }
}
