//! Creates the signed JWT that is exchanged for an OAuth token in the JWT bearer grant (RFC 7523).

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, RSA_PKCS1_SHA256, RsaKeyPair,
};
use base64::prelude::*;
use highwater_connector::{Config, Problem};
use highwater_net::tls::pem;
use serde_json::{Value, json};

use crate::keys::{self, needed};

/// Number of seconds before and after the current time for which a JWT is valid. The margin is
/// needed because an instance allows no clock skew by default.
const VALIDITY: i64 = 120;

enum Key {
    Rsa(Box<RsaKeyPair>),
    P256(Box<EcdsaKeyPair>),
}

pub(crate) struct Signer {
    key: Key,
    header: Value,
    claims: Value,
}

impl Signer {
    pub(crate) fn read(config: &Config) -> Result<Self, Problem> {
        let required = |key| needed(config, key, keys::GRANT_TYPE);
        let unusable = || {
            let why = "must be an unencrypted private key in PEM format: RSA with 2048 to 8192 \
                       bits, or P-256 in PKCS #8";
            Problem::new(keys::JWT_KEY, why)
        };
        let key = Key::parse(required(keys::JWT_KEY)?).ok_or_else(unusable)?;
        let algorithm = if matches!(key, Key::Rsa(_)) { "RS256" } else { "ES256" };
        let mut header = json!({ "alg": algorithm, "typ": "JWT" });
        if let Some(id) = config.given(keys::JWT_KEY_ID) {
            header["kid"] = id.into();
        }

        let client = required(keys::CLIENT_ID)?;
        let user = required(keys::USERNAME)?;
        let audience = config.given(keys::JWT_AUDIENCE).unwrap_or(client);
        let claims = json!({ "iss": client, "aud": audience, "sub": user });
        Ok(Self { key, header, claims })
    }

    /// Creates and signs a new JWT for a token request. The instance accepts each JWT ID (`jti`)
    /// only once.
    pub(crate) fn assertion(&self) -> Option<String> {
        let mut claims = self.claims.clone();
        let now = jiff::Timestamp::now().as_second();
        claims["iat"] = (now - VALIDITY).into();
        claims["exp"] = (now + VALIDITY).into();
        claims["jti"] = format!("{:032x}", rand::random::<u128>()).into();
        let parts = [&self.header, &claims].map(|it| BASE64_URL_SAFE_NO_PAD.encode(it.to_string()));
        let message = parts.join(".");
        let signature = self.key.sign(message.as_bytes())?;
        Some(format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
    }
}

impl Key {
    fn parse(text: &str) -> Option<Self> {
        let key = pem::private_key(text.as_bytes())?;
        let der = key.secret_der();
        let rsa = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der));
        let p256 = || EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, der);
        rsa.map(Box::new).map(Self::Rsa).or_else(|_| p256().map(Box::new).map(Self::P256)).ok()
    }

    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        match self {
            Self::Rsa(key) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(&RSA_PKCS1_SHA256, &random, message, &mut signature).ok()?;
                Some(signature)
            }
            Self::P256(key) => Some(key.sign(&random, message).ok()?.as_ref().to_vec()),
        }
    }
}
