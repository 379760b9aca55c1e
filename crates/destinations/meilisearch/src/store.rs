//! Implements [`KeyedStore`], through which the sink writes each table to one Meilisearch index.
//!
//! The methods only dispatch to the other modules. A table's `address.container` is the name of its
//! index. A write goes to one of three *spaces*: that index, a *replacement* that is filled and
//! then swapped with it, or the *unconfirmed* ids, which a running snapshot has not delivered yet.
//! Those ids are in the index of the sink's state.

use async_trait::async_trait;
use highwater_keyed_sink::keyed::{
    Address, Alphabet, Field, IdFormat, IdPage, KeyedStore, Opened, Rejection, Space, Table, Write,
};
use highwater_keyed_sink::search::{self, Api, ERRORS, IndexNames, STATE_INDEX, UnconfirmedSet};
use highwater_sink_task::ErrorCodes;

use crate::claim::{Claim, superseded};
use crate::indexes::Index;
use crate::read::{ListedPage, Listing};
use crate::{Result, document, read};

const MAX_ID_BYTES: usize = 511;

/// The indexes of one sink.
#[derive(Clone)]
pub struct MeilisearchStore {
    pub(crate) api: Api,
    pub(crate) connector: String,
    pub(crate) names: IndexNames,
    /// The right to write. `None` until the sink task has taken over from the earlier ones.
    pub(crate) claim: Option<Claim>,
    /// The index that is being filled to replace another.
    pub(crate) replacement: Option<Index>,
    /// The page that `list` returned last. `get` uses its offsets to fetch many documents at once.
    last_page: ListedPage,
}

impl MeilisearchStore {
    pub(crate) fn new(api: Api, connector: &str, names: IndexNames) -> Self {
        Self {
            api,
            connector: connector.to_owned(),
            names,
            claim: None,
            replacement: None,
            last_page: ListedPage::default(),
        }
    }

    fn unconfirmed(&self, table: &Table) -> UnconfirmedSet {
        UnconfirmedSet::of(&self.connector, &table.address.container)
    }
}

const fn address_of(index: String) -> Address {
    Address::new(index, IdFormat::plain(Alphabet::Word, MAX_ID_BYTES))
}

#[async_trait]
impl KeyedStore for MeilisearchStore {
    const ERRORS: ErrorCodes = ERRORS;
    const REJECTED: &'static str = search::REJECTED;
    const RECORDS_OWNERS: bool = true;
    const REORDERS_ON_WRITE: bool = true;
    // Batches are large, because the server rewrites the index's tables of prefixes for each write
    // request, whatever the number of its documents.
    const BATCH_BYTES: usize = 12 << 20;

    fn locate(&self, name: &str, fields: &[Field]) -> Result<Address, String> {
        document::check_names(fields)?;
        Ok(address_of(self.names.of(name)?))
    }

    async fn state(&mut self) -> Result<Option<String>> {
        self.read_state().await
    }

    async fn claim(&mut self) -> Result<()> {
        self.take_over().await
    }

    async fn commit(&mut self, state: &str) -> Result<()> {
        self.write_state(state).await
    }

    async fn get(&mut self, table: &Table, ids: &[String]) -> Result<Vec<Option<String>>> {
        read::documents(&self.api, &table.address.container, ids, &self.last_page).await
    }

    async fn write(
        &mut self,
        table: &Table,
        space: Space,
        writes: &[Write],
    ) -> Result<Vec<Rejection>> {
        let rejections = match space {
            Space::Rows => self.write_documents(&table.address.container, writes).await,
            Space::Replacement => {
                // `begin_replacement` has set the index. Without one, the error restarts the task.
                let replacement = self.replacement.clone().ok_or_else(superseded)?;
                self.write_documents(&replacement.uid, writes).await
            }
            Space::Unconfirmed => {
                let entries = self.unconfirmed(table).stored_writes(writes);
                self.write_documents(STATE_INDEX, &entries).await
            }
        };
        search::unless_outage(space, writes, rejections?)
    }

    async fn list(&mut self, table: &Table, space: Space, cursor: Option<&str>) -> Result<IdPage> {
        let listing = match space {
            Space::Unconfirmed => Listing::Set(self.unconfirmed(table)),
            // The sink never lists a replacement. It fills one from the ids of `Space::Rows`.
            Space::Rows | Space::Replacement => Listing::Index(&table.address.container),
        };
        self.last_page = read::ids(&self.api, &listing, cursor).await?;
        Ok(self.last_page.to_id_page())
    }

    async fn open(&mut self, table: &Table) -> Result<Opened> {
        self.open_index(&table.address.container).await
    }

    async fn open_successor(&mut self, from: &Table, to: &Table) -> Result<Opened> {
        self.copy_settings(&from.address.container, &to.address.container).await
    }

    async fn hand_over(&mut self, from: &Table, to: &Table) -> Result<()> {
        self.hand_over_settings(&from.address.container, &to.address.container).await
    }

    async fn instance(&mut self, table: &Table) -> Result<Option<String>> {
        // This comes first, because damage by another writer changes the identity.
        self.note_foreign_writes(&table.address.container).await?;
        self.identity(&table.address.container).await
    }

    async fn begin_replacement(&mut self, table: &Table) -> Result<Space> {
        self.create_replacement(&table.address.container).await
    }

    async fn end_replacement(&mut self, table: &Table) -> Result<()> {
        self.publish_replacement(&table.address.container).await
    }

    async fn remove(&mut self, table: &Table) -> Result<bool> {
        self.remove_index(&table.address.container).await?;
        self.claimed()?.writes.forget_index(&table.address.container);
        // `true` tells the sink that the index is gone or empty, so it need not delete each document.
        Ok(true)
    }

    async fn recorded_places(&mut self) -> Result<Vec<Address>> {
        Ok(self.recorded_names().await?.into_iter().map(address_of).collect())
    }

    async fn has_data(&mut self, address: &Address) -> Result<bool> {
        self.has_documents(&address.container).await
    }

    /// Gives up the ownership of every recorded index that no table in `kept` uses. The documents
    /// remain.
    async fn end_rights(&mut self, kept: &[Table]) -> Result<()> {
        for name in self.recorded_names().await? {
            if kept.iter().all(|table| table.address.container != name) {
                self.disown(&name).await?;
            }
        }
        Ok(())
    }
}
