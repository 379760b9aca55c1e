//! Deciding where a connection begins, before it is upgraded: the I/O around `resume`.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use highwater_cdc::decode::DedupState;
use highwater_kafka::{KafkaError, ListedOffset, OffsetSpec, ReadRecord, Watermarks};
use jiff::Timestamp;
use tokio::sync::{Semaphore, watch};

use super::query::{Begin, ConnectionRequest};
use super::resume::{self, Decision, Epoch, Facts, Found};
use super::time_lookup::{self, Lookup};
use super::token::{Place, TokenFault};
use crate::api::bounds::{self, Bounds};
use crate::api::error::Refusal;
use crate::config::Limits;
use crate::format::gap::Gap;
use crate::format::metadata::Beginning;
use crate::pipeline::stream_context::View;
use crate::pipeline::transaction::Transactions;
use crate::resource::qos::OnGone;
use crate::source::cursor::LastRead;
use crate::source::log::{Log, OFFSET_OUT_OF_RANGE, TopicPartition, decode};

/// Questions that one decision takes, at most: two, asked again after a purge and after a wait.
const MOST_QUESTIONS: usize = 12;

/// Where a connection begins and what it knows there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Start {
    pub(crate) begin: Beginning,
    pub(crate) marks: DedupState,
    /// The record before, if there is one.
    pub(crate) last: Option<LastRead>,
    /// A position that begins here, too.
    pub(crate) pos: Option<String>,
    pub(crate) gap: Option<Gap>,
    /// Whether its position was given under a grant that is gone.
    pub(crate) lacks_grant: bool,
    /// Those that it begins inside of, not having had their beginnings.
    pub(crate) transactions: Transactions,
    /// The last stable offset when it was opened, as the log answered: the watch may still lag behind that.
    pub(crate) end: i64,
}

impl Start {
    fn new(requested: &'static str, offset: i64) -> Self {
        Self {
            begin: Beginning { requested, offset },
            marks: DedupState::default(),
            last: None,
            pos: None,
            gap: None,
            lacks_grant: false,
            transactions: Transactions::default(),
            end: offset,
        }
    }
}

/// Opens one connection to a trail.
pub(crate) struct Opening<'a> {
    pub(crate) log: &'a Arc<dyn Log>,
    pub(crate) view: &'a View,
    pub(crate) limits: &'a Limits,
    scans: &'a Semaphore,
    edges: watch::Receiver<Watermarks>,
    /// The last stable offset that the log answered last.
    end: i64,
}

impl<'a> Opening<'a> {
    pub(crate) async fn new(
        log: &'a Arc<dyn Log>,
        view: &'a View,
        limits: &'a Limits,
        scans: &'a Semaphore,
    ) -> Result<Self, Refusal> {
        let edges = log.watch(&view.source).await.map_err(|error| unavailable(view, &error))?;
        Ok(Self { log, view, limits, scans, edges, end: 0 })
    }

    /// Decides where the connection begins.
    ///
    /// # Errors
    /// Everything that can be refused.
    pub(crate) async fn start(&mut self, request: &ConnectionRequest) -> Result<Start, Refusal> {
        let start = match &request.begin {
            Begin::Earliest => Ok(Start::new("earliest", self.asked_edges().await?.log_start)),
            Begin::Now => self.now().await,
            Begin::Time(time) => self.at(*time, request.on_gone).await,
            Begin::Position(token) => self.resume(token, request.on_gone).await,
        };
        match start {
            Err(refusal) if matches!(refusal.status, StatusCode::CONFLICT | StatusCode::GONE) => {
                Err(refusal.with_positions(self.bounds().await))
            }
            decided => decided.map(|start| Start { end: self.end, ..start }),
        }
    }

    /// The edges as the log tells them now.
    fn edges(&mut self) -> Watermarks {
        *self.edges.borrow_and_update()
    }

    async fn now(&mut self) -> Result<Start, Refusal> {
        // The semaphore is never closed.
        let _place = self.scans.acquire().await.ok();
        let edges = self.asked_edges().await?;
        self.behind("now", edges).await
    }

    async fn at(&mut self, time: Timestamp, on_gone: OnGone) -> Result<Start, Refusal> {
        let _place = self.scans.acquire().await.ok();
        let (edges, slack) = (self.asked_edges().await?, self.limits.lookup_slack);
        let found =
            time_lookup::by_time(self.log.as_ref(), &self.view.source, edges, time, slack).await;
        match found.map_err(|error| self.unavailable(&error))? {
            Lookup::At(last_stable) => {
                self.behind("time", Watermarks { last_stable, ..edges }).await
            }
            Lookup::Gone if on_gone == OnGone::Fail => Err(time_gone(&self.view.stream, time)),
            Lookup::Gone => {
                let gap = Some(Gap::Purged { after: -1, until: edges.log_start });
                Ok(Start { gap, ..Start::new("time", edges.log_start) })
            }
        }
    }

