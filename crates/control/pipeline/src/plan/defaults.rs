//! The settings that a pipeline's parts get because of each other, for every entry point. No I/O.

use highwater_cdc::direct::SINK_KEY;
use highwater_cdc::schema::{FOLLOW_IDS_KEY, NEED_EVENTS_KEY};
use highwater_connector::UrlForm;
use highwater_pipeline_traits::connector::is_set;
use highwater_pipeline_traits::kind::{Draft, Needs, Settings, TargetKind, setting};
use highwater_pipeline_traits::selection::EXTENSION_TABLES;
use highwater_pipeline_traits::text::plain;
use highwater_verify::Engine;
use serde_json::{Map, Value};

use super::direct;
use super::shape::settings::stored_shape;
use crate::model::pipeline::{KAFKA_MODE, Kind};
use crate::model::policy::EntryPolicy;
use crate::webhook::WEBHOOK_MODE;

pub(crate) const COMPRESSION: &str = "producer.override.compression.type";
pub(crate) const CODEC: &str = "zstd";
const READ_ORDER: &str = "snapshot.read.order";

/// The common name of the setting with which a source omits the values that an update leaves alone.
pub(crate) const UNCHANGED_VALUES: &str = "unchanged.values.mode";
pub(crate) const OMIT: &str = "omit";

/// A destination, as far as it affects its source.
pub(crate) struct TrailReader<'a> {
    pub(crate) kind: Kind,
    pub(crate) name: &'a str,
    /// The kind of a copy's target.
    pub(crate) target: Option<&'a dyn TargetKind>,
    pub(crate) needs: Needs,
}

impl<'a> TrailReader<'a> {
    /// Asks a destination for its needs, given the operator's `settings`.
    pub(crate) fn new(
        kind: Kind,
        name: &'a str,
        target: Option<&'a dyn TargetKind>,
        settings: &Settings,
    ) -> Self {
        Self { kind, name, target, needs: needs_of(target, settings) }
    }
}

/// Returns the needs of a copy in this kind of `target`, or else of a stream, a webhook or another sink.
pub(crate) fn needs_of(target: Option<&dyn TargetKind>, settings: &Settings) -> Needs {
    let mut needs = target.map_or_else(Needs::of_consumer, |target| target.needs(settings));
    needs.every_change |= is_for_events(setting(settings, WEBHOOK_MODE));
    // A row that an update moves into a filter is new to the destination.
    needs.unchanged_values |= stored_shape(settings).has_filters();
    needs
}

/// Returns the setting with which a stored source sends whole rows again, for a destination that
/// cannot keep unchanged values. `stored` and `is_given` look up a key of the source.
pub(crate) fn for_whole_rows<'a>(
    form: &dyn UrlForm,
    stored: impl Fn(&str) -> Option<&'a str>,
    is_given: impl Fn(&str) -> bool,
) -> Option<(String, String)> {
    let key = form.key(UNCHANGED_VALUES);
    (stored(key) == Some(OMIT) && !is_given(key)).then(|| (key.to_owned(), "reselect".to_owned()))
}

/// Returns the settings that meet a new copy's needs in a source whose defaults were chosen without
/// that copy. The operator's own settings stay.
pub(crate) fn for_added_copy(needs: Needs, draft: &Draft) -> Map<String, Value> {
    let mut settings = Map::new();
    if draft.stored_sink.is_some() {
        return settings;
    }

    let source = &draft.source_config;
    if needs.each_row_once && is_set(source, READ_ORDER, "auto") {
        settings.insert(READ_ORDER.to_owned(), "key".into());
    }
    // Only a source that can be queried has this setting.
    if needs.every_change && draft.source.is_some() && source[NEED_EVENTS_KEY].is_null() {
        settings.insert(NEED_EVENTS_KEY.to_owned(), "true".into());
    }

    settings.retain(|key, _| !draft.source_given.contains_key(key));
    settings
}

