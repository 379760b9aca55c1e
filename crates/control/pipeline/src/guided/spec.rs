//! Translates a request of the guided start into the specification that a pipeline file would have.
//! No I/O.
//!
//! The guided start creates a pipeline from a form. Its connectors and its stream get the names
//! that `capture` and `replicate` would give them, so those commands find them.

use highwater_connector::url_passwords;
use highwater_pipeline_traits::endpoint::TARGET_PASSWORD;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::login::Login;
use serde_json::Map;

use super::request::{Admitted, Destination};
use crate::file::{DestinationSpec, PartSpec, PipelineSpec, Selection, Text};
use crate::plan::defaults::webhook_begin;

/// Returns the specification of the new pipeline `name`. Only a webhook uses the `signing_secret`.
pub(super) fn of_request(
    request: &Admitted,
    name: &str,
    signing_secret: &str,
) -> Result<PipelineSpec, CommandError> {
    let destinations = match &request.destination {
        Destination::Stream => vec![stream(name)],
        Destination::Webhook { url, mode } => {
            vec![stream(name), webhook(url, *mode, signing_secret)]
        }
        Destination::Copy { login, overwrite } => vec![DestinationSpec {
            key: "sink".to_owned(),
            part: part_with_login(login, TARGET_PASSWORD),
            overwrite: *overwrite,
            ..DestinationSpec::default()
        }],
    };

    let selection = Selection {
        tables: request.source.tables.iter().map(Text::from).collect(),
        exclude_columns: request.source.exclude_columns.iter().map(Text::from).collect(),
        ..Selection::default()
    };
    let source =
        PartSpec { selection, ..part_with_login(&request.login, request.password_variable) };

    let spec = PipelineSpec { name: name.into(), source, destinations, ..PipelineSpec::default() };
    // `into_edit` prints the specification and parses it again, so that all rules of a file apply.
    Ok(PipelineSpec { tests_webhooks: true, ..spec.into_edit()? })
}

/// Returns a part with the login's URL, and with the password that the login has in `password_variable`.
fn part_with_login(login: &Login, password_variable: &str) -> PartSpec {
    // Some URLs keep their password, and a part cannot have two.
    let password = if url_passwords(&login.url).is_empty() {
        login.variables.get(password_variable).filter(|password| !password.is_empty())
    } else {
        None
    };
    PartSpec {
        url: Some(Text::from(&login.url)),
        password: password.map(Text::from),
        ..PartSpec::default()
    }
}

fn stream(pipeline: &str) -> DestinationSpec {
    DestinationSpec {
        key: "stream".to_owned(),
        name: Some(pipeline.into()),
        stream: Some(Map::new()),
        ..DestinationSpec::default()
    }
}

fn webhook(url: &str, mode: Option<&str>, signing_secret: &str) -> DestinationSpec {
    let mut part = PartSpec { url: Some(url.into()), ..PartSpec::default() };
    // A webhook without a mode must say where it begins.
    if mode.is_none() {
        let no_mode = "";
        let is_trail_new = true;
        part.settings.insert("begin".to_owned(), webhook_begin(no_mode, is_trail_new).into());
    }
    DestinationSpec {
        key: "webhook".to_owned(),
        part,
        mode: mode.map(Text::from),
        secret: Some(signing_secret.into()),
        ..DestinationSpec::default()
    }
}
