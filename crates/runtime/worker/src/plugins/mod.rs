//! The connector classes, converters and transforms that a worker can run, and a guard against
//! panics in connector code.
//!
//! This module must not import from other modules of the crate.

pub(crate) mod kinds;
pub(crate) mod panic_guard;

pub(crate) use kinds::{Part, VERSION};
pub(crate) use panic_guard::{isolated, no_response_error};

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connector::{
    ConfigDef, MissingClass, MissingFeature, Problem, RecordForm, SinkConnector, SourceConnector,
};

/// A connector's configuration: flat text properties, as in Kafka Connect.
pub(crate) type Properties = BTreeMap<String, String>;

/// Formats a configuration's problems as one line.
pub(crate) fn listed(problems: &[Problem]) -> String {
    let text = |problem: &Problem| format!("{} {}", problem.key, problem.message);
    problems.iter().map(text).collect::<Vec<_>>().join("; ")
}

/// A connector class that the worker can run.
#[derive(Clone)]
pub enum Plugin {
    /// A connector that reads an external system and writes to the log.
    Source(Arc<dyn SourceConnector>),
    /// A connector that reads the log and writes to an external system.
    Sink(Arc<dyn SinkConnector>),
}

impl Plugin {
    /// Returns the accepted values of `connector.class`, the canonical name first.
    pub(crate) fn classes(&self) -> &'static [&'static str] {
        match self {
            Self::Source(source) => source.classes(),
            Self::Sink(sink) => sink.classes(),
        }
    }

    pub(crate) fn version(&self) -> &'static str {
        match self {
            Self::Source(source) => source.version(),
            Self::Sink(sink) => sink.version(),
        }
    }

    /// Returns the connector's own configuration keys.
    pub(crate) fn config(&self) -> &ConfigDef {
        match self {
            Self::Source(source) => source.config(),
            Self::Sink(sink) => sink.config(),
        }
    }

    /// Returns true if converters and transforms can apply to the connector's records.
    pub(crate) fn has_values(&self) -> bool {
        match self {
            Self::Source(source) => source.form() != RecordForm::Encoded,
            Self::Sink(_) => true,
        }
    }

    /// Returns Kafka Connect's connector type, `source` or `sink`.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Source(_) => "source",
            Self::Sink(_) => "sink",
        }
    }
}

/// The registered connectors.
#[derive(Clone)]
pub(crate) struct Plugins {
    installed: Vec<Plugin>,
    missing: Vec<MissingFeature>,
}

impl Plugins {
    pub(crate) const fn new(installed: Vec<Plugin>, missing: Vec<MissingFeature>) -> Self {
        Self { installed, missing }
    }

    /// Finds a class that only a build with another feature has.
    pub(crate) fn find_missing(&self, class: &str) -> Option<MissingClass<'_>> {
        if self.find(class).is_some() {
            return None;
        }
        MissingClass::find(&self.missing, class)
    }

    /// Returns the problem of a configuration whose class belongs to a missing feature.
    pub(crate) fn missing_class_message(&self, class: &str) -> Option<String> {
        let MissingClass { missing, name, .. } = self.find_missing(class)?;
        Some(format!("{name} {}; {}", missing.requirement(), missing.remedy))
    }

    /// Finds a connector by its full class name or any of its short names.
    pub(crate) fn find(&self, class: &str) -> Option<&Plugin> {
        self.installed
            .iter()
            .find(|it| it.classes().iter().any(|own| own.eq_ignore_ascii_case(class.trim())))
    }

    /// Iterates over the connectors in the order of registration.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Plugin> {
        self.installed.iter()
    }

    /// Returns the canonical class names as a list for messages.
    pub(crate) fn class_names(&self) -> String {
        let names: Vec<_> = self.iter().filter_map(|plugin| plugin.classes().first()).collect();
        names.into_iter().copied().collect::<Vec<_>>().join(", ")
    }
}
