//! Writes documents with the bulk API, and checks the result of each.
//!
//! A *batch* is one request, given as a list of positions in `writes`. Their ids are distinct, so a
//! part of a batch can be retried in any order. A *write alias* belongs to one task. A later task
//! removes it, which *fences* this one.

use std::time::Duration;

use highwater_net::Backoff;
use highwater_table_sink::keyed::{Rejection, Write};
use highwater_table_sink::search::{Api, Batches, Body, Cause, ERRORS, Method, access_denied};
use serde::Deserialize;
use serde_json::Value;

use crate::Result;
use crate::claim::superseded;

const MAX_RETRIES: u32 = 6;

/// The length of an action's line without its id.
const ACTION_BYTES: usize = 24;

#[derive(Deserialize)]
struct Response {
    items: Vec<Item>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Item {
    Index(ItemResult),
    Delete(ItemResult),
}

#[derive(Deserialize)]
struct ItemResult {
    status: u16,
    error: Option<Value>,
}

/// The next step for one write.
#[derive(Debug)]
enum Outcome {
    Done,
    /// The server cannot accept this document.
    Reject(Cause),
    /// The server can accept the write later.
    Retry(Cause),
    /// The write alias no longer exists.
    Fenced,
    Denied(Cause),
}

impl Item {
    fn outcome(&self) -> Outcome {
        let (Self::Index(result) | Self::Delete(result)) = self;
        // The deletion of a missing document has the status 404, but no error.
        let Some(cause) = result.error.as_ref().map(Cause::of) else { return Outcome::Done };
        match (result.status, cause.code.as_str()) {
            (_, "index_not_found_exception") => Outcome::Fenced,
            (_, "security_exception") => Outcome::Denied(cause),
            // This has the status 400 too, but the document is not at fault.
            (_, "index_closed_exception") => Outcome::Retry(cause),
            (400, _) if matches!(self, Self::Index(_)) => Outcome::Reject(cause),
            _ => Outcome::Retry(cause),
        }
    }
}

/// Applies writes through a write alias, and returns the rejected ones.
pub(crate) async fn write(api: &Api, alias: &str, writes: &[Write]) -> Result<Vec<Rejection>> {
    // Without `require_alias`, a write to a removed alias would create an index of that name.
    let path =
        format!("/{alias}/_bulk?require_alias=true&filter_path=items.*.status,items.*.error");
    let mut batches = Batches::new(writes.iter().map(size).enumerate());
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

    while let Some(batch) = batches.pop() {
        let reply = api.send(Method::POST, &path, Body::Lines(lines(writes, &batch))).await?;
        if reply.is_too_large() {
            batches.split(batch, "the document exceeds the server's limit for a request");
            continue;
        }
        let Response { items } = reply.parse_if_found()?.ok_or_else(superseded)?;
        if items.len() != batch.len() {
            return Err(ERRORS.interrupted("the server has not answered each write of a request"));
        }

        let mut postponed = Vec::new();
        for (item, position) in items.iter().zip(batch) {
            match item.outcome() {
                Outcome::Done => {}
                // Only the code is reported, because the server's message quotes the value.
                Outcome::Reject(Cause { code, .. }) => {
                    batches.reject(position, format!("the index's mapping rejects it ({code})"))
                }
                Outcome::Retry(_) if backoff.attempts() < MAX_RETRIES => postponed.push(position),
                Outcome::Retry(cause) => {
                    let what = format!("the server does not accept writes: {}", cause.summary());
                    return Err(ERRORS.interrupted(what));
                }
                Outcome::Fenced => return Err(superseded()),
                Outcome::Denied(cause) => {
                    return Err(access_denied(format!("a write was denied: {}", cause.summary())));
                }
            }
        }

        if postponed.is_empty() {
            backoff.reset();
        } else {
            batches.retry(postponed);
            backoff.wait().await;
        }
    }
    Ok(batches.into_rejections())
}

fn size((id, document): &Write) -> usize {
    ACTION_BYTES + id.len() + document.as_ref().map_or(0, String::len)
}

/// Returns a request's body: a line for each action, followed by its document if it has one.
fn lines(writes: &[Write], batch: &[usize]) -> String {
    let mut body = String::with_capacity(batch.iter().map(|at| size(&writes[*at])).sum());
    for (id, document) in batch.iter().map(|at| &writes[*at]) {
        body.push_str(if document.is_some() {
            r#"{"index":{"_id":"#
        } else {
            r#"{"delete":{"_id":"#
        });
        body.push_str(&Value::from(id.as_str()).to_string());
        body.push_str("}}\n");

        if let Some(document) = document {
            // A line break in JSON is always white space, but here it would begin another action.
            body.extend(document.split('\n'));
            body.push('\n');
        }
    }
    body
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn outcome(action: &str, status: u16, code: &str) -> Outcome {
        let item = json!({ action: { "status": status, "error": { "type": code } } });
        serde_json::from_str::<Item>(&item.to_string()).unwrap().outcome()
    }

    #[test]
    fn only_a_bad_document_is_rejected() {
        assert!(matches!(outcome("index", 400, "mapper_parsing_exception"), Outcome::Reject(_)));
        assert!(matches!(outcome("delete", 400, "illegal_argument_exception"), Outcome::Retry(_)));
        assert!(matches!(outcome("index", 400, "index_closed_exception"), Outcome::Retry(_)));
        assert!(matches!(outcome("index", 429, "rejected_execution_exception"), Outcome::Retry(_)));
        assert!(matches!(outcome("index", 403, "cluster_block_exception"), Outcome::Retry(_)));
        assert!(matches!(outcome("index", 403, "security_exception"), Outcome::Denied(_)));
        assert!(matches!(outcome("delete", 404, "index_not_found_exception"), Outcome::Fenced));
    }

    #[test]
    fn neither_an_id_nor_a_document_can_begin_another_action() {
        let writes = [("a\n\"".to_owned(), Some("{\n}".to_owned())), ("b".to_owned(), None)];
        let expected = "{\"index\":{\"_id\":\"a\\n\\\"\"}}\n{}\n{\"delete\":{\"_id\":\"b\"}}\n";
        assert_eq!(lines(&writes, &[0, 1]), expected);
    }
}
