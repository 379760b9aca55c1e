//! Enforces libpq's `require_auth`, which limits the authentication methods that a server may ask
//! for. No I/O.

use std::error::Error;
use std::{fmt, io};

use crate::url::parameters::normalized;

/// The methods that Highwater implements, each with the code of the server's request for it. Code 0
/// accepts the login.
const METHODS: [(&str, u32); 4] = [("none", 0), ("password", 3), ("md5", 5), ("scram-sha-256", 10)];

/// The other methods that libpq knows.
const UNIMPLEMENTED: [&str; 3] = ["gss", "sspi", "oauth"];

/// The error for an authentication method that `require_auth` excludes.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct MethodNotAllowed(&'static str);

impl MethodNotAllowed {
    /// Finds this error in the I/O error with which the transport ends the login.
    pub(super) fn within<'a>(cause: &'a (dyn Error + 'static)) -> Option<&'a Self> {
        cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref()
    }
}

impl fmt::Display for MethodNotAllowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(method) = self;
        write!(
            f,
            "require_auth does not allow the server's authentication method, which is {method}"
        )
    }
}

impl Error for MethodNotAllowed {}

/// Returns the methods that a value of `require_auth` allows, or no method if the value is empty.
///
/// # Errors
/// If the value is invalid, or allows no method that Highwater implements.
pub(super) fn allowed_methods(value: &str) -> Result<Vec<&'static str>, String> {
    if value.trim().is_empty() {
        return Ok(Vec::new());
    }

    let is_negated = value.trim().starts_with('!');
    let mut listed = Vec::new();
    for item in value.split(',').map(str::trim) {
        let name = normalized(item.strip_prefix('!').unwrap_or(item));
        let mut known = METHODS.iter().map(|(method, _)| method).chain(&UNIMPLEMENTED);
        if item.starts_with('!') != is_negated || !known.any(|method| normalized(method) == name) {
            return Err("require_auth must list methods such as scram-sha-256, md5, password or \
                        none, either all with ! or all without it"
                .to_owned());
        }
        listed.push(name);
    }

    let methods = METHODS.into_iter().map(|(method, _)| method);
    let allowed: Vec<_> =
        methods.filter(|method| listed.contains(&normalized(method)) != is_negated).collect();
    match allowed.is_empty() {
        true => Err("require_auth allows none of the methods that Highwater implements: \
                     scram-sha-256, md5, password and none"
            .to_owned()),
        false => Ok(allowed),
    }
}

/// Inspects a server's messages until it accepts the login.
pub(super) struct AuthGuard {
    allowed: Vec<&'static str>,
    /// The first bytes of the current message: its tag, its length and a request's code.
    head: Vec<u8>,
    /// The number of bytes that remain of a message whose head has been read.
    remaining: u32,
    has_request: bool,
}

impl AuthGuard {
    /// Returns a guard, unless `allowed` is empty.
    pub(super) fn new(allowed: &[&'static str]) -> Option<Self> {
        let allowed = Some(allowed.to_vec()).filter(|allowed| !allowed.is_empty())?;
        Some(Self { allowed, head: Vec::new(), remaining: 0, has_request: false })
    }

    /// Reads the next bytes from the server. Returns true once the server has accepted the login.
    ///
    /// # Errors
    /// If the server uses a method that is not allowed.
    pub(super) fn inspect(&mut self, bytes: &[u8]) -> Result<bool, MethodNotAllowed> {
        for byte in bytes {
            if self.remaining > 0 {
                self.remaining -= 1;
                continue;
            }

            self.head.push(*byte);
            let u32_at =
                |at: usize| self.head.get(at..)?.first_chunk().copied().map(u32::from_be_bytes);
            // `R` is the tag of an authentication request. A length counts its own four bytes.
            match (self.head[0], u32_at(1), u32_at(5)) {
                (b'R', Some(length), Some(code)) => {
                    self.check(code)?;
                    if code == 0 {
                        return Ok(true);
                    }
                    self.remaining = length.saturating_sub(8);
                }
                // The head is still incomplete.
                (b'R', ..) | (_, None, _) => continue,
                (_, Some(length), _) => self.remaining = length.saturating_sub(4),
            }
            self.head.clear();
        }
        Ok(false)
    }

    fn check(&mut self, code: u32) -> Result<(), MethodNotAllowed> {
        // Code 0 means the method `none` only if it is the first request. Later it just accepts the login.
        let is_final_ok = std::mem::replace(&mut self.has_request, true) && code == 0;
        match METHODS.into_iter().find(|(_, own)| *own == code) {
            Some((method, _)) if !is_final_ok && !self.allowed.contains(&method) => {
                Err(MethodNotAllowed(method))
            }
            // Any other code continues SCRAM, or asks for a method that the client rejects.
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns true if a login succeeds in which the server sends a notice and then these requests,
    /// one byte at a time.
    fn accepts(value: &str, codes: &[u8]) -> bool {
        let mut guard = AuthGuard::new(&allowed_methods(value).unwrap()).unwrap();
        let requests = codes.iter().flat_map(|code| [b'R', 0, 0, 0, 9, 0, 0, 0, *code, b'R']);
        let bytes = b"N\0\0\0\x05R".iter().copied().chain(requests);
        let mut outcomes = bytes.map(|byte| guard.inspect(&[byte]));
        outcomes.find(|outcome| *outcome != Ok(false)) == Some(Ok(true))
    }

    #[test]
    fn a_rejected_method_is_recognized_by_its_type() {
        let md5 = || MethodNotAllowed("md5");
        assert_eq!(MethodNotAllowed::within(&io::Error::other(md5())), Some(&md5()));
        assert_eq!(MethodNotAllowed::within(&io::Error::other(md5().to_string())), None);
    }

    #[test]
    fn only_allowed_methods_pass() {
        assert!(accepts("scram-sha-256", &[10, 11, 12, 0]) && accepts("ScramSHA256,gss", &[10, 0]));
        assert!(accepts("!password,!md5", &[0]) && accepts("none, md5", &[5, 0]));
        assert!(!accepts("scram-sha-256", &[0]) && !accepts("!none", &[0]));
        assert!(!accepts("scram-sha-256", &[10, 3, 0]) && !accepts("!md5", &[5, 0]));
        for invalid in ["gss", "md5,!password", "scram", "md5,"] {
            assert!(allowed_methods(invalid).is_err(), "{invalid}");
        }
    }
}
