//! Certificates, generated in the test so that they need no tools and never expire by accident.

use std::path::Path;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, SigningKey as _, date_time_ymd,
};
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Returns the `rustls` provider that Highwater uses.
pub fn crypto_provider() -> CryptoProvider {
    aws_lc_rs::default_provider()
}

/// A certificate with its private key.
pub struct Certificate {
    /// The certificate, as PEM.
    pub cert: String,
    /// The private key, as PEM in PKCS #8.
    pub key: String,
}

impl Certificate {
    /// Returns a self-signed certificate for these host names or IP addresses.
    pub fn self_signed(hosts: &[&str]) -> Self {
        let key = new_key();
        let cert = server(hosts).self_signed(&key).expect("the certificate can be signed");
        Self { cert: cert.pem(), key: key.serialize_pem() }
    }

    /// Returns the certificate as DER.
    pub fn cert_der(&self) -> CertificateDer<'static> {
        CertificateDer::from_pem_slice(self.cert.as_bytes()).expect("a PEM certificate")
    }

    /// Returns the private key as DER.
    pub fn key_der(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::from_pem_slice(self.key.as_bytes()).expect("a PEM key")
    }

    /// Returns the configuration of a TLS server that presents this certificate and asks for none.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        let config = ServerConfig::builder_with_provider(Arc::new(crypto_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .with_no_client_auth()
            .with_single_cert(vec![self.cert_der()], self.key_der());
        Arc::new(config.expect("the key belongs to the certificate"))
    }

    /// Writes the files `NAME.pem` and `NAME.key`.
    pub fn write(&self, folder: &Path, name: &str) {
        for (extension, pem) in [("pem", &self.cert), ("key", &self.key)] {
            std::fs::write(folder.join(format!("{name}.{extension}")), pem).expect("a new file");
        }
    }
}

/// A certificate authority.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    name: String,
}

impl Authority {
    /// Creates an authority. Two authorities of one test need different names, or verifiers confuse them.
    pub fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name = subject(&[(DnType::CommonName, name)]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, new_key());
        Self { issuer: issuer.expect("the authority can be signed"), name: name.to_owned() }
    }

    /// Creates an authority that is named after `file`, and writes its certificate to that file.
    pub fn in_file(folder: &Path, file: &str) -> Self {
        let authority = Self::new(file);
        std::fs::write(folder.join(file), authority.pem()).expect("a new file");
        authority
    }

    /// Returns the authority's certificate as PEM.
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// Returns the authority's certificate as DER.
    pub fn der(&self) -> CertificateDer<'static> {
        self.issuer.der().clone()
    }

    /// Issues a certificate for these host names or IP addresses, with the subject `CN=server`.
    pub fn server(&self, hosts: &[&str]) -> Certificate {
        self.sign(&server(hosts))
    }

    /// Issues a client certificate with the subject `CN=NAME,O=test`.
    pub fn client(&self, name: &str) -> Certificate {
        self.sign(&client(name))
    }

    /// Issues a certificate like [`Self::server`] that has expired.
    pub fn expired_server(&self, hosts: &[&str]) -> Certificate {
        self.sign(&expired(server(hosts)))
    }

    /// Issues a certificate like [`Self::client`] that has expired.
    pub fn expired_client(&self, name: &str) -> Certificate {
        self.sign(&expired(client(name)))
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Signs a message with ECDSA and SHA-256.
    pub(crate) fn signature(&self, message: &[u8]) -> Vec<u8> {
        self.issuer.key().sign(message).expect("the message can be signed")
    }

    fn sign(&self, params: &CertificateParams) -> Certificate {
        let key = new_key();
        let cert = params.signed_by(&key, &self.issuer).expect("the certificate can be signed");
        Certificate { cert: cert.pem(), key: key.serialize_pem() }
    }
}

fn new_key() -> KeyPair {
    // `Authority::unusual` states SHA-256, which goes with this curve.
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a new key")
}

fn subject(parts: &[(DnType, &str)]) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    parts.iter().for_each(|(kind, value)| name.push(kind.clone(), *value));
    name
}

fn server(hosts: &[&str]) -> CertificateParams {
    let hosts: Vec<_> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut params = CertificateParams::new(hosts).expect("valid host names");
    params.distinguished_name = subject(&[(DnType::CommonName, "server")]);
    params
}

fn client(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name =
        subject(&[(DnType::OrganizationName, "test"), (DnType::CommonName, name)]);
    params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
    params
}

fn expired(mut params: CertificateParams) -> CertificateParams {
    params.not_before = date_time_ymd(2020, 1, 1);
    params.not_after = date_time_ymd(2021, 1, 1);
    params
}
