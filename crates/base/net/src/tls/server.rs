//! A listener's certificate and key, which can be replaced while the listener runs.
//!
//! The caller must call [`ServerTls::refresh`] periodically. Changed files are loaded only once two
//! consecutive calls see the same file metadata, so that a new certificate is not paired with the
//! old key. If the new files are unusable, the old certificate stays in use and the error is
//! reported.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use super::pem::{self, ReadError};
use super::provider;

/// A listener's PEM files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsFiles {
    /// The file with the server's certificate, followed by any intermediate certificates.
    pub cert: PathBuf,
    /// The private key.
    pub key: PathBuf,
    /// The policy for client certificates.
    pub clients: ClientCertificates,
}

/// A listener's policy for TLS client certificates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientCertificates {
    /// No certificate is requested.
    Ignored,
    /// A client may present a certificate, or connect without one and authenticate in another way.
    /// The path is the PEM file of the authorities that may sign client certificates.
    Optional(PathBuf),
    /// A client without a certificate is rejected. The path is the PEM file of the authorities that
    /// may sign client certificates.
    Required(PathBuf),
}

/// The reason that a listener's files cannot be used for TLS.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("{}: {reason}", path.display())]
    File {
        /// The path of the unusable file.
        path: PathBuf,
        /// A description of the problem with the file.
        reason: String,
    },
    /// The certificate and the key are not a usable pair.
    #[error("certificate {} and key {}: {reason}", cert.display(), key.display())]
    Pair {
        /// The path of the certificate file.
        cert: PathBuf,
        /// The path of the private key file.
        key: PathBuf,
        /// A description of the problem with the certificate or key.
        reason: String,
    },
}

impl TlsError {
    /// Returns the stable error code.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::File { .. } => "TLS_FILE",
            Self::Pair { .. } => "TLS_PAIR_INVALID",
        }
    }
}

/// A listener's TLS configuration.
#[derive(Debug)]
pub struct ServerTls {
    files: TlsFiles,
    state: Mutex<ServerTlsState>,
}

#[derive(Debug)]
struct ServerTlsState {
    config: Arc<ServerConfig>,
    /// The certificate's expiry, in Unix seconds.
    ends: i64,
    /// The metadata of the files at the last attempt to load them.
    seen: Stamp,
    /// The metadata of changed certificate or key files that are not loaded yet. The files are
    /// loaded if the next `refresh` call sees the same metadata.
    changing: Option<Stamp>,
    fault: Option<TlsError>,
}

/// The inode, length and ctime (seconds and nanoseconds) of each PEM file, used to detect changes.
/// The ctime also reveals a change of the file's permissions or owner.
type Stamp = Vec<Option<(u64, u64, i64, i64)>>;

