//! Parser for the SASL PLAIN message: `[authzid] NUL user NUL password` (RFC 4616).

use super::login_error::LoginError;
use super::password::Password;

/// Returns the user name and password of a PLAIN message. Like Apache Kafka, it rejects an
/// `authzid` that names another user.
pub(crate) fn parse(message: &[u8]) -> Result<(&str, Password), LoginError> {
    let wrong = LoginError::Malformed("expected the PLAIN format [user] NUL user NUL password");
    let mut parts = message.split(|byte| *byte == 0);
    let (Some(authzid), Some(user), Some(password), None) =
        (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err(wrong);
    };
    let user = std::str::from_utf8(user).map_err(|_| wrong)?;
    if user.is_empty() || password.is_empty() {
        return Err(wrong);
    }
    if !authzid.is_empty() && authzid != user.as_bytes() {
        return Err(LoginError::Malformed("logging in on behalf of another user is not supported"));
    }
    Ok((user, Password::new(password)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn user_and_password_are_read() {
        for message in [&b"\0ann\0secret"[..], b"ann\0ann\0secret"] {
            let (user, password) = parse(message).unwrap();
            assert_eq!((user, password.bytes()), ("ann", &b"secret"[..]));
        }
    }

    #[test]
    fn malformed_messages_are_rejected() {
        for message in [
            &b""[..],
            b"ann",
            b"\0ann",
            b"\0\0secret",
            b"\0ann\0",
            b"bob\0ann\0secret",
            b"\0ann\0secret\0",
            b"\0\xff\0secret",
        ] {
            assert!(parse(message).is_err(), "{message:?}");
        }
    }
}
