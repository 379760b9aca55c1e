//! Synthetic ROWIDs for changes whose real ROWID is not in the redo.
//!
//! An undo row identifies the change that it reverses by ROWID, so each change needs an ID that no
//! other row has.

use crate::RedoPoint;

/// The `ROW_ID` of a row whose slot in its block was not yet known when its redo was written.
pub const PLACEHOLDER: &str = "AAAAAAAAAAAAAAAAAA";

/// Whether a `ROW_ID` is the placeholder.
pub fn is_placeholder(row_id: &str) -> bool {
    row_id == PLACEHOLDER
}

/// Returns a synthetic ROWID for a change that begins at `at`: the placeholder followed by the redo
/// address. It depends only on the redo, so a change that is mined again gets the same ID. It is
/// never published.
pub fn synthetic(at: &RedoPoint) -> Box<str> {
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
    fn changes_with_different_starts_have_different_ids() {
        assert_ne!(synthetic(&at(1)), synthetic(&at(2)));
        assert_eq!(synthetic(&at(1)), synthetic(&at(1)));
    }
}
