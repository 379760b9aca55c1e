//! Determines the offset at which a connection starts, before the WebSocket upgrade. It runs the
//! log queries that the `position::resume` module asks for.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use highwater_cdc::decode::{DedupState, Operation, stated_format};
use highwater_kafka_client::{KafkaError, ListedOffset, OffsetSpec, ReadRecord, Watermarks};
use jiff::Timestamp;
use serde_json::json;
use tokio::sync::{Semaphore, watch};

use super::snapshot::{self, Snapshots};
use crate::api_error::ApiError;
use crate::config::Limits;
use crate::format::gap::Gap;
use crate::pipeline::bounds::{self, Bounds};
use crate::pipeline::snapshot_start::SnapshotStart;
use crate::pipeline::stream_context::StreamContext;
use crate::pipeline::transaction::Transactions;
use crate::position::fingerprint::Fingerprint;
use crate::position::query::{Begin, ConnectionRequest};
use crate::position::resume::{self, Decision, Epoch, LogState, RecordAtOffset};
use crate::position::shard::Shard;
use crate::position::time_lookup::{self, Lookup};
use crate::position::token::{RecordPosition, SnapshotsEnd, TokenError};
use crate::resource::qos::OnGone;
use crate::source::cursor::LastRead;
use crate::source::log::{Log, OFFSET_OUT_OF_RANGE, TopicPartition, decode};

/// Maximum number of steps in validating a client's resume position.
///
/// Validation normally needs at most two log queries. The queries are repeated if retention deletes
/// records meanwhile, and after a wait for the log to catch up.
const MAX_DECISION_STEPS: usize = 12;

/// The starting point of a connection, as reported to the client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Beginning {
    /// The kind of starting point that the client requested, such as `earliest` or `pos`.
    pub(crate) requested: &'static str,
    /// Offset of the first record that may be sent.
    pub(crate) offset: i64,
    /// Whether the requested history may hold values that its source hides today.
    pub(crate) has_hidden_values: bool,
}

/// A connection's starting point and its initial state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Start {
    pub(crate) begin: Beginning,
    pub(crate) dedup: DedupState,
    /// The record before the starting point, if there is one.
    pub(crate) last: Option<LastRead>,
    /// A resume token (`pos`) with which a client could reconnect at this starting point, if one
    /// can be issued.
    pub(crate) pos: Option<String>,
    pub(crate) gap: Option<Gap>,
    /// True if the client has lost a read permission since its resume token was issued.
    pub(crate) lacks_grant: bool,
    /// The transactions that are already open at the starting point.
    pub(crate) transactions: Transactions,
    /// The partition's last stable offset when the client connected. It is queried directly from
    /// the log, because the cached watermarks may be stale.
    pub(crate) end: i64,
    pub(crate) snapshots: Option<SnapshotStart>,
}

impl Start {
    fn new(requested: &'static str, offset: i64) -> Self {
        Self {
            begin: Beginning { requested, offset, has_hidden_values: false },
            dedup: DedupState::default(),
            last: None,
            pos: None,
            gap: None,
            lacks_grant: false,
            transactions: Transactions::default(),
            end: offset,
            snapshots: None,
        }
    }
}

/// Resolves the starting point of one connection.
pub(crate) struct StartResolver<'a> {
    pub(crate) log: &'a Arc<dyn Log>,
    pub(crate) context: &'a StreamContext,
    pub(crate) limits: &'a Limits,
    scans: &'a Semaphore,
    snapshots: Option<Snapshots<'a>>,
    watermarks: watch::Receiver<Watermarks>,
    /// The last stable offset from the most recent query.
    end: i64,
}

impl<'a> StartResolver<'a> {
    pub(crate) async fn new(
        log: &'a Arc<dyn Log>,
        context: &'a StreamContext,
        limits: &'a Limits,
        scans: &'a Semaphore,
    ) -> Result<Self, ApiError> {
        let watermarks =
            log.watch(&context.source).await.map_err(|error| unavailable(context, error))?;
        Ok(Self { log, context, limits, scans, snapshots: None, watermarks, end: 0 })
    }

    pub(super) fn with_snapshots(self, snapshots: Snapshots<'a>) -> Self {
        Self { snapshots: Some(snapshots), ..self }
    }

