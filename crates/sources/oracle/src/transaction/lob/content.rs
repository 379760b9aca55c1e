//! The content of one large object while its pieces arrive.

use super::piece::{LobData, LobEdit, LobKind, LobLiteral};
use super::ranges::KnownRanges;
use super::run::{Blank, Characters, Run};
use crate::LobValue;

/// The known content of a large object.
#[derive(Clone, Debug)]
pub(crate) enum LobContent {
    /// No content is kept.
    NotKept,
    /// NULL.
    Null(LobKind),
    /// A CLOB or NCLOB.
    Text(KnownRanges<Characters>),
    /// A BLOB.
    Bytes(KnownRanges<Vec<u8>>),
    /// The large object exceeds the size limit, so its content was discarded. The written ranges
    /// are still tracked, to tell an oversized value from an incomplete one.
    TooLarge(KnownRanges<Blank>),
    /// An XML document or extended string whose last piece has not arrived.
    Appending(Appended),
    /// The redo cannot be decoded, for the given reason.
    Undecodable(String),
}

/// The pieces of an XML document or extended string that have arrived so far.
#[derive(Clone, Debug)]
pub(crate) enum Appended {
    Nothing,
    Null,
    Bytes(Vec<u8>),
    TooLarge,
}

impl Appended {
    fn with(self, piece: Option<Vec<u8>>, limit: u64) -> Self {
        let bytes = match (self, piece) {
            (Self::Nothing, None) => return Self::Null,
            (Self::Nothing | Self::Null, Some(piece)) => piece,
            (Self::Bytes(mut bytes), Some(piece)) => {
                bytes.extend(piece);
                bytes
            }
            (unchanged, _) => return unchanged,
        };
        if bytes.len() as u64 > limit { Self::TooLarge } else { Self::Bytes(bytes) }
    }

    /// Returns the assembled content. Hexadecimal pieces use the database character set (Debezium
    /// dbz#1775, dbz#1798). Only UTF-8 is decoded. XML cannot contain NUL, so a NUL byte indicates
    /// UTF-16.
    fn finish(self, kind: LobKind) -> LobContent {
        let is_text = |text: &String| kind == LobKind::String || !text.contains('\0');
        match self {
            Self::Nothing => LobContent::unseen(kind),
            Self::Null => LobContent::Null(kind),
            Self::TooLarge => LobContent::TooLarge(KnownRanges::whole(Blank(1))),
            Self::Bytes(bytes) => match String::from_utf8(bytes).ok().filter(is_text) {
                Some(text) => LobContent::Text(KnownRanges::whole(text.into())),
                None => LobContent::unseen(kind),
            },
        }
    }
}

impl LobContent {
    /// Returns unknown content, for a large object whose existing value is not in the redo.
    pub(crate) const fn unseen(kind: LobKind) -> Self {
        match kind {
            LobKind::Text | LobKind::String => Self::Text(KnownRanges::unknown()),
            LobKind::Binary => Self::Bytes(KnownRanges::unknown()),
        }
    }

    /// Returns an empty value.
    pub(crate) fn empty(kind: LobKind) -> Self {
        match kind {
            LobKind::Text | LobKind::String => {
                Self::Text(KnownRanges::whole(Characters::default()))
            }
            LobKind::Binary => Self::Bytes(KnownRanges::whole(Vec::new())),
        }
    }

    /// Returns the content given by a literal.
    pub(crate) fn of(literal: LobLiteral, kind: LobKind, limit: u64) -> Self {
        let content = match (literal, kind) {
            (LobLiteral::Null, kind) => Self::Null(kind),
            (LobLiteral::Empty, kind) => Self::empty(kind),
            (LobLiteral::Unknown, kind) => Self::unseen(kind),
            (LobLiteral::Text(text), LobKind::Text | LobKind::String) => {
                Self::Text(KnownRanges::whole(text.into()))
            }
            (LobLiteral::Bytes(bytes), LobKind::Binary) => Self::Bytes(KnownRanges::whole(bytes)),
            (_, kind) => Self::Undecodable(wrong_kind(kind)),
        };
        content.within(limit)
    }

