//! The flags of `highwater server`, and the settings that they override.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use highwater_pipeline_traits::host::Permission;

/// Flags of `highwater server`. Each overrides the configuration file.
#[derive(Clone, Debug, Args, Default)]
pub(crate) struct ServerFlags {
    /// Configuration file (TOML); docs/reference/configuration.md lists the keys.
    #[arg(long, env = "HIGHWATER_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Data folder of the log. Created if missing. [default: highwater-data]
    #[arg(long, env = "HIGHWATER_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Store the log in Apache Kafka instead of the embedded log. Lists the brokers, separated by commas.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) kafka: Option<String>,
    /// Client properties file for --kafka, in the format of Kafka's tools: security.protocol, sasl.*, ssl.*.
    #[arg(long, env = "HIGHWATER_KAFKA_CONFIG", value_name = "FILE")]
    pub(crate) kafka_config: Option<PathBuf>,
    /// Address for Kafka clients. [default: 127.0.0.1:9092]
    #[arg(long, value_name = "HOST:PORT", value_parser = socket_address)]
    pub(crate) kafka_listen: Option<SocketAddr>,
    /// Address for REST, streams, health and metrics. [default: 127.0.0.1:8083]
    #[arg(long, value_name = "HOST:PORT", value_parser = socket_address)]
    pub(crate) http_listen: Option<SocketAddr>,
    /// HOST:PORT advertised to Kafka clients. [default: the listener]
    #[arg(long)]
    pub(crate) kafka_advertise: Option<String>,
    /// HOST[:PORT] at which clients reach the HTTP listener; accepted in the Host header. [default: the
    /// listener]
    #[arg(long)]
    pub(crate) http_advertise: Option<String>,
    /// Origin whose browser pages may open streams, such as https://app.example.com. Repeatable.
    #[arg(long, value_name = "ORIGIN")]
    pub(crate) allow_origin: Vec<String>,
    /// Existing folder that connectors may read and write. Repeatable. Replaces worker.allowed_paths.
    #[arg(long, value_name = "FOLDER")]
    pub(crate) allow_path: Vec<String>,
    /// URL that sinks may contact, including the paths below it. Repeatable.
    /// Replaces worker.allowed_urls.
    #[arg(long, value_name = "URL")]
    pub(crate) allow_url: Vec<String>,
    /// Environment variable that connector configurations may reference as ${env:NAME}. Repeatable.
    /// Replaces worker.allowed_env.
    #[arg(long, value_name = "NAME")]
    pub(crate) allow_env: Vec<String>,
    /// Users file, as written by `highwater user`. When set, clients must authenticate.
    #[arg(long, env = "HIGHWATER_USERS_FILE")]
    pub(crate) users_file: Option<PathBuf>,
    /// Certificate of the Kafka listener, PEM.
    #[arg(long)]
    pub(crate) kafka_tls_cert: Option<PathBuf>,
    /// Private key of the Kafka listener's certificate, PEM.
    #[arg(long)]
    pub(crate) kafka_tls_key: Option<PathBuf>,
    /// Certificate of the HTTP listener, PEM.
    #[arg(long)]
    pub(crate) http_tls_cert: Option<PathBuf>,
    /// Private key of the HTTP listener's certificate, PEM.
    #[arg(long)]
    pub(crate) http_tls_key: Option<PathBuf>,
    /// Allow non-loopback addresses without TLS and authentication. Anyone who can reach the port can then
    /// read and change everything.
    #[arg(long)]
    pub(crate) insecure_listen: bool,
    /// Give new connectors with a Debezium class name Debezium's topics and formats (debezium.defaults=true).
    #[arg(long)]
    pub(crate) debezium_defaults: bool,
    /// Format of log lines on standard error. [default: text]
    #[arg(long, value_enum)]
    pub(crate) log_format: Option<LogFormat>,
    /// Minimum log level, such as info or highwater_worker=debug,info. [default: info; for `run` without --config: warn]
    #[arg(long, env = "HIGHWATER_LOG")]
    pub(crate) log_level: Option<String>,
    /// Validate the settings, users file and certificates, print the effective settings, and exit without
    /// starting the server.
    #[arg(long)]
    pub(crate) check: bool,
    #[arg(skip)]
    pub(crate) also_allowed: Vec<Permission>,
}

/// Parses and resolves `HOST:PORT`. If the host name has several addresses, prefers IPv4, because
/// more clients try IPv4.
pub(crate) fn socket_address(text: &str) -> Result<SocketAddr, String> {
    let expected = "it must be a host and a port, such as 127.0.0.1:9092 or localhost:9092";
    let addresses =
        text.trim().to_socket_addrs().map_err(|error| format!("{error}; {expected}"))?;
    addresses.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| expected.to_owned())
}

/// The format of log lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

impl ServerFlags {
    /// Returns the given flags as keys and values of the configuration file.
    pub(crate) fn values(&self) -> Vec<(String, String)> {
        let text = |value: &Option<SocketAddr>| value.map(|value| value.to_string());
        let path =
            |path: &Option<PathBuf>| path.as_ref().map(|path| path.to_string_lossy().into_owned());
        let format = self.log_format.and_then(|format| format.to_possible_value());
        [
            ("data_dir", path(&self.data_dir)),
            ("access.users_file", path(&self.users_file)),
            ("kafka.tls.cert", path(&self.kafka_tls_cert)),
            ("kafka.tls.key", path(&self.kafka_tls_key)),
            ("http.tls.cert", path(&self.http_tls_cert)),
            ("http.tls.key", path(&self.http_tls_key)),
            ("kafka.bootstrap", self.kafka.clone()),
            ("kafka.config", path(&self.kafka_config)),
            ("kafka.listen", text(&self.kafka_listen)),
            ("http.listen", text(&self.http_listen)),
            ("kafka.advertise", self.kafka_advertise.clone()),
            ("http.advertise", self.http_advertise.clone()),
            ("http.allowed_origins", Some(self.allow_origin.join(",")).filter(|it| !it.is_empty())),
            ("worker.allowed_env", Some(self.allow_env.join(",")).filter(|it| !it.is_empty())),
            ("worker.allowed_paths", Some(self.allow_path.join(",")).filter(|it| !it.is_empty())),
            ("worker.allowed_urls", Some(self.allow_url.join(",")).filter(|it| !it.is_empty())),
            ("insecure_listen", self.insecure_listen.then(|| "true".to_owned())),
            ("worker.debezium_defaults", self.debezium_defaults.then(|| "true".to_owned())),
            ("logging.format", format.map(|format| format.get_name().to_owned())),
            ("logging.level", self.log_level.clone().filter(|level| !level.is_empty())),
        ]
        .into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value?)))
        .collect()
    }
}
