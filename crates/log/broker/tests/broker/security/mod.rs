//! TLS, authentication, authorization and malformed input.

mod authorization;
mod clients;
mod hostile;
mod logins;
mod tls;
