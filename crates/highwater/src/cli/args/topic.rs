//! The arguments of `highwater topic`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// The arguments of `highwater topic`.
#[derive(Debug, Args)]
pub(crate) struct TopicArguments {
    /// Kafka brokers as HOST:PORT, separated by commas. [default: those of the server at --url, if
    /// that is given; otherwise 127.0.0.1:9092]
    #[arg(long, visible_alias = "kafka", global = true, env = "HIGHWATER_BOOTSTRAP")]
    pub(crate) bootstrap: Option<String>,
    /// Client properties file, in the format of Kafka's tools: security.protocol, sasl.*, ssl.*.
    #[arg(long, global = true, env = "HIGHWATER_KAFKA_CONFIG", value_name = "FILE")]
    pub(crate) kafka_config: Option<PathBuf>,
    #[command(subcommand)]
    pub(crate) command: TopicCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TopicCommand {
    /// Create a topic.
    #[command(after_help = TOPIC_CREATE_HELP)]
    Create(TopicCreate),
    /// List topics with their partitions, size, and an upper bound on their record count.
    List {
        /// Also list the internal topics of the server and the cluster.
        #[arg(long)]
        internal: bool,
    },
    /// Show a topic's writer, settings and partition offsets.
    Show {
        /// The topic name.
        topic: String,
    },
    /// Print records, one per line: partition and offset, time, source position, key, value.
    ///
    /// Reads committed records from the beginning to the current end. Without --partition, the partitions are
    /// read one after another.
    #[command(after_help = TOPIC_READ_HELP)]
    Read(TopicRead),
    /// Look up an offset in every partition.
    #[command(after_help = TOPIC_OFFSETS_HELP)]
    Offsets {
        /// The topic name.
        topic: String,
        /// The offset to look up: earliest, latest, max-timestamp, or a timestamp.
        #[arg(long, default_value = "latest")]
        spec: String,
    },
    /// Change settings of a topic. Other settings keep their values.
    Set {
        /// The topic name.
        topic: String,
        /// Settings, as KEY=VALUE, such as retention.ms=86400000.
        #[arg(required_unless_present = "unset")]
        settings: Vec<String>,
        /// A setting to reset to its default. Repeatable.
        #[arg(long, value_name = "KEY")]
        unset: Vec<String>,
    },
    /// Delete a topic with all its records.
    Delete(TopicDelete),
    /// Retain a topic's records from an offset onward, regardless of its retention settings.
    ///
    /// Retention, record deletion and compaction do not remove held records. If the log is full, a hold is
    /// broken; `topic show`, `doctor` and a metric report this.
    Hold(TopicHold),
    /// Restore a topic from a backup or archive into the server's log, or into a data folder.
    Restore(TopicRestore),
    /// Release a hold.
    Release {
        /// The topic name.
        topic: String,
        /// The hold name.
        name: String,
    },
}

/// Flags of `highwater topic create`.
#[derive(Debug, Args)]
pub(crate) struct TopicCreate {
    /// The topic name.
    pub(crate) topic: String,
    /// Number of partitions. Partitions can be added later, but not removed.
    #[arg(long, short, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..))]
    pub(crate) partitions: i32,
    /// Settings, as KEY=VALUE, such as retention.ms=86400000.
    pub(crate) settings: Vec<String>,
}

const TOPIC_CREATE_HELP: &str = "\
Examples:
  highwater topic create orders --partitions 3                 retain for seven days, Kafka's default
  highwater topic create prices cleanup.policy=compact         retain the newest record of each key
  highwater topic create audit retention.ms=-1                 retain forever
docs/reference/configuration.md lists the Kafka and highwater.* topic settings and their defaults.";

/// Flags of `highwater topic delete`.
#[derive(Debug, Args)]
pub(crate) struct TopicDelete {
    /// The topic name.
    pub(crate) topic: String,
    /// Confirm the deletion. The records cannot be recovered.
    #[arg(long)]
    pub(crate) yes: bool,
}

/// Flags of `highwater topic hold`.
#[derive(Debug, Args)]
pub(crate) struct TopicHold {
    /// The topic name.
    pub(crate) topic: String,
    /// The hold name, such as its owner or purpose. Replaces an existing hold with this name.
    pub(crate) name: String,
    /// The first offset to retain: OFFSET for every partition, or PARTITION:OFFSET (repeatable). [default:
    /// all existing records]
    #[arg(long)]
    pub(crate) offset: Vec<String>,
    /// The hold's expiry time, such as 2026-12-01T00:00:00Z. [default: when it is released]
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
}

const TOPIC_READ_HELP: &str = "\
Examples:
  highwater topic read shop --max 20                        the first 20 records
  highwater topic read shop --begin latest --follow         new records as they arrive
  highwater topic read shop --begin 2026-11-29T08:00:00Z    records appended at or after this time
  highwater topic read shop --offset 41200 --max 1 --output json
A timestamp is RFC 3339 with a time zone, or milliseconds since 1970. It refers to the append time.";

const TOPIC_OFFSETS_HELP: &str = "\
Specs:
  earliest       the first retained offset
  latest         the offset after the last committed record
  max-timestamp  the record with the greatest timestamp (Kafka 3.0 or later)
  TIME           the first record appended at or after TIME: 2026-11-29T08:00:00Z, or milliseconds";

/// Flags of `highwater topic read`.
#[derive(Debug, Args)]
pub(crate) struct TopicRead {
    /// The topic name.
    pub(crate) topic: String,
    /// Read only this partition.
    #[arg(long, short)]
    pub(crate) partition: Option<i32>,
    /// Begin at this offset. Requires --partition if the topic has several partitions.
    #[arg(long, conflicts_with = "begin", value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) offset: Option<i64>,
    /// The starting point: earliest, latest, or a timestamp.
    #[arg(long, default_value = "earliest")]
    pub(crate) begin: String,
    /// Exit after this many records.
    #[arg(long)]
    pub(crate) max: Option<u64>,
    /// Keep printing new records until interrupted.
    #[arg(long, short)]
    pub(crate) follow: bool,
}

/// The arguments of `highwater topic restore`.
#[derive(Debug, Args)]
pub(crate) struct TopicRestore {
    /// The backup or archive folder. With a running server, it must be archive.dir or inside backup.dir.
    pub(crate) dir: PathBuf,
    /// The topic name or id.
    pub(crate) topic: String,
    /// Restore the topic under this name.
    #[arg(long = "as", value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// Restore directly into this data folder. No server may be using it.
    #[arg(long)]
    pub(crate) data_dir: Option<PathBuf>,
}
