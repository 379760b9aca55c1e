//! Notices that the source of a webhook with a mode was moved, also while the webhook did not run.

use std::collections::BTreeMap;

use highwater_cdc::decode::hw_header;
use highwater_connector::{Generation, LogRecord, TopicPartition};

use super::poll_loop::RunningSink;
use crate::plan::SinkPipeline;

/// The value of `http.mode`.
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
            _ => None,
        }
    }
}

/// The generation of each partition's latest record.
pub(crate) type Generations = BTreeMap<TopicPartition, Generation>;

impl RunningSink {
    pub(super) fn note_moves(&mut self, records: &[LogRecord]) {
        let Some(mode) = self.webhook_mode else { return };
        for LogRecord { from, headers, .. } in records {
            let Some(hw) = hw_header(headers) else { continue };
            let earlier = self.generations.insert(from.clone(), hw.generation);
            let fact = match mode {
                _ if earlier.is_none_or(|earlier| earlier == hw.generation) => continue,
                WebhookMode::Events => "missed_changes",
                // The source starts over with a snapshot.
                WebhookMode::Copy if hw.lane.is_none() => continue,
                WebhookMode::Copy => "receiver_differs",
            };
            let what = format!(
                "the source of topic {} was moved to another position, so the receiver may have \
                 missed changes, or may get some again",
                from.topic
            );
            self.shortfall.add((fact, what));
        }
    }
}
