//! The routes that list, replay and dismiss a sink's dead letters.

use axum::Json;
use axum::extract::State;
use highwater_api::delivery::{
    DeadLetter, DeadLetterIds, DeadLetterQuery, DeadLetterResults, DeadLetters, LetterResolution,
    LetterResult, LetterState, ReplayMethod,
};
use highwater_cdc::decode::key_columns;
use highwater_connector::Replay;
use jiff::Timestamp;

use super::request::{Body, Form, Params, Segments};
use super::{Answer, App};
use crate::dead_letters::{Letter, LetterId};
use crate::herder::{Herder, LetterOutcome, Refusal, Resolution};

pub(crate) const LIST: &str = "/highwater/v1/connectors/{connector}/dead-letters";
pub(crate) const REPLAY: &str = "/highwater/v1/connectors/{connector}/dead-letters/replay";
pub(crate) const DISMISS: &str = "/highwater/v1/connectors/{connector}/dead-letters/dismiss";

const DEFAULT_LETTERS: usize = 50;
const MAX_LETTERS: usize = 500;
const MAX_KEY_BYTES: usize = 500;

const OUT_OF_ORDER: &str = "A replay is out of order: the receiver may already have newer changes \
    of these rows. Each request has the header highwater-replay: true.";
const READ_AGAIN: &str = "The source reads the current rows, so no newer row is overwritten. Every \
    consumer of its topic receives them. The letters stay pending until the read completes. \
    A row that fails again becomes a new dead letter.";

impl Form for DeadLetterIds {
    const FORM: &'static str = r#"{"ids": ["ID", …]}"#;
}

fn letter_id(text: &str) -> Result<LetterId, Refusal> {
    LetterId::parse(text).ok_or_else(|| {
        Refusal::BadRequest(format!("{text:.40} is not the id of a dead letter, such as 7 or 1:7"))
    })
}

fn checked_count(count: usize) -> Result<usize, Refusal> {
    if (1..=MAX_LETTERS).contains(&count) {
        Ok(count)
    } else {
        Err(Refusal::BadRequest(format!("A request takes 1 to {MAX_LETTERS} dead letters")))
    }
}

pub(crate) async fn list(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(page): Params<DeadLetterQuery>,
) -> Answer<DeadLetters> {
    let limit = checked_count(page.limit.unwrap_or(DEFAULT_LETTERS))?;
    let from = page.after.as_deref().map(letter_id).transpose()?.map(LetterId::next);
    let queue = herder.dead_letters.queue(&name).await?;
    let mut letters = Vec::new();
    queue
        .scan(from.unwrap_or_default(), page.all, &mut |letter| {
            letters.push(to_response(&letter));
            // Read one letter beyond the limit, to find out whether another page follows.
            letters.len() <= limit
        })
        .await
        .map_err(Refusal::Unread)?;
    let has_more = letters.len() > limit;
    letters.truncate(limit);
    let next = if has_more { letters.last().map(|last| last.id.clone()) } else { None };
    let pending = herder.dead_letters.count(&name).await?;
    let sink = herder.registry.sink_pipeline(&name)?;
    let replay = match sink.connector.replay(&sink.config) {
        Replay::Unsupported(_) => ReplayMethod::Unsupported,
        Replay::Resend(_) => ReplayMethod::Resend,
        Replay::Reread { .. } => ReplayMethod::Reread,
    };
    Ok(Json(DeadLetters {
        topic: queue.topic.clone(),
        pending: pending.to_string(),
        replay,
        next,
        dead_letters: letters,
    }))
}

fn to_response(letter: &Letter) -> DeadLetter {
    let cause = letter.cause.as_ref();
    let key = letter.record.key.as_deref().map(|key| {
        let key = key_columns(key).map_or(key, |columns| columns.get().as_bytes());
        String::from_utf8_lossy(&key[..key.len().min(MAX_KEY_BYTES)]).into_owned()
    });
    DeadLetter {
        id: letter.id.to_string(),
        at: Timestamp::from_millisecond(letter.record.timestamp).ok().map(|at| format!("{at:.0}")),
        state: if letter.is_resolved { LetterState::Resolved } else { LetterState::Pending },
        code: cause.map(|cause| cause.code.clone()),
        what: cause.map(|cause| cause.what.clone()),
        topic: cause.map(|cause| cause.origin.topic.clone()),
        partition: cause.map(|cause| cause.origin.partition),
        offset: cause.map(|cause| cause.origin.offset.to_string()),
        table: letter.change().and_then(|change| change.table),
        key,
    }
}

pub(crate) async fn replay(
    State(herder): App,
    Segments(name): Segments<String>,
    Body(selection): Body<DeadLetterIds>,
) -> Answer<DeadLetterResults> {
    resolve(&herder, &name, &selection, Resolution::Replay).await
}

pub(crate) async fn dismiss(
    State(herder): App,
    Segments(name): Segments<String>,
    Body(selection): Body<DeadLetterIds>,
) -> Answer<DeadLetterResults> {
    resolve(&herder, &name, &selection, Resolution::Dismiss).await
}

async fn resolve(
    herder: &Herder,
    name: &str,
    DeadLetterIds { ids, .. }: &DeadLetterIds,
    resolution: Resolution,
) -> Answer<DeadLetterResults> {
    checked_count(ids.len())?;
    let ids = ids.iter().map(|id| letter_id(id)).collect::<Result<_, _>>()?;
    let outcomes = Box::pin(herder.dead_letters.resolve(name, &ids, resolution)).await?;
    let note = outcomes.values().find_map(|outcome| match outcome {
        LetterOutcome::Delivered => Some(OUT_OF_ORDER),
        LetterOutcome::Requested(_) => Some(READ_AGAIN),
        _ => None,
    });
    let remaining = ids.iter().filter(|id| !outcomes.contains_key(id));
    Ok(Json(DeadLetterResults {
        note: note.map(str::to_owned),
        remaining: remaining.map(LetterId::to_string).collect(),
        results: outcomes.into_iter().map(|(id, outcome)| letter_result(id, outcome)).collect(),
    }))
}

fn letter_result(id: LetterId, outcome: LetterOutcome) -> LetterResult {
    let (state, detail) = match outcome {
        LetterOutcome::Delivered => (LetterResolution::Delivered, None),
        LetterOutcome::Excluded => (LetterResolution::Excluded, None),
        LetterOutcome::Requested(read) => (LetterResolution::Requested, Some(read)),
        LetterOutcome::Dismissed => (LetterResolution::Dismissed, None),
        LetterOutcome::Failed(cause) => (LetterResolution::Failed, Some(cause)),
    };
    LetterResult { state, detail, id: id.to_string() }
}
