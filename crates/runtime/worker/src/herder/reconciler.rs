//! Keeps the connectors in line with a folder of connector files, using the same operations as the
//! REST API.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{Finding, Severity};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::state::{ConnectorRegistry, WorkerState};
use super::{Herder, Refusal};
use crate::connectors_dir::files::SETTLED;
use crate::connectors_dir::{Change, Declaration, FolderScan, changes};
use crate::storage::FileMark;

/// Time after which an unfinished folder scan is reported.
const SCAN_TIMEOUT: Duration = Duration::from_secs(30);

/// Delay before a rejected connector file is applied again without having been edited. The cause of
/// the rejection may have gone away.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The latest results of scanning the folder.
#[derive(Default)]
pub(crate) struct FolderState {
    /// The latest scan. `None` before the first.
    scan: Option<FolderScan>,
    /// Whether each file has had its chance to be read.
    is_read: bool,
    /// Errors by file name. The empty name stands for the folder itself.
    file_errors: BTreeMap<String, String>,
    /// The server's findings about the pipeline files.
    of_pipelines: Vec<Finding>,
}

/// The folder of connector files, if the server has one.
pub(crate) struct Folder {
    registry: Arc<ConnectorRegistry>,
    path: Option<PathBuf>,
    state: Mutex<FolderState>,
}

impl Folder {
    pub(crate) fn new(state: &WorkerState) -> Self {
        let path = state.shared.worker.connectors_dir.clone();
        Self { registry: Arc::clone(&state.registry), path, state: Mutex::default() }
    }

    /// Rejects a change to a connector that a file manages.
    ///
    /// # Errors
    /// `Declared`, with the file's name.
    pub(crate) fn check_undeclared(&self, name: &str) -> Result<(), Refusal> {
        let file = self.registry.configs().mark(name).map(|mark| mark.file.clone());
        match file.filter(|file| self.has(file)) {
            None => Ok(()),
            Some(file) => Err(Refusal::Declared { name: name.to_owned(), file }),
        }
    }

    /// Returns true if the latest scan found this file, or if the folder has not been scanned yet.
    fn has(&self, file: &str) -> bool {
        let state = self.state.lock();
        self.path.is_some() && state.scan.as_ref().is_none_or(|scan| scan.files.contains_key(file))
    }

    /// Returns a finding for each error of the folder and its connector files.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let Some(folder) = &self.path else { return Vec::new() };
        let state = self.state.lock();
        state.file_errors.iter().map(|(file, why)| finding(folder, file, why)).collect()
    }

    pub(crate) fn pipeline_findings(&self) -> Vec<Finding> {
        self.state.lock().of_pipelines.clone()
    }

    /// Returns every file of the latest scan, with its text if it is a valid pipeline file. Returns
    /// `None` before the first scan.
    pub(crate) fn files(&self) -> Option<BTreeMap<PathBuf, Option<String>>> {
        let folder = self.path.as_ref()?;
        let state = self.state.lock();
        let folder = std::path::absolute(folder).ok()?;
        let scan = state.scan.as_ref()?;
        let mut files: BTreeMap<_, _> =
            scan.files.keys().map(|it| (folder.join(it), None)).collect();
        files.extend(
            scan.pipelines().map(|(file, text)| (folder.join(file), Some(text.to_owned()))),
        );
        Some(files)
    }

    /// Returns true once the files were read, or the folder has failed.
    pub(crate) fn is_read(&self) -> bool {
        let state = self.state.lock();
        self.path.is_none() || state.is_read || state.file_errors.contains_key("")
    }

    pub(crate) fn errors(&self) -> BTreeMap<String, String> {
        self.state.lock().file_errors.clone()
    }

    fn set_scan(&self, scan: FolderScan) {
        let mut state = self.state.lock();
        // The second scan reads the files that the first found too new.
        state.is_read = state.scan.is_some() || scan.is_settled();
        state.scan = Some(scan);
    }

    pub(crate) fn set_pipeline_findings(&self, findings: Vec<Finding>) {
        self.state.lock().of_pipelines = findings;
    }

    /// Replaces the current errors, and logs each error that is new or resolved.
    fn report(&self, file_errors: BTreeMap<String, String>) {
        let Some(folder) = &self.path else { return };
        let mut state = self.state.lock();
        for (file, why) in
            file_errors.iter().filter(|(file, why)| state.file_errors.get(*file) != Some(why))
        {
            let file = path_of(folder, file).display().to_string();
            tracing::error!(
                file,
                why,
                "a connector file was not applied; its connectors are unchanged"
            );
        }
        for file in state.file_errors.keys().filter(|file| !file_errors.contains_key(*file)) {
            let file = path_of(folder, file).display().to_string();
            tracing::info!(file, "the connector file was fixed or removed");
        }
        state.file_errors = file_errors;
    }
}

fn finding(folder: &Path, file: &str, why: &str) -> Finding {
    Finding::new(
        Severity::Error,
        "CONNECTOR_FILE",
        why,
        "the connectors defined there keep their previous configuration",
        "fix the error; the directory is rescanned every few seconds",
    )
    .about(format!("file {}", path_of(folder, file).display()))
}

/// Returns the path of a file, or of the folder itself for the empty name.
fn path_of(folder: &Path, file: &str) -> PathBuf {
    if file.is_empty() { folder.to_owned() } else { folder.join(file) }
}

/// The background task that scans the folder and applies its changes.
pub(crate) struct Reconciler {
    stop: watch::Sender<bool>,
    ended: JoinHandle<()>,
}

