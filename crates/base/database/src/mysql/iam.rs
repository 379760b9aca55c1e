//! The IAM login of a MySQL connection.

use highwater_net::tls::Password;

use super::error::{Result, code};
use super::{Login, SslMode};
use crate::iam::{IamLogin, Recipient, TokenError};

impl Login {
    /// Adds the IAM login that the settings ask for, if any. `text` returns the value of a key such
    /// as `database.aws.region`, or an empty string.
    ///
    /// # Errors
    /// Returns a message that names an invalid or missing setting.
    pub fn with_iam(mut self, text: &dyn Fn(&str) -> String) -> Result<Self, String> {
        if let Some(IamLogin(settings)) = IamLogin::read(text)? {
            self.check_iam_tls()?;
            self.password.set_token_settings(settings);
        }
        Ok(self)
    }

    /// Returns the IAM login, if tokens replace the password.
    pub fn iam(&self) -> Option<IamLogin> {
        let settings = self.password.token_settings();
        (!settings.is_empty()).then(|| IamLogin(settings.clone()))
    }

    /// Fails if a token could reach a server that has not proved its name.
    fn check_iam_tls(&self) -> Result<(), String> {
        if self.ssl_mode != SslMode::Verified || !self.tls.verify_host || self.is_socket() {
            return Err(
                "an IAM login requires a host name and the TLS mode verify_identity".to_owned()
            );
        }
        Ok(())
    }

    pub(crate) fn recipient(&self) -> Recipient {
        Recipient { host: self.host.clone(), address: String::new(), port: self.port }
    }

    /// Returns the password for a new connection to `host`.
    pub(super) async fn password_or_token(&self) -> Result<Password> {
        let Some(iam) = self.iam() else { return Ok(self.password.clone()) };
        // The fields are public, so the mode may have changed since the login was built.
        let token = match self.check_iam_tls() {
            Ok(()) => iam.token(self.recipient(), &self.user, self.password.reveal()).await,
            Err(why) => Err(TokenError::Refused(why)),
        };
        token.map(Password::from).map_err(|error| error.coded(code::LOGIN, code::CONNECTION))
    }
}
