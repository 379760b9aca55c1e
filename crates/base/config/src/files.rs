//! Reads user-edited text files in common encodings, and expands `~` in paths.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// Maximum size of a configuration file, in bytes. Request bodies have the same limit.
pub const MAX_BYTES: u64 = 1 << 20;

/// Reads `source` to its end and decodes it as UTF-8 or UTF-16 with [`decode`]. The size is limited
/// to [`MAX_BYTES`].
///
/// # Errors
/// If the text cannot be read, is too large, or has another encoding.
pub fn read_text(source: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    source.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(io::Error::other(format!("the file is larger than {MAX_BYTES} bytes")));
    }
    decode(&bytes).map_err(io::Error::other)
}

/// Decodes UTF-8, or UTF-16 that begins with a byte order mark. Removes the mark.
///
/// # Errors
/// Returns a message that names the invalid line. Other encodings are not guessed, because a wrong
/// guess would change a password or a table name.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let (text, encoding, has_errors) = encoding_rs::UTF_8.decode(bytes);
    // UTF-32, and UTF-16 without a mark, decode without errors to text with NUL characters.
    if has_errors || text.contains('\0') {
        let valid = text.split(['\0', char::REPLACEMENT_CHARACTER]).next().unwrap_or_default();
        let line = valid.split('\n').count();
        return Err(format!("line {line} is not {}; save the file as UTF-8", encoding.name()));
    }
    Ok(text.into_owned())
}

/// Replaces a leading `~` in `path` with the user's home folder. The path is left unchanged if it
/// exists under a folder that is literally named `~`.
pub fn expand_home(path: impl AsRef<Path>) -> PathBuf {
    let path = path.as_ref();
    // Version 0.1.0 created a folder named `~` for such a setting, and its data must still open.
    let below = path.strip_prefix("~").ok().filter(|_| !path.exists());
    below
        .zip(std::env::home_dir())
        .map_or_else(|| path.to_owned(), |(below, home)| home.join(below))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn every_encoding_gives_the_same_text(text in "[a-z{ ]{2}[a-zé😀\r\n]{0,20}") {
            let saved = format!("\u{feff}{text}");
            let utf16 = |bytes: fn(u16) -> [u8; 2]| saved.encode_utf16().flat_map(bytes).collect();
            for bytes in [text.clone().into_bytes(), saved.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                prop_assert_eq!(&decode(&bytes).unwrap(), &text);
            }
        }
    }

    #[test]
    fn decoding_errors_name_the_cause() {
        assert!(decode(b"a=1\nb=caf\xe9").unwrap_err().starts_with("line 2 is not UTF-8"));
        assert!(decode(b"\xff\xfe\0\0a\0\0\0").unwrap_err().starts_with("line 1 is not"));
        assert!(decode(b"a\0=\0").unwrap_err().starts_with("line 1 is not UTF-8"));
        assert!(decode(b"\xff\xfea").unwrap_err().contains("UTF-16"));
        assert!(read_text(io::repeat(b' ')).unwrap_err().to_string().contains("larger than"));
    }

    #[test]
    fn only_a_leading_tilde_is_the_home_folder() {
        assert_eq!(expand_home("~/a"), std::env::home_dir().unwrap().join("a"));
        for path in ["~a/b", "a/~", ""] {
            assert_eq!(expand_home(path), Path::new(path));
        }
    }
}
