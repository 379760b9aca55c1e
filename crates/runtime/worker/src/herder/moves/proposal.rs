//! The preview of an offset move: its consequences, the confirmation that the operator must give,
//! and a hash that identifies the preview. No I/O.

use std::hash::{DefaultHasher, Hash, Hasher as _};

use highwater_api::moves::{Certainty, MoveCount, MoveNeeds, MovePlan, MovePosition};
use highwater_api::problem::ErrorObject;
use highwater_connector::{ConnectorError, RecordCount};
use serde_json::json;

use super::description::{Describer, Direction};
use crate::status::error_json;
use crate::storage::PartitionMove;

/// The number of hexadecimal digits in each of the two digests that form the hash of an offset
/// move's preview.
const HALF: usize = 8;

/// Maximum number of partitions whose explanations are shown for one count of repeated or skipped
/// records.
const MAX_SENTENCES: usize = 5;

/// The consequences of an offset move, summed over its partitions.
#[derive(Debug)]
pub(super) struct Consequences {
    pub(super) changes: Vec<PartitionMove>,
    pub(super) again: Vec<RecordCount>,
    pub(super) skipped: Vec<RecordCount>,
    /// Whether a new snapshot makes up for the skipped records.
    pub(super) has_snapshot: bool,
    pub(super) effects: Vec<String>,
    /// The condition under which the offset move can be undone, as text that completes the sentence
    /// "The move can be undone …".
    pub(super) undo: String,
    pub(super) refused: Option<ConnectorError>,
}

impl Consequences {
    pub(super) const fn new() -> Self {
        Self {
            changes: Vec::new(),
            again: Vec::new(),
            skipped: Vec::new(),
            has_snapshot: false,
            effects: Vec::new(),
            undo: String::new(),
            refused: None,
        }
    }
}

/// A planned offset move, as it is shown to the operator.
pub(super) struct Proposal {
    pub(super) describer: Describer,
    pub(super) consequences: Consequences,
    pub(super) direction: Direction,
    /// The digest of the connector's configuration and its last offset move. This digest is the
    /// first half of the plan's hash.
    pub(super) basis: String,
    /// Whether the operator wants the connector to run.
    pub(super) is_running: bool,
}

/// Returns a short hexadecimal digest, which forms one half of a plan's hash. The digest only
/// detects changes, and authorizes nothing.
pub(super) fn digest(value: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    format!("{:0HALF$x}", hasher.finish() >> 32)
}

fn total(counts: &[RecordCount]) -> RecordCount {
    let mut sum = 0;
    let mut is_known = true;
    let mut sentences = Vec::new();
    for count in counts {
        match count {
            RecordCount::Exact(records) => sum += records,
            RecordCount::AtLeast(records, why) => {
                sum += records;
                sentences.push(why.as_str());
            }
            RecordCount::Unknown(why) => {
                is_known = false;
                sentences.push(why);
            }
        }
    }

    sentences.dedup();
    sentences.truncate(MAX_SENTENCES);
    match (is_known, sentences.join(" ")) {
        (false, why) => RecordCount::Unknown(why),
        (true, why) if why.is_empty() => RecordCount::Exact(sum),
        (true, why) => RecordCount::AtLeast(sum, why),
    }
}

fn exact(counts: &[RecordCount]) -> Option<u64> {
    if let RecordCount::Exact(records) = total(counts) { Some(records) } else { None }
}

/// Returns the subject and verb of a sentence, such as "3 records are".
fn amount(count: &RecordCount) -> String {
    match count {
        RecordCount::Exact(0) => "no records are".to_owned(),
        RecordCount::Exact(1) => "1 record is".to_owned(),
        RecordCount::Exact(records) => format!("{records} records are"),
        RecordCount::AtLeast(records, _) => format!("at least {records} records are"),
        RecordCount::Unknown(_) => "an unknown number of records is".to_owned(),
    }
}

