//! Checks and changes a connector's configuration.

use highwater_api::ConnectorState;
use http::Method;
use serde_json::{Map, Value, json};

use super::Server;
use super::plugins::ConfigValidation;
use super::status::{StatusEntry, connector_entry};
use super::watch::Watch;
use crate::error::{CommandError, Exit};
use crate::text::segment;

/// Parses settings of the form KEY=VALUE. The keys in `unset` become null.
pub fn patched(keys: &[String], unset: &[String]) -> Result<Map<String, Value>, CommandError> {
    let set = keys.iter().map(|pair| match pair.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), json!(value))),
        _ => Err(CommandError::usage(format!("{pair:?} is not KEY=VALUE"))
            .remedy("use KEY=VALUE to set a key, or --unset KEY to remove one")),
    });
    set.chain(unset.iter().map(|key| Ok((key.clone(), Value::Null)))).collect()
}

/// Sends a connector configuration change to the server. Returns the server's response, and a
/// `Watch` with which to wait for the restarted tasks.
pub async fn reconfigure<'a>(
    api: &'a dyn Server,
    method: Method,
    name: &'a str,
    body: &Value,
    wait: bool,
) -> Result<(Value, Watch<'a>), CommandError> {
    // A change restarts the tasks of a running connector (only tasks have an id), and all of a failed one.
    let is_restarted = |status: &Value, part: &Value| match connector_entry(status).state {
        Some(ConnectorState::Running) => StatusEntry::of(part).id.is_some(),
        state => state == Some(ConnectorState::Failed),
    };
    let watch = Watch::before_change(api, name, wait, is_restarted).await;

    let path = format!("/connectors/{}/config", segment(name));
    let info = api.call(method, &path, Some(body)).await?;

    let config = &info["config"];
    if ["transforms", "http.rules", "http.masks"].iter().any(|key| config[key].is_string()) {
        // Only for its warnings, which the restarted tasks may not have yet.
        drop(check(api, name, config, false).await);
    }
    Ok((info, watch))
}

/// Has the server validate a connector configuration. If the server also connected to the source
/// database, returns the findings of its prerequisite checks.
pub async fn check(
    api: &dyn Server,
    name: &str,
    properties: &Value,
    connect: bool,
) -> Result<Option<Vec<Value>>, CommandError> {
    let class = segment(properties["connector.class"].as_str().unwrap_or_default());
    let path = format!("/connector-plugins/{class}/config/validate?connect={connect}");
    let validation = ConfigValidation::of(&api.call(Method::PUT, &path, Some(properties)).await?);

    for warning in &validation.highwater.warnings {
        api.operator().warn(warning);
    }

    match validation_error(name, &validation) {
        Some(error) => Err(error),
        None => Ok(validation.highwater.findings),
    }
}

/// Returns true if a sink has this configuration already. Only the server can compare secrets.
///
/// # Errors
/// If the request fails.
pub async fn is_stored(api: &dyn Server, properties: &Value) -> Result<bool, CommandError> {
    let class = segment(properties["connector.class"].as_str().unwrap_or_default());
    let path = format!("/connector-plugins/{class}/config/validate?compare=true");
    let validation = ConfigValidation::of(&api.call(Method::PUT, &path, Some(properties)).await?);
    Ok(validation.highwater.unchanged)
}

/// Returns the keys whose values in `config` differ from those in `stored`. The key named
/// `password` is skipped, because the server masks its stored value.
pub fn changed_keys<'a>(config: &'a Value, stored: &Value, password: &str) -> Vec<&'a str> {
    let keys = config.as_object().into_iter().flatten();
    let changed = keys.filter(|(key, value)| *key != password && stored[key] != **value);
    changed.map(|(key, _)| key.as_str()).collect()
}

/// Returns an error that lists every invalid key in a validation response, or `None` if the
/// configuration is valid.
fn validation_error(name: &str, validation: &ConfigValidation) -> Option<CommandError> {
    let errors = validation.errors();
    if errors.is_empty() {
        return None;
    }

    let what = format!("the configuration of {name} is invalid: {}", errors.join("; "));
    let remedy = "correct these keys; see docs/reference/configuration.md for their valid values";
    let error = CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", what);
    Some(error.about_keys(validation.invalid_keys()).remedy(remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patch_sets_and_removes_keys() {
        let words = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect::<Vec<_>>();
        let patch = patched(&words(&["topic=a=b", "empty="]), &words(&["gone"])).unwrap();
        assert_eq!(json!(patch), json!({ "topic": "a=b", "empty": "", "gone": null }));
        for wrong in ["topic", "=a", ""] {
            assert_eq!(patched(&words(&[wrong]), &[]).unwrap_err().exit, Exit::Usage, "{wrong}");
        }
    }

    #[test]
    fn every_configuration_error_is_reported() {
        let key =
            |name: &str, errors: Value| json!({ "value": { "name": name, "errors": errors } });
        let verdict = |second| {
            let without_value = json!({ "value": null });
            let configs = [key("a", json!([])), without_value, key("b", second)];
            ConfigValidation::of(&json!({ "configs": configs, "highwater": null }))
        };
        assert!(validation_error("x", &verdict(json!([]))).is_none());
        let failure = validation_error("x", &verdict(json!(["b is odd", "b is even"]))).unwrap();
        assert_eq!((failure.exit, failure.code.as_str()), (Exit::Refused, "CONFIG_INVALID"));
        assert!(failure.what.ends_with("b is odd; b is even"), "{}", failure.what);
        assert!(failure.is_about("b") && !failure.is_about("a"));
    }
}
