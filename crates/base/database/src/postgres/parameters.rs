//! Translates the parameters of PostgreSQL's drivers to libpq's, and rejects those that Highwater
//! cannot obey. No I/O.

use std::collections::BTreeMap;

use super::hosts::name_and_port;
use crate::DatabaseUrl;
use crate::url::parameters::{cannot_obey, flag, ignore, normalized};

/// Connection parameters under the names in [`KNOWN`].
pub(super) type Parameters = BTreeMap<&'static str, String>;

/// A PostgreSQL connection parameter that Highwater recognizes, with its environment variable and
/// its names in other drivers.
pub(super) struct KnownParameter {
    /// libpq's name, if libpq has the parameter.
    pub(super) name: &'static str,
    /// The environment variable that supplies a default, or an empty string.
    pub(super) variable: &'static str,
    /// The normalized names that other drivers use, separated by spaces.
    aliases: &'static str,
}

const fn known(
    name: &'static str,
    variable: &'static str,
    aliases: &'static str,
) -> KnownParameter {
    KnownParameter { name, variable, aliases }
}

pub(super) const KNOWN: [KnownParameter; 34] = [
    known("host", "PGHOST", "server hostname socket"),
    known("hostaddr", "PGHOSTADDR", ""),
    known("port", "PGPORT", ""),
    known("dbname", "PGDATABASE", "database db"),
    known("user", "PGUSER", "username userid uid"),
    known("password", "PGPASSWORD", "pwd"),
    known("passfile", "PGPASSFILE", ""),
    known("service", "PGSERVICE", ""),
    known("servicefile", "PGSERVICEFILE", ""),
    known("options", "PGOPTIONS", ""),
    known("connect_timeout", "PGCONNECT_TIMEOUT", ""),
    known(
        "target_session_attrs",
        "PGTARGETSESSIONATTRS",
        "targetservertype targetsessionattributes",
    ),
    known("sslmode", "PGSSLMODE", ""),
    known("sslrootcert", "PGSSLROOTCERT", "sslca rootcertificate"),
    known("sslcert", "PGSSLCERT", "sslcertificate clientcertificate"),
    known("sslkey", "PGSSLKEY", "clientcertificatekey"),
    known("channel_binding", "PGCHANNELBINDING", ""),
    known("requiressl", "PGREQUIRESSL", ""),
    known("sslnegotiation", "PGSSLNEGOTIATION", ""),
    known("sslcertmode", "PGSSLCERTMODE", ""),
    known("sslsni", "PGSSLSNI", ""),
    known("sslcrl", "PGSSLCRL", ""),
    known("sslcrldir", "PGSSLCRLDIR", ""),
    known("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", ""),
    known("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", ""),
    known("gssencmode", "PGGSSENCMODE", ""),
    known("require_auth", "PGREQUIREAUTH", ""),
    known("requirepeer", "PGREQUIREPEER", ""),
    known("sslaccept", "", ""),
    known("sslpassword", "", ""),
    known("schema", "", ""),
    known("currentSchema", "", ""),
    known("search_path", "", "schemasearchpath schemaorder"),
    known("pgbouncer", "", ""),
];

/// Collects the host, user and other parts of a URL, and its query parameters, into one map. If a
/// parameter is repeated, its last value is used.
pub(super) fn of_url(url: &DatabaseUrl) -> Result<Parameters, String> {
    let DatabaseUrl { host, port, user, password, database, .. } = url;
    let parts = [
        ("host", host),
        ("port", port),
        ("user", user),
        ("password", password),
        ("dbname", database),
    ];
    let given = parts.into_iter().filter(|(_, value)| !value.is_empty());
    let mut all: Parameters = given.map(|(name, value)| (name, value.clone())).collect();
    let mut hosts_with_ports = Vec::new();
    // The `sslmode` that the parameter `ssl` stands for.
    let mut switch = None;
    for (name, value) in &url.parameters {
        let key = normalized(name);
        let is_named = |known: &&KnownParameter| {
            normalized(known.name) == key || known.aliases.split_whitespace().any(|it| it == key)
        };
        match (KNOWN.iter().find(is_named), key.as_str()) {
            // SQLAlchemy lists several servers as host=NAME:PORT&host=NAME:PORT.
            (_, "host") if name_and_port(value).1.is_some() => {
                hosts_with_ports.push(value.as_str());
                all.insert("host", hosts_with_ports.join(","));
            }
            (Some(known), _) => drop(all.insert(known.name, value.clone())),
            (_, "ssl") => switch = Some(mode_of_ssl_switch(value)),
            (_, "unixsock") => {
                let (folder, port) =
                    value.rsplit_once("/.s.PGSQL.").ok_or_else(|| cannot_obey(name))?;
                all.extend([("host", folder.to_owned()), ("port", port.to_owned())]);
            }
            // Npgsql and pgjdbc verify a certificate only in the modes in which libpq does.
            (_, "trustservercertificate" | "uselibpqcompat") => {}
            (_, "sslfactory") if value.ends_with(".NonValidatingFactory") => {}
            (_, "sslfactory") if value.ends_with(".LibPQFactory") => {}
            (_, "sslfactory") if value.ends_with(".DefaultJavaSSLFactory") => {
                all.entry("sslrootcert").or_insert_with(|| "system".to_owned());
            }
            _ => ignore(url, name)?,
        }
    }

    // The switch `ssl` can tighten a mode, and never weakens one.
    let explicit = normalized(all.get("sslmode").map_or("", String::as_str));
    let is_optional = explicit == "allow" || explicit == "prefer";
    let is_stricter = |mode: &&str| {
        is_optional && *mode != "disable" || explicit == "require" && *mode == "verify-full"
    };
    if let Some(mode) = switch.filter(|mode| explicit.is_empty() || is_stricter(mode)) {
        all.insert("sslmode", mode.to_owned());
    }
    Ok(all)
}

