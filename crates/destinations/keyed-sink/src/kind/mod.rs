//! The control side of a [keyed store](crate::keyed): its connector, its URLs, the plan's checks
//! and `verify`.
//!
//! A store implements [`StoreKind`], and a program registers [`KeyedKind`] of it as a destination.
//!
//! A *plan* checks a destination before its sink is created or changed. A *layer* joins several
//! tables to documents in front of the store. `shown` settings are a sink's configuration with its
//! secrets masked. A URL is *shown* as the user writes it, but without the password. It is *contacted*
//! without any login, and with the connection's own scheme, such as `https`.
//!
//! | Module | Job |
//! |---|---|
//! | `store_kind` | the trait that a store implements |
//! | `url`, `settings`, `table_map` | turn a URL and a configuration into a store |
//! | `connector` | runs the store as a sink |
//! | `target` | the steps of a plan |
//! | `catalog`, `layout`, `occupancy` | list a plan's tables, give them addresses, and protect existing data |
//! | `verifier`, `reader` | read the documents, and compare them with the source |
//! | `layer`, `references` | the trait of a layer, and the foreign keys that its joins follow |

mod catalog;
mod connector;
mod layer;
mod layout;
mod occupancy;
mod reader;
mod references;
mod settings;
mod store_kind;
mod table_map;
mod target;
#[cfg(test)]
mod tests;
mod url;
mod verifier;

use std::marker::PhantomData;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use highwater_connector::{AllowedPaths, SinkConnector};
use highwater_pipeline_traits::endpoint::TARGET_PASSWORD;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{
    DOCUMENTS, DestinationRequest, DocumentOutline, Draft, Form, Naming, Needs, Place, Settings,
    SinkUrl, Target, TargetKind, Verifier, setting,
};
use highwater_pipeline_traits::login::Login;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::Narrowing;

pub use self::catalog::PlannedTable;
use self::connector::KeyedConnector;
pub use self::layer::DocumentLayer;
pub use self::references::Reference;
pub(crate) use self::settings::PASSWORD;
pub use self::settings::definition;
use self::settings::{URL, open_offline, unusable};
pub use self::store_kind::{Access, Contents, Profile, Scheme, StoreKind, copy_task};
pub use self::table_map::TableMap;
use self::target::StoreTarget;
use self::url::StoreUrl;
use self::verifier::StoreVerifier;

type CommandResult<T> = Result<T, CommandError>;

/// The reason why a sink with [`Contents::Nothing`] cannot be verified.
const KEEPS_NO_ROWS: &str = "mode invalidate only deletes keys, so it has no rows to compare";

/// Fails for a store whose documents cannot be read.
fn require_comparable<K: StoreKind>() -> CommandResult<()> {
    match K::COMPARISON_OBSTACLE {
        Some(reason) => Err(CommandError::usage(reason)
            .remedy("to send all documents again, run highwater snapshot for their root table")),
        None => Ok(()),
    }
}

/// The kind of destination that the store `K` is, with the documents of the layer `L`.
pub struct KeyedKind<K, L = ()> {
    /// The server in this process, whose allow-list also applies to the checks of a plan.
    server: OnceLock<Host>,
    kind: PhantomData<(K, L)>,
}

impl<K, L> Default for KeyedKind<K, L> {
    fn default() -> Self {
        Self { server: OnceLock::new(), kind: PhantomData }
    }
}

impl<K: StoreKind, L: DocumentLayer> KeyedKind<K, L> {
    fn parse_url(text: &str) -> CommandResult<StoreUrl> {
        // The URL is not quoted, because it may have a password.
        StoreUrl::parse(K::PROFILE.schemes, text).map_err(|cause| {
            CommandError::usage(format!("the {} URL {cause}", K::PROFILE.product))
                .remedy(format!("write it as {}", K::form().example))
        })
    }

    fn stored_url(shown: &Settings) -> Option<StoreUrl> {
        StoreUrl::parse(K::PROFILE.schemes, setting(shown, URL)).ok()
    }
}

