//! Connections to PostgreSQL: the transport, TLS in libpq's modes, and `tokio-postgres` on top.

mod channel_binding;
mod error;
mod login;
mod session;
mod tls;
mod transport;
mod url;

pub use error::{code, connection};
pub use login::{Login, LoginError, Socket};
pub use session::Session;
pub use tls::{SslMode, Tls, tls_error};
pub use transport::{Transport, tls_cause};
pub use url::url_keys;
