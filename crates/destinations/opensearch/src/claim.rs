//! The state document, and the aliases that fence an earlier task.
//!
//! Each sink has one state document with its checkpoint, in an index that all sinks share. That
//! index also has the ids that running snapshots have not confirmed yet, grouped by a field `set`.
//!
//! A task writes only through aliases that have its own token, and with `require_alias`. A claim
//! stores a new token, and then removes the sink's other write aliases. From then on the server
//! itself rejects the earlier task's requests, however long they were delayed.

use std::collections::BTreeMap;

use highwater_connector::ConnectorError;
use highwater_keyed_sink::search::{
    Body, ERRORS, Method, STATE_INDEX, digest, new_token, path_segment,
};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{OpenSearchStore, Result};

/// The start of the names of all write aliases.
pub(crate) const WRITE_ALIAS: &str = "highwater-write-";

/// A task's right to write.
#[derive(Clone)]
pub(crate) struct Claim {
    token: String,
    /// The write alias of the state index.
    pub(crate) state_alias: String,
    /// The version of the state document that this task has written last.
    version: Version,
}

/// The server's version of a document, on which a write can be made conditional.
#[derive(Clone, Copy, Deserialize)]
struct Version {
    #[serde(rename = "_seq_no")]
    sequence: u64,
    #[serde(rename = "_primary_term")]
    term: u64,
}

impl Version {
    /// Returns the query parameters with which a write fails if the document has changed.
    fn condition(self) -> String {
        format!("if_seq_no={}&if_primary_term={}", self.sequence, self.term)
    }
}

/// The token of the latest claim, and the state that was committed last. A stored format.
#[derive(Serialize, Deserialize)]
struct StateDocument {
    connector: String,
    token: String,
    state: Option<String>,
}

#[derive(Deserialize)]
struct StoredState {
    #[serde(rename = "_seq_no")]
    sequence: u64,
    #[serde(rename = "_primary_term")]
    term: u64,
    #[serde(rename = "_source")]
    document: StateDocument,
}

#[derive(Deserialize)]
struct IndexAliases {
    aliases: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
struct Acknowledgement {
    acknowledged: bool,
}

/// Returns the error that restarts a task whose claim is no longer valid.
pub(crate) fn superseded() -> ConnectorError {
    ERRORS.interrupted("another task has taken over, or the server has lost an index of the sink")
}

impl OpenSearchStore {
    pub(crate) fn claimed(&self) -> Result<&Claim> {
        self.claim.as_ref().ok_or_else(superseded)
    }

    pub(crate) async fn read_state(&self) -> Result<Option<String>> {
        Ok(self.stored_state().await?.and_then(|stored| stored.document.state))
    }

    /// Claims the sink. Afterwards, no write of an earlier task can succeed.
    pub(crate) async fn take_over(&mut self) -> Result<()> {
        let stored = self.stored_state().await?;
        if stored.is_none() {
            self.create_state_index().await?;
        }

        let token = new_token();
        let state_alias = format!("{}{token}", self.alias_prefix());
        let add = json!({ "add": { "index": STATE_INDEX, "alias": state_alias } });
        self.change_aliases(vec![add]).await?;

        // The write fails if another task has claimed or committed since the state was read.
        let (condition, state) = match stored {
            Some(StoredState { sequence, term, document }) => {
                (Version { sequence, term }.condition(), document.state)
            }
            None => ("op_type=create".to_owned(), None),
        };
        let document = StateDocument { connector: self.connector.clone(), token, state };
        let version = self.put_state(&state_alias, &condition, &document).await?;

        // This follows the new token, so an earlier task that adds an alias later fails the
        // check in `add_write_alias`.
        self.remove_write_aliases_except(&state_alias).await?;
        self.claim = Some(Claim { token: document.token, state_alias, version });
        Ok(())
    }

