//! Kafka cluster access for the commands and server startup, and the conversion of its errors (rule
//! U3).

use std::path::Path;
use std::time::Duration;

use highwater_api::health::KafkaAddress;
use highwater_connector::advice;
use highwater_kafka_client::{
    Admin, Bootstrap, ErrorCode, KafkaError, OffsetSpec, PartitionDescription, Reader,
    ReaderSettings, Sasl, Security,
};

use crate::error::{CommandError, Exit};
use crate::server::{Server, decode};
use crate::text::{or_dash, plain};

/// Timeout for reaching a cluster. It is short because a user is waiting.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(5);

/// The clients of one Kafka cluster. They connect on first use.
pub struct Cluster {
    /// The client for topics and their settings.
    pub admin: Admin,
    /// The client for records.
    pub reader: Reader,
}

impl Cluster {
    /// Creates the clients.
    pub fn new(bootstrap: &Bootstrap) -> Self {
        let settings = ReaderSettings {
            connect_timeout: CLUSTER_TIMEOUT,
            retry_for: CLUSTER_TIMEOUT,
            ..ReaderSettings::default()
        };
        let reader = Reader::with_settings(bootstrap, settings);
        Self { admin: Admin::new(reader.clone()), reader }
    }

    /// Checks that the cluster is reachable. Call it before sending a change, so that a connection
    /// failure can be reported as having changed nothing.
    pub async fn reach(&self) -> Result<(), CommandError> {
        match self.admin.cluster_id().await {
            Ok(_) | Err(KafkaError::Unsupported { .. }) => Ok(()),
            Err(error) => Err(failure(&error)),
        }
    }

    /// Returns the partitions of a topic.
    ///
    /// # Errors
    /// Fails if the topic does not exist.
    pub async fn partitions(&self, topic: &str) -> Result<Vec<PartitionDescription>, CommandError> {
        let partitions = self.admin.partitions(topic).await?;
        partitions.ok_or_else(|| topic_missing(topic, self.reader.bootstrap()))
    }
}

/// Returns the error for a topic that does not exist.
pub fn topic_missing(topic: &str, bootstrap: &Bootstrap) -> CommandError {
    let what = format!("topic {topic} does not exist at {bootstrap}");
    CommandError::unchanged(Exit::NotFound, "TOPIC_NOT_FOUND", what).remedy(advice!(
        "<command>highwater topic list --internal</command> shows the existing topics"
    ))
}

/// Converts the error of a Kafka request into a command error that tells the user that nothing was
/// changed.
pub fn failure(error: &KafkaError) -> CommandError {
    let (exit, code, remedy) = classify(error);
    CommandError::unchanged(exit, code, error.to_string()).remedy(remedy)
}

/// Converts the error of a Kafka request that modifies the cluster into a command error.
///
/// Unless the cluster rejected the request, the outcome is unknown. The error then tells the user
/// to run the command `check`.
pub fn change_failure(error: &KafkaError, check: &str) -> CommandError {
    let is_rejected = match error {
        KafkaError::Refused { code, .. } => {
            let code = ErrorCode(*code);
            !code.is_retriable() && code != ErrorCode::UNKNOWN_SERVER_ERROR
        }
        KafkaError::Unsupported { .. } | KafkaError::UnknownPartition { .. } => true,
        _ => false,
    };
    if is_rejected {
        return failure(error);
    }
    failure(error)
        .kept("the change may or may not have been made; the cluster may still be making it")
        .remedy(format!("run `{check}` to see the current state, then retry if necessary"))
}

impl From<KafkaError> for CommandError {
    fn from(error: KafkaError) -> Self {
        failure(&error)
    }
}

/// Returns Highwater's error code for a Kafka error.
pub fn code(error: &KafkaError) -> &'static str {
    classify(error).1
}

/// Returns true for a topic, cluster or group authorization failure.
pub fn is_denied(error: &KafkaError) -> bool {
    DENIED.into_iter().any(|denied| error.is(denied))
}

