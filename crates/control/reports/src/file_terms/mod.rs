//! Prints remedies in the terms of a user's commands or pipeline file. No I/O.
//!
//! A connector advises an action, and does not know where its settings come from. [`Wording`] prints the
//! parts of an `Advice`. For a file, `replacement` turns a patch into an edit, because the file's next version
//! could undo the patch, and `lines` writes the settings. The checks of a plan name a file's members
//! themselves, with `Choice`.

mod lines;
mod replacement;
#[cfg(test)]
mod tests;
mod wording;

use std::collections::{BTreeMap, BTreeSet};

use highwater_api::overview::ConnectorOverview;
use highwater_connector::Finding;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(crate) use wording::Wording;

/// A pipeline's file, as its remedies refer to it.
pub struct FileTerms {
    pipeline: String,
    path: String,
    /// The file's connectors, each with the settings that came from the file.
    connectors: BTreeMap<String, BTreeSet<String>>,
    /// The key in the file of each destination that has a `name`, by that name.
    destination_keys: BTreeMap<String, String>,
}

impl FileTerms {
    /// Describes a file. `connectors` has the settings that it gives each connector, if known.
    pub fn new(pipeline: &str, path: &str, connectors: BTreeMap<String, BTreeSet<String>>) -> Self {
        Self {
            pipeline: pipeline.to_owned(),
            path: path.to_owned(),
            connectors,
            destination_keys: BTreeMap::new(),
        }
    }

    /// Adds the key in the file of each destination that has a `name`, by that name.
    #[must_use]
    pub fn with_destination_keys(self, destination_keys: BTreeMap<String, String>) -> Self {
        Self { destination_keys, ..self }
    }

    /// Describes a file of which only the names of the connectors are known.
    pub fn of_parts(pipeline: &str, path: &str, parts: impl IntoIterator<Item = String>) -> Self {
        Self::new(pipeline, path, parts.into_iter().map(|it| (it, BTreeSet::new())).collect())
    }

    /// Returns the pipeline's name.
    pub fn pipeline(&self) -> &str {
        &self.pipeline
    }

    /// Rewrites an error or a note of an operation on the pipeline, such as a plan.
    pub fn remedy(&self, text: &str) -> String {
        Wording::Operation(self).reword(text)
    }

    /// Rewrites the remedy of any finding.
    pub fn reword_finding(&self, finding: &mut Finding) {
        let wording = match finding.subject.split_once(' ') {
            Some(("file", path)) if path == self.path => Wording::Operation(self),
            Some(("connector", name)) if self.has(name) => Wording::File(self),
            _ => Wording::BesideFile(self),
        };
        finding.remedy = wording.reword(&finding.remedy);
    }

    /// Rewrites all remedies of a connector, if the file has it.
    pub(crate) fn reword(&self, entry: &mut ConnectorOverview) {
        if !self.has(&entry.name) {
            return;
        }

        entry.file = Some(self.path.clone());
        self.reword_object(&mut entry.error);
        self.reword_object(&mut entry.hold);

        let tables = entry.audit.iter_mut().flat_map(|audit| &mut audit.tables);
        let warnings =
            entry.warning_details.iter_mut().map(|it| &mut it.text).chain(&mut entry.warnings);
        for text in tables.flat_map(|table| &mut table.remedy).chain(warnings) {
            *text = Wording::File(self).reword(text);
        }
    }

    /// Rewrites the member `do` of an object whose other members are not known.
    fn reword_object<T: Serialize + DeserializeOwned>(&self, object: &mut T) {
        let mut members = json!(object);
        let Some(Value::String(remedy)) = members.get_mut("do") else { return };
        *remedy = Wording::File(self).reword(remedy);

        if let Ok(reworded) = serde_json::from_value(members) {
            *object = reworded;
        }
    }

    /// Returns true if the connector is the file's source or one of its destinations.
    fn has(&self, connector: &str) -> bool {
        connector == self.pipeline || self.connectors.contains_key(connector)
    }
}
