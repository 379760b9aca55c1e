//! The TLS handshake with a broker, and the explanation of its failures.

use std::sync::Arc;

use highwater_net::tls::rustls::pki_types::ServerName;
use highwater_net::tls::rustls::{AlertDescription, CertificateError, Error};
use highwater_net::tls::{self, TlsConnector, TlsStream};
use tokio::io::{AsyncRead, AsyncWrite};

use super::connection::CallError;
use crate::security::Tls;

/// Performs the TLS handshake on a connection to `address`.
pub(super) async fn wrap<S: AsyncRead + AsyncWrite + Unpin>(
    tls: &Tls,
    address: &str,
    tcp: S,
) -> Result<TlsStream<S>, CallError> {
    // The files were valid when the settings were read, so assume that they are being rotated.
    let retriable = |why: String| CallError::Lost(format!("{address}: {why}"));
    let config = Arc::new(tls.config().map_err(retriable)?);
    let unusable = |why: String| CallError::Denied(format!("{address}: {why}"));
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .map_err(|_| unusable("not a valid host name or IP address".to_owned()))?;
    let connected = TlsConnector::from(config).connect(name, tcp).await;
    connected.map_err(|error| failure(address, &error))
}

/// Performs a TLS handshake with `host`, for protocols other than Kafka's.
///
/// # Errors
/// Fails if the settings are invalid or the handshake fails.
pub async fn encrypt<S: AsyncRead + AsyncWrite + Unpin>(
    tls: &Tls,
    host: &str,
    tcp: S,
) -> Result<TlsStream<S>, String> {
    tls.encrypt(host, tcp).await
}

/// Classifies an error from the handshake or a later read as permanent or retriable.
pub(super) fn failure(address: &str, error: &std::io::Error) -> CallError {
    let permanent_cause = match tls::cause(error) {
        Some(Error::InvalidCertificate(why)) => describe_certificate_error(why),
        Some(Error::AlertReceived(alert)) if tls::rejects_client(*alert) => format!(
            "the broker rejected the client certificate (alert {alert:?}); set ssl.keystore.* to a \
             certificate signed by a CA that the broker trusts"
        ),
        Some(Error::AlertReceived(
            AlertDescription::HandshakeFailure | AlertDescription::ProtocolVersion,
        )) => "no TLS version and cipher suite in common with the broker; Highwater supports TLS 1.2 and 1.3"
            .to_owned(),
        Some(Error::InvalidMessage(_)) => {
            "the broker does not use TLS on this port, but security.protocol is SSL or SASL_SSL".to_owned()
        }
        _ => return CallError::Lost(format!("{address}: {error}")),
    };
    CallError::Denied(format!("{address}: {permanent_cause}"))
}

fn describe_certificate_error(why: &CertificateError) -> String {
    match why {
        CertificateError::UnknownIssuer => {
            "the broker's certificate is not signed by a trusted CA; set \
             ssl.truststore.location to a file that contains the CA that signed it"
                .to_owned()
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            format!(
                "the broker's certificate is for another host ({why}); connect with a host name listed in the \
                 certificate, or set ssl.endpoint.identification.algorithm to an empty value"
            )
        }
        other => format!("the broker's certificate is invalid: {other}"),
    }
}
