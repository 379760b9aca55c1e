//! The routes that start, report and cancel `highwater verify` for a sink, and that repair what it
//! has found. A repair is a comparison with a step before it.
//!
//! A comparison runs on the server that received the request. Its result stays in that server's
//! memory until the next comparison, or until the sink or its source is changed or deleted.

mod rebuild;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use highwater_api::problem::ErrorObject;
use highwater_api::repair::{RepairPlan, RepairRequest};
use highwater_api::verify::{
    FinishedComparison, UnfinishedComparison, VerifyRequest, VerifyStage, VerifyState, VerifyStatus,
};
use highwater_connector::ConnectorError;
use highwater_pipeline::audit::AuditServer as _;
use highwater_pipeline::repair::{self, Plan, is_by_key, recheck_repaired};
use highwater_pipeline::verified_extra_rows;
use highwater_pipeline::verify::{Findings, StoredPipeline};
use highwater_pipeline_traits::error::{CommandError, Exit, within};
use highwater_pipeline_traits::operator::{Event, Operator, Progress};
use highwater_reports::response::http_error;
use highwater_worker::{Worker, note_extra_rows};
use jiff::Timestamp;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::caller::{Caller, LocalApi};
use super::sink_view::{SinkView, inputs, pipeline_of};
use super::{BUSY, Operations};

/// Maximum number of comparisons that run at once, because each keeps two databases busy.
const MAX_RUNNING: usize = 2;
const TIME_LIMIT: Duration = Duration::from_hours(24);
const MAX_RECHECK_SECONDS: u64 = 3_600;
const MAX_WARNINGS: usize = 50;
const PLAN_TIME_LIMIT: Duration = Duration::from_mins(10);

const COMPARE_FIRST: &str = "run highwater pipeline repair, which compares first";

pub(super) fn routes() -> Router<Arc<Operations>> {
    Router::new()
        .route("/highwater/v1/connectors/{name}/verify", get(show).post(start).delete(cancel))
        .route("/highwater/v1/connectors/{name}/repair", get(show_repair).post(start_repair))
        .route("/highwater/v1/connectors/{name}/rebuild", get(rebuild::show).post(rebuild::start))
        .layer(Extension(Arc::new(ComparisonJobs::default())))
}

/// The newest comparison of each sink.
#[derive(Default)]
struct ComparisonJobs(Mutex<HashMap<String, Arc<ComparisonJob>>>);

struct ComparisonJob {
    source: String,
    /// The revisions of the source and the sink at the start.
    revisions: [u64; 2],
    recheck_seconds: Option<u64>,
    started_at: Timestamp,
    cancellation: Notify,
    status: Mutex<JobStatus>,
}

#[derive(Default)]
struct JobStatus {
    step: String,
    warnings: Vec<String>,
    is_cancelled: bool,
    finished_at: Option<Timestamp>,
    result: Option<Result<FinishedComparison, CommandError>>,
    /// The details of a finished comparison.
    findings: Option<Arc<Findings>>,
}

impl Progress for &ComparisonJob {
    fn say(&mut self, text: &str) {
        text.clone_into(&mut self.status.lock().step);
    }
}

impl Operator for ComparisonJob {
    fn report(&self, event: Event<'_>) {
        let warnings = &mut self.status.lock().warnings;
        if let Event::Warning(text) = event
            && warnings.len() < MAX_WARNINGS
        {
            warnings.push(text.to_owned());
        }
    }

    fn progress(&self) -> Box<dyn Progress + '_> {
        Box::new(self)
    }
}

impl ComparisonJob {
    fn new(source: &str, revisions: [u64; 2], recheck_seconds: Option<u64>) -> Self {
        let (cancellation, status) = Default::default();
        Self {
            source: source.to_owned(),
            revisions,
            recheck_seconds,
            started_at: Timestamp::now(),
            cancellation,
            status,
        }
    }

    fn id(&self) -> String {
        self.started_at.as_nanosecond().to_string()
    }

    /// Returns false if the result may describe other connectors, tables or databases than the current ones.
    fn is_current(&self, worker: &Worker, sink: &str) -> bool {
        self.revisions == [&self.source, sink].map(|name| worker.revision(name))
    }

    fn is_running(&self) -> bool {
        self.status.lock().result.is_none()
    }

    fn cancel(&self) {
        let mut status = self.status.lock();
        status.is_cancelled |= status.result.is_none();
        self.cancellation.notify_one();
    }

