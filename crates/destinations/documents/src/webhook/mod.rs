//! A webhook as the target of documents.
//!
//! A receiver can neither list its documents nor keep a state, so `key_log` keeps both in a topic. `store`
//! orders that topic's records and the requests. This module describes the destination to the plan.

mod key_log;
mod store;

use async_trait::async_trait;
use highwater_connector::{Attempt, AttemptContent, Config, Problem, SampleRow};
use highwater_http_sink::{DOCUMENT_KEYS, DocumentSettings};
use highwater_keyed_sink::keyed::Table;
use highwater_keyed_sink::kind::{Access, KeyedKind, Profile, Scheme, StoreKind};
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{Field, Form};
use highwater_pipeline_traits::text::segment;

pub use self::store::WebhookStore;
use crate::{Documents, Result, SETTING};

/// The kind of destination that a webhook with `documents` is.
pub type DocumentWebhooks = KeyedKind<WebhookKind, Documents>;

/// The store of `webhook:` URLs. A pipeline file adds that prefix to a webhook with `documents`.
#[derive(Clone, Copy, Debug, Default)]
pub struct WebhookKind;

#[async_trait]
impl StoreKind for WebhookKind {
    type Store = WebhookStore;

    const PROFILE: Profile = Profile {
        name: "document_webhook",
        product: "Webhook",
        classes: &["io.highwater.documents.DocumentWebhookSinkConnector", "DocumentWebhookSink"],
        schemes: &[Scheme::tls("webhook:https://", 443), Scheme::plain("webhook:http://", 80)],
        keys: DOCUMENT_KEYS,
    };

    const COMPARISON_OBSTACLE: Option<&'static str> =
        Some("a webhook cannot be verified, because its documents cannot be read back");

    fn form() -> Form {
        let choice = Field::new("Webhook", "Your server receives whole documents.");
        let mut form = Form::new(Self::PROFILE.name, choice);
        form.example = "https://HOST/PATH, with tokens in the settings http.headers.NAME";
        form.file_keys = &[("secret", "http.signing.secrets")];
        form
    }

    fn open(config: &Config, access: Access) -> Result<WebhookStore, Problem> {
        let address = access.http_url();
        let login = match (&access.user, &access.password) {
            (None, None) => String::new(),
            (user, password) => format!(
                "{}:{}@",
                segment(user.as_deref().unwrap_or_default()),
                segment(password.as_deref().unwrap_or_default())
            ),
        };
        let url = address.replacen("://", &format!("://{login}"), 1);
        Ok(WebhookStore::new(config.connector(), DocumentSettings::new(config, address, url)))
    }

    fn note_server(store: &mut WebhookStore, server: &Host) {
        store.server = Some(server.clone());
    }

    fn problem(store: &WebhookStore, config: &Config) -> Option<Problem> {
        if config.given(SETTING).is_none() {
            let why = "is required; a webhook without documents has a URL without webhook:";
            return Some(Problem::new(SETTING, why));
        }
        store.settings.problem(&store.server.as_ref()?.check_url)
    }

    fn location(store: &WebhookStore, table: &str) -> Option<String> {
        Some(store.settings.table_path(table))
    }

    async fn check_server(_store: &mut WebhookStore) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// The sink deletes only what it has sent, and cannot see the receiver's other documents.
    async fn existing_data(_store: &mut WebhookStore, _table: &Table) -> Result<Option<String>> {
        Ok(None)
    }

    /// A later sink of this name would otherwise send these keys, as deletes, to its own receiver.
    async fn forget(sink: &str, server: &Host) -> Result<()> {
        key_log::delete_topic(&server.cluster(), sink).await.map_err(store::interrupted)
    }

    async fn send_test(store: &WebhookStore) -> Result<Option<Attempt>> {
        store.settings.send_test(&store.check_url()?).await.map(Some)
    }

    async fn send_sample(
        store: &WebhookStore,
        sample: &SampleRow,
    ) -> Result<Option<(Attempt, AttemptContent)>> {
        store.settings.send_sample(&store.check_url()?, sample).await.map(Some)
    }
}
