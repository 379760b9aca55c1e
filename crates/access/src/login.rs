//! The server's SASL state machine. It performs no I/O.

use crate::access::Access;
use crate::authn::login_error::LoginError;
use crate::authn::mechanism::{Hash, Mechanism};
use crate::authn::plain;
use crate::authn::scram::{self, Challenge, ClientFirst};
use crate::authz::principal::Principal;

/// A SASL login in progress.
pub struct Login(State);

enum State {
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
            Mechanism::Plain => State::Plain,
            Mechanism::Scram(hash) => State::Scram(hash),
        })
    }

    /// Returns true if the next step takes milliseconds of CPU time and should run where blocking
    /// is allowed.
    pub const fn is_slow(&self) -> bool {
        matches!(self.0, State::Plain)
    }

    /// Processes the client's next message. After an error, the login cannot continue.
    ///
    /// # Errors
    /// Fails if the message is malformed or the credentials are wrong.
    pub fn step(&mut self, access: &Access, message: &[u8]) -> Result<Step, LoginError> {
        match std::mem::replace(&mut self.0, State::Over) {
            State::Plain => {
                let (user, password) = plain::parse(message)?;
                let principal = access.check(user, &password).ok_or(LoginError::Credentials)?;
                Ok(Step::LoggedIn(principal, Vec::new()))
            }
            State::Scram(hash) => {
                let first = ClientFirst::parse(message)?;
                let (verifier, principal) = access.verifier(&first.user, hash);
                let challenge = first.challenge(verifier, principal, &scram::server_nonce());
                let asked = challenge.message();
                self.0 = State::Challenged(Box::new(challenge));
                Ok(Step::Asked(asked))
            }
            State::Challenged(challenge) => {
                let (principal, last) = challenge.answer(message)?;
                Ok(Step::LoggedIn(principal, last))
            }
            State::Over => Err(LoginError::Malformed("authentication has already finished")),
        }
    }
}
