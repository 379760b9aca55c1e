//! Implements [`KeyedStore`], through which the sink writes each table to one search index.
//!
//! A table's `address.container` is the index name that readers use. A task writes only through its
//! own *write aliases*, which a later task removes when it claims the sink.
//!
//! A write goes to one of three *spaces*: the table's index, a *replacement* that is filled and
//! then takes over its name, or the *unconfirmed* ids, which a running snapshot has not delivered
//! yet. Those ids are in the index of the sink's state.

use std::collections::{BTreeSet, HashMap};

use async_trait::async_trait;
use highwater_keyed_sink::keyed::{
    Address, Alphabet, Field, IdFormat, IdPage, KeyedStore, Opened, Rejection, Space, Table, Write,
};
use highwater_keyed_sink::search::{self, Api, ERRORS, IndexNames, STATE_INDEX, UnconfirmedSet};
use highwater_sink_task::ErrorCodes;

use crate::claim::Claim;
use crate::indexes::WritableIndex;
use crate::ingest::Pipelines;
use crate::{Result, bulk, mapping, read};

const MAX_ID_BYTES: usize = 512;

/// The indexes of one sink.
#[derive(Clone)]
pub struct OpenSearchStore {
    pub(crate) api: Api,
    pub(crate) connector: String,
    pub(crate) names: IndexNames,
    /// The right to write. `None` until the task has taken over from the earlier ones.
    pub(crate) claim: Option<Claim>,
    /// The indexes that this task has opened, by the name that readers use.
    pub(crate) opened: HashMap<String, WritableIndex>,
    /// The index that is being filled to replace another.
    pub(crate) replacement: Option<WritableIndex>,
    /// The write aliases of the indexes with acknowledged writes that a crash could still lose.
    unflushed: BTreeSet<String>,
}

impl OpenSearchStore {
    pub(crate) fn new(api: Api, connector: &str, names: IndexNames) -> Self {
        Self {
            api,
            connector: connector.to_owned(),
            names,
            claim: None,
            opened: HashMap::new(),
            replacement: None,
            unflushed: BTreeSet::new(),
        }
    }

    /// Returns the name through which a table's documents are read.
    fn readable<'a>(&'a self, table: &'a Table) -> read::Target<'a> {
        match self.opened.get(&table.address.container) {
            Some(index) => read::Target::Opened(&index.alias),
            None => read::Target::MayBeMissing(&table.address.container),
        }
    }

    fn unconfirmed(&self, table: &Table) -> UnconfirmedSet {
        UnconfirmedSet::of(&self.connector, &table.address.container)
    }
}

const fn address_of(index: String) -> Address {
    Address::new(index, IdFormat::plain(Alphabet::Any, MAX_ID_BYTES))
}

#[async_trait]
impl KeyedStore for OpenSearchStore {
    const ERRORS: ErrorCodes = ERRORS;
    const REJECTED: &'static str = search::REJECTED;
    const RECORDS_OWNERS: bool = true;
    // Batches are large, because the server is idle while the state is saved and the next batch is
    // encoded.
    const BATCH_BYTES: usize = 12 << 20;

    fn locate(&self, name: &str, fields: &[Field]) -> Result<Address, String> {
        mapping::check_names(fields)?;
        Ok(address_of(self.names.of(name)?))
    }

    async fn state(&mut self) -> Result<Option<String>> {
        self.read_state().await
    }

    async fn claim(&mut self) -> Result<()> {
        self.take_over().await
    }

    async fn commit(&mut self, state: &str) -> Result<()> {
        // The checkpoint must not become durable before the documents that it covers.
        for alias in std::mem::take(&mut self.unflushed) {
            read::on_all_shards(&self.api, &alias, "_flush").await?;
        }
        self.write_state(state).await
    }

    async fn get(&mut self, table: &Table, ids: &[String]) -> Result<Vec<Option<String>>> {
        read::documents(&self.api, self.readable(table), ids).await
    }

