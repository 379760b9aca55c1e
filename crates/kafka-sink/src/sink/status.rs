//! The facts and warnings of the sink's status. No I/O.

use highwater_connector::Fact;
use highwater_destination::Reporter;
use highwater_destination::internal::{SWEPT_ROWS_FACT, kept_rows_facts};

use super::topics::TopicSet;
use crate::settings::keys::ADOPTED_TOPICS;
use crate::state::{TopicDefect, TopicState};

const MAX_WARNINGS: usize = 10;
const SNAPSHOT: &str = "request a snapshot of the table";
const RECREATE: &str = "delete the topic, which the sink then creates and fills again";

pub(super) fn facts(topics: &TopicSet, reporter: &Reporter, swept_rows: u64) -> Vec<Fact> {
    let departed = reporter.departed_tables();
    let mut warnings = Vec::new();
    let mut incomplete = Vec::new();
    let mut kept = Vec::new();

    for (topic, state) in topics.states() {
        let table = state.content.table.as_str();
        if state.content.is_dropped || departed.contains(table) {
            continue;
        }

        if let Some(defect) = state.defect {
            let cause = describe_defect(defect, state);
            warnings.push(format!("topic {topic} may differ from table {table}: {cause}"));
            // Another read would not help, and a placeholder is part of Debezium's format.
            let has_placeholder = defect == TopicDefect::PartialRow && state.content.is_envelope;
            if defect != TopicDefect::NotAdopted && !has_placeholder {
                incomplete.push(table);
            }
        }
        if let Some(rows) = &state.kept_rows {
            warnings.push(format!("{}; {}", rows.report(table), rows.remedy()));
            kept.push((table, rows));
        }
        if let Some(other) = &state.other_state_topic {
            warnings.push(format!(
                "topic {topic} keeps the rows of another destination; if that is no longer in use, \
                 delete its state topic {other}, let this login describe that name, and {SNAPSHOT}"
            ));
        }
        if state.has_old_keys {
            warnings.push(format!(
                "the key schema of topic {topic} has changed, so new records do not replace older ones; {RECREATE}"
            ));
        }
        if topics.open.get(topic.as_str()).is_some_and(|it| it.partitions < it.remote.partitions) {
            warnings.push(format!(
                "the added partitions of the compacted topic {topic} stay empty, so that no key moves; \
                 to use them, set kafka.topic.partitions and {RECREATE}"
            ));
        }
    }

    warnings.truncate(MAX_WARNINGS);
    let mut facts = kept_rows_facts(kept);
    facts.extend([("tables_incomplete", incomplete.join(", ")), ("warnings", warnings.join("\n"))]);
    facts.retain(|(_, text)| !text.is_empty());
    if swept_rows > 0 {
        facts.push((SWEPT_ROWS_FACT, swept_rows.to_string()));
    }
    facts
}

fn describe_defect(defect: TopicDefect, state: &TopicState) -> String {
    match defect {
        TopicDefect::NotAdopted if state.has_stale_adoption => format!(
            "it was recreated with other records, and {ADOPTED_TOPICS} covered only the earlier \
             topic; remove it from that list, and add it again once this warning has changed"
        ),
        TopicDefect::NotAdopted => format!(
            "it had other records, so the sink does not remove the keys of vanished rows; to allow \
             that, add the topic to {ADOPTED_TOPICS}"
        ),
        TopicDefect::SkippedChange => {
            format!("a change was skipped; fix the cause, and {SNAPSHOT}")
        }
        TopicDefect::PartialRow => format!(
            "a row was sent without its unchanged values; make the source log whole rows, as with \
             REPLICA IDENTITY FULL, and {SNAPSHOT}"
        ),
        TopicDefect::UnloggedCascade => {
            format!("the source ran a foreign key action without logging it; {SNAPSHOT}")
        }
        TopicDefect::Replaced => format!(
            "the topic, the table or the form of its records was replaced; unless the source reads \
             it again by itself, {SNAPSHOT}"
        ),
    }
}
