//! Keeps a root table's documents available to readers while the source renames that table.
//!
//! A *copy* has the documents of one root in the target, and is named after it. A *template* is the
//! user's setting for the keys of one named table, as in Redis. `rows` is the state of the local
//! file.
//!
//! The former copy stays, without updates, until the table has been read under its new name. If the
//! settings have a template only for the former name, the table then takes that copy over in place.
//! A new index gets the settings of the former one.

use highwater_keyed_sink::keyed::layer::{CopiedTable, SavedState};
use highwater_keyed_sink::keyed::{Field, KeyedStore, Opened, Table};

use super::target::Target;
use crate::Result;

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

    /// Gives the table `name` the copy of its former name, if it inherits that copy's template or index.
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
        // A move to another schema can keep the address. A webhook lists its ids by the copy's name.
        let keeps_address = S::RECORDS_OWNERS
            && self.store.locate(name, &copy.copy.fields).is_ok_and(|it| it == copy.copy.address);
        if keeps_address || (self.store.has_template(&former) && !self.store.has_template(name)) {
            // Only the sink's record is renamed. The documents stay where the template puts them.
            self.copies.remove(&copy.copy.name);
            self.opened.remove(&copy.copy.name);
            name.clone_into(&mut copy.copy.name);
            copy.former_name = Some(former);
            self.copies.insert(name.to_owned(), copy);
        }
    }

    /// Gives a root's new container the settings of the one that it had before a rename, or before a
    /// change of the templates.
    pub(super) async fn inherit_settings(
        &mut self,
        rows: &SavedState,
        root: &CopiedTable,
        fields: Vec<Field>,
    ) -> Result<Opened> {
        let name = &root.copy.name;
        let is_same_table =
            |it: &&CopiedTable| it.source == root.source || (it.id.is_some() && it.id == root.id);
        let earlier = self.copies.get(name).or_else(|| self.copies.values().find(is_same_table));
        // `place` reports a root without an address.
        let address = self.store.locate(self.located_name(name), &fields);
        let (Some(earlier), Ok(address)) = (earlier, address) else { return Ok(Opened::Ready) };
        if earlier.copy.address == address {
            return Ok(Opened::Ready);
        }

        let wanted = Table::new(name.clone(), fields, address);
        let opened = self.store.open_successor(&earlier.copy, &wanted).await?;
        // The readers stay if another table has taken the former name.
        let is_leaving = earlier.copy.name == *name || renamed_table(rows, earlier).is_some();
        if is_leaving && opened == Opened::Ready {
            self.store.hand_over(&earlier.copy, &wanted).await?;
        }
        Ok(opened)
    }
}
