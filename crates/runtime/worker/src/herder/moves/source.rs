//! Plans the move of a source's offsets.

use std::cmp::Ordering;
use std::sync::Arc;

use highwater_connector::{
    MoveTarget, RecordCount, RedeliveryCount, RedeliveryFilter, Retry, Routing, Tail,
    TopicPartition,
};
use highwater_kafka_client::KafkaError;

use super::Mover;
use super::description::Describer;
use super::log_scan::{LogScan, Tally};
use super::proposal::Consequences;
use super::target::{MoveRequest, Target};
use crate::herder::Refusal;
use crate::plan::{Plan, SourcePipeline};
use crate::plugins::no_response_error;
use crate::storage::{Move, PartitionMove};

/// Facts about a source's earlier output that limit how much of the log must be read to count the
/// records that a move repeats.
struct EarlierOutput {
    /// The time of the oldest backward offset move from which the connector is still catching up.
    /// See [`unfinished_rewind`].
    rewound_at_ms: Option<i64>,
    /// The log positions of the last records written before the source offset was stored. Records
    /// up to these positions are delivered again only if the offset is moved back.
    tail: Tail,
}

impl Mover {
    pub(super) async fn plan_source_move(
        &self,
        plan: &Plan,
        (request, target): (&MoveRequest, &Target),
        history: &[Move],
    ) -> Result<Consequences, Refusal> {
        let mut readers = plan.readers();
        let partitions: Vec<_> = readers.iter().map(|it| it.partition.clone()).collect();
        super::check_selection(&plan.name, &partitions, request, target)?;
        readers.retain(|it| request.selects(&it.partition));
        let stored = self.offsets.all(&plan.name).await?;
        let mut consequences = Consequences::new();
        for reader in readers {
            let partition = reader.partition.clone();
            let own = stored.iter().find(|it| it.partition == partition);
            let before = own.and_then(|it| it.offset.clone());
            // Only a task stores the generation mark, so the mark shows that one has run since the last move.
            let last_move = (history.first(), own.is_some_and(|it| it.mark.is_some()));
            let Some(target) = target.of(&partition, before.as_ref(), last_move) else { continue };
            let mut change = PartitionMove { partition, before, after: None };
            let written = EarlierOutput {
                rewound_at_ms: unfinished_rewind(&Describer::of(Some(plan)), history, &change),
                tail: own.map(|it| it.tail.clone()).unwrap_or_default(),
            };
            if consequences.refused.is_none() {
                self.plan_reader(reader, (&target, written), &mut change, &mut consequences)
                    .await?;
            }
            consequences.changes.push(change);
        }

        if consequences.refused.is_none() {
            consequences.effects.push(NEW_GENERATION.to_owned());
        }
        Ok(consequences)
    }

    async fn plan_reader(
        &self,
        planned: &Arc<SourcePipeline>,
        (target, mut written): (&MoveTarget, EarlierOutput),
        change: &mut PartitionMove,
        consequences: &mut Consequences,
    ) -> Result<(), Refusal> {
        let pipeline = planned.fresh(&self.shared.worker).await.map_err(Refusal::Connector)?;
        let limit = self.shared.worker.source_timeout;
        let current = change.before.as_ref();
        let asked = pipeline.connector.plan_move(&pipeline.config, current, target);
        let answer = tokio::time::timeout(limit, pipeline.redacted(asked)).await;
        let answer =
            answer.unwrap_or_else(|_| Err(no_response_error("a request to plan a move", limit)));
        let plan = match answer.map_err(|it| it.of(&pipeline.name).keeping(super::UNCHANGED)) {
            Ok(plan) => plan,
            Err(error) if error.retry == Retry::Backoff => return Err(Refusal::Source(error)),
            Err(error) if error.code == "REQUEST_INVALID" => return Err(Refusal::Connector(error)),
            Err(error) => {
                consequences.refused = Some(error);
                return Ok(());
            }
        };
        consequences
            .effects
            .extend(plan.effects.iter().map(|it| pipeline.redactor.text(it).to_string()));
        match plan.again {
            RedeliveryCount::Counted(count) => consequences.again.push(count),
            RedeliveryCount::InLog(filter) => {
                let offsets = plan.offset.as_ref().zip(current);
                let order =
                    offsets.and_then(|(to, from)| pipeline.connector.compare_offsets(to, from));
                // Records up to the tail can repeat only after a backward move. If there may be one, scan them too.
                if order.is_none_or(Ordering::is_lt) || written.rewound_at_ms.is_some() {
                    written.tail = Tail::default();
                }
                let counted = self.count_repeats(&pipeline, &filter, &written, consequences).await;
                counted.map_err(Refusal::Unread)?;
            }
        }

        // A start-over that has not run has delivered nothing, so its undo restores the earlier state.
        let has_position =
            current.is_some_and(|it| pipeline.connector.compare_offsets(it, it).is_some());
        let is_restored =
            matches!(target, MoveTarget::Previous { is_intact: true, .. }) && !has_position;
        consequences.skipped.push(if is_restored && plan.offset.is_some() {
            RecordCount::Exact(0)
        } else {
            plan.skipped
        });
        consequences.has_snapshot = plan.has_snapshot;
        (change.after, consequences.undo) = (plan.offset, plan.undo);
        Ok(())
    }

