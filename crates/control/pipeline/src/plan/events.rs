//! Plans the settings that a webhook of events gets implicitly, and the consent that a change of a
//! destination's events needs. No I/O.
//!
//! An update crosses a `where` if the row matches only before or only after it. Version 1 of the
//! events, the default of a stored webhook, rewrites it as a delete or an insert. Version 2 keeps
//! it an update. A new webhook gets version 2, and a stored one keeps its version until its file
//! names another.
//!
//! A polled source sees only the present version of each row. It cannot tell whether a row matched
//! before, so a `where` would show the key of each changed row that fails it.

use highwater_api::lifecycle::{Effect, PlanStep};
use highwater_cdc::rules::events::{BEGIN, WHEN, outbox};
use highwater_cdc::rules::shape::{RowCondition, ShapeSpec};
use highwater_pipeline_traits::kind::{Settings, setting};

use super::changes::{Change, DestinationChange};
use super::debezium::KAFKA_SCHEME;
use super::effects::step;
use super::shape::settings::stored_shape;
use crate::model::pipeline::Kind;
use crate::webhook::WEBHOOK_MODE;

/// The setting that decides whether an update which crosses a `where` stays an update.
const VERSION: &str = "http.events.version";
const REWRITES_UPDATES: &str = "1";
const KEEPS_UPDATES: &str = "2";

/// The setting with which a webhook of events sends each table's first snapshot. `begin` cannot decide
/// that, because a copy that becomes a webhook of events has `snapshot` too.
const SENDS_SNAPSHOT: &str = "http.events.snapshot";

/// The key column of every table of a polled source.
const POLLED_KEY: &str = "sys_id";

fn has_value(config: &Settings, key: &str, value: &str) -> bool {
    setting(config, key).trim().eq_ignore_ascii_case(value)
}

fn is_events(config: &Settings) -> bool {
    has_value(config, WEBHOOK_MODE, "events")
}

/// Returns true if a webhook sends an update that crosses its `where` as an insert or a delete.
fn rewrites_updates(config: &Settings) -> bool {
    is_events(config)
        && stored_shape(config).has_filters()
        && !has_value(config, VERSION, KEEPS_UPDATES)
}

/// Returns a table whose condition would show a destination's readers the keys of failing rows. The
/// caller must have checked that the source is polled.
pub(crate) fn table_with_other_keys(
    DestinationChange { wanted, change, .. }: &DestinationChange<'_>,
) -> Option<String> {
    // A copy other than Kafka has no row with such a key, so the delete leaves no trace.
    if wanted.kind == Kind::Copy && !wanted.url.starts_with(KAFKA_SCHEME) {
        return None;
    }
    let before = change.before.as_ref().map(stored_shape).unwrap_or_default();
    newly_undecidable(&before, &stored_shape(&change.after))
}

/// Finds a condition that needs old values. A stored one that already stops its table blocks no other edit.
fn newly_undecidable(before: &ShapeSpec, after: &ShapeSpec) -> Option<String> {
    if after.sends_other_keys() {
        return None;
    }

    let (table, _) = after.0.iter().find(|(table, rules)| {
        let is_stored = !before.sends_other_keys() && before.condition_of(table) == rules.filter();
        let condition = rules.filter().and_then(|text| RowCondition::parse(text).ok());
        let columns = condition.as_ref().map(RowCondition::columns).unwrap_or_default();
        !is_stored && columns.iter().any(|column| !column.eq_ignore_ascii_case(POLLED_KEY))
    })?;
    Some(table.clone())
}

/// Returns the settings to add to the configuration of a new webhook.
pub(crate) fn of_new_webhook(config: &Settings) -> Settings {
    let mut added = Settings::new();
    if rewrites_updates(config) {
        added.insert(VERSION.to_owned(), KEEPS_UPDATES.to_owned());
    }
    if is_events(config) && has_value(config, BEGIN, "snapshot") {
        added.insert(SENDS_SNAPSHOT.to_owned(), "true".to_owned());
    }

    added.retain(|key, _| !config.contains_key(key));
    added
}

/// Completes the settings of a new or stored webhook.
pub(crate) fn complete(Change { before, after }: &mut Change) {
    let Some(before) = before else {
        let added = of_new_webhook(after);
        after.extend(added);
        return;
    };

    if is_events(before) && !is_events(after) {
        after.remove(SENDS_SNAPSHOT);
    }

    if !rewrites_updates(after) {
        return;
    }

    // A webhook that has not rewritten any update so far loses nothing with version 2.
    let version = if rewrites_updates(before) { REWRITES_UPDATES } else { KEEPS_UPDATES };
    after.entry(VERSION.to_owned()).or_insert_with(|| version.to_owned());

    // A default is stored together with another change, because alone it would only restart the webhook.
    if rewrites_updates(before) && !before.contains_key(VERSION) {
        let mut implicit = after.clone();
        implicit.remove(VERSION);
        if implicit == *before {
            *after = implicit;
        }
    }
}

