//! Translates a Debezium connector into a pipeline file with a Kafka destination of events. No I/O.
//!
//! `source` and `destination` each take their keys out of the configuration. `takeover` checks the
//! file again before the pipeline gets Debezium's offset.

mod destination;
mod source;
mod takeover;
#[cfg(test)]
mod tests;

use highwater_connector::url_passwords;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::text::safe;

pub use self::takeover::{offset_holder, without_taken_slot};
use crate::file::{PipelineSpec, Text};
use crate::source::plan::name_for;

/// The start of each comment that a person must resolve and delete.
const UNTRANSLATED: &str = "# NOT TRANSLATED";

/// The source's setting that lets a trail resume from Debezium's offset.
pub(crate) const TAKEOVER: &str = "debezium.takeover";
const SLOT: &str = "slot.name";
const DEFAULT_SLOT: &str = "debezium";

/// The facts of an import that a connector's configuration lacks.
pub struct ImportChoices<'a> {
    /// The connector's name.
    pub name: &'a str,
    /// The brokers of the connector's topics, as `HOST:PORT` with commas.
    pub brokers: &'a str,
    /// Whether the pipeline resumes from Debezium's offset.
    pub takes_offset: bool,
    /// Returns true if a key's value must not be written.
    pub is_secret: fn(&str) -> bool,
}

/// A translated connector.
pub struct ImportedPipeline {
    /// The text of the pipeline file.
    pub text: String,
    /// The keys whose effect the file lacks, each with its advice.
    pub untranslated: Vec<String>,
    /// The other facts that the user must know.
    pub notes: Vec<String>,
}

/// Translates the configuration of a Debezium connector.
///
/// # Errors
/// If no pipeline can replace the connector, or its configuration lacks a part of the source's URL.
pub fn translate_connector(
    mut config: Settings,
    choices: &ImportChoices<'_>,
) -> Result<ImportedPipeline, CommandError> {
    config.retain(|_, value| !value.trim().is_empty());
    let mut translator =
        Translator { rest: config, choices, untranslated: Vec::new(), notes: Vec::new() };

    // The order matters: the source comes last, because it gets all keys that remain.
    let address = translator.address()?;
    let destination = translator.destination(&address)?;
    let spec = PipelineSpec {
        name: name_for(choices.name).into(),
        source: translator.source(&address),
        destinations: vec![destination],
        ..PipelineSpec::default()
    };

    let Translator { untranslated, notes, .. } = translator;
    let mut lines =
        vec!["# Start this pipeline with highwater connector import --pipeline.".to_owned()];
    if !untranslated.is_empty() {
        lines.push("# First resolve and delete each of the following comments.".to_owned());
    }
    lines.extend(untranslated.iter().map(|entry| format!("{UNTRANSLATED} {entry}")));
    lines.push(spec.to_yaml());
    Ok(ImportedPipeline { text: lines.join("\n"), untranslated, notes })
}

/// The state of one translation. Each step takes the keys that it translates out of `rest`.
struct Translator<'a> {
    /// The settings that no part of the file has taken yet.
    rest: Settings,
    choices: &'a ImportChoices<'a>,
    untranslated: Vec<String>,
    notes: Vec<String>,
}

impl Translator<'_> {
    fn take(&mut self, key: &str) -> Option<String> {
        self.rest.remove(key).map(|value| value.trim().to_owned())
    }

    /// Takes the settings whose keys begin with `prefix`.
    fn take_all(&mut self, prefix: &str) -> Settings {
        let (taken, rest): (Settings, Settings) = std::mem::take(&mut self.rest)
            .into_iter()
            .partition(|(key, _)| key.starts_with(prefix));
        self.rest = rest;
        taken
    }

    fn require(&mut self, key: &str) -> Result<String, CommandError> {
        self.take(key).ok_or_else(|| {
            CommandError::usage(format!("a pipeline needs {key}, which the connector does not set"))
                .remedy(format!("run this command again with --set {key}=VALUE"))
        })
    }

    fn list_untranslated(&mut self, key: &str, advice: &str) {
        self.untranslated.push(safe(format!("{key}: {advice}")));
    }

    /// Returns the value to write for a key. A secret becomes a reference to a variable.
    fn written(&mut self, key: &str, value: String) -> Text {
        let is_secret = (self.choices.is_secret)(key) || !url_passwords(&value).is_empty();
        if is_secret && !is_reference(&value) { self.variable_for(key) } else { value.into() }
    }

    /// Returns a reference to an environment variable for `key`, and notes that the user must set
    /// it.
    fn variable_for(&mut self, key: &str) -> Text {
        let name = key.replace(|it: char| !it.is_ascii_alphanumeric(), "_").to_uppercase();
        self.notes.push(safe(format!(
            "{key} is not written; give the server the variable {name}, and list it in worker.allowed_env"
        )));
        format!("${{env:{name}}}").into()
    }
}

/// Returns true if a value is one reference of a provider that Highwater has.
fn is_reference(value: &str) -> bool {
    ["${env:", "${file:", "${dir:"].iter().any(|start| value.starts_with(start))
        && value.find('}') == Some(value.len() - 1)
}
