//! Resolves a PostgreSQL URL as libpq does. A parameter comes from the URL, or else from the
//! service file, the environment or a default, in that order.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use super::hosts::{Host, name_and_port};
use super::options::Options;
use super::parameters::{self, KNOWN, Parameters};
use super::required_auth::allowed_methods;
use super::{SchemaChoice, SchemaParameter, password_file, service_file};
use crate::settings::{Client, connector_keys, needs_client};
use crate::url::port_number;
use crate::{ConnectionSettings, DatabaseUrl, Engine};

/// The folders in which builds of libpq look for the server's socket.
const SOCKET_FOLDERS: [&str; 3] = ["/var/run/postgresql", "/run/postgresql", "/tmp"];

/// The folders in which builds of libpq look for the system's service file.
const SYSTEM_FOLDERS: [&str; 3] = ["/etc/postgresql-common", "/etc/sysconfig/pgsql", "/etc"];

/// The longest connection timeout that the source connector accepts.
const MAX_TIMEOUT_SECONDS: i64 = 600;

/// Converts a PostgreSQL URL to connection settings. If `client` is `None`, no file or environment
/// variable is read.
pub(crate) fn resolve(
    url: &DatabaseUrl,
    client: Option<Client<'_>>,
) -> Result<ConnectionSettings, String> {
    let mut all = parameters::of_url(url)?;
    if let Some(client) = client {
        add_client_defaults(&mut all, client)?;
    } else if let Some(name) = ["service", "passfile"].into_iter().find(|it| all.contains_key(it)) {
        return Err(needs_client(name));
    }

    all.retain(|_, value| !value.is_empty());
    parameters::check(&all)?;
    let text = |name: &str| all.get(name).cloned().unwrap_or_default();
    let user = all.get("user").cloned().or_else(|| client?.user()).ok_or("it has no user")?;
    let database = all.get("dbname").unwrap_or(&user).clone();
    let mut hosts = hosts(&all)?;
    let mut warnings = Vec::new();
    let mut password = text("password");
    if let Some(client) = client.filter(|_| password.is_empty()) {
        let file = all.get("passfile").map(PathBuf::from).or_else(|| client.home_file(".pgpass"));
        let lines = file.map_or(Ok(String::new()), |file| read_password_file(client, &file));
        let lines = lines.map_err(|warning| warnings.push(warning)).unwrap_or_default();
        password = stored_password(&lines, &hosts, &database, &user)?;
    }

    // The operating system's user without a password logs in through the local socket.
    let is_local = ["host", "hostaddr", "user"].iter().all(|name| !all.contains_key(name));
    if let ([host], true) = (&mut hosts[..], is_local && password.is_empty()) {
        let has_socket =
            |folder: &&str| Path::new(&format!("{folder}/.s.PGSQL.{}", host.port)).exists();
        host.name = SOCKET_FOLDERS.into_iter().find(has_socket).unwrap_or("localhost").to_owned();
    }

    let options = Options::parse(&text("options"));
    warnings.extend(options.dropped.iter().map(|name| {
        format!("{name} in options is ignored, because Highwater sets it for its own sessions")
    }));

    // For libpq, zero or less means no timeout. The maximum comes closest to that.
    let seconds = text("connect_timeout").trim().parse::<i64>().ok();
    let seconds =
        seconds.map(|it| if it > 0 { it.min(MAX_TIMEOUT_SECONDS) } else { MAX_TIMEOUT_SECONDS });
    let mut keys = connector_keys(tls_parts(&all, client, !password.is_empty())?);
    keys.extend(connector_keys(host_parts(&hosts)));
    keys.extend(connector_keys([
        ("user", user),
        ("password", password),
        ("dbname", database.clone()),
        ("options", options.forwarded),
        ("require.auth", allowed_methods(&text("require_auth"))?.join(",")),
        ("target.session.attrs", parameters::session_attributes(&all)?.to_owned()),
        ("connect.timeout.ms", seconds.map(|it| (it * 1000).to_string()).unwrap_or_default()),
    ]));
    Ok(ConnectionSettings {
        engine: Engine::Postgres,
        keys,
        database,
        schemas: schemas(&all, options.search_path),
        suggests_pooler: text("pgbouncer") == "true" || hosts.iter().any(is_typical_of_pooler),
        warnings,
    })
}

