//! The codes and subjects of a task's warnings.
//!
//! A *fact* is a named text in a task's status. A warning's *subjects* are the tables or settings
//! that it is about. An operator acknowledges a warning by its code and subjects.
//!
//! The fact `warnings` has only texts. A second fact repeats each line that has a code, as
//! tab-separated fields: the code, the subjects and the line. It is not JSON, because escaping
//! would hide a secret from the worker's redaction.

use std::fmt::Display;

use highwater_connector::remedy::{Advice, AdviceStep};
use highwater_connector::{Fact, Finding};

use crate::task::now_us;

/// The codes of warnings that several connectors share.
pub mod warning_code {
    /// A copy lacks rows or changes until its table is read again.
    pub const COPY_INCOMPLETE: &str = "COPY_INCOMPLETE";
    /// The heartbeat query fails.
    pub const HEARTBEAT_FAILED: &str = "HEARTBEAT_FAILED";
    /// Only a person can judge the effect of an event or a risk.
    pub const NEEDS_REVIEW: &str = "NEEDS_REVIEW";
    /// The connection to a database is not encrypted.
    pub const NOT_ENCRYPTED: &str = "NOT_ENCRYPTED";
    /// The warning has no code of its own.
    pub const OTHER: &str = "CONNECTOR_WARNING";
    /// Consumers may have received values that a rule hides.
    pub const POSSIBLE_LEAK: &str = "POSSIBLE_LEAK";
    /// Consumers have rows that are known to be wrong, and that only a person can repair.
    pub const ROWS_DIFFER: &str = "ROWS_DIFFER";
    /// The guard on removals has kept rows that may exist only in the copy.
    pub const ROWS_KEPT: &str = "ROWS_KEPT";
    /// A table list or a column rule does not follow a change of the source's names.
    pub const RULE_OUTDATED: &str = "RULE_OUTDATED";
    /// A sink has stopped one table, and continues with the others.
    pub const TABLE_STOPPED: &str = "TABLE_STOPPED";
    /// A table or its snapshot waits.
    pub const TABLE_WAITING: &str = "TABLE_WAITING";
    /// Several tables write to one topic.
    pub const TOPIC_SHARED: &str = "TOPIC_SHARED";
    /// A setting or a pattern has no effect.
    pub const WITHOUT_EFFECT: &str = "CONNECTOR_KEY_WITHOUT_EFFECT";
}

/// The most subjects of one warning. A warning about more has none.
const MAX_SUBJECTS: usize = 100;

/// The most lines in the fact. Further warnings have no code.
const MAX_LINES: usize = 100;

/// A warning with its code and subjects.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CodedWarning {
    /// The error code.
    pub code: String,
    /// All tables or settings that it is about. Empty unless the list is complete.
    pub subjects: Vec<String>,
    /// The text, exactly as the fact `warnings` has it.
    pub text: String,
    /// The commands, statements and phrases in the text.
    pub steps: Vec<AdviceStep>,
}

impl CodedWarning {
    /// The name of the fact.
    pub const FACT: &str = "coded_warnings";

    /// Creates a warning. It has no subject if there are too many, or if the fact cannot hold one.
    pub fn new(
        code: &str,
        subjects: impl IntoIterator<Item: ToString>,
        text: impl Into<Advice>,
    ) -> Self {
        let mut subjects: Vec<_> = subjects.into_iter().map(|it| it.to_string()).collect();
        if subjects.len() > MAX_SUBJECTS || subjects.iter().any(|it| !is_field(it)) {
            subjects.clear();
        }
        let text = text.into();
        Self {
            code: code.to_owned(),
            subjects,
            text: text.to_string(),
            steps: text.steps().collect(),
        }
    }

    /// Creates a warning about the connector as a whole, which cannot be acknowledged.
    pub fn general(code: &str, text: impl Into<Advice>) -> Self {
        Self::new(code, None::<&str>, text)
    }

