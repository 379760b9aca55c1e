//! The topics of the crash test. They differ in whether retention, deletion or compaction may
//! remove their records.

use highwater_kafka_client::{Admin, NewTopic, Reader};
use rdkafka::admin::{AdminClient, AdminOptions, AlterConfig, ResourceSpecifier};
use rdkafka::client::DefaultClientContext;

use crate::crash::load::client_config;
use crate::crash::numbers::Numbers;

/// Topic and partition.
pub type PartitionId = (&'static str, i32);

pub struct Topic {
    pub name: &'static str,
    pub partitions: i32,
    settings: &'static [(&'static str, &'static str)],
}

pub const PLAIN: Topic =
    Topic { name: "plain", partitions: 2, settings: &[("segment.bytes", "16384")] };

/// A topic that loses its oldest records to size-based retention and to `DeleteRecords`.
pub const AGED: Topic = Topic {
    name: "aged",
    partitions: 2,
    settings: &[("segment.bytes", "4096"), ("retention.bytes", "8192")],
};

/// A compacted topic, which loses superseded records, aborted records and transaction markers.
pub const COMPACTED: Topic = Topic {
    name: "compacted",
    partitions: 2,
    settings: &[
        ("cleanup.policy", "compact"),
        ("segment.bytes", "16384"),
        ("min.cleanable.dirty.ratio", "0.05"),
        ("delete.retention.ms", "300"),
    ],
};

/// The topic that the pipelines read. They write to `COPIES`.
pub const SOURCE: Topic =
    Topic { name: "source", partitions: 3, settings: &[("segment.bytes", "32768")] };
pub const COPIES: Topic =
    Topic { name: "copies", partitions: 2, settings: &[("segment.bytes", "32768")] };

pub const TOPICS: [Topic; 5] = [PLAIN, AGED, COMPACTED, SOURCE, COPIES];

/// The topics that the producers write to.
pub const WRITTEN: [Topic; 4] = [PLAIN, AGED, COMPACTED, SOURCE];

/// The coordinators' state topics, which are also rolled and compacted under load.
pub const INTERNAL: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
const INTERNAL_SETTINGS: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "32768"),
    ("min.cleanable.dirty.ratio", "0.2"),
];

impl Topic {
    pub fn places(&self) -> impl Iterator<Item = PartitionId> + use<> {
        let name = self.name;
        (0..self.partitions).map(move |partition| (name, partition))
    }
}

pub fn any_place(numbers: &mut Numbers, topics: &[Topic]) -> PartitionId {
    let topic = numbers.pick(topics);
    let partitions = u64::from(topic.partitions.unsigned_abs());
    (topic.name, i32::try_from(numbers.below(partitions)).unwrap())
}

pub async fn make(kafka: &str) {
    let admin = Admin::new(Reader::new(kafka));
    for topic in &TOPICS {
        let settings = topic.settings.iter().chain(&[("index.interval.bytes", "512")]);
        let configs =
            settings.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let new =
            NewTopic { partitions: topic.partitions, configs, ..NewTopic::of_one(topic.name) };
        admin.create_topic(&new).await.unwrap();
    }
}

/// Gives the coordinators' topics small segments. The topics must already exist.
pub async fn make_internal_small(kafka: &str) {
    let admin: AdminClient<DefaultClientContext> = client_config(kafka).create().unwrap();
    for topic in INTERNAL {
        let alter = AlterConfig {
            specifier: ResourceSpecifier::Topic(topic),
            entries: INTERNAL_SETTINGS.into(),
        };
        let altered = admin.alter_configs([&alter], &AdminOptions::new()).await.unwrap();
        altered.into_iter().for_each(|one| assert!(one.is_ok(), "{topic}: {one:?}"));
    }
}
