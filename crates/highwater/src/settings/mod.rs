//! Settings of `highwater server`: flags override the file, and the file overrides the defaults.
//! Uses `security` and `host`.

mod backup;
mod compaction;
mod coordinator;
mod distributed;
mod flags;
mod target_login;
mod toml_file;
mod worker;

pub(crate) use flags::{LogFormat, ServerFlags, socket_address};

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_broker::CoordinatorConfig;
use highwater_connector::{
    AllowedPaths, Config, ConfigDef, ConfigKey, Importance, KeyType, Problem, files,
};
use highwater_http_sink::{ALLOWED_URLS, AllowedUrls};
use highwater_kafka_client::Bootstrap;
use highwater_pipeline::referenced_login;
use highwater_pipeline_traits::cluster;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::{ALLOWED_ENV, ALLOWED_PATHS, Permission};
use highwater_pipeline_traits::kind::Kinds;
use highwater_storage::{ArchiveConfig, CompactionConfig};
use highwater_worker::{ExactlyOnceSupport, WorkerConfig, read_logins_with};

use crate::host::DiskQuota;
use crate::output;
use crate::security::origin_check::{self, Allowed};
use crate::security::{HttpSecurity, KafkaSecurity, UserStore, http};
use distributed::DistributedSettings;
use worker::WorkerSettings;

/// The validated settings of a server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    pub(crate) data_dir: PathBuf,
    /// The external Kafka cluster that stores the log. `None` with the embedded log.
    pub(crate) kafka_cluster: Option<Bootstrap>,
    pub(crate) kafka_listen: SocketAddr,
    pub(crate) kafka_advertise: Option<(String, u16)>,
    pub(crate) kafka_max_connections: usize,
    pub(crate) kafka_auto_create_topics: bool,
    pub(crate) kafka_default_partitions: i32,
    pub(crate) kafka_security: KafkaSecurity,
    pub(crate) http_security: HttpSecurity,
    pub(crate) http_listen: SocketAddr,
    pub(crate) http_max_connections: usize,
    /// The advertised HTTP address, as `HOST[:PORT]`. `None` means the listener's address.
    pub(crate) http_advertise: Option<String>,
    pub(crate) allowed: Allowed,
    pub(crate) disk_quota: DiskQuota,
    pub(crate) producer_id_expiration: Duration,
    pub(crate) retention_interval: Duration,
    /// The archive to which closed segments are copied before deletion.
    pub(crate) archive: Option<ArchiveConfig>,
    /// The folder inside which the server writes backups.
    pub(crate) backup_dir: Option<PathBuf>,
    pub(crate) compaction: CompactionConfig,
    pub(crate) coordinators: CoordinatorConfig,
    pub(crate) offset_flush_interval: Duration,
    /// Folders inside which connectors may open files.
    pub(crate) allowed_paths: Vec<PathBuf>,
    pub(crate) allowed_urls: AllowedUrls,
    pub(crate) exactly_once: ExactlyOnceSupport,
    /// Name of the group of workers.
    pub(crate) worker_group: String,
    pub(crate) worker: WorkerSettings,
    pub(crate) sharing: DistributedSettings,
    pub(crate) stream_max_connections: usize,
    pub(crate) stream_linger: Duration,
    pub(crate) stream_lookup_slack: Duration,
    pub(crate) shutdown_timeout: Duration,
    pub(crate) log_format: LogFormat,
    /// Directives of `tracing-subscriber`, such as `highwater_worker=debug,info`.
    pub(crate) log_level: String,
}

impl Settings {
    /// Opens the user store that all listeners share.
    pub(crate) fn users(&self) -> Result<UserStore, CommandError> {
        UserStore::open(self.kafka_security.users_file.as_deref())
    }

    /// Returns the folders in which connectors may open files.
    pub(crate) fn allowed_paths(&self) -> AllowedPaths {
        AllowedPaths::new(ALLOWED_PATHS, self.allowed_paths.clone())
    }

