//! Prepares the start of an imported pipeline file at Debezium's offset. No I/O.
//!
//! The user may have edited the file, so `highwater connector import --pipeline` checks it again
//! here. The command stores Debezium's offset in a holder: a connector that has the pipeline's name
//! and never runs. The source that replaces the holder resumes from that offset, and writes its
//! changes to the trail, the topic from which the destinations read.

use highwater_cdc::rules::events::BEGIN;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, setting};

use super::source::Product;
use super::{DEFAULT_SLOT, SLOT, TAKEOVER, UNTRANSLATED};
use crate::file::PipelineSpec;
use crate::plan::wanted::CLASS;
use crate::source::plan::TRAIL;

/// Debezium's keys that a pipeline file has as the source's URL, and not among its settings.
const URL_KEYS: [&str; 5] =
    ["database.hostname", "database.port", "database.user", "database.dbname", "database.names"];

/// Returns the configuration of a connector that stores the offset under the pipeline's name, and
/// never runs. `spec` was read from `text`, and `config` is Debezium's.
///
/// # Errors
/// If the file has an unresolved comment, or would not continue where Debezium stops.
pub fn offset_holder(
    spec: &PipelineSpec,
    text: &str,
    config: &Settings,
    takes_offset: bool,
) -> Result<Settings, CommandError> {
    let product = Product::of_class(setting(config, CLASS))?;
    if let Some(at) = text.lines().position(|line| line.trim_start().starts_with(UNTRANSLATED)) {
        let suggestion = "follow the comment or accept the difference, then delete the comment";
        return Err(spec.mistake(at + 1, "a setting of Debezium is not translated", suggestion));
    }
    if takes_offset {
        require_same_position(spec, config, product)?;
    } else if let Some(given) = spec.source.settings.get(TAKEOVER) {
        let what = format!("{TAKEOVER} does not apply with --no-offset");
        return Err(spec.mistake(given.line, what, "remove it"));
    }

    let mut holder = config.clone();
    holder.retain(|key, _| URL_KEYS.contains(&key.as_str()));
    holder.insert("name".to_owned(), spec.name().to_owned());
    // Debezium's full name would cause a warning that the connector lacks Debezium's formats.
    let class = setting(config, CLASS).trim();
    holder.insert(CLASS.to_owned(), class.rsplit('.').next().unwrap_or(class).to_owned());

    let settings = spec.source.settings.iter();
    holder.extend(settings.map(|(key, text)| (key.clone(), text.value.clone())));
    if let Some(password) = &spec.source.password {
        holder.insert("database.password".to_owned(), password.value.clone());
    }
    Ok(holder)
}

/// Fails unless the source resumes from Debezium's offset, and no destination can skip the first
/// changes after it. The offset belongs to a `topic.prefix` (`TRAIL`), and in PostgreSQL to a slot.
fn require_same_position(
    spec: &PipelineSpec,
    config: &Settings,
    product: Product,
) -> Result<(), CommandError> {
    let mut required = vec![(TAKEOVER, "true"), (TRAIL, setting(config, TRAIL).trim())];
    if product == Product::Postgres {
        required.push((SLOT, config.get(SLOT).map_or(DEFAULT_SLOT, |slot| slot.trim())));
    }

    for (key, value) in required {
        let given = spec.source.settings.get(key);
        if given.is_none_or(|text| text.value != value) {
            return Err(spec.mistake(
                given.map_or(spec.source.line, |text| text.line),
                "the source would not resume from Debezium's offset",
                format!("write {key}: {value} in its settings"),
            ));
        }
    }

    for destination in &spec.destinations {
        let is_events = destination.mode.as_ref().is_some_and(|mode| mode.value == "events");
        let begin = destination.part.settings.get(BEGIN).map_or("", |text| text.value.as_str());
        if may_begin_at_end(begin, is_events) {
            return Err(spec.mistake(
                destination.part.line,
                "the destination could miss the first changes after Debezium's offset",
                format!("write {BEGIN}: earliest in its settings"),
            ));
        }
    }
    Ok(())
}

/// Returns true if a destination with this `begin` may skip the start of the trail. The sink ignores
/// the value's case.
fn may_begin_at_end(begin: &str, is_events: bool) -> bool {
    match begin.trim().to_ascii_lowercase().as_str() {
        "earliest" | "snapshot" => false,
        "now" => true,
        // Events can begin now by default, and the value of a variable is unknown here.
        _ => is_events,
    }
}

/// Returns a file's text with an unused slot name, so that it can be planned while Debezium has the
/// slot. Every line keeps its number.
pub fn without_taken_slot(spec: &PipelineSpec, text: &str) -> String {
    let Some(slot) = spec.source.settings.get(SLOT) else { return text.to_owned() };
    let lines = text.lines().zip(1_usize..).map(|(line, number)| match line.split_once(SLOT) {
        Some((start, rest)) if number == slot.line => {
            format!("{start}{SLOT}{}", rest.replacen(&slot.value, "highwater_import_check", 1))
        }
        _ => line.to_owned(),
    });
    lines.collect::<Vec<_>>().join("\n") + "\n"
}