    /// Creates the warning about a topic that several tables share.
    pub fn of_shared_topic(text: impl Into<Advice>) -> Self {
        Self::general(warning_code::TOPIC_SHARED, text)
    }

    /// Creates a warning about something that has just happened to `name`. The subject includes the
    /// time, so an acknowledgement does not cover the next occurrence.
    pub fn occurrence(code: &str, name: impl Display, text: impl Into<Advice>) -> Self {
        Self::new(code, [format!("{name}@{}", now_us() / 1_000)], text)
    }

    /// Creates the warning for a source's finding, whose subject has one name on each line.
    pub fn of_finding(finding: &Finding, text: impl Into<Advice>) -> Self {
        Self::new(&finding.code, finding.subject.lines(), text)
    }

    /// Joins names into a finding's subject. It is empty if a name cannot be a subject.
    pub fn subject_of(names: impl IntoIterator<Item: ToString>) -> String {
        Self::new("", names, String::new()).subjects.join("\n")
    }

    /// Adds the warning to a task's facts, with its code and subjects.
    pub fn report(&self, facts: &mut Vec<Fact>) {
        match facts.iter_mut().find(|(name, _)| *name == "warnings") {
            Some((_, lines)) => lines.extend(["\n", &self.text]),
            None => facts.push(("warnings", self.text.clone())),
        }
        self.add_to(facts);
    }

    /// Adds the code, the subjects and the steps to a task's facts. The caller adds the text to `warnings`.
    pub fn add_to(&self, facts: &mut Vec<Fact>) {
        Advice::new(&self.text, self.steps.clone()).add_steps_to(facts);
        for line in self.to_lines() {
            match facts.iter_mut().find(|(name, _)| *name == Self::FACT) {
                Some((_, lines)) if lines.lines().count() >= MAX_LINES => return,
                Some((_, lines)) => lines.extend(["\n", &line]),
                None => facts.push((Self::FACT, line)),
            }
        }
    }

    /// Returns the fact's line for each line of the text. A line with a tab gets no code.
    pub fn to_lines(&self) -> impl Iterator<Item = String> {
        let fields = [std::slice::from_ref(&self.code), &self.subjects].concat().join("\t");
        let lines = self.text.lines().filter(|line| !line.contains('\t'));
        lines.map(move |line| format!("{fields}\t{line}"))
    }

    /// Reads the value of the fact. Each warning has one line of text.
    pub fn parse(fact: &str) -> impl Iterator<Item = Self> {
        fact.lines().filter_map(|line| {
            let mut fields = line.split('\t');
            let code = fields.next()?;
            let text = fields.next_back()?;
            Some(Self::new(code, fields, text.to_owned()))
        })
    }
}

/// Returns true if a name can be one tab-separated field of a line.
fn is_field(name: &str) -> bool {
    !name.is_empty() && !name.contains(char::is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(subjects: &[&str], text: &str) -> Vec<(Vec<String>, String)> {
        let mut facts = Vec::new();
        CodedWarning::new("X", subjects, text.to_owned()).add_to(&mut facts);
        let parsed = facts.iter().flat_map(|(_, lines)| CodedWarning::parse(lines));
        parsed.map(|it| (it.subjects, it.text)).collect()
    }

    #[test]
    fn each_line_keeps_all_subjects_or_none() {
        let both = vec!["s.a".to_owned(), "s.b c".to_owned()];
        let expected = [(both.clone(), "one".to_owned()), (both, "two".to_owned())];
        assert_eq!(sent(&["s.a", "s.b c"], "one\ntwo"), expected);

        for subjects in [&["s.a", "s.b\ts.c"][..], &["s.a", "s.b\ns.c"], &["s.a"; 101], &[]] {
            assert_eq!(sent(subjects, "one"), [(Vec::new(), "one".to_owned())]);
            assert_eq!(CodedWarning::subject_of(subjects), "");
        }
        assert_eq!(sent(&["s.a"], "one\ttwo"), []);
    }
}
