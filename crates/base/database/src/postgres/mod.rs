//! Connections to PostgreSQL: the transport, TLS in libpq's modes, and `tokio-postgres` on top.

mod channel_binding;
mod environment;
mod error;
pub(crate) mod fallback;
mod hosts;
mod iam;
mod login;
pub(crate) mod options;
mod parameters;
pub(crate) mod password_file;
pub(crate) mod pooler;
mod required_auth;
mod revocation;
mod schemas;
pub(crate) mod service_file;
mod session;
pub(crate) mod session_settings;
pub(crate) mod shutdown;
mod tls;
mod transport;
mod url;

pub use error::{code, connection};
pub(crate) use hosts::name_and_port;
pub use hosts::{Host, HostList, SESSION_ATTRIBUTES};
pub use login::{Login, LoginError, Socket};
pub(crate) use schemas::set_search_path;
pub use schemas::{SchemaChoice, SchemaParameter};
pub use session::Session;
pub use tls::{ChannelBindingMode, SslMode, Tls, binding_unavailable, tls_error};
pub use transport::{Transport, tls_cause};
pub(crate) use url::resolve;