    fn finish(&self, result: Result<FinishedComparison, CommandError>) {
        let mut status = self.status.lock();
        (status.result, status.finished_at) = (Some(result), Some(Timestamp::now()));
    }

    /// Only a comparison that ran to its end has tables, and can be equal (rule U7).
    fn response(&self) -> VerifyStatus {
        let status = self.status.lock();
        let unfinished = |state, error| {
            let step = status.result.is_none().then(|| status.step.clone());
            VerifyStage::Unfinished(UnfinishedComparison {
                state,
                step,
                error,
                ..Default::default()
            })
        };
        let stage = match (&status.result, status.is_cancelled) {
            (None, false) => unfinished(VerifyState::Running, None),
            (None, true) => unfinished(VerifyState::Cancelling, None),
            (Some(_), true) => unfinished(VerifyState::Cancelled, None),
            (Some(Err(error)), false) => {
                unfinished(VerifyState::Failed, Some(ErrorObject::of(error)))
            }
            (Some(Ok(result)), false) => {
                let mut result = result.clone();
                result.report.equal = result.state == VerifyState::Equal;
                VerifyStage::Finished(result)
            }
        };
        VerifyStatus {
            stage,
            source: Some(self.source.clone()),
            recheck_seconds: Some(self.recheck_seconds),
            started_at: Some(format!("{:.0}", self.started_at)),
            finished_at: Some(status.finished_at.map(|time| format!("{time:.0}"))),
            warnings: Some(status.warnings.clone()),
            ..Default::default()
        }
    }
}

impl ComparisonJobs {
    /// Adds a job, or returns the reason why it cannot start now. `exists` tests a sink's name.
    fn add(
        &self,
        sink: &str,
        job: &Arc<ComparisonJob>,
        exists: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        let mut jobs = self.0.lock();
        jobs.retain(|name, job| job.is_running() || exists(name));
        if jobs.get(sink).is_some_and(|job| job.is_running()) {
            return Err(format!("connector {sink} is already being verified"));
        }
        if jobs.values().filter(|job| job.is_running()).count() >= MAX_RUNNING {
            return Err(format!("the server already runs {MAX_RUNNING} comparisons"));
        }
        jobs.insert(sink.to_owned(), Arc::clone(job));
        Ok(())
    }

    fn get(&self, sink: &str) -> Option<Arc<ComparisonJob>> {
        self.0.lock().get(sink).cloned()
    }
}

/// Parses the optional body of a POST.
fn options(body: &[u8]) -> Result<VerifyRequest, CommandError> {
    let options =
        if body.is_empty() { Ok(VerifyRequest::default()) } else { serde_json::from_slice(body) };
    let what = match options {
        Ok(VerifyRequest { recheck_seconds: Some(seconds), .. })
            if seconds > MAX_RECHECK_SECONDS =>
        {
            format!("recheck_seconds is above {MAX_RECHECK_SECONDS}")
        }
        Ok(options) => return Ok(options),
        Err(error) => format!("the request body is invalid: {error}"),
    };
    Err(CommandError::unchanged(Exit::Usage, "REQUEST_INVALID", what).remedy(format!(
        r#"send no body, or {{"recheck_seconds": N}} with N from 0 to {MAX_RECHECK_SECONDS}"#
    )))
}

fn refusal(CommandError { exit, code, what, remedy, .. }: CommandError) -> Response {
    let status = match exit {
        Exit::NotFound => StatusCode::NOT_FOUND,
        Exit::Unreachable => StatusCode::SERVICE_UNAVAILABLE,
        _ if code == repair::REFUSED || code == BUSY => StatusCode::CONFLICT,
        _ => StatusCode::BAD_REQUEST,
    };
    http_error(status, &code, &what, remedy)
}

