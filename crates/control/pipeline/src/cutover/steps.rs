//! The steps between the target's catching up and the stop of the sink. Each is safe to repeat.

use std::collections::HashSet;
use std::time::Duration;

use highwater_connector::advice;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Marker, Rejected, refused};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::selection::narrow_comparison;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::text::{indented, shell_word};
use highwater_verify::{CopyOptions, Listed, NoteKind, Options};

use super::{CutoverOptions, CutoverRun, decision};
use crate::source::report_new_warnings;
use crate::verify::{ignore_hidden_columns, report, verdict};

impl CutoverRun<'_> {
    /// Prepares and verifies a target that has the trail's records before the marker's offset. Updates
    /// the marker's hash of the source's large objects, but does not store the marker.
    pub(super) async fn run_steps(
        &mut self,
        pipeline: &Pipeline,
        marker: &mut Marker,
    ) -> Result<(), CommandError> {
        self.refuse_changes(pipeline, marker).await?;
        let is_live = marker.is_final();
        // The source's definitions could replace those of a live target.
        let rejected =
            if is_live { Vec::new() } else { self.create_definitions(pipeline, false).await? };
        let all = self.databases.source_tables().await?;
        let mut options = self.comparison_options(pipeline, &all).await?;
        if !is_live {
            options.changes = self.unrehearsed_changes(pipeline, marker.offset, &all).await?;
        }

        self.databases.complete(pipeline, &all, &mut options, marker).await?;
        self.refuse_changes(pipeline, marker).await?;
        self.verify(pipeline, &all, &options, marker.large_objects.is_some() && !is_live).await?;
        self.databases.warn_of_hidden_definitions(pipeline).await?;

        if is_live { Ok(()) } else { self.refuse_incomplete(pipeline, false, &rejected).await }
    }

    /// Creates the definitions that are due, and that involve no column which the pipeline hides now.
    pub(super) async fn create_definitions(
        &mut self,
        pipeline: &Pipeline,
        is_sink_stopped: bool,
    ) -> Result<Vec<Rejected>, CommandError> {
        let all = self.databases.source_tables().await?;
        let options = self.comparison_options(pipeline, &all).await?;
        self.databases.ignore_columns(options);
        self.databases.create_definitions(pipeline, is_sink_stopped).await
    }

    /// Fails if the target lacks `rejected` definitions or differs otherwise, unless the operator has
    /// accepted that. One error names everything, so that one more run is enough.
    pub(super) async fn refuse_incomplete(
        &mut self,
        pipeline: &Pipeline,
        is_sink_stopped: bool,
        rejected: &[Rejected],
    ) -> Result<(), CommandError> {
        // An object of another kind may depend on one that is created after the sink has stopped.
        let mut decided = rejected.to_vec();
        decided.retain(|object| is_sink_stopped || object.is_essential);

        let rejection = self.refuse_rejected(&decided).await;
        match (rejection, self.refuse_differences(pipeline, is_sink_stopped, rejected).await) {
            (Err(first), Err(second)) if first.code == second.code => Err(refused(
                &format!("{}; and {}", first.what, second.what),
                advice!("{}\n{}", first.remedy, second.remedy),
            )),
            (first, second) => first.and(second),
        }
    }

    /// Fails if the target differs in a way that the operator has not accepted.
    /// `--accept-rejected` accepts the lack of the `rejected` definitions.
    async fn refuse_differences(
        &mut self,
        pipeline: &Pipeline,
        is_sink_stopped: bool,
        rejected: &[Rejected],
    ) -> Result<(), CommandError> {
        let all = self.databases.source_tables().await?;
        let options = self.comparison_options(pipeline, &all).await?;
        self.databases.ignore_columns(options);
        let mut differences = decision::filters(&pipeline.sink)?;
        differences.extend(self.databases.differences(pipeline, is_sink_stopped).await?);
        if self.options.accept_rejected {
            differences
                .retain(|difference| rejected.iter().all(|object| object.name != difference.name));
        }
        self.log.settle(&differences)
    }

    /// Returns the options for a comparison that leaves out what the pipeline hides.
    pub(super) async fn comparison_options(
        &self,
        pipeline: &Pipeline,
        all: &[Listed],
    ) -> Result<CopyOptions, CommandError> {
        visible_comparison(self.api, &self.options, pipeline, all).await
    }

    async fn verify(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        options: &CopyOptions,
        has_copied_large_objects: bool,
    ) -> Result<(), CommandError> {
        let comparison = self.databases.compare(pipeline, all, options).await?;
        if let Err(error) = verdict::outcome(&comparison, Some(pipeline), all, false) {
            self.log.operator.note(&report::text(&comparison, false));
            // The connector knows why it does not capture a table.
            report_new_warnings(self.api, &pipeline.source.name, &HashSet::new()).await;
            return Err(error);
        }

        // The source connector captures neither of these, and the earlier steps have made them equal.
        if self.databases.has_sequence_moved(pipeline, all, options).await? {
            return Err(self.source_changed_error(pipeline, "a sequence").await);
        }
        if has_copied_large_objects
            && comparison.notes.iter().any(|note| note.kind == NoteKind::LargeObject)
        {
            return Err(self.source_changed_error(pipeline, "a large object").await);
        }

        for note in &comparison.notes {
            self.log.warn(&note.what);
        }
        verdict::outcome(&comparison, Some(pipeline), all, self.options.strict)?;
        self.log.say("verify", &format!("{} tables are equal", comparison.reports.len()));
        Ok(())
    }

    /// Fails unless the options tolerate that the target lacks the `rejected` definitions.
    pub(super) async fn refuse_rejected(
        &mut self,
        rejected: &[Rejected],
    ) -> Result<(), CommandError> {
        let unaccepted: Vec<_> =
            rejected.iter().filter(|object| !self.log.accepts(&object.name)).collect();
        if decision::tolerates(&unaccepted, &self.options) {
            return Ok(());
        }

        let grants = self.databases.grants().await?;
        let blocking = unaccepted.iter().filter(|it| !decision::tolerates(&[**it], &self.options));
        let flags: Vec<_> =
            blocking.map(|it| format!("--accept {}", shell_word(&it.name))).collect();
        Err(rejection_error(rejected, &grants, &flags.join(" ")))
    }
}