    /// Returns the `HOST:PORT` at which clients reach the HTTP listener bound to `address`.
    ///
    /// For a loopback listener without TLS, `http.advertise` is ignored, because it then names a
    /// proxy in front of the server.
    pub(crate) fn reached_at(&self, address: SocketAddr) -> String {
        let uses_advertised = !address.ip().is_loopback() || self.http_security.is_secure();
        match self.http_advertise.as_ref().filter(|_| uses_advertised) {
            None => address.to_string(),
            Some(host) if has_port(host) => host.clone(),
            Some(host) => format!("{host}:{}", address.port()),
        }
    }

    /// Returns the summary that `highwater server --check` prints.
    pub(crate) fn text(&self) -> String {
        let advertised = |host: &Option<(String, u16)>| match host {
            Some((host, port)) => format!(", advertised as {host}:{port}"),
            None => String::new(),
        };
        let log = match &self.kafka_cluster {
            Some(cluster) => vec![("log", cluster::described(cluster))],
            None => vec![
                ("data folder", self.data_dir.display().to_string()),
                (
                    "Kafka clients",
                    format!("{}{}", self.kafka_listen, advertised(&self.kafka_advertise)),
                ),
                ("Kafka listener", self.kafka_security.text()),
                ("log size limit", self.disk_quota.to_string()),
                ("archive", folder(self.archive.as_ref().map(|archive| &archive.dir))),
                ("backup folder", folder(self.backup_dir.as_ref())),
            ],
        };
        let http = match &self.http_advertise {
            Some(host) => format!("{}, advertised as {host}", self.http_listen),
            None => self.http_listen.to_string(),
        };
        let others = [
            ("HTTP", http),
            ("HTTP listener", self.http_security.text()),
            ("allowed hosts", listed(&self.allowed.hosts)),
            ("allowed origins", listed(&self.allowed.origins)),
            ("offset flush", format!("{:?}", self.offset_flush_interval)),
            ("worker group", self.worker_group.clone()),
            ("storage topics", self.sharing.topics().join(", ")),
            ("connectors folder", folder(self.worker.connectors_dir())),
            ("allowed paths", describe_folders(&self.allowed_paths)),
            ("allowed URLs", self.allowed_urls.to_string()),
            ("exactly-once sources", self.exactly_once.name().to_owned()),
            ("stream linger", format!("{:?}", self.stream_linger)),
            ("shutdown timeout", format!("{:?}", self.shutdown_timeout)),
            ("logging", format!("{:?}, {}", self.log_format, self.log_level).to_lowercase()),
        ];
        let facts = [log, Vec::from(others)].concat();
        format!("the settings are valid\n{}", output::facts(&facts))
    }
}

fn describe_folders(folders: &[PathBuf]) -> String {
    let folders: Vec<_> = folders.iter().map(|folder| folder.display().to_string()).collect();
    if folders.is_empty() { "none".to_owned() } else { format!("inside {}", folders.join(", ")) }
}

