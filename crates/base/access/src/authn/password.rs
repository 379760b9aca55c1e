//! A password type that is never printed and is zeroed on drop.

use std::fmt;

use zeroize::Zeroizing;

/// Minimum length of a new password, in characters.
const MIN_CHARS: usize = 8;
/// Maximum length of a new password, in bytes. It is limited because requests from unauthenticated
/// clients must be small.
const MAX_BYTES: usize = 1024;

/// A password that `Debug` hides and that is zeroed on drop.
#[derive(Clone)]
pub struct Password(Zeroizing<Vec<u8>>);

impl Password {
    /// Wraps the bytes that a client sent, without validation.
    pub fn new(bytes: &[u8]) -> Self {
        Self(Zeroizing::new(bytes.to_vec()))
    }

    /// Returns the reason that this is unacceptable as a new password, or `None` if it is
    /// acceptable.
    pub fn weakness(&self) -> Option<String> {
        let text = std::str::from_utf8(&self.0).ok();
        let char_count = text.map(|text| text.chars().count());
        match char_count {
            None => Some("is not valid UTF-8".to_owned()),
            Some(char_count) if char_count < MIN_CHARS => {
                Some(format!("has {char_count} characters, but at least {MIN_CHARS} are required"))
            }
            Some(_) if self.0.len() > MAX_BYTES => {
                Some(format!("has {} bytes, but at most {MAX_BYTES} are allowed", self.0.len()))
            }
            // PLAIN uses the zero byte as its field separator (RFC 4616).
            Some(_) if self.0.contains(&0) => Some("contains a zero byte".to_owned()),
            Some(_) => None,
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}
