//! Checks a server's certificate against the revocation lists in libpq's `sslcrl`.

use std::sync::Arc;

use highwater_net::tls::rustls::client::WebPkiServerVerifier;
use highwater_net::tls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use highwater_net::tls::rustls::crypto::CryptoProvider;
use highwater_net::tls::rustls::pki_types::pem::PemObject as _;
use highwater_net::tls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, ServerName, UnixTime,
};
use highwater_net::tls::rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

/// Accepts a server only if each certificate of its chain is covered by a current revocation list,
/// and is not on that list.
#[derive(Debug)]
pub(super) struct RevocationVerifier {
    inner: Arc<WebPkiServerVerifier>,
    verifies_host: bool,
}

impl RevocationVerifier {
    /// Builds a verifier from the PEM text `lists`. Returns `None` unless the text has at least one
    /// list, and all its lists are usable.
    pub(super) fn new(
        roots: RootCertStore,
        lists: &[u8],
        provider: Arc<CryptoProvider>,
        verifies_host: bool,
    ) -> Option<Self> {
        let lists: Result<Vec<_>, _> =
            CertificateRevocationListDer::pem_slice_iter(lists).collect();
        let inner = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider)
            .with_crls(lists.ok().filter(|lists| !lists.is_empty())?)
            .enforce_revocation_expiration()
            .build()
            .ok()?;
        Some(Self { inner, verifies_host })
    }
}

impl ServerCertVerifier for RevocationVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.inner.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        ) {
            // rustls compares the host name last, after the chain and the revocation lists.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.verifies_host => Ok(ServerCertVerified::assertion()),
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
