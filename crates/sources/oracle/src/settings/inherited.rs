//! Configuration keys that are accepted for compatibility with OSO's Oracle connector for Kafka
//! Connect.
//!
//! Some of these keys are ignored. The others accept only values that match Highwater's behavior,
//! so that no setting is silently disregarded.

pub(super) mod formats;

use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem};

/// The `connector.class` of OSO's Oracle connector, whose configurations Highwater accepts. Under
/// this class, an unset key has OSO's default.
pub(crate) const CLASS: &str = "sh.oso.connect.oracle.OracleCdcSourceConnector";

/// A key for which only some values are supported.
struct Fixed {
    key: &'static str,
    /// The accepted values, besides the empty one.
    taken: &'static [&'static str],
    /// The explanation of why other values are unsupported, and what to do instead. It appears in
    /// the configuration reference and in the error message.
    why: &'static str,
}

const fn fixed(key: &'static str, taken: &'static [&'static str], why: &'static str) -> Fixed {
    Fixed { key, taken, why }
}

const FIXED: [Fixed; 5] = [
    fixed(
        "cdc.output.format",
        &["debezium"],
        "Only debezium is supported: there is a single envelope format.",
    ),
    fixed(
        "cdc.internal.topic.replication.factor",
        &["-1", "1"],
        "Only -1 or 1 is supported: internal topics are created with the cluster's default. For more \
         replicas, set default.replication.factor on the brokers or create the topics in advance, and remove \
         this key.",
    ),
    fixed(
        "cdc.database.tls.truststore.location",
        &[],
        "Not supported: Java truststores cannot be read. Copy the certificates (keytool -list -rfc) into \
         ewallet.pem, and set cdc.database.wallet.location to its directory.",
    ),
    fixed(
        "cdc.database.kerberos.ccache",
        &[],
        "Not supported: Kerberos authentication is not available. Remove this key, and use password \
         authentication.",
    ),
    fixed(
        "cdc.database.connection.properties",
        &[],
        "Not supported: these are JDBC driver properties, and may request encryption that would not be \
         applied. Put the required settings in a connect descriptor in cdc.database.url, such as \
         (PROTOCOL=TCPS), and remove this key.",
    ),
];

/// Keys that are ignored, each with its explanation.
const WITHOUT_EFFECT: [(&str, &str); 14] = [
    ("cdc.eos.batch.max.ms", "Ignored: a commit never waits for another commit."),
    ("cdc.mining.decode.threads", "Ignored: the mining thread also decodes."),
    ("cdc.mining.catchup.threshold.ms", "Ignored: mining steps grow automatically."),
    ("cdc.mining.catchup.parallelism", "Ignored: mining uses a single session."),
    ("cdc.rac.safety.lag.ms", "Ignored: each redo thread is tracked by redo byte address."),
    ("cdc.database.fan.enabled", "Ignored: a lost session is reopened automatically."),
    (
        "cdc.database.idle.timeout.ms",
        "Ignored: cdc.mining.query.timeout.ms limits how long a connection may be unresponsive.",
    ),
    ("cdc.database.tls.truststore.type", "Ignored: Java truststores are not read."),
    (
        "cdc.schema.topic",
        "Ignored: table schemas are written to the topic PREFIX.schema, where data streams read them.",
    ),
    ("cdc.transactions.topic", "Ignored: there is no transaction topic."),
    ("cdc.transactions.topic.enabled", "Ignored: each record carries its transaction metadata."),
    ("cdc.log.sensitive.data", "Ignored: row values are never logged."),
    ("cdc.journal.converter", "Ignored: the journal has a fixed format."),
    ("cdc.kafka.bootstrap.servers", "Ignored: all topics are in the server's log."),
];

/// Ignored keys that may hold a secret, each with its explanation.
const SECRETS_WITHOUT_EFFECT: [(&str, &str); 3] = [
    ("cdc.database.tls.truststore.password", "Ignored: Java truststores are not read."),
    ("cdc.journal.converter.<setting>", "Ignored: the journal has a fixed format."),
    ("cdc.kafka.<setting>", "Ignored: the server's own clients read and write all topics."),
];

pub(super) fn keys() -> Vec<ConfigKey> {
    let key = |kind, (name, text)| ConfigKey::new(name, kind, Some(""), Importance::Low, text);
    // The driver's properties may hold a password, and validation echoes values back.
    let kind =
        |name: &str| if name.ends_with("properties") { KeyType::Password } else { KeyType::String };
    let fixed = FIXED.iter().map(|fixed| key(kind(fixed.key), (fixed.key, fixed.why)));
    let ignored = WITHOUT_EFFECT.map(|it| key(KeyType::String, it));
    let secrets = SECRETS_WITHOUT_EFFECT.map(|it| key(KeyType::Password, it));
    formats::keys().into_iter().chain(fixed).chain(ignored).chain(secrets).collect()
}

/// Returns a problem for each value that is not supported.
pub(super) fn problems(config: &Config) -> impl Iterator<Item = Problem> {
    FIXED.iter().filter_map(|fixed| {
        let value = config.text(fixed.key).trim();
        let what = format!("has an unsupported value. {}", fixed.why.trim_end_matches('.'));
        (!value.is_empty() && !fixed.taken.contains(&value)).then(|| Problem::new(fixed.key, what))
    })
}

#[cfg(test)]
mod tests;
