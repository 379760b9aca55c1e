//! The checkpoint that each table commits with its rows, in a table property.

use highwater_connector::Generation;
use highwater_sink_task::KeptRows;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::defects::{self, Defects};
use super::evolve::Mapping;
use crate::catalog::LoadedTable;
use crate::error::{Error, Result};
use crate::format::Properties;
use crate::maintenance::FileNames;
use crate::table::Incidents;

const VERSION: u32 = 1;

/// The only field that all versions of a property have in common.
#[derive(Deserialize)]
struct PropertyVersion {
    #[serde(default)]
    version: serde_json::Value,
}

/// A value that is stored as versioned JSON in a table property.
pub(super) trait Stored: Serialize + DeserializeOwned {
    const PROPERTY: &str;

    fn decode(json: &str) -> std::result::Result<Self, String> {
        let PropertyVersion { version } =
            serde_json::from_str(json).map_err(|error| error.to_string())?;
        if version != VERSION {
            return Err(format!("this release does not support its version {version}"));
        }
        serde_json::from_str(json).map_err(|error| error.to_string())
    }

    fn read(table: &LoadedTable) -> Result<Option<Self>> {
        let stored = table.metadata.properties.get(Self::PROPERTY).map(|json| Self::decode(json));
        stored.transpose().map_err(|reason| {
            Error::Invalid(format!(
                "property {} of table {} is not readable: {reason}",
                Self::PROPERTY,
                table.name
            ))
        })
    }

    fn properties(&self) -> Result<Properties> {
        let mut value =
            serde_json::to_value(self).map_err(|error| Error::Invalid(error.to_string()))?;
        value["version"] = VERSION.into();
        Ok([(Self::PROPERTY.to_owned(), value.to_string())].into())
    }
}

/// The position and state of one copy, committed atomically with its rows.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    pub(super) connector: String,
    /// The id of the connector's cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cluster: Option<String>,
    /// The source table's qualified name.
    pub(super) source: String,
    pub(super) is_history: bool,
    /// The ledger's pass to which the offsets belong.
    pub(super) pass: String,
    /// The table has the effects of all records before this offset.
    pub(super) next_offset: i64,
    /// The highest timestamp of those records.
    pub(super) newest_timestamp: i64,
    /// The number of rounds that have changed the table.
    pub(super) commits: u64,
    /// The source's generation in which the mapping was made.
    pub(super) generation: Option<Generation>,
    pub(super) mapping: Mapping,
    /// False if no row was written since the table was created or truncated.
    pub(super) has_rows: bool,
    /// A copy of the ledger's defects, in case the ledger's commit fails.
    #[serde(with = "defects")]
    pub(super) defects: Defects,
    /// The rows that the last snapshot did not deliver, and that the table still has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) kept: Option<KeptRows>,
    /// Whether the first copy is unfinished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_copying: bool,
    /// The offset of the latest change that may still make the source snapshot the table again.
    /// The table is held until a barrier or a snapshot clears this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) doubt: Option<i64>,
    /// The source table's stamp when it was last read. Empty if that has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) stamp: Option<String>,
    /// Whether only a barrier can clear `doubt`. That is the case after a changed stamp, which can be
    /// newer than any snapshot read so far.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) needs_barrier: bool,
    /// Whether no barrier had covered the table's first stamp yet, so the next task requests one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_unchecked: bool,
    /// The source's time at the start of the last snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) read_time_us: Option<i64>,
    /// The writer's incidents that have already been recorded as defects.
    #[serde(default, skip_serializing_if = "Incidents::is_empty")]
    pub(super) incidents: Incidents,
    /// The per-table settings that applied at creation: the table name in their keys, and their text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) choice: Option<(String, String)>,
    /// The files of the table that a rebuild has replaced with this one, until they are deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) predecessor: Option<FileNames>,
}

impl Stored for Checkpoint {
    const PROPERTY: &str = "highwater.checkpoint";
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::sink::Ledger;

    fn check<T: Stored>(json: &str) {
        let written = &T::decode(json).unwrap().properties().unwrap()[T::PROPERTY];
        assert_eq!(written.parse::<Value>().unwrap(), json.parse::<Value>().unwrap());
        let later = T::decode(&json.replace(r#""version":1"#, r#""version":2"#));
        assert!(later.is_err_and(|reason| reason.contains("version 2")));
    }

    #[test]
    fn version_1_is_read_and_written_unchanged() {
        check::<Checkpoint>(
            r#"{"version":1,"connector":"c","cluster":"k",
            "source":"s.t","is_history":false,"pass":"p",
            "next_offset":9,"newest_timestamp":5,"commits":2,"generation":"0000000000000007",
            "has_rows":true,"defects":{"lost":1,"unfilled":2,"cascade":3,"missed_change":4},
            "mapping":{"table_id":"t","withheld":["2"],"last_field":2,"columns":[
            {"name":"a","id":"3","field":1,"former_id":"1","string_entry":"s.t.a"}]}}"#,
        );
        check::<Ledger>(
            r#"{"version":1,"owner":"o","clusters":["j","k"],"began_late":true,
            "pass":"p","topic":"shop","topic_id":"i","next_offset":9,
            "last_record":{"offset":8,"timestamp":5},"generation":"0000000000000007",
            "lane_marks":{"pg":["0/1",2,0]},"tables":{"s.t":{"table_id":"t","copy_id":"u","commits":2,
            "is_removed":false,"is_split":false,"snapshot_from":3,"defects":{"repeated":1,"skipped":4}}}}"#,
        );
    }

    #[test]
    fn a_ledger_keeps_its_last_direct_copy() {
        check::<Ledger>(
            r#"{"version":1,"owner":"o","began_late":false,"pass":"p","topic":"shop","topic_id":"i",
            "next_offset":9,"last_record":null,"generation":null,"lane_marks":{},"tables":{},
            "last_direct_copy":7}"#,
        );
    }
}
