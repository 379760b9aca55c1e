//! A webhook's latest requests, and its test request.

use std::cmp::Reverse;

use axum::http::{Method, StatusCode};
use highwater_access::{Operation, Resource};
use highwater_api::delivery::Attempts;
use highwater_api::internal::ConnectorStatus;
use serde_json::{Value, json};

use crate::connector::{ConnectorHeading, connect, highwater_path};
use crate::visit::{Page, Visit};

const MAX_ATTEMPTS: usize = 100;

pub(super) async fn show(visit: Visit) -> Page {
    render(&visit, StatusCode::OK, Value::Null).await
}

pub(super) async fn test(visit: Visit) -> Page {
    match visit.call(Method::POST, &highwater_path(&visit, "test"), None).await {
        Ok(attempt) => render(&visit, StatusCode::OK, json!({ "test": attempt })).await,
        Err(failure) => render(&visit, failure.status, json!({ "error": failure.error })).await,
    }
}

async fn render(visit: &Visit, status: StatusCode, outcome: Value) -> Page {
    let mut heading = ConnectorHeading::fetch(visit, "attempts").await?;
    heading.may.read = visit.pass.allows(Operation::ClusterAction, Resource::Cluster);

    let mut attempts = Vec::new();
    let mut failures = Vec::new();
    // Each refresh would otherwise log a denied request.
    if heading.may.read {
        let connector: ConnectorStatus = visit.fetch(&connect(visit, "status")).await?;
        for task in connector.tasks {
            let path = highwater_path(visit, &format!("tasks/{}/attempts", task.id));
            match visit.fetch::<Attempts>(&path).await {
                Ok(answer) => attempts.extend(answer.attempts),
                Err(failure) => failures.push(json!({ "task": task.id, "error": failure.error })),
            }
        }
    }

    attempts.sort_by_cached_key(|attempt| Reverse(attempt.at.clone()));
    attempts.truncate(MAX_ATTEMPTS);

    let content = json!({ "attempts": attempts, "failures": failures, "outcome": outcome });
    Ok(heading.page(status, "connector/attempts.html", content))
}