/// Returns the `sslmode` that a value of the parameter `ssl` stands for.
fn mode_of_ssl_switch(value: &str) -> &str {
    match (flag(value), normalized(value).as_str()) {
        (Some(true), _) | (_, r#"{"rejectunauthorized":false}"#) => "require",
        (Some(false), _) => "disable",
        (_, r#"{"rejectunauthorized":true}"#) => "verify-full",
        _ => value,
    }
}

/// Rejects the TLS and login settings that Highwater does not implement.
pub(super) fn check(all: &Parameters) -> Result<(), String> {
    for (&name, value) in all {
        let accepted: &[&str] = match name {
            "sslcrldir" | "requirepeer" => &[],
            "gssencmode" => &["disable", "prefer", "allow"],
            "sslsni" => &["1"],
            "sslcertmode" => &["allow", "disable"],
            // A server that accepts a direct handshake also accepts the ordinary one.
            "sslnegotiation" => &["postgres", "direct"],
            "sslaccept" => &["strict", "accept_invalid_certs"],
            "ssl_min_protocol_version" => &["tlsv1", "tlsv1.1", "tlsv1.2"],
            "ssl_max_protocol_version" => &["tlsv1.3"],
            "channel_binding" => &super::ChannelBindingMode::NAMES,
            _ => continue,
        };
        if !accepted.contains(&value.to_ascii_lowercase().as_str()) {
            return Err(cannot_obey(name));
        }
    }
    Ok(())
}

/// Returns the value of `database.sslmode`, or an empty string for the default.
pub(super) fn ssl_mode(all: &Parameters) -> Result<&'static str, String> {
    let is = |name: &str, value: &str| all.get(name).is_some_and(|given| given == value);
    let mode = match normalized(all.get("sslmode").map_or("", String::as_str)).as_str() {
        "disable" => "disable",
        "" | "allow" | "prefer" | "require" if is("sslaccept", "strict") => "verify-full",
        "" if is("sslrootcert", "system") => "verify-full",
        "" | "allow" | "prefer" if is("requiressl", "1") => "require",
        "" if is("sslnegotiation", "direct") => "require",
        "" => "",
        // `allow` also accepts both kinds of connection.
        "allow" | "prefer" => "prefer",
        "require" | "noverify" => "require",
        "verifyca" => "verify-ca",
        "verifyfull" => "verify-full",
        _ => {
            return Err(format!("its TLS mode is not one of {}", super::SslMode::NAMES.join(", ")));
        }
    };
    match mode {
        "disable" | "prefer" if is("sslnegotiation", "direct") => {
            Err(cannot_obey("sslnegotiation"))
        }
        _ => Ok(mode),
    }
}

/// Returns the value of `database.target.session.attrs`, or an empty string for the default.
pub(super) fn session_attributes(all: &Parameters) -> Result<&'static str, String> {
    let given = normalized(all.get("target_session_attrs").map_or("", String::as_str));
    let libpq = super::SESSION_ATTRIBUTES.into_iter().find(|name| normalized(name) == given);
    match (libpq, given.as_str()) {
        (Some(name), _) => Ok(name),
        (_, "") => Ok(""),
        (_, "master") => Ok("primary"),
        (_, "secondary" | "slave") => Ok("standby"),
        (_, "prefersecondary" | "preferslave") => Ok("prefer-standby"),
        _ => Err(cannot_obey("target_session_attrs")),
    }
}
