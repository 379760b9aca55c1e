//! The endpoints `/highwater/v1/backup` and `/highwater/v1/restore`. The server runs one backup or
//! restore job at a time.
//!
//! A job accesses files with the server's privileges. Paths must therefore be inside `backup.dir`
//! (rule A4). A restore may also read from `archive.dir`. Only requests from a loopback address are
//! accepted.

use std::net::{IpAddr, SocketAddr};
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, OnceLock};

use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use highwater_api::backup::{
    BackupRequest, BackupResult, CopyJob, JobState, RestoreRequest, RestoreResult,
};
use highwater_api::problem::ErrorObject;
use highwater_pipeline_traits::cluster::time_text;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_reports::response::http_error;
use highwater_storage::{BackupSummary, CopyError, CopyProgress, Log, LogError, Restored};
use serde_json::{Value, json};
use tokio::sync::Mutex;

/// Error code for a backup or restore request with a forbidden path or client address.
const NOT_ALLOWED: &str = "BACKUP_NOT_ALLOWED";

/// The runner of backup and restore jobs. Remembers the latest job of each kind.
pub(crate) struct BackupJobs {
    log: Log,
    /// The root folder of backups (`backup.dir`).
    backups: Option<PathBuf>,
    archive: Option<PathBuf>,
    jobs: Mutex<Jobs>,
}

#[derive(Default)]
struct Jobs {
    backup: Option<Job>,
    restore: Option<Job>,
}

/// A running or finished backup or restore.
#[derive(Clone)]
struct Job {
    dir: PathBuf,
    progress: Arc<CopyProgress>,
    outcome: Arc<JobOutcome>,
}

/// A job's result, set when the job ends.
type JobOutcome = OnceLock<Result<Value, CopyError>>;

impl BackupJobs {
    pub(crate) fn new(log: Log, backups: Option<PathBuf>, archive: Option<PathBuf>) -> Arc<Self> {
        Arc::new(Self { log, backups, archive, jobs: Mutex::default() })
    }

    /// Returns the backup and restore routes.
    pub(crate) fn router(self: &Arc<Self>) -> Router {
        Router::new()
            .route("/highwater/v1/backup", get(last_backup).post(backup))
            .route("/highwater/v1/restore", get(last_restore).post(restore))
            .layer(middleware::from_fn(require_loopback))
            .with_state(Arc::clone(self))
    }

    /// Cancels the running job. Data that existed before the job is kept.
    pub(crate) async fn stop(&self) {
        let jobs = self.jobs.lock().await;
        for job in jobs.backup.iter().chain(&jobs.restore) {
            job.progress.stop();
        }
    }

    /// Resolves `dir` relative to the first configured root. Rejects a path that is not inside one
    /// of `roots`.
    fn resolve(&self, dir: &Path, roots: &[Option<&PathBuf>]) -> Result<PathBuf, Box<Response>> {
        let first = roots.iter().copied().flatten().next();
        let Some(first) = first else {
            return Err(Box::new(not_allowed("backup.dir is not set")));
        };
        let dir = first.join(dir);
        let is_not_parent_dir = |part: Component<'_>| !matches!(part, Component::ParentDir);
        let is_inside =
            |root: &PathBuf| dir.components().all(is_not_parent_dir) && is_below(&dir, root);
        if roots.iter().copied().flatten().any(is_inside) {
            return Ok(dir);
        }
        let what = format!("{} is not inside {}", dir.display(), first.display());
        Err(Box::new(not_allowed(&what)))
    }

    /// Starts a job, unless another one is running.
    ///
    /// `slot` selects the field that remembers the job.
    async fn begin(
        self: &Arc<Self>,
        dir: PathBuf,
        slot: fn(&mut Jobs) -> &mut Option<Job>,
        work: impl FnOnce(&Log, &Path, &CopyProgress) -> Result<Value, CopyError> + Send + 'static,
    ) -> Response {
        let mut jobs = self.jobs.lock().await;
        let running = |job: &&Job| job.outcome.get().is_none();
        if let Some(job) = jobs.backup.iter().chain(&jobs.restore).find(running) {
            let what = format!("a backup or restore in {} is already running", job.dir.display());
            let remedy = "wait until it finishes; GET /highwater/v1/backup shows the progress";
            return http_error(StatusCode::CONFLICT, "BACKUP_RUNNING", &what, remedy);
        }

        let job = Job { dir, progress: Arc::default(), outcome: Arc::default() };
        *slot(&mut jobs) = Some(job.clone());
        drop(jobs);
        let log = self.log.clone();
        let answer = (StatusCode::ACCEPTED, Json(job.report()));
        tokio::task::spawn_blocking(move || {
            let outcome = work(&log, &job.dir, &job.progress);
            if let Err(error) = &outcome {
                tracing::error!(dir = %job.dir.display(), code = error.code(), %error, "backup or restore failed");
            }
            // Only this task sets the result, so this cannot fail.
            let _ = job.outcome.set(outcome);
        });
        answer.into_response()
    }
}

