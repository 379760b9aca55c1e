//! `highwater connector create`, `update`, `patch`, `validate` and `plugins`: the commands for
//! connector configurations.

use std::path::Path;

use axum::http::Method;
use highwater_connector::files;
use highwater_worker::Declaration;
use serde_json::{Map, Value, json};

use super::outcome::{Watch, failure, running};
use crate::cli::api::{Api, segment};
use crate::cli::args::Wait;
use crate::cli::doctor;
use crate::error::{CliError, Exit};
use crate::output::{self, Report, shell_word};

pub(crate) async fn create(api: &Api, file: &Path) -> Result<Report, CliError> {
    let declaration = unambiguous(file, own_name(file))?;
    let update = update_command(&declaration.name, file);
    let created = api.call(Method::POST, "/connectors", Some(&declaration.request())).await;
    let created = created.map_err(|error| match error.code.as_str() {
        "CONNECTOR_EXISTS" => error.remedy(format!("to replace its configuration: {update}")),
        _ => error,
    })?;
    let name = output::plain(&created["name"]);
    // Only for its warnings: the server has accepted the configuration.
    drop(check(api, &name, &created["config"], false).await);
    let watch = Watch::new(api, &name);
    let status = match watch.settled().await? {
        Some(status) => status,
        None => watch.status().await?,
    };
    match failure(&name, &status, &update) {
        Some(error) => Err(CliError { what: format!("created, but {}", error.what), ..error }),
        None => Ok(running(&name, created, "created", &status)),
    }
}

/// Returns the `connector update` command to suggest after a connector fails. An update also
/// restarts the tasks, so it helps whether the user fixes the connector file or the source
/// database.
fn update_command(name: &str, file: &Path) -> String {
    let file = if file.is_file() { shell_word(&file.to_string_lossy()) } else { "FILE".to_owned() };
    format!("highwater connector update {} --file {file}", shell_word(name))
}

/// Replaces the configuration of an existing connector. Fails if the connector does not exist, so
/// that a misspelled name does not create a new one.
pub(crate) async fn update(
    api: &Api,
    name: &str,
    file: &Path,
    wait: Wait,
) -> Result<Report, CliError> {
    let Declaration { name: given, properties, .. } = unambiguous(file, name)?;
    if given != name {
        let what = format!("{} configures connector {given}, not {name}", file.display());
        return Err(CliError::usage(what).remedy(update_command(&given, file)));
    }
    api.get(&format!("/connectors/{}", segment(name))).await?;
    let (info, watch) = reconfigure(api, Method::PUT, name, &json!(properties), wait).await?;
    watch.report((info, "configuration changed"), wait, &update_command(name, file)).await
}

/// Sets `keys`, given as KEY=VALUE, and removes the keys in `unset`.
pub(crate) async fn patch(
    api: &Api,
    name: &str,
    keys: &[String],
    unset: &[String],
    wait: Wait,
) -> Result<Report, CliError> {
    let patch = patched(keys, unset)?.into();
    let (info, watch) = reconfigure(api, Method::PATCH, name, &patch, wait).await?;
    watch.report((info, "configuration changed"), wait, &super::retry_commands(name)).await
}

pub(crate) fn patched(keys: &[String], unset: &[String]) -> Result<Map<String, Value>, CliError> {
    let set = keys.iter().map(|pair| match pair.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), json!(value))),
        _ => Err(CliError::usage(format!("{pair:?} is not KEY=VALUE"))
            .remedy("use KEY=VALUE to set a key, or --unset KEY to remove one")),
    });
    set.chain(unset.iter().map(|key| Ok((key.clone(), Value::Null)))).collect()
}

/// Sends a connector configuration change to the server. Returns the server's response, and a
/// `Watch` with which to wait for the restarted tasks.
pub(crate) async fn reconfigure<'a>(
    api: &'a Api,
    method: Method,
    name: &'a str,
    body: &Value,
    wait: Wait,
) -> Result<(Value, Watch<'a>), CliError> {
    let is_restarted = |status: &Value, part: &Value| match status["connector"]["state"].as_str() {
        Some("RUNNING") => !part["id"].is_null(),
        state => state == Some("FAILED"),
    };
    let watch = Watch::before_change(api, name, wait, is_restarted).await;
    let path = format!("/connectors/{}/config", segment(name));
    let info = api.call(method, &path, Some(body)).await?;
    if ["transforms", "http.rules", "http.masks"].iter().any(|key| info["config"][key].is_string())
    {
        // Only for its warnings, which the restarted tasks may not have yet.
        drop(check(api, name, &info["config"], false).await);
    }
    Ok((info, watch))
}

pub(crate) async fn validate(api: &Api, file: &Path, connect: bool) -> Result<Report, CliError> {
    let Declaration { name, properties, .. } = unambiguous(file, own_name(file))?;
    let findings = check(api, &name, &json!(properties), connect).await?;
    let source = match &findings {
        Some(findings) => {
            doctor::prerequisites(findings, "run this command again")?;
            ", and the source is ready".to_owned()
        }
        None if connect => "; this connector class cannot check its connection".to_owned(),
        None => "; the source was not contacted (add --connect to check it)".to_owned(),
    };
    let mut text = format!("connector {name}: the configuration is valid{source}");
    text.extend(findings.iter().flatten().map(|it| format!("\n\n{}", doctor::paragraph(it))));
    let document = json!({
        "connector": name, "done": "valid", "connected": findings.is_some(), "findings": findings,
    });
    Ok(Report::new(document, text))
}

