//! Builds `rustls` configurations for TLS clients.

use std::io;
use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    AlertDescription, ClientConfig, DigitallySignedStruct, Error, InconsistentKeys, RootCertStore,
    SignatureScheme,
};

use super::p521::P521;
use super::public_key::public_key;
use super::unverified::AnyCertificate;

/// A client's certificate chain and its private key.
pub type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// The level of verification of a server's certificate.
#[derive(Debug)]
pub enum Verification {
    /// Any certificate is accepted, if the server has its key.
    None,
    /// The certificate must be valid and chain to one of these authorities.
    Chain(RootCertStore),
    /// The certificate must be valid, chain to one of these authorities, and match the server's
    /// host name.
    Full(RootCertStore),
}

/// Builds a client configuration.
///
/// # Errors
/// If the identity's key is unusable or does not match its certificate.
pub fn client_config(
    verification: Verification,
    identity: Option<Identity>,
) -> Result<ClientConfig, Error> {
    let mut provider = Arc::unwrap_or_clone(super::provider());
    provider.kx_groups.push(&P521);
    let algorithms = provider.signature_verification_algorithms;
    let key = identity.map(|identity| certified_key(identity, &provider)).transpose()?;

    let builder = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()?;
    let builder = match verification {
        Verification::Full(roots) => builder.with_root_certificates(roots),
        Verification::Chain(roots) => {
            let verifier = Arc::new(AnyHost { roots, algorithms });
            builder.dangerous().with_custom_certificate_verifier(verifier)
        }
        Verification::None => {
            let verifier = Arc::new(AnyCertificate { algorithms });
            builder.dangerous().with_custom_certificate_verifier(verifier)
        }
    };
    Ok(match key {
        Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => builder.with_no_client_auth(),
    })
}

/// Checks that the key belongs to the certificate. The same check in `rustls` rejects X.509
/// version 1, but only the server has to judge a client's certificate.
fn certified_key((chain, key): Identity, provider: &CryptoProvider) -> Result<CertifiedKey, Error> {
    let key = provider.key_provider.load_private_key(key)?;
    let certified = public_key(chain.first().ok_or(Error::NoCertificatesPresented)?)?;
    if key.public_key().is_some_and(|own| own.as_ref() != certified.raw) {
        return Err(InconsistentKeys::KeyMismatch.into());
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Loads the authorities that the operating system trusts. The result can be empty.
pub fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

/// Returns the TLS error that caused an I/O error, if there is one.
pub fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Returns whether a server's alert means that it rejected the client's certificate.
pub const fn rejects_client(alert: AlertDescription) -> bool {
    use AlertDescription as Alert;
    matches!(
        alert,
        Alert::CertificateRequired
            | Alert::BadCertificate
            | Alert::UnknownCA
            | Alert::UnsupportedCertificate
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::CertificateUnknown
            | Alert::AccessDenied
            | Alert::DecryptError
    )
}

/// A verifier that checks the certificate chain and the handshake's signature, but not the host name.
#[derive(Debug)]
struct AnyHost {
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyHost {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let leaf = ParsedCertificate::try_from(end_entity)?;
        let all = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, intermediates, now, all)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
