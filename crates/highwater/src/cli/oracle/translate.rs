//! `highwater oracle translate`; needs no server.

use std::path::Path;

use highwater_oracle::translation::{TranslationOptions, refused, translate};
use highwater_pipeline_traits::error::CommandError;
use serde_json::Value;

use crate::cli::args::oracle::Translate;
use crate::cli::connector::configs::{declared, default_connector_name, read};
use crate::cli::translation;
use crate::output::Output;

pub(crate) fn run(output: Output, arguments: &Translate) -> Result<(), CommandError> {
    let file = &arguments.file;
    let mut old = declared(file, default_connector_name(file))?;
    old.properties.insert("name".to_owned(), old.name.clone());
    let offsets = arguments.offsets.as_deref().map(offsets).transpose()?;
    let new = translate(
        &old.properties,
        &TranslationOptions { offsets, accepts_forms: arguments.accept_forms },
    )
    .map_err(|why| {
        CommandError::usage(format!("{} cannot be translated: {why}", file.display()))
    })?;
    translation::print(new.config.get("name").unwrap_or(&old.name), &new)?;
    translation::report(output, &old.properties, &new);
    translation::complete("ORACLE_TRANSLATION_INCOMPLETE", &new, refused(&new))
}

fn offsets(file: &Path) -> Result<Value, CommandError> {
    serde_json::from_str(&read(file)?).map_err(|error| {
        CommandError::usage(format!("{} is not valid JSON: {error}", file.display()))
    })
}
