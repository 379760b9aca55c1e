//! Plans the move of a sink's offsets.

use std::ops::Range;
use std::sync::Arc;

use highwater_connector::{MoveTarget, RecordCount, TopicPartition};
use highwater_kafka_client::{OffsetReset, OffsetSpec, Subscription};

use super::Mover;
use super::log_scan::LogScan;
use super::proposal::Consequences;
use super::target::{MoveRequest, Target};
use crate::herder::offsets::{OFFSET, parse_entry, stored_offset};
use crate::herder::{Refusal, WantedOffset};
use crate::plan::SinkPipeline;
use crate::storage::{Move, PartitionMove};

impl Mover {
    pub(super) async fn plan_sink_move(
        &self,
        pipeline: &Arc<SinkPipeline>,
        (request, target): (&MoveRequest, &Target),
        history: &[Move],
    ) -> Result<Consequences, Refusal> {
        let cluster = &self.shared.cluster;
        let consumer = &pipeline.sink.consumer;
        let committed = self.offsets.of_sink(pipeline).await?;
        let mut topics = cluster.admin.topics().await.map_err(Refusal::Unread)?;
        topics.retain(|topic| match &consumer.subscription {
            Subscription::Topics(names) => names.contains(&topic.name),
            Subscription::Pattern { pattern, except } => {
                !topic.internal && !topic.name.starts_with(except) && pattern.is_match(&topic.name)
            }
        });
        topics.sort_by(|left, right| left.name.cmp(&right.name));
        let topic_partitions = topics.iter().flat_map(|topic| {
            (0..topic.partitions).map(|index| TopicPartition::new(topic.name.as_str(), index))
        });
        let topic_partitions: Vec<_> = topic_partitions.collect();
        let partitions: Vec<_> =
            topic_partitions.iter().map(|at| stored_offset(at, 0).partition).collect();
        super::check_selection(&pipeline.name, &partitions, request, target)?;
        let scan = LogScan::new(&cluster.reader);
        let mut consequences = Consequences::new();
        for (at, partition) in
            topic_partitions.iter().zip(partitions).filter(|it| request.selects(&it.1))
        {
            let own = committed.iter().find(|it| it.partition == partition);
            let before = own.and_then(|it| it.offset.clone());
            // `false`: a sink's offset does not show whether a task has run since the last move.
            let last_move = (history.first(), false);
            let Some(target) = target.of(&partition, before.as_ref(), last_move) else { continue };
            let extent = scan.extent(at).await.map_err(Refusal::Unread)?;
            let offset = resolve_offset(&scan, at, target, extent.end).await?;
            let retained = extent.start..=extent.end;
            if let Some(offset) = offset.filter(|it| !retained.contains(it)) {
                consequences.refused = Some(out_of_range(at, offset, &extent));
            } else {
                // A missing or deleted offset is replaced as `auto.offset.reset` says.
                let reset =
                    if consumer.reset == OffsetReset::Latest { extent.end } else { extent.start };
                let from = before.as_ref().and_then(|it| it.number(OFFSET));
                let [from, to] =
                    [from.filter(|it| retained.contains(it)), offset].map(|it| it.unwrap_or(reset));

                // One of the two ranges is empty, depending on the direction of the move.
                let again = match before {
                    Some(_) => scan.records(at, to..from).await.map_err(Refusal::Unread)?,
                    None => RecordCount::Exact(0),
                };
                let skipped = scan.records(at, from..to).await.map_err(Refusal::Unread)?;
                consequences.again.push(again);
                consequences.skipped.push(skipped);
            }
            let after = offset.and_then(|offset| stored_offset(at, offset).offset);
            consequences.changes.push(PartitionMove { partition, before, after });
        }
        "until retention deletes the records at the previous offsets"
            .clone_into(&mut consequences.undo);
        Ok(consequences)
    }
}

/// Returns the offset that a target means in one partition, or `None` for a reset. A time after the
/// last record means `end`.
async fn resolve_offset(
    scan: &LogScan<'_>,
    at: &TopicPartition,
    target: MoveTarget,
    end: i64,
) -> Result<Option<i64>, Refusal> {
    Ok(match target {
        MoveTarget::Delete | MoveTarget::Snapshot => None,
        MoveTarget::Time(time_us) => {
            // Negative timestamps have other meanings in the protocol.
            let found = scan.offset(at, OffsetSpec::Timestamp((time_us / 1000).max(0))).await;
            Some(found.map_err(Refusal::Unread)?.unwrap_or(end))
        }
        MoveTarget::Position(text) => Some(text.parse().map_err(|_| {
            let error = MoveTarget::invalid(&text, "an offset, an RFC 3339 time");
            Refusal::Connector(error.keeping(super::UNCHANGED))
        })?),
        MoveTarget::Offset(offset) | MoveTarget::Previous { offset, .. } => {
            parse_entry(&WantedOffset {
                partition: stored_offset(at, 0).partition,
                offset: Some(offset),
            })?
            .1
        }
    })
}

fn out_of_range(
    at: &TopicPartition,
    offset: i64,
    Range { start, end }: &Range<i64>,
) -> highwater_connector::ConnectorError {
    MoveTarget::refused(
        format!(
            "partition {at} has no offset {offset}: its oldest is {start}, and it ends at {end}"
        ),
        format!("specify an offset from {start} to {end}"),
    )
}