    /// Resolves the requested starting point.
    ///
    /// # Errors
    /// Fails if the position or time is rejected, or the log is unavailable.
    pub(crate) async fn start(&mut self, request: &ConnectionRequest) -> Result<Start, ApiError> {
        let start = match &request.begin {
            Begin::Earliest => Ok(self.earliest().await?),
            Begin::Snapshot => Ok(self.snapshot().await?),
            Begin::Now => self.now().await,
            Begin::Time(time) => self.at(*time, request.on_gone).await,
            Begin::Position(token) => self.resume(token, request.on_gone).await,
        };
        match start {
            Err(error) if matches!(error.status, StatusCode::CONFLICT | StatusCode::GONE) => {
                let positions = self.bounds().await.map(|bounds| Box::new(json!(bounds)));
                Err(ApiError { positions, ..error })
            }
            decided => decided.map(|start| Start { end: self.end, ..start }),
        }
    }

    /// Returns the partition's latest cached watermarks, without querying the log.
    fn watermarks(&mut self) -> Watermarks {
        *self.watermarks.borrow_and_update()
    }

    /// Returns the first offset at which the stream may start a consumer.
    async fn floor(&self) -> Result<i64, ApiError> {
        match self.snapshots {
            Some(snapshots) => snapshots.floor().await,
            None => Ok(0),
        }
    }

    async fn earliest(&mut self) -> Result<Start, ApiError> {
        let floor = self.floor().await?;
        let watermarks = self.query_watermarks().await?;
        // The oldest records are hidden from this stream, so start from snapshots instead.
        if watermarks.log_start < floor {
            return match self.snapshot().await {
                // Without a snapshot, the stream's metadata reports an incomplete history.
                Err(error) if error.status.is_client_error() => {
                    let _permit = self.scans.acquire().await.ok();
                    self.start_with_look_back(
                        "earliest",
                        Watermarks { last_stable: floor, ..watermarks },
                    )
                    .await
                }
                start => start,
            };
        }

        let mut start = Start::new("earliest", watermarks.log_start);
        if let Some(snapshots) = self.snapshots {
            start.begin.has_hidden_values = snapshots.has_hidden_values(start.begin.offset).await;
        }
        Ok(start)
    }

    async fn snapshot(&mut self) -> Result<Start, ApiError> {
        let snapshots = self.snapshots.ok_or_else(snapshot::unsupported)?;
        let found = snapshots.find().await?;
        let until = found.filter.until();
        let watermarks = self.query_watermarks().await?;
        if found.offset >= until {
            // The connection receives no table yet.
            let _permit = self.scans.acquire().await.ok();
            return self
                .start_with_look_back(
                    "snapshot",
                    Watermarks { last_stable: found.offset, ..watermarks },
                )
                .await;
        }

        self.end = self.end.max(until);
        let until =
            self.snapshots_end(until).await?.unwrap_or(SnapshotsEnd { offset: until, mark: None });
        Ok(Start {
            dedup: snapshots.dedup_at(found.offset).await?,
            snapshots: Some(SnapshotStart { until, filter: found.filter }),
            ..Start::new("snapshot", found.offset)
        })
    }

    async fn now(&mut self) -> Result<Start, ApiError> {
        // The semaphore is never closed.
        let _permit = self.scans.acquire().await.ok();
        let watermarks = self.query_watermarks().await?;
        self.start_with_look_back("now", watermarks).await
    }

    async fn at(&mut self, time: Timestamp, on_gone: OnGone) -> Result<Start, ApiError> {
        let floor = self.floor().await?;
        let _permit = self.scans.acquire().await.ok();
        let watermarks = self.query_watermarks().await?;
        let slack = self.limits.lookup_slack;
        let floor = floor.min(watermarks.last_stable);
        let found =
            time_lookup::by_time(self.log.as_ref(), &self.context.source, watermarks, time, slack)
                .await;
        let found = match found.map_err(|error| self.unavailable(error))? {
            // For this stream, the hidden records are as good as deleted.
            Lookup::At(offset) if offset < floor => Lookup::Gone,
            found => found,
        };
        match found {
            Lookup::At(last_stable) => {
                self.start_with_look_back("time", Watermarks { last_stable, ..watermarks }).await
            }
            Lookup::Gone if on_gone == OnGone::Fail => Err(time_gone(&self.context.stream, time)),
            Lookup::Gone => {
                let until = watermarks.log_start.max(floor);
                let gap = Some(Gap::Purged { after: -1, until });
                Ok(Start { gap, ..Start::new("time", until) })
            }
        }
    }

