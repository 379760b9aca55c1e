//! The traits that a connector implements, and the types that it exchanges with the worker.
//!
//! A source implements [`SourceConnector`] and [`SourceTask`]. Every record that it returns carries
//! the [`Position`] from which a restart continues. The worker stores that position only after the
//! log has acknowledged the record, and only then passes it to [`SourceTask::committed`].
//!
//! A sink implements [`SinkConnector`] and [`SinkTask`]. The worker commits the sink's offsets only
//! as far as [`SinkTask::pre_commit`] reports them durable.
//!
//! A connector has no Kafka client: the worker creates topics, writes and reads records, and
//! restarts failed tasks. Comments cite rules such as P4 from `internals/invariants.md`.
//!
//! A change record carries its place in the source's history in the [`Hw`] header:
//!
//! ```
//! use highwater_connector::{Generation, Hw, RecordId};
//!
//! let hw = Hw {
//!     generation: Generation::from_bits(7),
//!     lane: Some("pg".to_owned()),
//!     position: "00000000/01A2B3C8".to_owned(),
//!     index: 4,
//!     part: 0,
//!     commit_time_us: Some(1_793_000_000_000_000),
//!     table_version: Some(2),
//!     xid: Some("742".to_owned()),
//!     count: None,
//!     repeats_from_us: None,
//! };
//! let read_back = Hw::decode(&hw.encode())?;
//! assert_eq!(read_back, hw);
//! assert_eq!(hw.record_id().to_string(), "0000000000000007:00000000/01A2B3C8:4:0");
//! # Ok::<(), highwater_connector::HwError>(())
//! ```

mod allowed_paths;
pub mod definitions;
mod dialect;
mod error;
mod feature;
mod finding;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod header;
mod hold;
mod identity;
mod json;
mod json_scanner;
mod offset;
mod offset_move;
mod operator_action;
mod path;
mod record;
pub mod remedy;
pub mod rows;
mod sink;
mod source;
mod stale;
mod table;
mod translation;
mod url;
mod value_format;

pub use allowed_paths::{AllowedPaths, identity};
pub use dialect::Dialect;
pub use error::{CONNECTOR_NAME, ConnectorError, ErrorKind, Retry, by_itself};
pub use feature::{ClassNames, FEATURE_MISSING, Feature, MissingClass, MissingFeature};
pub use finding::{Finding, SOURCE_BUSY, Severity};
pub use header::generation::{GENERATION_HEADER, Generation, GenerationMark};
pub use header::hw::{HW_HEADER, Hw, HwError, RecordId};
pub use header::states::{ColumnStates, STATES_HEADER};
pub use header::tail::{TAIL_HEADER, Tail, TailEntry};
pub use highwater_config::{
    Config, ConfigDef, ConfigKey, Importance, KeyType, Problem, files, is_connection_string, keys,
    mask_connection_string, mask_url_passwords, nearest, patterns, url_passwords, yaml,
};
pub use highwater_connect_data::{
    DataError, Decimal, Header, Logical, Schema, SchemaAndValue, Struct, Type, Value, json_string,
    text,
};
pub use highwater_protocol::TopicPartition;
pub use hold::{Claim, Fact, Hold, SourceObject};
pub use identity::{
    Bounds, Cascade, CascadeColumn, HiddenColumn, KeyAction, Limit, NO_CASCADE_HEADER, Parent,
    QualifiedColumn, TableIdentity,
};
pub use json::Json;
pub use json_scanner::JsonScanner;
pub use offset::{Position, SourceOffset, SourcePartition};
pub use offset_move::{
    DeliveredRecord, MovePlan, MoveTarget, RecordCount, Redelivery, RedeliveryCount,
    RedeliveryFilter, start_over_remedy,
};
pub use operator_action::{ActionWrite, OperatorAction, Outcome, SideTopics};
pub use path::{DEBEZIUM_DEFAULTS, IGNORED, RecordPath};
pub use record::{
    NEW_KEY_HEADER, OLD_KEY_HEADER, OtherKey, RecordKind, RecordValues, SourceItem, SourceRecord,
    ValueRecord,
};
pub use sink::operations::{
    Attempt, AttemptContent, AttemptedRow, Replay, RequestRepeater, Resender, RuleSettings,
    SampleRow, WorkerOptions,
};
pub use sink::rebuild_store::{
    RebuildEdit, RebuildLedger, RebuildStore, SourceReads, TableRebuild,
};
pub use sink::removal_evidence::{LastMove, RemovalEvidence, RestartHistory};
pub use sink::{
    Begin, LogRecord, Receipt, SinkConnector, SinkContext, SinkFailure, SinkOffsets, SinkProgress,
    SinkRecord, SinkTask, SourceBarrier,
};
pub use source::{
    ExactlyOnce, LoggedRecord, OffsetChange, OffsetDecision, OwnRecord, RecordForm, Retention,
    Routing, SideTopic, SkippedRow, SourceConnector, SourceTask, Start, TaskStore, Topics, Writers,
};
pub use stale::StaleTable;
pub use table::{
    Column, TableDescription, TableKey, contained_name, name_part, name_parts, qualified_name,
    schema_topic,
};
pub use translation::{PropertyOutcome, Translated, Translation};
pub use url::{
    FindingCause, LostPosition, RECOVERY_POLICY, SnapshotGap, SourceKind, UrlForm, UrlSettings,
    name_pattern, wildcard_pattern,
};
pub use value_format::ValueFormat;
