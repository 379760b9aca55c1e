//! The status of a running task (rule U4), and its warnings.

use std::collections::BTreeMap;
use std::fmt::Display;

use highwater_connector::remedy::Action;
use highwater_connector::remedy::internal::for_stale_tables;
use highwater_connector::{Fact, StaleTable};

use super::coded_warning::CodedWarning;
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
    current: BTreeMap<WarningCause, String>,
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
    pub fn raise(&mut self, kind: &'static str, subject: impl Display, text: String) {
        let cause = WarningCause { kind, subject: subject.to_string() };
        if self.current.get(&cause) != Some(&text) {
            tracing::warn!("{text}");
            if self.current.len() >= KEPT_WARNINGS {
                self.current.pop_last();
            }
            self.current.insert(cause, text);
        }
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

    /// Replaces all warnings of the category `kind` with `texts`.
    pub fn replace(&mut self, kind: &'static str, texts: impl IntoIterator<Item = String>) {
        let texts: std::collections::BTreeSet<String> = texts.into_iter().collect();
        self.current.retain(|cause, text| cause.kind != kind || texts.contains(text));
        for text in texts {
            self.raise(kind, text.clone(), text);
        }
    }

    /// Raises the warning that a new snapshot duplicated rows, because `table` has no key and
    /// deletes are skipped.
    pub fn raise_repeated_rows(&mut self, table: impl Display) {
        let text = format!(
            "{table} has no key and deletes are skipped, so its new snapshot repeated rows"
        );
        self.raise(REPEATED_ROWS, table, text);
    }

    /// Raises the warning that transforms kept a new snapshot of `table` from writing tombstones.
    pub fn raise_vanished_rows(&mut self, table: impl Display) {
        let text = format!(
            "the new snapshot of {table} removed no rows, because the connector has transforms; \
             consumers may keep rows that the table no longer has"
        );
        self.raise("vanished rows", table, text);
    }

    /// Returns the current warnings.
    pub fn texts(&self) -> impl Iterator<Item = String> {
        self.current.values().cloned()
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
        others: impl Iterator<Item = String>,
    ) -> Self {
        let mut warnings = Vec::new();
        for stale in stale_tables.iter().take(SHOWN_STALE_TABLES) {
            let warning = CodedWarning::new("TABLE_STALE", [&stale.table], stale_warning(stale));
            warning.add_to(&mut self.facts);
            warnings.push(warning.text);
        }

        warnings.extend(others);
        match warnings.len() {
            0 => {}
            1 => self.activity += "; 1 warning",
            count => self.activity += &format!("; {count} warnings"),
        }

        if warnings.len() > SHOWN_WARNINGS {
            let hidden = warnings.drain(SHOWN_WARNINGS..).count();
            warnings.push(format!("{hidden} more warnings are in the server's log"));
        }
        if !warnings.is_empty() {
            self.facts.push(("warnings", warnings.join("\n")));
        }
        Self { stale_tables, ..self }
    }
}

fn stale_warning(StaleTable { table, reason }: &StaleTable) -> String {
    let remedy = for_stale_tables([reason.as_str()], Action::snapshot(table));

    format!(
        "{table} is stale: {reason}; consumers' copies are stale until it is read again. Do: {remedy}"
    )
}
