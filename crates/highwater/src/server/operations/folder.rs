//! Applies the pipeline files of the followed folder, and reports those that it cannot apply.
//!
//! Nobody is there to consent, so a change that reveals, stops or deletes is held. A file that
//! vanishes changes nothing.

mod follower;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_api::lifecycle::{FileRequest, PipelinePlan, PlanState};
use highwater_connector::remedy::Advice;
use highwater_connector::{Finding, Severity, advice};
use highwater_pipeline::file::{MISTAKE, PipelineSpec};
use highwater_pipeline::lifecycle::{PIPELINES, UNCONFIRMED, applied_files};
use highwater_pipeline::{file_progress, held, interrupt_change, pipelines_of_file, report_file};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{Server, post, url_flag};
use highwater_pipeline_traits::text::shell_word;
use highwater_worker::{FileProblem, Worker, file_errors, file_problem};
use serde_json::Value;
use tokio::time::Instant;

use self::follower::FollowerCheck;
use super::caller::{Caller, LocalApi};
use super::holds::{hide, holding_files};

/// The first and the longest pause before a file that has failed is retried.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(30);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(30);

/// The time for which an attempt runs alone, so that a large folder does not open all its
/// connections at once.
const HEAD_START: Duration = Duration::from_secs(3);

const LONGEST_TICK: Duration = Duration::from_secs(1);

/// One version of a followed file.
#[derive(Clone, PartialEq)]
struct FollowedFile {
    text: String,
    /// The pipeline's name, which a file with a mistake lacks.
    name: Option<String>,
    /// The cause and the remedy, if the folder itself rejects the file.
    obstacle: Option<(String, &'static str)>,
}

/// The last attempt to apply one file.
struct FileAttempt {
    file: FollowedFile,
    began: Instant,
    /// The pause after a failure. It grows, so that a wrong password locks no account (rule R8).
    pause: Duration,
    /// `None` while the attempt runs.
    end: Option<AttemptEnd>,
}

struct AttemptEnd {
    at: Instant,
    /// The progress of the file's pipelines when the attempt ended. If it changes later, the file is applied again.
    records: BTreeMap<String, Option<Value>>,
    finding: Option<Finding>,
}

impl FileAttempt {
    /// Returns `None` if no new attempt is due. Otherwise returns the pause to wait if that attempt fails.
    fn next(&self, file: &FollowedFile, records: &BTreeMap<String, Value>) -> Option<Duration> {
        if self.file != *file {
            return Some(FIRST_RETRY_DELAY);
        }

        let end = self.end.as_ref()?;
        if end.records.iter().any(|(name, record)| records.get(name).map(file_progress) != *record)
        {
            return Some(FIRST_RETRY_DELAY);
        }

        let has_failed = end.finding.as_ref().is_some_and(|it| it.severity == Severity::Error);
        (has_failed && end.at.elapsed() >= self.pause)
            .then(|| (self.pause * 2).min(MAX_RETRY_DELAY))
    }

