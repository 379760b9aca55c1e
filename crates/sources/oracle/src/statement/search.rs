//! A byte search optimized for the short names and values of redo SQL.

use memchr::memchr;

/// Number of 16-byte pieces that are searched directly before falling back to `memchr`. Setting up
/// `memchr` costs about as much as searching this many.
const PIECES: usize = 2;

/// A block of 16 bytes that is searched in one operation. Most column names fit in one block, which
/// avoids a loop over their bytes.
type Piece = [u8; 16];

const ONES: u128 = u128::from_ne_bytes([0x01; 16]);
const HIGH_BITS: u128 = u128::from_ne_bytes([0x80; 16]);

/// Returns the index of the first `mark` at or after `from`.
#[inline(always)]
pub(super) fn find(mark: u8, bytes: &[u8], from: usize) -> Option<usize> {
    let mut rest = bytes.get(from..)?;
    let mut at = from;
    for _ in 0..PIECES {
        let Some((piece, remaining)) = rest.split_first_chunk() else { break };
        if let Some(place) = find_in(mark, piece) {
            return Some(at + place);
        }
        at += piece.len();
        rest = remaining;
    }
    find_with_memchr(mark, rest, at)
}

#[inline(never)]
fn find_with_memchr(mark: u8, rest: &[u8], at: usize) -> Option<usize> {
    memchr(mark, rest).map(|place| at + place)
}

/// Returns the index of the first `mark` in a piece. XOR turns matching bytes into zero, and
/// subtracting one from each byte reliably flags only the lowest zero.
#[inline]
const fn find_in(mark: u8, piece: &Piece) -> Option<usize> {
    let differences = u128::from_le_bytes(*piece) ^ (ONES * mark as u128);
    let zeros = differences.wrapping_sub(ONES) & !differences & HIGH_BITS;
    if zeros == 0 { None } else { Some((zeros.trailing_zeros() / 8) as usize) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn find_returns_the_first_match(
            bytes in prop::collection::vec(prop::sample::select(&[0, 1, 38, 39, 40, 127, 128, 167, 255][..]), 0..60),
            from in 0..70_usize,
            mark in prop::sample::select(&[0, 39, 128, 255][..]),
        ) {
            let expected = (from..bytes.len()).find(|at| bytes[*at] == mark);
            prop_assert_eq!(find(mark, &bytes, from), expected);
        }
    }
}
