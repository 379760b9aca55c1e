//! The storage engine: a single-node, crash-safe implementation of Apache Kafka's log.
//!
//! A [`Log`] is a data directory with one folder per partition, in exactly Kafka's layout: segments
//! of v2 record batches, offset, time and transaction indexes, producer snapshots and the leader
//! epoch checkpoint. A [`Partition`] accepts batches as a client sends them, validates each once,
//! assigns offsets and writes it. With `flush=durable`, no record is visible before it is fsynced
//! (rule L1). Concurrent writers share an fsync.
//!
//! The code is synchronous, except for waiting on a watermark. From the bottom up, the modules are
//! `disk`, `topic`, `segment`, `producer`, `partition`, `retention` and `compaction`, then `log`,
//! which owns the topics and the threads, and `backup`.
//!
//! ```
//! use std::sync::Arc;
//!
//! use highwater_storage::{
//!     AppendOptions, Isolation, Log, LogConfig, OffsetSpec, RealFileSystem, TopicConfig, Visible,
//! };
//! use highwater_protocol::records::{BatchBuilder, Compression};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let dir = tempfile::tempdir()?;
//! let log = Log::open(Arc::new(RealFileSystem), dir.path(), LogConfig::default())?;
//! log.create_topic("orders", 1, TopicConfig::default())?;
//! let partition = log.partition("orders", 0).ok_or("no such partition")?;
//!
//! let mut batch = BatchBuilder::new(Compression::Lz4);
//! batch.push(1_700_000_000_000, Some(b"7"), Some(b"paid"), &[]);
//! let appended =
//!     partition.append(batch.build()?, AppendOptions::client(1_700_000_000_005))?;
//! partition.durable(&appended).await?;
//!
//! let bytes = partition.read(0, 1 << 20, true, Visible::HighWatermark)?;
//! assert!(!bytes.is_empty());
//! let newest = partition.list_offset(OffsetSpec::MaxTimestamp, Isolation::ReadCommitted)?;
//! assert_eq!(newest.map(|found| found.offset), Some(0));
//! log.close()?;
//! # Ok(())
//! # }
//! # tokio::runtime::Builder::new_current_thread().build()?.block_on(example())?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#[macro_use]
mod mutants;

mod background;
mod backup;
mod compaction;
mod counters;
mod disk;
mod error;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod log;
mod partition;
mod producer;
mod retention;
mod retry;
mod segment;
mod topic;
mod wall_clock;

pub use highwater_protocol::records::TimestampType;

pub use backup::BackupSummary;
pub use backup::restore::{Restored, restore};
pub use counters::describe_metrics;
pub use disk::data_dir::{Occupancy, look};
pub use disk::fs::{Entry, File, FileSystem, Lock, OpenMode, RealFileSystem, Volume};
pub use disk::space::{Full, Usage};
pub use error::LogError;
pub use log::cleaner::CompactionConfig;
pub use log::{Log, LogConfig};
pub use partition::Partition;
pub use partition::append::{AppendOptions, Appended};
pub use partition::archive::ArchiveConfig;
pub use partition::archive::error::CopyError;
pub use partition::archive::segment_copy::CopyProgress;
pub use partition::offset_spec::{FoundOffset, Isolation, OffsetSpec};
pub use partition::recovery::progress::{RecoveryProgress, RecoveryProgress as Opening};
pub use partition::slice::Slice;
pub use partition::watermarks::{PartitionState, Visible, Watermarks};
pub use producer::end_marker::{EndMarker, MarkerKind};
pub use producer::state::Origin;
pub use producer::state_manager::ProducerState;
pub use producer::unstable_transactions::OpenTransaction;
pub use segment::transaction_index::Aborted;
pub use topic::config::{
    Cleanup, Compaction, ConfigEntry, Flush, FlushBound, Overrides, Roll, StoredAs, TimestampBound,
    TopicConfig,
};
pub use topic::hold::{HOLD_PREFIX, HeldFrom, Hold};
pub use topic::setting::{ConfigKind, TOPIC_SETTINGS, TopicSetting};
pub use topic::{MAX_PARTITIONS, TopicInfo, check_name};
pub use wall_clock::now_ms;
