//! TLS with the semantics of libpq's `sslmode`.
//!
//! `prefer` and `require` encrypt without verifying the server. If a root certificate is set,
//! `require` means `verify-ca`, as in libpq. Files are read for each connection, so that a renewed
//! certificate is used without a restart.

use std::path::Path;
use std::sync::Arc;

use highwater_connector::{ConnectorError, ErrorKind};
use highwater_net::tls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use highwater_net::tls::rustls::{CertificateError, Error, RootCertStore};
use highwater_net::tls::{
    self, ClientConfig, Identity, Verification, certificate_defect, pem, unverified_name,
};

use super::revocation::RevocationVerifier;
use super::{code, connection};

/// The value of `sslrootcert` that selects the operating system's root certificates.
pub(super) const SYSTEM_ROOTS: &str = "system";

/// The encryption and server verification that a connection requires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SslMode {
    /// No TLS.
    #[default]
    Disable,
    /// TLS if the server supports it.
    Prefer,
    /// TLS without verifying the server, unless a root certificate is set.
    Require,
    /// TLS with a server certificate that chains to one of the root certificates.
    VerifyCa,
    /// TLS with a server certificate that chains to one of the root certificates and matches the
    /// host name.
    VerifyFull,
}

impl SslMode {
    /// The values of `database.sslmode`, weakest first.
    pub const NAMES: [&'static str; 5] =
        ["disable", "prefer", "require", "verify-ca", "verify-full"];

    /// Parses a value of `database.sslmode`, which is one of [`Self::NAMES`].
    pub fn of(name: &str) -> Self {
        match name {
            "prefer" => Self::Prefer,
            "require" => Self::Require,
            "verify-ca" => Self::VerifyCa,
            "verify-full" => Self::VerifyFull,
            _ => Self::Disable,
        }
    }

    /// Returns true if the mode forbids unencrypted connections.
    pub(crate) const fn insists(self) -> bool {
        !matches!(self, Self::Disable | Self::Prefer)
    }
}

/// The use of SCRAM channel binding, which proves that the TLS connection ends at the server that
/// knows the password.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ChannelBindingMode {
    /// Channel binding is never used.
    Disable,
    /// Channel binding is used if the server offers it.
    #[default]
    Prefer,
    /// The login fails unless channel binding is used.
    Require,
}

impl ChannelBindingMode {
    /// The values of `database.channel.binding`.
    pub const NAMES: [&'static str; 3] = ["disable", "prefer", "require"];
}

/// The TLS mode and the paths of its files. An unset path is empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tls {
    /// The value of `database.sslmode`.
    pub mode: SslMode,
    /// The path of the PEM file with the trusted root certificates. If it is `system` or empty,
    /// `verify-full` uses the operating system's root certificates.
    pub root: String,
    /// The client certificate and its intermediate certificates, PEM.
    pub certificate: String,
    /// The private key of the client certificate, PEM or PKCS#8 DER.
    pub key: String,
    /// Certificate revocation lists, PEM. They apply only if the server is verified.
    pub revoked: String,
    /// The value of `database.channel.binding`.
    pub channel_binding: ChannelBindingMode,
}

impl Tls {
    /// Builds the TLS settings from a source connector's configuration. `text` returns the value of
    /// a configuration key.
    pub(super) fn new(text: &dyn Fn(&str) -> String, prefix: &str) -> Result<Self, String> {
        let mode = text("database.sslmode");
        let tls = Self {
            mode: if mode.is_empty() { SslMode::Prefer } else { SslMode::of(&mode) },
            root: text("database.sslrootcert"),
            certificate: text("database.sslcert"),
            key: text("database.sslkey"),
            revoked: text("database.sslcrl"),
            channel_binding: match text("database.channel.binding").as_str() {
                "disable" => ChannelBindingMode::Disable,
                "require" => ChannelBindingMode::Require,
                _ => ChannelBindingMode::Prefer,
            },
        };
        tls.contradiction(prefix).map_or(Ok(tls), Err)
    }

    /// Returns the reason that the settings contradict each other, if they do.
    pub fn problem(&self) -> Option<String> {
        self.contradiction("database.")
    }