    /// Starts a connection at the offset `watermarks.last_stable`. The preceding records are scanned
    /// first, so that later duplicates of them can be suppressed.
    async fn start_with_look_back(
        &self,
        requested: &'static str,
        watermarks: Watermarks,
    ) -> Result<Start, ApiError> {
        let scanned =
            bounds::scan(self.log.as_ref(), self.context, watermarks, self.limits.look_back);
        let (dedup, transactions, last) = scanned.await.map_err(|error| self.unavailable(error))?;
        // Issue no `pos` inside a transaction, because a client resuming from it would not learn
        // that the beginning is missing.
        let boundary = if transactions.have_ended() { last.as_ref() } else { None };
        let pos = boundary.and_then(|last| self.context.pos_after(last, &dedup, None));
        let last =
            last.map(|ReadRecord { offset, leader_epoch, .. }| LastRead { offset, leader_epoch });
        Ok(Start {
            dedup,
            last,
            pos,
            transactions,
            ..Start::new(requested, watermarks.last_stable)
        })
    }

    async fn resume(&mut self, token: &str, on_gone: OnGone) -> Result<Start, ApiError> {
        let StreamContext { stream, source, contract, sealer, .. } = self.context;
        let opened = sealer.open(token).map_err(|fault| token_refused(stream, source, fault));
        let (position, dedup) = opened?;
        if position.contract != *contract {
            return Err(contract_changed(stream));
        }
        if position.shard != self.context.shard {
            return Err(wrong_shard(position.shard));
        }

        let lacks_grant = !self.context.has_grants_of(&position);
        if lacks_grant && on_gone == OnGone::Fail {
            return Err(grant_withdrawn(stream));
        }

        let decision = self.decide(&position).await?;
        let last = Some(LastRead { offset: position.offset, leader_epoch: position.leader_epoch });
        let mut start = match (decision, on_gone) {
            (Decision::Resume(next), _) => {
                let pos = (!lacks_grant).then(|| token.to_owned());
                Ok(Start { dedup, last, pos, lacks_grant, ..Start::new("pos", next) })
            }
            (Decision::Gone, OnGone::Next) => {
                Ok(Start { dedup, lacks_grant, ..self.start_after_gap(&position).await? })
            }
            (Decision::Gone, OnGone::Earliest) => {
                Ok(Start { lacks_grant, ..self.start_after_gap(&position).await? })
            }
            (decision, _) => {
                // The watched log start offset is only as recent as the last fetch.
                let watermarks = self.query_watermarks().await?;
                Err(position_refused(stream, &position, decision, watermarks))
            }
        }?;
        if let Some(until) = position.snapshots_until {
            self.confirm_snapshots(&position, until, start.begin.offset).await?;
            let snapshots = self.snapshots.ok_or_else(snapshot::unsupported)?;
            start.snapshots = Some(snapshots.resume(until, start.begin.offset).await?);
        }
        Ok(start)
    }

    /// Fails if the log has lost snapshots that a consumer at `next` has yet to read. The consumer
    /// has skipped the earlier changes of their tables, and would never get those rows.
    async fn confirm_snapshots(
        &mut self,
        position: &RecordPosition,
        until: SnapshotsEnd,
        next: i64,
    ) -> Result<(), ApiError> {
        let watermarks = self.query_watermarks().await?;
        let decision = if watermarks.last_stable < until.offset {
            Decision::AheadOfLog
        } else if next >= until.offset || self.snapshots_end(until.offset).await? == Some(until) {
            return Ok(());
        } else {
            Decision::HistoryChanged
        };
        let last = RecordPosition { offset: until.offset - 1, ..*position };
        Err(position_refused(&self.context.stream, &last, decision, watermarks))
    }

    /// Returns the end that tokens have for snapshots up to `until`, if snapshots can end there.
    async fn snapshots_end(&self, until: i64) -> Result<Option<SnapshotsEnd>, ApiError> {
        let fetched = self.log.fetch(&self.context.source, until - 1, 1).await;
        let fetched = fetched.map_err(|error| self.unavailable(error))?;
        let record = fetched.records.first().filter(|record| record.offset == until - 1);
        Ok(record.and_then(|record| {
            let change = decode(record).ok()?;
            // Release 0.3.0 states no format, and its tokens must stay as they are (rule S1). A token
            // without a fingerprint therefore never fits a record that a later release has written.
            let has_mark = stated_format(&record.headers).is_some()
                || self.snapshots.is_some_and(|it| it.stream.creation.fingerprints_snapshots);
            let mark = has_mark.then(|| self.context.fingerprint(record, &change));
            matches!(
                change.operation,
                Operation::SnapshotBegin | Operation::SnapshotEnd | Operation::Ddl
            )
            .then_some(SnapshotsEnd { offset: until, mark })
        }))
    }