    /// Behind what lies within the edges, knowing the marks there, so that a re-append of something
    /// older is recognised.
    async fn behind(&self, requested: &'static str, edges: Watermarks) -> Result<Start, Refusal> {
        let scanned = bounds::scan(self.log.as_ref(), self.view, edges, self.limits.look_back);
        let (marks, transactions, last) =
            scanned.await.map_err(|error| self.unavailable(&error))?;
        // Who resumed inside of a transaction would not be told that it lacks the beginning.
        let between = last.as_ref().filter(|_| transactions.have_ended());
        let pos = between.and_then(|last| self.view.pos_behind(last, &marks));
        let last =
            last.map(|ReadRecord { offset, leader_epoch, .. }| LastRead { offset, leader_epoch });
        Ok(Start { marks, last, pos, transactions, ..Start::new(requested, edges.last_stable) })
    }

    async fn resume(&mut self, token: &str, on_gone: OnGone) -> Result<Start, Refusal> {
        let View { stream, source, contract, sealer, .. } = self.view;
        let opened = sealer.open(token).map_err(|fault| token_refused(stream, source, fault));
        let (place, marks) = opened?;
        if place.contract != *contract {
            return Err(contract_changed(stream));
        }
        let lacks_grant = !self.view.has_grants_of(&place);
        if lacks_grant && on_gone == OnGone::Fail {
            return Err(grant_withdrawn(stream));
        }
        let decision = self.decide(&place).await?;
        let last = Some(LastRead { offset: place.offset, leader_epoch: place.leader_epoch });
        match (decision, on_gone) {
            (Decision::Resume(next), _) => {
                let pos = (!lacks_grant).then(|| token.to_owned());
                Ok(Start { marks, last, pos, lacks_grant, ..Start::new("pos", next) })
            }
            (Decision::Gone, OnGone::Next) => {
                Ok(Start { marks, lacks_grant, ..self.behind_gap(&place).await? })
            }
            (Decision::Gone, OnGone::Earliest) => {
                Ok(Start { lacks_grant, ..self.behind_gap(&place).await? })
            }
            (decision, _) => {
                // The watched edges know the log start only from the last fetch.
                let edges = self.asked_edges().await?;
                Err(position_refused(stream, &place, decision, edges))
            }
        }
    }

    /// What is retained; nothing when that cannot be read now.
    async fn bounds(&mut self) -> Option<Bounds> {
        let edges = self.asked_edges().await.ok()?;
        let _place = self.scans.acquire().await.ok()?;
        bounds::read(self.log.as_ref(), self.view, edges, self.limits.look_back).await.ok()
    }

    async fn behind_gap(&mut self, place: &Place) -> Result<Start, Refusal> {
        let until = self.asked_edges().await?.log_start;
        let gap = Some(Gap::Purged { after: place.offset, until });
        Ok(Start { gap, ..Start::new("pos", until) })
    }

    /// Asks the log until the decision stands.
    async fn decide(&mut self, place: &Place) -> Result<Decision, Refusal> {
        let mut facts = Facts { edges: self.asked_edges().await?, ..Facts::default() };
        for _ in 0..MOST_QUESTIONS {
            match resume::decide(place, &facts) {
                Decision::AskRecord => match self.found(place).await? {
                    Some(found) => facts.record = Some(found),
                    // Retention passed the position while it was being looked at.
                    None => facts = Facts { edges: self.asked_edges().await?, ..facts },
                },
                Decision::AskEpoch => facts.epoch = Some(self.epoch(place).await?),
                Decision::Hold => {
                    self.hold(place, self.limits.hold_ahead).await;
                    facts = Facts { edges: self.edges(), held: true, ..Facts::default() };
                }
                decision => return Ok(decision),
            }
        }
        Err(self.unavailable(&KafkaError::Malformed {
            what: format!("the edges of {}", self.view.source),
            detail: "they contradict what can be fetched".to_owned(),
        }))
    }

    /// What stands at the position's offset; `None` when the offset is not in the log any more.
    async fn found(&self, place: &Place) -> Result<Option<Found>, Refusal> {
        let fetched = match self.log.fetch(&self.view.source, place.offset, 1).await {
            Err(error) if error.code() == Some(OFFSET_OUT_OF_RANGE) => return Ok(None),
            other => other.map_err(|error| self.unavailable(&error))?,
        };
        let record = fetched.records.first().filter(|record| record.offset == place.offset);
        Ok(Some(match record {
            None => Found::Nothing,
            Some(record) => Found::Record(
                decode(record).ok().map(|change| self.view.fingerprint(record, &change)),
            ),
        }))
    }

