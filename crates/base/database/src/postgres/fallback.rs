//! Logs in to PostgreSQL, and decides when `sslmode=prefer` may fall back to clear text.

use std::net::SocketAddr;

use highwater_connector::ConnectorError;

use super::tls::{ChannelBindingMode, SslMode, Tls};
use super::{Login, Transport};

/// The SQLSTATE of a login that `pg_hba.conf` rejects. A wrong password has another one, so it is
/// never sent twice (rule R8).
const INVALID_AUTHORIZATION: &str = "28000";

/// Returns true if a connection to `server` may be unencrypted although the server offers TLS.
///
/// Unlike libpq, Highwater allows that only on loopback. Elsewhere, anyone on the path could break
/// the handshake, and then read every row.
pub(super) fn may_fall_back(tls: &Tls, server: SocketAddr) -> bool {
    tls.mode == SslMode::Prefer
        && tls.channel_binding != ChannelBindingMode::Require
        && server.ip().to_canonical().is_loopback()
}

/// The error of an attempt to log in.
pub trait LoginFailure {
    /// Wraps the error of a connection that could not be opened.
    fn of_transport(error: ConnectorError) -> Self;

    /// Returns the SQLSTATE, if the server rejected the login.
    fn sqlstate(&self) -> Option<&str>;
}

/// Connects, and logs in with `authenticate`. On loopback, `prefer` tries again without TLS if the
/// server rejects the user over TLS, as a `hostnossl` line does.
///
/// # Errors
/// If the server is unreachable or rejects the login.
pub async fn log_in<T, E: LoginFailure, F: Future<Output = Result<T, E>>>(
    login: &Login,
    authenticate: impl Fn(Transport) -> F,
) -> Result<T, E> {
    let token = Box::pin(login.token()).await.map_err(E::of_transport)?;
    let mut transport = Transport::open(login).await.map_err(E::of_transport)?;
    transport.token = token;

    let fallback = transport.fallback.filter(|_| transport.is_encrypted());
    let Some(server) = fallback else { return authenticate(transport).await };
    let rejection = match authenticate(transport).await {
        Err(error) if error.sqlstate() == Some(INVALID_AUTHORIZATION) => error,
        outcome => return outcome,
    };

    let Ok(transport) = Transport::fall_back(login, server).await else { return Err(rejection) };
    // The first error is the user's problem, unless the second attempt got further.
    authenticate(transport).await.map_err(|error| match error.sqlstate() {
        None | Some(INVALID_AUTHORIZATION) => rejection,
        Some(_) => error,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Address, ConnectionSettings, DatabaseUrl};

    #[test]
    fn only_prefer_falls_back_and_only_on_loopback() {
        for (query, server, expected) in [
            ("sslmode=prefer", "127.0.0.1:5432", true),
            ("sslmode=prefer", "[::1]:5432", true),
            ("sslmode=prefer", "[::ffff:127.0.0.1]:5432", true),
            ("sslmode=prefer", "10.0.0.7:5432", false),
            ("sslmode=allow", "[2001:db8::1]:5432", false),
            ("sslmode=require", "127.0.0.1:5432", false),
            ("channel_binding=require", "127.0.0.1:5432", false),
        ] {
            // The address counts, and not the name.
            let url = DatabaseUrl::parse(&format!("postgres://u@localhost/d?{query}")).unwrap();
            let address = Address::of(&ConnectionSettings::for_server(&url).unwrap());
            let Ok(Address::Postgres(login)) = address else { panic!("another engine") };
            let falls_back = may_fall_back(&login.tls, server.parse().unwrap());
            assert_eq!(falls_back, expected, "{query} {server}");
        }
    }
}
