//! Formats offsets and offset moves as readable text, for previews and for the move history. No
//! I/O.

use std::cmp::Ordering;
use std::sync::Arc;

use highwater_api::moves::{MoveDirection, MovePosition};
use highwater_connector::{SourceConnector, SourceOffset, SourcePartition};
use serde_json::Map;

use super::target::text;
use crate::herder::offsets::{OFFSET, PARTITION, TOPIC};
use crate::plan::Plan;
use crate::storage::PartitionMove;

/// Maximum number of partitions whose offsets are described in words.
const MAX_DESCRIBED: usize = 20;

/// The direction in which an operator moves a connector's offsets.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Direction {
    Back,
    Forward,
    Same,
    Reset,
    Unknown,
}

impl Direction {
    pub(super) const fn reported(self) -> MoveDirection {
        match self {
            Self::Back => MoveDirection::Back,
            Self::Forward => MoveDirection::Forward,
            Self::Same => MoveDirection::Same,
            Self::Reset => MoveDirection::Reset,
            Self::Unknown => MoveDirection::Unknown,
        }
    }
}

/// A helper that formats and compares the offsets of one connector.
///
/// The field is the source connector that interprets the offsets. It is `None` for a sink or an
/// invalid configuration.
pub(super) struct Describer(Option<Arc<dyn SourceConnector>>);

impl Describer {
    pub(super) fn of(plan: Option<&Plan>) -> Self {
        let reader = plan.and_then(|plan| plan.readers().into_iter().next());
        Self(reader.map(|it| Arc::clone(&it.connector)))
    }

    fn position(&self, offset: Option<&SourceOffset>) -> Option<String> {
        match &self.0 {
            Some(source) => source.position_text(offset?),
            None => offset?.0.get(OFFSET).map(text),
        }
    }

    /// Formats an offset for a message: as a readable position if it has one, or else as its raw
    /// fields.
    pub(super) fn place(&self, offset: Option<&SourceOffset>) -> String {
        let Some(stored) = offset else { return "no offset".to_owned() };
        self.position(offset).unwrap_or_else(|| stored.to_string())
    }

    pub(super) fn compare(&self, left: &SourceOffset, right: &SourceOffset) -> Option<Ordering> {
        match &self.0 {
            Some(source) => source.compare_offsets(left, right),
            None => Some(left.number(OFFSET)?.cmp(&right.number(OFFSET)?)),
        }
    }

    pub(super) fn direction(&self, changes: &[PartitionMove]) -> Direction {
        let each = changes.iter().map(|change| match (&change.before, &change.after) {
            (_, None) => Direction::Reset,
            (None, _) => Direction::Unknown,
            (Some(before), Some(after)) => match self.compare(after, before) {
                Some(Ordering::Less) => Direction::Back,
                Some(Ordering::Equal) => Direction::Same,
                Some(Ordering::Greater) => Direction::Forward,
                None => Direction::Unknown,
            },
        });
        each.filter(|it| *it != Direction::Same)
            .reduce(|left, right| if left == right { left } else { Direction::Unknown })
            .unwrap_or(Direction::Same)
    }

    /// Returns the start of a sentence, such as "Move back from 7 to 3".
    pub(super) fn headline(&self, changes: &[PartitionMove], direction: Direction) -> String {
        let direction_word = match direction {
            Direction::Back => " back",
            Direction::Forward => " forward",
            _ => "",
        };
        let [PartitionMove { before, after, .. }] = changes else {
            let verb = if direction == Direction::Reset { "Reset" } else { "Move" };
            return format!("{verb} {} offsets{direction_word}", changes.len());
        };

        let from = self.place(before.as_ref());
        let to = self.place(after.as_ref());
        match direction {
            Direction::Reset if before.is_none() => "Start over".to_owned(),
            Direction::Reset => format!("Start over instead of resuming from {from}"),
            Direction::Same => format!("Stay at {to}"),
            _ => format!("Move{direction_word} from {from} to {to}"),
        }
    }

    fn words(&self, offset: Option<&SourceOffset>) -> Vec<String> {
        let Some(stored) = offset else {
            return vec!["No offset is stored, so it starts like a new connector.".to_owned()];
        };
        let words = self.0.as_ref().map(|source| source.explain(stored)).unwrap_or_default();
        if words.is_empty() {
            vec![format!("It resumes at {}.", self.place(offset))]
        } else {
            words
        }
    }

    /// Describes a connector's offsets before or after a move.
    /// `side` selects the old or the new offsets.
    ///
    /// Every offset value is a string. With several partitions, `offset` maps each partition to its
    /// position.
    pub(super) fn side(
        &self,
        changes: &[PartitionMove],
        side: fn(&PartitionMove) -> Option<&SourceOffset>,
    ) -> MovePosition {
        if let [change] = changes {
            let offset = side(change);
            let fields = offset.map(|offset| {
                let fields =
                    offset.0.iter().map(|(name, value)| (name.clone(), text(value).into()));
                fields.collect::<Map<_, _>>()
            });
            let position = self.position(offset);
            return MovePosition { words: self.words(offset), offset: fields, position };
        }

        let described = changes.iter().take(MAX_DESCRIBED);
        let mut words: Vec<_> = described
            .map(|it| format!("{}: {}", label(&it.partition), self.words(side(it)).join(" ")))
            .collect();
        let more = changes.len().saturating_sub(MAX_DESCRIBED);
        words.extend((more > 0).then(|| format!("{more} more partitions are not described.")));
        let stored = changes.iter().filter(|it| side(it).is_some());
        let positions: Map<_, _> =
            stored.map(|it| (label(&it.partition), self.place(side(it)).into())).collect();
        MovePosition {
            words,
            offset: (!positions.is_empty()).then_some(positions),
            ..Default::default()
        }
    }
}

/// Names a partition, as `lines-0` for a sink and by its fields for a source.
pub(super) fn label(partition: &SourcePartition) -> String {
    if let Some((topic, index)) = partition.0.get(TOPIC).zip(partition.0.get(PARTITION)) {
        return format!("{}-{}", text(topic), text(index));
    }
    let fields = partition.0.iter().map(|(name, value)| format!("{name}={}", text(value)));
    fields.collect::<Vec<_>>().join(" ")
}
