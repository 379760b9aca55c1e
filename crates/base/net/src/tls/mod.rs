//! TLS 1.2 and 1.3 for clients and listeners, on `rustls` with the `ring` provider.

mod client;
mod defect;
mod p521;
pub mod pem;
mod public_key;
mod server;
mod settings;
#[cfg(test)]
mod tests;
mod unverified;

use std::sync::Arc;

pub use client::{Identity, Verification, cause, client_config, rejects_client, system_roots};
pub use defect::certificate_defect;
use rustls::crypto::{CryptoProvider, ring};
pub use server::{ClientCertificates, ServerTls, TlsError, TlsFiles};
pub use settings::{CONVERT_JAVA_STORE, ClientTls, Password, Pem, PemPlace};
pub use tokio_rustls::TlsConnector;
pub use tokio_rustls::client::TlsStream;
pub use tokio_rustls::rustls::{self, ClientConfig};
pub use unverified::unverified_name;

fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring_provider())
}

#[expect(deprecated, reason = "the post-quantum provider would add aws-lc to every build")]
fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}

/// Makes `ring` the process's default `rustls` crypto provider.
///
/// Libraries that build their own `rustls` configuration need a default. Without one, they panic if
/// the binary contains two providers.
pub fn install_default_provider() {
    // An error means that a default is already installed.
    let _ = ring_provider().install_default();
}
