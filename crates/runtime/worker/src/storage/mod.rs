//! Kafka clients, topic creation, and the configuration, offset and status topics in Kafka
//! Connect's formats.
//!
//! Dependency rule: this module may import `plan`, `distributed` and the modules in lower layers.

mod active_topics;
mod audits;
mod barrier_requests;
pub(crate) mod clients;
pub(crate) mod config_records;
mod config_store;
mod created_topics;
mod health;
mod left_slots;
mod move_history;
mod offset_copies;
pub(crate) mod offset_store;
mod offset_topics;
mod peer_reports;
pub(crate) mod record;
mod replay;
mod sink_starts;
pub(crate) mod status_store;
mod target_state;
mod task_configs;
mod topic_ends;
pub(crate) mod topics;
mod trail_scan;
mod trail_selection;

pub(crate) use active_topics::{ActiveTopics, UsedTopics};
pub(crate) use audits::{Audits, ExtraRows};
pub(crate) use barrier_requests::{BarrierReply, BarrierRequest};
pub(crate) use clients::{Cluster, TRANSACTION_TIMED_OUT, log_error};
pub(crate) use config_records::{FileMark, LOGGER, Restart, put_fencing};
pub(crate) use config_store::{ConfigState, Effect};
pub(crate) use created_topics::CreatedTopics;
pub(crate) use health::{Reached, Shortfall};
pub(crate) use left_slots::LeftSlot;
pub(crate) use move_history::{Move, PartitionMove};
pub(crate) use offset_copies::OffsetCopy;
pub(crate) use offset_store::StoredOffset;
pub(crate) use offset_topics::OffsetTopics;
pub(crate) use peer_reports::{PeerReports, PeerState, ReportKey};
pub(crate) use record::{journal, record};
pub(crate) use replay::{Replay, WatermarkWatch};
pub(crate) use sink_starts::SinkStart;
pub(crate) use status_store::{StatusAuthor, StoredStatuses};
pub(crate) use target_state::TargetState;
pub(crate) use topic_ends::TopicEnds;
pub(crate) use trail_scan::TrailScan;
pub(crate) use trail_selection::{Selection, TrailSelection};
