//! The status of a running task (rule U4), and its warnings.

use std::collections::BTreeMap;
use std::fmt::Display;

use highwater_connector::remedy::{Action, Advice, for_stale_tables};
use highwater_connector::{Fact, StaleTable, advice};

use super::coded_warning::{CodedWarning, warning_code};
use super::events::{HandledEvent, RecentEvents};

/// The maximum number of warnings shown in a task's status. All warnings are written to the
/// server's log.
const SHOWN_WARNINGS: usize = 50;

/// The maximum number of stale tables that get a warning in a task's status. The full list is in
/// `Status::stale_tables`.
const SHOWN_STALE_TABLES: usize = 10;

/// The maximum number of warnings that are kept in memory.
const KEPT_WARNINGS: usize = 10_000;

/// The time within which an equal event counts as a repeat, in microseconds.
const REPEAT_US: i64 = 60_000_000;

const REPEATED_ROWS: &str = "repeated rows";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct WarningCause {
    kind: &'static str,
    subject: String,
}

/// The current warnings of a task, keyed by cause: a kind of warning and a subject, such as a
/// table. A warning is logged when it is raised or its text changes, and shown until it is cleared.
///
/// A warning means that a person should act (rule U12). Use [`Self::note`] for everything else.
#[derive(Clone, Debug, Default)]
pub struct Warnings {
    current: BTreeMap<WarningCause, Vec<CodedWarning>>,
    events: RecentEvents,
}

impl Warnings {
    /// Adds something that the source has handled to the pipeline's recent events, unless it repeats
    /// an event of the last minute.
    pub fn note(&mut self, text: impl AsRef<str>) {
        let event = HandledEvent::now(text.as_ref());
        let is_same =
            |it: &HandledEvent| it.what == event.what && event.at_us - it.at_us < REPEAT_US;

        if !self.events.as_slice().iter().any(is_same) {
            tracing::info!("{}", event.what);
            self.events.add(event);
        }
    }

    /// Records that the source starts over by itself, because it has lost its position.
    pub fn note_recovery(&mut self) {
        let what = "the source has lost its position, and starts over with a new snapshot";
        self.events.add(HandledEvent::recovery(what));
    }

    /// Returns the fact from which the worker takes the events.
    pub fn events(&self) -> Option<Fact> {
        self.events.fact()
    }

    /// Adds or updates the warning identified by `kind` and `subject`, and logs it if its text is
    /// new. `subject` is usually a table name, and may be empty.
    pub fn warn(
        &mut self,
        kind: &'static str,
        code: &str,
        subject: impl Display,
        text: impl Into<Advice>,
    ) {
        self.put(kind, &subject, [CodedWarning::new(code, [&subject], text)]);
    }

    /// Warns of an event whose effect only a person can judge. It counts until it is acknowledged.
    pub fn ask_for_review(
        &mut self,
        kind: &'static str,
        subject: impl Display,
        text: impl Into<Advice>,
    ) {
        let warning = CodedWarning::occurrence(warning_code::NEEDS_REVIEW, &subject, text);
        self.put(kind, subject, [warning]);
    }

    /// Replaces the warnings identified by `kind` and `key`, and logs those whose text is new.
    pub fn put(
        &mut self,
        kind: &'static str,
        key: impl Display,
        warnings: impl IntoIterator<Item = CodedWarning>,
    ) {
        let cause = WarningCause { kind, subject: key.to_string() };
        let earlier = self.current.remove(&cause).unwrap_or_default();
        let warnings = Vec::from_iter(warnings);
        if warnings.is_empty() {
            return;
        }

        for CodedWarning { text, .. } in &warnings {
            if earlier.iter().all(|it| it.text != *text) {
                tracing::warn!("{text}");
            }
        }
        if self.current.len() >= KEPT_WARNINGS {
            self.current.pop_last();
        }
        self.current.insert(cause, warnings);
    }

    /// Removes the warning identified by `kind` and `subject`.
    pub fn clear(&mut self, kind: &'static str, subject: impl Display) {
        self.current.remove(&WarningCause { kind, subject: subject.to_string() });
    }

    /// Removes all warnings about `subject`, such as a table.
    pub fn clear_subject(&mut self, subject: impl Display) {
        let subject = subject.to_string();
        self.current.retain(|cause, _| cause.subject != subject);
    }

    /// Replaces all warnings of the category `kind` with `texts`, which have no subjects.
    pub fn replace_general(
        &mut self,
        kind: &'static str,
        code: &str,
        texts: impl IntoIterator<Item: Into<Advice>>,
    ) {
        self.put_all(kind, texts.into_iter().map(|text| CodedWarning::general(code, text)));
    }

