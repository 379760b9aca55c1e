//! Settings of a server that shares connectors with other servers on the same Kafka cluster.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem};
use highwater_net::tls::{ClientTls, Pem, PemPlace};
use highwater_pipeline_traits::error::CommandError;
use highwater_worker::{Sharing, WorkerConfig};

use crate::security::{FORWARD_USERS, origin_check};

const URL: &str = "worker.advertised_url";
const SESSION: &str = "worker.session_timeout_ms";
const HEARTBEAT: &str = "worker.heartbeat_interval_ms";
const REBALANCE: &str = "worker.rebalance_timeout_ms";
const CONFIGS: &str = "worker.configs_topic";
const OFFSETS: &str = "worker.offsets_topic";
const STATUS: &str = "worker.status_topic";

const CA: &str = "worker.forward_ca";
const CERT: &str = "worker.forward_cert";
const KEY: &str = "worker.forward_key";

const KEYS: [&str; 11] =
    [URL, CA, CERT, KEY, FORWARD_USERS, SESSION, HEARTBEAT, REBALANCE, CONFIGS, OFFSETS, STATUS];

const URL_TEXT: &str = "URL at which the other servers of worker.group_id reach this server's HTTP listener, such as http://host:8083. This key and the following ones apply only with kafka.bootstrap. Empty: http.advertise (with https:// if http.tls.cert is set), or the listener address. Kafka Connect's rest.advertised.host.name and port.";
const CA_TEXT: &str = "CA certificates that verify the other servers when this server forwards requests to them, PEM. Empty: the system's trusted CAs. This file and those of the next two keys are read for each connection.";
const CERT_TEXT: &str = "Client certificate chain that this server presents to the other servers, PEM. Required if their http.tls.client_auth is required, and to forward requests of callers that authenticated with a client certificate. Empty: none.";
const KEY_TEXT: &str =
    "Private key of the client certificate that this server presents to the other servers, PEM.";
const FORWARD_USERS_TEXT: &str = "Users that identify the servers of the group. When authenticated only by its client certificate, such a user may forward a request on behalf of another user (header Highwater-On-Behalf-Of). Anyone who has such a user's private key can act as any user. Empty: none.";
const SESSION_TEXT: &str = "Time without a heartbeat after which the other servers take over this server's connectors and tasks, in milliseconds. This server stops them itself after two thirds of that time. The minimum is the brokers' group.min.session.timeout.ms (6000). Kafka Connect's session.timeout.ms.";
const HEARTBEAT_TEXT: &str = "Interval between heartbeats, in milliseconds; it also determines how soon the server learns of a rebalance. At most a third of worker.session_timeout_ms. Kafka Connect's heartbeat.interval.ms.";
const REBALANCE_TEXT: &str = "How long the other servers wait for this server during a rebalance, in milliseconds. Kafka Connect's rebalance.timeout.ms.";
const CONFIGS_TEXT: &str = "Topic that stores connector configurations; must be the same on all servers of a group. Kafka Connect's config.storage.topic.";
const OFFSETS_TEXT: &str =
    "Topic that stores source offsets. Kafka Connect's offset.storage.topic.";
const STATUS_TEXT: &str =
    "Topic that stores connector and task statuses. Kafka Connect's status.storage.topic.";

const BOOTSTRAP: &str = "Brokers of an Apache Kafka cluster that stores the log, as HOST:PORT, separated by commas. Empty: the embedded log. When set, these keys are rejected unless they have their default value: data_dir, log.*, access.* except access.users_file (for HTTP), archive.*, backup.*, and the other kafka.* keys except kafka.config. Flag --kafka.";
const CONFIG: &str = "File of client settings for kafka.bootstrap, with the property names of Kafka's Java clients or of librdkafka: security.protocol, sasl.*, ssl.*. Flag --kafka-config.";

