//! Creates, replaces and removes indexes.
//!
//! An index has no place for metadata. It belongs to a sink if it has Highwater's primary key, and
//! the state index has a record that names the sink.
//!
//! The sink has either *created* an index, or *adopted* one that the user created. A *replacement*
//! is a new index that is filled and then swapped with the one that readers use. `self.apply`
//! changes the server under this task's claim. `tasks::run` needs no claim, and serves the commands
//! that run without a task.

use highwater_keyed_sink::keyed::{Opened, Space};
use highwater_keyed_sink::search::{
    Body, ERRORS, Method, OWN_PREFIX, Ownership, Tenant, digest, new_token,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::claim::{merge_record, superseded};
use crate::document::PRIMARY_KEY;
use crate::read::{self, Listing};
use crate::tasks::{self, Change};
use crate::{MeilisearchStore, Result};

/// More indexes than a server can have, so that one page lists all.
const ALL_INDEXES: u32 = 1_000_000;

/// An index, as the server describes it.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Index {
    pub(crate) uid: String,
    created_at: String,
    primary_key: Option<String>,
}

impl Index {
    fn has_highwater_key(&self) -> bool {
        self.primary_key.as_deref() == Some(PRIMARY_KEY)
    }
}

#[derive(Deserialize)]
struct IndexList {
    results: Vec<Index>,
}

/// The document about one index in the state index. A stored format.
#[derive(Default, Deserialize)]
#[serde(default)]
struct IndexRecord {
    owner: Option<Ownership>,
    /// Changes whenever someone else has damaged the documents.
    disturbance: String,
}

impl MeilisearchStore {
    pub(crate) async fn index(&self, name: &str) -> Result<Option<Index>> {
        self.api.get(&format!("/indexes/{name}")).await?.parse_if_found()
    }

    /// Returns a text that changes whenever the documents can no longer be trusted: the index was
    /// recreated, or was damaged by another writer. `None` if it is missing, or another sink's.
    pub(crate) async fn identity(&self, name: &str) -> Result<Option<String>> {
        let Some(index) = self.index(name).await? else { return Ok(None) };
        let IndexRecord { owner, disturbance } = self.index_record(name).await?;
        let owner = owner.map(|it| it.connector).unwrap_or_default();
        // Two sinks can record themselves at the same moment. Only the later one may continue.
        if self.claim.is_some() && !owner.is_empty() && owner != self.connector {
            return Ok(None);
        }
        Ok(Some(digest(&[&index.created_at, &owner, &disturbance, &self.disturbance().await?])))
    }

    /// Changes the [`Self::identity`] of an index, so that its table is read again.
    pub(crate) async fn record_index_disturbance(&mut self, name: &str) -> Result<()> {
        self.apply(merge_record(&record_id(name), json!({ "disturbance": new_token() }))).await
    }

    /// Finds out whose documents an index has. `Nobody` means that the sink may use the index, and
    /// `Unknown` that it has documents which no sink owns.
    pub(crate) async fn tenant(&self, index: &Index) -> Result<Tenant> {
        let name = &index.uid;
        if index.has_highwater_key() {
            // The key proves that Highwater wrote the documents, even if the state index was lost.
            let Some(record) = self.index_record(name).await?.owner else {
                return Ok(Tenant::Nobody);
            };
            if !record.has_ended {
                return Ok(Tenant::of_record(record, &self.connector, name));
            }
        }
        Ok(if self.has_documents(name).await? { Tenant::Unknown } else { Tenant::Nobody })
    }

    /// Makes an index this sink's, with the user's consent.
    pub(crate) async fn adopt(&self, name: &str) -> Result<()> {
        let Some(index) = self.index(name).await? else { return Ok(()) };
        self.prepare_state_index().await?;
        tasks::run(&self.api, store_owner(&Ownership::adopted(&self.connector, name))).await?;
        // Only an empty index can get another primary key.
        if !index.has_highwater_key() {
            tasks::run(&self.api, delete_documents(name)).await?;
        }
        Ok(())
    }

    /// Returns the indexes that Highwater has written, except those whose records name another
    /// sink.
    pub(crate) async fn recorded_names(&self) -> Result<Vec<String>> {
        let all: IndexList =
            self.api.get(&format!("/indexes?limit={ALL_INDEXES}")).await?.parse()?;
        let mut names = Vec::new();
        for index in all.results {
            if index.has_highwater_key() && !index.uid.starts_with(OWN_PREFIX) {
                let owner = self.index_record(&index.uid).await?.owner;
                if owner.is_none_or(|record| record.connector == self.connector) {
                    names.push(index.uid);
                }
            }
        }
        Ok(names)
    }

