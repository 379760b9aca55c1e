//! The ROWID encoding. The text form has four base-64 numbers, which are sent as integers.

use std::ops::Range;

use crate::tns::wire::writer::Writer;

const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const OBJECT: Range<usize> = 0..6;
const FILE: Range<usize> = 6..9;
const BLOCK: Range<usize> = 9..15;
const SLOT: Range<usize> = 15..18;
/// The length byte. Clients only check whether it is zero, which means NULL.
const LENGTH: u8 = 14;

/// Encodes a ROWID from its text form. Returns `None` if the text is not a ROWID.
pub(crate) fn write(text: &str, out: &mut Writer) -> Option<()> {
    let text = Some(text.as_bytes()).filter(|text| text.len() == SLOT.end)?;
    let (object, file): (u32, u16) = (number(&text[OBJECT])?, number(&text[FILE])?);
    let (block, slot): (u32, u16) = (number(&text[BLOCK])?, number(&text[SLOT])?);
    out.byte(LENGTH).integer(object).integer(file).zeros(1).integer(block).integer(slot);
    Some(())
}

/// Returns the values of a ROWID's digits, which sort as the ROWID does.
pub(crate) fn digits(text: &str) -> Option<Vec<u8>> {
    text.as_bytes().chunks(1).map(number).collect()
}

fn number<T: TryFrom<u64>>(digits: &[u8]) -> Option<T> {
    let next = |sum: u64, digit| {
        Some(sum * DIGITS.len() as u64 + DIGITS.iter().position(|known| known == digit)? as u64)
    };
    digits.iter().try_fold(0, next)?.try_into().ok()
}
