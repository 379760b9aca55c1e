//! A checked request in the terms of connectors and streams. Every entry point builds one.
//!
//! These types have no `Debug`, because configurations hold secrets.

use std::collections::BTreeSet;

use highwater_api::lifecycle::PlanStep;
use highwater_pipeline_traits::endpoint::Endpoint;
use serde_json::Value;

use super::pipeline::{Kind, StoredDestination};
use super::policy::EntryPolicy;

/// The relation between a stored part and the wanted one.
#[derive(Clone, PartialEq, Default)]
pub(crate) enum PartDifference {
    /// The part does not exist.
    #[default]
    New,
    /// The part has these other settings.
    Changed(Value),
    Same,
}

/// One connector or stream as it should be.
#[derive(Clone, Default)]
pub(crate) struct PartIntent {
    pub(crate) name: String,
    /// A connector's configuration, or a stream's definition.
    pub(crate) config: Value,
    pub(crate) difference: PartDifference,
    /// Whether an interrupted change has created the part, and may not have started it.
    pub(crate) is_unfinished: bool,
    /// The effects of the difference on the data.
    pub(crate) consequences: Vec<PlanStep>,
}

impl PartIntent {
    pub(crate) fn new(name: &str, stored: Option<Value>, config: Value) -> Self {
        let difference = match stored {
            None => PartDifference::New,
            Some(stored) if stored == config => PartDifference::Same,
            Some(stored) => PartDifference::Changed(stored),
        };
        Self { name: name.to_owned(), config, difference, ..Self::default() }
    }

    pub(crate) fn is_new(&self) -> bool {
        self.difference == PartDifference::New
    }

    pub(crate) const fn is_changed(&self) -> bool {
        matches!(self.difference, PartDifference::Changed(_))
    }
}

/// One destination as it should be.
pub(crate) struct DestinationIntent {
    pub(crate) kind: Kind,
    pub(crate) part: PartIntent,
    /// Whether a copy's target was examined for this request.
    pub(crate) is_examined: bool,
    /// Whether an existing copy gets another schema level.
    pub(crate) has_new_schema: bool,
    /// Patterns of the columns that an existing copy no longer gets.
    pub(crate) hidden_columns: Vec<String>,
    /// The source tables whose copies must be built again.
    pub(crate) rebuilds: BTreeSet<String>,
    /// A webhook's secret, which the operator has yet to learn.
    pub(crate) generated_secret: Option<String>,
}

impl DestinationIntent {
    pub(crate) const fn new(kind: Kind, part: PartIntent) -> Self {
        Self {
            kind,
            part,
            is_examined: false,
            has_new_schema: false,
            hidden_columns: Vec::new(),
            rebuilds: BTreeSet::new(),
            generated_secret: None,
        }
    }
}

/// A change of a PostgreSQL source's publication.
#[derive(Clone)]
pub(crate) struct PublicationChange {
    pub(crate) source: Endpoint,
    pub(crate) statement: String,
    /// Empty if no published table is partitioned yet.
    pub(crate) consequences: Vec<PlanStep>,
}

/// A pipeline as it should be. A destination that is neither listed nor removed stays as it is.
pub(crate) struct PipelineIntent {
    pub(crate) policy: EntryPolicy,
    pub(crate) source: PartIntent,
    pub(crate) publication: Option<PublicationChange>,
    pub(crate) destinations: Vec<DestinationIntent>,
    /// The destinations that go, each with the effects of that.
    pub(crate) removed: Vec<(StoredDestination, Vec<PlanStep>)>,
    /// Patterns of the tables that are read again for all readers.
    pub(crate) reads: BTreeSet<String>,
    /// Whether an earlier change has not finished.
    pub(crate) is_interrupted: bool,
}

impl PipelineIntent {
    /// Describes the parts that a command names.
    pub(crate) const fn of_command(
        source: PartIntent,
        destinations: Vec<DestinationIntent>,
    ) -> Self {
        Self {
            policy: EntryPolicy::COMMAND,
            source,
            publication: None,
            destinations,
            removed: Vec::new(),
            reads: BTreeSet::new(),
            is_interrupted: false,
        }
    }

    /// Returns true if the plan starts this part.
    pub(crate) fn starts(&self, part: &PartIntent) -> bool {
        part.is_new() || part.is_unfinished || self.policy.resumes_parts
    }

    /// Returns true if the plan rebuilds tables of this sink.
    pub(crate) fn rebuilds(&self, sink: &PartIntent) -> bool {
        self.destinations.iter().any(|it| it.part.name == sink.name && !it.rebuilds.is_empty())
    }

    /// Returns the source connector and the sinks.
    pub(crate) fn connectors(&self) -> impl Iterator<Item = &PartIntent> {
        let sinks = self.destinations.iter().filter(|it| it.kind != Kind::Stream);
        [&self.source].into_iter().chain(sinks.map(|sink| &sink.part))
    }
}
