//! Derives a sink's warnings from the states of its copies. No I/O.
//!
//! The status is built again from the states each time, so a warning disappears when its cause does. The result
//! is a list of *facts*, the named texts of a task's status. A *defect* is a reason why a copy may differ from
//! its table. It is *lasting* unless a running snapshot will repair it. *Kept rows* are those that a snapshot
//! lacked, but that the guard on removals did not let it delete.

use std::collections::BTreeMap;

use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::remedy::{Action, Advice, DISCARDS};
use highwater_connector::{Fact, advice};

use super::{CopyState, Defect};
use crate::{KeptRows, SWEPT_ROWS_FACT, kept_rows_facts};

const MAX_WARNINGS: usize = 10;

/// The last step of most remedies.
pub const REQUEST_SNAPSHOT: &str = "request a snapshot of the table";

/// The step before the snapshot that repairs partial rows, if the source has named no statement.
pub const LOG_WHOLE_ROWS: &str = "make the source log whole rows (see docs/applications/webhooks.md#replace-whole-documents), and ";

/// Returns the warning of a copy's defect. `statement` makes the source log the table's whole rows.
fn defect_warning(
    copy: &str,
    table: &str,
    state: &CopyState,
    statement: Option<&str>,
) -> Option<String> {
    let log_whole_rows = match statement {
        Some(sql) => format!("to make the source log whole rows, run there {sql}, then "),
        None => LOG_WHOLE_ROWS.to_owned(),
    };
    // The preparation is the start of the remedy, and `REQUEST_SNAPSHOT` completes its sentence.
    let (cause, preparation) = match state.defect()? {
        Defect::NotAdopted => ("it had other programs' rows", "let the sink remove rows, and "),
        Defect::OutsideChange => ("another program has changed its rows", ""),
        Defect::RepeatedChanges => ("it may have some changes twice", ""),
        Defect::LostCopy => ("it was dropped in the target", ""),
        Defect::SkippedChange => ("a change was skipped", "fix the cause, and "),
        Defect::PartialRow => ("a row was sent without its unchanged values", &*log_whole_rows),
        Defect::UnloggedCascade => ("the source ran a foreign key action without logging it", ""),
        Defect::Replaced => (
            "the copy, the table, some changes or the form of the rows were replaced",
            "unless the source reads it again by itself, ",
        ),
    };
    let preparation = match state.lasting_defect() {
        Some(_) => preparation,
        None => "a snapshot has begun, and its end repairs that; only if it was cancelled, ",
    };
    Some(format!("{copy} may differ from table {table}: {cause}; {preparation}{REQUEST_SNAPSHOT}"))
}

/// Collects the status of a sink's copies.
#[derive(Default)]
pub struct CopyStatus<'a> {
    /// The pipeline that the warnings name in their snapshot command.
    pipeline: Option<&'a str>,
    whole_row_statements: BTreeMap<String, String>,
    warnings: Vec<CodedWarning>,
    incomplete: Vec<&'a str>,
    kept: Vec<(&'a str, &'a KeptRows)>,
}

impl<'a> CopyStatus<'a> {
    /// Starts the status of a sink that reads a table again only if it was replaced. The other defects
    /// need a person, so their warnings end with the command.
    pub fn with_commands(pipeline: Option<&'a str>) -> Self {
        Self { pipeline, ..Self::default() }
    }

    /// Adds the SQL that makes the source log whole rows, by table.
    #[must_use]
    pub fn with_whole_row_statements(mut self, statements: BTreeMap<String, String>) -> Self {
        self.whole_row_statements = statements;
        self
    }

    /// Reports a copy's defect, and lists its table among those that need a snapshot.
    pub fn add_defect(&mut self, copy: &str, table: &'a str, state: &CopyState) {
        if state.defect().is_some() {
            self.warn_about_defect(copy, table, state);
            self.incomplete.push(table);
        }
    }

    /// Reports a copy's defect without listing its table. `copy` names the copy, as in "topic orders".
    pub fn warn_about_defect(&mut self, copy: &str, table: &str, state: &CopyState) {
        let statement = self.whole_row_statements.get(table).map(String::as_str);
        let Some(warning) = defect_warning(copy, table, state, statement) else { return };
        let mut warning = Advice::from(warning);
        if let Some(pipeline) = self.pipeline
            && state.lasting_defect().is_some_and(|defect| defect != Defect::Replaced)
        {
            // `DISCARDS` is the clause that a snapshot removes the rows that only a copy has.
            warning = advice!("{warning}, {DISCARDS}: {}", Action::snapshot(table).of(pipeline));
        }
        self.warn(warning_code::COPY_INCOMPLETE, table, warning);
    }

    /// Reports the rows that the guard on removals has kept in a copy.
    pub fn add_kept_rows(&mut self, table: &'a str, state: &'a CopyState) {
        if let Some(rows) = state.kept_rows() {
            self.warn(
                warning_code::ROWS_KEPT,
                table,
                format!("{}; {}", rows.report(table), rows.remedy()),
            );
            self.kept.push((table, rows));
        }
    }

    /// Lists a table among the incomplete ones, for a cause of the sink's own.
    pub fn add_incomplete(&mut self, table: &'a str) {
        if !self.incomplete.contains(&table) {
            self.incomplete.push(table);
        }
    }

    /// Adds a warning of the sink's own.
    pub fn warn(&mut self, code: &str, subject: &str, text: impl Into<Advice>) {
        self.warnings.push(CodedWarning::new(code, [subject], text));
    }

    /// Returns the facts. `swept_rows` counts the rows that this task's snapshots have removed.
    pub fn into_facts(mut self, swept_rows: u64) -> Vec<Fact> {
        // Warnings that may be acknowledged are sorted last, so that the limit drops them first.
        self.warnings.sort_by_key(|warning| warning.code == warning_code::NEEDS_REVIEW);
        self.warnings.truncate(MAX_WARNINGS);
        let mut facts = kept_rows_facts(self.kept);
        facts.push(("tables_incomplete", self.incomplete.join(", ")));
        self.warnings.iter().for_each(|warning| warning.report(&mut facts));
        facts.retain(|(_, text)| !text.is_empty());

        if swept_rows > 0 {
            facts.push((SWEPT_ROWS_FACT, swept_rows.to_string()));
        }
        facts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::CopyEvent;

    #[test]
    fn the_remedy_for_a_partial_row_has_the_statement_of_its_own_table() {
        let mut state = CopyState::default();
        state.apply(CopyEvent::Damaged(Defect::PartialRow));
        let statements = BTreeMap::from([("s.a".to_owned(), "ALTER a".to_owned())]);
        let mut status =
            CopyStatus::with_commands(Some("shop")).with_whole_row_statements(statements);

        status.warn_about_defect("topic a", "s.a", &state);
        status.add_defect("topic b", "s.b", &state);

        let named = &status.warnings[0].text;
        let general = &status.warnings[1].text;
        assert!(named.contains("ALTER a, then request a snapshot"), "{named}");
        assert!(named.ends_with("highwater snapshot shop s.a"), "{named}");
        assert!(general.contains(LOG_WHOLE_ROWS), "{general}");
        assert_eq!(status.incomplete, ["s.b"]);
    }
}
