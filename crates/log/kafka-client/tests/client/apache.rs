//! Apache Kafka nodes for asynchronous tests.

use std::sync::Arc;

use highwater_kafka_client::{Bootstrap, Security};
use highwater_testkit::KafkaNode;
use tokio::task::spawn_blocking;

pub(crate) async fn start(options: &[&str]) -> Arc<KafkaNode> {
    let options: Vec<String> = options.iter().map(ToString::to_string).collect();
    let start = move || KafkaNode::start(&options.iter().map(String::as_str).collect::<Vec<_>>());
    Arc::new(spawn_blocking(start).await.unwrap())
}

/// Kills or resumes the Kafka node, as `action` specifies, without blocking the test's other tasks.
pub(crate) async fn control(node: &Arc<KafkaNode>, action: &'static str) {
    let node = Arc::clone(node);
    spawn_blocking(move || node.control(action)).await.unwrap();
}

/// Connects as the user in the node's client settings.
pub(crate) fn bootstrap(node: &KafkaNode) -> Bootstrap {
    let security = Security::load(&node.dir.join("client.properties")).unwrap();
    Bootstrap::new(node.address.to_string()).with(security)
}
