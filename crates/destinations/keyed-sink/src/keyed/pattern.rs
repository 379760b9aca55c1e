//! A template that is bound to one table's key: it builds ids, and recognises them. No I/O.
//!
//! The template `order:{shop}-{id}` becomes the *prefix* `order:` and two *slots*. A slot has a key column,
//! the *shape* of its usual values, and the *suffix* that follows it, here `-` and the empty text.
//!
//! In a value, `%`, `:` and the first character of the slot's suffix are escaped as `%` and two hexadecimal
//! digits. An id therefore belongs to only one key.

use serde::{Deserialize, Serialize};

use super::FieldType;
use super::ids::push_escaped;

/// Precedes a value that lacks the usual shape of its type, such as the date `infinity`. The pattern then
/// matches every id that it builds, and still not an application's `day:latest`.
const UNUSUAL_MARK: &str = "%!";

/// The usual text of a key column's values.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Shape {
    Integer,
    Number,
    Time,
    Uuid,
    Boolean,
    Text,
}

impl Shape {
    pub(super) const fn of(kind: FieldType) -> Self {
        match kind {
            FieldType::Integer | FieldType::BigInteger => Self::Integer,
            FieldType::Float | FieldType::Decimal => Self::Number,
            FieldType::Date | FieldType::Timestamp => Self::Time,
            FieldType::Uuid => Self::Uuid,
            FieldType::Boolean => Self::Boolean,
            FieldType::Binary | FieldType::Json | FieldType::Text => Self::Text,
        }
    }

    fn fits(self, value: &str) -> bool {
        let digits = value.strip_prefix('-').unwrap_or(value);
        let starts_with_digit = digits.starts_with(|it: char| it.is_ascii_digit());
        match self {
            Self::Integer => {
                value == "0"
                    || starts_with_digit
                        && !digits.starts_with('0')
                        && has_only_digits_or(digits, "")
            }
            Self::Number => starts_with_digit && value.parse::<f64>().is_ok(),
            Self::Time => {
                starts_with_digit && value.len() >= 10 && has_only_digits_or(value, "-+:.TZ")
            }
            Self::Uuid => {
                value.split('-').map(str::len).eq([8, 4, 4, 4, 12])
                    && has_only_digits_or(value, "-abcdefABCDEF")
            }
            Self::Boolean => matches!(value, "true" | "false"),
            Self::Text => true,
        }
    }

    /// Returns false if no escaped value starts with `text`.
    fn may_start_with(self, text: &str) -> bool {
        let Some(first) = text.chars().next() else { return true };
        match self {
            _ if first == '%' => true,
            Self::Integer | Self::Number | Self::Time => first.is_ascii_digit() || first == '-',
            Self::Uuid => first.is_ascii_hexdigit(),
            Self::Boolean | Self::Text => true,
        }
    }
}

fn has_only_digits_or(text: &str, others: &str) -> bool {
    text.chars().all(|letter| letter.is_ascii_digit() || others.contains(letter))
}

/// The place of one key column in a pattern.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Slot {
    /// The column's position in the key.
    pub(super) column: usize,
    pub(super) shape: Shape,
    /// The text up to the next slot. It starts with punctuation, unless it ends the pattern and is empty.
    pub(super) suffix: String,
}

impl Slot {
    fn separator(&self) -> Option<char> {
        self.suffix.chars().next()
    }

    fn value<'a>(&self, key: &'a [impl AsRef<str>]) -> &'a str {
        key.get(self.column).map_or("", AsRef::as_ref)
    }
}

/// The part of a pattern between two colons. `shop:no-{id}` has the segments `shop` and `no-{id}`.
struct Segment<'a> {
    /// The literal text before the first slot, such as `no-`.
    head: &'a str,
    /// The shape of the first slot. Whatever follows it is ignored, which can only add overlaps.
    slot: Option<Shape>,
}

impl<'a> Segment<'a> {
    const fn of_text(head: &'a str) -> Self {
        Self { head, slot: None }
    }

    /// Returns false if no text fits both segments.
    fn overlaps(&self, other: &Segment<'_>) -> bool {
        self.head == other.head
            || self.slot_may_complete_head_of(other)
            || other.slot_may_complete_head_of(self)
    }

    /// Returns true if the other head may be this head and the start of a value, as `no-1` is for `no-{id}`.
    fn slot_may_complete_head_of(&self, other: &Segment<'_>) -> bool {
        let rest = other.head.strip_prefix(self.head);
        self.slot.zip(rest).is_some_and(|(shape, rest)| shape.may_start_with(rest))
    }
}

/// The relation of an application's id to a pattern.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Resemblance {
    /// It matches the whole pattern.
    Row,
    /// It matches only if a value contains `:`. `tag:a:lock` can be the row `a:lock`, or the lock of `a`.
    Ambiguous,
    /// No row has it.
    Foreign,
}

/// A prefix, and one slot for each key column. Its JSON is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct KeyPattern {
    pub(super) prefix: String,
    pub(super) slots: Vec<Slot>,
}

