//! Writes documents with the bulk API, and checks the result of each.
//!
//! A *batch* is one request, given as a list of positions in `writes`. Their ids are distinct, so a
//! part of a batch can be retried in any order. A *write alias* belongs to one task. A later task
//! removes it, which *fences* this one.

use std::time::Duration;

use highwater_keyed_sink::keyed::{Rejection, Write};
use highwater_keyed_sink::search::{Api, Batches, Body, Cause, ERRORS, Method, access_denied};
use highwater_net::Backoff;
use serde::Deserialize;
use serde_json::Value;

use crate::claim::superseded;
use crate::ingest::Pipelines;
use crate::{Result, read};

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
    /// The server has not accepted this document, but may accept others.
    Failed(Failure, String),
    /// The server accepts no write now.
    Retry(Cause),
    /// The write alias no longer exists.
    Fenced,
    Denied(Cause),
}

/// The step at which one document has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Failure {
    /// A value does not fit its field.
    Mapping,
    /// An ingest pipeline's `fail` processor has run.
    FailProcessor,
    /// Another processor has failed, the index has reached a limit, or the cause is unknown.
    Other,
}

impl Failure {
    /// The server has no types of its own for some causes, so its messages decide those.
    fn of(cause: &Cause, error: &Value) -> Self {
        let text = error.to_string();
        match cause.code.as_str() {
            _ if text.contains("Limit of ") || text.contains("allowed limit") => Self::Other,
            "mapper_parsing_exception" | "document_parsing_exception" => Self::Mapping,
            _ if error["caused_by"]["type"] == "max_bytes_length_exceeded_exception" => {
                Self::Mapping
            }
            "fail_processor_exception" => Self::FailProcessor,
            _ => Self::Other,
        }
    }

    /// Returns true if the row is provably at fault. A value that does not fit can be a pipeline's.
    fn blames_row(self, pipelines: &Pipelines) -> bool {
        match self {
            Self::Mapping => pipelines.is_empty(),
            Self::FailProcessor => pipelines.fail_only_by_condition(),
            Self::Other => false,
        }
    }

    /// Describes the failure with the error's code. The server's message can quote the value.
    fn reason(self, code: &str) -> String {
        match self {
            Self::Mapping => format!("the index's mapping rejects it ({code})"),
            Self::FailProcessor => format!("the index's ingest pipeline rejects it ({code})"),
            Self::Other => {
                format!("the index's ingest pipeline, mapping or limits reject it ({code})")
            }
        }
    }
}

impl Item {
    fn outcome(&self) -> Outcome {
        let (Self::Index(result) | Self::Delete(result)) = self;
        // The deletion of a missing document has the status 404, but no error.
        let Some(error) = &result.error else { return Outcome::Done };
        let cause = Cause::of(error);
        match (result.status, cause.code.as_str()) {
            (_, "index_not_found_exception") => Outcome::Fenced,
            (_, "security_exception") => Outcome::Denied(cause),
            // These two have the status 400, but fail every document.
            (_, "index_closed_exception") => Outcome::Retry(cause),
            _ if cause.message.starts_with("pipeline with id") => Outcome::Retry(cause),
            (400 | 500, _) if matches!(self, Self::Index(_)) => {
                Outcome::Failed(Failure::of(&cause, error), cause.code)
            }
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
    let mut failures = Vec::new();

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

        let mut retried = Vec::new();
        for (item, position) in items.iter().zip(batch) {
            match item.outcome() {
                Outcome::Done => {}
                Outcome::Failed(failure, code) => failures.push((position, failure, code)),
                Outcome::Retry(_) if backoff.attempts() < MAX_RETRIES => retried.push(position),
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

        if retried.is_empty() {
            backoff.reset();
        } else {
            batches.retry(retried);
            backoff.wait().await;
        }
    }

    if !failures.is_empty() {
        let index = read::definition(api, read::Target::Opened(alias)).await?;
        let pipelines = Pipelines::of(api, &index).await?;
        for (position, failure, code) in failures {
            match failure.blames_row(&pipelines) {
                true => batches.reject(position, failure.reason(&code)),
                false => batches.postpone(position, failure.reason(&code)),
            }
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
    fn a_row_is_blamed_only_with_proof() {
        let fail = json!({ "fail": { "message": "no" } });
        let fail_if = json!({ "fail": { "message": "no", "if": "ctx.total < 0" } });
        for (code, reason, processors, expected) in [
            ("mapper_parsing_exception", "failed to parse field", vec![], true),
            ("mapper_parsing_exception", "failed to parse field", vec![fail_if.clone()], false),
            ("document_parsing_exception", "Limit of total fields [6]", vec![], false),
            ("strict_dynamic_mapping_exception", "", vec![], false),
            ("script_exception", "runtime error", vec![], false),
            ("fail_processor_exception", "no", vec![fail_if], true),
            ("fail_processor_exception", "no", vec![fail], false),
        ] {
            let error = json!({ "type": code, "reason": reason });
            let failure = Failure::of(&Cause::of(&error), &error);
            assert_eq!(failure.blames_row(&Pipelines::with(&processors)), expected, "{error}");
        }
    }

    #[test]
    fn an_error_of_the_whole_index_is_retried() {
        assert!(matches!(outcome("index", 500, "fail_processor_exception"), Outcome::Failed(..)));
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