/// Returns the exit code, error code and remedy for a Kafka error.
fn classify(error: &KafkaError) -> (Exit, &'static str, &'static str) {
    match error {
        KafkaError::Unreachable { .. } => (
            Exit::Unreachable,
            "KAFKA_UNREACHABLE",
            "start the cluster, or specify its brokers as HOST:PORT; if it requires TLS or authentication, \
             add --kafka-config FILE",
        ),
        KafkaError::Authentication { .. } => (
            Exit::Denied,
            "KAFKA_AUTHENTICATION",
            "correct the --kafka-config file; highwater explain KAFKA_AUTHENTICATION shows an example",
        ),
        KafkaError::UnknownPartition { .. } => (
            Exit::NotFound,
            "TOPIC_NOT_FOUND",
            "highwater topic list --internal shows the existing topics",
        ),
        KafkaError::Unsupported { .. } => {
            (Exit::Refused, "BROKER_TOO_OLD", "use another option, or a broker of a later release")
        }
        error if is_denied(error) => {
            let remedy = "ask the cluster's operator for permission: highwater user change NAME --grant …, or \
                 kafka-acls on Apache Kafka";
            (Exit::Denied, "KAFKA_DENIED", remedy)
        }
        error if error.is(ErrorCode::OFFSET_OUT_OF_RANGE) => (
            Exit::Refused,
            "OFFSET_OUT_OF_RANGE",
            "highwater topic show TOPIC shows the available offsets",
        ),
        _ => (Exit::Failed, "KAFKA_FAILED", "check the broker's log, then retry"),
    }
}

const DENIED: [ErrorCode; 3] = [
    ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    ErrorCode::GROUP_AUTHORIZATION_FAILED,
];

/// Parses a broker list and loads the client properties file, if one is given.
///
/// # Errors
/// Fails if an address is not `HOST:PORT` or the file cannot be used.
pub fn bootstrap(
    flag: &str,
    addresses: &str,
    config: Option<&Path>,
) -> Result<Bootstrap, CommandError> {
    let is_address = |text: &str| {
        let parts = text.rsplit_once(':');
        parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
    };
    if !addresses.split(',').map(str::trim).all(is_address) {
        return Err(CommandError::usage(format!("{flag} {addresses} is not HOST:PORT"))
            .remedy("specify brokers as HOST:PORT, separated by commas"));
    }

    let bootstrap = Bootstrap::new(addresses);
    let Some(path) = config else { return Ok(bootstrap) };
    let security =
        Security::load(&highwater_connector::files::expand_home(path)).map_err(|error| {
            CommandError::unchanged(
                Exit::Usage,
                "KAFKA_CONFIG_INVALID",
                format!("{}: {error}", path.display()),
            )
            .remedy(
                advice!("correct the file; <command>highwater explain KAFKA_CONFIG_INVALID</command> shows a complete example"),
            )
        })?;
    Ok(bootstrap.with(security))
}

/// Describes a Kafka connection: its brokers, TLS and SASL user.
pub fn described(bootstrap: &Bootstrap) -> String {
    let security = &bootstrap.security;
    let over = if security.tls.is_some() { ", over TLS" } else { "" };
    let user = match &security.sasl {
        None => String::new(),
        Some(Sasl::Token(_)) => ", with OAUTHBEARER".to_owned(),
        Some(Sasl::Password(login)) => {
            format!(", as user {} with {}", login.username, login.mechanism.name())
        }
    };
    format!("Kafka at {bootstrap}{over}{user}")
}