    pub(crate) async fn has_documents(&self, name: &str) -> Result<bool> {
        Ok(read::count(&self.api, &Listing::Index(name)).await? > 0)
    }

    /// Ends this sink's right to an index, and keeps its documents.
    pub(crate) async fn disown(&self, name: &str) -> Result<()> {
        match self.owner_record(name).await? {
            Some(record) => tasks::run(&self.api, store_owner(&record.ended())).await,
            None => Ok(()),
        }
    }

    /// Makes an index this sink's, and creates it if it is missing. Refuses one with another's
    /// documents.
    pub(crate) async fn open_index(&mut self, name: &str) -> Result<Opened> {
        self.remove_replacement(name).await?;
        let Some(index) = self.index(name).await? else {
            // The record comes first. After a crash, an index without one would count as adopted.
            self.apply(store_owner(&Ownership::created(&self.connector, name))).await?;
            self.apply(create_index(name)).await?;
            return Ok(Opened::Ready);
        };

        let tenant = self.tenant(&index).await?;
        if matches!(tenant, Tenant::ThisSink(_)) {
            return Ok(Opened::Ready);
        }
        match tenant.admit(&self.connector, name) {
            Ok(owner) => self.apply(store_owner(&owner)).await?,
            Err(reason) => return Ok(Opened::Refused(reason)),
        }
        if !index.has_highwater_key() {
            let key = json!({ "primaryKey": PRIMARY_KEY });
            self.apply(Change::new(Method::PATCH, format!("/indexes/{name}"), key)).await?;
        }
        Ok(Opened::Ready)
    }

    /// Creates the index `to` with the settings of `from`. An existing one keeps its own.
    pub(crate) async fn copy_settings(&mut self, from: &str, to: &str) -> Result<Opened> {
        if self.owner_record(from).await?.is_none() {
            return self.open_index(to).await;
        }

        let settings = self.settings(from).await?;
        if self.index(to).await?.is_none() {
            if has_hidden_key(&settings) {
                return Ok(Opened::Refused(format!(
                    "the settings of index {from} cannot be copied, because the server hides an \
                     embedder's API key; create index {to} with your settings"
                )));
            }
            self.apply(store_owner(&Ownership::copied(&self.connector, to))).await?;
            self.apply(create_index(to)).await?;
        }

        // This also completes an index whose creation a crash has interrupted.
        let is_copy = self.owner_record(to).await?.is_some_and(|it| it.has_copied_settings);
        if is_copy && !has_hidden_key(&settings) && !self.has_documents(to).await? {
            self.apply(store_settings(to, settings)).await?;
        }
        self.open_index(to).await
    }

    /// Records that the index `to` serves the readers of `from` now, so that it keeps its settings.
    pub(crate) async fn hand_over_settings(&mut self, from: &str, to: &str) -> Result<()> {
        let is_original = self.owner_record(from).await?.is_some_and(|it| !it.has_copied_settings);
        match self.owner_record(to).await? {
            Some(record) if is_original && record.has_copied_settings => {
                self.apply(store_owner(&Ownership::created(&self.connector, to))).await
            }
            _ => Ok(()),
        }
    }

    /// Creates an empty replacement with the index's settings. Returns [`Space::Rows`] if the
    /// documents must be rewritten in place instead.
    pub(crate) async fn create_replacement(&mut self, name: &str) -> Result<Space> {
        self.remove_replacement(name).await?;
        let settings = self.settings(name).await?;
        // The server hides the API keys of embedders, so their settings cannot be copied.
        if settings["embedders"].as_object().is_some_and(|embedders| !embedders.is_empty()) {
            return Ok(Space::Rows);
        }

        let replacement = self.replacement_name(name);
        self.apply(create_index(&replacement)).await?;
        self.apply(store_settings(&replacement, settings)).await?;
        self.replacement = Some(self.index(&replacement).await?.ok_or_else(superseded)?);
        Ok(Space::Replacement)
    }

