//! The objects whose table got an uncaptured name while no task ran.

use std::collections::BTreeMap;

use crate::{ObjectId, Scn, TableName};

/// Keeps each such object under its former name until its last statement is mined.
#[derive(Debug, Default)]
pub(in crate::engine) struct Departures {
    objects: BTreeMap<ObjectId, Departure>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Departure {
    former_table: TableName,
    /// An SCN after the table's last DDL statement.
    due: Scn,
}

impl Departures {
    pub(in crate::engine) fn add(&mut self, object: ObjectId, former_table: TableName, due: Scn) {
        self.objects.insert(object, Departure { former_table, due });
    }

    pub(in crate::engine) fn former_table(&self, object: ObjectId) -> Option<&TableName> {
        self.objects.get(&object).map(|departure| &departure.former_table)
    }

    /// Returns true if objects have departed, and mining has passed the last statement of each.
    pub(in crate::engine) fn are_over(&self, mined_to: Scn) -> bool {
        !self.objects.is_empty() && self.objects.values().all(|departure| departure.due < mined_to)
    }

    /// Removes an object and the other partitions of its table. Returns each with its former table.
    pub(in crate::engine) fn take_table_of(
        &mut self,
        object: ObjectId,
    ) -> Vec<(ObjectId, TableName)> {
        let Some(departure) = self.objects.get(&object).cloned() else { return Vec::new() };
        let taken = self.objects.extract_if(.., |_, other| *other == departure);
        taken.map(|(object, departure)| (object, departure.former_table)).collect()
    }

    /// Removes all objects. Returns each with its former table.
    pub(in crate::engine) fn take_all(&mut self) -> Vec<(ObjectId, TableName)> {
        let taken = std::mem::take(&mut self.objects).into_iter();
        taken.map(|(object, departure)| (object, departure.former_table)).collect()
    }
}
