//! Replaces passwords with `********` in the configurations that the REST API returns. Restores the
//! stored password when a client submits `********` as its value.

use std::collections::BTreeMap;

use highwater_connector::{
    KeyType, Problem, is_connection_string, mask_connection_string, url_passwords,
};

use super::client_overrides;
use super::converter_keys::{is_password_of_converter, option_of_part};
use crate::plugins::Plugin;
use crate::secrets::{MASK, is_reference};

/// Substrings that mark an unknown key as a password. A key is unknown if it is misspelt or its
/// class is not installed.
const SUSPECT: [&str; 10] = [
    "password",
    "passphrase",
    "secret",
    "token",
    "credential",
    "private.key",
    "jaas.config",
    "user.info",
    "http.headers.",
    "http.tls.key",
];

/// Substrings of the other secret keys of connectors that a smaller build lacks.
const SECRET_IN_OPTIONAL_CLASSES: [&str; 11] = [
    "access.key",
    "api.key",
    "cdc.journal.converter.",
    "cdc.kafka.",
    "connection.properties",
    "database.history",
    "reporter.producer.",
    "schema.history.internal",
    "shape.mask.key",
    "signal.consumer.",
    "store.tls.key",
];

/// Returns true if the value of `key` must never be shown.
pub(super) fn is_secret(plugin: Option<&Plugin>, key: &str) -> bool {
    if let Some(option) = option_of_part(key) {
        return is_password_of_converter(option).unwrap_or_else(|| is_suspect(option));
    }
    if client_overrides::is_override(key) {
        return client_overrides::is_secret(key);
    }
    let Some(plugin) = plugin else { return is_secret_of_unknown_class(key) };
    match plugin.config().keys().iter().find(|own| own.covers(key)) {
        Some(own) => own.key_type == KeyType::Password,
        None => is_suspect(key),
    }
}

/// Returns true if a key is masked in a configuration whose class is not installed.
pub fn is_secret_of_unknown_class(key: &str) -> bool {
    is_suspect(key) || SECRET_IN_OPTIONAL_CLASSES.iter().any(|part| key.contains(part))
}

/// Returns true if the name of an unknown key suggests a secret.
pub fn is_suspect(name: &str) -> bool {
    SUSPECT.iter().any(|part| name.to_ascii_lowercase().contains(part))
}

/// Returns true if the value of `key` is a literal secret, not a reference to one.
fn is_literal(plugin: Option<&Plugin>, key: &str, value: &str) -> bool {
    is_secret(plugin, key) && !value.is_empty() && !is_reference(value)
}

/// Returns the keys whose values are literal secrets.
pub(crate) fn literal<'a>(
    plugin: Option<&Plugin>,
    properties: &'a BTreeMap<String, String>,
) -> Vec<&'a str> {
    let literal = |(key, value): &(&String, &String)| is_literal(plugin, key, value);
    properties.iter().filter(literal).map(|(key, _)| key.as_str()).collect()
}

fn mask_urls(value: &str) -> String {
    if is_connection_string(value) { mask_connection_string(value) } else { value.to_owned() }
}

/// Returns the configuration with literal secrets and URL passwords masked.
pub(crate) fn masked(
    plugin: Option<&Plugin>,
    properties: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    properties
        .iter()
        .map(|(key, value)| {
            let shown = if is_literal(plugin, key, value) { MASK } else { value };
            (key.clone(), mask_urls(shown))
        })
        .collect()
}

