//! Resolves a MySQL or MariaDB URL as the `mysql` client does. A setting comes from the URL, or else
//! from the option file, the environment or a default, in that order.

use std::collections::BTreeMap;

use highwater_net::tls::{ClientTls, Pem, PemPlace};

use super::{SslMode, option_file};
use crate::postgres::{Host, name_and_port};
use crate::settings::{Client, connector_keys, needs_client};
use crate::url::parameters::{cannot_obey, flag, ignore, normalized};
use crate::url::port_number;
use crate::{ConnectionSettings, DatabaseUrl, Engine};

/// Connection settings under the names that [`canonical_name`] returns.
type Parameters = BTreeMap<&'static str, String>;

/// Maps a driver's URL parameter to the canonical name of its setting. `name` must be in lower case
/// and without separators.
fn canonical_name(name: &str) -> Option<&'static str> {
    Some(match name {
        "host" | "server" | "datasource" => "host",
        "port" => "port",
        "socket" | "unixsocket" | "socketpath" | "localsocket" => "socket",
        "protocol" => "protocol",
        "user" | "username" | "userid" | "uid" => "user",
        "password" | "password1" | "passwd" | "pwd" => "password",
        "database" | "dbname" | "db" => "database",
        "schema" | "currentschema" => "schema",
        "readdefaultfile" | "defaultsfile" | "defaultsextrafile" | "optionfiles"
        | "defaultfile" => "option file",
        "nodefaults" => "no-defaults",
        "sslmode" => "ssl-mode",
        "ssl" | "usessl" | "tls" | "enablessl" => "ssl",
        "skipssl" | "disablessl" | "ssldisabled" => "skip-ssl",
        "requiressl" => "require-ssl",
        "verifyservercertificate" | "sslverifycert" => "verify-ca",
        "sslverifyservercert" | "sslverifyidentity" | "sslcheckhostname" | "sslverify" => {
            "verify-identity"
        }
        "sslaccept" => "sslaccept",
        "sslca" | "serversslcert" => "ssl-ca",
        "sslcert" => "ssl-cert",
        "sslkey" => "ssl-key",
        "tlsversion" | "tlsversions" | "enabledtlsprotocols" | "enabledsslprotocolsuites" => {
            "tls-version"
        }
        "initcommand" => "init-command",
        "sslcapath" => "ssl-capath",
        "sslcrl" | "sslcrlpath" => "ssl-crl",
        "sslcipher" | "tlsciphersuites" => "ssl-cipher",
        "sslfp" | "sslfplist" => "ssl-fp",
        "serverpublickeypath" | "serverrsapublickeyfile" => "server-public-key-path",
        _ => return None,
    })
}

/// Converts a MySQL URL to connection settings. If `client` is `None`, no option file or
/// environment variable is read.
pub(crate) fn resolve(
    url: &DatabaseUrl,
    client: Option<Client<'_>>,
) -> Result<ConnectionSettings, String> {
    let mut all = url_parameters(url)?;
    let mut warnings = Vec::new();
    if let Some(client) = client {
        add_client_defaults(&mut all, client, &mut warnings)?;
    } else if all.contains_key("option file") {
        return Err(needs_client("the name of an option file"));
    }

    all.retain(|_, value| !value.is_empty());
    check(&all)?;
    let text = |name: &str| all.get(name).cloned().unwrap_or_default();
    let user = all.get("user").cloned().or_else(|| client?.user()).ok_or("it has no user")?;
    let database = all.get("database").ok_or("it has no database name")?.clone();
    let host = all.get("host").map_or("localhost", String::as_str);
    let socket = all.get("socket").filter(|_| !text("protocol").eq_ignore_ascii_case("tcp"));
    if socket.is_some_and(|path| !path.starts_with('/')) {
        return Err("its socket is not an absolute path".to_owned());
    }

    let (host, port) = hosts(host, &text("port"))?;
    let [mut authority, mut certificate, key] = ["ssl-ca", "ssl-cert", "ssl-key"].map(text);
    // Prisma calls the server's CA file sslcert.
    if all.contains_key("sslaccept") && authority.is_empty() && key.is_empty() {
        authority = std::mem::take(&mut certificate);
    }
    if certificate.is_empty() && !key.is_empty() {
        return Err("it has ssl-key without ssl-cert".to_owned());
    }

    let mode = ssl_mode(&all)?;
    // The key encrypts the password only on a connection without TLS.
    if all.contains_key("server-public-key-path") && tls_strength(&mode) < tls_strength("required")
    {
        return Err(
            "Highwater cannot obey its server-public-key-path setting; set ssl-mode=required \
             or a verifying mode instead"
                .to_owned(),
        );
    }

    let keys = connector_keys([
        ("hostname", socket.cloned().unwrap_or(host)),
        ("port", port.to_string()),
        ("user", user),
        ("password", text("password")),
        ("ssl.mode", mode),
        ("ssl.truststore", authority),
        ("ssl.keystore", certificate),
        ("ssl.key", key),
    ]);
    let engine = Engine::MySql;
    Ok(ConnectionSettings {
        engine,
        keys,
        database,
        schemas: None,
        suggests_pooler: false,
        warnings,
    })
}

