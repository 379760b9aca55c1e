//! Everything that a request's operation has found and done.

use std::cell::RefCell;
use std::collections::BTreeMap;

use highwater_api::pipelines::{PipelineAnswer, WebhookTest};
use highwater_connector::remedy::Advice;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::operator::{Event, Message, Operator};
use highwater_pipeline_traits::server::findings::before_start;
use serde::Deserialize as _;
use serde_json::Value;

use super::request::Admitted;
use crate::model::Platform;

/// The most messages that an outcome keeps.
const MAX_NOTES: usize = 200;

/// The result of an operation.
#[derive(Default)]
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

impl Outcome {
    /// Reads the JSON of a route's answer, as the leader sends it to another server. Returns `None` if
    /// the request has not reached the operation.
    pub fn of_json(json: &Value) -> Option<Self> {
        let answer = PipelineAnswer::deserialize(json).ok()?;
        let messages = answer.notes.iter().filter_map(|note| Event::Note(note).message()).collect();
        let [code, what, kept] =
            ["code", "what", "kept"].map(|member| json[member].as_str().unwrap_or_default());
        let error = (!code.is_empty()).then(|| {
            CommandError::new(Exit::Failed, code, what).kept(kept).remedy(Advice::in_object(json))
        });
        Some(Self { answer, error, messages, ..Self::default() })
    }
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

    /// Returns everything that was recorded, with the operation's result. It lacks the values of the
    /// references that the platform has resolved.
    pub(super) fn conclude(
        &self,
        result: Result<(), CommandError>,
        platform: &dyn Platform,
    ) -> Outcome {
        let mut outcome = self.outcome.take();
        outcome.error = result.err().map(|mut error| {
            error.what = platform.redact(&error.what);
            error.remedy = error.remedy.map(|text| platform.redact(text));
            error.details.remedy = error.details.remedy.map(|text| platform.redact(text));
            error
        });

        let messages = outcome.messages.iter_mut().map(|message| &mut message.text);
        for text in messages.chain(&mut outcome.answer.notes).chain([&mut outcome.answer.summary]) {
            *text = platform.redact(text);
        }
        outcome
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
                answer.test =
                    Some(WebhookTest { origin: origin.to_owned(), attempt: attempt.clone() })
            }
            _ => {}
        }

        let Some(mut message) = event.message() else { return };
        if answer.notes.len() > MAX_NOTES {
            return;
        }

        message.text = message.text.trim().to_owned();
        // The source is checked twice.
        if answer.notes.contains(&message.to_string()) {
            return;
        }
        if answer.notes.len() == MAX_NOTES {
            message.text = "Further messages are omitted.".to_owned();
            message.is_warning = false;
        }

        answer.notes.push(message.to_string());
        if !answer.findings.iter().flatten().any(|finding| repeats(&message, finding)) {
            messages.push(message);
        }
    }
}

/// Returns true if a message only puts a finding into one line.
fn repeats(message: &Message, finding: &Value) -> bool {
    finding["what"].as_str().is_some_and(|what| !what.is_empty() && message.text.starts_with(what))
}