impl ServerTls {
    /// Creates a listener's TLS configuration from its PEM files.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let seen = files.stamp();
        let (config, ends) = files.read()?;
        let state = ServerTlsState { config, ends, seen, changing: None, fault: None };
        Ok(Self { files, state: Mutex::new(state) })
    }

    /// Reloads the certificate and key files if they have changed. Returns true if they were
    /// reloaded.
    ///
    /// # Errors
    /// Fails if the new files are unusable. The error is returned only once for each change of the
    /// files. A file that could not be read is retried on every call.
    pub fn refresh(&self) -> Result<bool, TlsError> {
        let stamp = self.files.stamp();
        let mut state = self.state();
        let unchanged = state.seen == stamp;
        if unchanged {
            state.changing = None;
            // A read error can be temporary.
            if !matches!(state.fault, Some(TlsError::File { .. })) {
                return Ok(false);
            }
        } else if state.changing.as_ref() != Some(&stamp) {
            state.changing = Some(stamp);
            return Ok(false);
        }

        state.seen = stamp;
        state.changing = None;
        match self.files.read() {
            Ok((config, ends)) => {
                (state.config, state.ends, state.fault) = (config, ends, None);
                Ok(true)
            }
            Err(error) => {
                let reported = unchanged && state.fault.as_ref() == Some(&error);
                state.fault = Some(error.clone());
                if reported { Ok(false) } else { Err(error) }
            }
        }
    }

    /// Returns the expiry of the certificate in use, in Unix seconds.
    pub fn ends(&self) -> i64 {
        self.state().ends
    }

    /// Returns the error from the last attempt to reload the certificate and key, or `None` if the
    /// last attempt succeeded.
    pub fn fault(&self) -> Option<TlsError> {
        self.state().fault.clone()
    }

    /// Returns the paths of the files.
    pub const fn files(&self) -> &TlsFiles {
        &self.files
    }

    /// Returns an acceptor for the certificate in use.
    pub fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(Arc::clone(&self.state().config))
    }

    fn state(&self) -> MutexGuard<'_, ServerTlsState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TlsFiles {
    fn client_ca(&self) -> Option<&Path> {
        match &self.clients {
            ClientCertificates::Ignored => None,
            ClientCertificates::Optional(ca) | ClientCertificates::Required(ca) => Some(ca),
        }
    }

    fn stamp(&self) -> Stamp {
        let stamp = |path: &Path| {
            let file = std::fs::metadata(path).ok()?;
            Some((file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
        };
        [Some(self.cert.as_path()), Some(&self.key), self.client_ca()]
            .into_iter()
            .flatten()
            .map(stamp)
            .collect()
    }

    /// Reads the PEM files. Returns the `rustls` server configuration, and the certificate's expiry
    /// time in Unix seconds.
    fn read(&self) -> Result<(Arc<ServerConfig>, i64), TlsError> {
        let pair_error = |reason: String| TlsError::Pair {
            cert: self.cert.clone(),
            key: self.key.clone(),
            reason,
        };
        let chain = certificates(&self.cert)?;
        let ends = chain.first().and_then(|der| expiry(der));
        let ends = ends.ok_or_else(|| pair_error("the certificate cannot be read".to_owned()))?;
        let key = pem::private_key(&read_pem_file(&self.key)?)
            .ok_or_else(|| file_error(&self.key, "contains no PEM private key"))?;
        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| pair_error(error.to_string()))?;
        let builder = match self.verifier()? {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            None => builder.with_no_client_auth(),
        };
        let config =
            builder.with_single_cert(chain, key).map_err(|error| pair_error(error.to_string()))?;
        Ok((Arc::new(config), ends))
    }

    fn verifier(&self) -> Result<Option<Arc<dyn ClientCertVerifier>>, TlsError> {
        let Some(path) = self.client_ca() else { return Ok(None) };
        let mut roots = RootCertStore::empty();
        for certificate in certificates(path)? {
            roots.add(certificate).map_err(|error| file_error(path, error.to_string()))?;
        }
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
        let builder = match self.clients {
            ClientCertificates::Required(_) => builder,
            _ => builder.allow_unauthenticated(),
        };
        builder.build().map(Some).map_err(|error| file_error(path, error.to_string()))
    }
}

/// Returns a DER certificate's expiry time in Unix seconds. Returns `None` if the certificate is
/// malformed, or if an attribute of its subject name cannot be decoded as a string.
fn expiry(der: &[u8]) -> Option<i64> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let is_text = certificate.subject().iter_attributes().all(|it| it.as_str().is_ok());
    is_text.then(|| certificate.validity().not_after.timestamp())
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    pem::certificates(&read_pem_file(path)?).map_err(|error| match error {
        pem::Error::NoItemsFound => file_error(path, "contains no PEM certificate"),
        other => file_error(path, other.to_string()),
    })
}

fn read_pem_file(path: &Path) -> Result<Vec<u8>, TlsError> {
    pem::read_file(path).map_err(|error| match error {
        ReadError::Io(error) => file_error(path, error.to_string()),
        ReadError::NotAFile => file_error(path, "is not a regular file"),
        ReadError::TooLarge(_) => file_error(path, "is larger than 4 MiB"),
    })
}

fn file_error(path: &Path, reason: impl Into<String>) -> TlsError {
    TlsError::File { path: path.to_owned(), reason: reason.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_file_is_retried() {
        let dir = tempfile::tempdir().unwrap();
        highwater_testkit::Certificate::self_signed(&["localhost"]).write(dir.path(), "node");
        let [cert, key] = ["node.pem", "node.key"].map(|name| dir.path().join(name));
        let tls =
            ServerTls::load(TlsFiles { cert, key, clients: ClientCertificates::Ignored }).unwrap();
        assert_eq!(tls.refresh(), Ok(false));
        // Simulate a read that failed because no file descriptor was free.
        tls.state().fault = Some(file_error(Path::new("key.pem"), "Too many open files"));
        assert_eq!(tls.refresh(), Ok(true));
        assert_eq!((tls.fault(), tls.refresh()), (None, Ok(false)));
    }
}
