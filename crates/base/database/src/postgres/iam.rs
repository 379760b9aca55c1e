//! The IAM login of a PostgreSQL connection.

use highwater_connector::ConnectorError;

use super::{Host, Login, LoginError, SslMode, code};
use crate::iam::{IamLogin, Recipient, TokenError};

impl Host {
    pub(crate) fn recipient(&self) -> Recipient {
        Recipient { host: self.name.clone(), address: self.address.clone(), port: self.port }
    }
}

impl Login {
    /// Returns the IAM login, if tokens replace the password.
    pub fn iam(&self) -> Option<&IamLogin> {
        self.hosts.iam.as_deref()
    }

    /// Fails if a token could reach a server that has not proved its name.
    pub(super) fn check_iam_tls(&self, prefix: &str) -> Result<(), String> {
        let has_socket = self.hosts.all().iter().any(|host| host.name.starts_with('/'));
        if self.iam().is_some() && (self.tls.mode != SslMode::VerifyFull || has_socket) {
            return Err(format!(
                "an IAM login requires a host name and {prefix}sslmode=verify-full"
            ));
        }
        Ok(())
    }

    /// Returns a new token for `host`, or `None` if the login uses its password.
    pub(super) async fn token(&self) -> Result<Option<String>, ConnectorError> {
        let Some(iam) = self.iam() else { return Ok(None) };
        // The fields are public, so the mode may have changed since the login was built.
        let token = match self.check_iam_tls("") {
            Ok(()) => iam.token(self.server().recipient(), &self.user, &self.password).await,
            Err(why) => Err(TokenError::Refused(why)),
        };
        token.map(Some).map_err(|error| error.coded(code::LOGIN, code::CONNECTION))
    }

    /// Returns a login with an ordinary password, for a program that connects at once. A token is
    /// valid for one server, so an IAM login chooses that server now.
    ///
    /// # Errors
    /// If no server is suitable, or no token can be signed.
    pub async fn signed(&self) -> Result<Self, LoginError> {
        if self.iam().is_none() {
            return Ok(self.clone());
        }

        let mut login = self.find_host().await?;
        login.password = login.token().await.map_err(LoginError::Transport)?.unwrap_or_default();
        login.hosts.iam = None;
        login.hosts.hosts = vec![login.server()];
        Ok(login)
    }
}