/// Returns the values of `database.hostname` and `database.port`. In a list, each host has its port,
/// and `database.port` is that of the last host.
fn hosts(names: &str, ports: &str) -> Result<(String, u16), String> {
    let number = |port: &str| if port.is_empty() { Ok(3306) } else { port_number(port) };
    if !names.contains(',') {
        return Ok((names.to_owned(), number(ports)?));
    }

    let ports: Vec<&str> = ports.split(',').collect();
    if ports.len() > 1 && ports.len() != names.split(',').count() {
        return Err("its lists of hosts and ports differ in length".to_owned());
    }

    let mut entries = Vec::new();
    let mut last_port = 0;
    for (entry, port) in names.split(',').zip(ports.iter().cycle()) {
        let (name, own_port) = name_and_port(entry.trim());
        if name.is_empty() {
            return Err("its list of hosts has an empty entry".to_owned());
        }
        last_port = own_port.map_or_else(|| number(port), Ok)?;
        entries.push(
            Host { name: name.to_owned(), address: String::new(), port: last_port }.with_port(),
        );
    }
    Ok((entries.join(","), last_port))
}

/// Collects the host, user and other parts of a URL, and its query parameters, into one map. If a
/// parameter is repeated, its last value is used.
fn url_parameters(url: &DatabaseUrl) -> Result<Parameters, String> {
    let DatabaseUrl { host, port, user, password, database, .. } = url;
    let parts = [
        ("host", host),
        ("port", port),
        ("user", user),
        ("password", password),
        ("database", database),
    ];
    let given = parts.into_iter().filter(|(_, value)| !value.is_empty());
    let mut all: Parameters = given.map(|(name, value)| (name, value.clone())).collect();
    for (name, value) in &url.parameters {
        match canonical_name(&normalized(name)) {
            Some(_) if value.is_empty() => {}
            // Prisma's manual puts a socket's path in parentheses.
            Some("socket") => drop(all.insert("socket", value.trim_matches(['(', ')']).to_owned())),
            // Go's driver verifies the server unless the value is skip-verify.
            Some("ssl") if name == "tls" && flag(value) == Some(true) => {
                all.extend([("ssl", value.clone()), ("verify-identity", value.clone())]);
            }
            Some(setting) => drop(all.insert(setting, value.clone())),
            // Without a CA file or a verifying mode, the certificate is not verified.
            None if normalized(name) == "trustservercertificate" && flag(value) == Some(true) => {}
            None => ignore(url, name)?,
        }
    }

    // In MySQL, a schema is a database.
    if let Some(schema) = all.remove("schema")
        && *all.entry("database").or_insert_with(|| schema.clone()) != schema
        && schema != "public"
    {
        return Err("its schema differs from its database; in MySQL they are the same".to_owned());
    }
    Ok(all)
}

