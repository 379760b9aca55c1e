//! Writes records through ServiceNow's Import Set API.
//!
//! ServiceNow inserts each record into a staging table, then copies it to the target tables with
//! its transform maps. The response status is 201 even if a transformation failed.

use http::Method;
use serde::Deserialize;
use serde_json::json;

use super::outcome::{Outcome, Rejection, Written};
use super::settings::OnUnapplied;
use super::write::Write;
use super::writer::Writer;
use crate::answer::{Answer, Fault, Refusal, excerpt, malformed_response};
use crate::call::Call;

/// The message with which an import reports that it ignored a row because nothing would change.
const UNCHANGED: &str = "No field values changed";

/// The result of running one of the instance's transform maps on an imported row.
#[derive(Debug, Deserialize)]
pub(super) struct Transformed {
    status: String,
    sys_id: Option<String>,
    error_message: Option<String>,
    status_message: Option<String>,
}

impl Transformed {
    fn message(&self) -> &str {
        self.error_message.as_deref().or(self.status_message.as_deref()).unwrap_or("no message")
    }

    fn is_applied(&self) -> bool {
        matches!(&*self.status, "inserted" | "updated")
            || (self.status == "ignored" && self.message().contains(UNCHANGED))
    }
}

pub(super) fn call(write: &Write) -> Call {
    Call::new(Method::POST, &format!("import/{}", write.table)).with_body(json!(write.body))
}

/// Parses the transform results of an import response. Fails if there are none, because it is then
/// unknown whether the row was transformed.
pub(super) fn results(answer: &Answer) -> Result<Vec<Transformed>, Fault> {
    Some(answer.parse::<Vec<_>>()?)
        .filter(|results| !results.is_empty())
        .ok_or_else(malformed_response)
}

impl Writer<'_> {
    pub(super) fn imported(&self, answer: Answer, results: &[Transformed]) -> Outcome {
        let Answer { status, request_id, .. } = answer;
        let describe = |result: &Transformed| {
            let text = format!("import status {}: {}", result.status, result.message());
            excerpt(&self.engine.client.connection.login.redact(text, ""))
        };
        if let Some(failed) = results.iter().find(|result| result.status.contains("error")) {
            let refusal = Refusal { status, excerpt: describe(failed), request_id };
            return Err(Rejection::Refused(refusal).into());
        }

        let applied = results.iter().find(|result| result.is_applied());
        // A transform script may skip rows on purpose, so this is not an error.
        if let (None, Some(first)) = (applied, results.first())
            && self.engine.settings.on_unapplied != OnUnapplied::Ignore
        {
            self.engine.warn_unapplied(self.job, describe(first));
        }
        let id = applied.and_then(|result| result.sys_id.clone());
        Ok(Written { status, id, request_id, ..Written::default() })
    }
}
