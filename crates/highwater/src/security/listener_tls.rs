//! TLS settings of a listener, and the reloading of its certificate.

use std::path::PathBuf;
use std::sync::Arc;

use highwater_access::SubjectRules;
use highwater_connector::{Config, Finding, Problem, Severity};
use highwater_net::tls::{ClientCertificates, ServerTls, TlsError, TlsFiles};
use highwater_pipeline_traits::error::CommandError;
use metrics::{Unit, describe_gauge, gauge};

/// Time before a certificate expires at which the doctor starts to warn, in seconds.
const EXPIRY_WARNING_SECONDS: i64 = 21 * 24 * 60 * 60;

/// Identifies the Kafka or the HTTP listener, to select its TLS configuration keys, flags and
/// metric names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Listener {
    Kafka,
    Http,
}

impl Listener {
    /// Returns the configuration keys for the certificate, private key, `client_auth` and
    /// `client_ca`.
    const fn keys(self) -> [&'static str; 4] {
        match self {
            Self::Kafka => {
                ["kafka.tls.cert", "kafka.tls.key", "kafka.tls.client_auth", "kafka.tls.client_ca"]
            }
            Self::Http => {
                ["http.tls.cert", "http.tls.key", "http.tls.client_auth", "http.tls.client_ca"]
            }
        }
    }

    const fn flag(self) -> &'static str {
        match self {
            Self::Kafka => "--kafka-tls-cert",
            Self::Http => "--http-tls-cert",
        }
    }

    /// Returns the names of the gauges for a failed reload and for the certificate's expiry time.
    const fn gauges(self) -> [&'static str; 2] {
        match self {
            Self::Kafka => [
                "highwater_kafka_tls_reload_failed",
                "highwater_kafka_tls_certificate_end_time_seconds",
            ],
            Self::Http => [
                "highwater_http_tls_reload_failed",
                "highwater_http_tls_certificate_end_time_seconds",
            ],
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Kafka => "Kafka",
            Self::Http => "HTTP",
        }
    }
}

/// Registers the descriptions of the TLS metrics.
pub(crate) fn describe_metrics() {
    for listener in [Listener::Kafka, Listener::Http] {
        let [failed, ends] = listener.gauges();
        let name = listener.name();
        describe_gauge!(
            failed,
            format!(
                "1 while the {name} listener's TLS files have changed and are invalid; the previous files \
                 stay in use"
            )
        );
        describe_gauge!(
            ends,
            Unit::Seconds,
            format!("Expiry time of the {name} listener's certificate, as Unix time")
        );
    }
}

/// Returns the configured TLS files, or `None` without TLS. An error names the invalid key.
pub(crate) fn files(
    listener: Listener,
    config: &Config,
    has_users: bool,
) -> Result<Option<TlsFiles>, Problem> {
    let path = |key| Some(config.text(key).trim()).filter(|it| !it.is_empty()).map(PathBuf::from);
    let needs = |key, other: &str| Err(Problem::new(key, format!("requires {other}")));
    let [cert_key, key_key, auth_key, ca_key] = listener.keys();
    let auth = config.text(auth_key);
    let (cert, key) = match (path(cert_key), path(key_key)) {
        (Some(cert), Some(key)) => (cert, key),
        (None, None) if auth == "none" => return Ok(None),
        (None, None) => return needs(auth_key, cert_key),
        (Some(_), None) => return needs(cert_key, key_key),
        (None, Some(_)) => return needs(key_key, cert_key),
    };
    let clients = match (auth, path(ca_key)) {
        ("none", _) => ClientCertificates::Ignored,
        (_, None) => return needs(auth_key, ca_key),
        // Without a users file, a certificate maps to no user, and every client would have full
        // access.
        _ if !has_users => return needs(auth_key, "access.users_file"),
        ("optional", Some(ca)) => ClientCertificates::Optional(ca),
        (_, Some(ca)) => ClientCertificates::Required(ca),
    };
    Ok(Some(TlsFiles { cert, key, clients }))
}

