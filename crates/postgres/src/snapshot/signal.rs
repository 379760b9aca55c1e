//! Applies Debezium's signals to the snapshot jobs.

use highwater_cdc::debezium::{Action, Signal};
use highwater_cdc::filter::Patterns;
use highwater_connector::OwnRecord;

use crate::name::TableName;
use crate::output::delivery::Delivery;
use crate::pgoutput::{Cell, Tuple};
use crate::schema::lineage::rule_names;
use crate::snapshot::condition::check_quoting;
use crate::tracking::state::{Ending, Job, Scope};

/// Handles a record of the signal topic. Connectors may share the topic, so the key names the
/// recipient.
pub(crate) fn take_record(delivery: &mut Delivery, record: &OwnRecord) {
    if let Some((_, next)) = &mut delivery.tracker.header_mut().next_external_signal {
        *next = record.offset + 1;
    }
    if record.key.as_deref() == Some(delivery.output.settings.prefix.as_bytes()) {
        take(delivery, Signal::of_record(record.value.as_deref().unwrap_or_default()));
    }
}

/// Handles a row that was inserted into the signal table.
pub(crate) fn take_row(delivery: &mut Delivery, row: &Tuple) {
    let [id, kind, data] = [0, 1, 2].map(|index| match row.0.get(index) {
        Some(Cell::Text(text)) => String::from_utf8_lossy(text),
        _ => "".into(),
    });
    take(delivery, Signal::of_row(&id, &kind, &data));
}

fn take(delivery: &mut Delivery, Signal { id, action }: Signal) {
    if let Err(reason) = action.and_then(|action| apply(delivery, &id, action)) {
        tracing::warn!(id, "a signal is ignored, because {reason}");
    }
}

fn apply(delivery: &mut Delivery, id: &str, action: Action) -> Result<(), String> {
    match action {
        Action::Snapshot { names, tables, conditions } => {
            return queue(delivery, id, (&names, &tables), &conditions);
        }
        Action::Stop(tables) => {
            let names = delivery.tracker.jobs().map(|(name, _)| name.clone());
            let is_named = |name: &TableName| {
                is_matched(&tables, &rule_names(name, &delivery.tracker.ancestors_of(name)))
            };
            let names: Vec<_> = names.filter(|it| tables.is_empty() || is_named(it)).collect();
            for name in &names {
                while delivery.tracker.job(name).is_some() {
                    delivery.tracker.end_job(name, Ending::Cancelled, None);
                }
            }
            let names = names.iter().map(TableName::plain).collect::<Vec<_>>().join(",");
            delivery.notify(Some(id), "ABORTED", &[("data_collections", &names)]);
        }
        Action::Pause | Action::Resume => {
            let is_paused = matches!(action, Action::Pause);
            delivery.tracker.header_mut().is_paused = is_paused;
            delivery.notify(Some(id), if is_paused { "PAUSED" } else { "RESUMED" }, &[]);
        }
        Action::Log(message) => tracing::info!(id, "signal: {}", message.escape_debug()),
        Action::None => {}
    }
    Ok(())
}

fn is_matched(tables: &Patterns, names: &[String]) -> bool {
    names.iter().any(|name| tables.matches(name))
}

fn queue(
    delivery: &mut Delivery,
    id: &str,
    (names, tables): (&[String], &Patterns),
    conditions: &[(Patterns, String)],
) -> Result<(), String> {
    conditions
        .iter()
        .try_for_each(|(_, it)| check_quoting(it))
        .map_err(|fault| format!("a filter {fault}"))?;
    // A partitioned table stands for its partitions.
    let outputs = delivery.tracker.tables().filter(|(_, it)| it.is_output());
    let mut found: Vec<(TableName, Vec<String>)> = outputs
        .map(|(_, it)| (it.name.clone(), rule_names(&it.name, &it.ancestor_names())))
        .filter(|(_, names)| is_matched(tables, names))
        .collect();
    // A table may be newer than the last survey. Its job waits for the next.
    let is_new = |name: &TableName| {
        let plain = name.plain();
        tables.matches(&plain) && !found.iter().any(|(_, names)| names.contains(&plain))
    };
    let filter = &delivery.output.settings.filter;
    let is_name = |name: &&String| !name.contains(['*', '+', '?', '|', '[', '(', '\\']);
    let new = names.iter().filter(is_name).filter_map(|name| name.parse().ok());
    let new: Vec<TableName> =
        new.filter(|name| is_new(name) && filter.captures(name, &[])).collect();
    found.extend(new.into_iter().map(|name| (name.clone(), vec![name.plain()])));
    if found.is_empty() {
        return Err(format!("no captured table matches {}", names.join(", ")));
    }
    for (name, names) in &found {
        tracing::info!(request = id, "a snapshot of {name} was requested");
        let condition = names
            .iter()
            .find_map(|name| conditions.iter().find(|(tables, _)| tables.matches(name)));
        let scope = condition.map_or(Scope::Whole, |(_, it)| Scope::Where(it.clone()));
        delivery
            .tracker
            .queue_job(name, Job { scope, request: Some(id.to_owned()), ..Job::default() });
    }
    let all = delivery.requested(Some(id));
    delivery.notify(Some(id), "STARTED", &[("data_collections", &all)]);
    Ok(())
}
