//! The masks, hashes and truncations that replace a column's values.

use sha2::Digest;

use super::LogicalType;

/// The longest mask, in characters.
const MAX_MASK_LENGTH: usize = 10_000;

type DigestFunction = fn(&[u8]) -> Vec<u8>;

const DIGESTS: [(&str, DigestFunction); 8] = [
    ("MD5", |bytes| md5::Md5::digest(bytes).to_vec()),
    ("SHA-1", |bytes| <sha1::Sha1 as sha1::Digest>::digest(bytes).to_vec()),
    ("SHA-224", |bytes| sha2::Sha224::digest(bytes).to_vec()),
    ("SHA-256", |bytes| sha2::Sha256::digest(bytes).to_vec()),
    ("SHA-384", |bytes| sha2::Sha384::digest(bytes).to_vec()),
    ("SHA-512", |bytes| sha2::Sha512::digest(bytes).to_vec()),
    ("SHA-512/224", |bytes| sha2::Sha512_224::digest(bytes).to_vec()),
    ("SHA-512/256", |bytes| sha2::Sha512_256::digest(bytes).to_vec()),
];

/// A rule that replaces or shortens a column's values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Mask {
    /// Replaces every value, including NULL, with this text.
    Constant(String),
    /// A value becomes its salted hash.
    Hash(Hash),
    /// The source masks the column itself, so the encoder leaves its values unchanged.
    Applied,
    /// Text is truncated to this many UTF-16 units, and binary data to this many bytes.
    Truncate(usize),
}

/// The settings of a mask that replaces each value with its salted hash in hexadecimal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hash {
    /// The hash algorithm, as an index into [`DIGESTS`].
    algorithm: usize,
    salt: String,
    /// Whether the string is encoded with Java object serialization before it is hashed, as version
    /// 1 of Debezium's hash mask does.
    is_serialized: bool,
    /// The column's declared length, to which the hexadecimal hash is truncated.
    length: Option<usize>,
}

impl Hash {
    /// Returns the same hash, limited to a column's declared length.
    pub(crate) fn limited_to(&self, length: Option<usize>) -> Self {
        Self { length, ..self.clone() }
    }

    /// Returns the hash of a value.
    pub fn of(&self, text: &str) -> String {
        let mut bytes = self.salt.as_bytes().to_vec();
        if self.is_serialized {
            bytes.extend(java_serialized(text))
        } else {
            bytes.extend(text.as_bytes())
        }
        let mut digits = base16ct::lower::encode_string(&DIGESTS[self.algorithm].1(&bytes));
        digits.truncate(self.length.unwrap_or(usize::MAX));
        digits
    }
}

/// Encodes a string as in the Java Object Serialization Specification, with modified UTF-8.
fn java_serialized(text: &str) -> Vec<u8> {
    let mut body = Vec::with_capacity(text.len());
    for unit in text.encode_utf16() {
        // Each UTF-16 unit takes one to three bytes, as in UTF-8, except that NUL takes two.
        let bits = |shift: u16, mark: u8| mark | (unit >> shift & 0x3F) as u8;
        match unit {
            1..=0x7F => body.push(unit as u8),
            0 | 0x80..=0x7FF => body.extend([bits(6, 0xC0), bits(0, 0x80)]),
            _ => body.extend([bits(12, 0xE0), bits(6, 0x80), bits(0, 0x80)]),
        }
    }

    // 0x74 is TC_STRING and 0x7C is TC_LONGSTRING. The stream starts with the magic number 0xACED and version 5.
    let head = match u16::try_from(body.len()) {
        Ok(length) => [&[0x74][..], &length.to_be_bytes()].concat(),
        Err(_) => [&[0x7C][..], &(body.len() as u64).to_be_bytes()].concat(),
    };
    [&[0xAC, 0xED, 0, 5][..], &head, &body].concat()
}

impl Mask {
    /// Parses a mask from the name of a configuration key, such as `column.mask.with.8.chars`.
    /// Returns `None` if the key does not define a mask.
    pub(crate) fn of_key(key: &str) -> Option<Result<Self, String>> {
        let length = |rest: &str, limit: usize| {
            let length = rest.strip_suffix(".chars").and_then(|it| it.parse().ok());
            length.filter(|it| *it <= limit).ok_or(format!("must name a length from 0 to {limit}"))
        };
        if let Some(rest) = key.strip_prefix("column.mask.with.") {
            return Some(length(rest, MAX_MASK_LENGTH).map(|it| Self::Constant("*".repeat(it))));
        }

        if let Some(rest) = key.strip_prefix("column.truncate.to.") {
            return Some(length(rest, 1 << 30).map(Self::Truncate));
        }

        let rest = key.strip_prefix("column.mask.hash.")?;
        let after_v2 = rest.strip_prefix("v2.");
        let hash = after_v2.unwrap_or(rest).split_once(".with.salt.").and_then(|(name, salt)| {
            let algorithm = DIGESTS.iter().position(|it| it.0.eq_ignore_ascii_case(name))?;
            Some(Hash {
                algorithm,
                salt: salt.into(),
                is_serialized: after_v2.is_none(),
                length: None,
            })
        });

        let names = DIGESTS.map(|it| it.0).join(", ");
        Some(hash.map(Self::Hash).ok_or_else(|| {
            format!("must be column.mask.hash[.v2].ALGORITHM.with.salt.SALT, with one of {names}")
        }))
    }

    /// Returns true if the mask conceals the original values, which must then not appear in any
    /// output. Only truncation returns false.
    pub const fn hides(&self) -> bool {
        !matches!(self, Self::Truncate(_))
    }

    /// Truncates text. The limit counts UTF-16 code units, as the length of a Java string does.
    pub(crate) fn truncate(text: &str, limit: usize) -> String {
        let mut units = 0;
        let fits = |letter: &char| {
            units += letter.len_utf16();
            units <= limit
        };
        text.chars().take_while(fits).collect()
    }

    pub(crate) fn fits(&self, kind: &LogicalType) -> bool {
        use LogicalType as T;
        match kind {
            T::Text
            | T::Enum(_)
            | T::EnumSet(_)
            | T::Uuid
            | T::Json
            | T::Xml
            | T::NamedText(_)
            | T::Other => true,
            T::Binary | T::Opaque => !self.hides(),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_is_serialized_as_java_does() {
        let expected = b"\xAC\xED\0\x05t\0\x0Ba\xC0\x80\xC3\xA9\xED\xA0\xBD\xED\xB8\x80";
        assert_eq!(java_serialized("a\0é😀"), expected);
        assert_eq!(java_serialized(&"a".repeat(65_536))[4..13], *b"|\0\0\0\0\0\x01\0\0");
    }
}