fn listed(names: &[String]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

/// Returns true if `HOST[:PORT]` has a port. The colons of an IPv6 address are inside brackets.
fn has_port(host: &str) -> bool {
    host.rsplit(']').next().is_some_and(|end| end.contains(':'))
}

fn folder(dir: Option<&PathBuf>) -> String {
    dir.map_or_else(|| "none".to_owned(), |dir| dir.display().to_string())
}

/// The configuration file's values by dotted key, such as `kafka.listen`.
type Values = BTreeMap<String, String>;

const DATA_DIR: &str = "Data folder of the log. Created if missing. Only one server can use it at a time. Flag --data-dir.";
const KAFKA_CONNECTIONS: &str = "Maximum number of Kafka connections, capped at half of the open file limit. At the limit, a new connection replaces the oldest one that has not yet sent a request.";
const AUTO_CREATE: &str = "Whether a missing topic is created, with kafka.default_partitions partitions and default settings, when a Kafka client requests that and has permission to create it. Kafka's auto.create.topics.enable, whose default is true.";
const DEFAULT_PARTITIONS: &str = "Number of partitions of a topic that a Kafka client creates automatically or without a partition count. Connectors use it only where topic.creation sets partitions to -1. Kafka's num.partitions.";
const HTTP_CONNECTIONS: &str = "Maximum number of HTTP connections, excluding WebSockets, capped at a tenth of the open file limit. At the limit, a new connection replaces the oldest one that has not yet sent a request.";
const STREAM_CONNECTIONS: &str =
    "Maximum number of data stream connections, capped at a quarter of the open file limit.";
const PRODUCER_EXPIRATION: &str = "How long a partition retains the state of an idle producer to deduplicate its retries, in milliseconds. A producer with an open transaction never expires. Kafka's producer.id.expiration.ms.";
const ALLOWED_PATHS_TEXT: &str = "Folders that file connectors and Iceberg sinks may read and write, and that references such as ${file:PATH:KEY} may point into, after symbolic links are resolved. Anyone who can create connectors gets the server user's access to these folders, so never list a folder that contains the server's data, configuration or keys. Empty: connectors cannot open any file.";
const ALLOWED_URLS_TEXT: &str = "URLs that webhooks may post to, such as https://app.example.com/hooks, and the catalogs, S3 servers and search servers that sinks may contact. An entry allows the URLs with its scheme, host and port whose path begins with its path segments. Kafka sinks need their brokers, as kafka://HOST:PORT or kafka://*.DOMAIN:PORT, and their registries and token endpoints. IAM logins to Amazon RDS need their databases, as rds://HOST:PORT or rds://*.DOMAIN:PORT, and their credential services. Redis sinks need the scheme, host and port of their URLs. Anyone who can create connectors can send requests to them from this server. Empty: none.";
const MILLIS: KeyType = KeyType::Int { min: 1, max: i64::MAX };
const CONNECTIONS: KeyType = KeyType::Int { min: 1, max: 1_000_000 };
const PARTITIONS: KeyType = KeyType::Int { min: 1, max: highwater_storage::MAX_PARTITIONS as i64 };

/// Returns the definition of all server keys, in the order of the reference page.
pub(crate) fn definition() -> ConfigDef {
    let mut keys = keys();
    keys.extend(keys_of_parts());
    keys.extend(worker::keys());
    keys.extend(distributed::keys());
    keys.extend(compaction::keys());
    keys.extend(backup::keys());
    keys.extend(coordinator::keys());
    keys.extend(crate::security::kafka::keys());
    keys.extend(http::keys());
    keys.extend(distributed::cluster_keys());
    ConfigDef::new(keys)
}

fn keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    let key = ConfigKey::new;
    vec![
        key("data_dir", KeyType::Path, Some("highwater-data"), High, DATA_DIR),
        key(
            "kafka.listen",
            KeyType::String,
            Some("127.0.0.1:9092"),
            High,
            "Address for Kafka clients. Flag --kafka-listen.",
        ),
        key(
            "kafka.advertise",
            KeyType::String,
            Some(""),
            Medium,
            "HOST:PORT advertised to Kafka clients. Empty: the listener address. Required for a wildcard listener. Flag --kafka-advertise.",
        ),
        key("kafka.max_connections", CONNECTIONS, Some("10000"), Low, KAFKA_CONNECTIONS),
        key("kafka.auto_create_topics", KeyType::Boolean, Some("false"), Medium, AUTO_CREATE),
        key("kafka.default_partitions", PARTITIONS, Some("1"), Medium, DEFAULT_PARTITIONS),
        key(
            "http.listen",
            KeyType::String,
            Some("127.0.0.1:8083"),
            High,
            "Address for REST, streams, health and metrics. Flag --http-listen.",
        ),
        key(
            "http.advertise",
            KeyType::String,
            Some(""),
            Medium,
            "HOST[:PORT] at which clients reach the HTTP listener. Empty: the listener address. Required for a wildcard listener. Flag --http-advertise.",
        ),
        key(
            "http.allowed_hosts",
            KeyType::List,
            Some(""),
            Low,
            "Additional names accepted in a request's Host header. Loopback names are always accepted.",
        ),
        key(
            "http.allowed_origins",
            KeyType::List,
            Some(""),
            Medium,
            "Origins whose browser pages may open data streams, such as https://app.example.com. Wildcards are not supported. Flag --allow-origin.",
        ),
        key("http.max_connections", CONNECTIONS, Some("1000"), Low, HTTP_CONNECTIONS),
        key(
            "insecure_listen",
            KeyType::Boolean,
            Some("false"),
            Medium,
            "Allows listeners on non-loopback addresses without TLS (http.tls.cert or kafka.tls.cert) and authentication (access.users_file). Flag --insecure-listen.",
        ),
    ]
}

