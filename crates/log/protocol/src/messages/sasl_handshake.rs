//! The choice of a SASL mechanism.

use crate::ErrorCode;

schema! {
    /// Selects the SASL mechanism. In version 0, the exchange that follows has no Kafka headers. In
    /// version 1, it uses [`SaslAuthenticateRequest`]s (KIP-152).
    ///
    /// [`SaslAuthenticateRequest`]: crate::SaslAuthenticateRequest
    struct SaslHandshakeRequest {
        /// The mechanism.
        mechanism: String, 0..;
    }

    /// The response to a [`SaslHandshakeRequest`].
    struct SaslHandshakeResponse {
        /// The error code, or `NONE` on success.
        error_code: ErrorCode, 0..;
        /// The mechanisms that the broker supports.
        mechanisms: Vec<String>, 0..;
    }
}
