//! The server's queue. A request only enqueues a task, and its change counts once that has succeeded.

use std::time::Duration;

use highwater_keyed_sink::search::{Api, Body, Cause, ERRORS, Method};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::Result;

/// The code of a request that exceeds the server's limit.
pub(crate) const TOO_LARGE: &str = "payload_too_large";

const TASK_TIMEOUT: Duration = Duration::from_mins(30);

/// A request that changes the server.
pub(crate) struct Change {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) body: Body,
}

impl Change {
    pub(crate) fn new(method: Method, path: String, body: impl Into<Body>) -> Self {
        Self { method, path, body: body.into() }
    }
}

/// The server's first answer to a change.
pub(crate) enum Submission {
    Enqueued(u64),
    Rejected(Cause),
}

/// The end of a change. A failed one has had no effect.
pub(crate) enum Outcome {
    Succeeded,
    Failed(Cause),
}

impl Outcome {
    pub(crate) fn into_result(self) -> Result<()> {
        match self {
            Self::Succeeded => Ok(()),
            Self::Failed(cause) => {
                Err(ERRORS.interrupted(format!("a Meilisearch task failed: {}", cause.summary())))
            }
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Receipt {
    task_uid: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Task {
    pub(crate) uid: u64,
    pub(crate) enqueued_at: String,
    pub(crate) status: Status,
    #[serde(default)]
    pub(crate) details: Value,
    #[serde(default)]
    error: Value,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Status {
    Enqueued,
    Processing,
    Succeeded,
    Failed,
    Canceled,
}

/// Tasks, with the newest first.
#[derive(Deserialize)]
pub(crate) struct TaskList {
    pub(crate) results: Vec<Task>,
}

pub(crate) async fn list(api: &Api, query: &str) -> Result<Vec<Task>> {
    Ok(api.get(&format!("/tasks?{query}")).await?.parse::<TaskList>()?.results)
}

pub(crate) async fn submit(api: &Api, change: Change) -> Result<Submission> {
    let reply = api.send(change.method, &change.path, change.body).await?;
    if reply.is_too_large() {
        // A proxy's answer has no code.
        let cause = Cause { code: TOO_LARGE.to_owned(), ..reply.cause() };
        return Ok(Submission::Rejected(cause));
    }
    if reply.is_bad_request() {
        return Ok(Submission::Rejected(reply.cause()));
    }
    Ok(Submission::Enqueued(reply.parse::<Receipt>()?.task_uid))
}

pub(crate) async fn outcome(api: &Api, uid: u64) -> Result<Outcome> {
    let start = Instant::now();
    loop {
        pause(start).await?;
        let task: Task = api.get(&format!("/tasks/{uid}")).await?.parse()?;
        match task.status {
            Status::Enqueued | Status::Processing => {}
            Status::Succeeded => return Ok(Outcome::Succeeded),
            Status::Failed => return Ok(Outcome::Failed(Cause::of(&task.error))),
            Status::Canceled => {
                return Err(ERRORS.interrupted(format!("Meilisearch's task {uid} was cancelled")));
            }
        }
    }
}

/// Applies a change that needs no claim, and that must succeed.
pub(crate) async fn run(api: &Api, change: Change) -> Result<()> {
    match submit(api, change).await? {
        Submission::Enqueued(uid) => outcome(api, uid).await?.into_result(),
        Submission::Rejected(cause) => Outcome::Failed(cause).into_result(),
    }
}

/// Waits until all tasks that exist now have ended, and returns the newest of them.
pub(crate) async fn drain(api: &Api) -> Result<Task> {
    let newest = list(api, "limit=1").await?.pop();
    let newest = newest.ok_or_else(|| ERRORS.interrupted("Meilisearch has lost its tasks"))?;

    let unfinished = format!("statuses=enqueued,processing&from={}&limit=1", newest.uid);
    let start = Instant::now();
    while !list(api, &unfinished).await?.is_empty() {
        pause(start).await?;
    }
    Ok(newest)
}

/// Sleeps between two polls, for a small share of the time so far.
async fn pause(start: Instant) -> Result<()> {
    let elapsed = start.elapsed();
    if elapsed > TASK_TIMEOUT {
        return Err(ERRORS.interrupted("Meilisearch has not finished a task within 30 minutes"));
    }
    sleep((elapsed / 16).clamp(Duration::from_millis(5), Duration::from_secs(1))).await;
    Ok(())
}