/// Returns the validated rules that map a certificate to a user.
pub(crate) fn principal_rules(config: &Config, key: &str) -> Result<String, Problem> {
    SubjectRules::parse(config.text(key)).map_err(|error| Problem::new(key, error.to_string()))?;
    Ok(config.text(key).to_owned())
}

/// The loaded TLS configuration of a listener.
#[derive(Clone)]
pub(crate) struct ListenerTls {
    listener: Listener,
    tls: Arc<ServerTls>,
}

impl ListenerTls {
    /// Loads the certificate, the key and the client CA.
    pub(crate) fn load(listener: Listener, files: TlsFiles) -> Result<Self, CommandError> {
        let refused = |error: TlsError| {
            let [cert, key, _, ca] = listener.keys();
            CommandError::not_started(error.code(), error.to_string())
                .remedy(format!("correct {cert}, {key} or {ca}"))
        };
        Ok(Self { listener, tls: Arc::new(ServerTls::load(files).map_err(refused)?) })
    }

    pub(crate) fn tls(&self) -> Arc<ServerTls> {
        Arc::clone(&self.tls)
    }

    /// Reloads the files if they have changed, and updates the gauges.
    pub(crate) fn reload(&self) {
        let name = self.listener.name();
        match self.tls.refresh() {
            Ok(false) => {}
            Ok(true) => {
                tracing::info!(
                    listener = name,
                    ends = self.tls.ends(),
                    "reloaded the TLS certificate"
                );
            }
            Err(error) => {
                tracing::error!(listener = name, %error, code = error.code(), "cannot reload the TLS \
                     certificate; the previous one stays in use");
            }
        }

        let [failed, ends] = self.listener.gauges();
        gauge!(failed).set(f64::from(u8::from(self.tls.fault().is_some())));
        #[allow(clippy::cast_precision_loss, reason = "seconds fit a double for ages")]
        gauge!(ends).set(self.tls.ends() as f64);
    }

    /// Returns findings for a failed reload and for an expired or expiring certificate.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let flag = self.listener.flag();
        let fault = self.tls.fault().map(|error| {
            let reason = "the previous certificate stays in use until it expires";
            let remedy = "install a valid certificate and its matching key";
            Finding::new(Severity::Error, error.code(), error.to_string(), reason, remedy)
                .about(flag)
        });
        [fault, expiry_finding(flag, self.tls.ends(), jiff::Timestamp::now().as_second())]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// Returns a finding if the certificate has expired or expires soon. Times are Unix seconds.
fn expiry_finding(flag: &'static str, ends: i64, now: i64) -> Option<Finding> {
    let left = ends - now;
    let day = jiff::Timestamp::from_second(ends).map(|at| at.to_string()).unwrap_or_default();
    let (severity, what, reason) = match left {
        ..=0 => (
            Severity::Error,
            format!("the certificate expired at {day}"),
            "clients reject an expired \
             certificate",
        ),
        1..=EXPIRY_WARNING_SECONDS => (
            Severity::Warning,
            format!("the certificate expires at {day}"),
            "clients reject the certificate after it expires",
        ),
        _ => return None,
    };
    let remedy = "install a new certificate and its key; the server reloads them automatically";
    let finding = Finding::new(severity, "TLS_CERTIFICATE_ENDS", what, reason, remedy);
    Some(finding.about(flag))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiring_certificate_is_reported_in_advance() {
        let found = |left| {
            let at = 1_000_000_000;
            expiry_finding("--kafka-tls-cert", at + left, at).map(|finding| finding.severity)
        };
        assert_eq!(found(EXPIRY_WARNING_SECONDS + 1), None);
        assert_eq!(found(EXPIRY_WARNING_SECONDS), Some(Severity::Warning));
        assert_eq!(found(0), Some(Severity::Error));
    }
}
