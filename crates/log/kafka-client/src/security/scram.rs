//! The client side of SCRAM (RFC 5802, RFC 7677), as a pure state machine.
//!
//! As in Kafka's clients, names and passwords are used as UTF-8 bytes without SASLprep, because
//! brokers derive their stored credentials from those bytes.

use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::Mechanism;
use crate::error::sanitize_message;

/// Accepted iteration counts. Kafka's clients also reject fewer, and more would let an impostor
/// broker exhaust the client's CPU.
const ROUNDS: std::ops::RangeInclusive<u32> = 4096..=1_000_000;

/// The reason that a broker's SCRAM message is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ScramError {
    #[error("the broker sent an invalid SCRAM message")]
    Malformed,
    #[error("the broker requested {0} iterations; the supported range is 4096 to 1000000")]
    Rounds(u32),
    #[error("the broker's SCRAM nonce does not match the client's")]
    Nonce,
    #[error("the broker rejected the login: {0}")]
    Refused(String),
    #[error(
        "the broker's SCRAM signature is invalid: the broker did not prove that it knows the password and may be an impostor"
    )]
    Impostor,
}

/// The hash algorithms of one mechanism.
#[derive(Clone, Copy)]
struct Hash {
    digest: &'static digest::Algorithm,
    hmac: hmac::Algorithm,
    pbkdf2: pbkdf2::Algorithm,
}

impl Hash {
    fn of(mechanism: Mechanism) -> Self {
        if mechanism == Mechanism::ScramSha512 {
            return Self {
                digest: &digest::SHA512,
                hmac: hmac::HMAC_SHA512,
                pbkdf2: pbkdf2::PBKDF2_HMAC_SHA512,
            };
        }
        Self {
            digest: &digest::SHA256,
            hmac: hmac::HMAC_SHA256,
            pbkdf2: pbkdf2::PBKDF2_HMAC_SHA256,
        }
    }

    fn sign(self, key: &[u8], text: &[u8]) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(self.hmac, key), text)
    }
}

/// The state of a SCRAM login after the client has sent its first message.
pub(crate) struct AwaitingChallenge {
    hash: Hash,
    nonce: String,
    /// The first message without its GS2 header (`client-first-message-bare`).
    bare: String,
}

/// The state of a SCRAM login after the client has sent its proof. The broker's signature is still
/// to be verified.
pub(crate) struct AwaitingSignature {
    hash: Hash,
    server_key: hmac::Tag,
    auth_message: String,
}

/// Starts an exchange and returns the client's first message. `nonce` must be unpredictable.
pub(crate) fn begin(
    mechanism: Mechanism,
    username: &str,
    nonce: &str,
) -> (AwaitingChallenge, String) {
    let username = username.replace('=', "=3D").replace(',', "=2C");
    let bare = format!("n={username},r={nonce}");
    let first = format!("n,,{bare}");
    (AwaitingChallenge { hash: Hash::of(mechanism), nonce: nonce.to_owned(), bare }, first)
}

impl AwaitingChallenge {
    /// Processes the broker's first message and returns the client's proof. Key derivation blocks
    /// for milliseconds or more.
    pub(crate) fn prove(
        self,
        password: &str,
        server_first: &str,
    ) -> Result<(AwaitingSignature, String), ScramError> {
        let Self { hash, nonce, bare } = self;
        let (server_nonce, salt, rounds) = read_first(server_first)?;
        if server_nonce.len() <= nonce.len() || !server_nonce.starts_with(&nonce) {
            return Err(ScramError::Nonce);
        }

        let mut salted = vec![0; hash.digest.output_len()];
        pbkdf2::derive(hash.pbkdf2, rounds, &salt, password.as_bytes(), &mut salted);
        let client_key = hash.sign(&salted, b"Client Key");
        let stored_key = digest::digest(hash.digest, client_key.as_ref());
        // No channel binding: `biws` is "n,," in base64.
        let without_proof = format!("c=biws,r={server_nonce}");
        let auth_message = format!("{bare},{server_first},{without_proof}");
        let signature = hash.sign(stored_key.as_ref(), auth_message.as_bytes());
        let proof = client_key.as_ref().iter().zip(signature.as_ref());
        let proof: Vec<u8> = proof.map(|(key, signature)| key ^ signature).collect();
        let server_key = hash.sign(&salted, b"Server Key");
        let last = format!("{without_proof},p={}", BASE64.encode(proof));
        Ok((AwaitingSignature { hash, server_key, auth_message }, last))
    }
}

