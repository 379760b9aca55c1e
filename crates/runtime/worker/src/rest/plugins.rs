//! Handlers for the REST paths under `/connector-plugins`, which list plugins and validate
//! configurations.

use axum::Json;
use axum::extract::State;
use highwater_connector::Problem;
use serde::Deserialize;
use serde_json::{Value, json};

use super::bodies::{PluginInfo, ValidatedKey, ValidationResult};
use super::definitions::{self, KeyDefinition};
use super::findings::KeyedFinding;
use super::request::{Body, Configuration, Params, Segments, truth};
use super::{Answer, App, config_keys};
use crate::config::keys;
use crate::herder::{CheckOccasion, Refusal, ResourceKind, reselection_warning, rule_problem};
use crate::plugins::{Part, Plugin, Properties, VERSION, kinds};

/// Query parameters of the plugin list. By default, only connectors are listed.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Listed {
    #[serde(default = "connectors_only", deserialize_with = "truth")]
    connectors_only: bool,
}

const fn connectors_only() -> bool {
    true
}

pub(crate) async fn list(State(herder): App, Params(query): Params<Listed>) -> Json<Value> {
    let mut plugins: Vec<_> = herder.registry.plugins.iter().filter_map(listed_connector).collect();
    if !query.connectors_only {
        plugins.extend(kinds::all().into_iter().map(|Part { class, kind }| PluginInfo {
            class,
            kind,
            version: VERSION,
        }));
    }
    Json(json!(plugins))
}

fn listed_connector(plugin: &Plugin) -> Option<PluginInfo> {
    let class = (*plugin.classes().first()?).to_owned();
    Some(PluginInfo { class, kind: plugin.kind(), version: plugin.version() })
}

/// Query parameters of a request for the definitions of a plugin's configuration keys.
#[derive(Deserialize)]
pub(crate) struct Wanted {
    #[serde(default)]
    version: Option<String>,
}

pub(crate) async fn config(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(wanted): Params<Wanted>,
) -> Answer {
    if let Some(message) = herder.registry.plugins.missing_class_message(&name) {
        return Err(Refusal::Unknown(ResourceKind::Plugin, message));
    }

    let (keys, version) = keys_and_version(herder.registry.plugins.find(&name), &name)
        .ok_or_else(|| Refusal::Unknown(ResourceKind::Plugin, format!("Unknown plugin {name}.")))?;
    if let Some(wanted) = wanted.version.filter(|wanted| wanted != version && wanted != "latest") {
        return Err(Refusal::BadRequest(format!(
            "Plugin {name} not found that matches the version range {wanted}, available versions: \
             [{version}]"
        )));
    }
    Ok(Json(keys.iter().map(|key| json!(key.definition())).collect()))
}

/// Returns the keys and version of a connector, converter, transform or predicate.
fn keys_and_version(
    connector: Option<&Plugin>,
    class: &str,
) -> Option<(Vec<KeyDefinition>, &'static str)> {
    if let Some(plugin) = connector {
        return Some((config_keys::of_plugin(plugin), plugin.version()));
    }
    let converter = kinds::keys_of_converter(class);
    let keys = match &converter {
        Some(keys) => keys.iter().map(KeyDefinition::of_converter).collect(),
        None => kinds::keys_of_transform(class)?.iter().map(KeyDefinition::of_transform).collect(),
    };
    Some((keys, VERSION))
}

/// Maximum size of a value that is echoed in the validation of an invalid configuration.
const MAX_ECHOED_BYTES: usize = 64 << 10;

/// Query parameters of a validation, a Highwater extension.
#[derive(Deserialize)]
pub(crate) struct Validation {
    /// Whether the validation also connects to the source system and checks it.
    #[serde(default, deserialize_with = "truth")]
    connect: bool,
    /// Whether to report if a sink has this configuration already. A client cannot tell, because it
    /// receives masked secrets.
    #[serde(default, deserialize_with = "truth")]
    compare: bool,
    /// Whether a rule that cannot work as written is an error, and not only a warning.
    #[serde(default, deserialize_with = "truth")]
    strict: bool,
}

