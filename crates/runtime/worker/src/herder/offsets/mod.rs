//! Reads and changes connectors' stored offsets, for the REST path `/connectors/{name}/offsets`.
//!
//! `reader` reads them. `editor` checks that the connector is stopped and changes a source's offsets.
//! `sink` changes those of a sink's consumer group.

mod editor;
mod reader;
mod sink;

pub(crate) use editor::OffsetEditor;
pub(crate) use reader::OffsetReader;
pub(crate) use sink::{OFFSET, PARTITION, SinkOffsetEditor, TOPIC, parse_entry, stored_offset};

use highwater_connector::{SourceOffset, SourcePartition};

/// One entry of a request to change offsets: a partition and its new offset. An offset of `None`
/// resets the partition.
#[derive(Clone, Debug)]
pub(crate) struct WantedOffset {
    pub(crate) partition: SourcePartition,
    pub(crate) offset: Option<SourceOffset>,
}

/// The options and audit details of an offset change.
#[derive(Clone, Debug, Default)]
pub(crate) struct OffsetChangeOptions {
    /// Whether the new offset may skip changes that were not delivered. With `None`, the source
    /// connector decides.
    pub(crate) allow_skip: Option<bool>,
    /// The operator's reason, stored with the offset.
    pub(crate) reason: String,
    /// The authenticated user, for the history.
    pub(crate) who: Option<String>,
    /// The summary for the history, if a move plan provided one.
    pub(crate) summary: Option<String>,
    /// Whether a recovery makes the change without a person's consent.
    pub(crate) is_automatic: bool,
}
