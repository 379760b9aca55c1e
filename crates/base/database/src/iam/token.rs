//! Signs the token that replaces the password in one IAM login to Amazon RDS.
//!
//! Each new connection gets its own token. The process's policy must first allow the database, and
//! the *credential service* or the file that supplies the AWS credentials.

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use highwater_connector::remedy::RESTART;
use highwater_connector::{ConnectorError, ErrorKind, advice};
use highwater_net::aws::{Credentials, Presigning, Signer, SigningError};
use highwater_net::http::Client;
use highwater_net::tls::ClientTls;

use super::settings::NAMES;
use super::{IamLogin, policy};

/// The advice for a token that a database has rejected.
pub const IAM_REMEDY: &str = "enable IAM authentication on the instance, and allow rds-db:connect \
    for this user in the AWS policy. A PostgreSQL user needs the role rds_iam, and a source also the \
    parameter rds.iam_auth_for_replication=1. A MySQL user needs IDENTIFIED WITH \
    AWSAuthenticationPlugin AS 'RDS'. The host and port must be the instance's own";

/// The timeout of a credential service. It leaves time for the login itself.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(4);
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// The size at which the cache of signers is emptied, so that rotated keys do not accumulate.
const MAX_SIGNERS: usize = 256;

/// Everything that a server must allow for an IAM login.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct IamNeeds {
    /// The databases, as `rds://HOST:PORT`, and the credential service.
    pub urls: Vec<String>,
    /// The file with a web identity, or with the token for a container's agent.
    pub token_file: Option<String>,
}

/// The database server that gets a token.
pub(crate) struct Recipient {
    pub(crate) host: String,
    /// The IP address to connect to. If it is empty, the host name is resolved.
    pub(crate) address: String,
    pub(crate) port: u16,
}

/// The reason that there is no token. The text has no secret.
pub(crate) enum TokenError {
    /// Only a change of a setting helps.
    Refused(String),
    /// A retry may succeed.
    Unavailable(String),
}

impl TokenError {
    /// Converts the error, with an engine's codes for a rejected login and a failed connection.
    pub(crate) fn coded(self, login: &'static str, connection: &'static str) -> ConnectorError {
        match self {
            Self::Refused(why) => ConnectorError::stop(
                login,
                ErrorKind::Configuration,
                format!("the IAM login is not possible: {why}"),
                advice!("correct the login's aws settings, or allow what they name; {RESTART}"),
            )
            .keeping("everything: no token was sent"),
            Self::Unavailable(why) => ConnectorError::again(connection, ErrorKind::Source, why),
        }
    }
}

impl From<SigningError> for TokenError {
    fn from(error: SigningError) -> Self {
        match error {
            SigningError::Rejected(_) => Self::Refused(error.to_string()),
            SigningError::Unavailable(_) => Self::Unavailable(error.to_string()),
        }
    }
}

impl IamLogin {
    /// Returns what a login to these servers uses.
    pub(crate) fn needs(&self, servers: &[Recipient]) -> IamNeeds {
        let mut needs = IamNeeds::default();
        for server in servers {
            needs.urls.push(format!("rds://{}", with_port(&server.host, server.port)));
            // With `hostaddr`, the token goes to another address than the name's.
            if !server.address.is_empty() {
                needs.urls.push(format!("rds://{}", with_port(&server.address, server.port)));
            }
        }

        // The password is not needed here. Only access keys fail without it, and they use neither a
        // service nor a file.
        if let Ok(credentials) = self.credentials("") {
            needs.urls.extend(credentials.endpoint(&NAMES).map(|(_, url)| url.to_owned()));
            needs.token_file = credentials.token_file().map(str::to_owned);
        }
        needs
    }

    /// Returns a new token. The caller must send it only over TLS with a verified host name.
    pub(crate) async fn token(
        &self,
        server: Recipient,
        user: &str,
        password: &str,
    ) -> Result<String, TokenError> {
        // A URL parser would find another host in such a name than the resolver does.
        let mut letters = server.host.chars().chain(server.address.chars());
        if !letters.all(|letter| letter.is_ascii_alphanumeric() || "-._:".contains(letter)) {
            return Err(TokenError::Refused("the host is not a valid name".to_owned()));
        }
        policy::check_policy(&self.needs(std::slice::from_ref(&server)))
            .map_err(TokenError::Refused)?;

        let signer = signer_of(self.credentials(password).map_err(TokenError::Refused)?)?;
        let host = with_port(&server.host, server.port).to_ascii_lowercase();
        let query = [("Action", "connect"), ("DBUser", user)];
        let request =
            Presigning { host: &host, service: "rds-db", region: self.region(), query: &query };
        Ok(signer.presign(&request).await?)
    }
}

/// Returns `HOST:PORT`, with an IPv6 address in brackets.
fn with_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Returns the signers of this process. They keep their credentials until those expire, so a
/// connection seldom waits for a credential service.
fn signers() -> MutexGuard<'static, HashMap<Credentials, Signer>> {
    static SIGNERS: LazyLock<Mutex<HashMap<Credentials, Signer>>> = LazyLock::new(Mutex::default);
    SIGNERS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn signer_of(credentials: Credentials) -> Result<Signer, TokenError> {
    let mut signers = signers();
    if let Some(signer) = signers.get(&credentials) {
        return Ok(signer.clone());
    }

    let is_https = credentials.endpoint(&NAMES).is_some_and(|(_, url)| url.starts_with("https:"));
    let tls = is_https.then(|| ClientTls::default().config());
    let client = Client {
        tls: tls.transpose().map_err(TokenError::Refused)?,
        connect_timeout: SERVICE_TIMEOUT,
        response_timeout: SERVICE_TIMEOUT,
        max_response_bytes: MAX_RESPONSE_BYTES,
    };
    let signer = Signer::new(credentials.clone(), client)?;

    if signers.len() >= MAX_SIGNERS {
        signers.clear();
    }
    signers.insert(credentials, signer.clone());
    Ok(signer)
}