pub(crate) async fn validate(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(query): Params<Validation>,
    Body(Configuration(given)): Body<Configuration>,
) -> Answer {
    // A null value counts as an absent key.
    let mut given: Properties =
        given.into_iter().filter_map(|(key, text)| Some((key, text.into_inner()?))).collect();
    let Some(class) = given.get(keys::CLASS).cloned() else {
        return Err(Refusal::BadRequest("Connector config contains no connector type".to_owned()));
    };
    if !stem(&class).ends_with(stem(&name)) {
        return Err(Refusal::BadRequest(format!(
            "Included connector type {class:.300} does not match request type {name}"
        )));
    }

    if let Some(message) = herder.registry.plugins.missing_class_message(&class) {
        return Err(Refusal::Invalid(vec![Problem::new(keys::CLASS, message)]));
    }

    let Some(plugin) = herder.registry.plugins.find(&class) else {
        return Err(Refusal::BadRequest(format!(
            "Failed to find any class that implements Connector and which name matches {class:.300}, \
             available connectors are: {}",
            herder.registry.plugins.class_names()
        )));
    };
    let mut unmasked = given.clone();
    let planned = herder.validator.validate_submitted(name_of(&given), &mut unmasked).await;
    let mut problems = planned.as_ref().err().cloned().unwrap_or_default();
    let mut rule_warnings = Vec::new();
    if let Ok(plan) = &planned {
        let review = herder.sink_checks.review_rules(plan).await;
        if query.strict {
            problems.extend(rule_problem(&review, None));
        }
        rule_warnings = review.warnings;
    }
    if !problems.is_empty() {
        // Replaced whole, because a shortened value could hide a password from the masking.
        let long = given.values_mut().filter(|value| value.len() > MAX_ECHOED_BYTES);
        long.for_each(|value| *value = format!("({} bytes)", value.len()));
    }

    let keys = config_keys::of_config(plugin, &given, &herder.config.converters);
    let mut response = validation_response(&class, &keys, &given, problems);
    if let Ok(plan) = &planned {
        if query.compare && plan.sink().is_some() {
            let is_stored = herder.registry.configs().properties(&plan.name) == Some(&unmasked);
            response.highwater["unchanged"] = json!(is_stored);
        }
        let mut warnings = plan.warnings();
        let stored = herder.registry.properties(&plan.name).ok();
        warnings.extend(stored.and_then(|stored| reselection_warning(&stored, &unmasked)));
        warnings.extend(rule_warnings.into_iter().map(|warning| warning.what));
        if !warnings.is_empty() {
            response.highwater["warnings"] = json!(warnings);
        }
    }

    if let Some(plan) = planned.ok().filter(|plan| query.connect && plan.sink().is_none()) {
        let findings = Box::pin(herder.sources.check_source(&plan, CheckOccasion::Routine)).await?;
        let names: Vec<_> = keys.iter().map(|key| key.name.as_str()).collect();
        let findings: Vec<_> = findings
            .into_iter()
            .map(|finding| KeyedFinding::new(finding, &plan.name, &names, &given))
            .collect();
        response.highwater["findings"] = json!(findings);
    }
    Ok(Json(json!(response)))
}

fn name_of(given: &Properties) -> &str {
    given.get(keys::NAME).map_or("", String::as_str)
}

/// Returns a class name without the suffix `Connector`.
fn stem(class: &str) -> &str {
    class.strip_suffix("Connector").unwrap_or(class)
}

fn validation_response(
    class: &str,
    defined: &[KeyDefinition],
    given: &Properties,
    mut problems: Vec<Problem>,
) -> ValidationResult {
    if name_of(given).is_empty() {
        let message = "is required and has no default".to_owned();
        problems.push(Problem::new(keys::NAME, message));
    }

    let entries = defined.iter().map(|key| ValidatedKey {
        definition: key.definition(),
        value: key.value(given, &problems),
    });
    let stray = problems
        .iter()
        .filter(|problem| defined.iter().all(|key| key.name != problem.key))
        .map(|problem| definitions::stray(problem, given));
    ValidationResult {
        name: class.to_owned(),
        error_count: problems.len(),
        groups: definitions::groups(defined).into_iter().map(str::to_owned).collect(),
        configs: entries.chain(stray).collect(),
        highwater: Value::Null,
    }
}