/// Returns the options for a comparison that leaves out what the pipeline hides.
pub(super) async fn visible_comparison(
    api: &dyn Server,
    choices: &CutoverOptions,
    pipeline: &Pipeline,
    all: &[Listed],
) -> Result<CopyOptions, CommandError> {
    let mut options = CopyOptions::from(Options {
        recheck: Duration::ZERO,
        statement_timeout: choices.statement_timeout,
        ..Options::default()
    });
    ignore_hidden_columns(api, &pipeline.source.name, all, &mut options).await?;
    narrow_comparison(api, pipeline, &mut all.to_vec(), &mut options).await?;
    options.ignores_all_hidden = true;
    Ok(options)
}

/// Returns the error for a target that lacks the `rejected` definitions, which `grants` may allow.
/// `flags` consent to their lack.
pub(super) fn rejection_error(
    rejected: &[Rejected],
    grants: &[String],
    flags: &str,
) -> CommandError {
    let mut remedy = format!(
        "fix the cause in the warning above, then {RETRY}. To continue without these objects, add {flags}"
    );
    if !grants.is_empty() {
        remedy += "\nIf a privilege is missing, run this SQL in the target as an administrator\n";
        remedy += &indented(grants);
    }
    refused(&format!("the target rejected {}", names_of(rejected)), remedy)
}

pub(super) fn names_of(rejected: &[Rejected]) -> String {
    rejected.iter().map(|object| object.name.as_str()).collect::<Vec<_>>().join(", ")
}
