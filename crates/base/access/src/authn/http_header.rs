//! The credentials in an HTTP `Authorization` header (RFC 7617, RFC 6750).

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use zeroize::Zeroizing;

use super::login_error::LoginError;
use super::password::Password;

/// A parsed `Authorization` header.
pub enum AuthorizationHeader {
    /// A user's name and password.
    Basic(String, Password),
    /// A bearer token.
    Bearer(Zeroizing<String>),
}

/// Prints only the scheme, never the secret.
impl fmt::Debug for AuthorizationHeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.scheme())
    }
}

impl AuthorizationHeader {
    /// Parses a header value.
    ///
    /// # Errors
    /// Fails unless the value is a valid `Basic` or `Bearer` header. The error does not quote the
    /// value.
    pub fn parse(value: &[u8]) -> Result<Self, LoginError> {
        let wrong =
            LoginError::Malformed("the Authorization header must be `Basic …` or `Bearer …`");
        let value = std::str::from_utf8(value).map_err(|_| wrong)?.trim();
        let (scheme, rest) = value.split_once(' ').ok_or(wrong)?;
        let rest = rest.trim_start();
        if scheme.eq_ignore_ascii_case("bearer") && !rest.is_empty() {
            return Ok(Self::Bearer(Zeroizing::new(rest.to_owned())));
        }
        if !scheme.eq_ignore_ascii_case("basic") {
            return Err(wrong);
        }

        let pair = Zeroizing::new(BASE64.decode(rest).map_err(|_| wrong)?);
        let colon = pair.iter().position(|byte| *byte == b':').ok_or(wrong)?;
        let name = &pair[..colon];
        let password = &pair[colon + 1..];
        let name = std::str::from_utf8(name).map_err(|_| wrong)?;
        if name.is_empty() || password.is_empty() {
            return Err(wrong);
        }
        Ok(Self::Basic(name.to_owned(), Password::new(password)))
    }

    /// Formats the header value.
    pub fn to_header(&self) -> Zeroizing<String> {
        Zeroizing::new(match self {
            Self::Basic(name, password) => {
                let pair = Zeroizing::new([name.as_bytes(), b":", password.bytes()].concat());
                format!("Basic {}", BASE64.encode(&*pair))
            }
            Self::Bearer(token) => format!("Bearer {}", **token),
        })
    }

    /// Returns the scheme in lower case.
    pub const fn scheme(&self) -> &'static str {
        match self {
            Self::Basic(..) => "basic",
            Self::Bearer(_) => "bearer",
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn both_schemes_are_read() {
        let basic = format!("bAsIc {}", BASE64.encode("ann:s:cret"));
        match AuthorizationHeader::parse(basic.as_bytes()).unwrap() {
            AuthorizationHeader::Basic(name, password) => {
                assert_eq!((name.as_str(), password.bytes()), ("ann", &b"s:cret"[..]));
            }
            AuthorizationHeader::Bearer(_) => panic!("it is Basic"),
        }
        match AuthorizationHeader::parse(b"Bearer  abc ").unwrap() {
            AuthorizationHeader::Bearer(token) => assert_eq!(token.as_str(), "abc"),
            AuthorizationHeader::Basic(..) => panic!("it is Bearer"),
        }
    }

    #[test]
    fn header_round_trips() {
        for said in [
            AuthorizationHeader::Basic("ann".to_owned(), Password::new(b"s:cret")),
            AuthorizationHeader::Bearer(Zeroizing::new("abc".to_owned())),
        ] {
            let read = AuthorizationHeader::parse(said.to_header().as_bytes()).unwrap();
            assert_eq!(*read.to_header(), *said.to_header());
        }
    }

    #[test]
    fn invalid_headers_are_rejected_without_being_quoted() {
        let encoded = |text: &str| format!("Basic {}", BASE64.encode(text));
        for value in [
            "",
            "Basic",
            "Basic ",
            "Bearer ",
            "Basic %%%",
            "Digest s3cret",
            "s3cret",
            &encoded("s3cret"),
            &encoded(":s3cret"),
            &encoded("ann:"),
        ] {
            let refused = AuthorizationHeader::parse(value.as_bytes()).unwrap_err();
            assert!(!refused.to_string().contains("s3cret"), "{value}");
        }
        assert!(AuthorizationHeader::parse(b"Basic \xff").is_err());
    }

    #[test]
    fn no_secret_is_printed() {
        let basic =
            AuthorizationHeader::parse(format!("Basic {}", BASE64.encode("a:s3cret")).as_bytes());
        let bearer = AuthorizationHeader::parse(b"Bearer s3cret");
        assert_eq!(format!("{basic:?} {bearer:?}"), "Ok(basic) Ok(bearer)");
    }
}
