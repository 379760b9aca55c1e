//! `highwater connector create`, `update`, `patch`, `validate` and `plugins`: the commands for
//! connector configurations.

use std::path::Path;

use axum::http::Method;
use highwater_connector::files;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::configs::{check, patched, reconfigure};
use highwater_pipeline_traits::server::findings::prerequisites;
use highwater_pipeline_traits::server::status::failure;
use highwater_pipeline_traits::server::watch::Watch;
use highwater_pipeline_traits::text::or_dash;
use highwater_worker::Declaration;
use serde_json::{Value, json};

use super::answers::ConnectorInfo;
use super::outcome::{report, running};
use crate::cli::api::{Api, decode_or_default, segment};
use crate::cli::args::Wait;
use crate::cli::doctor;
use crate::output::{self, Report, shell_word};

pub(crate) async fn create(api: &Api, file: &Path) -> Result<Report, CommandError> {
    let declaration = read_unambiguous(file, default_connector_name(file))?;
    let update = update_command(&declaration.name, file);
    let created = api.call(Method::POST, "/connectors", Some(&declaration.request())).await;
    let created = created.map_err(|error| match error.code.as_str() {
        "CONNECTOR_EXISTS" => error.remedy(format!("to replace its configuration: {update}")),
        _ => error,
    })?;

    let info: ConnectorInfo = decode_or_default(&created)?;
    let name = or_dash(&info.name);
    // Only for its warnings: the server has accepted the configuration.
    drop(check(api, &name, &info.config, false).await);

    let watch = Watch::new(api, &name);
    let status = match watch.settled().await? {
        Some(status) => status,
        None => watch.status().await?,
    };
    match failure(&name, &status, &update) {
        Some(error) => Err(error.after("created, but ")),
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
) -> Result<Report, CommandError> {
    let Declaration { name: name_in_file, properties, .. } = read_unambiguous(file, name)?;
    if name_in_file != name {
        let what = format!("{} configures connector {name_in_file}, not {name}", file.display());
        return Err(CommandError::usage(what).remedy(update_command(&name_in_file, file)));
    }
    api.get(&format!("/connectors/{}", segment(name))).await?;
    warn_about_copy_change(api, name, &json!(properties)).await;
    let (info, watch) = reconfigure(api, Method::PUT, name, &json!(properties), wait.wait).await?;
    report(&watch, (info, "configuration changed"), wait, &update_command(name, file)).await
}

/// Sets `keys`, given as KEY=VALUE, and removes the keys in `unset`.
pub(crate) async fn patch(
    api: &Api,
    name: &str,
    keys: &[String],
    unset: &[String],
    wait: Wait,
) -> Result<Report, CommandError> {
    let patch = patched(keys, unset)?;
    if patch.keys().any(|key| key.starts_with("http."))
        && let Value::Object(mut config) =
            api.get(&format!("/connectors/{}/config", segment(name))).await?
    {
        config.extend(patch.clone());
        config.retain(|_, value| !value.is_null());
        warn_about_copy_change(api, name, &config.into()).await;
    }
    let patch = patch.into();
    let (info, watch) = reconfigure(api, Method::PATCH, name, &patch, wait.wait).await?;
    report(&watch, (info, "configuration changed"), wait, &super::retry_commands(name)).await
}

/// Prints the warnings about a change to a webhook with `http.mode=copy`. It runs before the change, because
/// the server compares the new settings with the stored ones.
async fn warn_about_copy_change(api: &Api, name: &str, config: &Value) {
    if config["http.mode"] == "copy" {
        drop(check(api, name, config, false).await);
    }
}

pub(crate) async fn validate(
    api: &Api,
    file: &Path,
    connect: bool,
) -> Result<Report, CommandError> {
    let Declaration { name, properties, .. } =
        read_unambiguous(file, default_connector_name(file))?;
    let findings = check(api, &name, &json!(properties), connect).await?;
    let source = match &findings {
        Some(findings) => {
            prerequisites(findings, "run this command again")?;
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

pub(crate) async fn plugins(api: &Api, all: bool) -> Result<Report, CommandError> {
    let answer = api.get(&format!("/connector-plugins?connectorsOnly={}", !all)).await?;
    let cells =
        |plugin: &Value| ["class", "type", "version"].map(|key| output::plain(&plugin[key]));
    let rows: Vec<Vec<String>> =
        answer.as_array().into_iter().flatten().map(|plugin| cells(plugin).into()).collect();
    Ok(Report::new(answer, output::columns(&["CLASS", "TYPE", "VERSION"], &rows)))
}

/// Returns the default connector name: the file's stem, or an empty string for standard input.
pub(crate) fn default_connector_name(file: &Path) -> &str {
    let stem = file.file_stem().and_then(|stem| stem.to_str());
    stem.filter(|stem| *stem != "-").unwrap_or_default()
}

/// Reads a connector configuration file, and prints a warning for each ambiguous entry. `default_name`
/// is the connector name to use if the file specifies none.
pub(crate) fn declared(file: &Path, default_name: &str) -> Result<Declaration, CommandError> {
    let declaration = parse(file, default_name)?;
    for ambiguity in &declaration.ambiguities {
        output::note(&format!("warning  {}: {ambiguity}", file.display()));
    }
    Ok(declaration)
}

/// Reads a connector file in order to run the connector. Fails if the file's contents are
/// ambiguous.
fn read_unambiguous(file: &Path, default_name: &str) -> Result<Declaration, CommandError> {
    let declaration = parse(file, default_name)?;
    match declaration.ambiguities.as_slice() {
        [] => Ok(declaration),
        ambiguities => Err(invalid_file(file, &ambiguities.join("; "))),
    }
}

fn parse(file: &Path, default_name: &str) -> Result<Declaration, CommandError> {
    Declaration::read(file, &read(file)?, default_name).map_err(|cause| invalid_file(file, &cause))
}

fn invalid_file(file: &Path, cause: &str) -> CommandError {
    CommandError::usage(format!("{}: {cause}", file.display()))
        .remedy("correct the file; highwater connector create --help shows the accepted forms")
}

/// Returns the text of a file, or of standard input for `-`.
pub(crate) fn read(file: &Path) -> Result<String, CommandError> {
    let text = match file.as_os_str() == "-" {
        true => files::read_text(std::io::stdin()),
        false => std::fs::File::open(files::expand_home(file)).and_then(files::read_text),
    };
    text.map_err(|error| {
        CommandError::usage(format!("{} cannot be read: {error}", file.display()))
            .remedy("specify a readable text file, or - for standard input")
    })
}

#[cfg(test)]
mod tests {
    use highwater_pipeline_traits::error::Exit;

    use super::*;

    #[test]
    fn all_file_formats_yield_the_same_connector() {
        let dir = tempfile::tempdir().unwrap();
        let read = |name: &str, text: &str| {
            let file = dir.path().join(name);
            std::fs::write(&file, text).unwrap();
            declared(&file, default_connector_name(&file))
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
