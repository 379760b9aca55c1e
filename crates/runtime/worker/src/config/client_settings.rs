//! Settings of Kafka's Java clients, and the treatment of each when a connector overrides it.
//!
//! Kafka Connect passes `producer.override.`, `consumer.override.` and `admin.override.` to its
//! clients. Here, the supported overrides are keys of [`crate::worker_keys`] or
//! [`crate::sink_keys`], and the rest are listed in [`CLIENT_SETTINGS`]. The names are those of
//! Kafka 4.3 (`ProducerConfig`, `ConsumerConfig`, `AdminClientConfig`), plus a few from older
//! versions. testing/peers/connect/client_settings.py compares them with those classes.

use Client::{Admin, Consumer, Producer};
use OverrideHandling::{Refused, WithoutEffect};
use highwater_kafka_client::Compression;

use crate::plugins::Properties;

/// A Kafka client that Kafka Connect runs for a connector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Client {
    /// Writes a source's records and dead letters.
    Producer,
    /// Reads a sink's records.
    Consumer,
    /// Creates topics.
    Admin,
}

impl Client {
    pub(crate) const ALL: [Self; 3] = [Producer, Consumer, Admin];

    /// Returns the client's name for use in messages.
    pub const fn title(self) -> &'static str {
        match self {
            Producer => "producer",
            Consumer => "consumer",
            Admin => "admin client",
        }
    }

    /// Returns the client's prefix in configuration keys.
    pub const fn name(self) -> &'static str {
        match self {
            Producer => "producer",
            Consumer => "consumer",
            Admin => "admin",
        }
    }
}

/// The action (ignore or reject) for a Kafka client override that Highwater cannot honour.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OverrideHandling {
    /// The override is accepted and ignored.
    WithoutEffect,
    /// The configuration is rejected.
    Refused,
}

/// A group of client settings whose overrides are treated alike.
#[derive(Debug)]
pub struct ClientSettings {
    /// The clients that have these settings.
    pub clients: &'static [Client],
    /// The setting names. A name that ends with `.*` matches every name with that prefix.
    pub names: &'static [&'static str],
    /// The values of these settings that describe what Highwater already does. An override with one
    /// of these values is always accepted.
    pub met: &'static [&'static str],
    /// The treatment (ignore or reject) of an override whose value is not listed in `met`.
    pub fate: OverrideHandling,
    /// The explanation shown to the user: what Highwater does instead, or why the override is
    /// rejected.
    pub reason: &'static str,
}

impl ClientSettings {
    pub(crate) fn has(&self, client: Client, name: &str) -> bool {
        let matches_name = |own: &&str| match own.strip_suffix('*') {
            Some(head) => name.starts_with(head),
            None => *own == name,
        };
        self.clients.contains(&client) && self.names.iter().any(matches_name)
    }
}

/// The names of the codecs, in the order of [`Compression::ALL`].
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// Returns the codec that a connector's configuration selects. Releases that ignored the key
/// stored any value, so an unknown one causes only a warning.
pub(crate) fn compression(properties: &Properties) -> Compression {
    let name = properties.get("producer.override.compression.type").map(|name| name.trim());
    let mut codecs = CODECS.into_iter().zip(Compression::ALL);
    codecs.find(|(known, _)| name == Some(known)).map_or(Compression::None, |(_, codec)| codec)
}

const ALL: &[Client] = &Client::ALL;

const fn settings(
    clients: &'static [Client],
    names: &'static [&'static str],
    met: &'static [&'static str],
    fate: OverrideHandling,
    reason: &'static str,
) -> ClientSettings {
    ClientSettings { clients, names, met, fate, reason }
}

const SAFE: &str = "writes are always idempotent, ordered and acknowledged by all in-sync replicas";
const TUNING: &str = "it tunes the Java client; Highwater's client has its own limits";
const UNKNOWN_CODEC: &str = "the codec is unknown, so records are sent uncompressed";
const LEVELS: &str = "zstd uses level 1, and the other codecs their default";
const COMMITS: &str =
    "offsets are committed after the sink has accepted the records, every offset.flush.interval.ms";
const BYTES: &str = "records are serialized by key.converter and value.converter";
const LOGIN: &str =
    "the server connects to its cluster only with the credentials in --kafka-config";

