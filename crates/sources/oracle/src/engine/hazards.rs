//! Status warnings about conditions that do not stop the task, but can make consumers' rows wrong.

use highwater_cdc::filter::work_table_notice;
use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::advice;

use super::Engine;
use super::output::RecordOutput;
use crate::snapshot::SnapshotMode;

/// The kind of the warnings about the database's hazards.
const HAZARD: &str = "hazard";

impl<O: RecordOutput> Engine<O> {
    /// Replaces the warnings about the database's settings. If the query fails, they are kept, and
    /// a lost connection is left to the next mining step.
    pub(crate) fn check_hazards(&mut self) {
        self.note_work_tables();
        self.schema.warn_of_unmatched_settings(&mut self.warnings);
        if self.settings.snapshot.mode == SnapshotMode::Only || self.stream.is_lost() {
            return;
        }
        let tables = self.schema.captured().map(|version| version.table.clone()).collect();
        let found = match self.stream.session().hazards(&tables) {
            Ok(found) => found,
            Err(error) => return tracing::warn!("cannot check the database's logging: {error}"),
        };
        let warnings = found.iter().map(|finding| {
            let remedy = finding.remedy.map(|text| text.replace('\n', " "));
            CodedWarning::of_finding(
                finding,
                advice!("{}: {}; {remedy}", finding.what, finding.reason),
            )
        });
        self.warnings.put_all(HAZARD, warnings);
    }

    fn note_work_tables(&mut self) {
        let notice = work_table_notice(self.stream.objects().work_tables());
        if notice != self.migrations.work_tables
            && let Some(text) = &notice
        {
            self.warnings.note(text);
        }
        self.migrations.work_tables = notice;
    }

    /// Warns if the offset has fields that this release does not know.
    pub(crate) fn warn_of_unknown_fields(&mut self) {
        if let Some(warning) = self.stream.progress().position().unknown_fields_warning() {
            self.warnings.warn("unknown fields", warning_code::NEEDS_REVIEW, "offset", warning);
        }
    }
}
