//! The conformance suite of destinations, with the embedded log as the target cluster.

use std::collections::BTreeMap;

use highwater_kafka_client::ReadRecord;
use highwater_sink_conformance::{self as conformance, Scenario, Subject};
use highwater_sink_task::CopySink;
use highwater_test_broker::{BrokerSettings, TestBroker};
use serde_json::Value;
use tempfile::TempDir;

use super::KafkaStore;
use crate::cluster::TargetCluster;
use crate::settings::KafkaSinkSettings;
use crate::settings::access::Caller;
use crate::settings::keys::{PARTITIONS, SERVERS, TOPICS, definition};

struct EmbeddedTopics {
    broker: TestBroker,
    /// The number of resets, which is part of each topic's name.
    round: u32,
    _folder: TempDir,
}

impl EmbeddedTopics {
    async fn start() -> Self {
        let folder = TempDir::new().unwrap();
        let broker = TestBroker::start(folder.path(), BrokerSettings::default()).await;
        Self { broker, round: 0, _folder: folder }
    }

    fn settings(&self) -> KafkaSinkSettings {
        let values = [
            (SERVERS, self.broker.bootstrap()),
            (TOPICS, format!("r{}.{{table}}", self.round)),
            (PARTITIONS, "2".to_owned()),
        ];
        let values = values.map(|(key, value)| (key.to_owned(), value)).into();
        let config = definition().parse_known(&values).unwrap();
        let mut settings = KafkaSinkSettings::read(&config, Caller::Command).unwrap();
        settings.connector = "bus".to_owned();
        settings
    }
}

impl Subject for EmbeddedTopics {
    async fn reset(&mut self) {
        self.round += 1;
    }

    fn store(&self) -> impl CopySink {
        KafkaStore::new(self.settings())
    }

    async fn notes(&mut self, table: &str) -> Vec<String> {
        // The coordinator confirms a commit before it has written the markers.
        let id = self.settings().state_topic("shop").name;
        let transactions = self.broker.coordinator.transactions();
        let deadline = highwater_testkit::Deadline::start();
        while transactions.describe(&id).is_ok_and(|it| it.state.name() == "PrepareCommit") {
            deadline.sleep("the commit is complete").await;
        }

        let name = format!("r{}.{table}", self.round);
        let cluster = TargetCluster::new(&self.settings());
        let Some(topic) = cluster.describe(&name).await.unwrap() else { return Vec::new() };

        let mut rows = BTreeMap::new();
        let mut add = |record: ReadRecord| {
            let key = record.key.unwrap_or_else(|| record.offset.to_string().into());
            rows.insert(key, record.value);
        };
        let reader = highwater_kafka_client::Reader::new(&self.broker.bootstrap());
        for partition in 0..topic.partitions {
            reader.read_all(&name, partition, &mut add).await.unwrap();
        }

        let notes = rows.into_values().flatten().map(|value| {
            let value: Value = serde_json::from_slice(&value).unwrap();
            value["after"]["note"].as_str().unwrap().to_owned()
        });
        notes.collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topics_pass_every_scenario() {
    conformance::run(&mut EmbeddedTopics::start().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topics_follow_the_table_rules() {
    conformance::run_table_rules(&mut EmbeddedTopics::start().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs each scenario dozens of times"]
async fn the_topics_survive_a_crash_at_every_call() {
    for scenario in Scenario::ALL.iter().chain(Scenario::TABLE_RULES) {
        conformance::crash_at_every_call(&mut EmbeddedTopics::start().await, *scenario).await;
    }
}