/// Fills in the settings that are missing from `all`, using the user's option file and environment
/// variables.
fn add_client_defaults(
    all: &mut Parameters,
    client: Client<'_>,
    warnings: &mut Vec<String>,
) -> Result<(), String> {
    let named = all.get("option file").map(highwater_connector::files::expand_home);
    if let Some(missing) = named.as_ref().filter(|file| !file.is_file()) {
        return Err(format!("the option file {} does not exist", missing.display()));
    }

    let reads_default_file = all.get("no-defaults").is_none_or(|value| flag(value) == Some(false));
    let file = named.or_else(|| client.home_file(".my.cnf").filter(|_| reads_default_file));
    let options = file.map(|file| option_file::read(client, file, warnings)).unwrap_or_default();
    let url_mode = ssl_mode(all)?;
    let in_file = |reason: String| {
        format!("{reason} (in the option file; no-defaults=true in the URL ignores ~/.my.cnf)")
    };
    let mut defaults = option_parameters(options, tls_strength(&url_mode) > 0).map_err(in_file)?;
    // The file's password is for the file's user. For a user in the URL, MYSQL_PWD comes first.
    let is_other_user =
        all.get("user").zip(defaults.get("user")).is_some_and(|(own, other)| own != other);
    if is_other_user || all.contains_key("user") && client.variable("MYSQL_PWD").is_some() {
        defaults.remove("password");
    }

    for (name, variable) in [
        ("password", "MYSQL_PWD"),
        ("host", "MYSQL_HOST"),
        ("port", "MYSQL_TCP_PORT"),
        ("socket", "MYSQL_UNIX_PORT"),
    ] {
        if let Some(value) = client.variable(variable) {
            defaults.entry(name).or_insert(value);
        }
    }

    // A default socket applies only to localhost, and a port in the URL selects TCP.
    let host = all.get("host").or(defaults.get("host"));
    if host.is_some_and(|host| host != "localhost") || all.contains_key("port") {
        defaults.remove("socket");
    }
    if all.contains_key("socket") {
        defaults.remove("protocol");
    }

    // A file that was written for a local server must not turn TLS off for every other server.
    defaults.retain(|name, value| !weakens_tls(name, value));
    check(&defaults).map_err(in_file)?;
    // A switch in the URL, such as useSSL=true, does not weaken the file's mode.
    let file_mode = ssl_mode(&defaults).map_err(in_file)?;
    if all.contains_key("ssl-mode") || tls_strength(&url_mode) > tls_strength(&file_mode) {
        defaults.retain(|name, _| !["ssl-mode", "ssl"].contains(name));
    }

    for (name, value) in defaults {
        all.entry(name).or_insert(value);
    }
    Ok(())
}

/// Returns the connection settings among the options of an option file. Unless `may_use_tls`, the
/// options about TLS are left out.
///
/// # Errors
/// If an unknown option concerns TLS or the login.
fn option_parameters(
    options: Vec<(String, Option<String>)>,
    may_use_tls: bool,
) -> Result<Parameters, String> {
    const HARMLESS: [&str; 2] = ["sslsessiondata", "sslfipsmode"];
    const REJECTED: [&str; 8] =
        ["ssl", "tls", "password2", "password3", "loginpath", "dnssrv", "authentication", "oci"];
    let mut all = Parameters::new();
    for (name, value) in options {
        let key = normalized(&name);
        let starts_with = |starts: &[&str]| starts.iter().any(|start| key.starts_with(start));
        if !may_use_tls && starts_with(&["ssl", "tls", "enablessl"]) {
            continue;
        }

        let setting = match key.as_str() {
            // MariaDB's client accepts this abbreviation.
            "pass" => Some("password"),
            "skipsslverifyservercert" | "disablesslverifyservercert" => {
                all.remove("verify-identity");
                continue;
            }
            _ => canonical_name(&key),
        };
        match (setting, value) {
            (None, _) if starts_with(&REJECTED) && !starts_with(&HARMLESS) => {
                // The rest of a malformed line may be a secret.
                let is_in_name =
                    |letter: &char| letter.is_ascii_alphanumeric() || "-_".contains(*letter);
                return Err(cannot_obey(&name.chars().take_while(is_in_name).collect::<String>()));
            }
            // The other options configure the interactive client.
            (None | Some("init-command"), _) => {}
            // This switch asks for a prompt.
            (Some("password"), None) => drop(all.remove("password")),
            (Some(setting), Some(value)) if value.is_empty() => drop(all.remove(setting)),
            (Some(setting), value) => drop(all.insert(setting, value.unwrap_or("true".into()))),
        }
    }
    Ok(all)
}

/// Ranks a value of `database.ssl.mode`, from 0 for no TLS. The empty default counts as `preferred`.
fn tls_strength(mode: &str) -> u8 {
    match mode {
        "disabled" | "disable" => 0,
        "" | "preferred" => 1,
        "required" | "trust" => 2,
        "verify_ca" | "verify-ca" => 3,
        _ => 4,
    }
}

/// Returns true if a setting allows a connection without TLS.
fn weakens_tls(name: &str, value: &str) -> bool {
    match name {
        "skip-ssl" => true,
        "ssl" => flag(value) == Some(false),
        "ssl-mode" => ["disabled", "preferred"].contains(&value.to_ascii_lowercase().as_str()),
        _ => false,
    }
}

