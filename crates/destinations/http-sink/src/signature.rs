//! Symmetric signatures of the Standard Webhooks specification, version 1.0.0.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};

const MAX_SECRETS: usize = 4;

/// Signs each request once with every configured secret. A receiver can therefore switch from an
/// old secret to a new one at any time.
#[derive(Clone)]
pub(crate) struct Signer(Vec<hmac::Key>);

impl Signer {
    /// Reads secrets that are separated by commas or white space. The error never quotes them.
    pub(crate) fn parse(secrets: &str) -> Result<Self, &'static str> {
        let key = |secret: &str| {
            let encoded = secret.strip_prefix("whsec_")?.trim_end_matches('=');
            let bytes = BASE64_STANDARD_NO_PAD.decode(encoded).ok()?;
            (24..=64).contains(&bytes.len()).then(|| hmac::Key::new(hmac::HMAC_SHA256, &bytes))
        };
        let keys: Option<Vec<_>> =
            secrets.split(',').flat_map(str::split_whitespace).map(key).collect();
        keys.filter(|keys| keys.len() <= MAX_SECRETS).map(Self).ok_or(
            "must be up to 4 secrets, each whsec_ followed by 24 to 64 bytes in base64; create one \
             with: echo whsec_$(openssl rand -base64 32)",
        )
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if both signers have the same secrets. Keys cannot be compared, so their signatures are.
    pub(crate) fn has_secrets_of(&self, other: &Self) -> bool {
        self.sign("", 0, &[]) == other.sign("", 0, &[])
    }

    /// Returns the value of `webhook-signature`, or `None` if there are no secrets.
    pub(crate) fn sign(&self, id: &str, timestamp: u64, body: &[u8]) -> Option<String> {
        let sign = |key| {
            let mut context = hmac::Context::with_key(key);
            context.update(format!("{id}.{timestamp}.").as_bytes());
            context.update(body);
            format!("v1,{}", BASE64_STANDARD.encode(context.sign()))
        };
        (!self.0.is_empty()).then(|| self.0.iter().map(sign).collect::<Vec<_>>().join(" "))
    }
}
