//! Source-specific reports and operator actions. The worker supplies the stored state and performs
//! the writes, so a source needs no Kafka client and the command line needs no database
//! credentials.

use async_trait::async_trait;
use bytes::Bytes;
use serde_json::Value;

use crate::{ConnectorError, OwnRecord, SourceOffset};

/// Read access to a connector's auxiliary topics, such as its journal, for building a report.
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

    /// Returns the number of a topic's partitions, if it is known.
    ///
    /// # Errors
    /// If the log is unreachable.
    async fn partition_count(&self, _topic: &str) -> Result<Option<i32>, ConnectorError> {
        Ok(None)
    }
}

/// An action that an operator requests.
#[derive(Clone, Debug)]
pub struct OperatorAction {
    /// The action's name, such as `resnapshot`.
    pub name: String,
    /// The arguments, as a JSON object.
    pub arguments: Value,
    /// The connector's currently stored offset, if it has one.
    pub offset: Option<SourceOffset>,
}

/// The plan for an [`OperatorAction`]: the writes that the worker must perform, and the response to
/// the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// The records and offsets to write, in order. The worker waits for each acknowledgement before
    /// the next write.
    pub writes: Vec<ActionWrite>,
    /// The response to the operator, as a JSON object.
    pub answer: Value,
}

/// A record or an offset that the worker writes to carry out an operator's action.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ActionWrite {
    /// Writes a record to one of the connector's auxiliary topics.
    Record {
        /// The name of the topic to write the record to.
        topic: String,
        /// The encoded record key.
        key: Bytes,
        /// The encoded record value.
        value: Bytes,
    },
    /// Stores a new offset for the connector.
    ///
    /// The worker first stops the connector. It then plans the action again from the final stored
    /// offset, and applies that second plan.
    Offset {
        /// The offset to store.
        offset: SourceOffset,
        /// The reason for the offset change, which is stored with the offset.
        reason: String,
    },
}

impl Outcome {
    /// Returns whether the plan writes an offset, which requires a stopped connector.
    pub fn moves_offset(&self) -> bool {
        self.writes.iter().any(|write| matches!(write, ActionWrite::Offset { .. }))
    }
}
