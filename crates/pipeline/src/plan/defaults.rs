//! The settings that a pipeline's parts get because of each other, for every entry point. No I/O.

use highwater_cdc::direct::SINK_KEY;
use highwater_cdc::schema::{FOLLOW_IDS_KEY, NEED_EVENTS_KEY};
use highwater_connector::UrlForm;
use highwater_control::kind::{Settings, TargetKind, setting};
use highwater_control::selection::internal::EXTENSION_TABLES;
use highwater_control::text::plain;
use highwater_verify::Engine;
use serde_json::{Map, Value};

use super::direct;
use crate::model::pipeline::Kind;
use crate::model::policy::EntryPolicy;
use crate::webhook::WEBHOOK_MODE;

pub(crate) const COMPRESSION: &str = "producer.override.compression.type";
pub(crate) const CODEC: &str = "zstd";
pub(crate) const READ_ORDER: &str = "snapshot.read.order";

/// The settings with which a copy may keep the rows of a table whose read starts again.
const KEEPS_ROWS: [&str; 4] =
    ["write.mode", "insert.mode", "snapshot.delete.enabled", "connector.class"];

/// The common name of the setting with which a source omits the values that an update leaves alone.
pub(crate) const UNCHANGED_VALUES: &str = "unchanged.values.mode";
pub(crate) const OMIT: &str = "omit";

/// The settings with which a copy may write an update elsewhere than into the source's row, each
/// with the value that does not.
const WRITES_OTHER_ROWS: [(&str, &str); 7] = [
    ("write.mode", "mirror"),
    ("insert.mode", "upsert"),
    ("primary.key.mode", "record_key"),
    ("primary.key.fields", ""),
    ("transforms", ""),
    ("begin", "auto"),
    ("connector.class", ""),
];

/// A destination, as far as it affects its source.
pub(crate) struct TrailReader<'a> {
    pub(crate) kind: Kind,
    pub(crate) name: &'a str,
    /// The kind of a copy's target.
    pub(crate) target: Option<&'a dyn TargetKind>,
    /// The settings that the operator has given.
    pub(crate) settings: &'a Settings,
}

/// Returns true if a destination keeps its own value where an update has none.
pub(crate) fn keeps_unchanged(kind: Kind, settings: &Settings) -> bool {
    let is_harmless =
        |(key, harmless): &(&str, &str)| ["", harmless].contains(&setting(settings, key));
    kind == Kind::Copy && WRITES_OTHER_ROWS.iter().all(is_harmless)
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
        && readers.iter().all(|it| keeps_unchanged(it.kind, it.settings))
    {
        set(key, OMIT);
    }

    // In page order, any other destination would receive the rows of an interrupted table twice.
    let keeps_rows =
        |it: &TrailReader<'_>| KEEPS_ROWS.iter().any(|key| it.settings.contains_key(*key));
    if engine == Some(Engine::Postgres) && has_only_copies && !readers.iter().any(keeps_rows) {
        set(READ_ORDER, "auto");
    }

    // An extension fills its own tables, and the application's user may not publish them. A
    // file can get its first copy with any later edit (rule U10).
    let may_copy = policy.is_recorded || readers.iter().any(|it| it.kind == Kind::Copy);
    if engine == Some(Engine::Postgres) && may_copy {
        set(EXTENSION_TABLES, "false");
    }

    // The other sources deliver every change during a snapshot anyway.
    if engine.is_some()
        && readers.iter().any(|it| is_for_events(setting(it.settings, WEBHOOK_MODE)))
    {
        set(NEED_EVENTS_KEY, "true");
    }

    // Any other reader would need a second read of every table.
    let takes_direct_copy = |it: &TrailReader<'_>| {
        it.target.is_some_and(|target| direct::is_possible(engine, target))
            && direct::obstacle(it.settings).is_none()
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

fn is_for_events(mode: &str) -> bool {
    mode.trim().eq_ignore_ascii_case("events")
}
