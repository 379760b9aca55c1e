//! Defines the settings that all stores share, and creates a store from a sink's configuration.
//!
//! The connector has a parsed `Config`, and uses `StoreSettings::read`. A plan and `verify` have
//! plain `Settings`, possibly with masked secrets, and use `StoreSettings::of_sink`. A `Host` is
//! the Highwater server, whose allow-list limits the URLs that a sink may contact.

use std::marker::PhantomData;

use highwater_cdc::rules::shape;
use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::{Config, ConfigDef, ConfigKey, ConnectorError, KeyType, Problem, keys};
use highwater_net::tls::{ClientTls, Pem, PemPlace};
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{AUDIT_KEYS, Settings, rejected};
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::text::plain;
use highwater_sink_task::selection;
use serde_json::Value;

use super::url::StoreUrl;
use super::{Access, CommandResult, StoreKind};
use crate::keyed::WRITE_MODE;

pub(super) const URL: &str = "store.url";
pub(crate) const PASSWORD: &str = "store.password";
const TLS_CA: &str = "store.tls.ca";
const TLS_CERTIFICATE: &str = "store.tls.certificate";
const TLS_KEY: &str = "store.tls.key";

/// The text that the server shows instead of a stored secret.
const MASK: &str = "********";

const ACCESS_KEYS: &[ConfigKey] = &keys! {
    /// The store's URL, with a user if it needs one, and without a password. Its address must be in
    /// worker.allowed_urls.
    URL: KeyType::String, None, High;
    /// The password or API key.
    PASSWORD: KeyType::Password, Some(""), Medium;
    /// The server's certificate authorities, as PEM text. Empty: those of the operating system.
    TLS_CA: KeyType::String, Some(""), Low;
    /// The client's certificate chain for mutual TLS, as PEM text.
    TLS_CERTIFICATE: KeyType::String, Some(""), Low;
    /// The client's unencrypted key, as PEM text.
    TLS_KEY: KeyType::Password, Some(""), Low;
};

pub(super) const USER_WITHOUT_PASSWORD: &str = "has a user, but no password is given; if the text \
    before the @ is a password or an API key, remove it and give it as the password";

/// Returns the definition of the settings of a sink that writes the store `K`.
pub fn definition<K: StoreKind>() -> ConfigDef {
    let own = K::PROFILE.keys;
    let all = [ACCESS_KEYS, own, selection::KEYS, shape::KEYS, AUDIT_KEYS, &[WRITE_MODE]];
    ConfigDef::new(all.concat())
}

/// A valid configuration, from which a store can be created any number of times.
pub(super) struct StoreSettings<K> {
    config: Config,
    access: Access,
    server: Option<Host>,
    kind: PhantomData<K>,
}

impl<K: StoreKind> StoreSettings<K> {
    /// Reads the address and the login. Without a `server`, no allow-list applies, because a
    /// command runs with its user's own rights.
    pub(super) fn read(config: Config, server: Option<&Host>) -> Result<Self, Problem> {
        let url = StoreUrl::parse(K::PROFILE.schemes, config.text(URL))
            .map_err(|cause| Problem::new(URL, cause))?;
        if url.password.is_some() {
            return Err(Problem::new(URL, format!("must have no password; set {PASSWORD}")));
        }
        // In `SECRET@HOST` the secret is parsed as a user, which would be stored and shown.
        if url.user.is_some() && config.given(PASSWORD).is_none() {
            return Err(Problem::new(URL, USER_WITHOUT_PASSWORD));
        }
        if let Some(server) = server {
            (server.check_url)(&url.contacted()).map_err(|reason| Problem::new(URL, reason))?;
        }

        let access = Access {
            tls: read_tls(&config, &url)?,
            password: config.given(PASSWORD).map(str::to_owned),
            host: url.host,
            port: url.port,
            path: url.path,
            user: url.user,
        };
        Ok(Self { config, access, server: server.cloned(), kind: PhantomData })
    }