/// Has the server validate a connector configuration. If the server also connected to the source
/// database, returns the findings of its prerequisite checks.
pub(crate) async fn check(
    api: &Api,
    name: &str,
    properties: &Value,
    connect: bool,
) -> Result<Option<Vec<Value>>, CliError> {
    let class = segment(properties["connector.class"].as_str().unwrap_or_default());
    let path = format!("/connector-plugins/{class}/config/validate?connect={connect}");
    let verdict = api.call(Method::PUT, &path, Some(properties)).await?;
    for warning in output::items(&verdict["highwater"]["warnings"]) {
        output::note(&format!("warning  {}", output::plain(warning)));
    }
    refused(name, &verdict).map_or(Ok(verdict["highwater"]["findings"].as_array().cloned()), Err)
}

/// Returns an error that lists every invalid key in a validation response, or `None` if the
/// configuration is valid.
fn refused(name: &str, verdict: &Value) -> Option<CliError> {
    let values = output::items(&verdict["configs"]).iter().map(|key| &key["value"]);
    let invalid = values.filter(|value| !output::items(&value["errors"]).is_empty());
    let errors = invalid.clone().flat_map(|value| output::items(&value["errors"]));
    let errors: Vec<String> = errors.map(output::plain).collect();
    if errors.is_empty() {
        return None;
    }
    let what = format!("the configuration of connector {name} is invalid: {}", errors.join("; "));
    let failure = CliError::unchanged(Exit::Refused, "CONFIG_INVALID", what)
        .about_keys(invalid.filter_map(|value| value["name"].as_str()));
    Some(
        failure.remedy(
            "correct these keys; see docs/reference/configuration.md for their valid values",
        ),
    )
}

pub(crate) async fn plugins(api: &Api, all: bool) -> Result<Report, CliError> {
    let answer = api.get(&format!("/connector-plugins?connectorsOnly={}", !all)).await?;
    let cells =
        |plugin: &Value| ["class", "type", "version"].map(|key| output::plain(&plugin[key]));
    let rows: Vec<Vec<String>> =
        answer.as_array().into_iter().flatten().map(|plugin| cells(plugin).into()).collect();
    Ok(Report::new(answer, output::columns(&["CLASS", "TYPE", "VERSION"], &rows)))
}

/// Returns the default connector name: the file's stem, or an empty string for standard input.
pub(crate) fn own_name(file: &Path) -> &str {
    let stem = file.file_stem().and_then(|stem| stem.to_str());
    stem.filter(|stem| *stem != "-").unwrap_or_default()
}

/// Reads a connector configuration file, and prints a warning for each ambiguous entry. `unnamed`
/// is the connector name to use if the file specifies none.
pub(crate) fn declared(file: &Path, unnamed: &str) -> Result<Declaration, CliError> {
    let declaration = parse(file, unnamed)?;
    for ambiguity in &declaration.ambiguities {
        output::note(&format!("warning  {}: {ambiguity}", file.display()));
    }
    Ok(declaration)
}

/// Reads a connector file in order to run the connector. Fails if the file's contents are
/// ambiguous.
fn unambiguous(file: &Path, unnamed: &str) -> Result<Declaration, CliError> {
    let declaration = parse(file, unnamed)?;
    match declaration.ambiguities.as_slice() {
        [] => Ok(declaration),
        ambiguities => Err(invalid_file(file, &ambiguities.join("; "))),
    }
}

fn parse(file: &Path, unnamed: &str) -> Result<Declaration, CliError> {
    Declaration::read(file, &read(file)?, unnamed).map_err(|cause| invalid_file(file, &cause))
}

fn invalid_file(file: &Path, cause: &str) -> CliError {
    CliError::usage(format!("{}: {cause}", file.display()))
        .remedy("correct the file; highwater connector create --help shows the accepted forms")
}

/// Returns the text of a file, or of standard input for `-`.
pub(crate) fn read(file: &Path) -> Result<String, CliError> {
    let text = match file.as_os_str() == "-" {
        true => files::read_text(std::io::stdin()),
        false => std::fs::File::open(files::expand_home(file)).and_then(files::read_text),
    };
    text.map_err(|error| {
        CliError::usage(format!("{} cannot be read: {error}", file.display()))
            .remedy("specify a readable text file, or - for standard input")
    })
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
        let verdict = |second| json!({ "configs": [key("a", json!([])), key("b", second)] });
        assert!(refused("x", &verdict(json!([]))).is_none());
        let failure = refused("x", &verdict(json!(["b is odd", "b is even"]))).unwrap();
        assert_eq!((failure.exit, failure.code.as_str()), (Exit::Refused, "CONFIG_INVALID"));
        assert!(failure.what.ends_with("b is odd; b is even"), "{}", failure.what);
        assert!(failure.is_about("b") && !failure.is_about("a"));
    }

    #[test]
    fn all_file_formats_yield_the_same_connector() {
        let dir = tempfile::tempdir().unwrap();
        let read = |name: &str, text: &str| {
            let file = dir.path().join(name);
            std::fs::write(&file, text).unwrap();
            declared(&file, own_name(&file))
        };
        let body = r#"{"name": "shop", "config": {"connector.class": "file", "tasks.max": 2}}"#;
        let expected = read("a.json", body).unwrap();
        for (name, text) in [
            ("b.json", r#"{"name": "shop", "connector.class": "file", "tasks.max": "2"}"#),
            ("shop.json", r#"{"connector.class": "file", "tasks.max": 2}"#),
            ("c.properties", "name=shop\nconnector.class=file\ntasks.max=2"),
        ] {
            assert_eq!(read(name, text).unwrap(), expected, "{name}");
        }
        let failure = read("bad.json", r#"{"password": "s3cret""#).unwrap_err();
        assert!(failure.exit == Exit::Usage && !failure.what.contains("s3cret"), "{failure:?}");
        let failure = declared(dir.path(), "").unwrap_err();
        assert!(failure.exit == Exit::Usage && !failure.remedy.is_empty(), "{failure:?}");
    }
}
