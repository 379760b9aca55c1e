//! A webhook's latest requests, and its test request.

use std::cmp::Reverse;

use axum::http::{Method, StatusCode};
use highwater_access::{Operation, Resource};
use highwater_control::text::{items, plain};
use serde_json::{Value, json};

use crate::connector::{connect, heading, own};
use crate::visit::{Page, Visit};

const MAX_ATTEMPTS: usize = 100;

pub(super) async fn show(visit: Visit) -> Page {
    render(&visit, StatusCode::OK, Value::Null).await
}

pub(super) async fn test(visit: Visit) -> Page {
    match visit.call(Method::POST, &own(&visit, "test"), None).await {
        Ok(attempt) => render(&visit, StatusCode::OK, json!({ "test": attempt })).await,
        Err(failure) => render(&visit, failure.status, json!({ "error": failure.error })).await,
    }
}

async fn render(visit: &Visit, status: StatusCode, outcome: Value) -> Page {
    let mut data = heading(visit, "attempts").await?;
    // Each refresh would otherwise log a denied request.
    let may_read = visit.pass.allows(Operation::ClusterAction, Resource::Cluster);
    let mut attempts = Vec::new();
    let mut failures = Vec::new();
    if may_read {
        let tasks = visit.get(&connect(visit, "status")).await?;
        for task in items(&tasks["tasks"]) {
            match visit.get(&own(visit, &format!("tasks/{}/attempts", task["id"]))).await {
                Ok(answer) => attempts.extend_from_slice(items(&answer["attempts"])),
                Err(failure) => {
                    failures.push(json!({ "task": task["id"], "error": failure.error }))
                }
            }
        }
    }

    attempts.sort_by_cached_key(|attempt| Reverse(plain(&attempt["at"])));
    attempts.truncate(MAX_ATTEMPTS);
    data["may"]["read"] = may_read.into();
    data["attempts"] = attempts.into();
    data["failures"] = failures.into();
    data["outcome"] = outcome;
    Ok(visit.page_with(status, "connector/attempts.html", &data))
}