/// Parses the offset spec of a flag: `earliest`, `latest`, `max-timestamp` or a timestamp.
///
/// # Errors
/// Returns a usage error for any other text.
pub fn offset_spec(flag: &str, text: &str) -> Result<OffsetSpec, CommandError> {
    match text {
        "earliest" => Ok(OffsetSpec::Earliest),
        "latest" => Ok(OffsetSpec::Latest),
        "max-timestamp" => Ok(OffsetSpec::MaxTimestamp),
        text => parse_milliseconds(text).map(OffsetSpec::Timestamp).ok_or_else(|| {
            CommandError::usage(format!(
                "{flag} {text:?} is not earliest, latest, max-timestamp or a timestamp"
            ))
            .remedy("use a timestamp such as 2026-11-29T08:00:00Z, or milliseconds since 1970")
        }),
    }
}

fn parse_milliseconds(text: &str) -> Option<i64> {
    let number = || text.parse().ok();
    let time = || Some(text.parse::<jiff::Timestamp>().ok()?.as_millisecond());
    number().or_else(time).filter(|time| *time >= 0)
}

/// Formats Unix milliseconds as ISO 8601, or as a plain number if they are out of range.
pub fn time_text(milliseconds: i64) -> String {
    match jiff::Timestamp::from_millisecond(milliseconds) {
        Ok(time) => time.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string(),
        Err(_) => milliseconds.to_string(),
    }
}

/// Returns the cluster in which a server keeps its topics. `config` is a file of client properties.
pub async fn of_server(api: &dyn Server, config: Option<&Path>) -> Result<Cluster, CommandError> {
    let bootstrap_remedy = "specify the brokers with --bootstrap HOST:PORT";
    let ask = async |path| {
        let answer = api.get(path).await;
        answer.map_err(|error| {
            let remedy = advice!("{}; or {bootstrap_remedy}", error.remedy);
            error.remedy(remedy)
        })
    };
    let expected = plain(&ask("/").await?["kafka_cluster_id"]);
    let kafka: KafkaAddress = decode(&ask("/highwater/v1/kafka").await?)?;
    let addresses = or_dash(&kafka.bootstrap);
    let cluster = Cluster::new(&bootstrap("the server's Kafka address", &addresses, config)?);
    // The loopback address of a remote server leads to whatever runs on this machine.
    if cluster.admin.cluster_id().await? != expected {
        let what = format!(
            "the server at {} has its Kafka listener at {addresses}, but from this machine that \
             address leads to another cluster",
            api.url()
        );
        return Err(CommandError::unchanged(Exit::Unreachable, "KAFKA_UNREACHABLE", what)
            .remedy(bootstrap_remedy));
    }
    Ok(cluster)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_spec_accepts_keywords_and_timestamps() {
        let spec = |text| offset_spec("--spec", text);
        assert_eq!(spec("max-timestamp").unwrap(), OffsetSpec::MaxTimestamp);
        let time = OffsetSpec::Timestamp(1_000);
        assert_eq!(spec("1000").unwrap(), time);
        assert_eq!(spec("1970-01-01T01:00:01+01:00").unwrap(), time);
        for text in ["", "newest", "-5", "2026-11-29", "1960-01-01T00:00:00Z"] {
            assert_eq!(spec(text).unwrap_err().exit, Exit::Usage, "{text}");
        }
    }

    #[test]
    fn bootstrap_addresses_require_host_and_port() {
        let named = |text| bootstrap("--bootstrap", text, None);
        assert!(named("a:9092, [::1]:9093").is_ok());
        for text in ["", "localhost", ":9092", "a:b", "a:9092,"] {
            assert_eq!(named(text).err().map(|f| f.exit), Some(Exit::Usage), "{text}");
        }
    }

    #[test]
    fn errors_have_their_exit_codes() {
        let old = KafkaError::Unsupported { what: "MaxTimestamp".to_owned() };
        assert_eq!(failure(&old).exit, Exit::Refused);
        let denied = KafkaError::Refused {
            what: String::new(),
            code: ErrorCode::TOPIC_AUTHORIZATION_FAILED.0,
            name: "",
            detail: String::new(),
        };
        assert_eq!(failure(&denied).exit, Exit::Denied);
    }
}