fn keys_of_parts() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    let key = ConfigKey::new;
    let millis = |min, max| KeyType::Int { min, max };
    vec![
        key(
            "log.total_max_bytes",
            KeyType::String,
            Some("80%"),
            High,
            "Maximum total size of all topics: bytes, a percentage of the data folder's volume such as 80%, or -1 for all available space. The files of `documents` reduce it by their size, by at most half. At the limit, writes are rejected with the retriable error LOG_NO_SPACE and reads continue. Records within a topic's own retention are never deleted.",
        ),
        key("log.producer_id_expiration_ms", MILLIS, Some("86400000"), Low, PRODUCER_EXPIRATION),
        key(
            "log.retention_interval_ms",
            millis(100, 86_400_000),
            Some("300000"),
            Low,
            "How often topics are checked for expired records and expired producers, in milliseconds. Kafka's log.retention.check.interval.ms.",
        ),
        key(
            "worker.offset_flush_interval_ms",
            millis(10, 3_600_000),
            Some("1000"),
            Medium,
            "Maximum time between an acknowledgement and the offset record that covers it, in milliseconds.",
        ),
        key(ALLOWED_PATHS, KeyType::List, Some(""), Medium, ALLOWED_PATHS_TEXT),
        key(ALLOWED_URLS, KeyType::List, Some(""), Medium, ALLOWED_URLS_TEXT),
        key(
            "worker.exactly_once_source_support",
            KeyType::Choice(&ExactlyOnceSupport::NAMES),
            Some("disabled"),
            Medium,
            "Whether source connectors write records and offsets in one transaction: disabled, preparing (like disabled, but performs fencing for servers of the group that are already enabled), enabled, or required (like enabled, but rejects a connector that cannot resume exactly where it stopped). Kafka Connect's exactly.once.source.support.",
        ),
        key(
            "worker.group_id",
            KeyType::String,
            Some("highwater"),
            Medium,
            "Name of the worker group, and the prefix of its transactional ids. Groups on the same cluster must have different names. Kafka Connect's group.id.",
        ),
        key("streams.max_connections", CONNECTIONS, Some("5000"), Low, STREAM_CONNECTIONS),
        key(
            "streams.linger_ms",
            millis(0, 1_000),
            Some("5"),
            Low,
            "Maximum time that a data stream waits to batch more records into a message, in milliseconds. The message is sent immediately when it is full or no more records are available.",
        ),
        key(
            "streams.time_lookup_slack_ms",
            millis(0, 86_400_000),
            Some("300000"),
            Low,
            "Maximum time by which a source's clock may be ahead of this server's, in milliseconds. A stream that begins at a timestamp also scans the records appended this long before it.",
        ),
        key(
            "shutdown_timeout_ms",
            millis(1_000, 3_600_000),
            Some("30000"),
            Medium,
            "Total time for the server's components to stop at shutdown, in milliseconds. Each component gets at least 1000, and the log gets 10000 to close. Components that do not stop are reported, and the exit code is 1. A second signal ends the server immediately.",
        ),
        key(
            "logging.format",
            KeyType::Choice(&["text", "json"]),
            Some("text"),
            Medium,
            "Format of log lines on standard error: text, or json (one object per line). Flag --log-format.",
        ),
        key(
            "logging.level",
            KeyType::String,
            Some("info"),
            Medium,
            "Minimum log level: error, warn, info, debug, trace, or a level per module, such as highwater_worker=debug,info. Flag --log-level, or the environment variable HIGHWATER_LOG.",
        ),
    ]
}