/// Returns the defaults of a new source with these `readers`. `engine` is `None` for a source that
/// cannot be queried.
pub(crate) fn of_new_source(
    policy: EntryPolicy,
    form: Option<&dyn UrlForm>,
    engine: Option<Engine>,
    readers: &[TrailReader<'_>],
) -> Settings {
    let mut defaults = Settings::new();
    let mut set = |key: &str, value: &str| defaults.insert(key.to_owned(), value.to_owned());
    let has_only_copies = readers.iter().all(|it| it.kind == Kind::Copy);

    // Some Kafka clients lack the codec, and a trail without destinations is for such clients.
    if has_only_copies && !readers.is_empty() {
        set(COMPRESSION, CODEC);
    }

    // Only a source that must query such values has its own key for them.
    if let Some(key) = form.map(|it| it.key(UNCHANGED_VALUES)).filter(|it| *it != UNCHANGED_VALUES)
        && !readers.is_empty()
        && !readers.iter().any(|it| it.needs.unchanged_values)
    {
        set(key, OMIT);
    }

    // In page order, the rows of an interrupted table are sent twice.
    if engine == Some(Engine::Postgres) && !readers.iter().any(|it| it.needs.each_row_once) {
        set(READ_ORDER, "auto");
    }

    // An extension fills its own tables, and the application's user may not publish them. A
    // file can get its first copy with any later edit (rule U10).
    let may_copy = policy.is_recorded || readers.iter().any(|it| it.kind == Kind::Copy);
    if engine == Some(Engine::Postgres) && may_copy {
        set(EXTENSION_TABLES, "false");
    }

    // The other sources deliver every change during a snapshot anyway.
    if engine.is_some() && readers.iter().any(|it| it.needs.every_change) {
        set(NEED_EVENTS_KEY, "true");
    }

    // Any other reader would need a second read of every table.
    let takes_direct_copy = |it: &TrailReader<'_>| {
        it.target.is_some_and(|target| direct::is_possible(engine, target))
            && it.needs.direct_copy_obstacle.is_none()
    };
    if policy.copies_directly
        && readers.iter().all(takes_direct_copy)
        && let Some(sinks) = direct::sink_list(readers.iter().map(|it| it.name).collect())
    {
        set(SINK_KEY, &sinks);
    }
    defaults
}

/// Combines the source settings that the checked copies need. The pipeline has `destinations` in all.
pub(crate) fn for_copies(needs: &[&Map<String, Value>], destinations: usize) -> Settings {
    // A renamed table is read again unless every destination follows ids.
    let followers = needs.iter().filter(|it| it.get(FOLLOW_IDS_KEY).is_some_and(|it| it == "true"));
    let all_follow_ids = followers.count() == destinations;

    let mut settings = Settings::new();
    for (key, value) in needs.iter().copied().flatten() {
        if key != FOLLOW_IDS_KEY || value != "true" || all_follow_ids {
            settings.insert(key.clone(), plain(value));
        }
    }
    settings
}

/// Returns the place in the trail at which a new webhook of this `mode` begins.
pub(crate) fn webhook_begin(mode: &str, is_trail_new: bool) -> &'static str {
    if !is_for_events(mode) {
        "snapshot"
    } else if is_trail_new {
        // A new trail has no history, and the first changes may precede the webhook's start.
        "earliest"
    } else {
        "now"
    }
}

/// Returns true for a Kafka destination of events. It is planned like a copy, but keeps no rows.
pub(crate) fn has_kafka_events(settings: &Settings) -> bool {
    is_for_events(setting(settings, KAFKA_MODE))
}

fn is_for_events(mode: &str) -> bool {
    mode.trim().eq_ignore_ascii_case("events")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_new_copy_that_needs_each_row_once_changes_a_default_order() {
        let order_for = |needs, draft: &Draft| for_added_copy(needs, draft).remove(READ_ORDER);
        let mut draft =
            Draft { source_config: json!({ READ_ORDER: "auto" }), ..Default::default() };
        assert_eq!(order_for(Needs::of_consumer(), &draft), Some("key".into()));
        assert_eq!(order_for(Needs::default(), &draft), None);

        draft.stored_sink = Some(json!({}));
        assert_eq!(order_for(Needs::of_consumer(), &draft), None);

        draft.stored_sink = None;
        draft.source_given.insert(READ_ORDER.to_owned(), "auto".into());
        assert_eq!(order_for(Needs::of_consumer(), &draft), None);
    }
}
