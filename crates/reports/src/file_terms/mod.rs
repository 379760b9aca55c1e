//! Rewrites remedies for a pipeline that has a file. No I/O.
//!
//! A connector advises an [`Action`], and does not know where its settings come from. The same
//! action is written here as lines for the file, because the file's next version could undo a patch.
//! `lines` writes the settings. The checks of a plan name a file's members themselves, with `Choice`.

mod lines;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use highwater_api::overview::ConnectorOverview;
use highwater_connector::remedy::{Action, Command, Kind, NEXT_STEP, Setting, pieces, steps};
use highwater_connector::{CONNECTOR_NAME, Finding};
use highwater_control::internal::yaml_scalar;
use highwater_control::text::shell_word;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Begins a line that continues a remedy.
const NEXT_LINE: &str = "\n  ";

/// A pipeline's file, as its remedies refer to it.
pub struct FileTerms {
    pipeline: String,
    path: String,
    /// The file's connectors, each with the settings that came from the file.
    connectors: BTreeMap<String, BTreeSet<String>>,
}

/// The time at which a remedy is given.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Running,
    Planning,
}

impl FileTerms {
    /// Describes a file. `connectors` has the settings that it gives each connector, if known.
    pub fn new(pipeline: &str, path: &str, connectors: BTreeMap<String, BTreeSet<String>>) -> Self {
        Self { pipeline: pipeline.to_owned(), path: path.to_owned(), connectors }
    }

    /// Rewrites the remedy or the warning of a running pipeline.
    pub fn remedy(&self, text: &str) -> String {
        self.replace_commands(text, Occasion::Running)
    }

    /// Rewrites an error or a note of the file's plan.
    pub fn plan_advice(&self, text: &str) -> String {
        self.replace_commands(text, Occasion::Planning)
    }

    /// Rewrites the remedy of a finding about the pipeline's file or connectors.
    pub fn reword_finding(&self, finding: &mut Finding) {
        finding.remedy = match finding.subject.split_once(' ') {
            Some(("file", path)) if path == self.path => self.plan_advice(&finding.remedy),
            _ => self.remedy(&finding.remedy),
        };
    }

    fn apply_step(&self) -> String {
        format!("then run highwater pipeline apply {}", shell_word(&self.path))
    }

    /// Rewrites all remedies of a connector, if the file has it.
    pub(crate) fn reword(&self, entry: &mut ConnectorOverview) {
        if !self.connectors.contains_key(&entry.name) {
            return;
        }

        entry.file = Some(self.path.clone());
        self.reword_object(&mut entry.error);
        self.reword_object(&mut entry.hold);

        let tables = entry.audit.iter_mut().flat_map(|audit| &mut audit.tables);
        let warnings =
            entry.warning_details.iter_mut().map(|it| &mut it.text).chain(&mut entry.warnings);
        for text in tables.flat_map(|table| &mut table.remedy).chain(warnings) {
            *text = self.remedy(text);
        }
    }

    /// Rewrites the member `do` of an object whose other members are not known.
    fn reword_object<T: Serialize + DeserializeOwned>(&self, object: &mut T) {
        let mut members = json!(object);
        let Some(Value::String(remedy)) = members.get_mut("do") else { return };
        *remedy = self.remedy(remedy);

        if let Ok(reworded) = serde_json::from_value(members) {
            *object = reworded;
        }
    }

    /// Returns `text` with edits of the file in place of the commands that change its connectors.
    fn replace_commands(&self, text: &str, occasion: Occasion) -> String {
        let mut result = String::new();
        let mut rest = text;

        for piece in pieces(text) {
            // Only backticks lie between two pieces.
            let Some((between, after)) = rest.split_once(piece.text) else { break };
            result += between;
            rest = after;

            match &piece.kind {
                Kind::Shell(commands) => {
                    self.add_commands(&mut result, piece.text, commands, occasion);
                }
                _ => result += piece.text,
            }
        }
        result + rest
    }

