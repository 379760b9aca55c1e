//! The TLS files of a listener, and TLS clients.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use highwater_broker::{ClientCertificates, Tls, TlsFiles};
use highwater_testkit::{Authority, Certificate};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::support::server::Server;

/// The hosts in a server's certificate.
pub(crate) const HOSTS: &[&str] = &["127.0.0.1"];

/// A listener's TLS files in a temporary directory.
pub(crate) struct Folder {
    dir: tempfile::TempDir,
}

impl Folder {
    pub(crate) fn new(authority: &Authority) -> Self {
        let folder = Self { dir: tempfile::tempdir().unwrap() };
        folder.write("ca.pem", &authority.pem());
        folder.put(&authority.server(HOSTS));
        folder
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Replaces a file atomically and gives it a fresh modification time.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let fresh = self.path("fresh");
        std::fs::write(&fresh, text).unwrap();
        std::fs::File::open(&fresh).unwrap().set_modified(SystemTime::now()).unwrap();
        std::fs::rename(fresh, self.path(name)).unwrap();
    }

    pub(crate) fn put(&self, pair: &Certificate) {
        self.write("cert.pem", &pair.cert);
        self.write("key.pem", &pair.key);
    }

    pub(crate) fn tls(&self, clients: fn(PathBuf) -> ClientCertificates) -> Arc<Tls> {
        let files = TlsFiles {
            cert: self.path("cert.pem"),
            key: self.path("key.pem"),
            clients: clients(self.path("ca.pem")),
        };
        Arc::new(Tls::load(files).unwrap())
    }

    pub(crate) fn ca(&self) -> PathBuf {
        self.path("ca.pem")
    }
}

/// Returns a TLS connector that trusts the CA in `ca`, with an optional client certificate.
pub(crate) fn connector(ca: &Path, pair: Option<&Certificate>, only_12: bool) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca).unwrap()).unwrap();
    let versions = if only_12 { vec![&TLS12] } else { vec![&TLS12, &TLS13] };
    let builder =
        ClientConfig::builder_with_provider(Arc::new(highwater_testkit::crypto_provider()))
            .with_protocol_versions(&versions)
            .unwrap()
            .with_root_certificates(roots);
    let config = match pair {
        None => builder.with_no_client_auth(),
        Some(pair) => builder.with_client_auth_cert(vec![pair.cert_der()], pair.key_der()).unwrap(),
    };
    TlsConnector::from(Arc::new(config))
}

/// Connects and completes the TLS handshake.
pub(crate) async fn secured(
    server: &Server,
    connector: &TlsConnector,
) -> std::io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(server.broker.local_addr()).await?;
    connector.connect(ServerName::try_from("127.0.0.1").unwrap(), stream).await
}
