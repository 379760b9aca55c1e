//! Rejects a destination that cannot read the records of its source. No I/O.

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Kinds, Settings, setting};
use serde_json::{Map, json};

use super::changes::{Changes, DestinationChange};
use crate::file::PipelineSpec;
use crate::model::pipeline::Kind;
use crate::model::refused;
use crate::model::selection::Lists;
use crate::source::plan::writes_trail;
use crate::webhook::WEBHOOK_MODE;

const CONVERTERS: [&str; 2] = ["key.converter", "value.converter"];
const DEBEZIUM_DEFAULTS: &str = "debezium.defaults";

/// The reason why a destination would get no records, and the remedy.
type FormatConflict = (String, String);

/// Checks the destinations. A conflict that the stored pipeline has already does not block a change.
pub(crate) fn refuse_unreadable(
    kinds: &Kinds,
    spec: &PipelineSpec,
    changes: &Changes<'_>,
) -> Result<(), CommandError> {
    for DestinationChange { wanted, change, .. } in &changes.destinations {
        let conflict = |source: &Settings, destination: &Settings| match wanted.kind {
            Kind::Copy => {
                let is_database = kinds.target(&wanted.url).is_ok_and(|it| it.form().is_database);
                topic_conflict(source, destination, changes.trail.as_deref())
                    .or_else(|| value_conflict(source, destination, is_database))
            }
            Kind::Webhook if setting(destination, WEBHOOK_MODE).is_empty() => None,
            Kind::Webhook | Kind::Stream => event_conflict(source),
            Kind::Sink => None,
        };

        let stored = changes.source.before.as_ref().zip(change.before.as_ref());
        if let Some((reason, remedy)) = conflict(&changes.source.after, &change.after)
            && stored.is_none_or(|(source, destination)| conflict(source, destination).is_none())
        {
            let what = format!(
                "destination {} cannot read this source, because {reason}",
                wanted.spec.key
            );
            return Err(spec.locate(wanted.part.line, refused(what, remedy)));
        }
    }
    Ok(())
}

fn topic_conflict(
    source: &Settings,
    sink: &Settings,
    trail: Option<&str>,
) -> Option<FormatConflict> {
    if !writes_trail(&Map::from_iter(source.iter().map(|(key, it)| (key.clone(), json!(it))))) {
        return Some((
            "a copy needs a trail, and the source writes a topic for each table".to_owned(),
            "move the destination to another pipeline, whose source has no topic.routing or debezium.defaults".to_owned(),
        ));
    }

    if Some(setting(sink, "topics")) == trail {
        return None;
    }
    Some((
        "a copy reads only its pipeline's trail".to_owned(),
        "remove its settings topics and topics.regex; tables: selects its tables".to_owned(),
    ))
}

fn value_conflict(source: &Settings, sink: &Settings, is_database: bool) -> Option<FormatConflict> {
    if !is_database && !setting(sink, "transforms").is_empty() {
        return Some((
            "it does not support transforms".to_owned(),
            "remove its transforms".to_owned(),
        ));
    }
    if !setting(source, DEBEZIUM_DEFAULTS).eq_ignore_ascii_case("true") {
        return None;
    }
    if !is_database || Lists::of(sink, None) != Lists::default() {
        return Some(source_conflict("records in the default format", DEBEZIUM_DEFAULTS));
    }

    let is_missing = |key: &&str| !is_json(setting(source, key)) && setting(sink, key).is_empty();
    let key = CONVERTERS.into_iter().find(is_missing)?;
    Some((
        format!("it lacks the source's {key}"),
        format!("repeat {key} and its options in the destination's settings"),
    ))
}

fn event_conflict(source: &Settings) -> Option<FormatConflict> {
    let is_flattening = |name: &str| {
        let option = |key: &str| setting(source, &format!("transforms.{}.{key}", name.trim()));
        option("type").ends_with("ExtractNewRecordState") && option("predicate").is_empty()
    };

    if !is_json(setting(source, CONVERTERS[1])) {
        Some(source_conflict("change events in JSON", CONVERTERS[1]))
    } else if setting(source, "transforms").split(',').any(is_flattening) {
        Some(source_conflict("whole change events", "ExtractNewRecordState"))
    } else {
        None
    }
}

fn source_conflict(needed: &str, cause: &str) -> FormatConflict {
    (
        format!("it needs {needed}, which the source's {cause} replaces"),
        format!("move the destination to another pipeline, whose source has no {cause}"),
    )
}

/// Returns true for the JSON converter, and if the server chooses one.
fn is_json(class: &str) -> bool {
    let name = class.rsplit('.').next().unwrap_or_default();
    matches!(name.trim_end_matches("Converter"), "" | "Json")
}
