//! Imports a Debezium Oracle connector for `highwater connector import`. Translates the
//! configuration, and sets `cdc.start.scn` from Debezium's stored offset.

use std::collections::BTreeMap;

use highwater_connector::{Problem, PropertyOutcome};
use highwater_oracle::translation::{TranslationOptions, translate};
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_pipeline_traits::server::configs::patched;
use serde_json::{Map, Value};

use crate::cli::args::Import;
use crate::output;

/// Converts a Debezium Oracle configuration into Highwater's. Also returns a message for each
/// property whose meaning changes.
pub(super) fn translated(
    debezium_config: &Value,
    offsets: &Value,
    arguments: &Import,
) -> Result<(Map<String, Value>, Vec<String>), CommandError> {
    let patch = patched(&arguments.set, &arguments.unset)?.into_iter();
    // Highwater's own keys are applied after the translation, and Debezium's keys before it.
    let (highwater_keys, patch): (Map<_, _>, Map<_, _>) =
        patch.partition(|(key, _)| key.starts_with("cdc."));
    let mut old = debezium_config.as_object().cloned().unwrap_or_default();
    old.insert("name".to_owned(), arguments.name.clone().into());
    old.extend(patch);
    let old = old.into_iter().filter(|(_, value)| !value.is_null());
    let old: BTreeMap<_, _> = old.map(|(key, value)| (key, output::plain(&value))).collect();
    let options = TranslationOptions {
        offsets: (!arguments.no_offset).then(|| offsets.clone()),
        accepts_forms: false,
    };
    let translation = translate(&old, &options).map_err(|why| {
        CommandError::unchanged(Exit::Refused, "OFFSET_CHANGE_REFUSED", why)
            .remedy("run this command again later, or add --no-offset to start with a new snapshot")
    })?;
    let manual: Vec<_> = translation
        .with(PropertyOutcome::Manual)
        .map(|it| Problem::new(&it.key, format!("({})", it.note)))
        .collect();
    if !manual.is_empty() {
        return Err(CommandError::unchanged(Exit::Usage, "ORACLE_TRANSLATION_INCOMPLETE", listed(&manual))
            .remedy("run this command again with --unset KEY for these keys, and --set KEY=VALUE for their replacements"));
    }

    let repeats = "changes that Debezium delivered after its stored scn are delivered again";
    let notes =
        translation.with(PropertyOutcome::Changed).map(|it| format!("{}: {}", it.key, it.note));
    let notes = notes.chain((!arguments.no_offset).then(|| repeats.to_owned())).collect();
    let mut config: Map<_, _> =
        translation.config.into_iter().map(|(key, value)| (key, value.into())).collect();
    config.extend(highwater_keys);
    config.retain(|_, value| !value.is_null());
    Ok((config, notes))
}