    fn contradiction(&self, prefix: &str) -> Option<String> {
        // Anyone can get a certificate from a public CA, so only the host name identifies the server.
        let problem = if self.root == SYSTEM_ROOTS && self.mode != SslMode::VerifyFull {
            format!("{prefix}sslrootcert=system requires {prefix}sslmode=verify-full")
        } else if self.root.is_empty() && self.mode == SslMode::VerifyCa {
            format!(
                "{prefix}sslmode is verify-ca, but {prefix}sslrootcert is not set; to trust the \
                 system's CAs, use verify-full"
            )
        } else if self.certificate.is_empty() != self.key.is_empty() {
            format!("{prefix}sslcert and {prefix}sslkey must be set together")
        } else {
            return None;
        };
        Some(problem)
    }

    /// Reads the files and builds the client configuration.
    ///
    /// # Errors
    /// If a file is unreadable or has the wrong content.
    pub async fn config(&self) -> Result<ClientConfig, ConnectorError> {
        let verification = self.verification().await?;
        let revocation_roots = match &verification {
            Verification::Chain(revocation_roots) | Verification::Full(revocation_roots)
                if !self.revoked.is_empty() =>
            {
                Some(revocation_roots.clone())
            }
            _ => None,
        };
        let identity =
            if self.certificate.is_empty() { None } else { Some(self.identity().await?) };
        let mut config = tls::client_config(verification, identity).map_err(|error| {
            files_error(format!(
                "database.sslcert {} and database.sslkey {} do not match: {error}",
                self.certificate, self.key
            ))
        })?;
        if let Some(revocation_roots) = revocation_roots {
            let lists = read("database.sslcrl", &self.revoked).await?;
            let provider = Arc::clone(config.crypto_provider());
            let verifies_host = self.mode == SslMode::VerifyFull;
            let verifier =
                RevocationVerifier::new(revocation_roots, &lists, provider, verifies_host);
            let verifier = verifier.ok_or_else(|| {
                files_error(format!(
                    "database.sslcrl {} must contain revocation lists of version 2 in PEM format",
                    self.revoked
                ))
            })?;
            config.dangerous().set_certificate_verifier(Arc::new(verifier));
        }

        // As in libpq: ALPN keeps a server of another protocol from accepting the connection.
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        Ok(config)
    }

    fn verifies_server(&self) -> bool {
        match self.mode {
            SslMode::Disable | SslMode::Prefer => false,
            SslMode::Require => !self.root.is_empty(),
            SslMode::VerifyCa | SslMode::VerifyFull => true,
        }
    }

    /// Returns the name for a handshake with `host`.
    pub(super) fn server_name(&self, host: &str) -> Result<ServerName<'static>, ConnectorError> {
        if !self.verifies_server() {
            return Ok(unverified_name(host));
        }
        ServerName::try_from(host.to_owned())
            .map_err(|_| connection(format!("{host} is not a valid host name")))
    }

    async fn verification(&self) -> Result<Verification, ConnectorError> {
        let verify = match self.mode {
            _ if !self.verifies_server() => return Ok(Verification::None),
            SslMode::VerifyFull => Verification::Full,
            _ => Verification::Chain,
        };
        if self.root.is_empty() || self.root == SYSTEM_ROOTS {
            let roots = tokio::task::spawn_blocking(tls::system_roots).await.ok();
            return roots.filter(|roots| !roots.is_empty()).map(verify).ok_or_else(|| {
                files_error(
                    "the system has no CA certificates; set database.sslrootcert".to_owned(),
                )
            });
        }

        let mut roots = RootCertStore::empty();
        for certificate in certificates("database.sslrootcert", &self.root).await? {
            roots.add(certificate).map_err(|error| {
                files_error(format!("database.sslrootcert {} cannot be used: {error}", self.root))
            })?;
        }
        Ok(verify(roots))
    }

    async fn identity(&self) -> Result<Identity, ConnectorError> {
        let chain = certificates("database.sslcert", &self.certificate).await?;
        let bytes = read("database.sslkey", &self.key).await?;
        // pgjdbc, and so Debezium, takes keys as PKCS#8 DER; libpq takes PEM.
        let key = pem::private_key(&bytes)
            .or_else(|| PrivateKeyDer::try_from(bytes).ok())
            .ok_or_else(|| {
                files_error(format!(
                    "database.sslkey {} contains no unencrypted private key in PEM or PKCS#8 DER format",
                    self.key
                ))
            })?;
        Ok((chain, key))
    }
}

