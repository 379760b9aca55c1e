//! The addresses, logins and files of the cluster and the registry, under the server's allow-lists.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::path::Path;

use highwater_connector::{Config, KeyType, Problem};
use highwater_kafka_client::{Bootstrap, BrokerFilter, Sasl, Security, TokenLogin};
use highwater_pipeline_traits::host::Host;

use super::keys::{
    AWS_TOKEN_FILE, CLIENT_KEYS, REGISTRY_CA, REGISTRY_LOGIN, REGISTRY_REGISTERS, REGISTRY_URL,
    SERVERS, TOKEN_URL,
};

pub(crate) const URL_START: &str = "kafka://";
const DEFAULT_PORT: &str = "9092";

/// The process on whose behalf the settings are used.
#[derive(Clone)]
pub(crate) enum Caller {
    Server(Box<Host>),
    /// A CLI command, which runs with its user's permissions and has no allow-lists.
    Command,
}

impl Caller {
    pub(crate) fn server(host: Host) -> Self {
        Self::Server(Box::new(host))
    }

    /// Returns a filter that checks every connection, including those to brokers that the cluster announces.
    pub(crate) fn broker_filter(&self) -> BrokerFilter {
        let caller = self.clone();
        BrokerFilter::new(move |address: &str| caller.check_broker(address))
    }

    pub(crate) fn check_broker(&self, address: &str) -> Result<(), String> {
        let broker = parse_broker(address).ok_or("broker list has an invalid address")?;
        let checked = self.check_url(SERVERS, &format!("{URL_START}{broker}"));
        checked.map_err(|problem| format!("broker {broker} {}", problem.message))
    }

    fn check_url(&self, key: &str, url: &str) -> Result<(), Problem> {
        let Self::Server(host) = self else { return Ok(()) };
        (host.check_url)(url).map_err(|reason| Problem::new(key, reason))
    }

    fn resolve(&self, key: &str, path: &str) -> Result<String, Problem> {
        let Self::Server(host) = self else { return Ok(path.to_owned()) };
        match host.allowed_paths.resolve(Path::new(path)) {
            Ok(path) => Ok(path.display().to_string()),
            Err(error) => Err(Problem::new(key, format!("cannot be used: {error}"))),
        }
    }
}

/// Parses a list of brokers into `HOST:PORT` entries.
pub(crate) fn parse_brokers(list: &str) -> Option<Vec<String>> {
    list.split(',').map(|entry| parse_broker(entry.trim())).collect()
}

fn parse_broker(entry: &str) -> Option<String> {
    let (host, port) = match entry.rsplit_once(':') {
        Some(parts) if !entry.ends_with(']') => parts,
        _ => (entry, DEFAULT_PORT),
    };
    let port = port.parse::<u16>().ok().filter(|port| *port > 0)?;

    let is_valid = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?.parse::<Ipv6Addr>().is_ok(),
        None => host.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it)),
    };
    (is_valid && !host.is_empty()).then(|| format!("{}:{port}", host.to_ascii_lowercase()))
}

pub(super) fn read_bootstrap(config: &Config, caller: &Caller) -> Result<Bootstrap, Problem> {
    let brokers = parse_brokers(config.text(SERVERS))
        .ok_or_else(|| Problem::new(SERVERS, "must be a list of HOST:PORT"))?;
    for broker in &brokers {
        caller.check_url(SERVERS, &format!("{URL_START}{broker}"))?;
    }

    let security = Security::parse(&client_properties(config, caller)?).map_err(|error| {
        Problem::new("kafka.security.protocol", format!("has an invalid login: {error}"))
    })?;
    let login = security.sasl.as_ref().and_then(Sasl::token_login);
    if let Some((setting, url)) = login.as_ref().and_then(TokenLogin::aws_endpoint) {
        caller.check_url(&format!("kafka.{setting}"), url)?;
    }
    Ok(Bootstrap::new(brokers.join(",")).with(security))
}

/// Returns the text of a client properties file.
fn client_properties(config: &Config, caller: &Caller) -> Result<String, Problem> {
    let mut text = String::new();
    for key in CLIENT_KEYS {
        let Some(given) = config.given(key.name) else { continue };
        let value = match key.name {
            TOKEN_URL => token_url(given.trim(), caller)?,
            // The link is kept, because Kubernetes rotates a token by replacing it.
            AWS_TOKEN_FILE => {
                caller.resolve(AWS_TOKEN_FILE, given.trim())?;
                given.trim().to_owned()
            }
            name if key.key_type == KeyType::Path => caller.resolve(name, given)?,
            _ => given.to_owned(),
        };

        // Without the escapes, a line break in a value could add a property that nobody has checked.
        let escaped: String = value.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect();
        text.extend([key.name.trim_start_matches("kafka."), "=", &escaped, "\n"]);
    }
    Ok(text)
}

fn token_url(url: &str, caller: &Caller) -> Result<String, Problem> {
    let Some(path) = url.strip_prefix("file:") else {
        return caller.check_url(TOKEN_URL, url).map(|()| url.to_owned());
    };

    let path = caller.resolve(TOKEN_URL, path.strip_prefix("//").unwrap_or(path))?;
    // A URL parser would read another path than the one that was checked.
    if path.contains(|it: char| it.is_control() || "%?#\\".contains(it)) {
        return Err(Problem::new(TOKEN_URL, "must name a file without %, ?, # or \\ in its path"));
    }
    Ok(format!("file://{path}"))
}

