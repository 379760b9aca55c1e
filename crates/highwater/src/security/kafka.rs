//! Security of the Kafka listener: its settings, and the reloading of its TLS files.

use std::path::PathBuf;
use std::time::Duration;

use highwater_access::{Mechanism, SubjectRules};
use highwater_broker::{BrokerConfig, SaslSettings};
use highwater_connector::{Config, ConfigKey, Finding, Importance, KeyType, Problem};
use highwater_net::tls::TlsFiles;
use highwater_pipeline_traits::error::CommandError;

use super::listener_tls::{self, Listener, ListenerTls};
use super::user_store::UserStore;

/// Interval at which the TLS files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the configuration keys for the Kafka listener's security.
pub(crate) fn keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    let key = ConfigKey::new;
    let text = KeyType::String;
    let millis = KeyType::Int { min: 0, max: 86_400_000 };
    vec![
        key(
            "access.users_file",
            KeyType::Path,
            Some(""),
            High,
            "Users file, as written by `highwater user`. Empty: no authentication. When set, Kafka clients must authenticate with SASL or a client certificate, and HTTP clients as http.login specifies. Reloaded within two seconds of a change. Flag --users-file.",
        ),
        key(
            "kafka.tls.cert",
            KeyType::Path,
            Some(""),
            High,
            "Certificate chain of the Kafka listener, PEM. Empty: no TLS. The certificate and key are reloaded within three seconds of a change; if the new files are invalid or do not match, the previous ones stay in use. Flag --kafka-tls-cert.",
        ),
        key(
            "kafka.tls.key",
            KeyType::Path,
            Some(""),
            High,
            "Private key of the Kafka listener's certificate, PEM. Flag --kafka-tls-key.",
        ),
        key(
            "kafka.tls.client_auth",
            KeyType::Choice(&["none", "optional", "required"]),
            Some("none"),
            Medium,
            "Whether Kafka clients present a certificate. optional: a client with a certificate is authenticated as its user, and other clients use SASL. required: clients without a certificate cannot connect. Kafka's ssl.client.auth.",
        ),
        key(
            "kafka.tls.client_ca",
            KeyType::Path,
            Some(""),
            Medium,
            "CA certificates that verify Kafka client certificates, PEM.",
        ),
        key(
            "kafka.tls.principal_rules",
            text,
            Some("DEFAULT"),
            Low,
            "Rules that map a client certificate to a user, in the format of Kafka's ssl.principal.mapping.rules: `RULE:pattern/replacement/[LU]` or DEFAULT (the whole subject, such as CN=ann,O=shop), separated by commas. The first rule that matches the whole subject applies. At most 64 rules.",
        ),
        key(
            "kafka.sasl.mechanisms",
            KeyType::List,
            Some("SCRAM-SHA-512,SCRAM-SHA-256,PLAIN"),
            Medium,
            "SASL mechanisms that clients may use. Kafka's sasl.enabled.mechanisms.",
        ),
        key(
            "kafka.sasl.plain_in_clear",
            KeyType::Boolean,
            Some("false"),
            Low,
            "Allows PLAIN without TLS on non-loopback addresses, which sends passwords over the network unencrypted.",
        ),
        key(
            "kafka.sasl.max_reauth_ms",
            millis,
            Some("0"),
            Low,
            "Time after which a client must reauthenticate on its connection, in milliseconds; 0 for never. Kafka's connections.max.reauth.ms.",
        ),
        key(
            "kafka.sasl.failure_delay_ms",
            KeyType::Int { min: 0, max: 10_000 },
            Some("100"),
            Low,
            "Delay before the response to a failed authentication, in milliseconds. Kafka's connection.failed.authentication.delay.ms.",
        ),
        key(
            "kafka.max_connections_per_address",
            KeyType::Int { min: 1, max: 1_000_000 },
            Some("1000000"),
            Low,
            "Maximum number of Kafka connections from one address. At the limit, a new connection replaces the oldest one from that address that has not yet sent a request (and authenticated). Kafka's max.connections.per.ip.",
        ),
    ]
}

/// The security settings of the Kafka listener.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KafkaSecurity {
    pub(crate) users_file: Option<PathBuf>,
    pub(crate) tls: Option<TlsFiles>,
    rules: String,
    mechanisms: Vec<Mechanism>,
    plain_in_clear: bool,
    lifetime: Option<Duration>,
    failure_delay: Duration,
    connections_per_address: usize,
}

