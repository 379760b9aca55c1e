//! Checks the login of an SQL sink for the worker, which has no database drivers.

use std::time::Duration;

use highwater_connector::{Config, ConnectorError, ErrorKind};
use highwater_database::{Address, Cause, ConnectionSettings, DatabaseUrl, ReadOnlySession};
use highwater_worker::LoginCheck;

const STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the check of a sink's login, or `None` if the class is not an SQL sink. The session is
/// read-only, whereas the sink's own would create its tables.
pub(super) fn check(class: &str, config: &Config) -> Option<LoginCheck> {
    if !class.ends_with(".SqlSinkConnector") && !class.ends_with(".JdbcSinkConnector") {
        return None;
    }

    let mut url = DatabaseUrl::parse(config.given("connection.url")?).ok()?;
    let login = [
        ("connection.user", "user"),
        ("connection.username", "user"),
        ("connection.password", "password"),
    ];
    for (key, parameter) in login {
        url.parameters.extend(config.given(key).map(|it| (parameter.to_owned(), it.to_owned())));
    }

    let address = Address::of(&ConnectionSettings::for_server(&url).ok()?).ok()?;
    Some(Box::pin(async move {
        let session = ReadOnlySession::connect(&address, "target", STATEMENT_TIMEOUT).await;
        session.map(drop).map_err(|error| {
            let remedy = match error.cause {
                Cause::Login | Cause::Denied => "check the user, its password and its privileges",
                _ => "check the host, port, database and TLS parameters in connection.url",
            };
            ConnectorError::stop(error.code, ErrorKind::Configuration, error.what, remedy)
        })
    }))
}
