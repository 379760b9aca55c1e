//! A destination that delivers a trail to another Kafka cluster, with one topic for each table.
//!
//! The modules, from the top:
//!
//! - `kind`: the destination as pipelines see it, with the plan's checks and the comparison.
//! - `connector`, `sink`: the task, its transactions, and the tombstones of vanished rows.
//! - `encode`: trail records as Debezium's records or as plain rows.
//! - `state`: the records of the state topic. `value_text` reads encoded values back.
//! - `upgrade`: the state of earlier releases.
//! - `author`: the sink or program that wrote a record. `occupancy`: whether a topic is somebody else's.
//! - `cluster`: the requests to the target cluster, apart from writes.
//! - `settings`: the configuration, the topic names and the operator's allow-lists.
//!
//! ```
//! use highwater_pipeline_traits::kind::TargetKind as _;
//! use highwater_kafka_sink::KafkaKind;
//!
//! let target = KafkaKind::default().target("kafka://one,two:9093", &()).unwrap();
//! assert_eq!(target.url(), "kafka://one:9092,two:9093");
//! ```

mod author;
mod cluster;
mod connector;
mod encode;
mod error;
mod kind;
mod occupancy;
mod settings;
mod sink;
mod state;
mod trail_change;
mod upgrade;
mod value_text;

pub use kind::KafkaKind;
pub use settings::keys::definition;
