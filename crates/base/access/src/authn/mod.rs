//! Authentication: passwords, tokens, certificates and SASL messages. It may use `authz`.

pub(super) mod certificate;
pub(super) mod http_header;
pub(super) mod login_error;
pub(super) mod mechanism;
pub(super) mod mock_credentials;
pub(super) mod password;
pub(super) mod plain;
pub(super) mod rate_limit;
pub(super) mod scram;
pub(super) mod token;
pub(super) mod verifier;
