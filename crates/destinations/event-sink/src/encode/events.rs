//! Selects the application's changes, and notes the changes that never reached the
//! topic, for `mode: events`. No I/O.

use std::collections::BTreeMap;

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::Aliases;
use highwater_cdc::rules::events::is_event;
use highwater_cdc::schema::{CHANGES_REPLACED, MERGED_HEADER};
use highwater_cdc::source::CodedWarning;
use highwater_connector::LogRecord;

use super::{Encoder, MAX_WARNINGS};
use crate::error::MISSED_CHANGES;
use crate::message::hashed_id;

/// Stands for the warnings beyond the limit, which those that are acknowledged must not hide.
const MORE_WARNINGS: &str = "the receiver has missed more changes than these warnings name";

impl Encoder {
    /// Returns true if a destination of events gets the record, and notes the changes that it has missed.
    pub(super) fn select_event(
        &mut self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> bool {
        let settings = &*self.settings;
        let is_first_row =
            settings.sends_first_rows && self.stops.first_rows.admits(record, change);
        let is_of_outbox =
            settings.outbox.as_ref().is_some_and(|it| it.has_change(change, aliases));
        let is_selected = settings.rules.show(change, aliases)
            && (is_of_outbox || settings.when.show(change, aliases));
        let is_wanted = is_selected && (is_first_row || is_event(record, change));
        if is_wanted {
            let name = match &settings.outbox {
                Some(outbox) => outbox.gap_name(change, !settings.rules.is_empty()),
                None => change.qualified_table(),
            };
            self.missed.note(record, change, name);
        }

        self.missed.note_merged((record, change), |gap| settings.rules.show(gap, aliases));
        is_wanted
    }
}

/// The warnings about changes that the receiver did not get.
#[derive(Default)]
pub(crate) struct MissedChanges {
    /// The warnings, by their texts.
    pub(crate) warnings: BTreeMap<String, CodedWarning>,
    /// The subjects of the warnings beyond the limit, by their texts.
    unlisted: BTreeMap<String, Vec<String>>,
}

impl MissedChanges {
    /// Warns if a record for the receiver is a gap. A move of the source's offset is reported by the worker instead.
    pub(super) fn note(
        &mut self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
        table: Option<&str>,
    ) {
        if change.operation == Operation::Gap {
            let code = change.envelope.code.as_deref().unwrap_or("a gap");
            self.note_gap(record, table.unwrap_or("a table"), code);
        }
    }

    /// Warns of the gap at `record`. The subject is the same if the record is read again.
    pub(super) fn note_gap(&mut self, record: &LogRecord, table: &str, cause: &str) {
        let subject = format!("{table}@{}-{}", record.timestamp, record.offset);
        self.warn(subject, format!("the receiver has missed changes of {table} ({cause})"));
    }

    /// Warns if a first snapshot has taken the place of changes that `selects` may accept.
    fn note_merged(
        &mut self,
        (record, change): (&LogRecord, &ChangeEvent<'_>),
        selects: impl Fn(&ChangeEvent<'_>) -> bool,
    ) {
        if !record.headers.iter().any(|(name, _)| name == MERGED_HEADER) {
            return;
        }
        // Test the record as a gap, because it can replace any operation on any row.
        let mut gap = change.clone();
        gap.operation = Operation::Gap;
        if selects(&gap) {
            let table = change.qualified_table().unwrap_or("a table");
            let text = format!(
                "the receiver may have missed changes of {table} from the time of its first snapshot"
            );
            self.add(CodedWarning::new(CHANGES_REPLACED, change.qualified_table(), text));
        }
    }

    pub(super) fn warn(&mut self, subject: String, text: String) {
        self.add(CodedWarning::new(MISSED_CHANGES, [subject], text));
    }

    /// Adds a warning, or replaces the subject of the one with the same text.
    pub(super) fn add(&mut self, warning: CodedWarning) {
        let known = self.warnings.get(&warning.text).map(|it| &it.subjects);
        if known.or(self.unlisted.get(&warning.text)) == Some(&warning.subjects) {
            return;
        }
        if known.is_none() && !self.unlisted.contains_key(&warning.text) {
            tracing::warn!(cause = warning.text, "the receiver may have missed changes");
        }

        if known.is_some() || self.warnings.len() < MAX_WARNINGS {
            self.warnings.insert(warning.text.clone(), warning);
            return;
        }

        // The summary's subject changes with each unlisted warning, so that each needs a new acknowledgement.
        self.unlisted.insert(warning.text, warning.subjects);
        let subjects = self.unlisted.values().flatten().map(String::as_bytes);
        let subject = format!("more@{}", hashed_id("gaps", subjects));
        let summary = CodedWarning::new(MISSED_CHANGES, [subject], MORE_WARNINGS.to_owned());
        self.warnings.insert(summary.text.clone(), summary);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::encode::decode;
    use crate::encode::tests::change_record;

    #[test]
    fn a_gap_is_reported_and_a_migration_is_not() {
        for (operation, count) in [("ddl", 0), ("snapshot_begin", 0), ("r", 0), ("gap", 1)] {
            let mut missed = MissedChanges::default();
            let record = change_record(json!({"op": operation}));
            let change = decode(&record).unwrap();
            missed.note(&record, &change, change.qualified_table());
            assert_eq!(missed.warnings.len(), count, "{operation}");
        }
    }

    #[test]
    fn a_gap_that_replaces_a_first_row_is_reported() {
        // A snapshot's records have no lane.
        let hw = r#"{"v":1,"g":"07","pos":"1","i":0,"tv":1}"#;
        let headers = vec![("hw".to_owned(), hw.into())];
        let record = LogRecord { headers, ..change_record(json!({"op": "gap"})) };
        let change = decode(&record).unwrap();

        let mut missed = MissedChanges::default();
        missed.note(&record, &change, change.qualified_table());
        assert_eq!(missed.warnings.len(), 1);
    }

    #[test]
    fn a_later_gap_replaces_the_subject() {
        let mut missed = MissedChanges::default();
        for (offset, subject) in [(19, "s.t@0-19"), (19, "s.t@0-19"), (25, "s.t@0-25")] {
            let record = LogRecord { offset, ..change_record(json!({"op": "gap"})) };
            let change = decode(&record).unwrap();
            missed.note(&record, &change, change.qualified_table());

            let subjects: Vec<_> = missed.warnings.values().flat_map(|it| &it.subjects).collect();
            assert_eq!(subjects, [subject]);
        }
    }

    #[test]
    fn a_warning_beyond_the_limit_changes_the_subject_of_the_summary() {
        let mut missed = MissedChanges::default();
        for table in 0..MAX_WARNINGS + 5 {
            missed.warn(format!("{table}@1"), table.to_string());
        }
        assert_eq!(missed.warnings.len(), MAX_WARNINGS + 1);

        let earlier = missed.warnings[MORE_WARNINGS].clone();
        missed.warn(format!("{MAX_WARNINGS}@1"), MAX_WARNINGS.to_string());
        assert_eq!(missed.warnings[MORE_WARNINGS], earlier);
        missed.warn(format!("{MAX_WARNINGS}@2"), MAX_WARNINGS.to_string());
        assert_ne!(missed.warnings[MORE_WARNINGS], earlier);
    }
}
