//! `highwater backup`, `restore` and `topic restore`. They run on a server, or directly on a data
//! folder that no server is using.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use highwater_api::backup::{
    BackupRequest, BackupResult, CopyJob, JobState, RestoreRequest, RestoreResult,
};
use highwater_pipeline_traits::error::{CommandError, blocking};
use highwater_pipeline_traits::server::{decode, fetch};
use highwater_pipeline_traits::text::or_dash;
use highwater_storage::{CopyError, CopyProgress, Log, LogConfig, Occupancy, RealFileSystem, look};
use serde::Serialize;
use serde_json::{Value, json};

use super::api::Api;
use super::args::{BackupArguments, Cli, RestoreArguments, TopicRestore};
use crate::output::{Progress, Report};
use crate::server::{backed_up, exit_of, failed, restored};

/// Interval at which the progress of a backup or restore is polled.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(300);

/// Runs `highwater backup`.
pub(crate) async fn backup(cli: &Cli, arguments: &BackupArguments) -> Result<Report, CommandError> {
    let result = match &arguments.data_dir {
        None => run_on_server(cli, "backup", &BackupRequest { dir: arguments.dir.clone() }).await?,
        Some(data_dir) => {
            let data_dir = data_dir.clone();
            let dir = arguments.dir.clone();
            run_locally(move |progress| {
                let log = open(&data_dir)?;
                let done = log.backup(&dir, progress)?;
                log.close()?;
                Ok(json!(backed_up(&dir, &done)))
            })
            .await?
        }
    };
    let done: BackupResult = decode(&result)?;
    let text = format!(
        "backed up {} topics with {} partitions into {}: {} bytes, of which {} were copied in this run",
        done.topics,
        done.partitions,
        done.dir.display(),
        done.bytes,
        done.bytes_copied
    );
    Ok(Report::new(result, text))
}

/// Runs `highwater restore`.
pub(crate) async fn restore(arguments: &RestoreArguments) -> Result<Report, CommandError> {
    let dir = arguments.dir.clone();
    let data_dir = arguments.data_dir.clone();
    let result = run_locally(move |progress| {
        let fs = Arc::new(RealFileSystem);
        Ok(restored(&highwater_storage::restore(fs, &dir, &data_dir, progress)?))
    })
    .await?;
    let topics = result.topics.len();
    let data_dir = arguments.data_dir.display();
    let text = format!(
        "restored {topics} topics into {data_dir}; start with: highwater server --data-dir {data_dir}"
    );
    Ok(Report::new(json!(result), text))
}

/// Runs `highwater topic restore`.
pub(crate) async fn restore_topic(
    cli: &Cli,
    arguments: &TopicRestore,
) -> Result<Report, CommandError> {
    let TopicRestore { dir, topic, name, data_dir } = arguments;
    let result = match data_dir {
        None => {
            let body =
                RestoreRequest { dir: dir.clone(), topic: topic.clone(), name: name.clone() };
            run_on_server(cli, "restore", &body).await?
        }
        Some(data_dir) => {
            let data_dir = data_dir.clone();
            let dir = dir.clone();
            let topic = topic.clone();
            let name = name.clone();
            run_locally(move |progress| {
                let log = open(&data_dir)?;
                let done = log.restore_topic(&dir, &topic, name.as_deref(), progress)?;
                log.close()?;
                Ok(json!(restored(&done)))
            })
            .await?
        }
    };
    let done: RestoreResult = decode(&result)?;
    let id = done.new_id.map_or_else(String::new, |id| {
        format!(", with the new id {id}, because another topic has the original id")
    });
    let name = or_dash(&done.topics.first());
    let text = format!("restored topic {name}: {} bytes{id}", done.bytes);
    Ok(Report::new(result, text))
}

/// Opens the log in an existing data folder, and runs the same crash recovery as server startup. No
/// server may be using the folder.
fn open(data_dir: &Path) -> Result<Log, CopyError> {
    let fs = Arc::new(RealFileSystem);
    if look(fs.as_ref(), data_dir)? == Occupancy::Missing {
        return Err(CopyError::Missing { path: data_dir.to_owned() });
    }
    let config = LogConfig { flush_threads: 0, housekeeping: None, ..LogConfig::default() };
    Ok(Log::open(fs, data_dir, config)?)
}

/// Runs a backup or restore in this process, without a server, and prints its progress.
async fn run_locally<T: Send + 'static>(
    work: impl FnOnce(&CopyProgress) -> Result<T, CopyError> + Send + 'static,
) -> Result<T, CommandError> {
    let progress = Arc::new(CopyProgress::default());
    let shared_progress = Arc::clone(&progress);
    let mut working = std::pin::pin!(blocking(move || work(&shared_progress)));
    let mut line = Progress::new();
    loop {
        tokio::select! {
            done = &mut working => {
                line.end();
                return done?.map_err(|error| failed(&error));
            }
            () = tokio::time::sleep(PROGRESS_INTERVAL) => line.say(&format_progress(progress.done(), progress.total())),
        }
    }
}

/// Starts a backup or restore job on the server and waits for its result.
async fn run_on_server(
    cli: &Cli,
    job_kind: &str,
    body: &impl Serialize,
) -> Result<Value, CommandError> {
    let api = Api::of(cli)?;
    let path = format!("/highwater/v1/{job_kind}");
    api.call(Method::POST, &path, Some(&json!(body))).await?;
    let mut progress_line = Progress::new();
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let job: CopyJob<Value> = fetch(&api, &path).await?;
        let bytes = |text: Option<String>| text.and_then(|text| text.parse().ok()).unwrap_or(0);
        match (job.state, job.error) {
            (JobState::Running, _) => {
                progress_line.say(&format_progress(bytes(job.bytes_done), bytes(job.bytes_total)))
            }
            (JobState::Done, _) => return Ok(job.result.flatten().into()),
            (_, Some(error)) => {
                let error = error.details();
                return Err(CommandError::new(exit_of(&error.code), &error.code, error.what)
                    .kept(or_dash(&error.kept))
                    .remedy(or_dash(&error.remedy)));
            }
            // A restart makes the server forget its job.
            (state, None) => {
                let mut error = failed(&CopyError::Stopped);
                error.what = format!("the server reports the state of the {job_kind} as {state}");
                return Err(error);
            }
        }
    }
}

fn format_progress(done: u64, total: u64) -> String {
    const MIB: u64 = 1 << 20;
    format!("{} of {} MiB", done / MIB, total / MIB)
}