/// Reads the allowed paths. Rejects any that overlap the data folder, because a connector could
/// then rewrite the log.
fn allowed_paths(config: &Config) -> Result<Vec<PathBuf>, Problem> {
    let paths: Vec<PathBuf> =
        config.list(ALLOWED_PATHS).into_iter().map(files::expand_home).collect();
    paths.iter().try_for_each(|path| {
        backup::check_outside_data_dir(ALLOWED_PATHS, &path.to_string_lossy(), config)
    })?;
    Ok(paths)
}

/// Reads the configuration file, if one is given, and applies the flags on top of it.
pub(crate) fn load(flags: &ServerFlags) -> Result<Settings, CommandError> {
    let Some(path) = &flags.config else { return settings(flags, Values::new(), "the flags") };
    let text = std::fs::File::open(files::expand_home(path)).and_then(files::read_text);
    let text = text.map_err(|error| {
        CommandError::usage(format!("{} cannot be read: {error}", path.display()))
            .remedy("pass a text file with --config, or omit the flag: every setting has a default")
    })?;
    settings(flags, read(&text, path)?, &path.display().to_string())
}

fn read(text: &str, path: &Path) -> Result<Values, CommandError> {
    toml_file::read(text).map_err(|cause| invalid(&format!("{}: {cause}", path.display())))
}

/// Appends the permissions that a command needs to the comma-separated lists of allowed paths, URLs and variables.
fn add_allowed(values: &mut Values, entries: &[Permission]) -> Result<(), CommandError> {
    for entry in entries {
        let (key, value) = &match entry {
            Permission::Folder(folder) => (ALLOWED_PATHS, folder.to_string_lossy().into_owned()),
            Permission::Url(url) => (ALLOWED_URLS, url.clone()),
            Permission::Variable(name) => (ALLOWED_ENV, (*name).to_owned()),
        };
        // The part before the comma would be allowed instead.
        if value.contains(',') {
            let what = format!("the target cannot be added to {key}, because it contains a comma");
            return Err(
                CommandError::usage(what).remedy("choose a path without one; in a URL, write %2C")
            );
        }
        let list = values.entry((*key).to_owned()).or_default();
        *list = if list.is_empty() { value.clone() } else { format!("{list},{value}") };
    }
    Ok(())
}

