//! Decides what the user of a pipeline file does instead of an action on one of its connectors.
//!
//! A connector's remedy advises commands such as `highwater connector patch`. A pipeline file owns
//! its connectors, so its user edits the file, or runs a `highwater pipeline` command. The source
//! connector has the pipeline's name.

use highwater_connector::CONNECTOR_NAME;
use highwater_connector::remedy::{Action, AdvisedAction, Setting};
use highwater_pipeline_traits::text::shell_word;
use highwater_pipeline_traits::yaml_scalar;

use super::{FileTerms, lines};

/// The placeholder in advice that names no particular setting.
const ANY_KEY: &str = "KEY";

/// The step that a file's user takes instead of a command on a connector.
pub(super) enum Replacement {
    /// A command on the pipeline.
    Command(String),
    Edit(FileEdit),
}

/// A change of the file, and the command that applies it.
pub(super) struct FileEdit {
    pub(super) instruction: String,
    /// The YAML to which the instruction refers, if any.
    pub(super) lines: Vec<String>,
    pub(super) apply_command: String,
}

impl FileTerms {
    /// Returns `None` if the command is right for a file's user too, or is about another pipeline.
    pub(super) fn replacement(&self, advised: &AdvisedAction<'_>) -> Option<Replacement> {
        let connector: &str = match advised.connector {
            // The checks of a plan run before the source has a name.
            CONNECTOR_NAME => &self.pipeline,
            name if self.has(name) => name,
            _ => return None,
        };
        let is_source = connector == self.pipeline;
        let part = self.describe(connector);
        let path = &self.path;

        let instruction = match advised.action {
            Action::Show => return Some(self.command("show", "")),
            Action::Restart if is_source => return Some(self.command("restart", " --source")),
            Action::Restart => {
                let flag = format!(" --destination {}", shell_word(connector));
                return Some(self.command("restart", &flag));
            }
            // The file would create a deleted source again, and its destinations would have no input.
            Action::Delete { .. } if is_source => return Some(self.command("delete", "")),
            Action::Delete { .. } => format!("remove {part} from {path}"),
            Action::Patch(settings) if settings.iter().all(|it| it.key != ANY_KEY) => {
                return Some(Replacement::Edit(self.patch(connector, settings)));
            }
            Action::Patch(_) | Action::Update => format!("correct {part} in {path}"),
            Action::Unset(key) if key == ANY_KEY => {
                format!("remove a setting from {part} in {path}")
            }
            // A file removes only the settings that it has set. Any other came from a command.
            Action::Unset(key) if self.connectors.get(connector)?.contains(key) => {
                format!("remove {} from {part} in {path}", lines::name_in_file(key))
            }
            _ => return None,
        };
        Some(Replacement::Edit(self.edit(instruction)))
    }

    fn command(&self, verb: &str, flags: &str) -> Replacement {
        let pipeline = shell_word(&self.pipeline);
        Replacement::Command(format!("highwater pipeline {verb} {pipeline}{flags}"))
    }

    pub(super) fn apply_command(&self) -> String {
        format!("highwater pipeline apply {}", shell_word(&self.path))
    }

    fn edit(&self, instruction: String) -> FileEdit {
        FileEdit { instruction, lines: Vec::new(), apply_command: self.apply_command() }
    }

    /// Returns the edit that gives a connector these settings.
    fn patch(&self, connector: &str, settings: &[Setting]) -> FileEdit {
        let path = &self.path;
        // Only a new destination can get such a setting, and another name creates one.
        if settings.iter().any(|it| lines::needs_new_destination(&it.key)) {
            let part = self.describe(connector);
            let instruction =
                format!("give {part} another name in {path}, and add these lines to it");
            return FileEdit { lines: lines::of_settings(settings), ..self.edit(instruction) };
        }

        // No remedy patches an address together with other settings.
        let mut edit = if settings.iter().any(|it| lines::is_address(&it.key)) {
            self.edit(format!("change `url:` of {} in {path}", self.describe(connector)))
        } else {
            let lines = self.lines(connector, settings);
            FileEdit { lines, ..self.edit(format!("put these lines into {path}")) }
        };

        // A plan refuses to change a fixed setting. `--in-place` changes it and keeps the stored
        // position, as the patch would.
        if settings.iter().any(|it| lines::is_fixed(&it.key)) {
            edit.apply_command += " --in-place";
        }
        edit
    }

    /// Returns the YAML of the settings, below the keys that lead to the connector's part of the
    /// file.
    fn lines(&self, connector: &str, settings: &[Setting]) -> Vec<String> {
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
        lines.extend(lines::of_settings(settings).iter().map(|line| format!("{indent}{line}")));
        lines
    }

    fn describe(&self, connector: &str) -> String {
        if connector == self.pipeline {
            "the source".to_owned()
        } else {
            format!("destination {}", self.key_of(connector).unwrap_or(connector))
        }
    }

    /// Returns a destination's key in the file. Without a `name`, its connector is `PIPELINE-KEY`.
    ///
    /// Returns `None` for another name whose key is unknown, as in a record of an earlier release.
    fn key_of<'a>(&'a self, connector: &'a str) -> Option<&'a str> {
        if let Some(key) = self.destination_keys.get(connector) {
            return Some(key.as_str());
        }
        connector.strip_prefix(&self.pipeline)?.strip_prefix('-')
    }
}
