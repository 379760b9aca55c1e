//! Describes the Meilisearch destination to the rest of Highwater: its URLs, its settings and its
//! form.
//!
//! It also has the checks that run when a pipeline is planned, before any task exists: whether the
//! server is usable, and whether a table's index already has documents. To *adopt* such an index is
//! to make it the sink's, with the user's consent.

use async_trait::async_trait;
use highwater_connector::{
    Config, ConfigKey, ConnectorError, ErrorKind, Importance, KeyType, Problem,
};
use highwater_keyed_sink::keyed::Table;
use highwater_keyed_sink::kind::{Access, Profile, Scheme, StoreKind};
use highwater_keyed_sink::search::{Api, IndexNames, REJECTED};
use highwater_pipeline_traits::kind::{Field, Form};

use crate::tasks::TaskList;
use crate::{MeilisearchStore, Result};

const INDEXES: &str = "meilisearch.indexes";

const NAME_RULE: &str = "an index name has only the letters a to z and A to Z, digits, `_` and `-`";

/// The destination for `meilisearch:` URLs.
#[derive(Clone, Copy, Debug, Default)]
pub struct MeilisearchKind;

#[async_trait]
impl StoreKind for MeilisearchKind {
    type Store = MeilisearchStore;

    const PROFILE: Profile = Profile {
        name: "meilisearch",
        product: "Meilisearch",
        classes: &["io.highwater.meilisearch.MeilisearchSinkConnector", "MeilisearchSink"],
        schemes: &[
            Scheme::tls("meilisearch:https://", 443).without_users(),
            Scheme::plain("meilisearch:http://", 80).without_users(),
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
        let choice = Field::new("Meilisearch", "Each table gets a search index.");
        let url = Field::new("Server", "The server's `worker.allowed_urls` must list it.");
        let mut form =
            Form::new(Self::PROFILE.name, choice).with_url(url, "meilisearch:http://HOST:7700");
        form.secret = Some(Field::new("API key", "A key that may change indexes and documents."));
        form.file_keys = &[("indexes", INDEXES)];
        form.passed = "The database passed the checks, and Meilisearch accepted the key.";
        form
    }

    fn open(config: &Config, access: Access) -> Result<MeilisearchStore, Problem> {
        let names = IndexNames::read(config, INDEXES, allowed_name, NAME_RULE)?;
        let authorization = access.password.as_ref().map(|key| format!("Bearer {key}"));
        let api = Api::new(Self::PROFILE.product, access, authorization)?;
        Ok(MeilisearchStore::new(api, config.connector(), names))
    }

    fn location(store: &MeilisearchStore, table: &str) -> Option<String> {
        store.names.of(table).ok()
    }

    async fn check_server(store: &mut MeilisearchStore) -> Result<Vec<String>> {
        if let Err(error) = store.api.get("/tasks?limit=1").await?.parse::<TaskList>() {
            let remedy = "give the URL of Meilisearch's API";
            return Err(ConnectorError::stop(
                REJECTED,
                ErrorKind::Configuration,
                error.what,
                remedy,
            ));
        }
        // An API key that is limited to some indexes may have no access to the index of the sink's
        // state.
        store.read_state().await.map(|_| Vec::new())
    }

    async fn existing_data(store: &mut MeilisearchStore, table: &Table) -> Result<Option<String>> {
        let name = &table.address.container;
        let Some(index) = store.index(name).await? else { return Ok(None) };
        Ok(store.tenant(&index).await?.existing_data(name))
    }

    /// Also names an index that `existing_data` omits because this connector's name has a right to
    /// it. Another program may have written its documents since.
    async fn inherited_data(store: &mut MeilisearchStore, table: &Table) -> Result<Option<String>> {
        let name = &table.address.container;
        let is_inherited = store.has_documents(name).await?;
        Ok(is_inherited.then(|| format!("index {name}")))
    }

    async fn adopt(store: &mut MeilisearchStore, table: &Table) -> Result<()> {
        store.adopt(&table.address.container).await
    }
}

/// Adapts a text to [`NAME_RULE`]. Other letters become their code points, so that names stay
/// distinct.
fn allowed_name(text: &str) -> String {
    let parts = text.chars().map(|it| match it {
        'a'..='z' | 'A'..='Z' | '0'..='9' | '-' => it.to_string(),
        '\0'..='\x7f' => "_".to_owned(),
        _ => format!("u{:04x}", u32::from(it)),
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forbidden_names_are_adapted() {
        assert_eq!(allowed_name("Order Items"), "Order_Items");
        assert_eq!(allowed_name("../a?订单"), "___a_u8ba2u5355");
    }
}
