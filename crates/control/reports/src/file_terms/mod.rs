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
use highwater_connector::remedy::Advice;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(crate) use wording::Wording;

/// A pipeline's file, as its remedies refer to it.
#[derive(Clone)]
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
    pub fn remedy(&self, advice: &Advice) -> Advice {
        Wording::Operation(self).reword(advice)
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

        for table in entry.audit.iter_mut().flat_map(|audit| &mut audit.tables) {
            if let Some(text) = &mut table.remedy {
                self.reword_text(text, &mut table.advised);
            }
        }

        let mut reworded = BTreeMap::new();
        for details in &mut entry.warning_details {
            let original = details.text.clone();
            self.reword_text(&mut details.text, &mut details.advised);
            reworded.insert(original, &details.text);
        }
        for text in &mut entry.warnings {
            if let Some(new) = reworded.get(text) {
                text.clone_from(new);
            }
        }
    }

    fn reword_text(&self, text: &mut String, advised: &mut Vec<Value>) {
        let advice = Wording::File(self).reword(&Advice::received(&*text, advised));
        (*text, *advised) = (advice.to_string(), advice.advised());
    }

    /// Rewrites the member `do` of an object whose other members are not known.
    fn reword_object<T: Serialize + DeserializeOwned>(&self, object: &mut T) {
        let members = json!(object);
        if !members["do"].is_string() {
            return;
        }

        let remedy = Wording::File(self).reword(&Advice::in_object(&members));
        if let Ok(reworded) = serde_json::from_value(remedy.set_in(members)) {
            *object = reworded;
        }
    }

    /// Returns true if the connector is the file's source or one of its destinations.
    fn has(&self, connector: &str) -> bool {
        connector == self.pipeline || self.connectors.contains_key(connector)
    }
}