async fn read(setting: &str, path: &str) -> Result<Vec<u8>, ConnectorError> {
    let file = Path::new(path).to_owned();
    let read = tokio::task::spawn_blocking(move || pem::read_file(&file)).await;
    read.unwrap_or_else(|error| Err(std::io::Error::from(error).into()))
        .map_err(|error| files_error(format!("{setting} {path} cannot be read: {error}")))
}

async fn certificates(
    setting: &str,
    path: &str,
) -> Result<Vec<CertificateDer<'static>>, ConnectorError> {
    pem::certificates(&read(setting, path).await?)
        .map_err(|_| files_error(format!("{setting} {path} contains no PEM certificates")))
}

fn files_error(what: String) -> ConnectorError {
    ConnectorError::stop(
        code::TLS_FILES,
        ErrorKind::Configuration,
        what,
        "specify files that the Highwater process can read: certificates in PEM format, the key in PEM or \
         PKCS#8 DER format",
    )
    .keeping("everything: no connection was made")
}

/// Converts a handshake failure, or a TLS alert after the handshake, to a `ConnectorError`.
pub fn tls_error(host: &str, error: &Error) -> ConnectorError {
    match error {
        Error::InvalidCertificate(why) => certificate_error(host, why),
        Error::AlertReceived(alert) if tls::rejects_client(*alert) => connection_error(
            code::TLS_CLIENT,
            format!("server {host} rejected the client certificate: alert {alert:?}"),
            "set database.sslcert to a certificate signed by a CA in the server's ssl_ca_file, and \
             database.sslkey to its key",
        ),
        other => connection_error(
            code::TLS_HANDSHAKE,
            format!("the TLS handshake with {host} failed: {other}"),
            "check the PostgreSQL log and the settings ssl_min_protocol_version and ssl_ciphers; Highwater \
             supports TLS 1.2 and 1.3; or, to send all data unencrypted, set sslmode to disable",
        ),
    }
}

/// Returns the error for a login that requires channel binding from a server that does not offer it.
pub fn binding_unavailable(host: &str) -> ConnectorError {
    connection_error(
        code::TLS_HANDSHAKE,
        format!("channel binding is required, but server {host} does not offer it"),
        "connect with TLS as a user with a SCRAM-SHA-256 password, or set database.channel.binding=prefer \
         (channel_binding=prefer in a URL)",
    )
}

fn certificate_error(host: &str, why: &CertificateError) -> ConnectorError {
    let (what, remedy) = match why {
        CertificateError::UnknownIssuer => (
            "is not signed by a CA in database.sslrootcert or, without that file, by a CA of the system"
                .to_owned(),
            "add the certificate of the CA that signed the server certificate to the database.sslrootcert file",
        ),
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => (
            format!("is not valid for host {host}: {why}"),
            "set database.hostname to a name in the certificate, give the server a certificate with that \
             subject alternative name, or set database.sslmode=verify-ca",
        ),
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => (
            format!("has expired: {why}"),
            "renew the server's certificate, then SELECT pg_reload_conf()",
        ),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => (
            format!("is not valid yet: {why}"),
            "correct the system clocks, or give the server a certificate that is valid now",
        ),
        CertificateError::Revoked => (
            "is revoked by a list in database.sslcrl".to_owned(),
            "give the server a new certificate, then SELECT pg_reload_conf()",
        ),
        CertificateError::UnknownRevocationStatus
        | CertificateError::ExpiredRevocationList
        | CertificateError::ExpiredRevocationListContext { .. } => (
            "is not covered by a current list in database.sslcrl".to_owned(),
            "put the current revocation list of each CA in the server's chain into the database.sslcrl file",
        ),
        other => (
            certificate_defect(other).map_or_else(|| format!("was rejected: {other}"), String::from),
            "give the server a new key and a CA-signed X.509 version 3 certificate that has a subject \
             alternative name and is not itself a CA certificate",
        ),
    };
    connection_error(
        code::TLS_CERTIFICATE,
        format!("the certificate of server {host} {what}"),
        remedy,
    )
}

fn connection_error(code: &'static str, what: String, remedy: &str) -> ConnectorError {
    ConnectorError::stop(code, ErrorKind::Source, what, remedy)
        .keeping("the stored position and everything already in the log; no password was sent")
}
