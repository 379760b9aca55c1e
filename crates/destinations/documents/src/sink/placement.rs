//! Creates, checks and removes the copies in the target.
//!
//! A *copy* has the documents of one root table, in a *container*: an index, or a range of keys. The container's
//! *instance* is a text that changes when it is recreated, so a different instance means that the documents
//! were lost. In this file, `own` is the sink's record of a copy.

use highwater_keyed_sink::keyed::layer::CopiedTable;
use highwater_keyed_sink::keyed::{
    Field, FieldType, IdPage, KeyedStore, Opened, Space, Table, Write,
};

use super::target::{Target, complete_state};
use crate::Result;

/// The condition of a copy before its documents are sent.
pub(super) enum Placed {
    /// It still has all documents of the earlier commits.
    Intact,
    /// It may lack any document, and may have extra ones.
    Unknown,
    /// Its container has other fields or another instance, so it must be replaced.
    Outdated,
    /// The target cannot hold it, for this reason.
    Refused(String),
}

impl<S: KeyedStore> Target<S> {
    /// Prepares the copy of a root for documents with these fields.
    pub(super) async fn place(&mut self, root: &CopiedTable, fields: Vec<Field>) -> Result<Placed> {
        let name = &root.copy.name;
        let wanted = match self.locate(name, fields) {
            Ok(wanted) => wanted,
            Err(reason) => return Ok(Placed::Refused(reason)),
        };
        if self.copies.get(name).is_some_and(|own| own.copy.address != wanted.address) {
            self.remove(name).await?;
        }

        let is_same = self.copies.get(name).is_some_and(|own| own.copy == wanted);
        let mut placed = Placed::Intact;
        if !is_same || !self.opened.contains(name) {
            placed = self.open(&wanted).await?;
        }
        if let Placed::Refused(_) = placed {
            return Ok(placed);
        }

        // The copy describes the root, but keeps what is known about the target: its container, and the
        // rows that it has rejected or that the guard on removals has kept.
        let earlier = self.copies.remove(name).unwrap_or_default();
        let copy = CopiedTable {
            copy: wanted,
            former_name: earlier.former_name,
            instance: earlier.instance,
            rejected: earlier.rejected,
            state: complete_state(earlier.state.kept_rows().cloned()),
            ..root.clone()
        };
        self.copies.insert(name.clone(), copy);
        Ok(placed)
    }

    /// Returns the copy that documents with these fields need, or the reason why they can have none.
    fn locate(&self, name: &str, fields: Vec<Field>) -> Result<Table, String> {
        let address = self.store.locate(self.located_name(name), &fields).or_else(|reason| {
            // After a key column is renamed, the user's template for ids still has the former name and
            // fails. If the key has the same types, the copy keeps its address, and so its ids.
            let own = self.copies.get(name).map(|own| &own.copy);
            let same = own.filter(|own| key_types(&own.fields).eq(key_types(&fields)));
            same.map(|own| own.address.clone()).ok_or(reason)
        })?;

        match self.copies.values().find(|other| other.occupies(&address, name)) {
            Some(other) => Err(format!(
                "its documents would mix with those of {}; give it another name with `rename`",
                other.source
            )),
            None => Ok(Table::new(name.to_owned(), fields, address)),
        }
    }

    /// Opens or creates a container, and compares it with the one that the saved state describes.
    async fn open(&mut self, wanted: &Table) -> Result<Placed> {
        // Opening creates a missing container, and would hide its loss.
        let instance = self.store.instance(wanted).await?;
        if let Opened::Refused(reason) = self.store.open(wanted).await? {
            return Ok(Placed::Refused(reason));
        }
        self.opened.insert(wanted.name.clone());

        Ok(match self.copies.get(&wanted.name) {
            Some(own) if own.instance == instance && own.copy == *wanted => Placed::Intact,
            Some(_) if instance.is_some() => Placed::Outdated,
            _ => Placed::Unknown,
        })
    }

    /// Records the container that has received all documents of a copy.
    pub(super) async fn note_instance(&mut self, copy: &Table) -> Result<()> {
        let Some(instance) = self.store.instance(copy).await? else {
            return Err(S::ERRORS.interrupted(format!("the copy of {} has vanished", copy.name)));
        };
        if let Some(own) = self.copies.get_mut(&copy.name) {
            own.instance = Some(instance);
        }
        Ok(())
    }

    /// Returns true if an opened copy has lost its container. Such a copy no longer counts as opened, so
    /// [`Self::place`] opens it again.
    pub(super) async fn find_lost_copies(&mut self) -> Result<bool> {
        let opened = self.opened.len();
        for (name, own) in &self.copies {
            if self.opened.contains(name) && self.store.instance(&own.copy).await? != own.instance {
                self.opened.remove(name);
            }
        }
        Ok(self.opened.len() < opened)
    }

    /// Records a copy's changed instance if the store still accepts the container as the sink's.
    /// An eviction or a restore changes the instance too, although documents remain.
    pub(super) async fn reclaim(&mut self, name: &str) -> Result<()> {
        let Some(own) = self.copies.get(name).cloned() else { return Ok(()) };
        let instance = self.store.instance(&own.copy).await?;
        if instance.is_some()
            && instance != own.instance
            && self.store.open(&own.copy).await? == Opened::Ready
        {
            self.note_instance(&own.copy).await?;
        }
        Ok(())
    }

    /// Removes a copy with its documents.
    pub(super) async fn remove(&mut self, name: &str) -> Result<()> {
        self.opened.remove(name);
        let Some(CopiedTable { copy, instance, .. }) = self.copies.remove(name) else {
            return Ok(());
        };
        // A container that someone else has created in its place is not the sink's (rule R14).
        if self.store.instance(&copy).await? != instance {
            return Ok(());
        }
        let is_container_removed = self.store.remove(&copy).await?;
        if is_container_removed {
            return Ok(());
        }

        let mut cursor = None;
        loop {
            let IdPage { ids, next, .. } = self.own_ids(&copy, cursor.as_deref()).await?;
            self.delete(&copy, Space::Rows, ids).await?;
            cursor = next;
            if cursor.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns a page of the container's ids, without those of another form, which the sink has not written.
    pub(super) async fn own_ids(&mut self, copy: &Table, cursor: Option<&str>) -> Result<IdPage> {
        let mut page = self.store.list(copy, Space::Rows, cursor).await?;
        page.ids.retain(|id| copy.address.ids.matches(id));
        page.ids.sort_unstable();
        page.ids.dedup();
        Ok(page)
    }

    pub(super) async fn delete(
        &mut self,
        copy: &Table,
        space: Space,
        ids: Vec<String>,
    ) -> Result<()> {
        let writes: Vec<Write> = ids.into_iter().map(|id| (id, None)).collect();
        if writes.is_empty() {
            return Ok(());
        }
        match self.store.write(copy, space, &writes).await?.first() {
            Some(rejection) => Err(S::ERRORS.interrupted(format!(
                "the target has rejected an id of {}: {}",
                copy.name, rejection.reason
            ))),
            None => Ok(()),
        }
    }
}

fn key_types(fields: &[Field]) -> impl Iterator<Item = FieldType> {
    fields.iter().filter(|field| field.is_key).map(|field| field.kind)
}
