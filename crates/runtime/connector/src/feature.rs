//! Describes the connectors that a smaller build of the program leaves out.

/// The error code for something that needs a [`MissingFeature`].
pub const FEATURE_MISSING: &str = "FEATURE_MISSING";

/// The accepted values of `connector.class` for one connector, the canonical name first.
pub type ClassNames = &'static [&'static str];

/// A Cargo feature of the program, with the names by which users ask for its connectors.
#[derive(Clone, Copy, Debug)]
pub struct Feature {
    /// Its name in `Cargo.toml`.
    pub name: &'static str,
    /// Its source connectors.
    pub sources: &'static [ClassNames],
    /// Its sink connectors.
    pub sinks: &'static [ClassNames],
    /// The schemes of its sources' URLs.
    pub source_schemes: &'static [&'static str],
    /// The starts of its destination's URLs, each with the colon.
    pub target_schemes: &'static [&'static str],
}

/// A feature that the program was built without.
#[derive(Clone, Debug)]
pub struct MissingFeature {
    /// The feature.
    pub feature: Feature,
    /// Tells the user how to install a program that has it.
    pub remedy: String,
}

impl MissingFeature {
    /// Returns the end of a sentence whose subject needs the feature.
    pub fn requirement(&self) -> String {
        format!("needs the Cargo feature {}, which this build does not have", self.feature.name)
    }
}

/// A connector class of a [`MissingFeature`].
#[derive(Clone, Copy, Debug)]
pub struct MissingClass<'a> {
    /// The feature that has the class.
    pub missing: &'a MissingFeature,
    /// Its canonical name.
    pub name: &'static str,
    /// Whether it is a source, and not a sink.
    pub is_source: bool,
}

impl<'a> MissingClass<'a> {
    /// Finds a class among the missing features, in any of its spellings.
    pub fn find(features: &'a [MissingFeature], class: &str) -> Option<Self> {
        let canonical = |connectors: &[ClassNames]| {
            let is_named = |own: &&str| own.eq_ignore_ascii_case(class.trim());
            connectors.iter().find(|names| names.iter().any(is_named))?.first().copied()
        };

        features.iter().find_map(|missing| {
            let source = canonical(missing.feature.sources);
            let name = source.or_else(|| canonical(missing.feature.sinks))?;
            Some(Self { missing, name, is_source: source.is_some() })
        })
    }
}
