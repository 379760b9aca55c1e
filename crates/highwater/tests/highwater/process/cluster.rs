//! An Apache Kafka node and Highwater servers that use it, each in its own process.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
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

    /// Returns the group's lines of the `[worker]` section.
    pub fn settings(&self) -> String {
        let topics = ["configs", "offsets", "status"];
        let topics = topics.map(|topic| format!("{topic}_topic = '{}'\n", self.topic(topic)));
        format!("group_id = '{}'\n{}", self.name, topics.concat())
    }
}

pub fn highwater(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_highwater"));
    command.args(arguments).env("HIGHWATER_LOG", "error").stdin(Stdio::null());
    command
}

/// A server that uses the Kafka node. Killed when dropped.
pub struct Server {
    pub child: Child,
    pub said: String,
    pub url: String,
}

impl Server {
    pub fn start(mut command: Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut said = String::new();
        for line in lines {
            let line = line.unwrap();
            said.push_str(&line);
            said.push('\n');
            if let Some(url) = line.strip_prefix("REST and streams") {
                return Self { child, said, url: url.trim().to_owned() };
            }
        }
        panic!("the server ended with {}: {said}", child.wait().unwrap());
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
