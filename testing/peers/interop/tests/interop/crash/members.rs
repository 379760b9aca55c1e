//! A consumer group that commits its offsets, and an admin client that deletes records.

use std::time::Duration;

use rdkafka::admin::{AdminClient, AdminOptions};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _};
use rdkafka::{Message as _, Offset, TopicPartitionList};

use crate::crash::ledger::View;
use crate::crash::load::{Load, WAIT_TIMEOUT, client_config};
use crate::crash::numbers::Numbers;
use crate::crash::reading;
use crate::crash::topics::{AGED, PLAIN, PartitionId};

/// Number of records that each deletion leaves in the aged topic. Retention leaves more, so there
/// is something to delete however slowly the producers write.
const LEFT: i64 = 10;

fn consumer(kafka: &str, group: &str) -> BaseConsumer {
    let mut config = client_config(kafka);
    config.set("group.id", group).set("enable.auto.commit", "false");
    config.set("auto.offset.reset", "earliest").set("session.timeout.ms", "6000");
    config.create().unwrap()
}

/// Consumes the plain topic, and commits every 20 records.
pub fn run(load: &Load) {
    let consumer = consumer(&load.kafka, "members");
    consumer.subscribe(&[PLAIN.name]).unwrap();
    let mut read = 0_u64;
    while !load.is_stopped() {
        let Some(Ok(message)) = consumer.poll(Duration::from_millis(50)) else { continue };
        read += 1;
        if read.is_multiple_of(20) && consumer.commit_message(&message, CommitMode::Sync).is_ok() {
            let place = (PLAIN.name, message.partition());
            load.ledger.lock().group.insert(place, message.offset() + 1);
        }
    }
}

/// Returns a group's committed offset from the coordinator, or -1 if there is none.
pub fn committed(kafka: &str, group: &str, place: PartitionId) -> i64 {
    let mut asked = TopicPartitionList::new();
    asked.add_partition(place.0, place.1);
    let found = consumer(kafka, group).committed_offsets(asked, WAIT_TIMEOUT).unwrap();
    match found.elements()[0].offset() {
        Offset::Offset(offset) => offset,
        _ => -1,
    }
}

/// Periodically deletes the oldest records of one partition. The other partition is subject to
/// retention only.
pub fn delete_records(load: &Load) {
    let mut numbers = Numbers::new(load.seed);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let admin: AdminClient<DefaultClientContext> = client_config(&load.kafka).create().unwrap();
    let reader = reading::consumer(&load.kafka, View::Uncommitted, &AGED, Offset::Beginning);
    while !load.is_stopped() {
        std::thread::sleep(Duration::from_millis(300 + numbers.below(500)));
        for place in AGED.places().take(1) {
            let moment = Duration::from_secs(1);
            let Ok((low, high)) = reader.fetch_watermarks(place.0, place.1, moment) else {
                continue;
            };
            let until = high - LEFT;
            if until <= low {
                continue;
            }
            let mut asked = TopicPartitionList::new();
            asked.add_partition_offset(place.0, place.1, Offset::Offset(until)).unwrap();
            let answer = runtime.block_on(admin.delete_records(&asked, &AdminOptions::new()));
            if answer.is_ok_and(|done| done.elements()[0].error().is_ok()) {
                load.ledger.lock().deleted.insert(place, until);
            }
        }
    }
}
