//! The pipeline file: one source and its destinations, in YAML or JSON. No I/O.
//!
//! `tree` parses the text, and `fields` reads the tree into a [`PipelineSpec`]. `reach` finds the
//! paths, variables and URLs that a file names, `shell_variables` those without a provider, and `write`
//! formats a file. `shape` has the members that filter, mask and rename, `events` those of a destination
//! of events, `documents` the nested tables, and `acknowledge` the intended warnings.

pub(crate) mod acknowledge;
mod batch;
mod documents;
pub(crate) mod events;
mod fields;
mod mask;
pub(crate) mod message_key;
mod outbox;
mod reach;
#[cfg(test)]
mod schema;
pub(crate) mod shape;
mod shell_variables;
pub(crate) mod store_keys;
#[cfg(test)]
mod tests;
mod tree;
mod write;

use std::collections::BTreeMap;

use highwater_api::warnings::Acknowledgement;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::SchemaLevel;
use highwater_pipeline_traits::text::safe;
use serde_json::{Map, Value};

pub(crate) use batch::WrittenBatch;
pub(crate) use events::WrittenEvents;
pub use reach::References;
pub(crate) use shape::WrittenShape;

/// The JSON Schema of pipeline files, for editors. The module `schema` generates it.
pub const JSON_SCHEMA: &str = include_str!("schema.json");

/// The error code for a mistake in a pipeline file.
pub const MISTAKE: &str = "PIPELINE_FILE";

/// The text that stands for a stored secret.
pub(crate) const MASK: &str = "********";

/// A value of the file, with its line.
#[derive(Clone, Default)]
pub(crate) struct Text {
    pub(crate) value: String,
    pub(crate) line: usize,
}

impl<T: Into<String>> From<T> for Text {
    fn from(value: T) -> Self {
        Self { value: value.into(), line: 0 }
    }
}

/// The tables and columns of a source or a destination, as the file spells them.
#[derive(Clone, Default)]
pub(crate) struct Selection {
    /// Empty means all.
    pub(crate) tables: Vec<Text>,
    pub(crate) exclude_tables: Vec<Text>,
    pub(crate) exclude_columns: Vec<Text>,
}

impl Selection {
    /// Returns each list with its key in the file.
    pub(crate) fn lists(&self) -> [(&'static str, &[Text]); 3] {
        [
            ("tables", &self.tables),
            ("exclude_tables", &self.exclude_tables),
            ("exclude_columns", &self.exclude_columns),
        ]
    }

    /// Returns the first entry of any list.
    pub(crate) fn first(&self) -> Option<&Text> {
        self.lists().into_iter().find_map(|(_, list)| list.first())
    }
}

/// The members that a source and a destination share.
#[derive(Clone, Default)]
pub(crate) struct PartSpec {
    pub(crate) line: usize,
    /// Without a URL, the settings describe the whole connector.
    pub(crate) url: Option<Text>,
    pub(crate) password: Option<Text>,
    pub(crate) selection: Selection,
    /// A source has only `columns`, and no key.
    pub(crate) shape: WrittenShape,
    pub(crate) mask_key: Option<Text>,
    pub(crate) settings: BTreeMap<String, Text>,
}

/// One destination.
#[derive(Clone, Default)]
pub(crate) struct DestinationSpec {
    /// Its key in `destinations`.
    pub(crate) key: String,
    pub(crate) part: PartSpec,
    /// The name of its connector or stream, if that is not `PIPELINE-KEY`.
    pub(crate) name: Option<Text>,
    pub(crate) schema: Option<SchemaLevel>,
    pub(crate) overwrite: bool,
    pub(crate) audit: Option<bool>,
    pub(crate) mode: Option<Text>,
    pub(crate) secret: Option<Text>,
    pub(crate) batch: Option<WrittenBatch>,
    /// The members that only some kinds of target have.
    pub(crate) of_kind: BTreeMap<&'static str, Text>,
    /// The line of each root and field in `documents`, by the key with which an error points to it.
    pub(crate) document_lines: BTreeMap<String, usize>,
    pub(crate) events: WrittenEvents,
    /// The attributes of a data stream.
    pub(crate) stream: Option<Map<String, Value>>,
}

/// A pipeline as its file describes it. It has no `Debug`, because it can hold secrets.
#[derive(Clone, Default)]
pub struct PipelineSpec {
    /// The file's path, for messages.
    pub(crate) path: String,
    pub(crate) name: Text,
    pub(crate) source: PartSpec,
    pub(crate) destinations: Vec<DestinationSpec>,
    /// The warnings that are intended.
    pub(crate) acknowledged: Vec<Acknowledgement>,
    /// Whether it was derived from a stored pipeline or a form, so that nobody has seen its lines.
    pub(crate) is_edit: bool,
    /// Whether a server applies it by itself, as after a restart.
    pub(crate) is_unattended: bool,
    /// Whether a new webhook gets a test request before its start.
    pub(crate) tests_webhooks: bool,
}

impl PipelineSpec {
    /// Parses a file. Relative paths in it are resolved against the folder of `path`.
    ///
    /// # Errors
    /// Names the line and the cause of the first mistake, and never quotes a value that may be a
    /// secret.
    pub fn read(text: &str, path: &str) -> Result<Self, CommandError> {
        let read = tree::parse(text).and_then(fields::pipeline);
        let mut spec = read.map_err(|it| {
            let place = place(path, it.line);
            it.into_error(&place)
        })?;
        path.clone_into(&mut spec.path);
        spec.anchor_paths();
        Ok(spec)
    }

