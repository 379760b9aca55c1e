//! The Iceberg REST catalog protocol.

use std::sync::{Arc, Weak};

use highwater_net::http::{Method, StatusCode, percent_encode};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::name::escape;
use super::rest_client::{Reply, RestClient};
use super::vended::{StorageCredential, lease_all};
use super::{Catalog, Commit, LoadedTable, TableName};
use crate::error::{Error, Result};
use crate::format::{
    Design, PREVIOUS_VERSIONS, Properties, Requirement, Schema, TableMetadata, Update,
};
use crate::storage::{Renewal, Storage, base_url};

pub(super) struct RestCatalog {
    client: RestClient,
    storage: Storage,
    /// The catalog's URL, including the version and the warehouse's prefix.
    base: String,
    settings: RestSettings,
    /// The `defaults` and `overrides` that the catalog announces for all tables.
    config: Value,
    /// A reference to this catalog, through which the storage renews its temporary credentials.
    this: Weak<Self>,
}

#[derive(Clone)]
pub(super) struct RestSettings {
    pub(super) uri: String,
    pub(super) prefix: String,
    /// The folder of new namespaces, if the operator has chosen one.
    pub(super) location: Option<String>,
    /// Whether the catalog is asked to issue (vend) temporary S3 credentials for each table.
    pub(super) uses_vended: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct TableResponse {
    metadata: Box<RawValue>,
    metadata_location: Option<String>,
    #[serde(default)]
    config: Value,
    storage_credentials: Option<Vec<StorageCredential>>,
}

impl RestCatalog {
    /// Fetches the catalog's configuration, which also checks the login.
    pub(super) fn connect(
        client: RestClient,
        storage: Storage,
        settings: RestSettings,
        warehouse: &str,
    ) -> Result<Arc<Self>> {
        let RestSettings { uri, prefix, .. } = &settings;
        let mut url = format!("{uri}/v1/config");
        if !warehouse.is_empty() {
            url += &format!("?warehouse={}", percent_encode(warehouse));
        }

        let config: Value = client.send(&Method::GET, &url, None)?.json()?;
        let uri = base_url(config["overrides"]["uri"].as_str().unwrap_or(uri))
            .map_err(|why| Error::Rejected(format!("the URL that the catalog announces {why}")))?;
        // The catalog's override wins over the configured prefix, which wins over the catalog's default.
        let configured = Some(prefix.as_str()).filter(|prefix| !prefix.is_empty());
        let default = configured.or(config["defaults"]["prefix"].as_str());
        let prefix = config["overrides"]["prefix"].as_str().or(default);
        let base = format!("{uri}/v1/{}", prefix.unwrap_or_default());
        let base = base.trim_end_matches('/').to_owned();
        Ok(Arc::new_cyclic(|this| Self {
            client,
            storage,
            base,
            settings,
            config,
            this: this.clone(),
        }))
    }

    fn namespace_url(&self, namespace: &str) -> String {
        format!("{}/namespaces/{}", self.base, percent_encode(&escape(namespace)))
    }

    fn table_url(&self, name: &TableName) -> String {
        format!(
            "{}/tables/{}",
            self.namespace_url(&name.namespace),
            percent_encode(&escape(&name.name))
        )
    }

    /// Creates a missing namespace, and returns its location if it has one. Looks for the namespace
    /// first, because the account may lack the right to create one.
    fn ensure_namespace(&self, namespace: &str) -> Result<Option<String>> {
        let mut reply = self.client.send(&Method::GET, &self.namespace_url(namespace), None)?;
        if reply.status == StatusCode::NOT_FOUND {
            let mut body = json!({"namespace": [escape(namespace)], "properties": {}});
            if let Some(root) = &self.settings.location {
                body["properties"]["location"] = format!("{root}/{}", escape(namespace)).into();
            }
            reply = self.client.send(
                &Method::POST,
                &format!("{}/namespaces", self.base),
                Some(&body),
            )?;
            if !reply.status.is_success() && reply.status != StatusCode::CONFLICT {
                return reply.success().map(|_| None);
            }
        }

        let described: Value = reply.json().unwrap_or_default();
        Ok(described["properties"]["location"]
            .as_str()
            .map(|it| it.trim_end_matches('/').to_owned()))
    }

    /// Sends the request that creates a table. Some catalogs reject a location and others need one,
    /// so a location below the namespace's is sent only after a rejection.
    fn send_creation(&self, name: &TableName, mut body: Value) -> Result<Reply> {
        let namespace_location = self.ensure_namespace(&name.namespace)?;
        let url = self.namespace_url(&name.namespace) + "/tables";
        let location = if let Some(root) = &self.settings.location {
            name.folder(root)
        } else {
            let reply = self.client.send(&Method::POST, &url, Some(&body))?;
            match namespace_location {
                _ if !matches!(reply.status.as_u16(), 400 | 422) => return Ok(reply),
                Some(folder) => format!("{folder}/{}", escape(&name.name)),
                None => {
                    return Ok(reply.with_hint(
                        "some catalogs need iceberg.catalog.location or iceberg.name.mapping=lower",
                    ));
                }
            }
        };
        body["location"] = location.into();
        self.client.send(&Method::POST, &url, Some(&body))
    }