/// Rejects the settings that Highwater does not implement.
fn check(all: &Parameters) -> Result<(), String> {
    for (&name, value) in all {
        let value = value.to_ascii_lowercase();
        let is_obeyed = match name {
            "ssl-crl" | "ssl-cipher" | "ssl-fp" => false,
            // These folders hold the system's CAs.
            "ssl-capath" => {
                matches!(value.trim_end_matches('/'), "/etc/ssl/certs" | "/etc/pki/tls/certs")
            }
            // Highwater offers TLS 1.2 and 1.3.
            "tls-version" => value.contains("1.2"),
            // Highwater's own session settings replace these.
            "init-command" => {
                value.starts_with("set ") && !value.contains(';') && !value.contains("role")
            }
            "sslaccept" => matches!(value.as_str(), "strict" | "accept_invalid_certs"),
            "skip-ssl" | "require-ssl" | "verify-ca" | "verify-identity" => flag(&value).is_some(),
            _ => true,
        };
        if !is_obeyed {
            return Err(cannot_obey(name));
        }
    }
    Ok(())
}

/// Returns the value for `database.ssl.mode`, or an empty string for the default.
///
/// An explicit mode overrides the boolean TLS parameters of older drivers. The exception is
/// `ssl=true`, which makes the mode `preferred` stricter.
fn ssl_mode(all: &Parameters) -> Result<String, String> {
    let text = |name: &str| all.get(name).map(|it| it.to_ascii_lowercase()).unwrap_or_default();
    let is_on = |name: &str| flag(&text(name)) == Some(true);
    let has_authority = all.contains_key("ssl-ca") || all.contains_key("ssl-capath");
    let explicit = text("ssl-mode");
    if explicit == "preferred" && is_on("ssl") {
        return Ok("required".to_owned());
    }
    if SslMode::NAMES.contains(&explicit.as_str()) {
        return Ok(explicit);
    }

    let switch = text("ssl").replace(' ', "");
    let mode = match (
        normalized(explicit.trim_start_matches("mysqlsslmode.")).as_str(),
        switch.as_str(),
    ) {
        ("none" | "disabled", _) => "disabled",
        ("prefer" | "preferred", _) => "preferred",
        ("require" | "required", _) => "required",
        ("verifyca", _) => "verify_ca",
        ("verifyfull" | "verifyidentity", _) => "verify_identity",
        ("", _) if is_on("skip-ssl") || flag(&switch) == Some(false) => "disabled",
        ("", _) if is_on("verify-identity") || text("sslaccept") == "strict" => "verify_identity",
        ("", r#"{"rejectunauthorized":true}"#) => "verify_identity",
        ("", "skip-verify" | r#"{"rejectunauthorized":false}"#) => "required",
        ("", "preferred") => "preferred",
        ("", other) if !other.is_empty() && flag(other).is_none() => {
            return Err(cannot_obey("ssl"));
        }
        ("", _) if is_on("verify-ca") => "verify_ca",
        // As in the mysql client, a CA file turns verification on.
        ("", _) if has_authority && !all.contains_key("verify-ca") => "verify_ca",
        ("", _) if is_on("ssl") || is_on("require-ssl") || all.contains_key("sslaccept") => {
            "required"
        }
        ("", _) if all.contains_key("ssl-ca") => "preferred",
        ("", _) => "",
        _ => return Err(format!("its TLS mode is not one of {}", SslMode::NAMES.join(", "))),
    };
    Ok(mode.to_owned())
}

/// Returns TLS settings that read the client's private key from the file `key`, if it is given,
/// instead of the certificate's file.
pub fn with_key_file(mut tls: ClientTls, key: Option<&str>) -> ClientTls {
    if let (Some((_, own)), Some(path)) = (&mut tls.identity, key) {
        *own = Pem { setting: "database.ssl.key", place: PemPlace::File(path.into()) };
    }
    tls
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_url_verifies_the_server_as_the_go_driver_does() {
        for (query, mode) in [
            ("tls=true", "verify_identity"),
            ("tls=true&ssl-mode=required", "required"),
            ("tls=skip-verify", "required"),
        ] {
            let url = DatabaseUrl::parse(&format!("mysql://u@h/d?{query}")).unwrap();
            assert_eq!(ssl_mode(&url_parameters(&url).unwrap()).unwrap(), mode, "{query}");
        }
    }
}