fn reported_count(count: &RecordCount, verb: &str) -> MoveCount {
    let mut sentence = format!("{} {verb}.", amount(count));
    sentence[..1].make_ascii_uppercase();
    let (records, certainty, words) = match count {
        RecordCount::Exact(records) => (Some(records), Certainty::Exact, sentence),
        RecordCount::AtLeast(records, why) => {
            (Some(records), Certainty::Estimate, format!("{sentence} {why}"))
        }
        RecordCount::Unknown(why) => (None, Certainty::Unknown, why.clone()),
    };
    MoveCount { records: records.map(u64::to_string), certainty, words }
}

impl Proposal {
    pub(super) fn summary(&self) -> String {
        let Consequences { changes, again, skipped, refused, .. } = &self.consequences;
        if let Some(error) = refused {
            return format!("The move is refused: {}.", error.what);
        }
        let headline = self.describer.headline(changes, self.direction);
        if self.consequences.has_snapshot {
            return headline + ".";
        }
        format!(
            "{headline}: {} delivered again, and {} skipped.",
            amount(&total(again)),
            amount(&total(skipped))
        )
    }

    fn target_positions(&self) -> Vec<String> {
        let changes = self.consequences.changes.iter();
        changes.map(|it| self.describer.place(it.after.as_ref())).collect()
    }

    /// Returns the text that the operator must enter to confirm that the move skips records, or
    /// `None` if no confirmation is needed.
    ///
    /// The text is the number of skipped records. If that number is not known, the text is the new
    /// position or `unknown`.
    pub(super) fn confirmation(&self) -> Option<String> {
        let Consequences { skipped, refused, .. } = &self.consequences;
        if refused.is_some() {
            return None;
        }
        match (exact(skipped), &self.target_positions()[..]) {
            (Some(0), _) => None,
            (Some(records), _) => Some(records.to_string()),
            (None, _) if self.consequences.has_snapshot => None,
            (None, _) if self.direction == Direction::Reset => Some("unknown".to_owned()),
            // Only a single readable position can be typed as the confirmation, and no list of fields.
            (None, [position]) if !position.contains(['=', '{']) => Some(position.clone()),
            (None, _) => Some("unknown".to_owned()),
        }
    }

    /// Returns the hash that identifies this planned offset move, or `None` if the move is
    /// rejected.
    ///
    /// The hash excludes the current offset, because a running connector can advance its offset
    /// without writing any record.
    pub(super) fn hash(&self) -> Option<String> {
        let Consequences { changes, again, skipped, refused, .. } = &self.consequences;
        let partitions: Vec<_> = changes.iter().map(|it| json!(it.partition).to_string()).collect();
        let outcome =
            (partitions, self.target_positions(), self.direction, exact(again), exact(skipped));
        refused.is_none().then(|| format!("{}{}", self.basis, digest(outcome)))
    }

    /// Returns true if `hash` comes from a preview that was created before the connector's latest
    /// offset move or configuration change.
    pub(super) fn has_other_basis(&self, hash: &str) -> bool {
        let is_hash = hash.len() == 2 * HALF && hash.bytes().all(|it| it.is_ascii_hexdigit());
        is_hash && !hash.starts_with(&self.basis)
    }

    pub(super) fn plan(&self, connector: &str) -> MovePlan {
        let Consequences { changes, again, skipped, effects, undo, refused, .. } =
            &self.consequences;
        let nothing = || RecordCount::Unknown("The move is refused.".to_owned());
        let [again, skipped] =
            [again, skipped].map(|it| if refused.is_some() { nothing() } else { total(it) });
        let (to, undo) = match refused {
            None => (
                self.describer.side(changes, |it| it.after.as_ref()),
                format!("The move can be undone with the target previous {undo}."),
            ),
            Some(_) => (MovePosition::default(), "There is nothing to undo.".to_owned()),
        };
        MovePlan {
            connector: connector.to_owned(),
            from: self.describer.side(changes, |it| it.before.as_ref()),
            to,
            direction: self.direction.reported(),
            summary: self.summary(),
            again: reported_count(&again, "delivered again"),
            skipped: reported_count(&skipped, "skipped"),
            effects: effects.clone(),
            undo,
            needs: MoveNeeds { allow_skip: self.confirmation() },
            running: self.is_running,
            refused: refused.as_ref().map(error_json).map(ErrorObject::of),
            hash: self.hash(),
        }
    }
}
