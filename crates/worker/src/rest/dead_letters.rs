//! The routes that list, replay and dismiss a sink's dead letters.

use axum::Json;
use axum::extract::State;
use highwater_cdc::decode::key_columns;
use highwater_connector::Replay;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

use super::request::{Body, Form, Params, Segments, truth};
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

#[derive(Deserialize)]
pub(crate) struct Page {
    after: Option<String>,
    limit: Option<usize>,
    /// Whether resolved letters are listed too.
    #[serde(default, deserialize_with = "truth")]
    all: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Selection {
    ids: Vec<String>,
}

impl Form for Selection {
    const FORM: &'static str = r#"{"ids": ["ID", …]}"#;
}

fn letter_id(text: &str) -> Result<LetterId, Refusal> {
    LetterId::parse(text).ok_or_else(|| {
        Refusal::BadRequest(format!("{text:.40} is not the id of a dead letter, such as 7 or 1:7"))
    })
}

fn checked_count(count: usize) -> Result<usize, Refusal> {
    let invalid =
        || Refusal::BadRequest(format!("A request takes 1 to {MAX_LETTERS} dead letters"));
    (1..=MAX_LETTERS).contains(&count).then_some(count).ok_or_else(invalid)
}

pub(crate) async fn list(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(page): Params<Page>,
) -> Answer {
    let limit = checked_count(page.limit.unwrap_or(DEFAULT_LETTERS))?;
    let from = page.after.as_deref().map(letter_id).transpose()?.map(LetterId::next);
    let (queue, mut letters) = (herder.dead_letter_queue(&name).await?, Vec::new());
    let mut add = |letter| {
        letters.push(letter_json(&letter));
        letters.len() <= limit
    };
    queue.scan(from.unwrap_or_default(), page.all, &mut add).await.map_err(Refusal::Unread)?;
    let has_more = letters.len() > limit;
    letters.truncate(limit);
    let pending = herder.count_dead_letters(&name).await?;
    let sink = herder.sink_pipeline(&name)?;
    let replay = match sink.connector.replay(&sink.config) {
        Replay::Unsupported(_) => "unsupported",
        Replay::Resend(_) => "resend",
        Replay::Reread { .. } => "reread",
    };
    Ok(Json(json!({
        "topic": queue.topic,
        "pending": pending.to_string(),
        "replay": replay,
        "next": letters.last().filter(|_| has_more).map(|last| &last["id"]),
        "dead_letters": letters,
    })))
}

fn letter_json(letter: &Letter) -> Value {
    let cause = letter.cause.as_ref();
    let key = letter.record.key.as_deref().map(|key| {
        let key = key_columns(key).map_or(key, |columns| columns.get().as_bytes());
        String::from_utf8_lossy(&key[..key.len().min(MAX_KEY_BYTES)])
    });
    json!({
        "id": letter.id.to_string(),
        "at": Timestamp::from_millisecond(letter.record.timestamp).ok().map(|at| format!("{at:.0}")),
        "state": if letter.is_resolved { "resolved" } else { "pending" },
        "code": cause.map(|cause| &cause.code),
        "what": cause.map(|cause| &cause.what),
        "topic": cause.map(|cause| &cause.origin.topic),
        "partition": cause.map(|cause| cause.origin.partition),
        "offset": cause.map(|cause| cause.origin.offset.to_string()),
        "table": letter.change().and_then(|change| change.table),
        "key": key,
    })
}

pub(crate) async fn replay(
    State(herder): App,
    Segments(name): Segments<String>,
    Body(selection): Body<Selection>,
) -> Answer {
    resolve(&herder, &name, &selection, Resolution::Replay).await
}

pub(crate) async fn dismiss(
    State(herder): App,
    Segments(name): Segments<String>,
    Body(selection): Body<Selection>,
) -> Answer {
    resolve(&herder, &name, &selection, Resolution::Dismiss).await
}

async fn resolve(
    herder: &Herder,
    name: &str,
    Selection { ids }: &Selection,
    resolution: Resolution,
) -> Answer {
    checked_count(ids.len())?;
    let ids = ids.iter().map(|id| letter_id(id)).collect::<Result<_, _>>()?;
    let outcomes = Box::pin(herder.resolve_dead_letters(name, &ids, resolution)).await?;
    let note = outcomes.values().find_map(|outcome| match outcome {
        LetterOutcome::Delivered => Some(OUT_OF_ORDER),
        LetterOutcome::Requested(_) => Some(READ_AGAIN),
        _ => None,
    });
    let results = outcomes.iter().map(|(id, outcome)| {
        let mut result = json!(outcome);
        result["id"] = id.to_string().into();
        result
    });
    let remaining: Value =
        ids.iter().filter(|id| !outcomes.contains_key(id)).map(LetterId::to_string).collect();
    Ok(Json(json!({ "note": note, "remaining": remaining, "results": results.collect::<Value>() })))
}
