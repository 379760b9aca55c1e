//! A webhook's latest requests, and those that an operator sends.

use std::cmp::Reverse;

use axum::http::{Method, StatusCode};
use highwater_access::{Operation, Resource};
use highwater_api::ConnectorStatus;
use highwater_api::delivery::Attempts;
use serde_json::{Value, json};

use crate::connector::{ConnectorHeading, connect, highwater_path};
use crate::visit::{Failure, Page, Visit};

const MAX_ATTEMPTS: usize = 100;

pub(super) async fn show(visit: Visit) -> Page {
    render(&visit, StatusCode::OK, Value::Null).await
}

pub(super) async fn send(visit: Visit) -> Page {
    let (subject, sent) = match visit.field("verb") {
        "resend" => ("repeated request", resend(&visit).await),
        "sample" => ("sample", send_sample(&visit).await),
        _ => {
            ("test request", visit.call(Method::POST, &highwater_path(&visit, "test"), None).await)
        }
    };

    match sent {
        Ok(attempt) => {
            render(&visit, StatusCode::OK, json!({ "sent": attempt, "subject": subject })).await
        }
        Err(failure) => render(&visit, failure.status, json!({ "error": failure.error })).await,
    }
}

async fn resend(visit: &Visit) -> Result<Value, Failure> {
    let Ok(task) = visit.field("task").parse::<u32>() else { return Err(visit.not_found()) };
    let path = highwater_path(visit, &format!("tasks/{task}/attempts/resend"));
    visit.call(Method::POST, &path, Some(json!({ "id": visit.field("id") }))).await
}

async fn send_sample(visit: &Visit) -> Result<Value, Failure> {
    let Ok(row @ Value::Object(_)) = serde_json::from_str::<Value>(visit.field("row")) else {
        let what = "the sample's row is not a JSON object";
        let remedy = r#"write a row such as {"id": 1, "status": "paid"}"#;
        return Err(visit.fail(StatusCode::BAD_REQUEST, "REQUEST_INVALID", what, remedy));
    };

    let key = visit.field("key").split(',').map(str::trim).filter(|column| !column.is_empty());
    let sample = json!({ "table": visit.field("table"), "row": row, "key": Vec::from_iter(key) });
    visit.call(Method::POST, &highwater_path(visit, "sample"), Some(sample)).await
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
                Ok(answer) => attempts.extend(answer.attempts.into_iter().map(|it| (task.id, it))),
                Err(failure) => failures.push(json!({ "task": task.id, "error": failure.error })),
            }
        }
    }

    attempts.sort_by_cached_key(|(_, attempt)| Reverse(attempt.at.clone()));
    attempts.truncate(MAX_ATTEMPTS);

    let typed = json!({
        "table": visit.field("table"), "row": visit.field("row"), "key": visit.field("key"),
    });
    let content =
        json!({ "attempts": attempts, "failures": failures, "outcome": outcome, "typed": typed });
    Ok(heading.page(status, "connector/attempts.html", content))
}