    /// The edges by question, not by watch, which may lag a moment behind.
    async fn asked_edges(&mut self) -> Result<Watermarks, Refusal> {
        let edges = self.edges();
        let earliest = self.listed(OffsetSpec::Earliest).await?;
        let latest = self.listed(OffsetSpec::Latest).await?;
        let log_start = earliest.map_or(edges.log_start, |found| found.offset);
        let last_stable = latest.map_or(edges.last_stable, |found| found.offset);
        let high_watermark = edges.high_watermark.max(last_stable);
        self.end = last_stable;
        Ok(Watermarks { log_start, high_watermark, last_stable })
    }

    async fn listed(&self, spec: OffsetSpec) -> Result<Option<ListedOffset>, Refusal> {
        let listed = self.log.list_offset(&self.view.source, spec).await;
        listed.map_err(|error| self.unavailable(&error))
    }

    async fn epoch(&self, place: &Place) -> Result<Epoch, Refusal> {
        let end = self.log.epoch_end(&self.view.source, place.leader_epoch).await;
        let end = end.map_err(|error| self.unavailable(&error))?;
        let latest = self.listed(OffsetSpec::Latest).await?;
        Ok(Epoch { end, current: latest.and_then(|latest| latest.leader_epoch) })
    }

    /// Waits for the log to come past the position.
    async fn hold(&mut self, place: &Place, time: Duration) {
        let passed = self.edges.wait_for(|edges| edges.last_stable > place.offset);
        // Whether it came or not is read off the edges afterwards.
        let _ = tokio::time::timeout(time, passed).await;
    }

    fn unavailable(&self, error: &KafkaError) -> Refusal {
        unavailable(self.view, error)
    }
}

fn unavailable(view: &View, error: &KafkaError) -> Refusal {
    match error {
        KafkaError::UnknownPartition { .. } => Refusal::trail_missing(&view.source.topic),
        error => Refusal::log_unavailable(error),
    }
}

fn time_gone(stream: &str, time: Timestamp) -> Refusal {
    Refusal::new(
        StatusCode::GONE,
        "time_gone",
        format!(
            "stream {stream} keeps nothing from before {time}, so records since then may be gone"
        ),
        "begin at earliest or at a later time; or add onGone=next to go on behind the gap",
    )
}

fn grant_withdrawn(stream: &str) -> Refusal {
    Refusal::conflict(
        "grant_withdrawn",
        format!(
            "the position was given out under grants for stream {stream} that the user does not have"
        ),
        "ask for them again; or add onGone=next to go on with what is granted now",
    )
}

fn contract_changed(stream: &str) -> Refusal {
    Refusal::conflict(
        "contract_changed",
        format!(
            "the position was given out before encoding, rules or masks of stream {stream} were changed"
        ),
        "bring the old ones back by PATCH, or begin at earliest or now and reconcile",
    )
}

fn token_refused(stream: &str, source: &TopicPartition, fault: TokenFault) -> Refusal {
    const AGAIN: &str = "give back the pos exactly as it was received";
    match fault {
        TokenFault::Damaged => Refusal::conflict(
            "position_damaged",
            "the position is damaged: it is not one that was given out",
            AGAIN,
        ),
        TokenFault::Version(version) => Refusal::conflict(
            "position_version",
            format!("the position has version {version}, which this release cannot read"),
            "connect to a server of the release that gave it out, or begin at earliest or now",
        ),
        TokenFault::OtherStream => Refusal::conflict(
            "wrong_stream",
            format!("the position was given out by another stream than {stream}"),
            "use it with the stream that it came from",
        ),
        TokenFault::OtherTopic => Refusal::conflict(
            "wrong_topic",
            format!("the position was given out when {stream} read another topic than {source}"),
            "bring the old source back by PATCH, or begin at earliest or now and reconcile",
        ),
        TokenFault::TopicRemade => Refusal::conflict(
            "history_changed",
            format!(
                "the topic {} was deleted and made anew since the position was given out",
                source.topic
            ),
            "reconcile, then begin at earliest",
        ),
    }
}

fn position_refused(stream: &str, place: &Place, decision: Decision, edges: Watermarks) -> Refusal {
    let offset = place.offset;
    match decision {
        Decision::Gone => Refusal::new(
            StatusCode::GONE,
            "position_gone",
            format!(
                "records behind offset {offset} of stream {stream} are no longer kept: the oldest \
                 is {}",
                edges.log_start
            ),
            "reconcile, then begin at earliest; or add onGone=next to go on behind the gap",
        ),
        Decision::AheadOfLog => Refusal::conflict(
            "ahead_of_log",
            format!(
                "the position is at offset {offset} and the log of stream {stream} ends at {}",
                edges.last_stable
            ),
            "try again once the log has caught up; if it was restored, reconcile and begin anew",
        ),
        _ => Refusal::conflict(
            "history_changed",
            format!(
                "the log of stream {stream} no longer holds what the position was given for at \
                 offset {offset}: it was cut or restored and went on differently"
            ),
            "reconcile, then begin at earliest",
        ),
    }
}