impl AwaitingSignature {
    /// Verifies the signature in the broker's final message, or returns the error that it reports.
    pub(crate) fn check(self, server_last: &str) -> Result<(), ScramError> {
        if let Some(refusal) = attribute(server_last, "e") {
            return Err(ScramError::Refused(sanitize_message(refusal)));
        }
        let proof = attribute(server_last, "v").ok_or(ScramError::Malformed)?;
        let proof = BASE64.decode(proof).map_err(|_| ScramError::Malformed)?;
        let key = hmac::Key::new(self.hash.hmac, self.server_key.as_ref());
        hmac::verify(&key, self.auth_message.as_bytes(), &proof).map_err(|_| ScramError::Impostor)
    }
}

/// Parses the nonce, salt and iteration count from the broker's first message.
fn read_first(message: &str) -> Result<(&str, Vec<u8>, NonZeroU32), ScramError> {
    if let Some(refusal) = attribute(message, "e") {
        return Err(ScramError::Refused(sanitize_message(refusal)));
    }
    // A mandatory extension would come first (RFC 5802, 5.1). None is supported.
    let mut parts = message.split(',');
    let mut next = |name| {
        let part = parts.next()?.split_once('=')?;
        (part.0 == name).then_some(part.1)
    };
    let read = (|| Some((next("r")?, next("s")?, next("i")?)))();
    let (nonce, salt, rounds) = read.ok_or(ScramError::Malformed)?;
    let salt = BASE64.decode(salt).map_err(|_| ScramError::Malformed)?;
    let rounds: u32 = rounds.parse().map_err(|_| ScramError::Malformed)?;
    let valid_rounds = NonZeroU32::new(rounds).filter(|_| ROUNDS.contains(&rounds));
    Ok((nonce, salt, valid_rounds.ok_or(ScramError::Rounds(rounds))?))
}

/// Returns the iteration count of a broker's first message, if the message is valid.
#[cfg(any(test, feature = "fuzz"))]
pub(crate) fn rounds(message: &str) -> Option<u32> {
    read_first(message).ok().map(|(_, _, rounds)| rounds.get())
}

fn attribute<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    message.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The client nonce from the example in RFC 7677, section 3.
    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const SERVER_FIRST: &str =
        "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    const CLIENT_LAST: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    const SERVER_LAST: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

    fn begun() -> AwaitingChallenge {
        begin(Mechanism::ScramSha256, "user", NONCE).0
    }

    #[test]
    fn exchange_matches_the_rfc_7677_example() {
        let (begun, first) = begin(Mechanism::ScramSha256, "user", NONCE);
        assert_eq!(first, "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let (proved, last) = begun.prove("pencil", SERVER_FIRST).unwrap();
        assert_eq!(last, CLIENT_LAST);
        proved.check(SERVER_LAST).unwrap();
    }

    #[test]
    fn invalid_server_signature_is_rejected() {
        for last in ["v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G5=", "v=", "v=AAAA"] {
            let (proved, _) = begun().prove("pencil", SERVER_FIRST).unwrap();
            assert!(proved.check(last).is_err(), "{last}");
        }
        let (proved, _) = begun().prove("pencils", SERVER_FIRST).unwrap();
        assert_eq!(proved.check(SERVER_LAST), Err(ScramError::Impostor));
        let (proved, _) = begun().prove("pencil", SERVER_FIRST).unwrap();
        let refused = proved.check("e=invalid-proof").unwrap_err();
        assert_eq!(refused, ScramError::Refused("invalid-proof".to_owned()));
    }

    #[test]
    fn server_first_message_needs_client_nonce_and_valid_iterations() {
        let prove = |first: &str| begun().prove("pencil", first).err();
        let with =
            |nonce: &str, rounds: &str| format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i={rounds}");
        assert_eq!(prove(&with("other", "4096")), Some(ScramError::Nonce));
        assert_eq!(prove(&with(NONCE, "4096")), Some(ScramError::Nonce));
        let longer = format!("{NONCE}x");
        for rounds in ["0", "1", "4095", "4294967295"] {
            let refused = prove(&with(&longer, rounds));
            assert!(matches!(refused, Some(ScramError::Rounds(_))), "{rounds}: {refused:?}");
        }
        for first in ["", "r=", "m=x,r=y,s=z,i=4096", "r=a,s=!,i=4096", "r=a,s=,i=x"] {
            assert_eq!(prove(first), Some(ScramError::Malformed), "{first}");
        }
    }

    #[test]
    fn user_name_cannot_inject_attributes() {
        let (_, first) = begin(Mechanism::ScramSha512, "a,r=b", "n0nce");
        assert_eq!(first, "n,,n=a=2Cr=3Db,r=n0nce");
    }
}