    /// Returns the memory used by the content, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Self::Text(ranges) => ranges.bytes(),
            Self::Bytes(ranges) => ranges.bytes(),
            Self::Appending(Appended::Bytes(bytes)) => bytes.len() as u64,
            _ => 0,
        }
    }

    /// Applies an edit, keeping at most `limit` bytes of content.
    pub(crate) fn edited(self, edit: LobEdit, kind: LobKind, limit: u64) -> Self {
        match (self, edit) {
            (unchanged @ (Self::NotKept | Self::Undecodable(_)), _) => unchanged,
            (_, LobEdit::NotUnderstood(why)) => Self::Undecodable(why),
            (_, LobEdit::Undo) => Self::unseen(kind),
            (_, LobEdit::Begin) => Self::Appending(Appended::Nothing),
            (Self::Appending(so_far), LobEdit::Append(piece)) => {
                Self::Appending(so_far.with(piece, limit))
            }
            (Self::Appending(whole), LobEdit::End) => whole.finish(kind),
            (content, edit) => content.edited_in_place(edit, limit),
        }
    }

    fn edited_in_place(self, edit: LobEdit, limit: u64) -> Self {
        let content = match self {
            Self::Null(kind) => Self::empty(kind),
            known => known.discard_if_fill_exceeds(&edit, limit),
        };
        let edited = match content {
            Self::Text(ranges) => edit_ranges(ranges, edit, characters).map(Self::Text),
            Self::Bytes(ranges) => edit_ranges(ranges, edit, octets).map(Self::Bytes),
            Self::TooLarge(ranges) => edit_ranges(ranges, edit, blank).map(Self::TooLarge),
            other => Ok(other),
        };
        edited.unwrap_or_else(Self::Undecodable).within(limit)
    }

    /// Returns the resulting value, which is unavailable unless it is completely known.
    pub(crate) fn value(&self) -> LobValue {
        let known = match self {
            Self::NotKept | Self::Appending(_) => None,
            Self::Null(_) => Some(LobValue::Null),
            Self::Text(ranges) => ranges.value().map(|text| LobValue::Text(text.into_text())),
            Self::Bytes(ranges) => ranges.value().map(LobValue::Bytes),
            Self::TooLarge(ranges) => ranges.value().map(|_| LobValue::TooLarge),
            Self::Undecodable(why) => Some(LobValue::Undecodable(why.clone())),
        };
        known.unwrap_or(LobValue::Unavailable)
    }

    /// Discards a large object's content before an edit that would fill more than `limit`
    /// characters or bytes with blanks. This avoids allocating an oversized value.
    fn discard_if_fill_exceeds(self, edit: &LobEdit, limit: u64) -> Self {
        let filled = match &self {
            Self::Text(ranges) => filled(ranges, edit),
            Self::Bytes(ranges) => filled(ranges, edit),
            _ => 0,
        };
        if filled > limit { self.discard_content() } else { self }
    }

    /// Discards the content if it exceeds `limit` bytes.
    fn within(self, limit: u64) -> Self {
        if self.bytes() > limit { self.discard_content() } else { self }
    }

    fn discard_content(self) -> Self {
        match self {
            Self::Text(ranges) => Self::TooLarge(ranges.map(|run| Blank(run.units()))),
            Self::Bytes(ranges) => Self::TooLarge(ranges.map(|run| Blank(run.units()))),
            other => other,
        }
    }
}

/// Returns the number of characters or bytes that an edit pads or erases.
fn filled<R: Run>(ranges: &KnownRanges<R>, edit: &LobEdit) -> u64 {
    match edit {
        LobEdit::Write { offset, .. } => ranges.padding(offset.saturating_sub(1)),
        LobEdit::Erase { offset, amount } => ranges.erased(offset.saturating_sub(1), *amount),
        _ => 0,
    }
}

/// Applies an edit to the known ranges of a large object. Returns a description of the problem if
/// the edit is invalid.
fn edit_ranges<R: Run>(
    mut ranges: KnownRanges<R>,
    edit: LobEdit,
    content: fn(LobData) -> Result<R, String>,
) -> Result<KnownRanges<R>, String> {
    match edit {
        LobEdit::Write { offset, amount, data } => {
            let data = content(data)?;
            let start = start(offset, amount)?;
            if data.units() != amount {
                return Err(wrong_amount(amount, data.units()));
            }
            ranges.write(start, data);
        }
        LobEdit::Trim { length } => ranges.trim(length),
        LobEdit::Erase { offset, amount } => ranges.erase(start(offset, amount)?, amount),
        _ => {}
    }
    Ok(ranges)
}

/// Converts a 1-based offset to a 0-based one, and checks that the range does not overflow.
fn start(offset: u64, amount: u64) -> Result<u64, String> {
    let start =
        offset.checked_sub(1).ok_or("a large object offset is 0, but offsets start at 1")?;
    match start.checked_add(amount) {
        Some(_) => Ok(start),
        None => Err(format!(
            "offset {offset} with a length of {amount} units is out of range for a large object"
        )),
    }
}

fn characters(data: LobData) -> Result<Characters, String> {
    match data {
        LobData::Text(text) => Ok(text.into()),
        LobData::Bytes(_) => Err(wrong_kind(LobKind::Text)),
    }
}

fn octets(data: LobData) -> Result<Vec<u8>, String> {
    match data {
        LobData::Bytes(bytes) => Ok(bytes),
        LobData::Text(_) => Err(wrong_kind(LobKind::Binary)),
    }
}

/// Returns a placeholder that records only the length of `data`, for a large object whose content
/// is not kept.
fn blank(data: LobData) -> Result<Blank, String> {
    Ok(match data {
        LobData::Text(text) => Blank(Characters::from(text).units()),
        LobData::Bytes(bytes) => Blank(bytes.units()),
    })
}

fn wrong_amount(amount: u64, units: u64) -> String {
    format!("a large object write declares {amount} units but contains {units}")
}

