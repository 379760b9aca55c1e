//! The server's SASL state machine. It performs no I/O.

use crate::access::Access;
use crate::authn::login_error::LoginError;
use crate::authn::mechanism::{Hash, Mechanism};
use crate::authn::plain;
use crate::authn::scram::{self, Challenge, ClientFirst};
use crate::authz::principal::Principal;

/// A SASL login in progress.
pub struct Login(LoginState);

enum LoginState {
    Plain,
    Scram(Hash),
    Challenged(Box<Challenge>),
    Over,
}

/// The result of one login step.
#[derive(Debug)]
pub enum Step {
    /// Send this challenge to the client and wait for its next message.
    Asked(Vec<u8>),
    /// The client is authenticated as this principal. Send it this final message.
    LoggedIn(Principal, Vec<u8>),
}

impl Login {
    /// Starts a login with the given mechanism.
    pub const fn begin(mechanism: Mechanism) -> Self {
        Self(match mechanism {
            Mechanism::Plain => LoginState::Plain,
            Mechanism::Scram(hash) => LoginState::Scram(hash),
        })
    }

    /// Returns true if the next step takes milliseconds of CPU time and should run where blocking
    /// is allowed.
    pub const fn is_slow(&self) -> bool {
        matches!(self.0, LoginState::Plain)
    }

    /// Processes the client's next message. After an error, the login cannot continue.
    ///
    /// # Errors
    /// Fails if the message is malformed or the credentials are wrong.
    pub fn step(&mut self, access: &Access, message: &[u8]) -> Result<Step, LoginError> {
        match std::mem::replace(&mut self.0, LoginState::Over) {
            LoginState::Plain => {
                let (user, password) = plain::parse(message)?;
                let principal = access.check(user, &password).ok_or(LoginError::Credentials)?;
                Ok(Step::LoggedIn(principal, Vec::new()))
            }
            LoginState::Scram(hash) => {
                let first = ClientFirst::parse(message)?;
                let (verifier, principal) = access.verifier(&first.user, hash);
                let challenge = first.challenge(verifier, principal, &scram::server_nonce());
                let server_first = challenge.message();
                self.0 = LoginState::Challenged(Box::new(challenge));
                Ok(Step::Asked(server_first))
            }
            LoginState::Challenged(challenge) => {
                let (principal, server_final) = challenge.answer(message)?;
                Ok(Step::LoggedIn(principal, server_final))
            }
            LoginState::Over => Err(LoginError::Malformed("authentication has already finished")),
        }
    }
}