/// Compares the copy with its source.
///
/// `is_as_is` means that the comparison does not wait for the sink to catch up. `repaired` is an earlier
/// comparison whose differences were repaired by key; if possible, only those are checked again.
async fn compare(
    caller: &Caller,
    job: &ComparisonJob,
    pipeline: &StoredPipeline,
    is_as_is: bool,
    repaired: Option<&ComparisonJob>,
) -> Result<FinishedComparison, CommandError> {
    let Operations { worker, host, .. } = &*caller.operations;
    let failed = |error: ConnectorError| {
        CommandError::unchanged(Exit::Failed, error.code, error.what).remedy(error.remedy)
    };
    let current = async |name| worker.current_settings(name).await.map_err(failed);
    let source = current(pipeline.names().source).await?;
    let sink = current(pipeline.names().sink).await?;
    let redact = |text: &str| source.redact(&sink.redact(text));
    let recheck = job.recheck_seconds.map(Duration::from_secs);
    let api = LocalApi { caller, operator: job };
    let settings = [&source.resolved, &sink.resolved];

    let earlier = repaired.and_then(|job| job.status.lock().findings.clone());
    let rechecked = match earlier {
        Some(earlier) => Box::pin(recheck_repaired(pipeline, &api, host, settings, &earlier)).await,
        None => None,
    };
    let ((result, findings), at_ms) = match rechecked.zip(repaired) {
        // The result supersedes the earlier comparison, but nothing that the audit has found since.
        Some((found, earlier)) => (found, earlier.started_at.as_millisecond() + 1),
        None => {
            let found = pipeline.find_differences(&api, host, settings, recheck, &redact).await?;
            (found, job.started_at.as_millisecond())
        }
    };

    // A copy that is compared as it is may only lack the source's latest deletes.
    if !is_as_is {
        let extra_rows = verified_extra_rows(&findings, at_ms);
        note_extra_rows(worker, pipeline.names().sink, &extra_rows).await.map_err(failed)?;
    }

    job.status.lock().findings = Some(Arc::new(findings));
    Ok(result)
}

