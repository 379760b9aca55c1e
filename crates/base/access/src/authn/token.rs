//! Bearer tokens, which programs use instead of a user name and password (RFC 6750).
//!
//! A token has 256 random bits, so storing a plain hash is safe against brute force. The stored
//! form is `LABEL$SHA-256$DIGEST`, with the digest in base64.

use std::fmt;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD as BASE64, URL_SAFE_NO_PAD};
use subtle::{Choice, ConstantTimeEq as _};
use zeroize::Zeroizing;

use crate::error::AccessError;
use crate::random;

/// Prefix of every token, so that secret scanners can detect a leaked one.
const PREFIX: &str = "hwt_";
/// Maximum length of a label, in bytes.
const MAX_LABEL_BYTES: usize = 64;
/// Maximum length of a presented token, in bytes.
const MAX_TOKEN_BYTES: usize = 512;

/// A stored token: its label and hash. The secret cannot be recovered from it.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    label: String,
    digest: [u8; SHA256_OUTPUT_LEN],
}

/// The secret of a newly created token, to be shown to its owner once.
pub struct NewToken(Zeroizing<String>);

impl NewToken {
    /// Returns the token's secret.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for NewToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NewToken")
    }
}

/// The hash of a token that a client presented.
#[derive(Clone)]
pub(crate) struct PresentedToken([u8; SHA256_OUTPUT_LEN]);

impl PresentedToken {
    /// Hashes a presented token. Returns `None` if it is too long.
    pub(crate) fn new(secret: &str) -> Option<Self> {
        (secret.len() <= MAX_TOKEN_BYTES).then(|| Self(hashed(secret)))
    }
}

fn hashed(secret: &str) -> [u8; SHA256_OUTPUT_LEN] {
    let mut bytes = [0; SHA256_OUTPUT_LEN];
    bytes.copy_from_slice(digest(&SHA256, secret.as_bytes()).as_ref());
    bytes
}

impl Token {
    /// Generates a token. Returns its stored form and its secret.
    ///
    /// # Errors
    /// Fails if the label is invalid.
    pub fn mint(label: &str) -> Result<(Self, NewToken), AccessError> {
        check_label(label)?;
        let secret = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(random::bytes::<32>()));
        let digest = hashed(&secret);
        Ok((Self { label: label.to_owned(), digest }, NewToken(Zeroizing::new(secret))))
    }

    /// Returns the label that the owner chose.
    pub fn label(&self) -> &str {
        &self.label
    }

    /// Compares this token with a presented one in constant time.
    pub(crate) fn is(&self, shown: &PresentedToken) -> Choice {
        self.digest.ct_eq(&shown.0)
    }

    /// Parses the stored form. Returns `None` if it is invalid.
    pub fn parse(text: &str) -> Option<Self> {
        let (label, rest) = text.split_once('$')?;
        check_label(label).ok()?;
        let digest = BASE64.decode(rest.strip_prefix("SHA-256$")?).ok()?;
        Some(Self { label: label.to_owned(), digest: digest.try_into().ok()? })
    }

    /// Returns the stored form, `LABEL$SHA-256$DIGEST`.
    pub fn to_text(&self) -> String {
        format!("{}$SHA-256${}", self.label, BASE64.encode(self.digest))
    }
}

/// Prints only the label, not the hash.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.label)
    }
}

fn check_label(label: &str) -> Result<(), AccessError> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    if !label.is_empty() && label.len() <= MAX_LABEL_BYTES && label.bytes().all(fits) {
        return Ok(());
    }
    Err(AccessError::TokenLabel { label: label.to_owned() })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn stored_token_matches_only_its_own_secret() {
        let (token, new) = Token::mint("ci").unwrap();
        let (other, _) = Token::mint("ci").unwrap();
        let kept = Token::parse(&token.to_text()).unwrap();
        let shown = PresentedToken::new(new.reveal()).unwrap();
        assert_eq!(kept, token);
        assert!(bool::from(kept.is(&shown)) && !bool::from(other.is(&shown)));
        for wrong in ["", PREFIX, &new.reveal()[1..], &format!("{} ", new.reveal())] {
            assert!(!bool::from(kept.is(&PresentedToken::new(wrong).unwrap())), "{wrong}");
        }
        assert!(PresentedToken::new(&"a".repeat(MAX_TOKEN_BYTES + 1)).is_none());
    }

    #[test]
    fn token_secret_is_neither_printed_nor_stored() {
        let (token, new) = Token::mint("ci").unwrap();
        let printed = format!("{token:?} {new:?} {}", token.to_text());
        assert!(!printed.contains(&new.reveal()[PREFIX.len()..]), "{printed}");
    }

    #[test]
    fn invalid_tokens_and_labels_are_rejected() {
        for text in
            ["", "ci", "ci$SHA-256$", "ci$SHA-256$AAAA", "$SHA-256$AAAA", "a b$SHA-256$AA=="]
        {
            assert_eq!(Token::parse(text), None, "{text}");
        }
        for label in ["", "a b", "a$b", &"a".repeat(MAX_LABEL_BYTES + 1)] {
            assert_eq!(Token::mint(label).unwrap_err().code(), "TOKEN_LABEL_INVALID", "{label}");
        }
    }
}
