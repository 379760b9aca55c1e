//! Applies the pipeline files of the followed folder, and reports those that it cannot apply.
//!
//! Nobody is there to consent, so a change that reveals, stops or deletes is held. A file that
//! vanishes changes nothing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_api::build;
use highwater_api::lifecycle::{FileRequest, PipelinePlan, PlanState};
use highwater_connector::{Finding, Severity};
use highwater_control::server::{Server, post, url_flag};
use highwater_control::text::shell_word;
use highwater_pipeline::file::{MISTAKE, PipelineSpec};
use highwater_pipeline::lifecycle::{PIPELINES, UNCONFIRMED, applied_files};
use highwater_worker::Worker;
use serde_json::Value;
use tokio::time::Instant;

use super::caller::{Caller, LocalApi};

/// The first and the longest pause before a file that has failed is tried again.
const FIRST_RETRY: Duration = Duration::from_secs(30);
const LAST_RETRY: Duration = Duration::from_mins(30);

/// The last attempt to apply one file.
struct Attempt {
    text: String,
    /// The pipeline's record after the attempt. Somebody else's change calls for another attempt.
    record: Option<Value>,
    finding: Option<Finding>,
    /// The time of the next attempt, and the pause before it.
    retry: Option<(Instant, Duration)>,
}

/// Follows the folder until the future is dropped. Returns at once if there is none.
pub(super) async fn follow(caller: &Caller) {
    let worker = &caller.operations.worker;
    let Some(interval) = worker.folder_interval() else { return };
    let api = LocalApi { caller, operator: &() };
    let mut attempts = BTreeMap::<PathBuf, Attempt>::new();
    loop {
        let files = worker.followed_files().filter(|_| worker.leads());
        let mut findings = files.as_ref().map(|it| vanished(worker, &api, it)).unwrap_or_default();
        let mut earlier = std::mem::take(&mut attempts);
        for (name, files) in by_pipeline(files.unwrap_or_default()) {
            // Two files of one pipeline would undo each other's changes.
            if let (Some(name), [(first, _), (second, _), ..]) = (&name, &files[..]) {
                let what = format!("pipeline {name} is also defined in {}", first.display());
                findings.push(finding(
                    Severity::Error,
                    MISTAKE,
                    second,
                    what,
                    "remove one of the files".to_owned(),
                ));
                continue;
            }

            for (path, text) in files {
                let attempt =
                    attempt(worker, &api, (&path, text), name.as_deref(), earlier.remove(&path))
                        .await;
                findings.extend(attempt.finding.clone());
                attempts.insert(path, attempt);
            }
        }
        worker.report_pipeline_files(findings);
        tokio::time::sleep(interval).await;
    }
}

/// Groups the pipeline files by their pipeline's name, which a file with a mistake lacks.
fn by_pipeline(
    files: BTreeMap<PathBuf, Option<String>>,
) -> BTreeMap<Option<String>, Vec<(PathBuf, String)>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (path, text) in files.into_iter().filter_map(|(path, text)| Some((path, text?))) {
        let name = PipelineSpec::read(&text, "").ok().map(|spec| spec.name().to_owned());
        groups.entry(name).or_default().push((path, text));
    }
    groups
}

async fn attempt(
    worker: &Worker,
    api: &dyn Server,
    (path, text): (&Path, String),
    name: Option<&str>,
    earlier: Option<Attempt>,
) -> Attempt {
    let record = || name.and_then(|name| worker.pipeline_records().remove(name));
    let earlier = earlier.filter(|earlier| earlier.text == text && earlier.record == record());
    let pause = match earlier {
        Some(Attempt { retry: Some((due, pause)), .. }) if due <= Instant::now() => {
            (pause * 2).min(LAST_RETRY)
        }
        Some(unchanged) => return unchanged,
        None => FIRST_RETRY,
    };
    let file = path.display().to_string();
    let request = build!(FileRequest { text: text.clone(), path: file.clone(), unattended: true });
    let result = post::<PipelinePlan>(api, &format!("{PIPELINES}/apply"), &request).await;
    // The pauses grow, so that a wrong password does not lock its account (rule R8).
    let retry = result.is_err().then(|| (Instant::now() + pause, pause));
    let finding = match result {
        Ok(plan) if plan.state == PlanState::Planned => {
            let held = plan.steps.iter().filter(|step| step.effect.needs_consent());
            let held: Vec<_> = held.map(|step| step.sentence.as_str()).collect();
            let remedy = format!(
                "to consent: highwater pipeline apply {} --yes{}",
                shell_word(&file),
                url_flag(api)
            );
            let what = format!("the change is held, because it needs consent: {}", held.join(" "));
            Some(finding(Severity::Warning, UNCONFIRMED, path, what, remedy))
        }
        Ok(plan) => {
            if plan.state == PlanState::Applied {
                tracing::info!(
                    pipeline = plan.name,
                    file,
                    notes = plan.notes.join("; "),
                    "applied the pipeline file"
                );
            }
            None
        }
        Err(error) => {
            let what = format!("{}: {}", error.code, error.what);
            Some(finding(Severity::Error, MISTAKE, path, what, error.remedy))
        }
    };
    if let Some(Finding { what, .. }) = &finding {
        tracing::warn!(file, why = what, "a pipeline file was not applied");
    }
    Attempt { text, record: record(), finding, retry }
}

/// Reports the pipelines whose files were in the folder, and are gone.
fn vanished(
    worker: &Worker,
    api: &dyn Server,
    files: &BTreeMap<PathBuf, Option<String>>,
) -> Vec<Finding> {
    let applied = applied_files(&worker.pipeline_records()).into_iter();
    let applied = applied.map(|(name, path)| (name, PathBuf::from(path)));
    let folder = worker.followed_folder();
    let gone =
        applied.filter(|(_, path)| path.parent() == folder.as_deref() && !files.contains_key(path));
    gone.map(|(name, path)| {
        let what = format!("the file of pipeline {name} is gone, and the pipeline keeps running");
        let remedy = format!(
            "restore the file; or, highwater pipeline delete {}{}",
            shell_word(&name),
            url_flag(api)
        );
        finding(Severity::Warning, MISTAKE, &path, what, remedy)
    })
    .collect()
}

fn finding(
    severity: Severity,
    code: &'static str,
    path: &Path,
    what: String,
    remedy: String,
) -> Finding {
    let reason = "the pipeline is not what the folder describes";
    Finding::new(severity, code, what, reason, remedy).about(format!("file {}", path.display()))
}