    /// Parses a sink's whole configuration, and passes it to [`Self::read`]. Of the worker's own
    /// keys only `name` is kept, under which the store has the sink's state.
    pub(super) fn of_sink(values: &Settings, server: Option<&Host>) -> CommandResult<Self> {
        let definition = definition::<K>();
        let mut own = values.clone();
        own.retain(|name, _| name == "name" || definition.keys().iter().any(|it| it.covers(name)));

        let name = ConfigKey::new("name", KeyType::String, None, Low, "");
        let config = definition.parse(&own, &[name]).map_err(|problems| invalid(&problems))?;
        Self::read(config, server).map_err(|problem| invalid(&[problem]))
    }

    /// Creates a store that shares no connection with any other.
    pub(super) fn open(&self) -> Result<K::Store, Problem> {
        let mut store = K::open(&self.config, self.access.clone())?;
        if let Some(server) = &self.server {
            K::note_server(&mut store, server);
        }
        Ok(store)
    }
}

/// Creates a store that serves only to name a table's index or keys. Its address is a dummy,
/// because a new sink has no URL yet.
pub(super) fn open_offline<K: StoreKind>(values: &Settings) -> Option<K::Store> {
    let config = ConfigDef::new(K::PROFILE.keys.to_vec()).parse_known(values).ok()?;
    let access = Access {
        host: "unknown.invalid".to_owned(),
        port: 1,
        path: String::new(),
        user: None,
        password: None,
        tls: None,
    };
    K::open(&config, access).ok()
}

fn read_tls(config: &Config, url: &StoreUrl) -> Result<Option<ClientTls>, Problem> {
    let given =
        [TLS_CA, TLS_CERTIFICATE, TLS_KEY].into_iter().find(|it| config.given(it).is_some());
    let Some(given) = given else { return Ok(url.scheme.is_tls.then(ClientTls::default)) };
    if !url.scheme.is_tls {
        return Err(Problem::new(given, "has no effect, because the URL's scheme has no TLS"));
    }

    let identity = match (pem(config, TLS_CERTIFICATE), pem(config, TLS_KEY)) {
        (Some(_), None) => return Err(Problem::new(TLS_KEY, "is required with a certificate")),
        (None, Some(_)) => return Err(Problem::new(TLS_CERTIFICATE, "is required with a key")),
        (certificate, key) => certificate.zip(key),
    };
    let tls = ClientTls { authorities: pem(config, TLS_CA), identity, verify_host: true };
    tls.check().map_err(|reason| Problem::new(given, format!("cannot be used: {reason}")))?;
    Ok(Some(tls))
}

fn pem(config: &Config, setting: &'static str) -> Option<Pem> {
    Some(Pem { setting, place: PemPlace::Text(config.given(setting)?.into()) })
}

/// Converts a connector's JSON configuration to texts, and leaves out null values.
pub(super) fn settings_of(config: &Value) -> Settings {
    let members = config.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    members.map(|(key, value)| (key.clone(), plain(value))).collect()
}

/// Returns the name of a connection setting whose value only the server knows, because it is masked
/// or a reference such as `${env:NAME}`.
pub(super) fn concealed_key(values: &Settings) -> Option<&'static str> {
    let mut keys = ACCESS_KEYS.iter().map(|key| key.name);
    keys.find(|key| values.get(*key).is_some_and(|value| value == MASK || is_reference(value)))
}

fn is_reference(value: &str) -> bool {
    ["${env:", "${file:", "${dir:"].iter().any(|start| value.contains(start))
}

/// Returns the error for invalid settings.
pub(super) fn invalid(problems: &[Problem]) -> CommandError {
    CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", listed(problems))
        .about_keys(problems.iter().map(|it| it.key.as_str()))
        .remedy(remedy!["correct the setting, then ", RETRY])
}

/// Returns the error for a store that has failed during a plan.
pub(super) fn unusable(error: ConnectorError) -> CommandError {
    rejected(&error.what, remedy![error.remedy, ", then ", RETRY])
}