/// The settings of Kafka's Java clients that are not worker keys, grouped by whether an override is
/// ignored or rejected.
pub const CLIENT_SETTINGS: &[ClientSettings] = &[
    settings(&[Producer], &["acks"], &["all", "-1"], WithoutEffect, SAFE),
    settings(&[Producer], &["enable.idempotence"], &["true"], WithoutEffect, SAFE),
    settings(
        &[Producer],
        &["max.in.flight.requests.per.connection"],
        &["1", "2", "3", "4", "5"],
        WithoutEffect,
        SAFE,
    ),
    settings(&[Producer], &["retries"], &["2147483647"], WithoutEffect, SAFE),
    settings(&[Producer], &["compression.type"], &CODECS, WithoutEffect, UNKNOWN_CODEC),
    settings(
        &[Producer],
        &["compression.gzip.level", "compression.lz4.level", "compression.zstd.level"],
        &[],
        WithoutEffect,
        LEVELS,
    ),
    settings(
        &[Producer],
        &[
            "batch.size",
            "max.block.ms",
            "metadata.max.idle.ms",
            "partitioner.adaptive.partitioning.enable",
            "partitioner.availability.timeout.ms",
        ],
        &[],
        WithoutEffect,
        TUNING,
    ),
    settings(&[Producer, Admin], &["metadata.max.age.ms"], &[], WithoutEffect, TUNING),
    settings(&[Consumer, Admin], &["default.api.timeout.ms"], &[], WithoutEffect, TUNING),
    settings(&[Admin], &["retries"], &[], WithoutEffect, TUNING),
    settings(
        &[Consumer],
        &["check.crcs", "fetch.max.wait.ms", "fetch.min.bytes"],
        &[],
        WithoutEffect,
        TUNING,
    ),
    settings(
        ALL,
        &[
            "client.dns.lookup",
            "connections.max.idle.ms",
            "metadata.recovery.rebootstrap.trigger.ms",
            "metadata.recovery.strategy",
            "receive.buffer.bytes",
            "reconnect.backoff.max.ms",
            "reconnect.backoff.ms",
            "request.timeout.ms",
            "retry.backoff.max.ms",
            "retry.backoff.ms",
            "send.buffer.bytes",
            "socket.connection.setup.timeout.max.ms",
            "socket.connection.setup.timeout.ms",
        ],
        &[],
        WithoutEffect,
        TUNING,
    ),
    settings(
        ALL,
        &[
            "auto.include.jmx.reporter",
            "enable.metrics.push",
            "metric.reporters",
            "metrics.context.*",
            "metrics.num.samples",
            "metrics.recording.level",
            "metrics.sample.window.ms",
        ],
        &[],
        WithoutEffect,
        "the server has its own metrics",
    ),
    settings(ALL, &["client.id"], &[], WithoutEffect, "the server sets its own client ID"),
    settings(
        ALL,
        &["config.providers", "config.providers.*"],
        &[],
        WithoutEffect,
        "references are resolved by the server's own providers",
    ),
    settings(
        &[Consumer],
        &["client.rack"],
        &[],
        WithoutEffect,
        "records are always read from the partition leader",
    ),
    settings(&[Consumer], &["enable.auto.commit"], &["false"], WithoutEffect, COMMITS),
    settings(&[Consumer], &["auto.commit.interval.ms"], &[], WithoutEffect, COMMITS),
    settings(
        &[Consumer],
        &["isolation.level"],
        &["read_committed"],
        WithoutEffect,
        "records of open and aborted transactions are never read",
    ),
    settings(
        &[Consumer],
        &["allow.auto.create.topics"],
        &["false"],
        WithoutEffect,
        "reading a topic never creates it",
    ),
    settings(
        &[Consumer],
        &["exclude.internal.topics"],
        &["true"],
        WithoutEffect,
        "topics.regex never matches internal topics of the cluster or the server",
    ),
    settings(
        &[Consumer],
        &["group.protocol"],
        &["classic", "CLASSIC"],
        WithoutEffect,
        "tasks use the classic group protocol",
    ),
    settings(
        &[Consumer],
        &["group.remote.assignor", "partition.assignment.strategy"],
        &[],
        WithoutEffect,
        "tasks use their own partition assignment strategy",
    ),
    settings(
        &[Consumer],
        &["share.acknowledgement.mode", "share.acquire.mode"],
        &[],
        WithoutEffect,
        "tasks do not use share groups",
    ),
    settings(
        ALL,
        &["bootstrap.servers"],
        &[],
        Refused,
        "records and offsets are always in the server's cluster, which --kafka sets",
    ),
    settings(
        &[Admin],
        &["bootstrap.controllers"],
        &[],
        Refused,
        "topics are always created in the server's cluster",
    ),
    settings(ALL, &["sasl.*", "security.*", "ssl.*"], &[], Refused, LOGIN),
    settings(
        &[Producer],
        &["key.serializer", "value.serializer"],
        &["org.apache.kafka.common.serialization.ByteArraySerializer"],
        Refused,
        BYTES,
    ),
    settings(
        &[Consumer],
        &["key.deserializer", "value.deserializer"],
        &["org.apache.kafka.common.serialization.ByteArrayDeserializer"],
        Refused,
        BYTES,
    ),
    settings(
        &[Producer, Consumer],
        &["interceptor.classes"],
        &[""],
        Refused,
        "Java classes are not supported; use transforms instead",
    ),
    settings(
        &[Producer],
        &["partitioner.class"],
        &[""],
        Refused,
        "the partition is chosen by key only, as in Kafka's default partitioner",
    ),
    settings(
        &[Producer],
        &["partitioner.ignore.keys"],
        &["false"],
        Refused,
        "records with the same key must stay in one partition to keep their order",
    ),
    settings(
        &[Producer],
        &["transactional.id"],
        &[],
        Refused,
        "it is derived from worker.group_id, the connector name and the task ID, so that a task fences its \
         predecessor",
    ),
    settings(
        &[Producer],
        &["transaction.two.phase.commit.enable"],
        &["false"],
        Refused,
        "an abandoned transaction would stay open forever",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_is_in_exactly_one_group() {
        for client in Client::ALL {
            let own = || CLIENT_SETTINGS.iter().filter(|group| group.clients.contains(&client));
            for name in own().flat_map(|group| group.names) {
                let places = own().filter(|group| group.has(client, name)).count();
                assert_eq!(places, 1, "{} {name}", client.name());
            }
        }
    }
}