    fn has_head_start(&self) -> bool {
        self.end.is_none() && self.began.elapsed() < HEAD_START
    }
}

/// Follows the folder until the future is dropped. Returns at once if there is none.
pub(super) async fn follow(caller: &Caller) {
    if let Some(interval) = caller.operations.worker.folder_interval() {
        tokio::join!(apply_files(caller, interval), forget_removed_files(caller, interval));
    }
}

/// Runs the attempts concurrently, so that a pipeline that waits does not block the others.
async fn apply_files(caller: &Caller, interval: Duration) {
    let worker = &caller.operations.worker;
    let api = LocalApi { caller, operator: &() };
    let mut attempts = BTreeMap::<PathBuf, FileAttempt>::new();
    let mut follower = FollowerCheck::default();
    let mut running = FuturesUnordered::new();
    // The pipeline of each running attempt, also after its file has changed or gone.
    let mut changing = BTreeMap::<(PathBuf, Instant), Option<String>>::new();

    loop {
        let listed = if worker.leads() { worker.followed_files() } else { None };
        let mut findings =
            listed.as_ref().map(|it| missing_file_findings(worker, &api, it)).unwrap_or_default();
        let records = worker.pipeline_records();
        let files = pipeline_files(worker, listed.unwrap_or_default(), &attempts);
        let urgent = holding_files(&caller.operations);
        attempts.retain(|path, _| files.contains_key(path));

        for (path, file) in files {
            let due =
                attempts.get(&path).map_or(Some(FIRST_RETRY_DELAY), |it| it.next(&file, &records));
            let Some(pause) = due else { continue };

            // A file waits while another attempt has its head start. The exceptions are a newer version of a
            // pipeline that is being changed, and a file that holds back tasks.
            let supersedes_running =
                file.obstacle.is_none() && changing.values().any(|it| *it == file.name);
            if attempts.values().any(FileAttempt::has_head_start)
                && !supersedes_running
                && !urgent.contains(&path.display().to_string())
            {
                continue;
            }

            let began = Instant::now();
            attempts
                .insert(path.clone(), FileAttempt { file: file.clone(), began, pause, end: None });
            changing.insert((path.clone(), began), file.name.clone());
            running.push(async move {
                // The older version would create the remaining parts without the new exclusions.
                if supersedes_running && let Some(name) = &file.name {
                    interrupt_change(name).await;
                }
                (attempt(caller, &path, file).await, path, began)
            });
        }

        findings.extend(attempts.values().filter_map(|it| it.end.as_ref()?.finding.clone()));
        findings.extend(follower.findings(caller, &attempts).await);
        worker.report_pipeline_files(findings);

        tokio::select! {
            () = tokio::time::sleep(interval.min(LONGEST_TICK)) => {}
            Some((end, path, began)) = running.next() => {
                changing.remove(&(path.clone(), began));
                if let Some(latest) = attempts.get_mut(&path).filter(|it| it.began == began) {
                    latest.end = Some(end);
                }
            }
        }
    }
}

/// Selects the pipeline files, including those that can no longer be recognized as such.
fn pipeline_files(
    worker: &Worker,
    listed: BTreeMap<PathBuf, Option<String>>,
    attempts: &BTreeMap<PathBuf, FileAttempt>,
) -> BTreeMap<PathBuf, FollowedFile> {
    let mut errors = file_errors(worker);
    let mut files = BTreeMap::new();

    for (path, text) in listed {
        if let Some(text) = text {
            let name = match attempts.get(&path) {
                Some(known) if known.file.text == text => known.file.name.clone(),
                _ => PipelineSpec::read(&text, "").ok().map(|spec| spec.name().to_owned()),
            };
            files.insert(path, FollowedFile { text, name, obstacle: None });
        } else if let Some(why) = errors.remove(&path)
            && !pipelines_of_file(&worker.pipeline_records(), &path.to_string_lossy()).is_empty()
        {
            let obstacle = Some((format!("{}: {why}", path.display()), "correct the file"));
            files.insert(path, FollowedFile { text: String::new(), name: None, obstacle });
        }
    }

    // Two files of one pipeline would undo each other's changes.
    let mut paths = BTreeMap::<_, Vec<_>>::new();
    for (path, file) in &files {
        paths.entry(file.name.clone()).or_default().push(path.clone());
    }
    for (path, file) in &mut files {
        let other = paths.get(&file.name).into_iter().flatten().find(|other| *other != path);
        if let Some((name, other)) = file.name.as_ref().zip(other) {
            let what = format!("pipeline {name} is also defined in {}", other.display());
            file.obstacle = Some((what, "remove one of the files"));
        }
    }
    files
}

async fn attempt(caller: &Caller, path: &Path, followed: FollowedFile) -> AttemptEnd {
    let file = path.display().to_string();
    let FollowedFile { text, name, obstacle } = followed;

    let error = if let Some((what, remedy)) = obstacle {
        if let Ok(spec) = PipelineSpec::read(&text, &file) {
            hide(caller, &spec).await;
        }
        let error = CommandError::unchanged(Exit::Usage, MISTAKE, what).remedy(remedy);
        report(caller, &file, Some(&error)).await;
        Some(error)
    } else {
        apply(caller, &file, text).await.err()
    };

    let stored = caller.operations.worker.pipeline_records();
    let names = pipelines_of_file(&stored, &file).into_iter().chain(name);
    let records = names.map(|name| (name.clone(), stored.get(&name).map(file_progress))).collect();

    let finding = error.map(|CommandError { code, what, remedy, .. }| {
        tracing::warn!(file, why = format!("{code}: {what}"), "a pipeline file was not applied");
        unapplied(FileProblem::new(file, code, what, &remedy))
    });
    AttemptEnd { at: Instant::now(), records, finding }
}

async fn apply(caller: &Caller, file: &str, text: String) -> Result<(), CommandError> {
    let api = LocalApi { caller, operator: &() };
    let request =
        FileRequest { text, path: file.to_owned(), unattended: true, ..Default::default() };
    let plan: PipelinePlan = post(&api, &format!("{PIPELINES}/apply"), &request).await?;

    if plan.state == PlanState::Applied || !plan.notes.is_empty() {
        let verb = if plan.state == PlanState::Planned { "planned" } else { "applied" };
        let notes = plan.notes.join("; ");
        tracing::info!(pipeline = plan.name, file, notes, "{verb} the pipeline file");
    }
    if plan.state == PlanState::Planned { Err(held(&api, file, &plan)) } else { Ok(()) }
}

async fn report(caller: &Caller, file: &str, why: Option<&CommandError>) {
    let stored = caller.with_context(&(), async |context| report_file(context, file, why).await);
    if let Err(error) = stored.await {
        tracing::warn!(file, "{}", error.what);
    }
}

/// Clears the stored errors of files that have left the folder, until the future is dropped.
async fn forget_removed_files(caller: &Caller, interval: Duration) {
    let worker = &caller.operations.worker;
    let folder = worker.followed_folder();

    loop {
        tokio::time::sleep(interval).await;
        let Some(listed) = worker.followed_files() else { continue };

        for FileProblem { file, .. } in file_problems(worker) {
            let path = Path::new(&file);
            if worker.leads() && path.parent() == folder.as_deref() && !listed.contains_key(path) {
                report(caller, &file, None).await;
            }
        }
    }
}

fn file_problems(worker: &Worker) -> impl Iterator<Item = FileProblem> {
    worker.pipeline_records().into_keys().filter_map(|name| file_problem(worker, &name))
}

/// Adds the stored errors of files that this server does not report itself.
pub(in crate::server) fn add_file_problems(worker: &Worker, findings: &mut Vec<Finding>) {
    for stored in file_problems(worker).map(unapplied) {
        if findings.iter().all(|finding| finding.subject != stored.subject) {
            findings.push(stored);
        }
    }
}

fn unapplied(problem: FileProblem) -> Finding {
    let remedy = problem.advice();
    let FileProblem { file, code, what, .. } = problem;
    let path = Path::new(&file);
    match code.as_str() {
        UNCONFIRMED => finding(Severity::Warning, UNCONFIRMED, path, what, remedy),
        MISTAKE => finding(Severity::Error, MISTAKE, path, what, remedy),
        _ => finding(Severity::Error, MISTAKE, path, format!("{code}: {what}"), remedy),
    }
}

/// Reports the pipelines whose files were in the folder, and are gone.
fn missing_file_findings(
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
        let remedy = advice!(
            "restore the file; or, <command>highwater pipeline delete {}{}</command>",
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
    remedy: impl Into<Advice>,
) -> Finding {
    let reason = "the pipeline is not what its file describes";
    Finding::new(severity, code, what, reason, remedy).about(format!("file {}", path.display()))
}