    /// Describes the topic's oldest and newest records, or returns `None` if they cannot be read
    /// now.
    async fn bounds(&mut self) -> Option<Bounds> {
        let watermarks = self.query_watermarks().await.ok()?;
        let _permit = self.scans.acquire().await.ok()?;
        bounds::read(self.log.as_ref(), self.context, watermarks, self.limits.look_back).await.ok()
    }

    /// Starts a connection at the log start, and reports the deleted records as a gap.
    async fn start_after_gap(&mut self, position: &RecordPosition) -> Result<Start, ApiError> {
        let until = self.query_watermarks().await?.log_start;
        let gap = Some(Gap::Purged { after: position.offset, until });
        Ok(Start { gap, ..Start::new("pos", until) })
    }

    /// Decides whether a client can resume at `position`. Runs the log queries that [`resume::decide`]
    /// asks for until it returns a final decision.
    async fn decide(&mut self, position: &RecordPosition) -> Result<Decision, ApiError> {
        let mut facts =
            LogState { watermarks: self.query_watermarks().await?, ..LogState::default() };
        for _ in 0..MAX_DECISION_STEPS {
            match resume::decide(position, &facts) {
                Decision::AskRecord => match self.record_at(position).await? {
                    Some(found) => facts.record = Some(found),
                    // Retention deleted the position's offset in the meantime.
                    None => {
                        facts = LogState { watermarks: self.query_watermarks().await?, ..facts }
                    }
                },
                Decision::AskEpoch => facts.epoch = Some(self.epoch(position).await?),
                Decision::Hold => {
                    self.hold(position, self.limits.hold_ahead).await;
                    facts = LogState {
                        watermarks: self.watermarks(),
                        held: true,
                        ..LogState::default()
                    };
                }
                decision => return Ok(decision),
            }
        }

        Err(self.unavailable(KafkaError::Malformed {
            what: format!("the start and end offsets of {}", self.context.source),
            detail: "the offsets are inconsistent with the records that can be fetched".to_owned(),
        }))
    }

    /// Looks up the record at the position's offset. Returns `None` if the offset is no longer in
    /// the log.
    async fn record_at(
        &self,
        position: &RecordPosition,
    ) -> Result<Option<RecordAtOffset>, ApiError> {
        let fetched = match self.log.fetch(&self.context.source, position.offset, 1).await {
            Err(error) if error.code() == Some(OFFSET_OUT_OF_RANGE) => return Ok(None),
            other => other.map_err(|error| self.unavailable(error))?,
        };
        let record = fetched.records.first().filter(|record| record.offset == position.offset);
        let Some(record) = record else { return Ok(Some(RecordAtOffset::Nothing)) };
        let Ok(change) = decode(record) else { return Ok(Some(RecordAtOffset::Record(None))) };

        // The token of a record whose values the source has since hidden covers only its id.
        let mut fingerprint = Fingerprint::of(None, &change.id);
        if fingerprint != position.fingerprint {
            fingerprint = self.context.fingerprint(record, &change);
        }
        Ok(Some(RecordAtOffset::Record(Some(fingerprint))))
    }

    /// Queries the partition's watermarks directly from the log, because the cached watermarks may
    /// be slightly stale.
    async fn query_watermarks(&mut self) -> Result<Watermarks, ApiError> {
        let watermarks = self.watermarks();
        let earliest = self.list_offset(OffsetSpec::Earliest).await?;
        let latest = self.list_offset(OffsetSpec::Latest).await?;
        let log_start = earliest.map_or(watermarks.log_start, |found| found.offset);
        let last_stable = latest.map_or(watermarks.last_stable, |found| found.offset);
        let high_watermark = watermarks.high_watermark.max(last_stable);
        self.end = last_stable;
        Ok(Watermarks { log_start, high_watermark, last_stable })
    }

    async fn list_offset(&self, spec: OffsetSpec) -> Result<Option<ListedOffset>, ApiError> {
        let result = self.log.list_offset(&self.context.source, spec).await;
        result.map_err(|error| self.unavailable(error))
    }

    async fn epoch(&self, position: &RecordPosition) -> Result<Epoch, ApiError> {
        let end = self.log.epoch_end(&self.context.source, position.leader_epoch).await;
        let end = end.map_err(|error| self.unavailable(error))?;
        let latest = self.list_offset(OffsetSpec::Latest).await?;
        Ok(Epoch { end, current: latest.and_then(|latest| latest.leader_epoch) })
    }