impl Job {
    fn report(&self) -> CopyJob<Value> {
        let (state, result, error) = match self.outcome.get() {
            None => (JobState::Running, Some(None), None),
            Some(Ok(result)) => (JobState::Done, Some(Some(result.clone())), None),
            Some(Err(error)) => (JobState::Failed, None, Some(ErrorObject::of(failed(error)))),
        };
        CopyJob {
            dir: Some(self.dir.clone()),
            bytes_done: Some(self.progress.done().to_string()),
            bytes_total: Some(self.progress.total().to_string()),
            state,
            result,
            error,
        }
    }
}

/// Rejects requests that do not arrive over loopback.
async fn require_loopback(
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    if is_loopback_peer(peer.ip()) {
        return next.run(request).await;
    }
    let what =
        format!("backup and restore requests are accepted only over loopback, not from {peer}");
    let remedy = "run the command on the server's machine, with --url http://127.0.0.1:PORT";
    http_error(StatusCode::FORBIDDEN, NOT_ALLOWED, &what, remedy)
}

/// Returns true for a loopback address, including an IPv4-mapped one on an IPv6 listener.
fn is_loopback_peer(peer: IpAddr) -> bool {
    peer.to_canonical().is_loopback()
}

async fn backup(
    State(jobs): State<Arc<BackupJobs>>,
    Json(request): Json<BackupRequest>,
) -> Response {
    match jobs.resolve(&request.dir, &[jobs.backups.as_ref()]) {
        Err(response) => *response,
        Ok(dir) => {
            let work = |log: &Log, dir: &Path, progress: &CopyProgress| {
                log.backup(dir, progress).map(|done| json!(backed_up(dir, &done)))
            };
            jobs.begin(dir, |jobs| &mut jobs.backup, work).await
        }
    }
}

async fn restore(
    State(jobs): State<Arc<BackupJobs>>,
    Json(request): Json<RestoreRequest>,
) -> Response {
    match jobs.resolve(&request.dir, &[jobs.backups.as_ref(), jobs.archive.as_ref()]) {
        Err(response) => *response,
        Ok(dir) => {
            let work = move |log: &Log, dir: &Path, progress: &CopyProgress| {
                let name = request.name.as_deref();
                log.restore_topic(dir, &request.topic, name, progress)
                    .map(|done| json!(restored(&done)))
            };
            jobs.begin(dir, |jobs| &mut jobs.restore, work).await
        }
    }
}

async fn last_backup(State(jobs): State<Arc<BackupJobs>>) -> Response {
    job_response(jobs.jobs.lock().await.backup.as_ref())
}

async fn last_restore(State(jobs): State<Arc<BackupJobs>>) -> Response {
    job_response(jobs.jobs.lock().await.restore.as_ref())
}

fn job_response(job: Option<&Job>) -> Response {
    Json(job.map_or_else(|| CopyJob { state: JobState::None, ..Default::default() }, Job::report))
        .into_response()
}

/// Describes a finished backup.
pub(crate) fn backed_up(dir: &Path, done: &BackupSummary) -> BackupResult {
    BackupResult {
        dir: dir.to_owned(),
        topics: done.topics,
        partitions: done.partitions,
        bytes: done.bytes.to_string(),
        bytes_copied: done.copied.to_string(),
        made_at: time_text(done.made_at_ms),
    }
}

/// Describes a finished restore.
pub(crate) fn restored(done: &Restored) -> RestoreResult {
    RestoreResult {
        topics: done.topics.clone(),
        bytes: done.bytes.to_string(),
        new_id: done.new_id.map(|id| id.to_string()),
    }
}

/// Converts a backup or restore error into a command error (rule U3).
pub(crate) fn failed(error: &CopyError) -> CommandError {
    let code = error.code();
    CommandError::new(exit_of(code), code, error.to_string())
        .kept(kept(error))
        .remedy(remedy(error))
}

pub(crate) fn exit_of(code: &str) -> Exit {
    match code {
        "BACKUP_NOT_FOUND" | "BACKUP_TOPIC_NOT_FOUND" => Exit::NotFound,
        "LOG_IO" | "LOG_NO_SPACE" | "BACKUP_STOPPED" => Exit::Failed,
        _ => Exit::Refused,
    }
}

