//! Mock SCRAM credentials for unknown users. They are the same on every attempt, so a client cannot
//! tell whether a user exists.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use zeroize::Zeroizing;

use super::mechanism::Hash;
use super::verifier::{ITERATIONS, SALT, Verifier};
use crate::random;

/// The key from which the mock SCRAM salts of unknown users are derived. It is stored in the users
/// file, so the salts survive restarts and restores.
#[derive(Clone)]
pub(crate) struct MockCredentials(Zeroizing<[u8; 32]>);

impl MockCredentials {
    /// Parses a base64-encoded key.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let bytes = Zeroizing::new(BASE64.decode(text).ok()?);
        Some(Self(Zeroizing::new(bytes.as_slice().try_into().ok()?)))
    }

    pub(crate) fn key(&self) -> &[u8] {
        self.0.as_slice()
    }

    /// Returns a deterministic verifier for `name` that no password matches.
    pub(crate) fn verifier(&self, hash: Hash, name: &str) -> Verifier {
        let derive = |purpose: &str| {
            let input =
                [hash.mechanism().as_bytes(), b"\0", purpose.as_bytes(), b"\0", name.as_bytes()];
            hash.hmac(self.key(), &input.concat())
        };
        let mut salt = derive("salt");
        salt.truncate(SALT);
        Verifier {
            hash,
            iterations: ITERATIONS,
            salt,
            stored_key: derive("stored"),
            server_key: derive("server"),
        }
    }
}

impl Default for MockCredentials {
    fn default() -> Self {
        Self(Zeroizing::new(random::bytes()))
    }
}

impl fmt::Debug for MockCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Decoy")
    }
}