    async fn altered_fields(&mut self, table: &Table) -> Result<Vec<String>> {
        let index = read::definition(&self.api, self.readable(table)).await?;
        let pipelines = Pipelines::of(&self.api, &index).await?;
        let names = table.fields.iter().map(|field| &field.name);
        Ok(names
            .filter(|it| index.has_derived_source() || pipelines.may_change(it))
            .cloned()
            .collect())
    }

    async fn rounded_fields(&mut self, table: &Table) -> Result<Vec<String>> {
        Ok(read::definition(&self.api, self.readable(table)).await?.hidden_vectors())
    }

    async fn write(
        &mut self,
        table: &Table,
        space: Space,
        writes: &[Write],
    ) -> Result<Vec<Rejection>> {
        let name = &table.address.container;
        let index = match space {
            Space::Rows => self.opened.get(name),
            Space::Replacement => self.replacement.as_ref(),
            Space::Unconfirmed => {
                let entries = self.unconfirmed(table).stored_writes(writes);
                return bulk::write(&self.api, &self.claimed()?.state_alias, &entries).await;
            }
        };
        let index = index.ok_or_else(|| ERRORS.interrupted(format!("index {name} is not open")))?;

        // A replacement is flushed when it is published.
        if space == Space::Rows && index.has_delayed_durability {
            self.unflushed.insert(index.alias.clone());
        }
        search::unless_outage(space, writes, bulk::write(&self.api, &index.alias, writes).await?)
    }

    async fn list(&mut self, table: &Table, space: Space, cursor: Option<&str>) -> Result<IdPage> {
        if let Some(cursor) = cursor {
            return read::next_ids(&self.api, cursor).await;
        }
        if space == Space::Unconfirmed {
            let target = read::Target::MayBeMissing(STATE_INDEX);
            return read::first_ids(&self.api, target, Some(&self.unconfirmed(table))).await;
        }
        read::first_ids(&self.api, self.readable(table), None).await
    }

    async fn open(&mut self, table: &Table) -> Result<Opened> {
        self.open_index(&table.address.container, &table.fields).await
    }

    async fn open_successor(&mut self, from: &Table, to: &Table) -> Result<Opened> {
        self.open_copy(&from.address.container, &to.address.container, &to.fields).await
    }

    async fn hand_over(&mut self, from: &Table, to: &Table) -> Result<()> {
        self.hand_over_aliases(&from.address.container, &to.address.container).await
    }

    async fn instance(&mut self, table: &Table) -> Result<Option<String>> {
        self.identity(&table.address.container).await
    }

    async fn begin_replacement(&mut self, table: &Table) -> Result<Space> {
        self.create_replacement(&table.address.container, &table.fields).await?;
        Ok(Space::Replacement)
    }

    async fn end_replacement(&mut self, table: &Table) -> Result<()> {
        // The earlier index is about to be deleted, so the next commit could not flush it.
        if let Some(replaced) = self.opened.get(&table.address.container) {
            self.unflushed.remove(&replaced.alias);
        }
        self.publish_replacement(&table.address.container).await
    }

    async fn remove(&mut self, table: &Table) -> Result<bool> {
        if let Some(removed) = self.opened.remove(&table.address.container) {
            self.unflushed.remove(&removed.alias);
        }
        self.remove_index(&table.address.container, &table.fields).await.map(|()| true)
    }

    async fn recorded_places(&mut self) -> Result<Vec<Address>> {
        Ok(self.recorded_names().await?.into_iter().map(address_of).collect())
    }

    async fn has_data(&mut self, address: &Address) -> Result<bool> {
        self.has_documents(&address.container).await
    }

    async fn end_rights(&mut self, kept: &[Table]) -> Result<()> {
        for name in self.recorded_names().await? {
            if kept.iter().all(|table| table.address.container != name) {
                self.disown(&name).await?;
            }
        }
        Ok(())
    }
}