    async fn count_repeats(
        &self,
        pipeline: &SourcePipeline,
        filter: &RedeliveryFilter,
        written: &EarlierOutput,
        consequences: &mut Consequences,
    ) -> Result<(), KafkaError> {
        let cluster = &self.shared.cluster;
        let used = self.shared.active_topics.of(&pipeline.name);
        let scan = LogScan::new(&cluster.reader);
        let mut truncated = 0;
        let mut topics = cluster.admin.topics().await?;
        topics.retain(|it| holds_changes(pipeline, &it.name, used.contains(&it.name)));
        for topic in topics {
            let config = cluster.admin.topic_config(&topic.name).await?;
            let is_compacted =
                config.get("cleanup.policy").is_some_and(|it| it.contains("compact"));
            for partition in 0..topic.partitions {
                let at = TopicPartition::new(topic.name.as_str(), partition);
                let mut tally = Tally::new(written.rewound_at_ms);
                let last = written
                    .tail
                    .0
                    .iter()
                    .find(|it| it.topic == topic.name && it.partition == partition);
                let floor = last.map_or(0, |it| it.offset.saturating_add(1));
                consequences.again.push(
                    match scan.repeats((&at, floor), filter, &mut tally).await? {
                        RecordCount::Exact(records) if is_compacted && records > 0 => {
                            let why =
                                format!("Compaction may have removed records of {}.", topic.name);
                            RecordCount::AtLeast(records, why)
                        }
                        count => count,
                    },
                );
                truncated += tally.truncated;
            }
        }

        consequences.effects.extend((truncated > 0).then(|| {
            format!(
                "Transactions that were open at the new position are repeated without their earlier \
                 changes ({truncated} records)."
            )
        }));
        Ok(())
    }
}

const NEW_GENERATION: &str = "The records that follow have a new generation, so data streams, sinks \
    and Kafka clients receive repeated changes as new records.";

/// Returns true if `topic` holds the source's change records, rather than schemas or other
/// auxiliary records.
///
/// `is_used` is true if the connector has written to the topic. It identifies topics to which a
/// transform reroutes records.
fn holds_changes(pipeline: &SourcePipeline, topic: &str, is_used: bool) -> bool {
    let topics = &pipeline.topics;
    let is_side = topics.schema.as_deref() == Some(topic)
        || topics.side.iter().any(|it| it.name == topic)
        || pipeline.dead_letters.as_ref().is_some_and(|it| it.topic == topic);
    let is_routed = match &topics.routing {
        Routing::Trail(trail) => return trail == topic,
        Routing::Tables(prefix) => topic.strip_prefix(prefix).is_some_and(|it| it.starts_with('.')),
        Routing::Shared(topics) => topics.iter().any(|it| it == topic),
    };
    !is_side && (is_used || is_routed)
}

/// Returns the time of the oldest backward move after which the connector has not yet regained its
/// earlier position.
fn unfinished_rewind(describer: &Describer, history: &[Move], now: &PartitionMove) -> Option<i64> {
    let rewinds = history
        .iter()
        .filter(|moved| moved.changes.iter().any(|earlier| began_ahead(describer, earlier, now)));
    rewinds.map(|moved| moved.at_ms).min()
}

/// Returns true if the move `earlier` left a position that the partition of `now` has not regained.
fn began_ahead(describer: &Describer, earlier: &PartitionMove, now: &PartitionMove) -> bool {
    let offsets = earlier.before.as_ref().zip(now.before.as_ref());
    let order = offsets.and_then(|(then, now)| describer.compare(then, now));
    earlier.partition == now.partition && order == Some(Ordering::Greater)
}
