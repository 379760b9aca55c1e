//! Lets a new pipeline follow migrations, if its source would otherwise stop at them.

use highwater_connector::UrlForm;
use highwater_pipeline_traits::kind::{Draft, Settings};
use highwater_pipeline_traits::operator::Operator;
use highwater_verify::Engine;
use serde_json::{Map, Value};

use crate::model::pipeline::Kind;
use crate::source::plan::writes_trail;

/// The key under which most sources read a changed table again by default. A source that has its
/// own name for it stops by default.
const MODE: &str = "table.change.handling.mode";

/// Tells the operator of a new PostgreSQL pipeline how to migrate a key. The connector withdraws a
/// table without one from its publication, but only at its next check.
pub(crate) fn advise_on_keys(operator: &dyn Operator, draft: &Draft) {
    let is_postgres = draft.source.as_ref().is_some_and(|it| it.engine == Engine::Postgres);
    if is_postgres && draft.stored_source.is_none() {
        operator.note(
            "Before a migration drops a primary key in the source, give that table REPLICA IDENTITY FULL. \
             Otherwise its updates and deletes fail until Highwater has noticed.",
        );
    }
}

/// Returns the source setting that a new pipeline gets, if any, and announces it.
pub(crate) fn setting(
    operator: &dyn Operator,
    form: &dyn UrlForm,
    draft: &Draft,
) -> Option<(String, Value)> {
    let key = form.key(MODE);
    let config = draft.source_config.as_object()?;
    // A command leaves a source alone that it shares with other destinations (rule U8).
    let may_change_source =
        draft.stored_source.is_none() || draft.options.is_from_file && draft.stored_sink.is_none();
    if key == MODE || !may_change_source || config.contains_key(key) || omits_snapshots(config) {
        return None;
    }
    operator.detail(&format!(
        "If DDL makes a table's changes undecodable, that table is read again and the trail gets a gap \
         record for them. To stop instead, set {key}=fail."
    ));
    Some((key.to_owned(), "snapshot".into()))
}

/// Returns the default of a file's new source with the `given` settings, if all its `destinations`
/// are webhooks and streams. They report a gap, which another sink may ignore. A copy gets [`setting`].
pub(crate) fn default_for_consumers(
    form: &dyn UrlForm,
    given: &Settings,
    destinations: &[Kind],
) -> Option<(String, String)> {
    let key = form.key(MODE);
    let config: Map<String, Value> =
        given.iter().map(|(key, value)| (key.clone(), value.as_str().into())).collect();
    let all_report_gaps = !destinations.is_empty()
        && destinations.iter().all(|kind| matches!(kind, Kind::Webhook | Kind::Stream));

    let is_wanted =
        key != MODE && all_report_gaps && writes_trail(&config) && !omits_snapshots(&config);
    is_wanted.then(|| (key.to_owned(), "snapshot".to_owned()))
}

/// Returns true if the operator has turned snapshots off, and so gets none by default (rule R7).
fn omits_snapshots(config: &Map<String, Value>) -> bool {
    config.iter().any(|(key, mode)| key.ends_with(".snapshot.mode") && mode != "initial")
}