    /// Appends the `commands` of `text`, with an edit of the file in place of each patch.
    fn add_commands(
        &self,
        result: &mut String,
        text: &str,
        commands: &[Command<'_>],
        occasion: Occasion,
    ) {
        // The counts differ if a quoted value contains the separator of the steps. The text then stays as it is.
        if steps(text).count() != commands.len() {
            return result.push_str(text);
        }

        for (index, (command, written)) in commands.iter().zip(steps(text)).enumerate() {
            if index > 0 {
                result.push_str(NEXT_STEP);
            }
            self.add_command(result, written, command, occasion);
        }
    }

    fn add_command(
        &self,
        result: &mut String,
        text: &str,
        command: &Command<'_>,
        occasion: Occasion,
    ) {
        let is_planning = occasion == Occasion::Planning;
        // The advice of a check has a placeholder for the connector's name.
        let is_unnamed = is_planning && command.name == CONNECTOR_NAME;
        let connector = if is_unnamed { &self.pipeline } else { &command.name };
        // A plan advises a patch of a destination only if it refuses to make that change itself.
        let is_in_file = if is_planning {
            *connector == self.pipeline
        } else {
            self.connectors.contains_key(connector)
        };
        let action = if is_in_file { command.action() } else { None };

        // The file would create a deleted source again, and its destinations would have no input.
        if matches!(action, Some(Action::Delete { .. })) && *connector == self.pipeline {
            return result
                .push_str(&format!("highwater pipeline delete {}", shell_word(connector)));
        }

        let Some(edit) = action.as_ref().and_then(|action| self.edit(connector, action)) else {
            result.push_str(text);
            if !is_planning && matches!(action, Some(Action::Patch(_))) {
                result.push_str(&format!(" (and make the same change in {})", self.path));
            }
            return;
        };

        // The words that introduce a command do not fit an instruction.
        if let Some(before) = result.strip_suffix("run ") {
            result.truncate(before.len());
        } else if let Some(before) = result.strip_suffix(" with ") {
            *result = format!("{before}: ");
        }
        result.push_str(&(edit + &self.apply_step()));
    }

    /// Returns the edit of the file that has the effect of `action`. The caller appends the step that applies it.
    fn edit(&self, connector: &str, action: &Action) -> Option<String> {
        let path = &self.path;
        let part = if connector == self.pipeline {
            "the source".to_owned()
        } else {
            format!("destination {}", self.key_of(connector).unwrap_or(connector))
        };

        match action {
            Action::Patch(settings) => {
                let lines = self.lines(connector, settings)?;
                let lines: String = lines.iter().flat_map(|it| [NEXT_LINE, "  ", it]).collect();
                Some(format!("put these lines into {path}:{lines}{NEXT_LINE}"))
            }
            // A file removes only the settings that it has set.
            Action::Unset(key) if self.connectors.get(connector)?.contains(key) => {
                Some(format!("remove {} from {part} in {path}, ", lines::name_in_file(key)?))
            }
            Action::Update => Some(format!("correct {part} in {path}, ")),
            Action::Delete { .. } => Some(format!("remove {part} from {path}, ")),
            _ => None,
        }
    }

    fn lines(&self, connector: &str, settings: &[Setting]) -> Option<Vec<String>> {
        // `KEY` is a placeholder, so there are no lines to show.
        if settings.iter().any(|setting| setting.key == "KEY") {
            return None;
        }

        let mut lines = if connector == self.pipeline {
            vec!["source:".to_owned()]
        } else if let Some(key) = self.key_of(connector) {
            vec!["destinations:".to_owned(), format!("  {}:", yaml_scalar(key))]
        } else {
            let name = yaml_scalar(connector);
            vec!["destinations:".to_owned(), format!("  {name}:  # the one with name: {name}")]
        };

        // Each of the lines above opens one level of the YAML.
        let indent = "  ".repeat(lines.len());
        lines.extend(lines::of_settings(settings)?.iter().map(|line| format!("{indent}{line}")));
        Some(lines)
    }

    /// Returns a destination's key in the file, unless its connector has a name of its own.
    fn key_of<'a>(&self, connector: &'a str) -> Option<&'a str> {
        connector.strip_prefix(&self.pipeline)?.strip_prefix('-')
    }
}
