//! An example destination of events: it appends each event to a file, as one line of JSON.
//!
//! [`FileTransport`] only writes. The engine supplies `format: simple`, `when`, `where`, `mask`, the outbox,
//! ids, the order, batches, retries, dead letters and the status.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    AllowedPaths, Config, ConfigDef, ConfigKey, ConnectorError, ErrorKind, Importance, KeyType,
    Problem, SinkConnector, SinkContext, SinkTask, WorkerOptions,
};
use highwater_event_sink::{
    Cause, Event, EventSettings, EventTask, Failure, Format, Limits, Outcome, RECORDS_KEPT,
    Request, Response, RetryPolicy, Transport, invalid_setting,
};

const FILE: &str = "events.file";

/// The longest line that the file's readers must expect.
const MAX_EVENT_BYTES: usize = 64 << 10;

/// Appends events to one file.
struct FileTransport {
    path: PathBuf,
}

#[async_trait]
impl Transport for FileTransport {
    fn receiver(&self) -> &str {
        "the file"
    }

    fn limits(&self) -> Limits {
        // A single request keeps the file in the order of the trail.
        Limits { requests: 1, batch_records: 500, batch_bytes: 1 << 20, batch_wait: Duration::ZERO }
    }

    fn retry_policy(&self) -> RetryPolicy {
        RetryPolicy::default()
    }

    async fn send(&self, request: &Request, _: Option<&dyn SinkContext>) -> Response {
        // The engine splits a rejected batch until it has found the event.
        if request.events.iter().any(|event| event.json.len() > MAX_EVENT_BYTES) {
            let why = format!("a line of more than {MAX_EVENT_BYTES} bytes");
            return Response::failed(Outcome::Rejected(Cause::Other(0)), why);
        }

        let path = self.path.clone();
        let events = request.events.clone();
        let written = tokio::task::spawn_blocking(move || append(&path, &events)).await;
        let Err(error) = written.unwrap_or_else(|panic| Err(panic.into())) else {
            return Response::accepted();
        };

        let outcome = match error.kind() {
            io::ErrorKind::PermissionDenied => Outcome::Refused(Cause::Login),
            io::ErrorKind::NotFound => Outcome::Refused(Cause::MissingTarget),
            _ => Outcome::Retry(Cause::Unavailable),
        };
        Response::failed(outcome, error.to_string())
    }

    fn error(&self, failure: Failure, what: String) -> ConnectorError {
        let error = match failure {
            Failure::Unavailable => ConnectorError::again("FILE_RETRY", ErrorKind::Sink, what),
            Failure::BadRecord | Failure::RejectsAll => {
                let remedy = "leave the large column out, or use a dead-letter topic";
                ConnectorError::stop("FILE_REJECTED", ErrorKind::Data, what, remedy)
            }
            Failure::Refused { .. } => ConnectorError::stop(
                "FILE_REFUSED",
                ErrorKind::Sink,
                what,
                "make the file writable",
            ),
        };
        error.keeping(RECORDS_KEPT)
    }
}

/// Appends the events, and waits until they are on the disk.
fn append(path: &Path, events: &[Event]) -> io::Result<()> {
    let mut file = OpenOptions::new().read(true).append(true).create(true).open(path)?;
    // A cancelled request of an earlier task may still be writing.
    file.lock()?;

    let mut lines = Vec::new();
    match file.metadata()?.len() {
        // A new file is durable only once its folder is.
        0 => std::fs::File::open(path.with_file_name("."))?.sync_all()?,
        // A crash can leave a part of a line, which must not damage the next event.
        length => {
            let mut last = [0];
            file.read_exact_at(&mut last, length - 1)?;
            lines.extend((last != *b"\n").then_some(b'\n'));
        }
    }
    for event in events {
        // A line break in an outbox's JSON payload is only white space.
        lines.extend(event.json.iter().filter(|byte| **byte != b'\n'));
        lines.push(b'\n');
    }
    file.write_all(&lines)?;
    file.sync_data()
}

/// The connector, which joins the settings, the engine and the transport.
pub struct FileEventSink {
    allowed: AllowedPaths,
    definition: ConfigDef,
}

impl FileEventSink {
    /// Creates a sink that writes only to the allowed paths.
    pub fn new(allowed: AllowedPaths) -> Self {
        let mut keys = EventSettings::keys();
        keys.push(ConfigKey::new(FILE, KeyType::Path, None, Importance::High, "The file."));
        Self { allowed, definition: ConfigDef::new(keys) }
    }
}

#[async_trait]
impl SinkConnector for FileEventSink {
    fn classes(&self) -> &'static [&'static str] {
        &["example.FileEventSinkConnector"]
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn conflicts(&self, _: &Config, worker: WorkerOptions) -> Vec<Problem> {
        // The engine reads the original record, so a transform's mask would have no effect.
        let problem = Problem::new("transforms", "are not supported by this sink");
        Vec::from_iter(worker.has_transforms.then_some(problem))
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SinkTask>, ConnectorError> {
        let path = self.allowed.resolve(Path::new(config.text(FILE)));
        let path = path.map_err(|error| invalid_setting(Problem::new(FILE, error.to_string())))?;
        let settings =
            EventSettings::for_events(config, Format::Simple).map_err(invalid_setting)?;
        Ok(Box::new(EventTask::new(settings, Arc::new(FileTransport { path }))?))
    }
}
