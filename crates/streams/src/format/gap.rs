//! The gap record, which reports missing records and both ends of the gap (rule S3).

use serde_json::{Value, json};

use crate::resource::encoding::Encoding;
use crate::resource::metafields::Meta;

/// Records that a client will not receive.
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
    /// The client lost a grant that it had when its position was issued. That data is omitted from
    /// here on.
    Withdrawn,
    /// The rest of a transaction is missing, because the source began a new delivery history
    /// (generation) in the middle of it, for example after an offset move.
    Cut,
}

impl Gap {
    /// Builds the gap record. It has no `pos`, so the client keeps its previous position until it
    /// processes another record.
    pub(crate) fn record(self, encoding: &Encoding) -> Value {
        let op_type = encoding.meta_fields.name_or_default(Meta::OpType);
        let told = |code: &str, what: &str| json!({op_type: "GAP", "code": code, "what": what});
        match self {
            Self::Withdrawn => told(
                "grant_withdrawn",
                "data that is no longer granted is omitted from this point on",
            ),
            Self::Cut => told(
                "transaction_incomplete",
                "the source restarted in the middle of a transaction",
            ),
            Self::Purged { after, until } => {
                let what = format!(
                    "records between offset {after} and offset {until} were deleted and cannot be delivered"
                );
                let mut record = told("records_purged", &what);
                record["after_offset"] = json!(after.to_string());
                record["until_offset"] = json!(until.to_string());
                record
            }
        }
    }
}
