//! Tracks cascading foreign keys, which change rows of captured tables without row events in the
//! binary log.

use super::{Known, Tracker};
use crate::binlog::statement::Effect;
use crate::error::code;
use crate::name::TableName;
use crate::source::Context;

impl Tracker {
    /// Records in [`Self::cascading`] whether the table has cascading foreign keys. If the server
    /// logs row events for cascades, the keys need no tracking and are removed from `known`.
    pub(super) fn note_foreign_keys(
        &mut self,
        cx: &mut Context,
        name: &TableName,
        known: Option<&mut Known>,
    ) {
        // Whether the table had a key whose actions consumers did not repeat.
        let was_missed =
            self.cascading.contains(name) && !self.repeated_cascades(cx).contains(name);
        self.cascading.remove(name);

        let Some(Known::Exact(table) | Known::Later(table)) = known else { return };
        if self.catalog.logs_cascades {
            table.foreign_keys.clear();
        }
        if !table.foreign_keys.is_empty() {
            self.cascading.insert(name.clone());
        } else if was_missed {
            // The key may have come and gone while the connector was stopped.
            let text = format!(
                "{}: until it was dropped, a foreign key could change rows of {name} without logging them",
                code::CASCADE
            );
            self.notice(cx, code::CASCADE, name, text);
        }
    }

    /// Updates the stored foreign keys that refer to `parent`, if `effect` renames it or its columns.
    pub(super) fn follow_parent(&mut self, cx: &mut Context, parent: &TableName, effect: &Effect) {
        let renamed = |name: &TableName| {
            let old = cx.state.tables().get(name)?.definition()?;
            let mut new =
                old.foreign_keys.iter().any(|key| key.parent == *parent).then(|| old.clone())?;
            new.follow_parent(parent, effect);
            (new != *old).then(|| (name.clone(), new))
        };
        let children: Vec<_> = self.cascading.iter().filter_map(renamed).collect();
        for (name, table) in children {
            self.store(cx, &name, Some(Known::of(table)));
        }
    }
}
