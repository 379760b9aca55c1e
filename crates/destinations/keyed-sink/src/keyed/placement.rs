//! Gives each table its place in the store, stops a table that has none, and notices a lost container.
//!
//! A *copy* is the documents of one source table. `state.tables` has the saved state of each copy, and a
//! `Table` is the part that the store sees: name, fields and address. A `Layout` is one version of the source
//! table, which the copy must come to match.
//!
//! A *container* is an index, or a range of keys. Its *instance* is a text that changes when it is created
//! again. A copy is *placed* once its state has an instance. `stops` lets a table without a place wait.
//! Applying `LACKS_ROWS` to a copy makes the sink request a snapshot of it.

use highwater_cdc::batch::Gap;
use highwater_connector::TableDescription;
use highwater_sink_task::copy::CopyEvent;

use super::layout::Layout;
use super::writer::KeyedWriter;
use super::{Address, Field, FieldType, KeyedStore, Opened, Table};
use crate::Result;

pub(super) const NO_KEY: &str = "it has no key; give it a primary key";

/// The copy lacks rows, and so does any snapshot that is running.
pub(super) const LACKS_ROWS: CopyEvent = CopyEvent::Gap(Gap::NeedsSnapshot);

impl<S: KeyedStore> KeyedWriter<S> {
    /// Makes a copy's address and documents match a layout, or stops its table.
    pub(super) async fn place(&mut self, next: &Layout) -> Result<()> {
        let name = &next.name;
        let Some(table) = self.state.tables.get_mut(name) else { return Ok(()) };
        // The copy takes the source's name and id of the table. Another id makes it need a snapshot.
        table.identify_as(&next.description);

        let address = match self.available_address(next) {
            Ok(address) => address,
            Err(reason) => {
                self.note_refusal(name, reason);
                return Ok(());
            }
        };
        // Only this table's copy from before a rename can still be at the address.
        self.remove_where(|it| it.occupies(&address, name)).await?;
        let wanted = Table::new(name.clone(), next.fields.clone(), address);

        // The store is asked only for a copy that is new, changed or stopped.
        let is_running = self.state.tables.get(name).is_some_and(|it| it.stop.is_none());
        if (!is_running || self.placed_copy(name).as_ref() != Some(&wanted))
            && let Opened::Refused(reason) = self.open_container(next, &wanted).await?
        {
            self.note_refusal(name, reason);
            return Ok(());
        }

        let Some(table) = self.state.tables.get_mut(name) else { return Ok(()) };
        table.stop = None;

        // A placed copy needs a rewrite if its documents have other fields than the layout. Any other
        // copy has no documents to rewrite, and becomes placed here.
        let was_placed = table.is_placed();
        match table.adopt_layout(next, wanted.address.clone()) {
            Some(rewrite) => self.rewrite(name, &rewrite).await,
            None if was_placed => Ok(()),
            None => self.record_instance(&wanted).await,
        }
    }

    /// Returns the reason why [`Self::place`] would stop a version of a table. It may create the
    /// version's container, but changes no document.
    pub(super) async fn refusal_of(
        &mut self,
        version: &TableDescription,
    ) -> Result<Option<String>> {
        let layout = self.layout_of(version.clone());
        let wanted = match self.available_address(&layout) {
            Ok(address) => Table::new(layout.name.clone(), layout.fields.clone(), address),
            Err(reason) => return Ok(Some(reason)),
        };
        let opened = match self.inherit_settings(&layout, &wanted).await? {
            Opened::Ready => self.store.open(&wanted).await?,
            refused @ Opened::Refused(_) => refused,
        };
        Ok(match opened {
            Opened::Ready => None,
            Opened::Refused(reason) => Some(reason),
        })
    }

    /// Returns a table's address, or the reason to stop the table.
    fn available_address(&self, next: &Layout) -> Result<Address, String> {
        let address = self.configured_address(next)?;
        let mut others = self.state.tables.values().filter(|it| !it.has_id_of(&next.description));
        match others.find(|it| it.occupies(&address, &next.name)) {
            Some(other) => Err(format!(
                "its rows would mix with those of {}; give it another name with `rename`",
                other.source
            )),
            None => Ok(address),
        }
    }

