//! Collects the warnings about events that never reached their topics. No I/O.
//!
//! A warning's subjects identify one occurrence, such as a table and an offset. An operator acknowledges
//! the subjects, so a later occurrence with the same text warns again. The warnings reach the worker as
//! facts: named texts in the task's status.

use std::collections::BTreeMap;

use highwater_cdc::source::CodedWarning;
use highwater_connector::Fact;
use serde::{Deserialize, Serialize};

/// The code that all destinations of events share. An acknowledgement covers one occurrence.
pub(crate) const MISSED_CHANGES: &str = "EVENTS_MISSED";

const MAX_WARNINGS: usize = 20;
const MORE_WARNINGS: &str = "consumers have missed more changes than these warnings name";

#[derive(Clone, Serialize, Deserialize)]
struct Occurrence {
    code: String,
    subjects: Vec<String>,
}

/// The latest occurrence of each warning, by its text. Its JSON is a stored format.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct MissedChanges(BTreeMap<String, Occurrence>);

impl MissedChanges {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a warning. Its text must have no semicolon, which separates the texts in `missed_changes`.
    pub(crate) fn add(&mut self, CodedWarning { code, subjects, text, .. }: CodedWarning) {
        if self.0.len() < MAX_WARNINGS || self.0.contains_key(&text) {
            self.0.insert(text, Occurrence { code, subjects });
        } else {
            // All further warnings share one entry. Its new subjects need a new acknowledgement.
            let occurrence = Occurrence { code: MISSED_CHANGES.to_owned(), subjects };
            self.0.insert(MORE_WARNINGS.to_owned(), occurrence);
        }
    }

    /// Warns that the sink continues at another place of the trail.
    pub(crate) fn note_move(&mut self, cause: &str) {
        let text = format!("{cause}, so consumers may have missed changes, or may get some again");
        self.add(CodedWarning::occurrence(MISSED_CHANGES, "offset", text));
    }

    /// Adds the warnings, and the fact from which the worker stores them.
    pub(crate) fn add_facts(&self, facts: &mut Vec<Fact>) {
        for (text, Occurrence { code, subjects }) in &self.0 {
            CodedWarning::new(code, subjects, text.clone()).report(facts);
        }
        if !self.is_empty() {
            let texts: Vec<_> = self.0.keys().map(String::as_str).collect();
            facts.push(("missed_changes", texts.join("; ")));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_gap_beyond_the_limit_needs_a_new_acknowledgement() {
        let mut missed = MissedChanges::default();
        for number in 0..MAX_WARNINGS + 2 {
            missed.add(CodedWarning::new(MISSED_CHANGES, [number], number.to_string()));
        }

        assert_eq!(missed.0.len(), MAX_WARNINGS + 1);
        assert_eq!(missed.0[MORE_WARNINGS].subjects, [(MAX_WARNINGS + 1).to_string()]);
    }
}
