//! Prints a remedy (`Advice`) as a text, and as the API's steps, from which a client builds
//! buttons.
//!
//! A remedy is written for a user of `highwater connector` commands. For a pipeline that has a
//! file, it is reworded: a command on a connector becomes an edit of the file, or a command on the
//! pipeline.

use highwater_api::overview::Concern;
use highwater_api::remedy::{RemedyStep, RemedyStepKind};
use highwater_connector::remedy::{Action, Advice, AdvicePart, AdvisedAction, Phrase};

use super::replacement::{FileEdit, Replacement};
use super::{FileTerms, lines};

/// The terms in which a remedy is printed.
#[derive(Clone, Copy)]
pub(crate) enum Wording<'a> {
    /// The remedy is about something that has no file.
    Commands,
    /// The remedy is about a part of this file's pipeline. Its commands, its phrases and the names
    /// of its settings are replaced.
    File(&'a FileTerms),
    /// The text comes from an operation on this file's pipeline, such as a plan. It already names
    /// settings as the file does, so only commands and phrases are replaced.
    Operation(&'a FileTerms),
    /// The remedy is about something else. Only its commands on this file's connectors are
    /// replaced.
    BesideFile(&'a FileTerms),
}

/// A remedy as its reader gets it.
#[derive(Default)]
pub(crate) struct PrintedAdvice {
    pub(crate) advice: Advice,
    /// The pieces of the text. Empty if it has only sentences.
    pub(crate) steps: Vec<RemedyStep>,
}

impl<'a> Wording<'a> {
    /// Returns the wording for the remedies of a connector.
    pub(crate) fn of(files: &'a [FileTerms], connector: &str) -> Self {
        files.iter().find(|file| file.has(connector)).map_or(Self::Commands, Self::File)
    }

    /// Gives a concern its remedy.
    pub(crate) fn advise(self, concern: &mut Concern, advice: &Advice) {
        let PrintedAdvice { advice, steps } = self.print(advice);
        concern.remedy = Some(advice.to_string());
        concern.steps = steps;
    }

    /// Returns the remedy in these terms.
    pub(super) fn reword(self, advice: &Advice) -> Advice {
        let printed = self.print(advice).advice;
        // A command that an instruction has replaced is no longer a step.
        Advice::new(printed.as_str(), printed.steps().filter(|step| printed.contains(&step.text)))
    }

    pub(crate) fn print(self, advice: &Advice) -> PrintedAdvice {
        let mut printed = PrintedAdvice { advice: advice.with_text(""), steps: Vec::new() };
        let mut names_member = false;
        for part in advice.parts() {
            // A restart does not read the file, so it would still use a member's earlier value.
            if let (Self::File(file), AdvicePart::Action(advised)) = (self, &part)
                && std::mem::take(&mut names_member)
                && *advised.action == Action::Restart
            {
                printed.add_apply(&file.apply_command());
            }

            match part {
                AdvicePart::Text(text) if matches!(self, Self::File(_)) => {
                    let worded = lines::with_member_names(text);
                    names_member |= worded != text;
                    printed.add_text(&worded);
                }
                AdvicePart::Text(text) => printed.add_text(text),
                AdvicePart::Phrase(phrase) => printed.add_text(self.phrase(phrase)),
                AdvicePart::Sql(sql) => printed.add(step(RemedyStepKind::Sql, sql)),
                AdvicePart::Command(command) => printed.add(step(RemedyStepKind::Command, command)),
                AdvicePart::Action(advised) => match self.replacement(&advised) {
                    None => printed.add_action(&advised, advised.command),
                    Some(Replacement::Command(command)) => {
                        printed.note_command(&command);
                        printed.add_action(&advised, &command);
                    }
                    Some(Replacement::Edit(edit)) => printed.add_edit(&edit),
                },
            }
        }

        if printed.steps.iter().all(|it| it.kind == RemedyStepKind::Text) {
            printed.steps.clear();
        }
        printed
    }

    fn phrase(self, phrase: Phrase) -> &'static str {
        match phrase {
            _ if matches!(self, Self::Commands | Self::BesideFile(_)) => phrase.text(),
            Phrase::RestartConnector | Phrase::RestartTask => "restart this part of the pipeline",
            Phrase::TaskRetries => "Highwater retries automatically",
            Phrase::AsAdministrator => phrase.text(),
        }
    }

    fn replacement(self, advised: &AdvisedAction<'_>) -> Option<Replacement> {
        match self {
            Self::Commands => None,
            Self::File(file) | Self::Operation(file) | Self::BesideFile(file) => {
                file.replacement(advised)
            }
        }
    }
}

impl PrintedAdvice {
    /// Appends a step, and merges adjacent sentences into one step.
    fn add(&mut self, step: RemedyStep) {
        self.advice += &step.text;
        match self.steps.last_mut() {
            Some(last) if last.kind == RemedyStepKind::Text && step.kind == last.kind => {
                last.text += &step.text;
            }
            _ if step.text.is_empty() => {}
            _ => self.steps.push(step),
        }
    }

    fn add_text(&mut self, text: &str) {
        self.add(step(RemedyStepKind::Text, text));
    }

    /// Marks a command that the printer has written.
    fn note_command(&mut self, command: &str) {
        self.advice += Advice::command(command).with_text("");
    }

    fn add_action(&mut self, advised: &AdvisedAction<'_>, command: &str) {
        let (kind, tables) = match advised.action {
            Action::Restart => (RemedyStepKind::Restart, Vec::new()),
            Action::Resume => (RemedyStepKind::Resume, Vec::new()),
            Action::DeadLetters => (RemedyStepKind::DeadLetters, Vec::new()),
            // Without tables, the command only reports the progress.
            Action::Snapshot(tables) if !tables.is_empty() => {
                (RemedyStepKind::Snapshot, tables.clone())
            }
            _ => return self.add(step(RemedyStepKind::Command, command)),
        };
        let part = Some(advised.connector.to_owned());
        self.add(RemedyStep { kind, text: command.to_owned(), part, tables });
    }

    /// Removes the word that introduces a command, as in "to skip it, run" or "skip it with". It does
    /// not fit an instruction.
    fn remove_introduction(&mut self) {
        let Some(last) = self.steps.last_mut().filter(|it| it.kind == RemedyStepKind::Text) else {
            return;
        };
        for (introduction, punctuation) in [("run ", ""), (" with ", ": ")] {
            if let Some(sentence) = last.text.strip_suffix(introduction) {
                last.text = format!("{sentence}{punctuation}");
                let text: String = self.steps.iter().map(|step| step.text.as_str()).collect();
                self.advice = self.advice.with_text(text);
                return;
            }
        }
    }

    /// Adds the command that applies the file, before a command that follows in the same sentence.
    fn add_apply(&mut self, command: &str) {
        self.remove_introduction();
        self.add_text("apply any change of the file with ");
        self.note_command(command);
        self.add(step(RemedyStepKind::Command, command));
        self.add_text(", and run ");
    }

    fn add_edit(&mut self, edit: &FileEdit) {
        self.remove_introduction();
        self.add_text(&edit.instruction);

        if edit.lines.is_empty() {
            self.add_text(", ");
        } else {
            let indented: Vec<_> = edit.lines.iter().map(|line| format!("    {line}")).collect();
            self.add_text(":\n");
            self.add(step(RemedyStepKind::Lines, &indented.join("\n")));
            self.add_text("\n  ");
        }

        self.add_text("then run ");
        self.note_command(&edit.apply_command);
        self.add(step(RemedyStepKind::Command, &edit.apply_command));
    }
}

fn step(kind: RemedyStepKind, text: &str) -> RemedyStep {
    RemedyStep { kind, text: text.to_owned(), ..Default::default() }
}
