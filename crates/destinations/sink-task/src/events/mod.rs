//! The decisions that all destinations of events share. No I/O.
//!
//! An event reports what the application did (rule R17), and no snapshot repairs a destination. The only
//! snapshot rows that it can get are the *first rows*: a table's rows at the destination's start. So a
//! *gap*, a record which reports that the source has missed changes, becomes a warning in `missed`.

mod missed;

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::defaults;
use highwater_cdc::rules::events::outbox::Outbox;
use highwater_cdc::rules::events::{FirstRows, is_event};
use highwater_cdc::schema::MERGED_HEADER;
use highwater_connector::LogRecord;

pub use self::missed::MissedChanges;

/// The settings and the state that decide which records are a destination's events.
pub struct EventSelector<'a> {
    /// `None` unless the destination begins with the first rows.
    pub first_rows: Option<&'a mut FirstRows>,
    /// The destination's outbox.
    pub outbox: Option<&'a Outbox>,
    /// Whether the destination has a list of tables.
    pub lists_tables: bool,
    /// Receives the warnings.
    pub missed: &'a mut MissedChanges,
}

impl EventSelector<'_> {
    /// Returns true if the destination gets a record, and warns of the changes that it has missed.
    /// `shows` applies the destination's own rules. Each table's records must arrive in order.
    pub fn select(
        self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
        shows: impl Fn(&ChangeEvent<'_>) -> bool,
    ) -> bool {
        let Self { first_rows, outbox, lists_tables, missed } = self;
        let is_first_row = first_rows.is_some_and(|it| it.admits(record, change));
        if record.headers.iter().any(|(name, _)| name == MERGED_HEADER) {
            // The record is tested as a gap, because it can replace any operation on any row.
            let mut gap = change.clone();
            gap.operation = Operation::Gap;
            if shows(&gap) {
                missed.note_merged(change.qualified_table());
            }
        }

        let is_wanted = (is_first_row || is_event(record, change)) && shows(change);
        if !is_wanted || change.operation != Operation::Gap {
            return is_wanted;
        }
        // This gap only reports that existing rows have a new column's default, which is no event.
        let code = change.envelope.code.as_deref();
        if code == Some(defaults::CODE) {
            return false;
        }

        let name = match outbox {
            Some(outbox) => outbox.gap_name(change, lists_tables),
            None => Some(change.qualified_table().unwrap_or(missed::ANY_TABLE)),
        };
        if name.is_some() {
            missed.note_gap(record, name, code.unwrap_or("a gap"));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::TopicPartition;
    use serde_json::json;

    use super::*;

    /// Returns whether a record of the log, or else of a snapshot, is sent, and the number of warnings.
    fn select(
        operation: &str,
        is_logged: bool,
        first_rows: Option<&mut FirstRows>,
    ) -> (bool, usize) {
        let lane = if is_logged { r#""lane":"log","# } else { "" };
        let hw = format!(r#"{{"v":1,"g":"07",{lane}"pos":"1","i":0,"tv":1}}"#);
        let source = json!({ "connector": "postgresql", "schema": "s", "table": "t" });
        let value = json!({ "op": operation, "after": { "id": 1 }, "source": source }).to_string();
        let record = LogRecord {
            from: TopicPartition::new("shop", 0),
            offset: 0,
            timestamp: 0,
            key: None,
            value: Some(value.into()),
            headers: vec![("hw".to_owned(), hw.into())],
        };
        let change =
            ChangeEvent::decode(0, None, record.value.as_deref(), &record.headers).unwrap();

        let mut missed = MissedChanges::default();
        let selector =
            EventSelector { first_rows, outbox: None, lists_tables: false, missed: &mut missed };
        (selector.select(&record, &change, |_| true), missed.warnings().count())
    }

    #[test]
    fn only_a_gap_in_the_changes_is_reported() {
        assert_eq!(select("c", true, None), (true, 0));
        assert_eq!(select("gap", true, None), (true, 1));
        for operation in ["snapshot_begin", "r", "gap"] {
            assert_eq!(select(operation, false, None), (false, 0), "{operation}");
        }
    }

    #[test]
    fn a_gap_that_replaces_a_first_row_is_reported() {
        let mut first_rows = FirstRows::default();
        assert_eq!(select("r", false, Some(&mut first_rows)), (true, 0));
        assert_eq!(select("gap", false, Some(&mut first_rows)), (true, 1));
    }
}
