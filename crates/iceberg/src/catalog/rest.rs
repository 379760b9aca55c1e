//! The Iceberg REST catalog protocol.

use highwater_net::http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::login::url_encode;
use super::name::escape;
use super::rest_client::{Reply, RestClient};
use super::{Catalog, Commit, LoadedTable, TableName};
use crate::error::{Error, Result};
use crate::format::{PREVIOUS_VERSIONS, Properties, Requirement, Schema, TableMetadata, Update};
use crate::storage::{Storage, base_url};

pub(super) struct RestCatalog {
    client: RestClient,
    storage: Storage,
    /// The catalog's URL, including the version and the warehouse's prefix.
    base: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct TableResponse {
    metadata: Box<RawValue>,
    metadata_location: Option<String>,
}

impl RestCatalog {
    /// Fetches the catalog's configuration, which also checks the login.
    pub(super) fn connect(
        client: RestClient,
        storage: Storage,
        uri: &str,
        prefix: &str,
        warehouse: &str,
    ) -> Result<Self> {
        let mut url = format!("{uri}/v1/config");
        if !warehouse.is_empty() {
            url += &format!("?warehouse={}", url_encode(warehouse));
        }
        let config: Value = client.send(&Method::GET, &url, None)?.json()?;
        let uri = base_url(config["overrides"]["uri"].as_str().unwrap_or(uri))
            .map_err(|why| Error::Rejected(format!("the URL that the catalog announces {why}")))?;
        let configured = Some(prefix).filter(|prefix| !prefix.is_empty());
        let default = configured.or(config["defaults"]["prefix"].as_str());
        let prefix = config["overrides"]["prefix"].as_str().or(default);
        let base = format!("{uri}/v1/{}", prefix.unwrap_or_default());
        Ok(Self { client, storage, base: base.trim_end_matches('/').to_owned() })
    }

    fn namespace_url(&self, namespace: &str) -> String {
        format!("{}/namespaces/{}", self.base, url_encode(&escape(namespace)))
    }

    fn table_url(&self, name: &TableName) -> String {
        format!(
            "{}/tables/{}",
            self.namespace_url(&name.namespace),
            url_encode(&escape(&name.name))
        )
    }

    /// Looks for the namespace first, because the account may lack the right to create one.
    fn ensure_namespace(&self, namespace: &str) -> Result<()> {
        let found = self.client.send(&Method::GET, &self.namespace_url(namespace), None)?;
        if found.status != StatusCode::NOT_FOUND {
            return Ok(());
        }
        let body = json!({"namespace": [escape(namespace)], "properties": {}});
        let reply =
            self.client.send(&Method::POST, &format!("{}/namespaces", self.base), Some(&body))?;
        if reply.status == StatusCode::CONFLICT { Ok(()) } else { reply.success().map(drop) }
    }
}

fn loaded(name: &TableName, reply: Reply) -> Result<LoadedTable> {
    let response: TableResponse = reply.json()?;
    let metadata = TableMetadata::parse(response.metadata.get().as_bytes());
    Ok(LoadedTable {
        name: name.clone(),
        metadata: metadata.map_err(|error| error.context(format_args!("table {name}")))?,
        metadata_location: response.metadata_location.unwrap_or_default(),
    })
}

/// Reports a commit as successful only if `table` shows its result. A catalog may respond with a
/// later version, whose files the caller does not know.
fn outcome(table: LoadedTable, added_snapshot: Option<i64>) -> Commit {
    if added_snapshot.is_none() || table.metadata.current_snapshot_id == added_snapshot {
        return Commit::Committed(Box::new(table));
    }
    Commit::Unknown(Error::Unavailable(format!(
        "another writer changed table {} during a commit",
        table.name
    )))
}

impl Catalog for RestCatalog {
    fn storage(&self) -> &Storage {
        &self.storage
    }

    fn load(&self, name: &TableName) -> Result<Option<LoadedTable>> {
        let reply = self.client.send(&Method::GET, &self.table_url(name), None)?;
        (reply.status != StatusCode::NOT_FOUND).then(|| loaded(name, reply)).transpose()
    }

    fn create(
        &self,
        name: &TableName,
        schema: &Schema,
        properties: &Properties,
    ) -> Result<LoadedTable> {
        self.ensure_namespace(&name.namespace)?;
        // By default, a catalog keeps the metadata file of every commit forever.
        let mut all = Properties::from([
            ("format-version".to_owned(), "2".to_owned()),
            ("write.metadata.delete-after-commit.enabled".to_owned(), "true".to_owned()),
            ("write.metadata.previous-versions-max".to_owned(), PREVIOUS_VERSIONS.to_string()),
        ]);
        all.extend(properties.clone());
        let body = json!({
            "name": escape(&name.name),
            "schema": schema.renumbered(),
            "stage-create": false,
            "properties": all,
        });
        let url = self.namespace_url(&name.namespace) + "/tables";
        let reply = self.client.send(&Method::POST, &url, Some(&body))?;
        if reply.status == StatusCode::CONFLICT {
            self.load_existing(name)
        } else {
            loaded(name, reply)
        }
    }

    fn commit(
        &self,
        base: &LoadedTable,
        requirements: &[Requirement],
        updates: &[Update],
    ) -> Result<Commit> {
        let name = &base.name;
        let identifier =
            json!({"namespace": [escape(&name.namespace)], "name": escape(&name.name)});
        let assertions: Vec<_> = requirements.iter().map(Requirement::to_json).collect();
        let actions: Vec<_> =
            updates.iter().flat_map(|update| update.to_json(&base.metadata)).collect();
        let body =
            json!({"identifier": identifier, "requirements": assertions, "updates": actions});
        let added = updates.iter().rev().find_map(|update| match update {
            Update::AddSnapshot(snapshot) => Some(snapshot.snapshot_id),
            _ => None,
        });
        // No requirement can protect a snapshot that was tagged after `base` was loaded.
        if updates.iter().any(|update| matches!(update, Update::RemoveSnapshots(_)))
            && !self.load(name)?.is_some_and(|table| table.metadata.accepts(requirements, updates))
        {
            return Ok(Commit::Conflict);
        }
        let reply = match self.client.send_once(&Method::POST, &self.table_url(name), Some(&body)) {
            Ok(reply) => reply,
            Err(error) => return Ok(Commit::Unknown(error)),
        };
        if reply.status.is_success() {
            return Ok(
                loaded(name, reply).map_or_else(Commit::Unknown, |table| outcome(table, added))
            );
        }
        // A gateway may have repeated the request, which then conflicts with its own result.
        match self.load(name) {
            Err(error) => Ok(Commit::Unknown(error)),
            Ok(Some(table)) if added.and_then(|id| table.metadata.snapshot(id)).is_some() => {
                Ok(outcome(table, added))
            }
            Ok(Some(table))
                if reply.status != StatusCode::CONFLICT
                    && table.metadata.accepts(requirements, updates) =>
            {
                reply.success().map(|_| Commit::Conflict)
            }
            Ok(_) => Ok(Commit::Conflict),
        }
    }

    fn drop_table(&self, name: &TableName) -> Result<()> {
        let reply = self.client.send(&Method::DELETE, &self.table_url(name), None)?;
        if reply.status == StatusCode::NOT_FOUND { Ok(()) } else { reply.success().map(drop) }
    }
}
