//! Tracks cascading foreign keys, which change rows of captured tables without row events in the
//! binary log.
//!
//! Consumers can often repeat such an action from the parent's row events. If they cannot, as when
//! the parent is not captured, they miss the changes of the child's rows.

use super::{Known, Tracker};
use crate::binlog::statement::Effect;
use crate::error::code;
use crate::name::TableName;
use crate::schema::Definition;
use crate::source::Context;

impl Tracker {
    /// Records in [`Self::cascading`] whether the table has cascading foreign keys. If the server
    /// logs row events for cascades, the keys need no tracking and are removed from `known`.
    ///
    /// `known` is the definition that is about to be stored, or `None` if the table is removed.
    pub(super) fn note_foreign_keys(
        &mut self,
        cx: &mut Context,
        name: &TableName,
        known: Option<&mut Known>,
    ) {
        // The stored definition is still the old one, so this describes the table's previous keys.
        let had_unrepeated_actions =
            self.cascading.contains(name) && !self.repeated_cascades(cx).contains(name);
        self.cascading.remove(name);

        // A removed table, a sequence and a table of unknown definition have no keys to track.
        let Some(Known::Exact(table) | Known::Later(table)) = known else { return };
        if self.catalog.logs_cascades {
            table.foreign_keys.clear();
        }
        if !table.foreign_keys.is_empty() {
            self.cascading.insert(name.clone());
        } else if had_unrepeated_actions {
            // The last cascading key is gone, but consumers may have missed its actions. The key
            // may even have been added and dropped while the connector was stopped.
            let text = format!(
                "{}: until it was dropped, a foreign key could change rows of {name} without logging them",
                code::CASCADE
            );
            self.notice(cx, code::CASCADE, name, text);
        }
    }

    /// Updates the stored foreign keys that refer to `parent`, if `effect` renames it or its columns.
    pub(super) fn follow_parent(&mut self, cx: &mut Context, parent: &TableName, effect: &Effect) {
        let children: Vec<_> = self
            .cascading
            .iter()
            .filter_map(|name| Some((name.clone(), updated_child(cx, name, parent, effect)?)))
            .collect();
        for (name, table) in children {
            self.store(cx, &name, Some(Known::of(table)));
        }
    }
}

/// Returns the definition of `child` after `effect` has been applied to `parent`. Returns `None` if
/// no foreign key of `child` changes.
fn updated_child(
    cx: &Context,
    child: &TableName,
    parent: &TableName,
    effect: &Effect,
) -> Option<Definition> {
    let old = cx.state.tables().get(child)?.definition()?;
    if !old.foreign_keys.iter().any(|key| key.parent == *parent) {
        return None;
    }

    let mut new = old.clone();
    new.follow_parent(parent, effect);
    (new != *old).then_some(new)
}