impl Reconciler {
    /// Starts the task. Returns `None` if no folder is configured.
    pub(crate) fn start(herder: &Arc<Herder>) -> Option<Self> {
        let folder = herder.folder.path.clone()?;
        let (stop, stopped) = watch::channel(false);
        let reconcile_loop = ReconcileLoop {
            herder: Arc::clone(herder),
            folder,
            before: None,
            refused: BTreeMap::new(),
        };
        Some(Self { stop, ended: tokio::spawn(reconcile_loop.run(stopped)) })
    }

    /// Stops the task, after it completes the change in progress.
    pub(crate) async fn stop(self) {
        self.stop.send_replace(true);
        // Any panic of the task has already been logged.
        drop(self.ended.await);
    }
}

struct ReconcileLoop {
    herder: Arc<Herder>,
    folder: PathBuf,
    /// The previous scan. `None` before the first.
    before: Option<FolderScan>,
    /// Rejected changes by file name: the definition, the error and the time of the attempt.
    refused: BTreeMap<String, (Declaration, String, Instant)>,
}

impl ReconcileLoop {
    async fn run(mut self, mut stopped: watch::Receiver<bool>) {
        loop {
            let scan = tokio::select! {
                scan = self.scan_folder() => scan,
                _ = stopped.wait_for(|stopped| *stopped) => return,
            };
            self.reconcile(scan, &stopped).await;

            // The tasks of a new server wait for the second scan.
            let mut interval = self.herder.config.connectors_interval;
            if !self.herder.folder.is_read() {
                interval = interval.min(SETTLED);
            }
            let pause = tokio::time::sleep(interval);
            tokio::select! {
                () = pause => {}
                _ = stopped.wait_for(|stopped| *stopped) => return,
            }
        }
    }

    /// Scans the folder. A scan that hangs is reported and awaited, so that blocked threads do not
    /// accumulate.
    async fn scan_folder(&self) -> Result<FolderScan, String> {
        let folder = self.folder.clone();
        let before = self.before.clone().unwrap_or_default();
        let mut scanning = tokio::task::spawn_blocking(move || FolderScan::at(&folder, &before));
        loop {
            match timeout(SCAN_TIMEOUT, &mut scanning).await {
                Ok(Ok(scan)) => {
                    return scan.map_err(|error| format!("the directory cannot be read: {error}"));
                }
                Ok(Err(error)) => return Err(format!("the directory scan failed: {error}")),
                Err(_) => self.herder.folder.report(BTreeMap::from([(
                    String::new(),
                    format!("the directory scan did not finish within {SCAN_TIMEOUT:?}"),
                )])),
            }
        }
    }

    async fn reconcile(
        &mut self,
        scan: Result<FolderScan, String>,
        stopped: &watch::Receiver<bool>,
    ) {
        let scan = match scan {
            Ok(scan) => scan,
            Err(why) => return self.herder.folder.report(BTreeMap::from([(String::new(), why)])),
        };
        self.herder.folder.set_scan(scan.clone());
        let file_errors: BTreeMap<String, String> =
            scan.wanted().errors.into_iter().map(|(file, why)| (file.to_owned(), why)).collect();
        self.refused
            .retain(|file, _| scan.files.contains_key(file) && !file_errors.contains_key(file));
        if self.herder.shared.leads() {
            let changes = changes(&self.herder.registry.configs(), self.before.as_ref(), &scan);
            for change in changes {
                if *stopped.borrow() {
                    return;
                }
                self.apply(change).await;
            }
        }

        let refused = self.refused.iter().map(|(file, (_, why, _))| (file.clone(), why.clone()));
        let empty = self.empty_folder_error(&scan).map(|why| (String::new(), why));
        self.herder.folder.report(file_errors.into_iter().chain(refused).chain(empty).collect());
        self.before = Some(scan);
    }

    /// Returns an error message if the folder is empty although connectors were created from it.
    fn empty_folder_error(&self, scan: &FolderScan) -> Option<String> {
        let configs = self.herder.registry.configs();
        let created_count =
            configs.marks().keys().filter(|name| configs.properties(name).is_some()).count();
        (scan.files.is_empty() && created_count > 0).then(|| {
            format!(
                "the directory has no connector files, but {created_count} connectors were created from it: none is \
                 deleted, because the directory may not be mounted. To delete them: highwater connector \
                 delete NAME"
            )
        })
    }

    async fn apply(&mut self, change: Change) {
        let done = match change {
            Change::Put(declaration, mark) => return self.put(declaration, mark).await,
            Change::Delete(name) => {
                tracing::info!(
                    connector = name,
                    "deleting the connector because its file was removed"
                );
                match self.herder.remover.delete(&name).await {
                    Ok(()) | Err(Refusal::NotFound(_)) => {
                        self.herder.config_editor.set_mark(&name, None).await
                    }
                    Err(refusal) => Err(refusal),
                }
            }
            Change::Release(name) => self.herder.config_editor.set_mark(&name, None).await,
        };
        if let Err(refusal) = done {
            tracing::warn!(
                why = refusal.message(),
                "a connector whose file was removed could not be cleaned up"
            );
        }
    }

    async fn put(&mut self, declaration: Declaration, mark: FileMark) {
        let file = mark.file.clone();
        let tried = self
            .refused
            .get(&file)
            .filter(|(refused_declaration, ..)| *refused_declaration == declaration);
        if tried.is_some_and(|(_, _, when)| when.elapsed() < RETRY_DELAY) {
            return;
        }

        // Boxed, because the future would exceed the compiler's type depth limit.
        match Box::pin(self.herder.config_editor.declare(&declaration, &mark)).await {
            Ok(()) => {
                self.refused.remove(&file);
                let name = declaration.name.as_str();
                tracing::info!(connector = name, file, "applied the connector file");
            }
            Err(refusal) => {
                let why = refusal.message();
                self.refused.insert(file, (declaration, why, Instant::now()));
            }
        }
    }
}