/// Returns the configuration keys for a group of servers.
pub(crate) fn keys() -> Vec<ConfigKey> {
    use Importance::{Low, Medium};
    let key = |name, key_type, default, importance, text| {
        ConfigKey::new(name, key_type, Some(default), importance, text)
    };
    let millis = KeyType::Int { min: 100, max: 3_600_000 };
    vec![
        key(URL, KeyType::String, "", Medium, URL_TEXT),
        key(CA, KeyType::Path, "", Medium, CA_TEXT),
        key(CERT, KeyType::Path, "", Medium, CERT_TEXT),
        key(KEY, KeyType::Path, "", Medium, KEY_TEXT),
        key(FORWARD_USERS, KeyType::List, "", Medium, FORWARD_USERS_TEXT),
        key(SESSION, millis, "10000", Medium, SESSION_TEXT),
        key(HEARTBEAT, millis, "1000", Low, HEARTBEAT_TEXT),
        key(REBALANCE, millis, "60000", Low, REBALANCE_TEXT),
        key(CONFIGS, KeyType::String, "highwater.configs", Medium, CONFIGS_TEXT),
        key(OFFSETS, KeyType::String, "highwater.offsets", Medium, OFFSETS_TEXT),
        key(STATUS, KeyType::String, "highwater.status", Medium, STATUS_TEXT),
    ]
}

/// Returns the definitions of `kafka.bootstrap` and `kafka.config`, which select an external Kafka
/// cluster.
pub(crate) fn cluster_keys() -> Vec<ConfigKey> {
    let key =
        |name, importance, what| ConfigKey::new(name, KeyType::String, Some(""), importance, what);
    vec![
        key("kafka.bootstrap", Importance::High, BOOTSTRAP),
        key("kafka.config", Importance::Medium, CONFIG),
    ]
}

/// Returns true if a key applies only to servers on an external Kafka cluster.
pub(crate) fn is_cluster_key(key: &str) -> bool {
    KEYS.contains(&key)
}

/// The parsed settings for a group of servers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DistributedSettings {
    url: Option<String>,
    /// The scheme of this server's HTTP listener.
    scheme: &'static str,
    /// TLS settings for requests to the other servers.
    tls: ClientTls,
    session_timeout: Duration,
    heartbeat_interval: Duration,
    rebalance_timeout: Duration,
    configs_topic: String,
    offsets_topic: String,
    status_topic: String,
}

impl DistributedSettings {
    /// Reads the settings from a parsed configuration.
    ///
    /// # Errors
    /// Returns the first invalid setting.
    pub(crate) fn of(config: &Config) -> Result<Self, Problem> {
        let topic = |key| config.text(key).trim().to_owned();
        let settings = Self {
            url: url(config)?,
            scheme: scheme(config),
            tls: tls(config)?,
            session_timeout: config.millis(SESSION),
            heartbeat_interval: config.millis(HEARTBEAT),
            rebalance_timeout: config.millis(REBALANCE),
            configs_topic: topic(CONFIGS),
            offsets_topic: topic(OFFSETS),
            status_topic: topic(STATUS),
        };
        if settings.heartbeat_interval * 3 > settings.session_timeout {
            return Err(Problem::new(HEARTBEAT, format!("must be at most a third of {SESSION}")));
        }

        let topics = [&settings.configs_topic, &settings.offsets_topic, &settings.status_topic];
        if topics.into_iter().collect::<BTreeSet<_>>().len() < topics.len() {
            return Err(Problem::new(
                CONFIGS,
                format!("{OFFSETS} and {STATUS} must be three different topics"),
            ));
        }

        if topics.iter().any(|topic| topic.is_empty()) {
            return Err(Problem::new(CONFIGS, format!("{OFFSETS} and {STATUS} must not be empty")));
        }
        Ok(settings)
    }

    /// Returns the configs, offsets and status topics.
    pub(crate) fn topics(&self) -> [&str; 3] {
        [&self.configs_topic, &self.offsets_topic, &self.status_topic].map(String::as_str)
    }

    /// Returns the host at which the other servers reach this one, if it is configured.
    pub(crate) fn host(&self) -> Option<String> {
        origin_check::host_name(authority(self.url.as_deref()?))
    }

    /// Checks that the TLS files for forwarding requests can be loaded.
    pub(crate) fn check_files(&self) -> Result<(), CommandError> {
        let refused = |why| {
            CommandError::not_started("WORKER_TLS_FILE", why)
                .remedy(format!("correct {CA}, {CERT} or {KEY}"))
        };
        // The default uses the system's trust store, so there is no file to check.
        if self.tls == ClientTls::default() { Ok(()) } else { self.tls.check().map_err(refused) }
    }

