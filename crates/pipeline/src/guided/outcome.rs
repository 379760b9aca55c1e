//! Everything that a request's operation has found and done.

use std::cell::RefCell;
use std::collections::BTreeMap;

use highwater_api::build;
use highwater_api::pipelines::{PipelineAnswer, WebhookTest};
use highwater_control::error::CommandError;
use highwater_control::operator::{Event, Message, Operator};
use highwater_control::server::findings::before_start;

use super::request::Admitted;

/// The most messages that an outcome keeps.
const MAX_NOTES: usize = 200;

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
    /// The tables of a source that has too many to list with their columns.
    pub table_names: Vec<String>,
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
                answer.test = Some(build!(WebhookTest {
                    origin: origin.to_owned(),
                    attempt: attempt.clone()
                }))
            }
            _ => {}
        }

        let Some(mut message) = event.message() else { return };
        if answer.notes.len() > MAX_NOTES {
            return;
        }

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
