//! Keeps tasks and streams from sending a column that this server's pipeline files exclude, until
//! the leader has stored the exclusion (rule U11). Such a task or stream is "held". Each server holds its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use highwater_api::lifecycle::FileRequest;
use highwater_pipeline::file::{MISTAKE, PipelineSpec};
use highwater_pipeline::lifecycle::Notes;
use highwater_pipeline::{PartName, exposed_parts, hide_first, pipelines_of_file};
use highwater_pipeline_traits::error::CommandError;
use highwater_reports::response::http_error;
use highwater_worker::{TaskHolds, hold_tasks, is_folder_read};
use tokio::time::Instant;

use super::Operations;
use super::caller::Caller;
use crate::security::AccessRequest;

const TICK: Duration = Duration::from_millis(250);

/// The pause before exclusions that could not be stored are retried. A retry needs no database login.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The time for which a client's request waits for a held stream.
const STREAM_TIMEOUT: Duration = Duration::from_secs(10);

/// The parts that must wait, each with the path of its file.
pub(super) type HeldParts = BTreeMap<PartName, String>;

/// One version of a file.
struct FileVersion {
    text: String,
    /// `None` if it cannot be parsed, or once its exclusions were in force. An operator can then
    /// lift them with a newer file that this server does not have.
    pending: Option<PipelineSpec>,
}

/// The files of one server, by path.
pub(crate) struct ExclusionGuard<'a> {
    caller: &'a Caller,
    run_file: Option<&'a FileRequest>,
    files: BTreeMap<String, FileVersion>,
}

impl<'a> ExclusionGuard<'a> {
    /// Lets the tasks and streams of a new server start. `run_file` is the file of `highwater run`.
    ///
    /// # Errors
    /// That file cannot be parsed, and no stored pipeline came from it.
    pub(super) async fn start(
        caller: &'a Caller,
        run_file: Option<&'a FileRequest>,
    ) -> Result<Self, CommandError> {
        let worker = &caller.operations.worker;
        if let Some(FileRequest { text, path, .. }) = run_file
            && pipelines_of_file(&worker.pipeline_records(), path).is_empty()
        {
            PipelineSpec::read(text, path)?;
        }

        // Existing connectors must not start before the folder's files are known.
        while !is_folder_read(worker) && !worker.summaries().is_empty() {
            tokio::time::sleep(TICK / 10).await;
        }

        let mut guard = Self { caller, run_file, files: BTreeMap::new() };
        guard.read_files();

        // `run` may ask for consent next, and the stored pipeline must run meanwhile.
        let pending =
            run_file.and_then(|run_file| guard.files.get(&run_file.path)?.pending.as_ref());
        if let Some(spec) = pending
            && worker.leads()
        {
            hide(caller, spec).await;
        }

        guard.update().await;
        Ok(guard)
    }

    /// Follows the files and the stored parts, until the future is dropped.
    pub(crate) async fn follow(mut self) -> ! {
        let mut last_attempt = Instant::now();
        loop {
            tokio::time::sleep(TICK).await;
            self.read_files();
            self.update().await;

            let pending: Vec<_> = self.files.values().flat_map(|it| &it.pending).collect();
            if pending.is_empty() || !self.caller.operations.worker.leads() {
                last_attempt = Instant::now();
            } else if last_attempt.elapsed() >= RETRY_PAUSE {
                for spec in pending {
                    hide(self.caller, spec).await;
                }
                last_attempt = Instant::now();
            }
        }
    }

    fn read_files(&mut self) {
        let followed = self.caller.operations.worker.followed_files().into_iter().flatten();
        let followed = followed.map(|(path, text)| (path.display().to_string(), text));
        let run_file =
            self.run_file.map(|run_file| (run_file.path.clone(), Some(run_file.text.clone())));
        let texts: BTreeMap<_, _> = run_file.into_iter().chain(followed).collect();

        self.files.retain(|path, _| texts.contains_key(path));
        for (path, text) in texts {
            // A file that is being written keeps its last version.
            let Some(text) = text else { continue };
            if self.files.get(&path).is_none_or(|known| known.text != text) {
                let pending = PipelineSpec::read(&text, &path).ok();
                self.files.insert(path, FileVersion { text, pending });
            }
        }
    }

    /// Holds exactly the connectors and streams that would send an excluded column.
    async fn update(&mut self) {
        let Operations { worker, held, .. } = &*self.caller.operations;
        // After a failure, the present holds stay until the next tick.
        let Ok(parts) = self.find_exposed_parts().await else { return };
        if held.borrow().as_ref() == Some(&parts) {
            return;
        }

        let connectors = parts.iter().filter_map(|(part, file)| match part {
            PartName::Connector(name) => {
                Some((name.clone(), format!("Waiting {}", hold_reason(file))))
            }
            PartName::Stream(_) => None,
        });
        if hold_tasks(worker, TaskHolds::Only(connectors.collect())).await.is_ok() {
            held.send_replace(Some(parts));
        }
    }

    /// Returns the parts whose stored settings lack a file's exclusions. A file without such parts is no longer
    /// pending.
    async fn find_exposed_parts(&mut self) -> Result<HeldParts, CommandError> {
        let mut held = HeldParts::new();
        let specs: Vec<_> = self.files.values().filter_map(|it| it.pending.as_ref()).collect();
        if specs.is_empty() {
            return Ok(held);
        }

        let exposed =
            self.caller.with_context(&(), async |context| exposed_parts(context, &specs).await);
        let exposed = Box::pin(exposed).await?;

        let pending = self.files.iter_mut().filter(|(_, version)| version.pending.is_some());
        for ((path, version), parts) in pending.zip(exposed) {
            if parts.is_empty() {
                version.pending = None;
            }
            held.extend(parts.into_iter().map(|part| (part, path.clone())));
        }
        Ok(held)
    }
}

fn hold_reason(file: &str) -> String {
    format!("until the leader has stored the excluded columns of {file}")
}

/// Stores a file's exclusions. After a failure, the parts that lack them stay held.
pub(super) async fn hide(caller: &Caller, spec: &PipelineSpec) {
    let notes = Notes::default();
    let hidden = caller.with_context(&notes, async |context| hide_first(context, spec).await);
    let failure = Box::pin(hidden).await.err().map(|error| error.what);

    for note in notes.take().into_iter().chain(failure) {
        tracing::warn!(pipeline = spec.name(), "{note}");
    }
}

/// Returns the paths of the files for which a part is held.
pub(super) fn holding_files(operations: &Operations) -> BTreeSet<String> {
    operations.held.borrow().iter().flat_map(HeldParts::values).cloned().collect()
}

/// Delays a connection to a held stream, and then rejects it.
pub(super) async fn admit_client(
    State(operations): State<Arc<Operations>>,
    request: Request,
    next: Next,
) -> Response {
    let stream = AccessRequest::of(&request).stream().map(str::to_owned).map(PartName::Stream);
    let Some(stream) = stream else { return next.run(request).await };

    let mut held = operations.held.subscribe();
    let is_free =
        |held: &Option<HeldParts>| held.as_ref().is_some_and(|it| !it.contains_key(&stream));
    let is_released = tokio::time::timeout(STREAM_TIMEOUT, held.wait_for(is_free)).await.is_ok();
    if is_released {
        return next.run(request).await;
    }

    let what = format!("the stream waits {}", hold_reason("its pipeline file"));
    let remedy = "connect again; if that fails too: highwater doctor";
    http_error(StatusCode::SERVICE_UNAVAILABLE, MISTAKE, &what, remedy)
}
