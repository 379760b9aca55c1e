//! The person or program for whom an operation runs. Operations neither print nor read the
//! process's environment.

use highwater_connector::remedy::Advice;
use serde::Serialize;
use serde_json::Value;

use crate::error::CommandError;
use crate::remedy::Remedy;
use crate::text::safe;

/// Something that an operation reports while it runs.
#[derive(Clone, Copy)]
pub enum Event<'a> {
    /// Information.
    Note(&'a str),
    /// Information that needs no action, and that the command line prints only with `--verbose`.
    Detail(&'a str),
    /// A problem that does not stop the operation.
    Warning(&'a str),
    /// The steps in the next warning, from which a printer can reword it.
    Steps(&'a Advice),
    /// The findings of the source's checks.
    Findings(&'a [Value]),
    /// Locks or load delayed the source's checks, so they have not passed.
    SourceBusy,
    /// The source is not ready, and the operation is about to fail because of the target.
    SourceNotReady(&'a CommandError),
    /// A webhook was sent its test request.
    WebhookTested {
        /// The receiver's scheme, host and port.
        origin: &'a str,
        /// The request's outcome.
        attempt: &'a Value,
    },
    /// A webhook's signing secret was generated.
    SigningSecret(&'a str),
    /// A step of a cut-over has ended.
    StepDone {
        /// The step's name.
        step: &'a str,
        /// Its outcome.
        result: &'a str,
    },
}

/// An event as a message. It displays as the command line prints it.
#[derive(Clone, Debug, Serialize)]
pub struct Message {
    /// Whether it reports a problem.
    pub is_warning: bool,
    /// The text, without a label.
    pub text: String,
}

impl std::fmt::Display for Message {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}{}", if self.is_warning { "warning  " } else { "" }, self.text)
    }
}

impl Event<'_> {
    /// Returns the event's message, or `None` if the event is only data.
    pub fn message(self) -> Option<Message> {
        let text = match self {
            Self::Note(text) | Self::Detail(text) | Self::Warning(text) => text.to_owned(),
            Self::SourceBusy => {
                "the source is busy; the pipeline checks it when it starts".to_owned()
            }
            Self::SourceNotReady(error) => {
                format!("{}\nFor the source, {}\n", error.what, error.remedy)
            }
            Self::StepDone { step, result } => format!("{step:<14} {}", safe(result)),
            Self::Steps(_)
            | Self::Findings(_)
            | Self::WebhookTested { .. }
            | Self::SigningSecret(_) => return None,
        };
        let is_warning = !matches!(self, Self::Note(_) | Self::Detail(_) | Self::StepDone { .. });
        Some(Message { is_warning, text })
    }
}

/// A display of the work in progress. Dropping it removes the display.
pub trait Progress {
    /// Replaces the text.
    fn say(&mut self, text: &str);
}

/// The source of an operation's secrets, and the receiver of its events.
pub trait Operator {
    /// Receives an event.
    fn report(&self, event: Event<'_>);

    /// Returns true if the operator has started this process. Otherwise the operation runs inside
    /// a server, for the sender of a request.
    fn is_local(&self) -> bool {
        false
    }

    /// Returns advice in the operator's terms, for a message. The default is a command's.
    fn wording(&self, advice: Remedy) -> String {
        advice.command.to_string()
    }

    /// Returns one of the operator's environment variables, unless it is empty.
    fn variable(&self, _name: &str) -> Option<String> {
        None
    }

    /// Returns true if somebody can answer [`Self::ask_password`].
    fn can_prompt(&self) -> bool {
        false
    }

    /// Asks for a password.
    fn ask_password(&self, _prompt: &str) -> std::io::Result<String> {
        Err(std::io::ErrorKind::Unsupported.into())
    }

    /// Asks a question that has the answers yes and no. Returns `None` if there is no terminal.
    fn confirm(&self, _question: &str) -> Result<Option<bool>, CommandError> {
        Ok(None)
    }

    /// Opens a display of progress.
    fn progress(&self) -> Box<dyn Progress + '_> {
        Box::new(())
    }

    /// Reports information.
    fn note(&self, text: &str) {
        self.report(Event::Note(text));
    }

    /// Reports information that the command line prints only with `--verbose`.
    fn detail(&self, text: &str) {
        self.report(Event::Detail(text));
    }

    /// Returns false if the operator wants summaries instead of lists.
    fn is_verbose(&self) -> bool {
        true
    }

    /// Reports a problem that does not stop the operation.
    fn warn(&self, text: &str) {
        self.report(Event::Warning(text));
    }

    /// Reports such a problem with its remedy.
    fn advise(&self, advice: &Advice) {
        self.report(Event::Steps(advice));
        self.warn(advice);
    }
}

impl Progress for () {
    fn say(&mut self, _text: &str) {}
}

/// An operator without secrets, who ignores all events.
impl Operator for () {
    fn report(&self, _event: Event<'_>) {}
}
