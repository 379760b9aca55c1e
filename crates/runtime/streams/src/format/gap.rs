//! The `GAP` record, which tells a client that it has missed records.
//!
//! For deleted records, it gives the offsets before and after the gap (rule S3 in
//! `internals/invariants.md`).

use serde_json::{Value, json};

use crate::resource::encoding::Encoding;
use crate::resource::metafields::Meta;

/// The reason why a client will not receive some records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Gap {
    /// The records were deleted from the log.
    Purged {
        /// The last offset before the gap, which is the one that the client had reached. It is -1
        /// if the client began at a timestamp.
        after: i64,
        /// The first offset after the gap, where delivery resumes.
        until: i64,
    },
    /// The client has lost a read permission since its resume token was issued. The tables or
    /// columns that the permission covered are no longer delivered.
    Withdrawn,
    /// The rest of a transaction will never arrive, because the source connector restarted from a
    /// different position in the middle of the transaction.
    ///
    /// This happens, for example, when an operator moves the connector's offset.
    Cut,
    /// A table has new key columns, so its existing rows belong to other shards.
    ShardKeyChanged,
}

impl Gap {
    /// Builds the `GAP` record. It has no resume token (`pos`), so the client keeps its previous
    /// token until it processes another record.
    pub(crate) fn record(self, encoding: &Encoding) -> Value {
        let op_type = encoding.meta_fields.name_or_default(Meta::OpType);
        let gap_record =
            |code: &str, what: &str| json!({op_type: "GAP", "code": code, "what": what});
        match self {
            Self::Withdrawn => gap_record(
                "grant_withdrawn",
                "data that is no longer granted is omitted from this point on",
            ),
            Self::ShardKeyChanged => gap_record(
                "shard_key_changed",
                "the key columns of a table changed, so its existing rows belong to other shards",
            ),
            Self::Cut => gap_record(
                "transaction_incomplete",
                "the source restarted in the middle of a transaction",
            ),
            Self::Purged { after, until } => {
                let what = format!(
                    "records between offset {after} and offset {until} were deleted and cannot be delivered"
                );
                let mut record = gap_record("records_purged", &what);
                record["after_offset"] = json!(after.to_string());
                record["until_offset"] = json!(until.to_string());
                record
            }
        }
    }
}