impl KeyPattern {
    /// Appends literal text.
    pub(super) fn push_text(&mut self, text: &str) {
        match self.slots.last_mut() {
            Some(slot) => slot.suffix.push_str(text),
            None => self.prefix.push_str(text),
        }
    }

    pub(super) fn id(&self, key: &[impl AsRef<str>]) -> String {
        let mut id = String::with_capacity(self.prefix.len() + 24);
        id.push_str(&self.prefix);
        for slot in &self.slots {
            let value = slot.value(key);
            if !slot.shape.fits(value) {
                id.push_str(UNUSUAL_MARK);
            }
            let separator = slot.separator();
            push_escaped(value, '%', |it| it == ':' || Some(it) == separator, &mut id);
            id.push_str(&slot.suffix);
        }
        id
    }

    pub(super) fn unescaped_id(&self, key: &[impl AsRef<str>]) -> String {
        let mut id = self.prefix.clone();
        for slot in &self.slots {
            id.extend([slot.value(key), slot.suffix.as_str()]);
        }
        id
    }

    /// Returns true if [`Self::id`] can build this id. Building it again checks the escapes and the shapes.
    pub(super) fn matches(&self, id: &str) -> bool {
        self.key_of(id).is_some_and(|key| self.id(&key) == id)
    }

    /// Decides whether an application may have built this id from a row's key, with or without escaping.
    pub(super) fn resemblance(&self, id: &str) -> Resemblance {
        if self.matches(id) {
            return Resemblance::Row;
        }
        if !id.strip_prefix(&self.prefix).is_some_and(|rest| fits_unescaped(&self.slots, rest)) {
            return Resemblance::Foreign;
        }
        let has_extra_colons = id.split(':').count() > self.segments().len();
        if has_extra_colons { Resemblance::Ambiguous } else { Resemblance::Row }
    }

    /// Returns the only key that can have this id.
    pub(super) fn key_of(&self, id: &str) -> Option<Vec<String>> {
        let mut key = vec![String::new(); self.slots.len()];
        let mut rest = id.strip_prefix(&self.prefix)?;
        for slot in &self.slots {
            rest = rest.strip_prefix(UNUSUAL_MARK).unwrap_or(rest);
            // Only the last slot can lack a separator, and it takes the rest.
            let end = slot.separator().map_or(Some(rest.len()), |it| rest.find(it))?;
            *key.get_mut(slot.column)? = unescape(&rest[..end])?;
            rest = rest[end..].strip_prefix(&slot.suffix)?;
        }
        Some(key)
    }

    /// Returns false if no id fits both patterns. A value has no colon, so they are compared segment by
    /// segment. In doubt they overlap.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let own = self.segments();
        let others = other.segments();
        own.len() == others.len() && own.iter().zip(&others).all(|(a, b)| a.overlaps(b))
    }

    fn segments(&self) -> Vec<Segment<'_>> {
        let mut segments: Vec<_> = self.prefix.split(':').map(Segment::of_text).collect();
        for slot in &self.slots {
            if let Some(last) = segments.last_mut() {
                last.slot.get_or_insert(slot.shape);
            }
            // The suffix up to its first colon still belongs to the slot's segment.
            segments.extend(slot.suffix.split(':').skip(1).map(Segment::of_text));
        }
        segments
    }
}

/// Returns true if unescaped values in these slots can give `text`. Such a value can contain its suffix.
fn fits_unescaped(slots: &[Slot], text: &str) -> bool {
    let Some((slot, later)) = slots.split_first() else { return text.is_empty() };
    if slot.suffix.is_empty() {
        return slot.shape.fits(text);
    }
    text.match_indices(slot.suffix.as_str()).any(|(at, suffix)| {
        slot.shape.fits(&text[..at]) && fits_unescaped(later, &text[at + suffix.len()..])
    })
}

/// Reverses the escaping of a pattern, which affects only ASCII characters.
fn unescape(text: &str) -> Option<String> {
    let mut pieces = text.split('%');
    let mut value = pieces.next()?.to_owned();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        value.push(char::from(u8::from_str_radix(digits, 16).ok()?));
        value.push_str(rest);
    }
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_colon_in_a_value_makes_an_unescaped_id_ambiguous() {
        for (shape, id, expected) in [
            (Shape::Integer, "t:17", Resemblance::Row),
            (Shape::Integer, "t:17:lock", Resemblance::Foreign),
            (Shape::Text, "t:50%", Resemblance::Row),
            (Shape::Text, "t:urn%3Aa", Resemblance::Row),
            (Shape::Text, "t:urn:a", Resemblance::Ambiguous),
            (Shape::Text, "u:a", Resemblance::Foreign),
            (Shape::Time, "t:2027-01-04T10:00:00Z", Resemblance::Ambiguous),
            (Shape::Time, "t:2027-01-04:lock", Resemblance::Foreign),
        ] {
            let slots = vec![Slot { column: 0, shape, suffix: String::new() }];
            let pattern = KeyPattern { prefix: "t:".to_owned(), slots };
            assert_eq!(pattern.resemblance(id), expected, "{id}");
        }
    }
}
