//! The tables whose name may have passed to another object without a statement in the redo.

use std::collections::{BTreeMap, BTreeSet};

use crate::schema::{DdlClass, Skipped};
use crate::{ObjectId, Scn, TableName};

/// Tracks the *suspects*: tables that a lookup of the dictionary's objects shows with another object
/// number than their stored version has. A CREATE, DROP or RENAME in the redo up to that lookup
/// explains the number. Without one, the table was redefined.
#[derive(Debug, Default)]
pub(in crate::engine) struct Redefinitions {
    suspects: BTreeMap<TableName, Suspect>,
    /// The objects whose rows have already caused a lookup.
    looked_up: BTreeSet<ObjectId>,
    /// The SCN of the last lookup that was compared with the versions.
    compared: Option<Scn>,
}

#[derive(Debug)]
pub(in crate::engine) struct Suspect {
    /// The SCN of the first lookup that showed the other object. A lookup's SCN is read after
    /// its query, so every statement that the lookup reflects precedes it.
    due: Scn,
    /// Whether consumers may have rows of the old object, which are now stale. False if the
    /// connector has started over since the table's version was stored.
    pub(in crate::engine) has_consumers: bool,
}

impl Redefinitions {
    pub(in crate::engine) fn has_suspects(&self) -> bool {
        !self.suspects.is_empty()
    }

    /// Notes that an object's row causes a lookup. Returns false if an earlier row has caused one.
    pub(in crate::engine) fn note_lookup(&mut self, object: ObjectId) -> bool {
        self.looked_up.insert(object)
    }

    /// Suspects the `tables` that the lookup at SCN `lookup` shows on other objects, unless that
    /// lookup was already compared. `skipped` is the redo that was skipped before the start.
    pub(in crate::engine) fn compare<'a>(
        &mut self,
        lookup: Scn,
        skipped: Skipped,
        tables: impl IntoIterator<Item = &'a TableName>,
    ) {
        let earlier = self.compared.replace(lookup);
        if earlier == Some(lookup) {
            return;
        }

        // `Unknown` means a start without an offset. The first lookup after it finds objects that
        // were replaced before this run delivered any row.
        let has_consumers = earlier.is_some() || skipped != Skipped::Unknown;
        for table in tables {
            self.suspects.entry(table.clone()).or_insert(Suspect { due: lookup, has_consumers });
        }
    }

    /// Notes that a statement or a new version accounts for a table's other object.
    pub(in crate::engine) fn explain(&mut self, table: &TableName) {
        self.suspects.remove(table);
    }

    /// Notes a statement that creates, drops or renames a table, and so explains another object.
    pub(in crate::engine) fn note_statement(&mut self, table: &TableName, class: &DdlClass) {
        self.explain(table);
        if let DdlClass::Rename { to } = class {
            self.explain(&to.beside(table));
        }
    }

    /// Removes the tables whose lookup mining has reached without an explanation.
    pub(in crate::engine) fn take_due(&mut self, mined_to: Scn) -> Vec<(TableName, Suspect)> {
        self.suspects.extract_if(.., |_, suspect| suspect.due <= mined_to).collect()
    }
}