    /// Applies the settings to the worker's configuration. `http` is the listener address, used if
    /// no URL is advertised.
    pub(crate) fn apply(&self, config: &mut WorkerConfig, http: SocketAddr) {
        let url = self.url.clone().unwrap_or_else(|| format!("{}://{http}", self.scheme));
        authority(&url).clone_into(&mut config.worker_id);
        config.configs_topic.clone_from(&self.configs_topic);
        config.offsets_topic.clone_from(&self.offsets_topic);
        config.status_topic.clone_from(&self.status_topic);
        config.sharing = Some(Sharing {
            url,
            tls: self.tls.clone(),
            session_timeout: self.session_timeout,
            heartbeat_interval: self.heartbeat_interval,
            rebalance_timeout: self.rebalance_timeout,
        });
    }
}

fn tls(config: &Config) -> Result<ClientTls, Problem> {
    let pem = |setting| {
        let path = Some(config.text(setting).trim()).filter(|path| !path.is_empty())?;
        Some(Pem { setting, place: PemPlace::File(path.into()) })
    };
    let identity = match (pem(CERT), pem(KEY)) {
        (Some(cert), Some(key)) => Some((cert, key)),
        (None, None) => None,
        (Some(_), None) => return Err(Problem::new(CERT, format!("requires {KEY}"))),
        (None, Some(_)) => return Err(Problem::new(KEY, format!("requires {CERT}"))),
    };
    Ok(ClientTls { authorities: pem(CA), identity, verify_host: true })
}

fn scheme(config: &Config) -> &'static str {
    if config.text("http.tls.cert").trim().is_empty() { "http" } else { "https" }
}

fn url(config: &Config) -> Result<Option<String>, Problem> {
    let given = config.text(URL).trim().trim_end_matches('/');
    if given.is_empty() {
        let advertised = config.text("http.advertise").trim();
        return Ok((!advertised.is_empty()).then(|| format!("{}://{advertised}", scheme(config))));
    }
    let is_web = given.starts_with("http://") || given.starts_with("https://");
    let is_host = origin_check::host_name(authority(given)).is_some_and(|host| !host.is_empty());
    if is_web && is_host {
        return Ok(Some(given.to_owned()));
    }
    Err(Problem::new(
        URL,
        format!("is {given:?}; it must be http://HOST:PORT or https://HOST:PORT"),
    ))
}

fn authority(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, authority)| authority)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::settings::definition;

    fn read(given: &[(&str, &str)]) -> Result<DistributedSettings, Problem> {
        let pair = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let values: BTreeMap<_, _> = given.iter().map(pair).collect();
        DistributedSettings::of(&definition().parse(&values, &[]).unwrap())
    }

    #[test]
    fn worker_id_is_derived_from_the_advertised_url() {
        let http = "127.0.0.1:8083".parse().unwrap();
        for (given, url, id, host) in [
            (&[][..], "http://127.0.0.1:8083", "127.0.0.1:8083", None),
            (&[("http.tls.cert", "c.pem")], "https://127.0.0.1:8083", "127.0.0.1:8083", None),
            (&[("http.advertise", "a:1")], "http://a:1", "a:1", Some("a")),
            (
                &[("http.advertise", "a:1"), ("http.tls.cert", "c.pem")],
                "https://a:1",
                "a:1",
                Some("a"),
            ),
            (
                &[(URL, "https://b.example:2/")],
                "https://b.example:2",
                "b.example:2",
                Some("b.example"),
            ),
        ] {
            let settings = read(given).unwrap();
            let mut config = WorkerConfig::new("k:1", "x");
            settings.apply(&mut config, http);
            assert_eq!(
                (config.sharing.unwrap().url.as_str(), config.worker_id.as_str()),
                (url, id)
            );
            assert_eq!(settings.host().as_deref(), host);
        }
    }

    #[test]
    fn invalid_setting_is_rejected_with_its_key() {
        for (given, key) in [
            ((URL, "b.example:2"), URL),
            ((URL, "ftp://b"), URL),
            ((URL, "http://"), URL),
            ((HEARTBEAT, "5000"), HEARTBEAT),
            ((OFFSETS, "highwater.configs"), CONFIGS),
            ((STATUS, " "), CONFIGS),
            ((CERT, "a.pem"), CERT),
            ((KEY, "a.key"), KEY),
        ] {
            assert_eq!(read(&[given]).unwrap_err().key, key, "{given:?}");
        }
    }
}
