//! A connector file: JSON, YAML or Java properties that define one connector.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use super::document::{self, Entry};
use crate::config::keys;
use crate::storage::TargetState;

/// The JSON fields that `GET /connectors/NAME` returns but that are not part of a connector's
/// definition.
const RESPONSE_ONLY_FIELDS: [&str; 2] = ["tasks", "type"];

/// The connector that a file defines.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Declaration {
    /// The connector's name.
    pub name: String,
    /// The connector's configuration properties.
    pub properties: BTreeMap<String, String>,
    /// Warnings about ambiguous lines in the file. Each line was parsed as Kafka Connect parses it,
    /// which may not be what its author intended.
    pub ambiguities: Vec<String>,
    /// The state in which the connector is created.
    pub(crate) target: TargetState,
}

impl Declaration {
    /// Parses the text of a connector file. `default_name` is the connector's name if the text has none.
    ///
    /// The file's extension determines the format. With an unknown extension, the format is
    /// detected from the text.
    ///
    /// # Errors
    /// Returns the cause, with the line and the key where they are known. The message never quotes
    /// a value.
    pub fn read(file: &Path, text: &str, default_name: &str) -> Result<Self, String> {
        let name = file.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        Format::of(&name).unwrap_or_else(|| Format::detect(text)).parse(text, default_name)
    }

    /// Returns the body of the request that creates the connector.
    pub fn request(&self) -> Value {
        let Self { name, properties, target, .. } = self;
        json!({ "name": name, "config": properties, "initial_state": target.initial() })
    }

    fn of(entries: Vec<Entry>, default_name: &str) -> Result<Self, String> {
        // A wrapped file has the form of a REST request: the properties are inside `config`, and
        // `name` and `initial_state` are outside it.
        let is_wrapped = entries.iter().any(|it| it.path.len() > 1 && it.path[0] == "config");
        let mut properties = BTreeMap::<String, String>::new();
        let mut first_lines = BTreeMap::new();
        let mut ambiguities = Vec::new();
        let mut target = TargetState::Started;
        let mut outer_name = None;
        for Entry { line, path, value, lost_backslash } in entries {
            let is_outer = is_wrapped && (path.len() == 1 || path[0] != "config");
            // A wrapped property loses its leading `config`.
            let key = path[usize::from(is_wrapped && !is_outer)..].join(".");
            let message_at_line = |cause: &str| format!("line {line}: {key} {cause}");
            let is_optional = key == keys::NAME || key == "initial_state";
            if is_outer
                && (RESPONSE_ONLY_FIELDS.contains(&key.as_str())
                    || is_optional && value == Err(document::NULL))
            {
                continue;
            }

            let value = value.map_err(message_at_line)?;
            if lost_backslash {
                ambiguities.push(message_at_line(
                    r"has a single backslash, which a properties file drops; write \\",
                ));
            }

            let earlier = match (is_outer, key.as_str()) {
                (true, "initial_state") => {
                    target = TargetState::from_initial(&value)
                        .ok_or_else(|| message_at_line("must be RUNNING, PAUSED or STOPPED"))?;
                    continue;
                }
                (true, keys::NAME) => outer_name.replace(value.clone()),
                (true, _) => return Err(message_at_line("must be inside config")),
                (false, _) => properties.insert(key.clone(), value.clone()),
            };
            let first_line = *first_lines.entry((is_outer, key.clone())).or_insert(line);
            if earlier.is_some_and(|earlier| earlier != value) {
                ambiguities.push(message_at_line(&format!(
                    "is repeated, with another value than in line {first_line}; keep only one"
                )));
            }
        }

        let name = outer_name.as_deref().unwrap_or(default_name);
        let inner_name =
            properties.entry(keys::NAME.to_owned()).or_insert_with(|| name.to_owned()).clone();
        if let Some(outer) = outer_name.filter(|outer| *outer != inner_name) {
            return Err(format!("the name is {outer}, but {inner_name} inside config"));
        }
        if !properties.contains_key(keys::CLASS) {
            return Err(format!("the file has no {}", keys::CLASS));
        }
        Ok(Self { name: inner_name, properties, ambiguities, target })
    }
}

/// The syntax of a connector file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Format {
    Json,
    Yaml,
    Properties,
}

impl Format {
    /// Returns the format of a file name. Hidden files and other extensions have none.
    pub(super) fn of(name: &str) -> Option<Self> {
        match name.rsplit_once('.')? {
            (stem, _) if stem.is_empty() || stem.starts_with('.') => None,
            (_, "json") => Some(Self::Json),
            (_, "yaml" | "yml") => Some(Self::Yaml),
            (_, "properties") => Some(Self::Properties),
            _ => None,
        }
    }

    fn detect(text: &str) -> Self {
        let first =
            text.lines().map(str::trim).find(|it| !it.is_empty() && !it.starts_with(['#', '!']));
        // The first bracket or separator of the first line that is not a comment decides.
        match first.unwrap_or("{").chars().find(|char| "{[=:".contains(*char)) {
            Some('{' | '[') => Self::Json,
            Some('=') => Self::Properties,
            _ => Self::Yaml,
        }
    }

    /// Returns true if the text has the outline of a pipeline file, and not that of a connector's.
    pub(super) fn is_pipeline(self, text: &str) -> bool {
        let entries = if self == Self::Properties { None } else { document::of_yaml(text).ok() };
        let entries = entries.unwrap_or_default();
        let has = |key: &str| entries.iter().any(|entry| entry.path[0] == key);
        (has("source") || has("destinations")) && !has("config") && !has(keys::CLASS)
    }

    pub(super) fn parse(self, text: &str, default_name: &str) -> Result<Declaration, String> {
        let entries = match self {
            Self::Json => document::of_json(text),
            Self::Yaml => document::of_yaml(text),
            Self::Properties => document::of_properties(text),
        };
        Declaration::of(entries?, default_name)
    }
}

#[cfg(test)]
mod tests;
