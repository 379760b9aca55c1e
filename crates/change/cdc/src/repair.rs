//! A repair: a read of some rows of a table for one destination. No I/O.
//!
//! A repair runs as a [baseline](crate::baseline), so its records are ordered among the changes, and
//! every stream and sink skips them. They also carry [`HEADER`], with the name of the one sink that
//! must receive them.
//!
//! A row that only the destination has is removed before the rows are read, and the condition
//! includes its key. If the source has gained that key meanwhile, the read restores the row.

use bytes::Bytes;
use highwater_connector::{LogRecord, NO_CASCADE_HEADER, SourceRecord};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::schema::TableSchema;
use crate::source::Job;
use crate::{Cell, baseline};

/// The name of the header that has the sink for which a record was written.
pub const HEADER: &str = crate::header_names::REPAIR;

/// The name of the header that has the envelope of a removal. The record's own value is not a
/// delete, because a Kafka client that ignores headers would mistake it for a delete by the application.
pub(crate) const REMOVAL_HEADER: &str = crate::header_names::REPAIR_REMOVAL;

/// The statement of the `ddl` record that carries a removal.
pub(crate) const REMOVAL_STATEMENT: &str = "-- repair of one destination";

const SIGNAL_TYPE: &str = "repair";

/// The request for a repair of one table. Its JSON is a stored format: fields may only be added.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Repair {
    /// A text that no other repair has.
    pub id: String,
    /// The sink's name.
    pub sink: String,
    /// The table's qualified name.
    pub table: String,
    /// The SQL condition of the rows. Without one, the table is read whole, between marks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// The columns of each key in `removals`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key_columns: Vec<String>,
    /// The keys of the rows to remove, as the source prints them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removals: Vec<Vec<String>>,
}

#[derive(Deserialize)]
struct RepairSignal {
    #[serde(rename = "type")]
    kind: String,
    repair: Repair,
}

impl Repair {
    /// Returns the value of the record that requests this repair in the source's signals topic.
    pub fn signal(&self) -> String {
        json!({ "id": self.id, "type": SIGNAL_TYPE, "repair": self }).to_string()
    }

    pub(crate) fn of_signal(value: &[u8]) -> Option<Self> {
        let RepairSignal { kind, repair } = serde_json::from_slice(value).ok()?;
        (kind == SIGNAL_TYPE).then_some(repair)
    }

    /// Returns the job that reads the rows. `cursor` must suit the condition.
    ///
    /// The request is stored as the baseline's id, so an earlier release runs the job as a baseline
    /// that no sink receives.
    pub(crate) fn into_job<C: Default>(mut self, cursor: C) -> Job<C> {
        let condition = self.condition.take();
        Job { condition, baseline: Some(json!(self).to_string()), cursor, ..Job::default() }
    }

    /// Returns the repair that a job performs, if it is one. The job has its condition.
    pub fn of_job<C>(job: &Job<C>) -> Option<Self> {
        serde_json::from_str(job.baseline.as_deref()?).ok()
    }

    /// Addresses a record of the job to the sink. A schema change stays a record for everyone.
    pub fn address(&self, record: &mut SourceRecord) {
        if record.headers.iter().any(|(name, _)| *name == baseline::HEADER) {
            record.headers.push((HEADER, Bytes::from(self.sink.clone())));
        }
    }

    /// Returns the old row of a removal. Returns `None` unless `key` is exactly the table's key,
    /// because a part of a key could match other rows.
    pub(crate) fn old_row<'a>(
        &self,
        table: &TableSchema,
        key: &'a [String],
    ) -> Option<Vec<Cell<'a>>> {
        let mut row = vec![Cell::Absent; table.columns().len()];
        for (index, column) in table.key_columns() {
            let at = self.key_columns.iter().position(|name| **name == *column.name)?;
            row[index] = Cell::Text(key.get(at)?);
        }
        (!key.is_empty() && table.key_columns().count() == key.len()).then_some(row)
    }
}

/// Turns a record that is addressed to `sink` into the snapshot row, mark or delete that it
/// carries. Leaves any other record unchanged.
#[inline]
pub fn receive(record: &mut LogRecord, sink: &str) {
    let headers = &mut record.headers;
    if !headers.iter().any(|(name, value)| name == HEADER && value == sink.as_bytes()) {
        return;
    }

    headers.retain(|(name, _)| name != baseline::HEADER);
    if let Some(at) = headers.iter().position(|(name, _)| name == REMOVAL_HEADER) {
        record.value = Some(headers.remove(at).1);
        // The source ran no foreign key action, and the children have repairs of their own.
        headers.push((NO_CASCADE_HEADER.to_owned(), Bytes::from_static(b"1")));
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::TopicPartition;

    use super::*;

    fn record(headers: &[(&str, &'static str)]) -> LogRecord {
        LogRecord {
            from: TopicPartition::new("shop", 0),
            offset: 7,
            timestamp: 0,
            key: None,
            value: Some("carrier".into()),
            headers: headers.iter().map(|(name, it)| ((*name).to_owned(), (*it).into())).collect(),
        }
    }

    #[test]
    fn only_the_named_sink_receives_a_removal() {
        let headers = [(baseline::HEADER, "1"), (HEADER, "replica"), (REMOVAL_HEADER, "delete")];
        for (sink, value, is_skipped) in
            [("replica", "delete", false), ("replica-2", "carrier", true), ("", "carrier", true)]
        {
            let mut record = record(&headers);
            receive(&mut record, sink);
            assert_eq!(record.value.as_deref(), Some(value.as_bytes()), "{sink}");
            assert_eq!(baseline::is_baseline(&record.headers), is_skipped, "{sink}");
        }
    }

    #[test]
    fn the_id_of_a_baseline_is_no_repair() {
        for id in ["4f2a", "7", "{}", r#""replica""#] {
            let job = Job::<()> { baseline: Some(id.to_owned()), ..Job::default() };
            assert_eq!(Repair::of_job(&job), None, "{id}");
        }
    }
}
