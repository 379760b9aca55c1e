//! Collects the warnings about events that a destination's consumers never get.
//!
//! A warning's subjects identify one occurrence, such as a table and an offset. An operator acknowledges
//! the subjects, so a later occurrence with the same text warns again.

use std::collections::BTreeMap;

use highwater_cdc::schema::CHANGES_REPLACED;
use highwater_cdc::source::CodedWarning;
use highwater_connector::{Fact, LogRecord};
use serde::{Deserialize, Serialize};

const MISSED_CHANGES: &str = "EVENTS_MISSED";
const UNLOGGED_CASCADE: &str = "MYSQL_CASCADE_NOT_LOGGED";

/// The name in the warning about a gap without a table.
pub(super) const ANY_TABLE: &str = "a table";

const MAX_WARNINGS: usize = 20;
const MORE_WARNINGS: &str = "consumers have missed more changes than these warnings name";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Occurrence {
    code: String,
    subjects: Vec<String>,
}

/// The latest occurrence of each warning, by its text. Its JSON is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MissedChanges {
    listed: BTreeMap<String, Occurrence>,
    /// The warnings beyond the limit.
    #[serde(skip)]
    unlisted: BTreeMap<String, Occurrence>,
}

impl MissedChanges {
    /// Returns true if there is no warning.
    pub fn is_empty(&self) -> bool {
        self.listed.is_empty()
    }

    /// Warns of a gap at `record`. The subject is the same if the record is read again.
    pub fn note_gap(&mut self, record: &LogRecord, table: Option<&str>, cause: &str) {
        let table = table.unwrap_or(ANY_TABLE);
        let subject = format!("{table}@{}-{}", record.timestamp, record.offset);
        self.warn(subject, format!("consumers have missed changes of {table} ({cause})"));
    }

    /// Warns that the trail has lost the records for which a table waited.
    pub fn note_expired(&mut self, table: &str) {
        let text = format!("consumers have missed changes of {table} (the trail lacks them)");
        self.add(CodedWarning::occurrence(MISSED_CHANGES, table, text));
    }

    /// Warns that a message for the outbox is not an event. `reason` follows "because it".
    pub fn note_left_out(&mut self, record: &LogRecord, reason: &str) {
        let subject = format!("outbox@{}-{}", record.timestamp, record.offset);
        self.warn(subject, format!("a record of the outbox was left out, because it {reason}"));
    }

    /// Warns that the source may have changed a table through a foreign key, without a record.
    pub fn note_cascade(&mut self, table: &str) {
        let text = format!(
            "a foreign key may have changed rows of {table}, which the source does not log"
        );
        self.add(CodedWarning::new(UNLOGGED_CASCADE, [table], text));
    }

    /// Warns that the sink continues at another place of the trail.
    pub fn note_move(&mut self, cause: &str) {
        let text = format!("{cause}, so consumers may have missed changes, or may get some again");
        self.add(CodedWarning::occurrence(MISSED_CHANGES, "offset", text));
    }

    /// Warns that a first snapshot has taken the place of changes.
    pub(super) fn note_merged(&mut self, table: Option<&str>) {
        let text = format!(
            "consumers may have missed changes of {} from the time of its first snapshot",
            table.unwrap_or(ANY_TABLE)
        );
        self.add(CodedWarning::new(CHANGES_REPLACED, table, text));
    }

    /// Adds a warning about one occurrence. The text must have no semicolon, which separates the texts
    /// in the fact `missed_changes`.
    pub fn warn(&mut self, subject: String, text: String) {
        self.add(CodedWarning::new(MISSED_CHANGES, [subject], text));
    }

    fn add(&mut self, CodedWarning { code, subjects, text, .. }: CodedWarning) {
        let occurrence = Occurrence { code, subjects };
        match self.listed.get(&text).or(self.unlisted.get(&text)) {
            Some(known) if *known == occurrence => return,
            Some(_) => {}
            None => tracing::warn!(cause = text, "consumers may have missed changes"),
        }
        if self.listed.len() < MAX_WARNINGS || self.listed.contains_key(&text) {
            self.listed.insert(text, occurrence);
            return;
        }

        // All further warnings share one entry. Its new subjects need a new acknowledgement.
        let subjects = occurrence.subjects.clone();
        let summary = Occurrence { code: MISSED_CHANGES.to_owned(), subjects };
        self.listed.insert(MORE_WARNINGS.to_owned(), summary);
        self.unlisted.insert(text, occurrence);
    }

    /// Returns the warnings for the status.
    pub fn warnings(&self) -> impl Iterator<Item = CodedWarning> {
        let listed = self.listed.iter();
        listed.map(|(text, it)| CodedWarning::new(&it.code, &it.subjects, text.clone()))
    }

    /// Returns the fact from which the worker stores the warnings, if there are any.
    pub fn fact(&self) -> Option<Fact> {
        let texts = Vec::from_iter(self.listed.keys().map(String::as_str));
        (!texts.is_empty()).then(|| ("missed_changes", texts.join("; ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_occurrence_replaces_the_subject_in_the_stored_form() {
        let stored = r#"{"gap":{"code":"EVENTS_MISSED","subjects":["t@1"]}}"#;
        let mut missed: MissedChanges = serde_json::from_str(stored).unwrap();
        missed.warn("t@2".to_owned(), "gap".to_owned());

        assert_eq!(serde_json::to_string(&missed).unwrap(), stored.replace("t@1", "t@2"));
    }

    #[test]
    fn only_a_new_gap_beyond_the_limit_needs_a_new_acknowledgement() {
        let mut missed = MissedChanges::default();
        for table in (0..MAX_WARNINGS + 5).chain([MAX_WARNINGS]) {
            missed.warn(format!("{table}@1"), table.to_string());
        }
        assert_eq!(missed.warnings().count(), MAX_WARNINGS + 1);
        assert_eq!(missed.listed[MORE_WARNINGS].subjects, [format!("{}@1", MAX_WARNINGS + 4)]);

        missed.warn("later".to_owned(), MAX_WARNINGS.to_string());
        assert_eq!(missed.listed[MORE_WARNINGS].subjects, ["later"]);
    }
}