/// Applies the flags to the file's `values`, and validates the result. `place` names their origin in errors.
fn settings(
    flags: &ServerFlags,
    mut values: Values,
    place: &str,
) -> Result<Settings, CommandError> {
    let definition = definition();
    // Some keys are rejected with a cluster and others without one. A default that the file spells
    // out requests nothing, so it counts as an absent key.
    values.retain(|name, value| !is_default(&definition, name, value));
    values.extend(flags.values());
    add_allowed(&mut values, &flags.also_allowed)?;
    let kafka_cluster = kafka_cluster(&values, place)?;
    let config = definition.parse(&values, &[]).map_err(|problems| refused(place, &problems))?;
    let reject = |problem| refused(place, &[problem]);
    let kafka_listen = address(&config, "kafka.listen").map_err(reject)?;
    let http_listen = address(&config, "http.listen").map_err(reject)?;
    let given =
        |key: &str| Some(config.text(key).trim().to_owned()).filter(|text| !text.is_empty());
    let kafka_advertise = given("kafka.advertise");
    let http_advertise = given("http.advertise");
    let insecure = config.flag("insecure_listen");
    let kafka_security = KafkaSecurity::of(&config).map_err(reject)?;
    let http_security =
        HttpSecurity::of(&config, kafka_security.users_file.is_some()).map_err(reject)?;
    let may_be_public = insecure || http_security.has_tls_and_login();
    check_listener("--http-listen", http_listen, http_advertise.as_deref(), may_be_public)?;
    if kafka_cluster.is_none() {
        let may_be_public = insecure || kafka_security.has_tls_and_login();
        check_listener("--kafka-listen", kafka_listen, kafka_advertise.as_deref(), may_be_public)?;
        check_ports(kafka_listen, http_listen)?;
    }

    let sharing = DistributedSettings::of(&config).map_err(reject)?;
    let mut allowed_hosts: Vec<String> =
        config.list("http.allowed_hosts").into_iter().map(str::to_owned).collect();
    allowed_hosts.extend(http_advertise.as_deref().map(advertised_host).transpose()?);
    if let Some(host) = sharing.host().filter(|host| !allowed_hosts.contains(host)) {
        allowed_hosts.push(host);
    }
    if !http_listen.ip().is_loopback() && !http_listen.ip().is_unspecified() {
        allowed_hosts.push(http_listen.ip().to_string());
    }

    Ok(Settings {
        data_dir: config.text("data_dir").into(),
        kafka_cluster,
        kafka_listen,
        kafka_advertise: kafka_advertise.as_deref().map(host_and_port).transpose()?,
        kafka_max_connections: connections(&config, "kafka.max_connections"),
        kafka_auto_create_topics: config.flag("kafka.auto_create_topics"),
        kafka_default_partitions: config.int("kafka.default_partitions").try_into().unwrap_or(1),
        kafka_security,
        http_security,
        http_listen,
        http_max_connections: connections(&config, "http.max_connections"),
        http_advertise,
        allowed: Allowed {
            hosts: allowed_hosts.iter().map(|name| name.to_ascii_lowercase()).collect(),
            origins: allowed_origins(&config).map_err(reject)?,
        },
        disk_quota: disk_quota(&config).map_err(reject)?,
        producer_id_expiration: config.millis("log.producer_id_expiration_ms"),
        retention_interval: config.millis("log.retention_interval_ms"),
        archive: backup::archive(&config).map_err(reject)?,
        backup_dir: backup::folder(&config, "backup.dir").map_err(reject)?,
        compaction: compaction::config(&config),
        coordinators: coordinator::config(&config).map_err(reject)?,
        offset_flush_interval: config.millis("worker.offset_flush_interval_ms"),
        allowed_paths: allowed_paths(&config).map_err(reject)?,
        allowed_urls: AllowedUrls::parse(config.list(ALLOWED_URLS)).map_err(reject)?,
        exactly_once: ExactlyOnceSupport::from_name(
            config.text("worker.exactly_once_source_support"),
        )
        .unwrap_or_default(),
        worker_group: worker_group(&config).map_err(reject)?,
        worker: WorkerSettings::of(&config).map_err(|problems| refused(place, &problems))?,
        sharing,
        stream_max_connections: connections(&config, "streams.max_connections"),
        stream_linger: config.millis("streams.linger_ms"),
        stream_lookup_slack: config.millis("streams.time_lookup_slack_ms"),
        shutdown_timeout: config.millis("shutdown_timeout_ms"),
        log_format: if config.text("logging.format") == "json" {
            LogFormat::Json
        } else {
            LogFormat::Text
        },
        log_level: log_level(&config).map_err(reject)?,
    })
}

fn allowed_origins(config: &Config) -> Result<Vec<String>, Problem> {
    const KEY: &str = "http.allowed_origins";
    let origin = |(index, text)| {
        let expected = "SCHEME://HOST[:PORT] without a path or wildcard";
        let message = format!("has an invalid entry at position {index}; write {expected}");
        origin_check::origin(text).ok_or_else(|| Problem::new(KEY, message))
    };
    (1..).zip(config.list(KEY)).map(origin).collect()
}

/// Returns whether `value` is the default of the key `name`.
fn is_default(definition: &ConfigDef, name: &str, value: &str) -> bool {
    definition.keys().iter().any(|key| key.name == name && key.default == Some(value))
}

