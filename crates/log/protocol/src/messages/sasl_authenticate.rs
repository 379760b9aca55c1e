//! SaslAuthenticate: carries the messages of a SASL exchange.

use crate::ErrorCode;
use crate::wire::Secret;

schema! {
    /// A client's message in a SASL exchange.
    struct SaslAuthenticateRequest {
        /// The client's SASL bytes, as defined by the mechanism.
        auth_bytes: Secret, 0..;
    }

    /// The response to a [`SaslAuthenticateRequest`].
    struct SaslAuthenticateResponse {
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The error message, or null.
        error_message: Option<String>, 0.., null 0..;
        /// The broker's SASL bytes, as defined by the mechanism.
        auth_bytes: Secret, 0..;
        /// Time until the client must reauthenticate in milliseconds, or 0 for never (KIP-368).
        session_lifetime_ms: i64, 1..;
    }
}
