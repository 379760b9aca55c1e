//! Everything that a request's operation has found and done.

use std::cell::RefCell;
use std::collections::BTreeMap;

use highwater_control::error::CommandError;
use highwater_control::operator::{Event, Message, Operator};
use highwater_control::server::findings::before_start;
use serde::Serialize;
use serde_json::{Value, json};

use super::catalog::Table;
use super::names::Part;
use super::request::Admitted;

/// The most messages that an outcome keeps.
const MAX_NOTES: usize = 200;

/// The answer of a pipeline route. A failed operation has the members that it had reached.
#[derive(Default, Serialize)]
#[non_exhaustive]
pub struct PipelineAnswer {
    /// The pipeline's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The source's URL without its password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The equivalent command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// The variables in which the command expects its secrets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variables: Option<Vec<String>>,
    /// The findings of the source's checks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub findings: Option<Vec<Value>>,
    /// The source's tables, if it was reached. Null if they cannot be listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tables: Option<Option<Vec<Table>>>,
    /// A webhook's generated secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signing_secret: Option<String>,
    /// A webhook's test request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test: Option<Value>,
    /// The parts of the pipeline that exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parts: Option<Vec<Part>>,
    /// The notes and warnings, as the command prints them.
    pub notes: Vec<String>,
    /// The command's summary.
    pub summary: String,
}

/// The result of an operation.
#[derive(Default)]
#[non_exhaustive]
pub struct Outcome {
    /// The members of the route's answer.
    pub answer: PipelineAnswer,
    /// The failure.
    pub error: Option<CommandError>,
    /// The notes and warnings that the findings do not repeat.
    pub messages: Vec<Message>,
    /// Whether some of the source's checks did not finish.
    pub is_unconfirmed: bool,
    /// The source's product, if it cannot confirm the names of excluded columns.
    pub keeps_all_columns: Option<&'static str>,
}

impl From<CommandError> for Outcome {
    fn from(error: CommandError) -> Self {
        Self { error: Some(error), ..Self::default() }
    }
}

/// The sender of a request. It has only the request's secrets, so without `HOME` it finds no
/// password file either.
pub struct Requester {
    variables: BTreeMap<String, String>,
    outcome: RefCell<Outcome>,
}

impl Requester {
    /// Returns the operator for a request.
    pub fn of(request: &Admitted) -> Self {
        Self { variables: request.variables().clone(), outcome: RefCell::default() }
    }

    pub(super) fn record(&self, change: impl FnOnce(&mut Outcome)) {
        change(&mut self.outcome.borrow_mut());
    }

    /// Returns everything that was recorded, with the operation's result.
    pub(super) fn conclude(&self, result: Result<(), CommandError>) -> Outcome {
        Outcome { error: result.err(), ..self.outcome.take() }
    }
}

impl Operator for Requester {
    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }

    fn report(&self, event: Event<'_>) {
        let Outcome { answer, messages, is_unconfirmed, .. } = &mut *self.outcome.borrow_mut();
        match event {
            Event::Findings(findings) => {
                answer.findings = Some(findings.iter().map(before_start).collect())
            }
            Event::SourceBusy => *is_unconfirmed = true,
            Event::SigningSecret(secret) => answer.signing_secret = Some(secret.to_owned()),
            Event::WebhookTested { origin, attempt } => {
                answer.test = Some(json!({ "origin": origin, "attempt": attempt }))
            }
            _ => {}
        }
        let Some(mut message) = event.message().filter(|_| answer.notes.len() <= MAX_NOTES) else {
            return;
        };
        message.text = message.text.trim().to_owned();
        if answer.notes.len() == MAX_NOTES {
            message.text = "Further messages are omitted.".to_owned();
            message.is_warning = false;
        }
        answer.notes.push(message.to_string());
        if !matches!(event, Event::SourceNotReady(error) if error.details.lists_source_findings) {
            messages.push(message);
        }
    }
}