/// Fills in the parameters that are missing from `all`, using libpq's service file and environment
/// variables.
fn add_client_defaults(all: &mut Parameters, client: Client<'_>) -> Result<(), String> {
    let given = |name: &str, variable: &str| {
        all.get(name).cloned().or_else(|| client.variable(variable)).filter(|it| !it.is_empty())
    };
    if let Some(name) = given("service", "PGSERVICE") {
        let own = given("servicefile", "PGSERVICEFILE").map(PathBuf::from);
        for (name, value) in service(client, &name, own)? {
            all.entry(name).or_insert(value);
        }
    }
    for known in KNOWN.iter().filter(|known| !known.variable.is_empty()) {
        if let Some(value) = client.variable(known.variable) {
            all.entry(known.name).or_insert(value);
        }
    }
    Ok(())
}

/// Returns the parameters of a service from the user's file `own`, or else from the system's file.
fn service(client: Client<'_>, name: &str, own: Option<PathBuf>) -> Result<Parameters, String> {
    if let Some(missing) = own.as_ref().filter(|file| !file.is_file()) {
        return Err(format!("the service file {} does not exist", missing.display()));
    }

    let folders = client
        .variable("PGSYSCONFDIR")
        .map_or_else(|| SYSTEM_FOLDERS.map(str::to_owned).to_vec(), |folder| vec![folder]);
    let system = folders.iter().map(|folder| Path::new(folder).join("pg_service.conf"));
    for file in own.or_else(|| client.home_file(".pg_service.conf")).into_iter().chain(system) {
        let in_file = |why: String| format!("in the service file {}, {why}", file.display());
        let text = client.read(&file)?.unwrap_or_default();
        let Some(mut pairs) = service_file::find(&text, name).map_err(in_file)? else { continue };
        // In a service, the first value of a parameter counts.
        let mut seen = std::collections::BTreeSet::new();
        pairs.retain(|(name, _)| seen.insert(name.clone()));
        let url = DatabaseUrl { parameters: pairs, ..DatabaseUrl::default() };
        let found = parameters::of_url(&url).map_err(in_file)?;
        return match found.contains_key("service") {
            true => Err(in_file("a service refers to another service".to_owned())),
            false => Ok(found),
        };
    }
    Err("its service is not defined in ~/.pg_service.conf, PGSERVICEFILE or the system's pg_service.conf"
        .to_owned())
}

/// Pairs the lists in `host`, `hostaddr` and `port`. One port applies to all hosts.
fn hosts(all: &Parameters) -> Result<Vec<Host>, String> {
    let list = |name: &str| all.get(name).map_or(Vec::new(), |list| list.split(',').collect());
    let names = list("host");
    let addresses = list("hostaddr");
    let ports = list("port");
    let count = names.len().max(addresses.len()).max(1);
    let fits = |list: &[&str]| list.is_empty() || list.len() == count;
    if !fits(&names) || !fits(&addresses) || !fits(&ports) && ports.len() > 1 {
        return Err("its lists of hosts, addresses and ports differ in length".to_owned());
    }

    let host = |index: usize| {
        let item = |list: &[&str]| list.get(index).map_or("", |item| item.trim()).to_owned();
        let entry = item(&names);
        let address = item(&addresses);
        let (name, own_port) = name_and_port(&entry);
        let port = ports.get(index).or(ports.first()).filter(|port| !port.is_empty());
        // A port in the host's entry comes first, then the list of ports, then the default.
        let port = own_port.map_or_else(|| port.map_or(Ok(5432), |port| port_number(port)), Ok)?;
        let name = [name, &address].into_iter().find(|it| !it.is_empty()).unwrap_or("localhost");
        let is_same = name == address;
        let name = name.to_owned();
        Ok(Host { name, address: if is_same { String::new() } else { address }, port })
    };
    (0..count).map(host).collect()
}

