//! Explains why a server's certificate was rejected, where `rustls` gives only an identifier.

use tokio_rustls::rustls::{CertificateError, OtherError};

/// The error for an RSA key that is too short for the signature scheme of the handshake.
#[derive(Debug, thiserror::Error)]
#[error("the RSA key has fewer than 2048 bits")]
pub(super) struct ShortRsaKey;

/// Returns the words that follow "the certificate" in a message, if the error is about the
/// certificate's form.
pub fn certificate_defect(error: &CertificateError) -> Option<&'static str> {
    match error {
        CertificateError::UnsupportedSignatureAlgorithmContext { .. } => {
            Some("is signed with an algorithm that cannot be verified, such as SHA-1")
        }
        CertificateError::Other(OtherError(cause)) if cause.is::<ShortRsaKey>() => {
            Some("has an RSA key of fewer than 2048 bits")
        }
        // `rustls` does not export the type of these errors.
        CertificateError::Other(cause) => match cause.to_string().as_str() {
            "UnsupportedCertVersion" => Some("has X.509 version 1 or 2, which cannot be verified"),
            "UnsupportedCriticalExtension" => {
                Some("has an unknown critical extension, so it cannot be verified")
            }
            "CaUsedAsEndEntity" => Some("is a CA certificate, which cannot identify a server"),
            _ => None,
        },
        _ => None,
    }
}