    /// Waits up to `time` for the end of the log to advance past the resume position.
    async fn hold(&mut self, position: &RecordPosition, time: Duration) {
        let passed =
            self.watermarks.wait_for(|watermarks| watermarks.last_stable > position.offset);
        // The caller checks the watermarks afterwards, so a timeout needs no handling.
        let _ = tokio::time::timeout(time, passed).await;
    }

    fn unavailable(&self, error: KafkaError) -> ApiError {
        unavailable(self.context, error)
    }
}

fn unavailable(context: &StreamContext, error: KafkaError) -> ApiError {
    match error {
        KafkaError::UnknownPartition { .. } => ApiError::trail_missing(&context.source.topic),
        error => error.into(),
    }
}

fn time_gone(stream: &str, time: Timestamp) -> ApiError {
    ApiError::new(
        StatusCode::GONE,
        "time_gone",
        format!(
            "stream {stream} retains no records from before {time}, so records after that time may have been \
             deleted"
        ),
        "use begin=earliest or a later time, or add onGone=next to resume after the gap",
    )
}

fn grant_withdrawn(stream: &str) -> ApiError {
    ApiError::conflict(
        "grant_withdrawn",
        format!(
            "the position was issued under grants for stream {stream} that the user does not have"
        ),
        "ask an administrator to restore the grants, or add onGone=next to continue with the current grants",
    )
}

fn wrong_shard(issued: Option<Shard>) -> ApiError {
    let parameter =
        issued.map_or("no shard parameter".to_owned(), |shard| format!("shard={shard}"));
    ApiError::conflict(
        "wrong_shard",
        format!("the position was issued to a connection with {parameter}"),
        format!("reconnect with {parameter}, or start every shard again with begin=snapshot"),
    )
}

fn contract_changed(stream: &str) -> ApiError {
    ApiError::conflict(
        "contract_changed",
        format!(
            "the position was issued before the encoding, rules or masks of stream {stream} were changed"
        ),
        "restore the previous settings with PATCH, or use begin=earliest or begin=now and reconcile",
    )
}

fn token_refused(stream: &str, source: &TopicPartition, fault: TokenError) -> ApiError {
    const AGAIN: &str = "pass the pos exactly as it was received";
    match fault {
        TokenError::Damaged => ApiError::conflict(
            "position_damaged",
            "the position is damaged: it is not one that the server issued",
            AGAIN,
        ),
        TokenError::Version(version) => ApiError::conflict(
            "position_version",
            format!("the position has version {version}, which this release cannot read"),
            "connect to a server that runs the release that issued the position, or use begin=earliest or \
             begin=now",
        ),
        TokenError::OtherStream => ApiError::conflict(
            "wrong_stream",
            format!("the position was issued by a stream other than {stream}"),
            "use the position with the stream that issued it",
        ),
        TokenError::OtherTopic => ApiError::conflict(
            "wrong_topic",
            format!("the position was issued when {stream} read a topic other than {source}"),
            "restore the previous source with PATCH, or use begin=earliest or begin=now and reconcile",
        ),
        TokenError::TopicRemade => ApiError::conflict(
            "history_changed",
            format!(
                "the topic {} was deleted and recreated after the position was issued",
                source.topic
            ),
            "reconcile, then reconnect with begin=earliest",
        ),
    }
}

fn position_refused(
    stream: &str,
    position: &RecordPosition,
    decision: Decision,
    watermarks: Watermarks,
) -> ApiError {
    let offset = position.offset;
    match decision {
        Decision::Gone => ApiError::new(
            StatusCode::GONE,
            "position_gone",
            format!(
                "records after offset {offset} of stream {stream} were deleted; the oldest available offset \
                 is {}",
                watermarks.log_start
            ),
            "reconcile, then reconnect with begin=earliest; or add onGone=next to resume after the gap",
        ),
        Decision::AheadOfLog => ApiError::conflict(
            "ahead_of_log",
            format!(
                "the position is at offset {offset}, but the log of stream {stream} ends at {}",
                watermarks.last_stable
            ),
            "retry after the log has caught up; if the log was restored, reconcile and start over",
        ),
        _ => ApiError::conflict(
            "history_changed",
            format!(
                "the log of stream {stream} no longer contains the record that the position refers to at \
                 offset {offset}: the log was truncated or restored and has diverged"
            ),
            "reconcile, then reconnect with begin=earliest",
        ),
    }
}