fn kept(error: &CopyError) -> &'static str {
    match error {
        CopyError::Log(LogError::Io { .. } | LogError::NoSpace { .. }) | CopyError::Stopped => {
            "everything that existed before; an incomplete copy is rejected with an error that names it"
        }
        _ => "everything: nothing was changed",
    }
}

fn remedy(error: &CopyError) -> String {
    match error {
        CopyError::Log(LogError::Locked { .. }) => {
            "omit --data-dir, so that the server that has locked the folder runs the operation".to_owned()
        }
        CopyError::Log(LogError::TopicExists { name }) => {
            format!("restore under another name with --as {name}-restored, or delete the topic first")
        }
        CopyError::Log(_) => "fix the reported problem, then retry".to_owned(),
        CopyError::Damaged { .. } => {
            "restore from another backup; highwater backup into this folder copies again any file that is \
             missing or has the wrong size"
                .to_owned()
        }
        CopyError::Unfinished { path } => {
            format!("finish the backup with highwater backup {}, or use another backup", path.display())
        }
        CopyError::Missing { path } => format!("check the folder's contents with ls {}", path.display()),
        CopyError::Foreign { .. } | CopyError::TargetNotEmpty { .. } => {
            "specify a folder that is empty or does not exist".to_owned()
        }
        CopyError::OtherCluster { .. } => "use a separate folder for each cluster".to_owned(),
        CopyError::ArchiveGone { .. } => {
            "mount the volume, or set another archive.dir and restart the server".to_owned()
        }
        CopyError::Busy { .. } => "wait until the running operation finishes".to_owned(),
        CopyError::TopicMissing { path, .. } => {
            format!("list the available topics with grep '\"topic\":' -r {} --include=*.json", path.display())
        }
        CopyError::TopicAmbiguous { .. } => "specify the topic by its id".to_owned(),
        CopyError::TopicInternal { .. } => {
            "omit --as and restore into a stopped server's data folder that does not have this topic, or \
             restore the whole backup into a new folder"
                .to_owned()
        }
        CopyError::Stopped => "run the command again".to_owned(),
    }
}

/// Returns true if `dir`, which may not exist yet, is inside `root` after symbolic links are
/// resolved.
fn is_below(dir: &Path, root: &Path) -> bool {
    let Ok(root) = root.canonicalize() else { return dir.starts_with(root) && dir != root };
    // Resolve the deepest ancestor that exists, and append the rest of the path to it.
    let existing = dir.ancestors().find_map(|part| Some((part, part.canonicalize().ok()?)));
    existing.is_some_and(|(part, real)| {
        let rest = dir.strip_prefix(part).unwrap_or(Path::new(""));
        let real = real.join(rest);
        real.starts_with(&root)
    })
}

fn not_allowed(what: &str) -> Response {
    let remedy = "specify a folder inside the server's backup.dir, or stop the server and run highwater \
         backup DIR --data-dir …";
    http_error(StatusCode::FORBIDDEN, NOT_ALLOWED, what, remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn backup_requests_are_accepted_only_over_loopback() {
        use tower_service::Service as _;
        let mut router = Router::new()
            .route("/", get(async || "made"))
            .layer(middleware::from_fn(require_loopback));
        for (peer, here) in [
            ("127.0.0.1", true),
            ("127.8.0.1", true),
            ("::1", true),
            ("::ffff:127.0.0.1", true),
            ("10.0.0.1", false),
            ("::ffff:10.0.0.1", false),
            ("0.0.0.0", false),
            ("fe80::1", false),
        ] {
            let peer = SocketAddr::new(peer.parse().unwrap(), 4711);
            let mut request = Request::get("/").body(axum::body::Body::empty()).unwrap();
            request.extensions_mut().insert(ConnectInfo(peer));
            let answer = router.call(request).await.unwrap();
            let expected = if here { StatusCode::OK } else { StatusCode::FORBIDDEN };
            assert_eq!(answer.status(), expected, "{peer}");
        }
    }

    #[test]
    fn containment_check_resolves_symbolic_links() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("root");
        let outside = dir.path().join("outside");
        std::fs::create_dir_all(root.join("in")).unwrap();
        std::fs::create_dir(&outside).unwrap();
        std::os::unix::fs::symlink(&outside, root.join("link")).unwrap();
        assert!(is_below(&root.join("in"), &root) && is_below(&root.join("in/new/er"), &root));
        for out in ["link", "link/new"] {
            assert!(!is_below(&root.join(out), &root), "{out}");
        }
        assert!(!is_below(&outside, &root) && !is_below(Path::new("/"), &root));
        assert!(!is_below(&dir.path().join("rooter"), &root));
    }
}
