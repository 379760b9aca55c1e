//! Keeps a root table's documents available to readers while the source renames that table. No I/O.
//!
//! A *copy* has the documents of one root in the target, and is named after it. A *template* is the
//! user's setting for the keys of one named table, as in Redis. `rows` is the state of the local
//! file.
//!
//! The former copy stays, without updates, until the table has been read under its new name. If the
//! settings have a template only for the former name, the table then takes that copy over in place.

use highwater_table_sink::keyed::KeyedStore;
use highwater_table_sink::keyed::layer::{CopiedTable, SavedState};

use super::target::Target;

/// Returns the table of `rows` that `copy` was made from, if the table has another name now.
pub(super) fn renamed_table<'a>(
    rows: &'a SavedState,
    copy: &CopiedTable,
) -> Option<&'a CopiedTable> {
    if rows.tables.contains_key(&copy.copy.name) {
        return None;
    }
    let mut tables = rows.tables.values();
    tables.find(|it| it.source == copy.source || (it.id.is_some() && it.id == copy.id))
}

impl<S: KeyedStore> Target<S> {
    /// Returns the name under which the template of the copy `name` is looked up: its former name
    /// if only that has a template, and otherwise `name`.
    pub(super) fn located_name<'a>(&'a self, name: &'a str) -> &'a str {
        match self.copies.get(name).and_then(|own| own.former_name.as_deref()) {
            Some(former) if self.store.has_template(former) && !self.store.has_template(name) => {
                former
            }
            _ => name,
        }
    }

    /// Gives the table `name` the copy of its former name, if it inherits that copy's template.
    /// Each commit calls this before it sends the table's documents.
    pub(super) fn inherit_copy(&mut self, rows: &SavedState, name: &str) {
        if let Some(own) = self.copies.get_mut(name) {
            // If another table now has the former name, the template belongs to that table.
            own.former_name.take_if(|former| rows.tables.contains_key(former.as_str()));
            return;
        }

        // The table has no copy under its new name, so look for the one from before the rename.
        let mut copies = self.copies.values();
        let earlier =
            copies.find(|it| renamed_table(rows, it).is_some_and(|it| it.copy.name == name));
        let Some(mut copy) = earlier.cloned() else { return };
        let former = self.located_name(&copy.copy.name).to_owned();
        if self.store.has_template(&former) && !self.store.has_template(name) {
            // Only the sink's record is renamed. The documents stay where the template puts them.
            self.copies.remove(&copy.copy.name);
            self.opened.remove(&copy.copy.name);
            name.clone_into(&mut copy.copy.name);
            copy.former_name = Some(former);
            self.copies.insert(name.to_owned(), copy);
        }
    }
}
