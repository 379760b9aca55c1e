//! Shows the pipelines' conditions among the doctor's findings. No I/O.

use highwater_api::overview::{Condition, PipelineOverview};
use highwater_connector::{Finding, Severity};
use highwater_pipeline_traits::text::shell_word;
use highwater_reports::pipeline_names;

/// Adds a finding for each pipeline that is not running. It is never an error, because the
/// findings of the pipeline's parts already determine the doctor's exit code.
pub(super) fn add(findings: &mut Vec<Finding>, pipelines: &[PipelineOverview]) {
    for pipeline in pipelines.iter().filter(|it| it.condition != Condition::Running) {
        let Some(first) = pipeline.concerns.first() else { continue };
        let severity = if pipeline.needs_attention == Some(false) {
            Severity::Note
        } else {
            Severity::Warning
        };
        let what = format!("the pipeline is {}", pipeline.condition);

        let mut reason = pipeline.sentence.clone().unwrap_or_default();
        let mut remedy = match &pipeline.name {
            Some(name) => format!("highwater pipeline show {}", shell_word(name)),
            None => "highwater status".to_owned(),
        };
        // A concern with an error code has a finding of its own.
        if first.code.is_none() {
            reason.extend(first.what.iter().map(|details| format!(": {details}")));
            remedy = first.remedy.clone().unwrap_or(remedy);
        }

        let finding = Finding::new(severity, "PIPELINE_CONDITION", what, reason, remedy);
        for name in pipeline_names(pipeline) {
            findings.push(finding.clone().about(format!("pipeline {name}")));
        }
    }
}
