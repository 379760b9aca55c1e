//! TLS 1.2 and 1.3 for clients and listeners, on `rustls` with the `aws-lc-rs` provider.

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
use rustls::crypto::{CryptoProvider, aws_lc_rs};
pub use server::{ClientCertificates, ServerTls, TlsError, TlsFiles};
pub use settings::{CONVERT_JAVA_STORE, ClientTls, Password, Pem, PemPlace};
pub use tokio_rustls::TlsConnector;
pub use tokio_rustls::client::TlsStream;
pub use tokio_rustls::rustls::{self, ClientConfig};
pub use unverified::unverified_name;

fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}