/// Runs a part of a repair, and removes the connectors' secrets from its error.
async fn with_view<T>(
    api: LocalApi<'_>,
    sink: &str,
    work: impl AsyncFnOnce(&SinkView<'_>) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    let cluster = api.caller.operations.host.cluster();
    let view = SinkView::new(api, &cluster, None, sink);
    Box::pin(work(&view)).await.map_err(|mut error| {
        error.what = view.redact(&error.what);
        error
    })
}

/// Plans the repair of what the sink's newest comparison has found. Also returns that comparison.
async fn plan_repair(
    caller: Caller,
    jobs: &ComparisonJobs,
    name: &str,
) -> Result<(Arc<ComparisonJob>, Plan), CommandError> {
    let operations = Arc::clone(&caller.operations);
    inputs(&operations.worker, name).await?;
    let job = jobs.get(name).filter(|job| job.is_current(&operations.worker, name));
    let findings = job.as_ref().and_then(|job| job.status.lock().findings.clone());
    let (job, findings) = job.zip(findings).ok_or_else(|| {
        let what =
            "this server has no finished comparison since the sink or its source last changed";
        repair::refused(what, COMPARE_FIRST.to_owned())
    })?;
    let sink = name.to_owned();
    let work = async move || {
        let api = LocalApi { caller: &caller, operator: &() };
        let planning = with_view(api, &sink, async |view| repair::plan(view, &findings).await);
        within(PLAN_TIME_LIMIT, planning).await
    };
    Ok((job, operations.run(work).await.flatten()?))
}

async fn show_repair(
    caller: Caller,
    Extension(jobs): Extension<Arc<ComparisonJobs>>,
    Path(name): Path<String>,
) -> Result<Json<RepairPlan>, Response> {
    let (job, plan) = plan_repair(caller, &jobs, &name).await.map_err(refusal)?;
    Ok(Json(RepairPlan { comparison: job.id(), tables: plan.tables }))
}

async fn start_repair(
    caller: Caller,
    Extension(jobs): Extension<Arc<ComparisonJobs>>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Response, Response> {
    let request: RepairRequest = serde_json::from_slice(&body).map_err(|error| {
        let what = format!("the request body is invalid: {error}");
        let remedy = r#"send {"comparison": TEXT}, with the text from a GET of this route"#;
        refusal(CommandError::unchanged(Exit::Usage, "REQUEST_INVALID", what).remedy(remedy))
    })?;
    let (job, plan) = plan_repair(caller.clone(), &jobs, &name).await.map_err(refusal)?;
    if job.id() != request.comparison {
        let what = "the consent is for another comparison than the newest one";
        return Err(refusal(repair::refused(what, COMPARE_FIRST.to_owned())));
    }
    let options = VerifyRequest { recheck_seconds: job.recheck_seconds, ..Default::default() };
    launch(caller, &jobs, &name, options, Some((job, plan))).await.map_err(refusal)
}

async fn show(
    State(operations): State<Arc<Operations>>,
    Extension(jobs): Extension<Arc<ComparisonJobs>>,
    Path(name): Path<String>,
) -> Result<Json<VerifyStatus>, Response> {
    let inputs = inputs(&operations.worker, &name).await.map_err(refusal)?;
    let job =
        jobs.get(&name).filter(|job| job.is_running() || job.is_current(&operations.worker, &name));
    let mut report = job.map(|job| job.response()).unwrap_or_default();
    report.obstacle =
        Some(pipeline_of(&operations.kinds, &name, &inputs).err().map(|error| error.what));
    Ok(Json(report))
}

async fn start(
    caller: Caller,
    Extension(jobs): Extension<Arc<ComparisonJobs>>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Response, Response> {
    launch(caller, &jobs, &name, options(&body).map_err(refusal)?, None).await.map_err(refusal)
}

/// Starts a comparison, after the repair `plan` of an earlier one if there is one.
async fn launch(
    caller: Caller,
    jobs: &ComparisonJobs,
    name: &str,
    VerifyRequest { recheck_seconds, as_is, .. }: VerifyRequest,
    plan: Option<(Arc<ComparisonJob>, Plan)>,
) -> Result<Response, CommandError> {
    let operations = Arc::clone(&caller.operations);
    let inputs = inputs(&operations.worker, name).await?;
    let pipeline = pipeline_of(&operations.kinds, name, &inputs)?;
    let pipeline = if as_is { pipeline.as_is() } else { pipeline };
    let source = pipeline.names().source;
    let revisions = [source, name].map(|name| operations.worker.revision(name));
    let job = Arc::new(ComparisonJob::new(source, revisions, recheck_seconds));
    jobs.add(name, &job, |sink| operations.worker.summary(sink).is_some()).map_err(|what| {
        CommandError::unchanged(Exit::Failed, BUSY, what)
            .remedy("wait for that comparison; or cancel it in the console, or with DELETE on its verify route")
    })?;
    let running_job = Arc::clone(&job);
    let finished_job = Arc::clone(&job);
    let work = async move || {
        let steps = async {
            let mut repaired = None;
            if let Some((earlier, plan)) = plan {
                repaired = is_by_key(&plan).then_some(earlier);
                let api = LocalApi { caller: &caller, operator: &*running_job };
                let sink = pipeline.names().sink;
                with_view(api, sink, async |view| repair::run(view, plan).await).await?;
            }
            compare(&caller, &running_job, &pipeline, as_is, repaired.as_deref()).await
        };
        tokio::select! {
            biased;
            () = running_job.cancellation.notified() => Ok(FinishedComparison::default()),
            result = within(TIME_LIMIT, steps) => result,
        }
    };
    tokio::spawn(async move { finished_job.finish(operations.run(work).await.flatten()) });
    Ok((StatusCode::ACCEPTED, Json(job.response())).into_response())
}

async fn cancel(
    State(operations): State<Arc<Operations>>,
    Extension(jobs): Extension<Arc<ComparisonJobs>>,
    Path(name): Path<String>,
) -> Result<Json<VerifyStatus>, Response> {
    // The comparison of a sink that has been deleted can be cancelled too.
    match jobs.get(&name).filter(|job| job.is_running()) {
        Some(job) => {
            job.cancel();
            Ok(Json(job.response()))
        }
        None => show(State(operations), Extension(jobs), Path(name)).await,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn job() -> Arc<ComparisonJob> {
        Arc::new(ComparisonJob::new("shop", [1, 2], None))
    }

    #[test]
    fn a_cancelled_comparison_is_never_equal() {
        let cancelled = job();
        let finished = job();
        cancelled.cancel();
        assert_eq!(json!(cancelled.response())["state"], "cancelling");
        for job in [&cancelled, &finished] {
            job.finish(Ok(FinishedComparison { state: VerifyState::Equal, ..Default::default() }));
        }
        finished.cancel();
        let [cancelled, finished] = [cancelled, finished].map(|job| json!(job.response()));
        assert_eq!([&cancelled["equal"], &finished["equal"]], [false, true]);
        assert!(cancelled["tables"].is_null());
    }

    #[test]
    fn comparisons_are_limited_for_each_sink_and_in_all() {
        let jobs = ComparisonJobs::default();
        let first = job();
        jobs.add("a", &first, |_| true).unwrap();
        assert!(jobs.add("a", &job(), |_| true).is_err());
        jobs.add("b", &job(), |_| true).unwrap();
        assert!(jobs.add("c", &job(), |_| true).is_err());
        first.finish(Err(CommandError::usage("failed")));
        jobs.add("c", &job(), |name| name != "a").unwrap();
        assert!(jobs.get("a").is_none());
    }
}
