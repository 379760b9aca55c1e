//! Follows the first copy of a sink that reads its snapshots while the source writes them. No I/O.
//!
//! A new sink normally waits until the trail holds a complete snapshot of every table. In a crowded
//! log those may never fit at once. The sink then starts at the trail's end and takes each baseline
//! as it arrives, so that the log can free the records that it has confirmed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_cdc::baseline::{self, Ancestors, Missing, ReadState, SnapshotIndex, is_baseline};
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::repair;
use highwater_connector::LogRecord;
use parking_lot::Mutex;

/// The end of a copy that is not complete yet.
pub(crate) const UNFINISHED: i64 = i64::MAX;

pub(crate) type SharedFill = Arc<Mutex<Fill>>;

/// The snapshots that one sink has read. A replay of its records gets the same decisions, so the
/// state can outlive a restart of the task.
#[derive(Debug)]
pub(crate) struct Fill {
    /// The offset at which the copy began.
    origin: i64,
    /// The tables that were captured at the start. Their changes are hidden before their snapshots.
    listed: BTreeSet<String>,
    /// Whether the target may have tables from an earlier attempt, which must follow their DDL.
    is_repeated: bool,
    /// The offset of each table's first begin mark.
    begun: BTreeMap<String, i64>,
    /// Unlike the trail's own index, this one keeps the marks that retention has deleted.
    index: SnapshotIndex,
    /// The offset at which the copy is complete, or [`UNFINISHED`].
    until: i64,
}

impl Fill {
    pub(crate) fn new(origin: i64, listed: BTreeSet<String>, is_repeated: bool) -> Self {
        let mut index = SnapshotIndex::default();
        index.advance(origin);
        Self { origin, listed, is_repeated, begun: BTreeMap::new(), index, until: UNFINISHED }
    }

    /// Returns the first offset that the sink has not read.
    pub(crate) const fn next_offset(&self) -> i64 {
        self.index.next_offset()
    }

    /// Returns the offset at which the copy is complete, or [`UNFINISHED`].
    pub(crate) const fn until(&self) -> i64 {
        self.until
    }

    /// Returns true if a sink that resumes at `position` skips nothing that this state has counted.
    pub(crate) const fn covers(&self, position: i64) -> bool {
        self.origin <= position && position <= self.next_offset()
    }

    /// Notes that the sink has read every record before `position`.
    pub(crate) fn advance(&mut self, position: i64) {
        self.index.advance(position);
    }

    /// Starts again at `position`, because the sink has missed records before it.
    pub(crate) fn restart(&mut self, position: i64) {
        *self = Self::new(position, std::mem::take(&mut self.listed), true);
    }

    /// Returns true if the sink receives this record.
    pub(crate) fn admits(&mut self, record: &LogRecord, event: Option<&ChangeEvent<'_>>) -> bool {
        let LogRecord { offset, key, value, headers, .. } = record;
        let is_baseline = is_baseline(headers);
        // The sink's own repairs no longer have the baseline's header.
        if is_baseline && headers.iter().any(|(name, _)| name == repair::HEADER) {
            return false;
        }
        if *offset >= self.until {
            return !is_baseline;
        }

        // This sink empties its table at a baseline's begin mark too, so the index must not count
        // an earlier snapshot from there on.
        let mut plain = headers.clone();
        plain.retain(|(name, _)| name != baseline::HEADER);
        self.index.observe(*offset, key.as_deref(), value.as_deref(), &plain);
        let Some((event, table)) = event.and_then(|it| Some((it, it.qualified_table()?))) else {
            return true;
        };
        if event.operation == Operation::SnapshotBegin {
            self.begun.entry(table.to_owned()).or_insert(*offset);
        }

        let has_begun = self.begun.get(table).is_some_and(|begin| begin <= offset);
        let needs_no_rows =
            !self.listed.contains(table) || self.is_repeated && event.operation == Operation::Ddl;
        has_begun || needs_no_rows && !is_baseline
    }