/// Reads `worker.group_id`, which must be usable as a prefix of transactional ids.
fn worker_group(config: &Config) -> Result<String, Problem> {
    const KEY: &str = "worker.group_id";
    let name = config.text(KEY);
    if name.is_empty() || name.len() > 255 || name.chars().any(char::is_control) {
        let message = "must be 1 to 255 bytes without control characters".to_owned();
        return Err(Problem::new(KEY, message));
    }
    Ok(name.to_owned())
}

/// Returns the external Kafka cluster, if one is configured. Rejects embedded-log keys with a
/// cluster, and cluster keys without one.
fn kafka_cluster(values: &Values, place: &str) -> Result<Option<Bootstrap>, CommandError> {
    let given = |key: &str| values.get(key).map(|text| text.trim()).filter(|text| !text.is_empty());
    let Some(addresses) = given("kafka.bootstrap") else {
        let of_cluster = values.keys().find(|key| distributed::is_cluster_key(key));
        if let Some(key) = of_cluster {
            return Err(invalid(&format!(
                "{place}: {key} applies only to servers that share a cluster, and requires kafka.bootstrap \
                 (--kafka)"
            )));
        }
        return match given("kafka.config") {
            Some(_) => {
                Err(invalid(&format!("{place}: kafka.config requires kafka.bootstrap (--kafka)")))
            }
            None => Ok(None),
        };
    };

    let embedded_keys = values.keys().filter(|key| is_embedded(key)).map(String::as_str);
    let embedded_keys: Vec<&str> = embedded_keys.collect();
    if !embedded_keys.is_empty() {
        return Err(invalid(&format!(
            "{place}: {} can be set only for the embedded log, which --kafka {addresses} replaces",
            embedded_keys.join(", ")
        ))
        .remedy("remove these keys, or remove --kafka"));
    }

    let config = given("kafka.config").map(Path::new);
    cluster::bootstrap("--kafka", addresses, config)
        .map(Some)
        .map_err(|failure| failure.kept("nothing was started"))
}

/// Returns true if a key applies only to the embedded log.
fn is_embedded(key: &str) -> bool {
    const TABLES: [&str; 3] = ["log.", "archive.", "backup."];
    let of_kafka = key.starts_with("kafka.") && key != "kafka.bootstrap" && key != "kafka.config";
    key == "data_dir" || of_kafka || TABLES.iter().any(|table| key.starts_with(table))
}

/// Returns the connection limit that `key` configures. The value's range has already been
/// validated.
fn connections(config: &Config, key: &str) -> usize {
    usize::try_from(config.int(key)).unwrap_or(usize::MAX)
}

fn address(config: &Config, key: &str) -> Result<SocketAddr, Problem> {
    let text = config.text(key);
    socket_address(text).map_err(|cause| Problem::new(key, format!("is {text:?}: {cause}")))
}

/// Reads and validates `logging.level`. Rejects a bare word that is not a level, because the filter
/// would treat it as a module name and silence everything else.
fn log_level(config: &Config) -> Result<String, Problem> {
    const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
    let level = config.text("logging.level");
    let is_level = |word: &str| LEVELS.iter().any(|known| known.eq_ignore_ascii_case(word));
    let is_bare_word = |word: &&str| !word.contains(['=', '[']) && !is_level(word.trim());
    let problem = match tracing_subscriber::EnvFilter::try_new(level) {
        Ok(_) => {
            level.split(',').find(is_bare_word).map(|word| format!("{word:?} is not a log level"))
        }
        Err(error) => Some(error.to_string()),
    };
    let Some(problem) = problem else { return Ok(level.to_owned()) };
    let message = format!("is {level:?}: {problem}; it must be one of {}", LEVELS.join(", "));
    Err(Problem::new("logging.level", message))
}

fn disk_quota(config: &Config) -> Result<DiskQuota, Problem> {
    let text = config.text("log.total_max_bytes").trim();
    DiskQuota::parse(text).ok_or_else(|| {
        let message = format!(
            "is {text:?}; it must be at least 1048576 bytes, 1% to 100% of the volume, or -1"
        );
        Problem::new("log.total_max_bytes", message)
    })
}

