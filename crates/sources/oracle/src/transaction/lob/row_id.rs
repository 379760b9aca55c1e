//! Synthetic ROWIDs for changes whose real ROWID is not in the redo.
//!
//! An undo row identifies the change that it reverses by ROWID, so each change needs an ID that no
//! other row has.

use crate::RedoPoint;

/// The placeholder that LogMiner reports as `ROW_ID` if the row's location was not yet known when
/// the redo was written.
pub const PLACEHOLDER: &str = "AAAAAAAAAAAAAAAAAA";

/// The digits of a ROWID.
const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// The number of digits at the start of a ROWID that hold the data object number.
const OBJECT_DIGITS: usize = 6;

/// Returns true if a `ROW_ID` is LogMiner's placeholder for an unknown row location. The object
/// number at the start of the ROWID is ignored.
pub fn is_placeholder(row_id: &str) -> bool {
    row_id.get(OBJECT_DIGITS..) == PLACEHOLDER.get(OBJECT_DIGITS..)
}

/// Returns the data object number with which a ROWID begins. It equals the object number of the
/// table or partition until that is truncated or moved.
pub fn object_number(row_id: &str) -> Option<u64> {
    row_id.get(..OBJECT_DIGITS)?.bytes().try_fold(0, |number, digit| {
        Some(number << 6 | DIGITS.iter().position(|known| *known == digit)? as u64)
    })
}

/// Returns the digits with which the ROWIDs of a data object begin.
pub fn object_prefix(number: u64) -> String {
    let digit = |place: usize| char::from(DIGITS[(number >> (6 * place) & 63) as usize]);
    (0..OBJECT_DIGITS).rev().map(digit).collect()
}

/// Returns a synthetic ROWID for a change that begins at `at`: the placeholder followed by the redo
/// address. It depends only on the redo, so a change that is mined again gets the same ID. It is
/// never published.
pub(crate) fn synthetic(at: &RedoPoint) -> Box<str> {
    let id = match at.address {
        Some(address) => format!("{PLACEHOLDER}#{address}"),
        None => format!("{PLACEHOLDER}#{}", at.scn),
    };
    id.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RedoAddress, RedoThread, Scn};

    fn at(block: u64) -> RedoPoint {
        let address = RedoAddress { sequence: 42, block, byte: 16, ssn: 3 };
        RedoPoint { thread: RedoThread(1), scn: Scn(900), address: Some(address) }
    }

    #[test]
    fn synthetic_id_contains_the_start_address() {
        let id = synthetic(&at(8000));
        assert_eq!(&*id, "AAAAAAAAAAAAAAAAAA#0x00002a.00001f40.0010/3");
        assert!(!is_placeholder(&id) && is_placeholder("AAAAAAAAAAAAAAAAAA"));
    }

    #[test]
    fn the_object_number_is_no_part_of_a_placeholder() {
        assert!(is_placeholder("AAARFwAAAAAAAAAAAA") && !is_placeholder("AAARFwAAHAAAACBAAA"));
        assert_eq!(object_number("AAARFwAAHAAAACBAAC"), Some(70_000));
        assert_eq!(object_prefix(70_000), "AAARFw");
    }

    #[test]
    fn changes_with_different_starts_have_different_ids() {
        assert_ne!(synthetic(&at(1)), synthetic(&at(2)));
        assert_eq!(synthetic(&at(1)), synthetic(&at(1)));
    }
}