    pub(crate) async fn write_state(&mut self, state: &str) -> Result<()> {
        let claim = self.claimed()?.clone();
        let document = StateDocument {
            connector: self.connector.clone(),
            token: claim.token.clone(),
            state: Some(state.to_owned()),
        };
        let condition = claim.version.condition();
        let version = self.put_state(&claim.state_alias, &condition, &document).await?;
        self.claim = Some(Claim { version, ..claim });
        Ok(())
    }

    /// Fails if a later task has claimed the sink.
    pub(crate) async fn check_claim(&self) -> Result<()> {
        match self.stored_state().await? {
            Some(stored) if stored.document.token == self.claimed()?.token => Ok(()),
            _ => Err(superseded()),
        }
    }

    /// Gives an index a write alias of this task, and returns the alias.
    pub(crate) async fn add_write_alias(&self, index: &str) -> Result<String> {
        let alias = format!("{}-{}", self.claimed()?.state_alias, new_token());
        self.change_aliases(vec![json!({ "add": { "index": index, "alias": alias } })]).await?;
        // A later claim either finds this alias and removes it, or has already stored its token.
        self.check_claim().await?;
        Ok(alias)
    }

    /// Applies the actions of the `_aliases` API atomically.
    pub(crate) async fn change_aliases(&self, actions: Vec<Value>) -> Result<()> {
        if actions.is_empty() {
            return Ok(());
        }
        let body = json!({ "actions": actions }).into();
        let answer: Acknowledgement = self.api.call(Method::POST, "/_aliases", body).await?;
        // A node that has not seen the change would still accept writes through a removed alias.
        if !answer.acknowledged {
            return Err(ERRORS.interrupted("not all nodes have confirmed a change of aliases"));
        }
        Ok(())
    }

    /// Returns the start of the write aliases of this sink's tasks, both present and earlier.
    fn alias_prefix(&self) -> String {
        format!("{WRITE_ALIAS}{}-", digest(&[&self.connector]))
    }

    fn state_path(&self, index: &str) -> String {
        format!("/{}/_doc/sink-{}", path_segment(index), digest(&[&self.connector]))
    }

    async fn stored_state(&self) -> Result<Option<StoredState>> {
        self.api.get(&self.state_path(STATE_INDEX)).await?.parse_if_found()
    }

    async fn put_state(
        &self,
        alias: &str,
        condition: &str,
        document: &StateDocument,
    ) -> Result<Version> {
        let path = format!("{}?require_alias=true&{condition}", self.state_path(alias));
        let reply = self.api.send(Method::PUT, &path, Body::from(json!(document))).await?;
        if !reply.is_success() && reply.cause().code == "version_conflict_engine_exception" {
            return Err(superseded());
        }
        reply.parse_if_found()?.ok_or_else(superseded)
    }

    async fn create_state_index(&self) -> Result<()> {
        let definition = json!({
            "settings": {
                "index.hidden": true,
                "index.number_of_shards": 1,
                "index.auto_expand_replicas": "0-1",
                "index.translog.durability": "request",
            },
            "mappings": { "dynamic": false, "properties": { "set": { "type": "keyword" } } },
        });
        let path = format!("/{STATE_INDEX}");
        let reply = self.api.send(Method::PUT, &path, definition.into()).await?;
        if reply.is_success() || reply.cause().code == "resource_already_exists_exception" {
            return Ok(());
        }
        Err(reply.failure())
    }

    async fn remove_write_aliases_except(&self, kept: &str) -> Result<()> {
        let prefix = self.alias_prefix();
        let path = format!("/{prefix}*/_alias/{prefix}*?expand_wildcards=all");
        let indexes: BTreeMap<String, IndexAliases> = self.api.get(&path).await?.parse()?;

        let mut actions = Vec::new();
        for (index, IndexAliases { aliases }) in &indexes {
            for alias in aliases.keys().filter(|alias| *alias != kept) {
                actions.push(json!({ "remove": { "index": index, "alias": alias } }));
            }
        }
        self.change_aliases(actions).await
    }
}
