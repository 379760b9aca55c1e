//! The members of a pipeline's stored record that affect its condition.
//! The crate `highwater-pipeline` writes the record. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use highwater_api::cutover::{CutoverState, Promotion};
use highwater_api::lifecycle::{Phase, PlanStep};
use highwater_connector::remedy::Advice;
use highwater_worker::FileProblem;
use serde::Deserialize;
use serde_json::Value;

use crate::file_terms::FileTerms;

const VERSION: u32 = 1;

/// A pipeline as its file and its last change describe it.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct DeclaredPipeline {
    v: u32,
    pub(super) phase: Phase,
    pub(super) trail: Option<String>,
    /// The steps of a changed file that wait for consent.
    pub(super) held: Vec<PlanStep>,
    pub(super) recovery: Option<RunningRecovery>,
    pub(super) cutover: Option<CutoverState>,
    pub(super) earlier_moves: Vec<CutoverState>,
    pub(super) promotions: Vec<Promotion>,
    /// The sinks whose schemas are finished when their targets have caught up.
    pub(super) finishing: BTreeSet<String>,
    pub(super) schemas: BTreeMap<String, SchemaOutcome>,
    /// The file that was last applied.
    pub(crate) file: Option<String>,
    /// That file's connectors, each with the settings that came from the file.
    pub(crate) keys: BTreeMap<String, BTreeSet<String>>,
    /// The key in that file of each destination that has a `name`, by that name.
    destination_keys: BTreeMap<String, String>,
    /// That file's streams.
    pub(crate) streams: BTreeSet<String>,
    /// The reason why the newest version of the file is not applied.
    pub(crate) unapplied: Option<FileProblem>,
    /// The file's destinations that do not exist.
    #[serde(skip)]
    pub(crate) missing: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct RunningRecovery {
    /// The code of the error that it answers.
    pub(super) code: String,
    pub(super) failure: Option<RecoveryFailure>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct RecoveryFailure {
    pub(super) what: String,
    #[serde(flatten)]
    pub(super) remedy: Advice,
}

/// The result of the last work on a copy's schema.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct SchemaOutcome {
    pub(super) rejected: Vec<String>,
    pub(super) failure: Option<String>,
}

impl DeclaredPipeline {
    /// Reads a record. One of a later release gets an unknown phase.
    pub(crate) fn read(record: &Value) -> Self {
        Self::deserialize(record).ok().filter(|it| it.v == VERSION).unwrap_or_default()
    }

    /// Returns true if this file was last applied, or could not be applied.
    pub(crate) fn has_file(&self, path: &str) -> bool {
        self.file.as_deref() == Some(path)
            || self.unapplied.as_ref().is_some_and(|it| it.file == path)
    }

    /// Returns the wording of remedies for the pipeline `name`, if it has a file.
    pub(crate) fn terms(&self, name: &str) -> Option<FileTerms> {
        Some(self.terms_at(name, self.file.as_ref()?))
    }

    /// Returns the wording of remedies that refer to the file as `path`.
    pub(crate) fn terms_at(&self, name: &str, path: &str) -> FileTerms {
        FileTerms::new(name, path, self.keys.clone())
            .with_destination_keys(self.destination_keys.clone())
    }

    /// Describes a pipeline that has no record.
    pub(crate) fn adopted() -> Self {
        Self { phase: Phase::Adopted, ..Self::default() }
    }
}
