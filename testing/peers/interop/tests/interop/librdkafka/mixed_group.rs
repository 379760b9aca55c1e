//! Highwater's consumer and librdkafka's as members of one group.

// suite: part=apache only=on_apache full

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_kafka_client::{
    Admin, Consumer, ConsumerSettings, NewTopic, Polled, Reader, Subscription,
};
use highwater_testkit::{Deadline, KafkaNode};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::topic_partition_list::TopicPartitionListElem;

use crate::support::server::Server;

const TICK: Duration = Duration::from_millis(50);

/// Polls Highwater's consumer, and updates the partitions that it holds.
async fn poll(consumer: &mut Consumer, held: &mut BTreeSet<i32>) {
    match consumer.poll(TICK).await.unwrap() {
        Polled::Assigned(offsets) => *held = offsets.keys().map(|it| it.partition).collect(),
        Polled::Revoking(_) | Polled::Lost(..) => held.clear(),
        Polled::Records(records) => assert!(records.is_empty()),
        moved @ Polled::Moved { .. } => panic!("{moved:?}"),
    }
}

/// Polls librdkafka's consumer, and returns the partitions that it holds.
fn poll_peer(peer: &BaseConsumer) -> BTreeSet<i32> {
    let _ = tokio::task::block_in_place(|| peer.poll(TICK));
    peer.assignment().unwrap().elements().iter().map(TopicPartitionListElem::partition).collect()
}

async fn share_a_group(bootstrap: &str) {
    let topic = NewTopic { partitions: 4, ..NewTopic::of_one("mixed") };
    assert!(Admin::new(Reader::new(bootstrap)).create_topic(&topic).await.unwrap());
    let subscription = Subscription::Topics(["mixed".to_owned()].into());
    let settings = ConsumerSettings {
        heartbeat_interval: Duration::from_millis(200),
        metadata_max_age: Duration::from_millis(300),
        ..ConsumerSettings::new("mixing", subscription)
    };
    let mut consumer = Consumer::start(&Reader::new(bootstrap), settings);
    let mut held = BTreeSet::new();
    let deadline = Deadline::start();
    while held.len() != 4 {
        deadline.check("the first member holds all partitions");
        poll(&mut consumer, &mut held).await;
    }

    let peer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "mixing")
        .set("partition.assignment.strategy", "range")
        .set("session.timeout.ms", "6000")
        .set("heartbeat.interval.ms", "200")
        .create()
        .unwrap();
    peer.subscribe(&["mixed"]).unwrap();
    let mut held_by_peer = BTreeSet::new();
    let deadline = Deadline::start();
    while held.len() != 2 || held_by_peer.len() != 2 {
        deadline.check(format_args!("{held:?} {held_by_peer:?}"));
        poll(&mut consumer, &mut held).await;
        held_by_peer = poll_peer(&peer);
    }
    assert!(held.is_disjoint(&held_by_peer));

    consumer.leave().await;
    let deadline = Deadline::start();
    while poll_peer(&peer).len() != 4 {
        deadline.check("the other member holds all partitions");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn on_the_embedded_broker_both_clients_share_a_group() {
    let server = Server::start().await;
    share_a_group(&server.broker.local_addr().to_string()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts Apache Kafka"]
async fn on_apache_kafka_both_clients_share_a_group() {
    share_a_group(&KafkaNode::shared().address.to_string()).await;
}
