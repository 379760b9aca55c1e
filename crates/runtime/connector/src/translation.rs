//! The translation of another product's configuration, with a report on each of its properties.

use std::collections::BTreeMap;

/// The outcome of translating one property.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PropertyOutcome {
    /// The property has an equivalent, under the same or another name.
    Mapped,
    /// The property is carried over, but its behaviour differs.
    Changed,
    /// The property has no equivalent and is omitted.
    Dropped,
    /// The property cannot be translated automatically, so the user must handle it.
    Manual,
}

impl PropertyOutcome {
    /// Returns the name used in reports.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Mapped => "mapped",
            Self::Changed => "changed",
            Self::Dropped => "dropped",
            Self::Manual => "manual",
        }
    }
}

/// One line of a configuration translation report, which says what happened to one property.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Translated {
    /// The name of the property in the original configuration. A property that was not set is also
    /// reported if its default value matters.
    pub key: String,
    /// The outcome for this property.
    pub fate: PropertyOutcome,
    /// An explanation for the user: the property's replacement, the reason that it has none, or the
    /// action to take. It never includes the property's value.
    pub note: String,
}

/// A translated configuration and its report.
#[derive(Default)]
pub struct Translation {
    /// The new configuration. Secrets appear exactly as in the original.
    pub config: BTreeMap<String, String>,
    /// The outcome for each original property.
    pub report: Vec<Translated>,
}

impl Translation {
    /// Sets a key of the new configuration.
    pub fn set(&mut self, key: &str, value: impl ToString) {
        self.config.insert(key.to_owned(), value.to_string());
    }

    /// Records the outcome for an original property, replacing any earlier report line for it.
    pub fn tell(&mut self, key: &str, fate: PropertyOutcome, note: impl Into<String>) {
        self.report.retain(|line| line.key != key);
        self.report.push(Translated { key: key.to_owned(), fate, note: note.into() });
    }

    /// Returns the report lines with this outcome.
    pub fn with(&self, fate: PropertyOutcome) -> impl Iterator<Item = &Translated> {
        self.report.iter().filter(move |line| line.fate == fate)
    }
}