    /// Parses a response with a table's metadata, and passes any vended credentials to the storage.
    fn parse_table(&self, name: &TableName, reply: Reply) -> Result<LoadedTable> {
        let response: TableResponse = reply.json()?;
        let metadata = TableMetadata::parse(response.metadata.get().as_bytes())
            .map_err(|error| error.context(format_args!("table {name}")))?;
        if self.settings.uses_vended {
            let catalog = self.this.clone();
            let name = name.clone();
            let renewal: Renewal = Arc::new(move || {
                catalog.upgrade().map_or(Ok(()), |catalog| catalog.load(&name).map(drop))
            });
            let credentials = response.storage_credentials.unwrap_or_default();
            let configs = [&response.config, &self.config["overrides"], &self.config["defaults"]];
            lease_all(&self.storage, &metadata, configs, &credentials, &renewal);
        }
        let metadata_location = response.metadata_location.unwrap_or_default();
        Ok(LoadedTable { name: name.clone(), metadata, metadata_location })
    }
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
        (reply.status != StatusCode::NOT_FOUND).then(|| self.parse_table(name, reply)).transpose()
    }

    fn create(
        &self,
        name: &TableName,
        schema: &Schema,
        design: &Design,
        properties: &Properties,
    ) -> Result<LoadedTable> {
        // By default, a catalog keeps the metadata file of every commit forever.
        let mut all = Properties::from([
            ("format-version".to_owned(), "2".to_owned()),
            ("write.metadata.delete-after-commit.enabled".to_owned(), "true".to_owned()),
            ("write.metadata.previous-versions-max".to_owned(), PREVIOUS_VERSIONS.to_string()),
        ]);
        all.extend(properties.clone());
        let mut body = json!({
            "name": escape(&name.name),
            "schema": schema.renumbered(),
            "stage-create": false,
            "properties": all,
        });
        if !design.partition.is_empty() {
            body["partition-spec"] = design.spec();
        }
        if !design.sort.is_empty() {
            body["write-order"] = json!(design.order());
        }

        let reply = self.send_creation(name, body)?;
        // Not every catalog vends credentials with a new table.
        if reply.status == StatusCode::CONFLICT
            || reply.status.is_success() && self.settings.uses_vended
        {
            self.load_existing(name)
        } else {
            self.parse_table(name, reply)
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
        let added_snapshot = updates.iter().rev().find_map(|update| match update {
            Update::AddSnapshot(snapshot) => Some(snapshot.snapshot_id),
            _ => None,
        });

        // No requirement can protect a snapshot that was tagged after `base` was loaded.
        if updates
            .iter()
            .any(|update| matches!(update, Update::RemoveSnapshots(_) | Update::RemoveRef(..)))
            && !self.load(name)?.is_some_and(|table| table.metadata.accepts(requirements, updates))
        {
            return Ok(Commit::Conflict);
        }

        let reply = match self.client.send_once(&Method::POST, &self.table_url(name), Some(&body)) {
            Ok(reply) => reply,
            Err(error) => return Ok(Commit::Unknown(error)),
        };
        if reply.status.is_success() {
            return Ok(self
                .parse_table(name, reply)
                .map_or_else(Commit::Unknown, |table| outcome(table, added_snapshot)));
        }

        // A gateway may have repeated the request, which then conflicts with its own result.
        match self.load(name) {
            Err(error) => Ok(Commit::Unknown(error)),
            Ok(Some(table))
                if added_snapshot.and_then(|id| table.metadata.snapshot(id)).is_some() =>
            {
                Ok(outcome(table, added_snapshot))
            }
            Ok(Some(table))
                if reply.status != StatusCode::CONFLICT
                    && table.metadata.accepts(requirements, updates) =>
            {
                // The request failed for a reason other than a conflict, so this returns the reply's error.
                reply.success().map(|_| Commit::Conflict)
            }
            Ok(_) => Ok(Commit::Conflict),
        }
    }

    fn drop_table(&self, name: &TableName) -> Result<()> {
        let url = self.table_url(name);
        let mut reply = self.client.send(&Method::DELETE, &url, None)?;
        // S3 Tables drops a table only with its files.
        if self.client.is_signed()
            && matches!(reply.status, StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN)
        {
            reply =
                self.client.send(&Method::DELETE, &format!("{url}?purgeRequested=true"), None)?;
        }
        if reply.status == StatusCode::NOT_FOUND { Ok(()) } else { reply.success().map(drop) }
    }
}