    /// Swaps the filled replacement with the index `name`, and deletes the earlier documents.
    pub(crate) async fn publish_replacement(&mut self, name: &str) -> Result<()> {
        let Some(replacement) = self.replacement.take() else { return Ok(()) };
        // The user may have changed the settings while the replacement was filled.
        let settings = self.settings(name).await?;
        if self.settings(&replacement.uid).await? != settings {
            self.apply(store_settings(&replacement.uid, settings)).await?;
        }

        // A write recreates a deleted index, which then lacks the earlier documents.
        let is_whole = self.index(&replacement.uid).await?.as_ref() == Some(&replacement);
        if !is_whole || self.owner_record(name).await?.is_none() {
            return Err(superseded());
        }

        // An API key that is limited to some indexes cannot read the outcome of a swap. The queue
        // is ordered, so the swap has ended once the deletion has. After a swap, the replacement's
        // name has the earlier documents, and `name` has another description.
        let replaced = self.index(name).await?;
        let swap = json!([{ "indexes": [name, replacement.uid] }]);
        self.submit(Change::new(Method::POST, "/swap-indexes".to_owned(), swap)).await?;
        self.apply(delete_index(&replacement.uid)).await?;
        if self.index(name).await? == replaced {
            return Err(ERRORS.interrupted(format!("Meilisearch has not swapped index {name}")));
        }
        Ok(())
    }

    /// Deletes an index. One that the user has created or configured is only emptied and given back.
    pub(crate) async fn remove_index(&mut self, name: &str) -> Result<()> {
        self.remove_replacement(name).await?;
        let Some(record) = self.owner_record(name).await? else { return Ok(()) };
        if record.is_adopted || (!record.has_copied_settings && self.is_configured(name).await?) {
            self.apply(delete_documents(name)).await?;
            self.apply(store_owner(&record.ended())).await
        } else {
            self.apply(delete_index(name)).await
        }
    }

    /// Compares the settings of an index with those of a new one, because each release of the server
    /// has other defaults.
    async fn is_configured(&mut self, name: &str) -> Result<bool> {
        let blank = self.replacement_name(name);
        self.apply(create_index(&blank)).await?;
        let defaults = self.settings(&blank).await?;
        self.apply(delete_index(&blank)).await?;
        Ok(self.settings(name).await? != defaults)
    }

    /// Returns the record of an index, if it exists and is this sink's.
    async fn owner_record(&self, name: &str) -> Result<Option<Ownership>> {
        let Some(index) = self.index(name).await? else { return Ok(None) };
        let Tenant::ThisSink(record) = self.tenant(&index).await? else { return Ok(None) };
        Ok(Some(record))
    }

    async fn index_record(&self, name: &str) -> Result<IndexRecord> {
        self.read_record(&record_id(name), "owner,disturbance").await
    }

    async fn settings(&self, name: &str) -> Result<Value> {
        self.api.get(&format!("/indexes/{name}/settings")).await?.parse()
    }

    fn replacement_name(&self, name: &str) -> String {
        format!("{OWN_PREFIX}{name}-{}", digest(&[&self.connector]))
    }

    /// Deletes a half-filled replacement, or the earlier documents after a swap.
    async fn remove_replacement(&mut self, name: &str) -> Result<()> {
        match self.index(&self.replacement_name(name)).await? {
            Some(index) if index.has_highwater_key() => self.apply(delete_index(&index.uid)).await,
            _ => Ok(()),
        }
    }
}

/// Returns true if an embedder has an API key, of which the server shows only the start.
fn has_hidden_key(settings: &Value) -> bool {
    let mut embedders = settings["embedders"].as_object().into_iter().flat_map(Map::values);
    embedders.any(|embedder| embedder["apiKey"].is_string())
}

fn record_id(index: &str) -> String {
    format!("index-{index}")
}

fn store_owner(owner: &Ownership) -> Change {
    merge_record(&record_id(&owner.index), json!({ "owner": owner }))
}

fn store_settings(index: &str, settings: Value) -> Change {
    Change::new(Method::PATCH, format!("/indexes/{index}/settings"), settings)
}

fn create_index(index: &str) -> Change {
    let definition = json!({ "uid": index, "primaryKey": PRIMARY_KEY });
    Change::new(Method::POST, "/indexes".to_owned(), definition)
}

fn delete_index(index: &str) -> Change {
    Change::new(Method::DELETE, format!("/indexes/{index}"), Body::Empty)
}

fn delete_documents(index: &str) -> Change {
    Change::new(Method::DELETE, format!("/indexes/{index}/documents"), Body::Empty)
}
