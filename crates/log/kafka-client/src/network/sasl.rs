//! SASL authentication (KIP-43, KIP-152) and session lifetimes (KIP-368).

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;
use highwater_protocol::{
    ErrorCode, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, Secret,
};

use super::connection::{CallError, Connection};
use super::tokens;
use crate::error::sanitize_message;
use crate::security::oauth::{self, TokenLogin, TokenSource};
use crate::security::{Mechanism, PasswordLogin, Sasl, scram};

/// Length of the random SCRAM nonce in bytes.
const NONCE: usize = 24;

/// Authenticates on a connection that carries no other requests meanwhile. Returns the session
/// lifetime, or `None` if it is unlimited.
pub(super) async fn log_in(
    connection: &Connection,
    sasl: &Sasl,
) -> Result<Option<Duration>, CallError> {
    let final_response = match sasl {
        Sasl::Token(login) => send_token(connection, login).await?,
        Sasl::Password(login) => {
            select_mechanism(connection, login.mechanism.name()).await?;
            match login.mechanism {
                Mechanism::Plain => authenticate_plain(connection, login).await?,
                Mechanism::ScramSha256 | Mechanism::ScramSha512 => {
                    authenticate_scram(connection, login).await?
                }
            }
        }
    };

    let lifetime = u64::try_from(final_response.session_lifetime_ms).unwrap_or(0);
    Ok((lifetime > 0).then(|| Duration::from_millis(lifetime)))
}

async fn select_mechanism(connection: &Connection, name: &str) -> Result<(), CallError> {
    let request = SaslHandshakeRequest { mechanism: name.to_owned() };
    let answer = connection.call_alone(&request).await?;
    let denied = |why: String| Err(connection.denied(&why));
    match answer.error_code {
        ErrorCode::NONE => Ok(()),
        ErrorCode::UNSUPPORTED_SASL_MECHANISM => denied(format!(
            "the broker supports sasl.mechanism {}, not {name}",
            sanitize_message(&answer.mechanisms.join(", "))
        )),
        ErrorCode::ILLEGAL_SASL_STATE => denied(
            "the broker does not use SASL on this port; set security.protocol to PLAINTEXT or SSL"
                .to_owned(),
        ),
        code => denied(format!("the broker rejected the SASL handshake: {code}")),
    }
}

/// Authenticates with OAUTHBEARER. A rejection can be retried, because the token will be renewed.
async fn send_token(
    connection: &Connection,
    login: &TokenLogin,
) -> Result<SaslAuthenticateResponse, CallError> {
    let token = tokens::current(&login.source).await?;
    select_mechanism(connection, oauth::MECHANISM).await?;

    let auth_bytes = Secret(Bytes::from(login.first_message(&token)));
    let answer = connection.call_alone(&SaslAuthenticateRequest { auth_bytes }).await?;
    // A broker rejects an invalid token with a challenge, and no error code.
    if answer.error_code.is_ok() && answer.auth_bytes.0.is_empty() {
        return Ok(answer);
    }

    tokens::note_rejection(&login.source).await;
    let message = answer.error_message.filter(|message| !message.is_empty());
    let why = message.unwrap_or_else(|| text(answer.auth_bytes));
    let why = sanitize_message(&why.replace(token.reveal(), "(token)"));
    let advice = match login.source {
        TokenSource::Iam(_) => "check the region, the clock and the right kafka-cluster:Connect",
        TokenSource::File(_) | TokenSource::Endpoint(_) => "check its expiry, issuer and audience",
    };
    Err(connection.lost(&format!("the broker rejected the OAUTHBEARER token: {why}; {advice}")))
}

/// Authenticates with PLAIN, which sends the password itself (RFC 4616).
async fn authenticate_plain(
    connection: &Connection,
    login: &PasswordLogin,
) -> Result<SaslAuthenticateResponse, CallError> {
    let message = format!("\0{}\0{}", login.username, login.password.reveal());
    send_authenticate(connection, login, message.into_bytes()).await
}

/// Authenticates with SCRAM, and verifies that the broker also knows the password.
async fn authenticate_scram(
    connection: &Connection,
    login: &PasswordLogin,
) -> Result<SaslAuthenticateResponse, CallError> {
    let nonce = STANDARD_NO_PAD.encode(rand::random::<[u8; NONCE]>());
    let (begun, client_first) = scram::begin(login.mechanism, &login.username, &nonce);
    let server_first =
        text(send_authenticate(connection, login, client_first.into_bytes()).await?.auth_bytes);
    let password = login.password.clone();
    // Key derivation takes milliseconds or more and must not block other connections.
    let proved =
        tokio::task::spawn_blocking(move || begun.prove(password.reveal(), &server_first)).await;
    let proved = proved.map_err(|error| CallError::Lost(error.to_string()))?;
    let (proved, proof) = proved.map_err(|error| refused(connection, login, &error.to_string()))?;
    let mut answer = send_authenticate(connection, login, proof.into_bytes()).await?;
    let server_final = text(std::mem::take(&mut answer.auth_bytes));
    proved.check(&server_final).map_err(|error| refused(connection, login, &error.to_string()))?;
    Ok(answer)
}

fn text(bytes: Secret) -> String {
    String::from_utf8_lossy(&bytes.0).into_owned()
}

async fn send_authenticate(
    connection: &Connection,
    login: &PasswordLogin,
    message: Vec<u8>,
) -> Result<SaslAuthenticateResponse, CallError> {
    let request = SaslAuthenticateRequest { auth_bytes: Secret(Bytes::from(message)) };
    let answer = connection.call_alone(&request).await?;
    if answer.error_code.is_ok() {
        return Ok(answer);
    }
    let code = answer.error_code.to_string();
    Err(refused(
        connection,
        login,
        &sanitize_message(answer.error_message.as_deref().unwrap_or(&code)),
    ))
}

fn refused(connection: &Connection, login: &PasswordLogin, why: &str) -> CallError {
    let user = &login.username;
    let mechanism = login.mechanism.name();
    connection.denied(&format!("user {user} was rejected with mechanism {mechanism}: {why}"))
}
