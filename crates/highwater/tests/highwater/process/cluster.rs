//! Settings for Highwater servers that share an Apache Kafka node.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use highwater_testkit::KafkaNode;

/// A group of workers with its own topics on the shared node.
pub struct Group {
    pub bootstrap: String,
    name: String,
}

impl Group {
    pub fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("group{}", NEXT.fetch_add(1, Ordering::Relaxed));
        Self { bootstrap: KafkaNode::shared().address.to_string(), name }
    }

    /// Returns the full name of one of the group's topics.
    pub fn topic(&self, name: &str) -> String {
        format!("{}.{name}", self.name)
    }

    /// Returns the TOML lines that configure this worker group, for the `[worker]` section of a
    /// server's settings.
    pub fn settings(&self) -> String {
        let topics = ["configs", "offsets", "status"];
        let topics = topics.map(|topic| format!("{topic}_topic = '{}'\n", self.topic(topic)));
        format!("group_id = '{}'\n{}", self.name, topics.concat())
    }
}

pub fn highwater(arguments: &[&str]) -> Command {
    let mut command = super::highwater(arguments);
    command.env("HIGHWATER_LOG", "error");
    command
}
