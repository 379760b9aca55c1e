//! Lowers the doctor's findings about acknowledged warnings to notes.
//!
//! An operator acknowledges a warning for its subjects, such as tables. The acknowledgements are stored
//! in the pipelines' records.

use highwater_api::warnings::Acknowledgement;
use highwater_connector::{Finding, Severity};
use serde::Deserialize as _;

use crate::herder::Herder;

/// Returns the acknowledgements in the pipelines' records.
pub(crate) fn of_all_pipelines(herder: &Herder) -> Vec<Acknowledgement> {
    let configs = herder.registry.configs();
    let lists = configs.pipelines().values().filter_map(|record| record.get("acknowledged"));
    lists.flat_map(|list| Vec::deserialize(list).unwrap_or_default()).collect()
}

/// Lowers a source's warning to a note if all of its subjects, one on each line, are acknowledged.
pub(super) fn apply(all: &[Acknowledgement], connector: &str, finding: Finding) -> Finding {
    let subjects: Vec<_> = finding.subject.lines().collect();
    let is_accepted = finding.severity == Severity::Warning
        && Acknowledgement::cover(all, connector, &finding.code, &subjects);
    if is_accepted { as_note(finding) } else { finding }
}

pub(super) fn as_note(finding: Finding) -> Finding {
    let what = format!("{} (acknowledged)", finding.what);
    Finding { severity: Severity::Note, what, ..finding }
}