/// Returns the connector's settings for the hosts. `database.port` is the port of the last host.
fn host_parts(hosts: &[Host]) -> [(&'static str, String); 3] {
    let port = hosts.last().map_or(0, |host| host.port);
    let entry = |host: &Host| match hosts {
        [_] => host.name.clone(),
        _ if host.port == port => host.bracketed(),
        _ => host.with_port(),
    };
    let addresses: Vec<_> = hosts.iter().map(|host| host.address.as_str()).collect();
    let has_addresses = addresses.iter().any(|address| !address.is_empty());
    [
        ("hostname", hosts.iter().map(entry).collect::<Vec<_>>().join(",")),
        ("port", port.to_string()),
        ("hostaddr", if has_addresses { addresses.join(",") } else { String::new() }),
    ]
}

/// Returns the text of a password file.
///
/// # Errors
/// Returns a warning if the file is ignored. As in libpq, only its owner may have access to it.
fn read_password_file(client: Client<'_>, file: &Path) -> Result<String, String> {
    let is_shared =
        |found: std::fs::Metadata| found.is_file() && found.permissions().mode() & 0o077 != 0;
    if file.metadata().is_ok_and(is_shared) {
        let file = file.display();
        return Err(format!(
            "{file} is ignored, because others have access to it; run chmod 600 {file}"
        ));
    }
    Ok(client.read(file)?.unwrap_or_default())
}

/// Returns the password that a password file has for the hosts, or an empty string.
fn stored_password(
    lines: &str,
    hosts: &[Host],
    database: &str,
    user: &str,
) -> Result<String, String> {
    let find = |host: &Host| {
        let port = host.port.to_string();
        let password_for = |name: &str| password_file::find(lines, [name, &port, database, user]);
        // The file calls the default socket localhost.
        let is_default_socket = SOCKET_FOLDERS.contains(&host.name.as_str());
        password_for(&host.name).or_else(|| password_for("localhost").filter(|_| is_default_socket))
    };
    let mut passwords = hosts.iter().filter_map(find);
    let first = passwords.next().unwrap_or_default();
    match passwords.all(|other| other == first) {
        true => Ok(first),
        false => Err("the password file has different passwords for its hosts, but a connector \
                      stores only one"
            .to_owned()),
    }
}

/// Returns the connector's TLS settings.
///
/// The default certificate files in `~/.postgresql` are included only if the connection needs them,
/// because the Highwater server would also have to be able to read them.
fn tls_parts(
    all: &Parameters,
    client: Option<Client<'_>>,
    has_password: bool,
) -> Result<[(&'static str, String); 6], String> {
    let mode = parameters::ssl_mode(all)?;
    let [mut root, mut certificate, mut key] =
        ["sslrootcert", "sslcert", "sslkey"].map(|name| all.get(name).cloned());
    // Prisma calls the server's CA file sslcert.
    if all.contains_key("sslaccept") && root.is_none() && key.is_none() {
        root = certificate.take();
    }

    let default_file = |name: &str| {
        let file = client?.home_file(".postgresql")?.join(name);
        file.is_file().then(|| file.display().to_string())
    };
    if mode.starts_with("verify") {
        root = root.or_else(|| default_file("root.crt"));
    }
    if !has_password
        && mode != "disable"
        && (key.is_some() || default_file("postgresql.key").is_some())
    {
        certificate = certificate.or_else(|| default_file("postgresql.crt"));
    }

    key = key.or_else(|| default_file("postgresql.key").filter(|_| certificate.is_some()));
    if all.get("sslcertmode").is_some_and(|mode| mode == "disable") {
        (certificate, key) = (None, None);
    }

    // As in libpq, the password has no effect without a key.
    if key.is_some() && all.contains_key("sslpassword") {
        return Err(
            "it has sslpassword, but Highwater cannot read an encrypted key; decrypt the key \
                    with openssl pkey -in KEY -out NEW, and remove sslpassword"
                .to_owned(),
        );
    }

    let revoked =
        all.get("sslcrl").cloned().or_else(|| root.as_ref().and(default_file("root.crl")));
    let binding = all.get("channel_binding").map(|mode| mode.to_ascii_lowercase());
    Ok([
        ("sslmode", mode.to_owned()),
        ("sslrootcert", root.unwrap_or_default()),
        ("sslcert", certificate.unwrap_or_default()),
        ("sslkey", key.unwrap_or_default()),
        ("sslcrl", revoked.unwrap_or_default()),
        ("channel.binding", binding.unwrap_or_default()),
    ])
}

/// Returns the schemas that the URL names. `in_options` is the search path in `options`.
fn schemas(all: &Parameters, in_options: Option<String>) -> Option<SchemaChoice> {
    let path = |parameter, path: Option<String>| {
        path.map(|search_path| SchemaChoice { parameter, search_path })
    };
    path(SchemaParameter::CurrentSchema, all.get("currentSchema").cloned())
        .or_else(|| Some(SchemaChoice::one(SchemaParameter::Schema, all.get("schema")?)))
        .or_else(|| {
            path(SchemaParameter::SearchPath, all.get("search_path").cloned().or(in_options))
        })
}

/// Recognizes the pooled addresses of Neon, Supabase and RDS Proxy, and PgBouncer's default port.
fn is_typical_of_pooler(host: &Host) -> bool {
    let is_rds_proxy = host.name.contains(".proxy-") && host.name.contains(".rds.");
    host.name.contains("pooler.") || is_rds_proxy || matches!(host.port, 6432 | 6543)
}