    /// Ends the copy if the sink has read a complete snapshot of every `wanted` table.
    ///
    /// # Errors
    /// The tables that it still needs.
    pub(crate) fn finish(
        &mut self,
        wanted: &BTreeMap<String, ReadState>,
        ancestors: &Ancestors,
    ) -> Result<(), Missing> {
        baseline::plan(&self.index, wanted, ancestors)?;
        self.until = self.until.min(self.next_offset());
        Ok(())
    }

    /// Returns a text that changes whenever the sink reads a snapshot mark.
    pub(crate) fn fingerprint(&self) -> String {
        format!("fill/{}/{}", self.origin, self.index.marks_end())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use highwater_connector::TopicPartition;
    use serde_json::json;

    use super::*;

    const BASELINE: &[&str] = &[baseline::HEADER];

    fn admits(fill: &mut Fill, offset: i64, op: &str, table: &str, marks: &[&str]) -> bool {
        let source = json!({ "schema": "s", "table": table });
        let value = json!({ "op": op, "after": { "id": 1 }, "source": source });
        let hw = Bytes::from(r#"{"v":1,"g":"07","pos":"1","i":0,"tv":1}"#);
        let marks = marks.iter().map(|name| ((*name).to_owned(), Bytes::from("1")));
        let record = LogRecord {
            from: TopicPartition::new("shop", 0),
            offset,
            timestamp: 0,
            key: None,
            value: Some(value.to_string().into()),
            headers: marks.chain([("hw".to_owned(), hw)]).collect(),
        };
        let event = ChangeEvent::decode(offset, None, record.value.as_deref(), &record.headers);
        fill.admits(&record, Some(&event.unwrap()))
    }

    fn missing(fill: &mut Fill) -> Vec<String> {
        let wanted = ["s.a", "s.b"].map(|table| (table.to_owned(), ReadState::Idle)).into();
        fill.finish(&wanted, &Ancestors::default()).err().unwrap_or_default().to_request
    }

    fn fill() -> Fill {
        Fill::new(10, ["s.a".to_owned(), "s.b".to_owned()].into(), false)
    }

    #[test]
    fn a_table_starts_at_its_begin_mark_and_a_replay_is_decided_alike() {
        let mut fill = fill();
        for _ in 0..2 {
            assert!(!admits(&mut fill, 10, "r", "a", BASELINE), "its begin mark was missed");
            assert!(!admits(&mut fill, 11, "snapshot_end", "a", BASELINE));
            assert!(!admits(&mut fill, 12, "c", "b", &[]));
            assert!(admits(&mut fill, 13, "snapshot_begin", "b", BASELINE));
            assert!(admits(&mut fill, 14, "c", "b", &[]));
            assert!(admits(&mut fill, 15, "snapshot_end", "b", BASELINE));
            assert!(admits(&mut fill, 16, "c", "new", &[]));
            assert_eq!(missing(&mut fill), ["s.a"]);
        }
        assert!(fill.covers(10) && fill.covers(17) && !fill.covers(9) && !fill.covers(18));
    }

    #[test]
    fn the_copy_ends_only_while_no_table_is_emptied() {
        let mut fill = fill();
        for (offset, table) in [(10, "a"), (12, "b")] {
            admits(&mut fill, offset, "snapshot_begin", table, BASELINE);
            admits(&mut fill, offset + 1, "snapshot_end", table, BASELINE);
        }
        assert!(admits(&mut fill, 14, "snapshot_begin", "a", BASELINE));
        assert_eq!((missing(&mut fill), fill.until()), (vec!["s.a".to_owned()], UNFINISHED));
        admits(&mut fill, 15, "snapshot_end", "a", BASELINE);
        assert!(!admits(&mut fill, 16, "snapshot_begin", "b", &[baseline::HEADER, repair::HEADER]));
        assert_eq!((missing(&mut fill), fill.until()), (vec![], 16));
        assert!(!admits(&mut fill, 17, "snapshot_begin", "a", BASELINE));
        fill.restart(30);
        assert_eq!(missing(&mut fill), ["s.a", "s.b"]);
    }
}
