//! Authentication by the method that the server requests: SCRAM-SHA-256 (with channel binding under
//! TLS), MD5, cleartext password or trust.

use bytes::{Bytes, BytesMut};
use highwater_connector::{ConnectorError, ErrorKind};
use highwater_database::postgres::{ChannelBindingMode, Login, binding_unavailable};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::frontend;

use super::byte_reader::Cursor;
use crate::error::{LOGIN_REMEDY, code, unreadable};

/// The maximum SCRAM iteration count that the client accepts from the server.
///
/// The server's default is 4,096. Without a limit, a server could demand two billion iterations,
/// which would take the client an hour.
const MAX_SCRAM_ITERATIONS: u64 = 1_000_000;

/// The state of an authentication exchange.
pub(crate) struct Authentication<'a> {
    login: &'a Login,
    /// The channel binding data of the TLS connection.
    binding: Option<Vec<u8>>,
    scram: Option<ScramSha256>,
    /// Whether the server's SCRAM signature was verified.
    server_proved: bool,
}

/// The client's next step after an authentication message.
pub(crate) enum AuthStep {
    /// Send these bytes.
    Answer(BytesMut),
    /// Wait for the next message.
    Wait,
    /// Authentication succeeded.
    Authenticated,
}

impl<'a> Authentication<'a> {
    pub(crate) const fn new(login: &'a Login, binding: Option<Vec<u8>>) -> Self {
        Self { login, binding, scram: None, server_proved: false }
    }

    /// Handles the body of an authentication message (`R`).
    ///
    /// # Errors
    /// When the server requests an unsupported method, or fails SCRAM verification.
    pub(crate) fn step(&mut self, body: Bytes) -> Result<AuthStep, ConnectorError> {
        let mut cursor = Cursor::new(body);
        // The kinds are 0: success, 3: cleartext password, 5: MD5, and 10 to 12: the steps of SASL.
        match cursor.u32("authentication kind")? {
            // Only SCRAM can bind the channel, so any other method fails, and so does success without one.
            kind @ (0 | 3 | 5)
                if self.requires_binding() && (kind != 0 || self.scram.is_none()) =>
            {
                Err(binding_unavailable(&self.login.host))
            }
            0 if self.scram.is_some() && !self.server_proved => {
                Err(login_error("the server did not complete SCRAM-SHA-256 verification"))
            }
            0 => Ok(AuthStep::Authenticated),
            3 => self.password(self.login.password.as_bytes()),
            5 => {
                let salt = cursor.take(4, "salt")?;
                let salt = salt.first_chunk().copied().unwrap_or_default();
                let Login { user, password, .. } = self.login;
                let hash = md5_hash(user.as_bytes(), password.as_bytes(), salt);
                self.password(hash.as_bytes())
            }
            10 => self.begin_scram(cursor),
            11 => self.continue_scram(&cursor.rest()),
            12 => self.finish_scram(&cursor.rest()),
            other => Err(login_error(&format!(
                "the server requested unsupported authentication method {other}; SCRAM-SHA-256, MD5 and \
                 cleartext password are supported"
            ))),
        }
    }

    fn requires_binding(&self) -> bool {
        self.login.tls.channel_binding == ChannelBindingMode::Require
    }

    fn password(&self, password: &[u8]) -> Result<AuthStep, ConnectorError> {
        if self.login.password.is_empty() {
            return Err(login_error(
                "the server requested a password, but database.password is empty",
            ));
        }
        answer(|out| frontend::password_message(password, out))
    }

    fn begin_scram(&mut self, mut cursor: Cursor) -> Result<AuthStep, ConnectorError> {
        let mut offered = Vec::new();
        while cursor.left() > 1 {
            offered.push(cursor.text("SASL mechanism")?);
        }

        let offers = |name| offered.iter().any(|mechanism| mechanism == name);
        let uses_binding = offers(SCRAM_SHA_256_PLUS) && self.binding.is_some();
        if !uses_binding && self.requires_binding() {
            return Err(binding_unavailable(&self.login.host));
        }
        if !uses_binding && !offers(SCRAM_SHA_256) {
            return Err(login_error(&format!(
                "the server offers {offered:?} but not {SCRAM_SHA_256}"
            )));
        }
        if self.login.password.is_empty() {
            return Err(login_error(
                "the server requested a password, but database.password is empty",
            ));
        }

        let password = self.login.password.as_bytes();
        let (mechanism, binding) = match self.binding.take() {
            Some(binding) if uses_binding => {
                (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(binding))
            }
            // This flag lets the server detect an attacker who removed its offer of channel
            // binding.
            Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
            None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
        };
        let scram = self.scram.insert(ScramSha256::new(password, binding));
        answer(|out| frontend::sasl_initial_response(mechanism, scram.message(), out))
    }

    fn continue_scram(&mut self, message: &[u8]) -> Result<AuthStep, ConnectorError> {
        let scram = self.scram.as_mut().ok_or_else(|| {
            unreadable(
                "the server continued a SASL exchange that \
             was not started",
            )
        })?;
        if iterations(message).is_some_and(|asked| asked > MAX_SCRAM_ITERATIONS) {
            let most = MAX_SCRAM_ITERATIONS;
            return Err(login_error(&format!(
                "the server requested more than {most} SCRAM iterations"
            )));
        }

        scram
            .update(message)
            .map_err(|error| login_error(&format!("SCRAM-SHA-256 failed: {error}")))?;
        answer(|out| frontend::sasl_response(scram.message(), out))
    }

    fn finish_scram(&mut self, message: &[u8]) -> Result<AuthStep, ConnectorError> {
        let scram = self.scram.as_mut().ok_or_else(|| {
            unreadable(
                "the server ended a SASL exchange that was \
             not started",
            )
        })?;
        scram.finish(message).map_err(|error| {
            login_error(&format!("the server's SCRAM signature could not be verified: {error}"))
        })?;
        self.server_proved = true;
        Ok(AuthStep::Wait)
    }
}

/// Returns the iteration count, `i=`, of the server's first SCRAM message (RFC 5802).
fn iterations(message: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(message).ok()?;
    text.split(',').find_map(|part| part.strip_prefix("i="))?.parse().ok()
}

fn answer(
    write: impl FnOnce(&mut BytesMut) -> std::io::Result<()>,
) -> Result<AuthStep, ConnectorError> {
    let mut out = BytesMut::new();
    write(&mut out).map_err(|error| {
        login_error(&format!("cannot encode the authentication response: {error}"))
    })?;
    Ok(AuthStep::Answer(out))
}

fn login_error(what: &str) -> ConnectorError {
    ConnectorError::stop(code::LOGIN, ErrorKind::Source, what, LOGIN_REMEDY)
}
