//! Detects that the source of a webhook with `http.mode`, or of Kafka events, was moved to another position,
//! even while the sink was not running. A move shows as a new generation in the records.

use std::collections::BTreeMap;
use std::sync::Weak;

use highwater_api::cutover::CutoverState;
use highwater_api::warnings::MISSED_CHANGES;
use highwater_cdc::decode::hw_header;
use highwater_cdc::source::CodedWarning;
use highwater_connector::{Generation, LogRecord, TopicPartition};
use serde::Deserialize;
use serde_json::Value;

use super::poll_loop::RunningSink;
use crate::plan::SinkPipeline;
use crate::storage::Shortfall;

/// The value of `http.mode`. A Kafka destination of events counts as a webhook of events.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WebhookMode {
    Events,
    Copy,
}

impl WebhookMode {
    pub(super) fn of(pipeline: &SinkPipeline) -> Option<Self> {
        match pipeline.config.text("http.mode") {
            "events" => Some(Self::Events),
            "copy" => Some(Self::Copy),
            _ => (pipeline.config.text("kafka.mode") == "events").then_some(Self::Events),
        }
    }
}

/// The generation of each partition's latest record.
pub(crate) type Generations = BTreeMap<TopicPartition, Generation>;

/// The number of offsets before a start that are searched for a record. Transaction markers have offsets too.
const LOOK_BACK: i64 = 4;

/// The cut-overs in a pipeline's record.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RecordedCutovers {
    cutover: Option<CutoverState>,
    earlier_moves: Vec<CutoverState>,
}

/// Returns true if a cut-over in a pipeline's `record` has ended this generation of its source.
pub(crate) fn has_handed_over(record: &Value, generation: Generation) -> bool {
    let recorded = RecordedCutovers::deserialize(record).unwrap_or_default();
    let generation = generation.to_string();

    let mut states = recorded.earlier_moves.iter().chain(&recorded.cutover);
    states.any(|state| state.ended_generations.contains(&generation))
}

impl RunningSink {
    /// Takes an unknown generation from the record before `position`, if the log still has it.
    pub(super) async fn recall_generation(&mut self, at: &TopicPartition, position: i64) {
        if self.webhook_mode.is_none() || self.generations.contains_key(at) {
            return;
        }
        for offset in ((position - LOOK_BACK).max(0)..position).rev() {
            let fetch = self.context.cluster.reader.fetch(&at.topic, at.partition, offset, 1);
            let Ok(fetched) = Box::pin(fetch).await else { return };
            let record = fetched.records.iter().find(|record| record.offset == offset);
            if let Some(hw) = record.and_then(|record| hw_header(&record.headers)) {
                self.generations.insert(at.clone(), hw.generation);
                return;
            }
        }
    }

    fn was_handed_over(&self, generation: Generation) -> bool {
        let services = self.context.services.get().and_then(Weak::upgrade);
        services.is_some_and(|services| services.baselines.was_handed_over(generation))
    }

    pub(super) fn note_moves(&mut self, records: &[LogRecord]) {
        let Some(mode) = self.webhook_mode else { return };
        for LogRecord { from, headers, .. } in records {
            let Some(hw) = hw_header(headers) else { continue };
            let earlier = self.generations.insert(from.clone(), hw.generation);
            if earlier.is_none_or(|it| it == hw.generation || self.was_handed_over(it)) {
                continue;
            }

            let (fact, code) = match mode {
                WebhookMode::Events => ("missed_changes", MISSED_CHANGES),
                // The source starts over with a snapshot.
                WebhookMode::Copy if hw.lane.is_none() => continue,
                WebhookMode::Copy => ("receiver_differs", Shortfall::RECEIVER_DIFFERS),
            };
            let what = format!(
                "the source of topic {} was moved to another position, or is not its only writer, \
                 so the receiver may have missed changes, or may get some again",
                from.topic
            );
            let subject = format!("{}@{}", from.topic, hw.generation);
            self.shortfall.add(fact, &CodedWarning::new(code, [subject], what));
        }
    }
}
