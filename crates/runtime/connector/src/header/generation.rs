//! Generations (rule P4): random ids that change when a connector's records may be replayed or
//! renumbered, as after an offset reset.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The name of the header that holds a [`GenerationMark`]. Every record that stores a source offset
/// has this header.
pub const GENERATION_HEADER: &str = "hw.generation";

/// A random 64-bit id that scopes duplicate detection for a connector's records.
///
/// The id changes, for example, when an operator moves the offset, so that deliberately replayed
/// records are not dropped as duplicates. Generations have no order. The text form is sixteen
/// hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Generation(u64);

impl Generation {
    /// Creates a random generation.
    pub fn mint() -> Self {
        Self(rand::random())
    }

    /// Creates a generation from its numeric value, for decoding and tests.
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// Returns the numeric value.
    pub const fn bits(self) -> u64 {
        self.0
    }

    /// Returns the generation as sixteen hexadecimal digits. This is faster than formatting it with
    /// `Display`.
    #[inline]
    pub(crate) fn digits(self) -> [u8; 16] {
        // Each digit is four bits, the most significant first.
        std::array::from_fn(|at| b"0123456789abcdef"[(self.0 >> (60 - 4 * at) & 15) as usize])
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for Generation {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

impl Serialize for Generation {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Generation {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// The JSON content of the [`GENERATION_HEADER`] header.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GenerationMark {
    /// The generation id of the records that the connector writes after the stored offset.
    pub generation: Generation,
    /// A fingerprint of the settings that selected the captured events when the offset was stored.
    /// The offset's event index is valid only under the same settings.
    pub fingerprint: String,
}

impl GenerationMark {
    /// Encodes the header value.
    pub fn encode(&self) -> Vec<u8> {
        // Serializing strings into a vector cannot fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Decodes the header value. Returns `None` if it is invalid.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn generation_mark_round_trips(bits in any::<u64>(), fingerprint in ".{0,40}") {
            let generation = Generation::from_bits(bits);
            let mark = GenerationMark { generation, fingerprint };
            prop_assert_eq!(GenerationMark::decode(&mark.encode()), Some(mark));
        }

        #[test]
        fn decode_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = GenerationMark::decode(&bytes);
        }
    }

    #[test]
    fn two_minted_generations_differ() {
        assert_ne!(Generation::mint(), Generation::mint());
    }

    #[test]
    fn invalid_mark_decodes_to_none() {
        assert_eq!(GenerationMark::decode(b"{}"), None);
        assert_eq!(GenerationMark::decode(br#"{"generation":"xyz","fingerprint":""}"#), None);
    }
}
