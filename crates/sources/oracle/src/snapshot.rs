//! The snapshot progress that is stored in the Oracle connector's offset. The snapshot logic itself
//! is in [`highwater_cdc::snapshot`].

pub(crate) mod repair;

use highwater_cdc::snapshot::Progress;
pub use highwater_cdc::snapshot::{Pending, SnapshotMode, SnapshotSettings};

use crate::{Code, OracleError};

/// The progress of a snapshot: the offset's field `snapshot`.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Snapshot(pub(crate) Progress);

impl Snapshot {
    /// Parses the offset's `snapshot` field, if present.
    ///
    /// # Errors
    /// Fails with CDC-3002 if it is invalid or has another version.
    pub fn read(block: Option<&str>) -> Result<Self, OracleError> {
        Progress::read(block).map(Self).map_err(|fault| {
            OracleError::new(
                Code::Corruption,
                format!("cannot read the snapshot field of the offset: {fault}"),
                "run the release that wrote the offset; or remove the field with highwater offsets set \
                 --remove snapshot, and request the tables with highwater oracle resnapshot",
            )
        })
    }

    /// Returns the JSON text of the offset's `snapshot` field.
    pub fn write(&self) -> String {
        self.0.write()
    }

    /// Describes a running snapshot in one sentence.
    pub fn explain(&self) -> Option<String> {
        self.0.explain()
    }

    /// Returns true if the snapshot still has rows to read.
    pub const fn is_running(&self) -> bool {
        self.0.is_running()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frontier_in_another_order_is_not_used() {
        let block = r#"{"v":1,"tables":{"A.B":{"by":["ID"],"frontier":["7"]}}}"#;
        assert_eq!(Snapshot::read(Some(block)).unwrap().0.frontier("A.B", &[]), None);
        assert_eq!(Snapshot::read(Some(r#"{"v":2}"#)).unwrap_err().code, Code::Corruption);
    }
}
