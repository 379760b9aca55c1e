//! Detects deletes and updates that triggered foreign key actions, such as `ON DELETE CASCADE`,
//! whose effects are missing from the source's log.

use std::sync::Arc;

use highwater_cdc::apply::{reached_keys, runs_action};
use highwater_cdc::decode::Operation;
use highwater_connector::{Cascade, CascadeColumn};

use super::{Cell, DecodedEvent, Row, Shape};

/// The foreign keys whose actions, such as `ON DELETE CASCADE`, a change to one source table can
/// trigger. The source does not log the resulting changes to child rows.
#[derive(Debug)]
pub(crate) struct Cascades {
    /// The id of the source table whose changes trigger the foreign key actions. It has the same
    /// form as [`Cascade::parent_id`].
    pub(crate) table_id: String,
    pub(crate) keys: Vec<SourceForeignKey>,
}

/// A foreign key in the source database, with the id and name needed to find its child table in the
/// target.
#[derive(Debug)]
pub(crate) struct SourceForeignKey {
    pub(crate) source: Cascade,
    /// The id under which the sink stores the child table's `Mapping`.
    pub(crate) mapping_id: String,
    /// The name of the foreign key's child table, in the form of a `Shape` without columns.
    pub(crate) child: Arc<Shape>,
}

impl Cascades {
    /// Returns the foreign keys whose parent is the table `id`, each with its index in `keys`.
    pub(crate) fn referring_to(
        &self,
        id: &str,
    ) -> impl Iterator<Item = (usize, &SourceForeignKey)> {
        self.keys.iter().enumerate().filter(move |(_, key)| key.source.parent_id == id)
    }

    /// Returns the indexes of the foreign key `first` and of every foreign key whose action it can
    /// trigger, directly or indirectly.
    pub(crate) fn reached_from(&self, first: usize) -> Vec<usize> {
        reached_keys(&self.keys.iter().map(|key| &key.source).collect::<Vec<_>>(), first)
    }
}

/// A delete or update of a parent row, which may have triggered foreign key actions on child rows.
#[derive(Debug, Clone)]
pub(crate) struct ParentChange {
    pub(crate) cascades: Arc<Cascades>,
    /// The foreign keys whose actions this change triggered, as indexes into `Cascades::keys`.
    pub(crate) acting: Vec<usize>,
    pub(crate) old: Row,
    /// The row after an update. `None` for a delete.
    pub(crate) new: Option<Row>,
    /// Whether the change comes from a trail: a single topic that also has the child tables'
    /// records, in the source's order.
    pub(crate) is_trail: bool,
    /// Whether only the actions are applied, because the row failed the destination's condition.
    pub(crate) is_cascade_only: bool,
}

impl ParentChange {
    /// Builds the parent row change for an event, or returns `None` if the event triggered no
    /// foreign key action.
    ///
    /// `changes_key` is true if the event is the delete half of a primary key change on a per-table
    /// topic.
    pub(super) fn of(event: &DecodedEvent, changes_key: bool) -> Option<Box<Self>> {
        let shape = &event.shape;
        let cascades = event.shape.cascades.as_ref()?;
        let old = event.before.as_ref()?;
        let new = match event.operation {
            // The new key is in another record, so the change counts as an update to NULL.
            Operation::Delete if changes_key => Some(&vec![Cell::Null; old.len()]),
            Operation::Delete => None,
            Operation::Update => Some(event.after.as_ref()?),
            _ => return None,
        };

        let acts =
            |key| runs_action(key, old, new.map(Vec::as_slice), |column| shape.index_of(column));
        let acting = cascades.referring_to(&cascades.table_id).filter(|(_, key)| acts(&key.source));
        let acting: Vec<_> = acting.map(|(index, _)| index).collect();
        if acting.is_empty() {
            return None;
        }

        let complete_cell =
            |(new, old): (&Cell, &Cell)| if *new == Cell::Missing { old } else { new }.clone();
        let new = new.map(|new| new.iter().zip(old).map(complete_cell).collect());
        let cascades = Arc::clone(cascades);
        let old = old.clone();
        Some(Box::new(Self {
            cascades,
            acting,
            old,
            new,
            is_trail: event.is_trail,
            is_cascade_only: false,
        }))
    }
}

impl Shape {
    /// Returns the index in this shape of the foreign key column `wanted`, or `None` if the sink
    /// does not write that column.
    pub(crate) fn index_of(&self, wanted: &CascadeColumn) -> Option<usize> {
        self.columns.iter().position(|column| column.id.as_ref() == Some(&wanted.id))
    }
}
