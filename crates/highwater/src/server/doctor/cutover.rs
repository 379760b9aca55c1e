//! Corrects the doctor's advice to resume a sink that a cut-over has stopped. Only the sink's target records that.

use std::time::Duration;

use highwater_api::overview::{ConcernKind, PipelineOverview};
use highwater_connector::{Finding, Severity};
use highwater_pipeline_traits::kind::Kinds;
use highwater_worker::Worker;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

const NOT_RUNNING: &str = "CONNECTOR_NOT_RUNNING";

/// The timeout for querying one target. A sink that is resumed by mistake stops before it writes.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Replaces the finding about each stopped sink whose target database records a cut-over.
pub(super) async fn correct(findings: &mut [Finding], worker: &Worker, kinds: &Kinds) {
    let mut checks = JoinSet::new();
    for name in worker.summaries().into_iter().map(|summary| summary.name) {
        // `of` sets the subject to this connector, so it leaves only this connector's findings unchanged.
        let is_own = |it: &Finding| it.code == NOT_RUNNING && it.clone().of(&name) == *it;
        let Some(index) = findings.iter().position(is_own) else { continue };
        let worker = worker.clone();
        let kinds = kinds.clone();
        checks.spawn_blocking(move || is_cut_over(&worker, &kinds, &name)?.then_some(index));
    }

    while let Some(checked) = checks.join_next().await {
        let Ok(Some(index)) = checked else { continue };
        let note = Finding::new(
            Severity::Note,
            NOT_RUNNING,
            "a cut-over has stopped the copy",
            "applications may be using the target, so the copy must stay stopped",
            "to remove the pipeline, repeat the cut-over's command with --finish; if the command was \
             highwater pipeline promote, repeat it as it was",
        );
        findings[index] = note.about(findings[index].subject.clone());
    }
}

/// Replaces the advice to resume a sink that a cut-over did not move to the new source database.
pub(super) fn correct_staying(findings: &mut [Finding], pipelines: &[PipelineOverview]) {
    let concerns = pipelines.iter().flat_map(|pipeline| &pipeline.concerns);
    for concern in concerns.filter(|it| it.kind == ConcernKind::Change) {
        let Some(name) = &concern.part else { continue };
        let is_own = |it: &Finding| it.code == NOT_RUNNING && it.clone().of(name) == *it;
        let Some(index) = findings.iter().position(is_own) else { continue };

        let warning = Finding::new(
            Severity::Warning,
            NOT_RUNNING,
            "the destination stays with the database that a cut-over has left",
            concern.what.clone().unwrap_or_else(|| concern.sentence.clone()),
            concern.remedy.clone().unwrap_or_default(),
        );
        findings[index] = warning.about(findings[index].subject.clone());
    }
}

/// Returns `None` if the connector has no target that responds. Blocks, because secrets are read from
/// files, and the futures of a destination are not `Send`.
fn is_cut_over(worker: &Worker, kinds: &Kinds, name: &str) -> Option<bool> {
    let stored = worker.stored_settings(name)?.stored;
    let kind = kinds.target_of_class(&worker.summary(name)?.class?)?;
    let settings = worker.resolve_references(&stored).ok()?.settings;
    let answer = tokio::time::timeout(TIMEOUT, kind.is_cut_over(name, &settings));
    Handle::current().block_on(answer).ok()?.ok()
}