    /// Returns the address that the settings give a table, whether or not another copy has it.
    fn configured_address(&self, next: &Layout) -> Result<Address, String> {
        if !next.has_key() {
            if !self.accepts_keyless_tables {
                return Err(NO_KEY.to_owned());
            }
            // A row without a key is identified by its place in the trail, as one more text field.
            let place_in_trail = Field { is_key: true, ..Field::new("key", FieldType::Text) };
            return self
                .store
                .locate(&next.name, &[next.fields.as_slice(), &[place_in_trail]].concat());
        }

        // After a rename, the table's former name may still choose the address.
        self.store.locate(self.located_name(&next.name), &next.fields).or_else(|reason| {
            // A template still has the former name of a renamed key column. The ids stay the same.
            let table = self.state.tables.get(&next.name);
            let same = table.filter(|it| it.is_placed() && it.has_key_of(&next.description));
            same.map(|it| it.copy.address.clone()).ok_or(reason)
        })
    }

    /// Opens a copy's container, and removes the copy from any other address.
    async fn open_container(&mut self, next: &Layout, wanted: &Table) -> Result<Opened> {
        if let refused @ Opened::Refused(_) = self.inherit_settings(next, wanted).await? {
            return Ok(refused);
        }

        let name = &wanted.name;
        if let Some(present) = self.placed_copy(name).filter(|it| it.address != wanted.address) {
            // A replay would expect the documents at the earlier address.
            self.mark_replay_unsafe(name).await?;
            self.store.hand_over(&present, wanted).await?;
            self.remove_documents(name).await?;
            self.note_missing_rows(name);
        }
        self.store.open(wanted).await
    }

    /// Returns false if the store has lost a copy's container, or has another one in its place.
    pub(super) async fn has_same_instance(&mut self, name: &str) -> Result<bool> {
        match self.state.tables.get(name) {
            Some(table) if table.is_placed() => {
                Ok(self.store.instance(&table.copy).await? == table.instance)
            }
            _ => Ok(true),
        }
    }

    /// Opens a copy that the state lists. If its container was lost, the table is read again.
    ///
    /// The new instance is saved only together with that defect, so a crash cannot hide the loss.
    pub(super) async fn reopen(&mut self, name: &str) -> Result<()> {
        let Some(copy) = self.placed_copy(name) else { return Ok(()) };
        let is_lost = !self.has_same_instance(name).await?;
        if is_lost {
            self.note_missing_rows(name);
        }

        match self.store.open(&copy).await? {
            Opened::Ready if is_lost => self.record_instance(&copy).await?,
            Opened::Ready => {}
            Opened::Refused(reason) => {
                self.note_refusal(name, reason);
                // The copy is no longer placed, so that `place` records the instance once it succeeds.
                if is_lost && let Some(table) = self.state.tables.get_mut(name) {
                    table.instance = None;
                }
            }
        }
        Ok(())
    }

    /// Has a table read again if the settings now give it another address. Only a record moves a copy,
    /// and a quiet table would otherwise stay at its earlier address.
    pub(super) fn note_changed_address(&mut self, name: &str) {
        let Some(copy) = self.placed_copy(name) else { return };
        let has_key = copy.fields.iter().any(|field| field.is_key);
        let address = self.store.locate(self.located_name(name), &copy.fields);
        if has_key && address.is_ok_and(|it| it != copy.address) {
            self.note_missing_rows(name);
        }
    }

    /// Switches readers to the container that replaces a copy's, and records its instance, so that the change
    /// is not taken for a loss.
    pub(super) async fn end_replacement(&mut self, copy: &Table) -> Result<()> {
        self.store.end_replacement(copy).await?;
        if let Opened::Refused(reason) = self.store.open(copy).await? {
            self.note_refusal(&copy.name, reason);
        }
        // The replacement exists even if the table stops, so its instance is recorded in both cases.
        self.record_instance(copy).await
    }

    async fn record_instance(&mut self, copy: &Table) -> Result<()> {
        let Some(instance) = self.store.instance(copy).await? else {
            return Err(S::ERRORS.interrupted(format!("the copy of {} has vanished", copy.name)));
        };
        if let Some(table) = self.state.tables.get_mut(&copy.name) {
            table.instance = Some(instance);
        }
        Ok(())
    }

    pub(super) fn note_missing_rows(&mut self, name: &str) {
        if let Some(table) = self.state.tables.get_mut(name) {
            table.state.apply(LACKS_ROWS);
        }
    }

    /// Records the reason why a copy has no place, until [`Self::place`] or a probe succeeds.
    fn note_refusal(&mut self, name: &str, reason: String) {
        // A layer erases the rows of a stopped table, because no later rule would reach them.
        if self.store.layer().is_some() {
            self.note_missing_rows(name);
        }
        if let Some(table) = self.state.tables.get_mut(name) {
            table.stop = Some(reason);
        }
    }
}
