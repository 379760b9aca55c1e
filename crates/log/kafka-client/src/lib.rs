//! A Kafka protocol client for both the embedded log and Apache Kafka.
//!
//! - [`Admin`] manages topics, configurations and groups.
//! - [`Reader`] serves many readers over few connections, always at `read_committed` (rule L8).
//! - [`Consumer`] is a group member built on a reader.
//! - [`Writer`] writes records and offsets, at least once or in transactions.
//!
//! Readers and admin clients retry for a limited time after lost connections, restarts and leader
//! changes. A writer that cannot keep its delivery guarantee fails with an error.
//!
//! Folders, from the top: `admin`; `consumer` and `producer`; `group`; `reader`; `network`;
//! `config` and `security`. None uses one that is listed before it.
//!
//! ```no_run
//! use highwater_kafka_client::{OffsetSpec, Reader};
//!
//! # async fn example() -> Result<(), highwater_kafka_client::KafkaError> {
//! let reader = Reader::new("127.0.0.1:9092");
//! let latest = reader.list_offset("orders", 0, OffsetSpec::Latest).await?;
//! let mut offset = latest.map_or(0, |latest| latest.offset);
//! let mut edges = reader.watch("orders", 0).await?;
//! loop {
//!     let fetched = reader.fetch("orders", 0, offset, 1 << 20).await?;
//!     for record in &fetched.records {
//!         println!("{} {:?}", record.offset, record.value);
//!     }
//!     offset = fetched.next_offset;
//!     if edges.wait_for(|edges| edges.last_stable > offset).await.is_err() {
//!         return Ok(());
//!     }
//! }
//! # }
//! ```

mod admin;
mod config;
mod consumer;
mod error;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod group;
mod network;
mod producer;
mod reader;
mod security;
mod topic_name;

pub use admin::alter_topic::SettingChange;
pub use admin::groups::{GroupDescription, GroupMemberDescription};
pub use admin::log_dirs::Volume;
pub use admin::open_transaction::OpenTransaction;
pub use admin::{Admin, NewTopic, PartitionDescription, TopicDescription, TopicSetting};
pub use config::SecurityError;
pub use config::properties;
pub use consumer::settings::{ConsumerSettings, OffsetReset};
pub use consumer::subscription::{Awaited, Subscription};
pub use consumer::{Consumer, Polled};
pub use error::KafkaError;
pub use group::member::{Assigned, GroupEvent, GroupMember, GroupProtocol, Member, MemberSettings};
pub use group::membership::Identity;
pub use group::offsets::{Commit, GroupOffsets};
pub use highwater_protocol::records::Compression;
pub use highwater_protocol::{ErrorCode, TopicPartition};
pub use network::broker_filter::BrokerFilter;
pub use network::counters::describe_metrics;
pub use network::lease::Lease;
pub use network::tls::encrypt;
pub use producer::partitioner::partition_of;
pub use producer::sync_writer::{SyncWriter, SyncWriter as Journal};
pub use producer::{
    Acknowledgement, OutgoingRecord, TransactionSettings, Writer, WriterSettings, at_least_once,
    restricted_writer, writer,
};
pub use reader::{
    EpochEnd, Fetched, ListedOffset, OffsetSpec, ReadRecord, Reader, ReaderSettings, Watermarks,
};
pub use security::oauth::TokenLogin;
pub use security::{
    Bootstrap, Mechanism, Password, PasswordLogin, Pem, PemPlace, Sasl, Security, Tls,
};
pub use topic_name::{TOPIC_NAME_RULE, is_topic_name};
