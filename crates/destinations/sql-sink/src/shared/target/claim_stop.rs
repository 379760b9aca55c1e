//! Defines the stored record of a source table that is stopped because its target table is not the sink's.
//!
//! The sink leaves out the rows of such a table. Once it may claim the table, it requests a *read*: a
//! new snapshot, which replaces the copy's rows.

use serde::{Deserialize, Serialize};

use crate::shared::record::TableName;

/// A part of a table's `TableState`, from the failed claim until the end of the read that follows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ClaimStop {
    /// The id of the table's mapping.
    pub(crate) table_id: String,
    pub(crate) claim: PendingClaim,
    /// Whether a read has begun, so that the table's records are written again.
    #[serde(default)]
    pub(crate) is_resumed: bool,
    /// Whether an operator has agreed that the read replaces the rows of the claimed table.
    #[serde(default)]
    pub(crate) has_consent: bool,
}

/// The target table that a stopped source table needs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PendingClaim {
    pub(crate) table: TableName,
    /// Whether the source table has a copy that must be given this name.
    pub(crate) is_rename: bool,
}

impl ClaimStop {
    pub(crate) fn new(table_id: &str, claim: PendingClaim) -> Self {
        Self { table_id: table_id.to_owned(), claim, is_resumed: false, has_consent: false }
    }
}