impl KafkaSecurity {
    /// Parses the settings. An error names the invalid key.
    pub(crate) fn of(config: &Config) -> Result<Self, Problem> {
        let users_file = config.text("access.users_file").trim();
        let users_file = (!users_file.is_empty()).then(|| PathBuf::from(users_file));
        let tls = listener_tls::files(Listener::Kafka, config, users_file.is_some())?;
        let rules = listener_tls::principal_rules(config, "kafka.tls.principal_rules")?;
        let mechanisms = config.list("kafka.sasl.mechanisms").into_iter().map(|name| {
            Mechanism::named(name).ok_or_else(|| {
                let known = Mechanism::ALL.map(Mechanism::name).join(", ");
                Problem::new(
                    "kafka.sasl.mechanisms",
                    format!("contains {name:?}; it must list one or more of {known}"),
                )
            })
        });
        let lifetime = config.millis("kafka.sasl.max_reauth_ms");
        let most = config.int("kafka.max_connections_per_address");
        Ok(Self {
            users_file,
            tls,
            rules,
            mechanisms: mechanisms.collect::<Result<_, _>>()?,
            plain_in_clear: config.flag("kafka.sasl.plain_in_clear"),
            lifetime: (!lifetime.is_zero()).then_some(lifetime),
            failure_delay: config.millis("kafka.sasl.failure_delay_ms"),
            connections_per_address: usize::try_from(most).unwrap_or(usize::MAX),
        })
    }

    /// Returns true if both TLS and authentication are enabled, as access from other machines
    /// requires (rule A2).
    pub(crate) const fn has_tls_and_login(&self) -> bool {
        self.tls.is_some() && self.users_file.is_some()
    }

    /// Returns the summary that `highwater server --check` prints.
    pub(crate) fn text(&self) -> String {
        let login = match &self.users_file {
            Some(file) => format!("users from {}", file.display()),
            None => "no authentication".to_owned(),
        };
        let tls = match &self.tls {
            Some(files) => format!("TLS with {}", files.cert.display()),
            None => "no TLS".to_owned(),
        };
        format!("{tls}, {login}")
    }

    /// Loads the TLS files.
    pub(crate) fn open(&self, users: &UserStore) -> Result<OpenKafkaSecurity, CommandError> {
        let load = |files| ListenerTls::load(Listener::Kafka, files);
        Ok(OpenKafkaSecurity {
            settings: self.clone(),
            users: users.clone(),
            tls: self.tls.clone().map(load).transpose()?,
        })
    }
}

/// The Kafka listener's security settings with their files loaded.
#[derive(Clone)]
pub(crate) struct OpenKafkaSecurity {
    settings: KafkaSecurity,
    users: UserStore,
    tls: Option<ListenerTls>,
}

impl OpenKafkaSecurity {
    /// Applies the users, TLS, SASL and per-address connection limit to a broker's configuration.
    pub(crate) fn apply_to_broker(&self, config: &mut BrokerConfig) {
        let settings = &self.settings;
        config.access = self.users.access();
        config.tls = self.tls.as_ref().map(ListenerTls::tls);
        // The rules were validated when the settings were parsed.
        config.subjects = SubjectRules::parse(&settings.rules).unwrap_or_default();
        config.limits.connections_per_address = settings.connections_per_address;
        config.sasl = SaslSettings {
            mechanisms: settings.mechanisms.clone(),
            plain_in_clear: settings.plain_in_clear,
            lifetime: settings.lifetime,
            failure_delay: settings.failure_delay,
        };
    }

    /// Returns true if the listener may be exposed to other machines.
    pub(crate) const fn has_tls_and_login(&self) -> bool {
        self.settings.has_tls_and_login()
    }

    /// Reloads the TLS files whenever they change. The HTTP listener's task reloads the users file
    /// for both listeners.
    pub(crate) async fn follow(self) {
        let Some(tls) = self.tls else { return };
        loop {
            let tls = tls.clone();
            // The files may be on a slow disk.
            let _ = tokio::task::spawn_blocking(move || tls.reload()).await;
            tokio::time::sleep(RELOAD_INTERVAL).await;
        }
    }

    /// Returns the doctor's findings about the certificate.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        self.tls.iter().flat_map(ListenerTls::findings).collect()
    }
}
