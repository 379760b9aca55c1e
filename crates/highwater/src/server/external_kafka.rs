//! Startup and health checks of an external Kafka cluster that replaces the embedded log.

use std::time::Duration;

use highwater_connector::{Finding, Severity};
use highwater_kafka_client::{Bootstrap, KafkaError};
use highwater_pipeline_traits::cluster;
use highwater_pipeline_traits::error::CommandError;

use super::readiness::Readiness;

/// Delay between connection attempts.
const PAUSE: Duration = Duration::from_secs(1);

/// Waits indefinitely until the cluster responds. Fails on an error that retrying cannot fix, such
/// as an outdated broker or a rejected login.
pub(crate) async fn reach(
    bootstrap: &Bootstrap,
    readiness: &Readiness,
) -> Result<(), CommandError> {
    loop {
        match probe(bootstrap).await {
            Ok(()) => return Ok(()),
            Err(error) if is_transient(&error) => {
                tracing::warn!(%error, "Kafka is not reachable yet");
                readiness.wait_for(error.to_string());
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) => return Err(cluster::failure(&error).kept("nothing was started")),
        }
    }
}

/// Returns true if the error may be transient.
fn is_transient(error: &KafkaError) -> bool {
    let is_permanent = matches!(
        error,
        KafkaError::Authentication { .. }
            | KafkaError::Unsupported { .. }
            | KafkaError::Malformed { .. }
    );
    !is_permanent && !cluster::is_denied(error)
}

async fn probe(bootstrap: &Bootstrap) -> Result<(), KafkaError> {
    cluster::Cluster::new(bootstrap).admin.check_release().await
}

/// Returns an error finding if the cluster is unavailable.
pub(crate) async fn examine(bootstrap: &Bootstrap) -> Option<Finding> {
    let error = probe(bootstrap).await.err()?;
    let failure = cluster::failure(&error);
    let code = cluster::code(&error);
    let reason = "capture and streams are stalled until the cluster is available; the sources retain unread \
         changes";
    let finding = Finding::new(Severity::Error, code, failure.what, reason, failure.remedy);
    Some(finding.about(format!("Kafka at {bootstrap}")))
}

#[cfg(test)]
mod tests {
    use highwater_kafka_client::{Mechanism, Password, PasswordLogin, Sasl, Security, Tls};

    use super::*;

    #[test]
    fn cluster_description_omits_the_password() {
        let login = PasswordLogin {
            mechanism: Mechanism::ScramSha512,
            username: "app".to_owned(),
            password: Password::from("s3cret"),
        };
        let security = Security { tls: Some(Tls::default()), sasl: Some(Sasl::Password(login)) };
        let described = cluster::described(&Bootstrap::new("a:1,b:1").with(security));
        assert_eq!(described, "Kafka at a:1,b:1, over TLS, as user app with SCRAM-SHA-512");
    }

    #[test]
    fn only_transient_errors_are_retried() {
        let away = KafkaError::Unreachable { bootstrap: String::new(), detail: String::new() };
        let old = KafkaError::Unsupported { what: String::new() };
        let denied = KafkaError::Authentication { detail: String::new() };
        assert!(is_transient(&away) && !is_transient(&old) && !is_transient(&denied));
    }
}
