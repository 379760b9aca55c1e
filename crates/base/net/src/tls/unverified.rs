//! Accepts any server certificate, as `psql` and `mysql` do in the modes that only encrypt.
//!
//! The server must still sign the handshake with the certificate's key. Otherwise a man in the
//! middle could present the real server's certificate, and so defeat channel binding.
//!
//! `rustls` checks most signatures. The *extra* algorithms are those that it lacks, for RSASSA-PSS
//! keys and short RSA keys.

use std::net::Ipv4Addr;
use std::sync::Arc;

use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::sign::public_key_to_spki;
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme,
};
use x509_parser::oid_registry::OID_PKCS1_RSASSAPSS;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::defect::ShortRsaKey;
use super::public_key::public_key;

/// The schemes for an RSASSA-PSS key, which `rustls` does not name (RFC 8446, section 4.2.3).
const RSA_PSS_PSS_SHA256: SignatureScheme = SignatureScheme::Unknown(0x0809);
const RSA_PSS_PSS_SHA384: SignatureScheme = SignatureScheme::Unknown(0x080a);
const RSA_PSS_PSS_SHA512: SignatureScheme = SignatureScheme::Unknown(0x080b);

/// The length of the shortest RSA modulus that `rustls` accepts.
const MIN_RSA_BYTES: usize = 256;

/// The kinds of key for which `rustls` lacks some algorithms.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyKind {
    ShortRsa,
    RsaPss,
}

impl KeyKind {
    fn of(key: &SubjectPublicKeyInfo<'_>) -> Option<Self> {
        if key.algorithm.algorithm == OID_PKCS1_RSASSAPSS {
            return Some(Self::RsaPss);
        }

        match key.parsed().ok()? {
            PublicKey::RSA(rsa) if rsa.modulus.len() < MIN_RSA_BYTES => Some(Self::ShortRsa),
            _ => None,
        }
    }
}

type Algorithm = &'static dyn VerificationAlgorithm;

/// Returns the algorithm for a TLS 1.2 signature that `rustls` cannot check.
fn extra_tls12_algorithm(key: KeyKind, scheme: SignatureScheme) -> Option<Algorithm> {
    use SignatureScheme as Scheme;
    Some(match (key, scheme) {
        (KeyKind::ShortRsa, Scheme::RSA_PKCS1_SHA256) => {
            &signature::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY
        }
        (KeyKind::ShortRsa, Scheme::RSA_PKCS1_SHA512) => {
            &signature::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY
        }
        _ => return None,
    })
}

/// Returns the algorithm for a TLS 1.3 signature that `rustls` cannot check.
fn extra_tls13_algorithm(key: KeyKind, scheme: SignatureScheme) -> Option<Algorithm> {
    Some(match (key, scheme) {
        (KeyKind::RsaPss, RSA_PSS_PSS_SHA256) => &signature::RSA_PSS_2048_8192_SHA256,
        (KeyKind::RsaPss, RSA_PSS_PSS_SHA384) => &signature::RSA_PSS_2048_8192_SHA384,
        (KeyKind::RsaPss, RSA_PSS_PSS_SHA512) => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

/// Checks a signature for which `rustls` has no algorithm. Returns `None` for any other signature.
fn verify_extra(
    choose: fn(KeyKind, SignatureScheme) -> Option<Algorithm>,
    key: &SubjectPublicKeyInfo<'_>,
    message: &[u8],
    signed: &DigitallySignedStruct,
) -> Option<Result<HandshakeSignatureValid, Error>> {
    let kind = KeyKind::of(key)?;
    match choose(kind, signed.scheme) {
        Some(algorithm) => {
            let key = UnparsedPublicKey::new(algorithm, &key.subject_public_key.data);
            Some(signature_result(key.verify(message, signed.signature()).is_ok()))
        }
        // `rustls` would report an invalid signature, which hides the real cause.
        None if kind == KeyKind::ShortRsa => {
            Some(Err(CertificateError::Other(OtherError(Arc::new(ShortRsaKey))).into()))
        }
        None => None,
    }
}

fn signature_result(is_valid: bool) -> Result<HandshakeSignatureValid, Error> {
    match is_valid {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

/// Returns the name for a handshake that verifies no certificate.
///
/// The system resolves some hosts that are not valid DNS names, such as `db.1` or `fe80::1%eth0`.
/// An IP address replaces them, for which `rustls` sends no server name.
pub fn unverified_name(host: &str) -> ServerName<'static> {
    ServerName::try_from(host.to_owned()).unwrap_or_else(|_| Ipv4Addr::UNSPECIFIED.into())
}

/// A verifier that checks only the handshake's signature.
#[derive(Debug)]
pub(super) struct AnyCertificate {
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(certificate)?;
        if let Some(result) = verify_extra(extra_tls12_algorithm, &key, message, signed) {
            return result;
        }

        // `rustls` can verify with a bare key only in TLS 1.3, so its steps are repeated here. A
        // scheme maps to several algorithms. The one that fits is the one whose key type, encoded
        // with these bits, gives the certificate's key.
        let bits = &key.subject_public_key.data;
        let of_scheme = self.algorithms.mapping.iter().filter(|(it, _)| *it == signed.scheme);
        let is_valid = of_scheme
            .flat_map(|(_, algorithms)| algorithms.iter())
            .find(|it| public_key_to_spki(&it.public_key_alg_id(), bits).as_ref() == key.raw)
            .is_some_and(|it| it.verify_signature(bits, message, signed.signature()).is_ok());
        signature_result(is_valid)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(certificate)?;
        verify_extra(extra_tls13_algorithm, &key, message, signed).unwrap_or_else(|| {
            let key = key.raw.into();
            crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
        })
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms.supported_schemes();
        schemes.extend([RSA_PSS_PSS_SHA256, RSA_PSS_PSS_SHA384, RSA_PSS_PSS_SHA512]);
        schemes
    }
}