#[async_trait(?Send)]
impl<K: StoreKind, L: DocumentLayer> TargetKind for KeyedKind<K, L> {
    fn name(&self) -> &'static str {
        K::PROFILE.name
    }

    fn scheme(&self) -> &'static str {
        K::PROFILE.schemes.first().map_or(K::PROFILE.name, Scheme::prefix)
    }

    fn schemes(&self) -> Vec<&'static str> {
        let mut prefixes: Vec<_> = K::PROFILE.schemes.iter().map(Scheme::prefix).collect();
        // Schemes such as `opensearch:http://` and `opensearch:https://` share one prefix.
        prefixes.dedup();
        prefixes
    }

    fn form(&self) -> Form {
        let mut form = K::form();
        form.has_overwrite = true;
        form.has_audit = true;
        // `KEYS` are the layer's settings. Only `()`, which stands for no layer, has none.
        form.has_documents = !L::KEYS.is_empty();
        form
    }

    fn has_class(&self, class: &str) -> bool {
        K::PROFILE.classes.contains(&class)
    }

    fn connector(&self, host: &Host) -> Option<Arc<dyn SinkConnector>> {
        // Only this call receives the host, which `target` and `forget` need later.
        self.server.get_or_init(|| host.clone());
        Some(Arc::new(KeyedConnector::<K, L>::new(host.clone())))
    }

    fn target(&self, url: &str, operator: &dyn Operator) -> CommandResult<Box<dyn Target>> {
        let mut url = Self::parse_url(url)?;
        if url.password.is_none() {
            url.password = operator.variable(TARGET_PASSWORD).filter(|it| !it.is_empty());
        }
        Ok(Box::new(StoreTarget::<K, L>::new(url, self.server.get().cloned())))
    }

    fn needs(&self, settings: &Settings) -> Needs {
        let mut needs = Needs::of_copy(settings);
        // A row that has expired cannot supply the values that an update lacks.
        needs.unchanged_values |= K::contents(settings) == Contents::ExpiringRows;
        needs
    }

    fn comparison_obstacle(&self, settings: &Settings) -> Option<&'static str> {
        (K::contents(settings) == Contents::Nothing)
            .then_some(KEEPS_NO_ROWS)
            .or(K::COMPARISON_OBSTACLE)
    }

    fn stored_target(&self, _draft: &mut Draft) -> CommandResult<Option<Box<dyn Target>>> {
        // The server asks for this to finish a target's schema later, which no store needs.
        Ok(None)
    }

    fn stored_verifier(
        &self,
        _sink: &str,
        _resolved: &Settings,
        host: &Host,
    ) -> CommandResult<Box<dyn Verifier>> {
        require_comparable::<K>()?;
        // The verifier reads the sink's settings when it runs. No operator overrides them here.
        let overrides = Settings::new();
        Ok(Box::new(StoreVerifier::<K, L>::new(Some(host.clone()), overrides)))
    }

    fn place(&self, shown: &Settings) -> Place {
        Place::new(K::PROFILE.product, Self::stored_url(shown).map(|url| url.contacted()))
    }

    fn url_of(&self, shown: &Settings) -> Option<SinkUrl> {
        Some(SinkUrl::new(Self::stored_url(shown)?.shown(), [URL]))
    }

    /// Removes what the Highwater server keeps for a sink. Returns false, so that the caller also
    /// resets the sink's offsets, which removes the checkpoint from the store.
    async fn forget(&self, sink: &str, _resolved: &Settings) -> CommandResult<bool> {
        if let Some(server) = self.server.get() {
            K::forget(sink, server).await.map_err(unusable)?;
        }
        Ok(false)
    }

    fn copy_name(&self, naming: &Naming<'_>, table: &str, _topic: &str) -> Option<String> {
        // A table that appears only inside other tables' documents has no place of its own.
        if DocumentOutline::parse(setting(naming.shown, DOCUMENTS)).ok()?.is_only_nested(table) {
            return None;
        }
        let store = open_offline::<K>(naming.shown)?;
        K::location(&store, &Narrowing::renamed_table(naming.shown, table))
    }

    fn admit(&self, request: &DestinationRequest, _: &AllowedPaths) -> CommandResult<Login> {
        // A URL from the console may lack the scheme, because the chosen form already names the
        // product.
        let text = request.url.trim();
        let url = match self.schemes().iter().any(|prefix| text.starts_with(prefix)) {
            true => Self::parse_url(text)?,
            false => Self::parse_url(&format!("{}{text}", self.scheme()))?,
        };

        let mut login = Login {
            // The operation's URL has no password either, because that is passed as a variable.
            url: url.shown(),
            shown: url.shown(),
            ..Default::default()
        };
        let password = url.password.unwrap_or_else(|| request.secret.clone());
        login.variables.insert(TARGET_PASSWORD.to_owned(), password);
        Ok(login)
    }
}