    /// Replaces all warnings of the category `kind`.
    pub fn put_all(
        &mut self,
        kind: &'static str,
        warnings: impl IntoIterator<Item = CodedWarning>,
    ) {
        let by_text: BTreeMap<_, _> =
            warnings.into_iter().map(|it| (it.text.clone(), it)).collect();
        self.current.retain(|cause, _| cause.kind != kind || by_text.contains_key(&cause.subject));
        for (text, warning) in by_text {
            self.put(kind, text, [warning]);
        }
    }

    /// Raises the warning that a new snapshot duplicated rows, because `table` has no key and
    /// deletes are skipped.
    pub fn raise_repeated_rows(&mut self, table: impl Display) {
        let text = format!(
            "{table} has no key and deletes are skipped, so its new snapshot repeated rows"
        );
        let warning = CodedWarning::occurrence(warning_code::ROWS_DIFFER, &table, text);
        self.put(REPEATED_ROWS, table, [warning]);
    }

    /// Raises the warning that transforms kept a new snapshot of `table` from writing tombstones.
    pub fn raise_vanished_rows(&mut self, table: impl Display) {
        let text = format!(
            "the new snapshot of {table} removed no rows, because the connector has transforms; \
             consumers may keep rows that the table no longer has"
        );
        self.ask_for_review("vanished rows", table, text);
    }

    /// Returns the current warnings.
    pub fn texts(&self) -> impl Iterator<Item = String> {
        self.coded().map(|warning| warning.text)
    }

    /// Returns the current warnings with their codes.
    pub fn coded(&self) -> impl Iterator<Item = CodedWarning> {
        self.current.values().flatten().cloned()
    }
}

/// The activity and health of a task.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// One sentence that says whether the task makes progress.
    pub activity: String,
    /// The values that the `activity` sentence mentions, as name-value pairs.
    pub facts: Vec<Fact>,
    /// The stale tables, whose rows at consumers may differ from those in the database.
    pub stale_tables: Vec<StaleTable>,
}

impl Status {
    /// Returns a status without warnings.
    pub fn new(activity: impl Into<String>, facts: Vec<Fact>) -> Self {
        Self { activity: activity.into(), facts, stale_tables: Vec::new() }
    }

    /// Returns the status after the only snapshot of `snapshot.mode=initial_only`.
    pub fn complete() -> Self {
        let activity = "the snapshot is complete; snapshot.mode=initial_only reads no changes";
        Self::new(activity, Vec::new())
    }

    /// Adds the stale tables and the other warnings.
    #[must_use]
    pub fn with_warnings(
        mut self,
        stale_tables: Vec<StaleTable>,
        others: impl Iterator<Item = CodedWarning>,
    ) -> Self {
        let stale = stale_tables.iter().take(SHOWN_STALE_TABLES);
        let stale =
            stale.map(|it| CodedWarning::new("TABLE_STALE", [&it.table], stale_warning(it)));
        let mut warnings: Vec<_> = stale.chain(others).collect();
        match warnings.len() {
            0 => {}
            1 => self.activity += "; 1 warning",
            count => self.activity += &format!("; {count} warnings"),
        }

        if warnings.len() > SHOWN_WARNINGS {
            let hidden = warnings.drain(SHOWN_WARNINGS..).count();
            let text = format!("{hidden} more warnings are in the server's log");
            warnings.push(CodedWarning::general(warning_code::OTHER, text));
        }
        for warning in warnings {
            warning.report(&mut self.facts);
        }
        Self { stale_tables, ..self }
    }
}

fn stale_warning(StaleTable { table, reason }: &StaleTable) -> Advice {
    let remedy = for_stale_tables([reason.as_str()], &Action::snapshot(table));

    advice!(
        "{table} is stale: {reason}; consumers' copies are stale until it is read again. Do: {remedy}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_warning_reaches_the_facts_with_its_code_until_it_is_cleared() {
        let mut warnings = Warnings::default();
        warnings.warn("a", "A", "s.t", "one".to_owned());
        warnings.replace_general("b", "B", ["two".to_owned(), "three".to_owned()]);
        warnings.replace_general("b", "B", ["two".to_owned()]);

        let status = Status::default().with_warnings(Vec::new(), warnings.coded());
        let expected = [("warnings", "one\ntwo"), (CodedWarning::FACT, "A\ts.t\tone\nB\ttwo")];
        assert_eq!(status.facts, expected.map(|(name, value)| (name, value.to_owned())));

        warnings.clear_subject("s.t");
        warnings.put_all("b", []);
        assert_eq!(warnings.coded().count(), 0);
    }
}
