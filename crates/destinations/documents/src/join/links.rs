//! Keeps the indexes of a join's columns, and marks the documents that changed rows belong to.
//!
//! Each *node* but the root joins *inner* rows to the *outer* rows that contain them, and has an index for
//! each of these sides. An entry of an index is a *link*: a row's join value, followed by its id. A *mark* is
//! the id of a root row whose document must be sent again.
//!
//! A changed inner row records its old and its new join value. At the commit, these values are followed
//! towards the root, through the links as they are then. That finds every altered document. On the path from
//! its root to a changed row, take the first changed row: all links above it are the same before and after.

use highwater_keyed_sink::keyed::layer::Members;

use super::values::join_value;
use super::{Edge, Join, ROOT};
use crate::file::{Area, Entries, FileResult, Side};

/// The JSON of a row before and after a write. `None` means that the row does not exist.
pub(crate) struct RowChange<'a> {
    pub(crate) table: u32,
    pub(crate) id: &'a str,
    pub(crate) old: Option<&'a str>,
    pub(crate) new: Option<&'a str>,
}

impl Join {
    pub(super) fn links(&self, node: usize, side: Side) -> Area {
        Area::Links { root: self.root(), node, side }
    }

    fn changed_values(&self, node: usize) -> Area {
        Area::ChangedValues { root: self.root(), node }
    }

    /// Returns the node, its edge and the side of each index that has a table's rows.
    fn indexes_of(&self, table: u32) -> Vec<(usize, &Edge, Side)> {
        let mut indexes = Vec::new();
        for (node, edge) in self.edges() {
            if self.nodes[node].table == table {
                indexes.push((node, edge, Side::Inner));
            }
            if self.nodes[edge.outer_node].table == table {
                indexes.push((node, edge, Side::Outer));
            }
        }
        indexes
    }

    /// Updates the links of a written row, and records the change for each node that uses its table.
    pub(crate) fn note(&self, entries: &mut Entries<'_>, change: &RowChange<'_>) -> FileResult<()> {
        if change.table == self.root() {
            entries.add(Area::Marks(self.root()), change.id)?;
        }
        let indexes = self.indexes_of(change.table);
        if indexes.is_empty() {
            return Ok(());
        }

        let old_row = change.old.and_then(Members::parse);
        let new_row = change.new.and_then(Members::parse);
        for (node, edge, side) in indexes {
            let old = old_row.as_ref().and_then(|row| join_value(edge.columns(side), row));
            let new = new_row.as_ref().and_then(|row| join_value(edge.columns(side), row));
            // Any changed column of an inner row alters its documents, even if the join value is the same.
            if let Side::Inner = side {
                for value in old.iter().chain(&new) {
                    entries.add(self.changed_values(node), value)?;
                }
            }
            if old == new {
                continue;
            }

            if let Some(value) = old {
                entries.remove(self.links(node, side), &(value + change.id))?;
            }
            if let Some(value) = new {
                entries.add(self.links(node, side), &(value + change.id))?;
            }
        }
        Ok(())
    }

    /// Turns the noted changes of nested rows into marks of their documents.
    pub(crate) fn mark_documents(&self, entries: &mut Entries<'_>) -> FileResult<()> {
        // Inner nodes come first, because they add to the changes of outer ones.
        for (node, edge) in self.edges().rev() {
            entries.for_each_key(self.changed_values(node), "", |entries, value| {
                entries.remove(self.changed_values(node), value)?;
                entries.for_each_key(self.links(node, Side::Outer), value, |entries, id| {
                    self.note_changed_member(entries, edge.outer_node, id)
                })
            })?;
        }
        Ok(())
    }

    /// Passes on the change of a member of the row `id`: marks a root row, or else records the row's own
    /// join value for the next node towards the root.
    fn note_changed_member(
        &self,
        entries: &mut Entries<'_>,
        node: usize,
        id: &str,
    ) -> FileResult<()> {
        let Some(edge) = &self.nodes[node].edge else {
            return entries.add(Area::Marks(self.nodes[ROOT].table), id);
        };
        match self.stored_value(entries, node, id, edge, Side::Inner)? {
            Some(value) => entries.add(self.changed_values(node), &value),
            None => Ok(()),
        }
    }

    /// Returns the join value of a node's row.
    fn stored_value(
        &self,
        entries: &Entries<'_>,
        node: usize,
        id: &str,
        edge: &Edge,
        side: Side,
    ) -> FileResult<Option<String>> {
        let row = entries.get(Area::Rows(self.nodes[node].table), id)?;
        let members = row.as_deref().and_then(Members::parse);
        Ok(members.and_then(|row| join_value(edge.columns(side), &row)))
    }

    /// Indexes all rows, without marking any.
    pub(crate) fn link_all(&self, entries: &mut Entries<'_>) -> FileResult<()> {
        for (node, edge) in self.edges() {
            for (side, indexed) in [(Side::Inner, node), (Side::Outer, edge.outer_node)] {
                entries.for_each_key(
                    Area::Rows(self.nodes[indexed].table),
                    "",
                    |entries, id| match self.stored_value(entries, indexed, id, edge, side)? {
                        Some(value) => entries.add(self.links(node, side), &(value + id)),
                        None => Ok(()),
                    },
                )?;
            }
        }
        Ok(())
    }

    /// Removes the indexes. The marks stay, because they name the root rows that were deleted.
    pub(crate) fn unlink_all(&self, entries: &mut Entries<'_>) -> FileResult<()> {
        for (node, _) in self.edges() {
            entries.clear(self.links(node, Side::Inner))?;
            entries.clear(self.links(node, Side::Outer))?;
            entries.clear(self.changed_values(node))?;
        }
        Ok(())
    }
}