    /// Checks an edited pipeline by the rules of a file.
    pub(crate) fn into_edit(self) -> Result<Self, CommandError> {
        let read = tree::parse(&self.to_yaml()).and_then(fields::pipeline);
        let mut spec = read.map_err(|mistake| mistake.into_error(""))?;
        spec.is_edit = true;
        spec.anchor_paths();
        Ok(spec)
    }

    /// Returns the pipeline's name.
    pub fn name(&self) -> &str {
        &self.name.value
    }

    /// Returns the names of the destinations' connectors and streams.
    pub fn destination_parts(&self) -> Vec<String> {
        self.destinations.iter().map(|it| self.part_name(it)).collect()
    }

    /// Returns the key of each destination that has a `name`, by that name.
    pub fn destination_keys(&self) -> BTreeMap<String, String> {
        let named = self.destinations.iter().filter(|it| it.name.is_some());
        named.map(|it| (self.part_name(it), it.key.clone())).collect()
    }

    /// Returns the name of a destination's connector or stream.
    pub(crate) fn part_name(&self, destination: &DestinationSpec) -> String {
        let explicit = destination.name.as_ref().map(|name| name.value.clone());
        explicit.unwrap_or_else(|| format!("{}-{}", self.name(), destination.key))
    }

    /// Returns the error for a mistake in a line of this file.
    pub(crate) fn mistake(
        &self,
        line: usize,
        cause: impl Into<String>,
        suggestion: impl Into<String>,
    ) -> CommandError {
        Mistake::new(line, cause, suggestion).into_error(&self.place(line))
    }

    /// Makes an error name the line of this file that caused it, and advise in the file's terms.
    pub(crate) fn locate(&self, line: usize, error: CommandError) -> CommandError {
        error.for_file().after(&self.place(line))
    }

    fn place(&self, line: usize) -> String {
        if self.is_edit { String::new() } else { place(&self.path, line) }
    }
}

/// A mistake that is found without a server.
struct Mistake {
    line: usize,
    cause: String,
    suggestion: String,
}

impl Mistake {
    fn new(line: usize, cause: impl Into<String>, suggestion: impl Into<String>) -> Self {
        Self { line, cause: cause.into(), suggestion: suggestion.into() }
    }

    fn into_error(self, place: &str) -> CommandError {
        let what = place.to_owned() + &safe(self.cause);
        CommandError::unchanged(Exit::Usage, MISTAKE, what).remedy(safe(self.suggestion))
    }
}

/// Returns the prefix of a message about a line, such as `shop.yaml, line 3: `.
fn place(path: &str, line: usize) -> String {
    match path {
        "" => format!("line {line}: "),
        path => format!("{}, line {line}: ", safe(path)),
    }
}