/// Returns the options of the Avro converter, or `None` without a registry.
pub(super) fn read_registry(
    config: &Config,
    caller: &Caller,
) -> Result<Option<BTreeMap<String, String>>, Problem> {
    let only_looks_up = config.text(REGISTRY_REGISTERS) == "false";
    let Some(urls) = config.given(REGISTRY_URL) else {
        if only_looks_up {
            return Err(Problem::new(REGISTRY_REGISTERS, format!("requires {REGISTRY_URL}")));
        }
        return match [REGISTRY_LOGIN, REGISTRY_CA].iter().find(|key| config.given(key).is_some()) {
            Some(key) => Err(Problem::new(key, format!("requires {REGISTRY_URL}"))),
            None => Ok(None),
        };
    };
    for url in config.list(REGISTRY_URL) {
        // URL parsers disagree about the host of such a URL, which the allow-list must know.
        if url.contains('\\') {
            return Err(Problem::new(REGISTRY_URL, "must have no backslash"));
        }
        if url.contains('@') {
            return Err(Problem::new(
                REGISTRY_URL,
                format!("must have no login; set {REGISTRY_LOGIN}"),
            ));
        }
        caller.check_url(REGISTRY_URL, url)?;
    }

    let mut options = vec![("schema.registry.url", urls.to_owned())];
    if only_looks_up {
        options.push(("auto.register.schemas", "false".to_owned()));
    }
    if let Some(login) = config.given(REGISTRY_LOGIN) {
        options.push(("basic.auth.credentials.source", "USER_INFO".to_owned()));
        options.push(("basic.auth.user.info", login.to_owned()));
    }
    if let Some(path) = config.given(REGISTRY_CA) {
        options
            .push(("schema.registry.ssl.truststore.location", caller.resolve(REGISTRY_CA, path)?));
    }
    Ok(Some(options.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_connector::AllowedPaths;
    use highwater_kafka_client::properties;

    use super::super::keys::PASSWORD;
    use super::*;

    #[test]
    fn brokers_are_hosts_with_ports() {
        assert_eq!(parse_brokers("One, [::1],b:1").unwrap(), ["one:9092", "[::1]:9092", "b:1"]);
        for list in ["", "a,", "a:0", "a:70000", "u:p@a:1", "a:1/topic", "::1", "a?x=1"] {
            assert_eq!(parse_brokers(list), None, "{list}");
        }
    }

    #[test]
    fn a_password_stays_one_property() {
        let password = " a\\b\nssl.ca.location=ca.pem \u{1f600}";
        let text = client_properties(&Config::default().with(PASSWORD, password), &Caller::Command);
        let parsed = properties::parse(&text.unwrap()).unwrap();
        assert_eq!(Vec::from_iter(parsed.values()), [password]);
    }

    #[test]
    fn files_and_urls_need_the_allow_lists() {
        let no_url = Arc::new(|_: &str| Err("is not allowed".to_owned()));
        let host = Host::new(AllowedPaths::new("paths", []), no_url, Bootstrap::new(""));
        let server = Caller::server(host);

        for (key, value) in [
            ("kafka.ssl.ca.location", "ca.pem"),
            ("kafka.ssl.certificate.location", "client.pem"),
            ("kafka.ssl.key.location", "client.key"),
            (AWS_TOKEN_FILE, "/identity"),
            (TOKEN_URL, "file:token"),
            (TOKEN_URL, "https://login.example/token"),
        ] {
            let config = Config::default().with(key, value);
            assert_eq!(client_properties(&config, &server).unwrap_err().key, key);
        }

        let config = Config::default().with(REGISTRY_URL, "https://registry.example");
        assert!(read_registry(&config, &server).is_err());
    }

    #[test]
    fn a_registry_url_is_rejected_for_its_own_mistake() {
        for (url, mistake) in
            [("https://me@registry.example", "login"), ("https://registry.example\\a", "backslash")]
        {
            let config = Config::default().with(REGISTRY_URL, url);
            let problem = read_registry(&config, &Caller::Command).unwrap_err();
            assert!(problem.message.contains(mistake), "{url}");
        }
    }

    #[test]
    fn aws_credential_service_needs_the_allow_list() {
        let only_brokers = Arc::new(|url: &str| {
            if url.starts_with(URL_START) { Ok(()) } else { Err("is not allowed".to_owned()) }
        });
        let host = Host::new(AllowedPaths::new("paths", []), only_brokers, Bootstrap::new(""));
        let server = Caller::server(host);

        for key in ["kafka.sasl.aws.metadata.endpoint", "kafka.sasl.aws.container.endpoint"] {
            let config = Config::default()
                .with(SERVERS, "broker.example:9098")
                .with("kafka.security.protocol", "SASL_SSL")
                .with("kafka.sasl.mechanism", "OAUTHBEARER")
                .with("kafka.sasl.aws.region", "eu-west-1")
                .with(key, "http://credentials.example");
            assert_eq!(read_bootstrap(&config, &server).unwrap_err().key, key);
        }
    }
}
