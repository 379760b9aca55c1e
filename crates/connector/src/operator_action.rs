//! Source-specific reports and operator actions. The worker supplies the stored state and performs
//! the writes, so a source needs no Kafka client and the command line needs no database
//! credentials.

use async_trait::async_trait;
use bytes::Bytes;
use serde_json::Value;

use crate::{ConnectorError, OwnRecord, SourceOffset};

/// Read access to a connector's side topics while it builds a report.
#[async_trait]
pub trait SideTopics: Send + Sync {
    /// Passes all records of a topic to `take` in order. A missing topic counts as empty.
    ///
    /// # Errors
    /// If the log cannot be read.
    async fn read(
        &self,
        topic: &str,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError>;
}

/// An action that an operator requests.
#[derive(Clone, Debug)]
pub struct OperatorAction {
    /// The action's name, such as `resnapshot`.
    pub name: String,
    /// The arguments, as a JSON object.
    pub arguments: Value,
    /// The stored offset.
    pub offset: Option<SourceOffset>,
}

/// The plan for an [`OperatorAction`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// The records and offsets to write, in order. The worker waits for each acknowledgement before
    /// the next write.
    pub writes: Vec<ActionWrite>,
    /// The response to the operator, as a JSON object.
    pub answer: Value,
}

/// One write of an [`Outcome`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ActionWrite {
    /// A record in a side topic.
    Record {
        /// The topic.
        topic: String,
        /// The encoded record key.
        key: Bytes,
        /// The encoded record value.
        value: Bytes,
    },
    /// A new offset. The worker stops the connector, plans the action again with the offset stored
    /// by then, and applies that second plan.
    Offset {
        /// The offset to store.
        offset: SourceOffset,
        /// The reason, which is stored with the offset.
        reason: String,
    },
}

impl Outcome {
    /// Returns whether the plan writes an offset, which requires a stopped connector.
    pub fn moves_offset(&self) -> bool {
        self.writes.iter().any(|write| matches!(write, ActionWrite::Offset { .. }))
    }
}
