//! Recognizes the changes that ran foreign key actions which the source did not log.

use std::sync::Arc;

use highwater_cdc::decode::Operation;
use highwater_connector::{Cascade, CascadeColumn, KeyAction};

use super::{Cell, Event, Row, Shape};

/// The foreign keys with unlogged actions that a change of one source table can reach.
#[derive(Debug)]
pub(crate) struct Cascades {
    /// The id of that table, as [`Cascade::parent_id`] has it.
    pub(crate) table_id: String,
    pub(crate) keys: Vec<ForeignKey>,
}

/// A foreign key of the source, with the means to find its child table in the target.
#[derive(Debug)]
pub(crate) struct ForeignKey {
    pub(crate) source: Cascade,
    /// The id under which the sink stores the child table's `Mapping`.
    pub(crate) mapping_id: String,
    /// The child table's names, without columns.
    pub(crate) child: Arc<Shape>,
}

impl Cascades {
    /// Returns the keys that refer to a table, with their indexes in `keys`.
    pub(crate) fn referring_to(&self, id: &str) -> impl Iterator<Item = (usize, &ForeignKey)> {
        self.keys.iter().enumerate().filter(move |(_, key)| key.source.parent_id == id)
    }

    /// Returns the index `first`, and those of all keys that its actions can reach.
    pub(crate) fn reached_from(&self, first: usize) -> Vec<usize> {
        let (mut reached, mut next) = (vec![first], 0);
        while let Some(key) = reached.get(next).map(|index| &self.keys[*index].source) {
            let deletes = key.on_delete == KeyAction::Cascade;
            for (index, other) in self.referring_to(&key.table_id) {
                let is_set = |column| key.columns.is_empty() || key.columns.contains(column);
                let acts = deletes || other.source.parent_columns.iter().any(is_set);
                if acts && !reached.contains(&index) {
                    reached.push(index);
                }
            }
            next += 1;
        }
        reached
    }
}

/// A delete or an update of a row that child rows may refer to.
#[derive(Debug, Clone)]
pub(crate) struct ParentChange {
    pub(crate) cascades: Arc<Cascades>,
    /// The indexes of the keys whose actions the change ran.
    pub(crate) acting: Vec<usize>,
    pub(crate) old: Row,
    /// The row after an update. `None` for a delete.
    pub(crate) new: Option<Row>,
    /// Whether the records of the child tables are in the same topic, in the source's order.
    pub(crate) is_trail: bool,
}

impl ParentChange {
    /// Returns `None` if the event ran no foreign key action. `changes_key` is true for the delete
    /// with which a per-table topic begins a key change.
    pub(super) fn of(event: &Event, changes_key: bool) -> Option<Box<Self>> {
        let (shape, cascades) = (&event.shape, event.shape.cascades.as_ref()?);
        let old = event.before.as_ref()?;
        let new = match event.operation {
            Operation::Delete if changes_key => Some(&vec![Cell::Null; old.len()]),
            Operation::Delete => None,
            Operation::Update => Some(event.after.as_ref()?),
            _ => return None,
        };
        let acts = |key: &Cascade| {
            let Some(new) = new else { return key.on_delete != KeyAction::None };
            let may_change = |column: &CascadeColumn| {
                shape
                    .index_of(column)
                    .is_none_or(|at| new[at] != Cell::Missing && new[at] != old[at])
            };
            key.on_update != KeyAction::None
                && (key.parent_columns.is_empty() || key.parent_columns.iter().any(may_change))
        };
        let acting = cascades.referring_to(&cascades.table_id).filter(|(_, key)| acts(&key.source));
        let acting: Vec<_> = acting.map(|(index, _)| index).collect();
        if acting.is_empty() {
            return None;
        }
        let kept =
            |(new, old): (&Cell, &Cell)| if *new == Cell::Missing { old } else { new }.clone();
        let new = new.map(|new| new.iter().zip(old).map(kept).collect());
        let (cascades, old) = (Arc::clone(cascades), old.clone());
        Some(Box::new(Self { cascades, acting, old, new, is_trail: event.is_trail }))
    }
}

impl Shape {
    /// Returns the index of a foreign key's column, if the sink writes that column.
    pub(crate) fn index_of(&self, wanted: &CascadeColumn) -> Option<usize> {
        self.columns.iter().position(|column| column.id.as_ref() == Some(&wanted.id))
    }
}