fn wrong_kind(kind: LobKind) -> String {
    let (wanted, got) = match kind {
        LobKind::Text | LobKind::String => ("text", "bytes"),
        LobKind::Binary => ("bytes", "text"),
    };
    format!("a large object that holds {wanted} was written with {got}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u64 = 10;

    fn write(offset: u64, text: &str) -> LobEdit {
        let amount = text.chars().count() as u64;
        LobEdit::Write { offset, amount, data: LobData::Text(text.to_owned()) }
    }

    fn after(base: LobContent, edits: impl IntoIterator<Item = LobEdit>) -> LobValue {
        let edited = edits
            .into_iter()
            .fold(base, |content, edit| content.edited(edit, LobKind::Text, LIMIT));
        assert!(edited.bytes() <= LIMIT);
        edited.value()
    }

    fn text(value: &str) -> LobValue {
        LobValue::Text(value.to_owned())
    }

    #[test]
    fn offsets_count_from_one() {
        let base = || LobContent::empty(LobKind::Text);
        assert_eq!(after(base(), [write(1, "ab"), write(3, "c")]), text("abc"));
        let wrong =
            LobValue::Undecodable("a large object offset is 0, but offsets start at 1".to_owned());
        assert_eq!(after(base(), [write(0, "ab")]), wrong);
        assert_eq!(after(base(), [LobEdit::Erase { offset: 0, amount: 1 }]), wrong);
    }

    #[test]
    fn amount_that_differs_from_the_data_is_an_error() {
        let data = LobData::Text("a\u{1f600}".to_owned());
        let wrong = LobEdit::Write { offset: 1, amount: 3, data: data.clone() };
        let right = LobEdit::Write { offset: 1, amount: 2, data };
        let base = || LobContent::empty(LobKind::Text);
        assert_eq!(after(base(), [right]), text("a\u{1f600}"));
        let why = "a large object write declares 3 units but contains 2";
        let undecodable = LobValue::Undecodable(why.to_owned());
        assert_eq!(after(base(), [wrong, write(1, "x")]), undecodable, "nothing mends it");
    }

    #[test]
    fn undecodable_edit_makes_the_value_undecodable() {
        let edit = LobEdit::NotUnderstood("an undo".to_owned());
        let undecodable = LobValue::Undecodable("an undo".to_owned());
        assert_eq!(after(LobContent::empty(LobKind::Text), [edit]), undecodable);
        let bytes = LobEdit::Write { offset: 1, amount: 1, data: LobData::Bytes(vec![1]) };
        let value = after(LobContent::unseen(LobKind::Text), [bytes]);
        assert!(matches!(value, LobValue::Undecodable(_)));
        let value = after(LobContent::unseen(LobKind::Binary), [write(u64::MAX, "ab")]);
        assert!(matches!(value, LobValue::Undecodable(_)));
    }

    #[test]
    fn a_value_up_to_the_limit_is_kept_and_one_above_is_not() {
        let base = || LobContent::empty(LobKind::Text);
        assert_eq!(after(base(), [write(1, "0123456789")]), text("0123456789"));
        assert_eq!(after(base(), [write(1, "0123456789"), write(1, "9")]), text("9123456789"));
        assert_eq!(after(base(), [write(1, "01234"), write(6, "56789a")]), LobValue::TooLarge);
        assert_eq!(after(base(), [write(1, "ééééé")]), text("ééééé"));
        assert_eq!(after(base(), [write(1, "ééééé"), write(6, "é")]), LobValue::TooLarge);
        let literal = LobLiteral::Bytes(vec![0; 11]);
        assert_eq!(LobContent::of(literal, LobKind::Binary, LIMIT).value(), LobValue::TooLarge);
    }

    #[test]
    fn incomplete_oversized_value_is_unavailable_not_too_large() {
        let edits = [write(3, "0123456789a")];
        assert_eq!(after(LobContent::unseen(LobKind::Text), edits), LobValue::Unavailable);
        let edits = [write(1, "0123456789a"), LobEdit::Trim { length: 11 }];
        assert_eq!(after(LobContent::unseen(LobKind::Text), edits), LobValue::TooLarge);
    }

    #[test]
    fn write_far_past_the_end_uses_no_memory() {
        let far = write(1 << 60, "a");
        assert_eq!(after(LobContent::empty(LobKind::Text), [far.clone()]), LobValue::TooLarge);
        assert_eq!(after(LobContent::unseen(LobKind::Text), [far]), LobValue::Unavailable);
        let erase = LobEdit::Erase { offset: 1, amount: 1 << 60 };
        assert_eq!(after(LobContent::unseen(LobKind::Text), [erase]), LobValue::Unavailable);
    }

    #[test]
    fn null_is_a_value_until_something_is_written() {
        let null = || LobContent::of(LobLiteral::Null, LobKind::Text, LIMIT);
        assert_eq!(null().value(), LobValue::Null);
        assert_eq!(after(null(), [write(1, "ab")]), text("ab"));
    }

    #[test]
    fn content_that_is_not_kept_stays_unavailable() {
        let edits = [write(1, "ab"), LobEdit::Trim { length: 0 }];
        assert_eq!(after(LobContent::NotKept, edits), LobValue::Unavailable);
    }
}