/// Rejects the same address for both listeners.
fn check_ports(kafka: SocketAddr, http: SocketAddr) -> Result<(), CommandError> {
    if kafka.port() != 0 && kafka == http {
        return Err(invalid(&format!("--kafka-listen and --http-listen are both {kafka}"))
            .remedy("use a different port for one of them"));
    }
    Ok(())
}

fn refused(place: &str, problems: &[Problem]) -> CommandError {
    invalid(&format!("{place}: {}", highwater_pipeline_traits::error::listed(problems)))
}

fn invalid(what: &str) -> CommandError {
    CommandError::new(highwater_pipeline_traits::error::Exit::Usage, "SETTINGS_INVALID", what)
        .kept("nothing was started")
        .remedy("correct the setting (docs/reference/configuration.md lists every key), then validate it with `highwater server --check`")
}

/// Validates a listener's address (rules A2 and L9). A non-loopback address is rejected unless
/// `allowed` is true. A wildcard address such as `0.0.0.0` also requires `advertise`.
fn check_listener(
    flag: &str,
    address: SocketAddr,
    advertise: Option<&str>,
    allowed: bool,
) -> Result<(), CommandError> {
    if address.ip().is_loopback() {
        return Ok(());
    }

    if !allowed {
        return Err(invalid(&format!(
            "{flag} {address} is not a loopback address, and the listener does not have both TLS and authentication"
        ))
        .remedy(listener_remedy(flag)));
    }

    if address.ip().is_unspecified() && advertise.is_none() {
        let advertise_flag = flag.replace("listen", "advertise");
        return Err(invalid(&format!(
            "{flag} {address} is a wildcard address, which cannot be advertised to clients"
        ))
        .remedy(format!("add {advertise_flag} HOST:PORT")));
    }
    Ok(())
}

fn listener_remedy(flag: &str) -> &'static str {
    match flag {
        "--kafka-listen" => {
            "set kafka.tls.cert, kafka.tls.key and access.users_file, or listen on 127.0.0.1, or add --insecure-listen on a trusted network"
        }
        _ => {
            "set http.tls.cert, http.tls.key and access.users_file, or listen on 127.0.0.1, or add --insecure-listen on a trusted network"
        }
    }
}

/// Builds the worker configuration with which connectors are validated and run.
pub(crate) fn worker_config(
    settings: &Settings,
    kinds: &Kinds,
    bootstrap: &Bootstrap,
    http: SocketAddr,
) -> WorkerConfig {
    let mut config = WorkerConfig::new(bootstrap, &http.to_string());
    config.target_login = target_login::check;
    config.offset_flush_interval = settings.offset_flush_interval;
    config.exactly_once = settings.exactly_once;
    config.group_id.clone_from(&settings.worker_group);
    settings.worker.apply(settings.allowed_paths(), &mut config);

    let kinds = kinds.clone();
    let paths = settings.allowed_paths();
    read_logins_with(&mut config.secrets, move |key, url, connector| {
        referenced_login(&kinds, &paths, key, url, connector)
    });

    if settings.kafka_cluster.is_some() {
        settings.sharing.apply(&mut config, http);
    }
    config
}

/// Returns the users file that a configuration file names.
pub(crate) fn users_file(config: &Path) -> Result<Option<PathBuf>, CommandError> {
    let flags = ServerFlags { config: Some(config.to_owned()), ..ServerFlags::default() };
    Ok(load(&flags)?.kafka_security.users_file)
}

fn advertised_host(text: &str) -> Result<String, CommandError> {
    origin_check::host_name(text)
        .ok_or_else(|| invalid(&format!("--http-advertise {text} is not HOST[:PORT]")))
}

fn host_and_port(text: &str) -> Result<(String, u16), CommandError> {
    let port = text.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    origin_check::host_name(text)
        .filter(|host| !host.is_empty())
        .zip(port)
        .ok_or_else(|| invalid(&format!("--kafka-advertise {text} is not HOST:PORT")))
}

#[cfg(test)]
mod tests;
