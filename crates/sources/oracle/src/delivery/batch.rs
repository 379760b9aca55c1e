//! Batching of small database transactions into one Kafka transaction, because each Kafka
//! transaction costs a commit and an offset write.

use highwater_connector::SourceItem;

use super::emission::size;

/// Size limits of a Kafka transaction. Once a limit is reached, the Kafka transaction ends at the
/// next database commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchLimits {
    /// Number of records at which a Kafka transaction ends (`cdc.eos.batch.max.records`).
    pub records: u64,
    /// Number of bytes at which a Kafka transaction ends (`cdc.eos.batch.max.bytes`).
    pub bytes: u64,
}

impl BatchLimits {
    /// Merges the database transactions of one poll into larger Kafka transactions by clearing the
    /// boundary flags between them. The last boundary is kept, so that no record waits for a later
    /// poll.
    pub fn join(self, items: &mut [SourceItem]) {
        let mut records = 0;
        let mut bytes = 0;
        // The latest boundary below the limits. It is cleared if another boundary follows.
        let mut removable_boundary: Option<&mut bool> = None;
        for item in items {
            let SourceItem::Record(record) = item else { continue };
            records += 1;
            bytes += size(record);
            if !record.boundary {
                continue;
            }
            if let Some(earlier) = removable_boundary.take() {
                *earlier = false;
            }
            if records >= self.records || bytes >= self.bytes {
                (records, bytes) = (0, 0);
            } else {
                removable_boundary = Some(&mut record.boundary);
            }
        }
    }
}
