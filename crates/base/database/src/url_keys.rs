//! The `url_keys` functions of release 0.2.0.
//!
//! They do not use [`ConnectionSettings::for_client`]. Their callers may pass a URL from a connector's
//! configuration, which must not give access to the server's password files.

use std::collections::BTreeMap;

use crate::{ConnectionSettings, DatabaseUrl};

/// Returns the PostgreSQL source's connection keys. Variables such as `PGHOST` supply what the URL omits.
///
/// # Errors
/// Returns the reason that the URL is invalid.
#[deprecated(since = "0.4.0", note = "use the `keys` of `ConnectionSettings`")]
pub fn postgres(
    url: &DatabaseUrl,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    let has_tls_switch = url.parameters.iter().any(|(name, _)| name == "ssl");
    let variables = [
        ("host", "PGHOST", url.host.is_empty()),
        ("port", "PGPORT", url.port.is_empty()),
        ("user", "PGUSER", url.user.is_empty()),
        ("password", "PGPASSWORD", url.password.is_empty()),
        ("dbname", "PGDATABASE", url.database.is_empty()),
        ("sslmode", "PGSSLMODE", !has_tls_switch),
        ("sslrootcert", "PGSSLROOTCERT", true),
        ("sslcert", "PGSSLCERT", true),
        ("sslkey", "PGSSLKEY", true),
    ];
    let defaults = variables
        .into_iter()
        .filter(|(_, _, applies)| *applies)
        .filter_map(|(name, variable, _)| Some((name.to_owned(), environment(variable)?)));
    // The last value of a parameter is used, so the URL's own parameters take precedence.
    let parameters = defaults.chain(url.parameters.iter().cloned()).collect();
    let url = DatabaseUrl { scheme: "postgres".to_owned(), parameters, ..url.clone() };
    Ok(ConnectionSettings::for_server(&url)?.keys)
}

/// Returns the MySQL source's connection keys. The password may be in `MYSQL_PWD`.
///
/// # Errors
/// Returns the reason that the URL is invalid.
#[deprecated(since = "0.4.0", note = "use the `keys` of `ConnectionSettings`")]
pub fn mysql(
    url: &DatabaseUrl,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    let mut url = DatabaseUrl { scheme: "mysql".to_owned(), ..url.clone() };
    if url.password.is_empty() {
        url.password = environment("MYSQL_PWD").unwrap_or_default();
    }
    Ok(ConnectionSettings::for_server(&url)?.keys)
}