/// Replaces each masked value (`********`) in a submitted configuration with the stored secret.
///
/// # Errors
/// Fails if a key is masked but has no stored secret. The mask is never accepted as a real
/// password.
pub(crate) fn unmask(
    plugin: Option<&Plugin>,
    given: &mut BTreeMap<String, String>,
    stored: Option<&BTreeMap<String, String>>,
) -> Result<(), Vec<Problem>> {
    let mut problems = Vec::new();
    for (key, value) in given.iter_mut() {
        let stored = stored.and_then(|stored| stored.get(key));
        let is_masked_url = stored.is_some_and(|stored| mask_urls(stored) == *value);
        // The password of an edited URL cannot be restored: it may now go to another host.
        let is_edited_url =
            !is_masked_url && is_connection_string(value) && url_passwords(value).contains(&MASK);
        if is_masked_url || is_edited_url || value == MASK && is_secret(plugin, key) {
            match stored.filter(|_| !is_edited_url) {
                Some(secret) => value.clone_from(secret),
                None if stored.is_some() => problems.push(Problem::new(
                    key.as_str(),
                    "is masked, but was changed, so its stored password is not reused; specify the password",
                )),
                None => problems.push(Problem {
                    key: key.clone(),
                    message: "is masked, but no secret is stored for it; specify the actual value"
                        .to_owned(),
                }),
            }
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(problems) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::properties;

    #[test]
    fn a_mask_sent_back_keeps_the_stored_secret() {
        let stored = properties(&[("database.password", "s3cret"), ("host", "a")]);
        let mut given = masked(None, &stored);
        assert_eq!(given["database.password"], MASK);
        given.insert("host".to_owned(), "b".to_owned());
        unmask(None, &mut given, Some(&stored)).unwrap();
        assert_eq!(given, properties(&[("database.password", "s3cret"), ("host", "b")]));
    }

    #[test]
    fn the_password_of_a_url_is_masked_and_kept() {
        let stored = properties(&[("url", "https://app:s3cret@registry")]);
        let mut given = masked(None, &stored);
        assert_eq!(given["url"], "https://app:********@registry");
        unmask(None, &mut given, Some(&stored)).unwrap();
        assert_eq!(given, stored);
        let mut edited = properties(&[("url", "https://app:********@other")]);
        assert_eq!(unmask(None, &mut edited, Some(&stored)).unwrap_err()[0].key, "url");
        let address = properties(&[("static.value", "mailto:ann@example.com")]);
        assert_eq!(masked(None, &address), address);
    }

    #[test]
    fn mask_without_a_stored_secret_is_rejected() {
        let mut given = properties(&[("database.password", MASK)]);
        let problems = unmask(None, &mut given, None).unwrap_err();
        assert_eq!(problems[0].key, "database.password");
    }

    #[test]
    fn references_are_shown_and_literal_secrets_are_masked() {
        let stored = properties(&[
            ("database.password", "${env:PGPASSWORD}"),
            ("api.token", "${vault:a:b}"),
            ("a.secret", "s3cret${env:A}"),
        ]);
        let shown = masked(None, &stored);
        assert_eq!(shown["database.password"], "${env:PGPASSWORD}");
        assert_eq!((shown["api.token"].as_str(), shown["a.secret"].as_str()), (MASK, MASK));
        assert_eq!(literal(None, &stored), ["a.secret", "api.token"]);
    }

    #[test]
    fn possible_secrets_are_masked_under_any_prefix() {
        for key in [
            "consumer.override.sasl.jaas.config",
            "producer.override.sasl.jas.config",
            "producer.overide.sasl.jaas.config",
            "value.converter.basic.auth.user.info",
            "value.converter.schema.registry.ssl.keystore.password",
            "transforms.a.vault.token",
            "http.headers.Authorization",
            "http.tls.key",
        ] {
            assert_eq!(masked(None, &properties(&[(key, "s3cret")]))[key], MASK, "{key}");
        }

        for key in [
            "producer.override.acks",
            "consumer.override.group.id",
            "transforms.token.type",
            "value.converter.basic.auth.credentials.source",
        ] {
            assert_eq!(masked(None, &properties(&[(key, "shown")]))[key], "shown", "{key}");
        }
    }

    #[test]
    fn a_new_secret_replaces_the_stored_one() {
        let stored = properties(&[("api.token", "old")]);
        let mut given = properties(&[("api.token", "new")]);
        unmask(None, &mut given, Some(&stored)).unwrap();
        assert_eq!(given["api.token"], "new");
    }
}