/// Returns the steps that change the events of a stored sink, and so need consent.
pub(crate) fn steps(
    DestinationChange { wanted, change, .. }: &DestinationChange<'_>,
) -> Vec<PlanStep> {
    let Change { before: Some(before), after } = change else { return Vec::new() };
    let key = &wanted.spec.key;
    let part = &wanted.part.name;
    let mut steps = Vec::new();

    if rewrites_updates(before) && is_events(after) && has_value(after, VERSION, KEEPS_UPDATES) {
        let sentence = format!(
            "Stop sending {key} an insert or a delete when an update enters or leaves its where. It \
             gets an update with a null row instead. To keep the present form, give it the setting \
             {VERSION}: {REWRITES_UPDATES}."
        );
        steps.push(step(Effect::Stop, part, vec![VERSION.to_owned()], sentence));
    }

    // A change of a stream needs consent anyway, because it disconnects the clients.
    let when = setting(after, WHEN);
    if wanted.spec.stream.is_none() && !when.is_empty() && when != setting(before, WHEN) {
        let sentence = format!("Stop sending {key} the changes that its new when leaves out.");
        steps.push(step(Effect::Stop, part, vec![WHEN.to_owned()], sentence));
    }

    // Without its outbox, a destination that lists no tables gets all of them.
    if setting(after, outbox::SETTING) != setting(before, outbox::SETTING) {
        let sentence = format!(
            "Stop sending {key} its present events, because its outbox changes. Without one, it gets the \
             whole rows of all selected tables."
        );
        steps.push(step(Effect::Stop, part, vec![outbox::SETTING.to_owned()], sentence));
    }
    steps
}

/// Adjusts `rest`, the `settings` of an exported webhook, so that applying the file gives the `stored` ones.
pub(crate) fn export(stored: &Settings, rest: &mut Settings) {
    if !is_events(stored) {
        return;
    }

    // A file with a `where` implies version 2, so only version 1 is written.
    if rewrites_updates(stored) {
        rest.insert(VERSION.to_owned(), REWRITES_UPDATES.to_owned());
    } else if stored_shape(stored).has_filters() {
        rest.remove(VERSION);
    }

    // For a new webhook, `begin: snapshot` implies `SENDS_SNAPSHOT`.
    if has_value(stored, SENDS_SNAPSHOT, "true") && has_value(stored, BEGIN, "snapshot") {
        rest.remove(SENDS_SNAPSHOT);
        rest.insert(BEGIN.to_owned(), setting(stored, BEGIN).to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILTER: (&str, &str) = ("shape", r#"{"t":{"where":"a = 1"}}"#);

    fn webhook(more: &[(&str, &str)]) -> Settings {
        let settings = more.iter().chain(&[(WEBHOOK_MODE, "events")]);
        settings.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn completed(before: Option<&Settings>, after: &Settings) -> Settings {
        let mut change = Change { before: before.cloned(), after: after.clone() };
        complete(&mut change);
        change.after
    }

    #[test]
    fn a_stored_webhook_keeps_its_form_until_its_file_names_another() {
        let implicit = webhook(&[FILTER]);
        let first = webhook(&[FILTER, (VERSION, REWRITES_UPDATES)]);
        let second = webhook(&[FILTER, (VERSION, KEEPS_UPDATES)]);

        for stored in [&implicit, &first, &second] {
            assert_eq!(completed(Some(stored), &implicit), *stored);
            assert_eq!(completed(Some(stored), &second), second);

            let mut exported = stored.clone();
            export(stored, &mut exported);
            assert_eq!(completed(Some(stored), &exported), *stored);
        }
    }

    #[test]
    fn the_first_version_is_stored_with_the_next_change() {
        let other = ("http.timeout.ms", "1");
        let changed = completed(Some(&webhook(&[FILTER])), &webhook(&[FILTER, other]));
        assert_eq!(changed, webhook(&[FILTER, other, (VERSION, REWRITES_UPDATES)]));
    }

    #[test]
    fn a_first_condition_gets_the_second_version() {
        let plain = webhook(&[]);
        let second = webhook(&[FILTER, (VERSION, KEEPS_UPDATES)]);
        assert_eq!(completed(None, &webhook(&[FILTER])), second);
        assert_eq!(completed(Some(&plain), &webhook(&[FILTER])), second);
        assert_eq!(completed(Some(&plain), &plain), plain);
    }

    #[test]
    fn a_polled_source_refuses_a_new_condition_outside_the_key() {
        let tested = r#"{"t": {"where": "a = 1"}}"#;
        let allowed = r#"{"t": {"where": "a = 1"}, "*": {"other_keys": "send"}}"#;
        for (before, after, refused) in [
            ("", tested, Some("t")),
            (allowed, tested, Some("t")),
            (tested, r#"{"t": {"where": "a = 2"}}"#, Some("t")),
            ("", r#"{"*": {"where": "a = 1"}}"#, Some("*")),
            (tested, tested, None),
            ("", allowed, None),
            ("", r#"{"t": {"where": "sys_id = 'a'"}}"#, None),
        ] {
            let [old, new] = [before, after].map(|text| ShapeSpec::parse(text).unwrap());
            assert_eq!(newly_undecidable(&old, &new).as_deref(), refused, "{before} {after}");
        }
    }

    #[test]
    fn only_a_new_webhook_gets_the_current_rows() {
        let wanted = webhook(&[(BEGIN, "snapshot")]);
        assert!(completed(None, &wanted).contains_key(SENDS_SNAPSHOT));
        assert!(!completed(Some(&wanted), &wanted).contains_key(SENDS_SNAPSHOT));
    }
}
