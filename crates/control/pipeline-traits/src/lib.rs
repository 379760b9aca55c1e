//! The vocabulary that pipelines share with the systems below them and the interfaces above them.
//! No row passes through this crate.
//!
//! - [`kind`]: the traits that a destination implements to take part in pipelines.
//! - [`operator`], [`server`]: the user of an operation, and the REST API with that user's rights.
//! - `client`: typed calls of that API for connectors and streams.
//! - [`endpoint`], [`login`], [`cluster`]: direct access to databases and to the log.
//! - [`connector`], [`selection`], [`host`]: stored configurations, their tables, and allow-lists.
//! - `documents`: the setting that nests tables in each other.
//! - `topology`, `ownership`: the readers and writers of a topic, and the proof that allows its deletion.
//! - [`error`], [`mod@remedy`], [`text`], [`units`]: errors and messages.
//!
//! ```
//! use highwater_pipeline_traits::error::CommandError;
//! use highwater_pipeline_traits::remedy::RENAME;
//!
//! let error = CommandError::usage("the name is taken").remedy(RENAME);
//! assert_eq!(error.remedy, "add --name NAME");
//! assert_eq!(error.details.remedy.form, "choose another name");
//! ```

mod choice;
mod client;
pub mod cluster;
pub mod connector;
mod documents;
pub mod endpoint;
pub mod error;
pub mod host;
mod in_place;
pub mod kind;
pub mod login;
pub mod operator;
mod ownership;
mod refill;
pub mod remedy;
pub mod selection;
pub mod server;
pub mod text;
mod topology;
pub mod units;
pub use highwater_api::snapshots::SnapshotCause;
pub use highwater_api::{ConnectorState, ConnectorStatus};

pub use choice::yaml_scalar;
pub use client::{Client, ListedStream, if_found};
pub use in_place::InPlaceChange;
pub use ownership::claims::{TopicClaims, TopicRole, table_topics};
pub use ownership::inspection::{
    ClusterInspector, GroupReads, LogInspector, delete_topics, judge_topics, refusal_of,
};
pub use ownership::verdict::{KeepReason, RecordAuthor, TopicEvidence, TopicVerdicts};
pub use refill::{kept_rows_error, request_automatic_snapshots};
pub use server::cutovers::{cut_over_sinks, record_cutover};
pub use server::plugins::{ConfigValidation, PluginKey, ValidationAdditions};
pub use topology::{
    SourceTopics, TopicUse, TopicUser, TopicUserKind, TopicWriters, Topology, reads_only,
    topics_read,
};
