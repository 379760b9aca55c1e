//! Describes the OpenSearch destination to the rest of Highwater: its URLs, its settings and its
//! form.
//!
//! It also has the checks that run when a pipeline is planned, before any task exists: whether the
//! server is usable, and whether a table's index already has documents. To *adopt* such an index is
//! to make it the sink's, with the user's consent.

use async_trait::async_trait;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use highwater_connector::{
    Config, ConfigKey, ConnectorError, ErrorKind, Importance, KeyType, Problem,
};
use highwater_keyed_sink::keyed::Table;
use highwater_keyed_sink::kind::{Access, Profile, Scheme, StoreKind};
use highwater_keyed_sink::search::{Api, IndexNames, REJECTED};
use highwater_pipeline_traits::kind::{Field, Form};
use serde::Deserialize;

use crate::{OpenSearchStore, Result};

const INDEXES: &str = "opensearch.indexes";

const NAME_RULE: &str = "an index name has only lower-case letters, digits, `_`, `-` and `.`, and \
                         begins with a letter or digit";

/// The first Elasticsearch with `require_alias`, without which an earlier task cannot be fenced.
const OLDEST_ELASTICSEARCH: [u32; 2] = [7, 10];

/// The destination for `opensearch:` and `elasticsearch:` URLs.
#[derive(Clone, Copy, Debug, Default)]
pub struct OpenSearchKind;

#[async_trait]
impl StoreKind for OpenSearchKind {
    type Store = OpenSearchStore;

    const PROFILE: Profile = Profile {
        name: "opensearch",
        product: "OpenSearch",
        classes: &["io.highwater.opensearch.OpenSearchSinkConnector", "OpenSearchSink"],
        schemes: &[
            Scheme::tls("opensearch:https://", 443),
            Scheme::plain("opensearch:http://", 80),
            Scheme::tls("elasticsearch:https://", 443),
            Scheme::plain("elasticsearch:http://", 80),
        ],
        keys: &[ConfigKey::new(
            INDEXES,
            KeyType::String,
            Some("{table}"),
            Importance::High,
            "The name of each table's index, with the placeholders `{schema}` and `{table}`.",
        )],
    };

    fn form() -> Form {
        let choice = Field::new("OpenSearch or Elasticsearch", "Each table gets a search index.");
        let url = Field::new("Server", "The server's `worker.allowed_urls` must list it.");
        let mut form = Form::new(Self::PROFILE.name, choice)
            .with_url(url, "opensearch:https://USER@HOST:9200");
        form.secret = Some(Field::new("Password", "Without a user in the URL, it is an API key."));
        form.file_keys = &[("indexes", INDEXES)];
        form.passed = "The database passed the checks, and the search server accepted the login.";
        form
    }

    fn open(config: &Config, access: Access) -> Result<OpenSearchStore, Problem> {
        let names = IndexNames::read(config, INDEXES, allowed_name, NAME_RULE)?;
        let authorization = authorization(&access);
        let api = Api::new(Self::PROFILE.product, access, authorization)?;
        Ok(OpenSearchStore::new(api, config.connector(), names))
    }

    fn location(store: &OpenSearchStore, table: &str) -> Option<String> {
        store.names.of(table).ok()
    }

    async fn check_server(store: &mut OpenSearchStore) -> Result<Vec<String>> {
        let reply = store.api.get("/").await?;
        let what = match reply.parse::<About>() {
            Ok(About { version }) if version.is_supported() => return Ok(Vec::new()),
            Ok(About { version }) => format!("Elasticsearch {} is too old", version.number),
            Err(error) => error.what,
        };
        let remedy =
            "give the URL of the REST API of OpenSearch, or of Elasticsearch 7.10 or later";
        Err(ConnectorError::stop(REJECTED, ErrorKind::Configuration, what, remedy))
    }

    async fn existing_data(store: &mut OpenSearchStore, table: &Table) -> Result<Option<String>> {
        let name = &table.address.container;
        for index in store.indexes(name).await? {
            if let Some(data) = store.tenant(name, &index).await?.existing_data(name) {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    async fn inherited_data(store: &mut OpenSearchStore, table: &Table) -> Result<Option<String>> {
        let name = &table.address.container;
        let is_inherited = store.has_documents(name).await?;
        Ok(is_inherited.then(|| format!("index {name}")))
    }

    async fn adopt(store: &mut OpenSearchStore, table: &Table) -> Result<()> {
        store.adopt(&table.address.container).await
    }
}

#[derive(Deserialize)]
struct About {
    version: Version,
}

#[derive(Deserialize)]
struct Version {
    number: String,
    /// Only OpenSearch reports this, and all its versions are supported.
    distribution: Option<String>,
}

impl Version {
    fn is_supported(&self) -> bool {
        let parts = self.number.split('.').map(|part| part.parse().unwrap_or(0));
        self.distribution.is_some() || parts.ge(OLDEST_ELASTICSEARCH)
    }
}

/// Returns the `Authorization` header. A password without a user is an API key.
fn authorization(access: &Access) -> Option<String> {
    let Some(user) = &access.user else {
        return access.password.as_ref().map(|key| format!("ApiKey {key}"));
    };
    let login = format!("{user}:{}", access.password.as_deref().unwrap_or_default());
    Some(format!("Basic {}", BASE64_STANDARD.encode(login)))
}

/// Adapts a text to [`NAME_RULE`].
fn allowed_name(text: &str) -> String {
    let lower = text.to_lowercase();
    let name = lower.trim_start_matches(|it: char| !it.is_alphanumeric());
    name.replace(|it: char| !it.is_alphanumeric() && !matches!(it, '-' | '.'), "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forbidden_names_are_adapted() {
        assert_eq!(allowed_name("Order Items"), "order_items");
        assert_eq!(allowed_name("_migrations"), "migrations");
        assert_eq!(allowed_name("../a*,b:Ü"), "a__b_ü");
    }

    #[test]
    fn elasticsearch_needs_version_7_10() {
        for (number, expected) in
            [("6.8.23", false), ("7.9.3", false), ("7.10.2", true), ("9.0.0", true)]
        {
            let version = Version { number: number.to_owned(), distribution: None };
            assert_eq!(version.is_supported(), expected, "{number}");
        }
    }
}
