//! The user of the command line, as the operator of an operation.

use std::io::{IsTerminal as _, Write as _};

use highwater_pipeline::capture::SECRET_VARIABLE;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::operator::{Event, Operator, Progress};
use highwater_pipeline_traits::text::safe;
use highwater_verify::WAITING_STEP;

use super::args::pipeline::PipelineCommand;
use super::args::{Cli, Command};
use crate::output::{self, Output};

/// The most characters of a progress line, which must not wrap.
const PROGRESS_WIDTH: usize = 70;

/// The process's environment and standard streams, with the format of its results.
pub(super) struct Terminal {
    format: Output,
    is_verbose: bool,
}

impl Terminal {
    /// Returns a terminal that prints every detail.
    pub(super) const fn new(format: Output) -> Self {
        Self { format, is_verbose: true }
    }

    /// Returns the terminal of a command. Commands that create a pipeline are brief without `--verbose`.
    pub(super) fn of(cli: &Cli) -> Self {
        let is_verbose = match &cli.command {
            Command::Capture(arguments) => arguments.verbose,
            Command::Replicate(arguments) => arguments.verbose || arguments.dry_run,
            Command::Run(arguments) => arguments.verbose,
            Command::Pipeline { command: PipelineCommand::Apply { verbose, .. } } => *verbose,
            _ => true,
        };
        Self { format: cli.output, is_verbose }
    }

    /// Prints text for people: on standard output, or on standard error if that is kept for JSON.
    pub(super) fn print(&self, text: &str) -> std::io::Result<()> {
        match self.format {
            Output::Text => output::line(text)?,
            Output::Json => output::note(text),
        }
        Ok(())
    }
}

impl Operator for Terminal {
    fn report(&self, event: Event<'_>) {
        match (event, event.message()) {
            (Event::SigningSecret(secret), _) => output::note(&format!(
                "Give the receiver this signing secret:\n{SECRET_VARIABLE}={secret}\n"
            )),
            (Event::Detail(_), _) if !self.is_verbose => {}
            // A closed pipe must not end a cut-over halfway.
            (Event::StepDone { .. }, Some(message)) => drop(self.print(&message.text)),
            (_, Some(message)) => output::note(&message.to_string()),
            (_, None) => {}
        }
    }

    fn is_local(&self) -> bool {
        true
    }

    fn is_verbose(&self) -> bool {
        self.is_verbose
    }

    fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok().filter(|value| !value.is_empty())
    }

    fn can_prompt(&self) -> bool {
        std::io::stdin().is_terminal()
    }

    fn ask_password(&self, prompt: &str) -> std::io::Result<String> {
        super::users::read_without_echo(prompt)
    }

    fn confirm(&self, question: &str) -> Result<Option<bool>, CommandError> {
        // A question that is redirected to a file would make the command wait unseen.
        if !self.can_prompt() || !std::io::stderr().is_terminal() {
            return Ok(None);
        }
        write!(std::io::stderr(), "{question} [y/N] ")?;
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer)?;
        Ok(Some(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")))
    }

    fn progress(&self) -> Box<dyn Progress + '_> {
        Box::new(StepDisplay {
            line: output::Progress::new(),
            explains_wait: self.format == Output::Text,
        })
    }
}

/// The progress line, which only a terminal shows.
struct StepDisplay {
    line: output::Progress,
    /// Whether the next message about a comparison's wait is also printed as a permanent line. Redirected output
    /// would otherwise not show it.
    explains_wait: bool,
}

impl Progress for StepDisplay {
    fn say(&mut self, text: &str) {
        if self.explains_wait && text.contains(WAITING_STEP) {
            self.explains_wait = false;
            self.line.end();
            output::note(&safe(text));
        }

        self.line.say(&output::cut(safe(text), PROGRESS_WIDTH));
    }
}
