//! The facts and warnings of the sink's status. No I/O.

use highwater_cdc::source::warning_code::{COPY_INCOMPLETE, NEEDS_REVIEW};
use highwater_connector::Fact;
use highwater_sink_task::copy::{CopyStatus, Defect, REQUEST_SNAPSHOT};
use highwater_sink_task::{Reporter, rebuilds_of};

use super::outbox::OutboxCache;
use super::topics::TopicSet;
use crate::cluster::compaction_warning;
use crate::settings::keys::ADOPTED_TOPICS;
use crate::settings::route::target_of;
use crate::state::TopicState;

const RECREATE: &str = "delete the topic, which the sink then creates and fills again";

pub(super) fn facts(
    topics: &TopicSet,
    outbox: &OutboxCache,
    reporter: &Reporter,
    swept_rows: u64,
) -> Vec<Fact> {
    let departed = reporter.departed_tables();
    let rebuilds = rebuilds_of(reporter);
    let mut status = CopyStatus::with_commands(rebuilds.pipeline())
        .with_whole_row_statements(rebuilds.whole_row_statements());
    topics.unread.iter().for_each(|table| status.add_incomplete(table));

    for (topic, state) in topics.states() {
        let table = state.content.table.as_str();
        let target = target_of(topic);
        if state.content.is_dropped || departed.contains(table) {
            continue;
        }

        // Events are not a copy, so they have no defects.
        if topics.settings.is_events {
            if topics.open.get(topic.as_str()).is_some_and(|it| it.remote.is_compacted) {
                status.warn(
                    NEEDS_REVIEW,
                    &format!("{target}:compacted"),
                    compaction_warning(target),
                );
            }
            continue;
        }

        if let Some(at) = state.log.and_then(|log| log.read_again_at)
            && let Some(key) = topics.settings.lossy_setting()
        {
            status.warn(NEEDS_REVIEW, &format!("{table}@{at}"), format!(
                "table {table} was read again, but with {key}, topic {target} gets no record for a row \
                 that has vanished; its consumers may keep such rows"
            ));
        }

        add_defect(&mut status, target, state);
        status.add_kept_rows(table, &state.copy);
        if let Some(other) = &state.other_state_topic {
            status.warn(COPY_INCOMPLETE, table, format!(
                "topic {topic} keeps the rows of another destination; if that is no longer in use, \
                 delete its state topic {other}, let this login describe that name, and {REQUEST_SNAPSHOT}"
            ));
        }
        if state.has_old_keys {
            status.warn(COPY_INCOMPLETE, table, format!(
                "the key schema of topic {target} has changed, so new records do not replace older ones; {RECREATE}"
            ));
        }
        if topics.open.get(topic.as_str()).is_some_and(|it| it.partitions < it.remote.partitions) {
            status.warn(NEEDS_REVIEW, &format!("{topic}:partitions"), format!(
                "the added partitions of the compacted topic {topic} stay empty, so that no key moves; \
                 to use them, set kafka.topic.partitions and {RECREATE}"
            ));
        }
    }

    for (topic, _) in outbox.topics.iter().filter(|(_, remote)| remote.is_compacted) {
        status.warn(NEEDS_REVIEW, &format!("{topic}:compacted"), compaction_warning(topic));
    }

    status.into_facts(swept_rows)
}

/// Returns the tables whose topics have rows without their unchanged values.
pub(super) fn tables_with_partial_rows(topics: &TopicSet) -> Vec<String> {
    let partial =
        topics.states().values().filter(|it| it.copy.defect() == Some(Defect::PartialRow));
    partial.map(|state| state.content.table.clone()).collect()
}

/// Reports a topic's defect. Its table counts as incomplete only if a snapshot would help.
fn add_defect<'a>(status: &mut CopyStatus<'a>, topic: &str, state: &'a TopicState) {
    let Some(defect) = state.copy.defect() else { return };
    let table = &state.content.table;
    let copy = format!("topic {topic}");

    match defect {
        Defect::NotAdopted => {
            status.warn(
                COPY_INCOMPLETE,
                table,
                format!("{copy} may differ from table {table}: {}", adoption_advice(state)),
            );
        }
        // A placeholder is part of Debezium's format.
        Defect::PartialRow if state.content.is_envelope => {
            status.warn_about_defect(&copy, table, &state.copy);
        }
        _ => status.add_defect(&copy, table, &state.copy),
    }
}

fn adoption_advice(state: &TopicState) -> String {
    if state.has_stale_adoption {
        return format!(
            "it was recreated with other records, and {ADOPTED_TOPICS} covered only the earlier \
             topic; remove it from that list, and add it again once this warning has changed"
        );
    }
    format!(
        "it had other records, so the sink does not remove the keys of vanished rows; to allow \
         that, add the topic to {ADOPTED_TOPICS}"
    )
}
