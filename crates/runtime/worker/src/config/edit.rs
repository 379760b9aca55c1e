//! Describes a patch of a connector's configuration without revealing its secrets. No I/O.

use std::collections::BTreeMap;

use highwater_connector::{is_connection_string, url_passwords};

use super::masking::{is_secret, masked};
use crate::plugins::{Plugin, Properties};
use crate::secrets::{MASK, has_reference};

/// New values by key. `None` removes a key (KIP-477).
pub(crate) type Patch = BTreeMap<String, Option<String>>;

/// The last parts of the keys that decide where a connector sends its credentials.
const ADDRESS_ENDINGS: [&str; 11] = [
    "host",
    "hostname",
    "hostaddr",
    "port",
    "instance",
    "server",
    "servers",
    "url",
    "uri",
    "endpoint",
    "warehouse",
];

/// The lower-case endings of the keys that decide whether a connection is encrypted, and which
/// server is trusted with the credentials.
const TLS_ENDINGS: [&str; 18] = [
    ".security.protocol",
    ".sasl.mechanism",
    ".ca.location",
    ".endpoint.identification.algorithm",
    ".channel.binding",
    ".require.auth",
    ".sslmode",
    ".ssl.mode",
    ".encrypt",
    ".sslrootcert",
    ".sslcrl",
    ".tls.ca",
    ".truststore",
    ".truststore.location",
    ".truststore.path",
    ".trustservercertificate",
    ".hostnameincertificate",
    ".wallet.location",
];

/// The TLS modes that verify both the server's certificate and its name.
const STRICTEST_MODES: [&str; 3] = ["verify-full", "verify_identity", "strict"];

/// Returns the configuration that results from a patch.
pub(crate) fn patched(mut properties: Properties, patch: &Patch) -> Properties {
    for (key, value) in patch {
        match value {
            Some(value) => drop(properties.insert(key.clone(), value.clone())),
            None => drop(properties.remove(key)),
        }
    }
    properties
}

/// One changed key, with its secrets masked. `None` means that the key is not set.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Change {
    pub(crate) key: String,
    pub(crate) before: Option<String>,
    pub(crate) after: Option<String>,
}

impl Change {
    fn names_server(&self) -> bool {
        ADDRESS_ENDINGS.contains(&self.key.rsplit('.').next().unwrap_or_default())
    }

    /// Returns true unless the change leaves TLS alone, or chooses its strictest mode.
    fn may_weaken_tls(&self) -> bool {
        let key = self.key.to_ascii_lowercase();
        let after = self.after.as_deref().unwrap_or_default().trim().to_ascii_lowercase();
        let is_strictest = STRICTEST_MODES.contains(&after.as_str())
            && (key.ends_with("mode") || key.ends_with(".encrypt"));
        TLS_ENDINGS.iter().any(|ending| key.ends_with(ending)) && !is_strictest
    }
}

/// The difference that a patch makes.
#[derive(Debug)]
pub(crate) struct Difference {
    /// The stored configuration, masked.
    pub(crate) stored: Properties,
    pub(crate) changes: Vec<Change>,
    /// The keys of either configuration whose whole value is a secret.
    pub(crate) secret_keys: Vec<String>,
    /// The changed keys that name a server, or that may let another server pose as it.
    pub(crate) new_addresses: Vec<String>,
    /// The keys whose stored secrets, or references to secrets, the patch keeps.
    pub(crate) kept_secrets: Vec<String>,
}

impl Difference {
    /// Compares masked values, so that the result never confirms a guess of a stored secret.
    pub(crate) fn of(plugin: Option<&Plugin>, stored: &Properties, patch: &Patch) -> Self {
        let wanted = patched(stored.clone(), patch);
        let before = masked(plugin, stored);
        let after = masked(plugin, &wanted);
        // A patch keeps a key if it omits the key, or repeats the value in the form that was shown.
        let is_kept = |key: &str| match patch.get(key) {
            None => true,
            Some(Some(value)) if value == MASK && is_secret(plugin, key) => {
                stored.contains_key(key)
            }
            Some(value) => value.as_ref() == before.get(key),
        };
        let change = |key: &String| Change {
            key: key.clone(),
            before: before.get(key).cloned(),
            after: after.get(key).cloned(),
        };
        let changes: Vec<_> = patch.keys().filter(|key| !is_kept(key)).map(change).collect();
        let is_new_address = |change: &&Change| {
            (change.names_server() || change.may_weaken_tls()) && change.before != change.after
        };
        let is_url_with_reference =
            |value: &String| is_connection_string(value) && has_reference(value);
        // A secret stays in use if its value is kept, or if a URL has a reference before and after.
        let keeps_secret = |(key, value): &(&String, &String)| {
            let has_password = is_secret(plugin, key) && !value.is_empty()
                || is_connection_string(value) && !url_passwords(value).is_empty();
            has_password && is_kept(key)
                || is_url_with_reference(value)
                    && wanted.get(*key).is_some_and(is_url_with_reference)
        };
        let keys = stored.keys().chain(patch.keys().filter(|key| !stored.contains_key(*key)));
        Self {
            secret_keys: keys.filter(|key| is_secret(plugin, key)).cloned().collect(),
            new_addresses: changes.iter().filter(is_new_address).map(|it| it.key.clone()).collect(),
            kept_secrets: stored.iter().filter(keeps_secret).map(|(key, _)| key.clone()).collect(),
            changes,
            stored: before,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::properties;

    fn difference(patch: &[(&str, &str)]) -> Difference {
        let stored = properties(&[
            ("database.hostname", "a"),
            ("database.password", "s3cret"),
            ("registry.url", "https://app:hush@b"),
        ]);
        let patch = properties(patch).into_iter().map(|(key, value)| (key, Some(value)));
        Difference::of(None, &stored, &patch.collect())
    }

    #[test]
    fn a_new_host_lists_the_secrets_that_it_would_receive() {
        let moved = difference(&[("database.hostname", "b"), ("database.password", MASK)]);
        assert_eq!(moved.new_addresses, ["database.hostname"]);
        assert_eq!(moved.kept_secrets, ["database.password", "registry.url"]);
        assert_eq!(moved.changes.len(), 1);
    }

    #[test]
    fn weaker_tls_counts_as_a_new_address() {
        for (key, value, is_listed) in [
            ("database.sslmode", "disable", true),
            ("driver.trustServerCertificate", "true", true),
            ("database.sslrootcert", "other.pem", true),
            ("database.sslmode", "verify-full", false),
            ("database.sslcert", "client.pem", false),
        ] {
            assert_eq!(!difference(&[(key, value)]).new_addresses.is_empty(), is_listed, "{key}");
        }
    }

    #[test]
    fn a_typed_secret_is_a_change_even_if_it_equals_the_stored_one() {
        let typed =
            difference(&[("database.password", "s3cret"), ("registry.url", "https://app:new@b")]);
        assert_eq!(typed.changes.len(), 2);
        assert!(typed.new_addresses.is_empty() && typed.kept_secrets.is_empty());
        let shown = format!("{typed:?}");
        assert!(["s3cret", "hush", ":new@"].iter().all(|it| !shown.contains(it)), "{shown}");
    }
}
