//! Splits a binlog row event into rows, and each row's before and after images into fields.

use std::borrow::Cow;

use highwater_database::mysql::reader::{Malformed, Parsed, Reader, bit};

use super::event::Event;
use super::table_map::Storage;
use super::{inflate, json, value};

const PARTIAL_UPDATE: u8 = 39;

/// The flag of a row event whose session had `foreign_key_checks=0`.
const NO_FOREIGN_KEY_CHECKS: u64 = 2;

/// The operation of a row event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    Insert,
    Update,
    Delete,
}

impl Action {
    /// Returns the row operation of a binlog event type, or `None` if the type has no rows.
    pub(crate) const fn of(kind: u8) -> Option<Self> {
        match kind {
            // The codes are those of version 1, version 2, and MariaDB's compressed forms of both.
            23 | 30 | 166 | 169 => Some(Self::Insert),
            24 | 31 | 167 | 170 | PARTIAL_UPDATE => Some(Self::Update),
            25 | 32 | 168 | 171 => Some(Self::Delete),
            _ => None,
        }
    }
}

/// One column of a row image.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Field<'a> {
    /// The row image omits this column because of the server's `binlog_row_image` setting.
    Absent,
    Null,
    /// The value as the binary log stores it.
    Stored(&'a [u8]),
    /// The value as text, in the form that records use.
    Text(String),
    /// The value cannot be decoded.
    Invalid(Malformed),
}

impl Field<'_> {
    /// Returns the approximate memory size of the field, in bytes.
    pub(crate) const fn size(&self) -> usize {
        48 + match self {
            Self::Stored(bytes) => bytes.len(),
            Self::Text(text) => text.len(),
            _ => 0,
        }
    }
}

pub(crate) struct Rows<'a> {
    pub(crate) action: Action,
    /// Whether the session had `foreign_key_checks=1`, so that foreign key actions ran.
    pub(crate) checks_foreign_keys: bool,
    is_partial: bool,
    /// The number of columns.
    width: usize,
    /// Two bitmaps, one for each image of a row, that show which columns the image includes.
    present: [&'a [u8]; 2],
    images: Cow<'a, [u8]>,
}

/// Returns the numeric table id in a row event. The id links the event to the table map event that
/// describes its columns.
pub(crate) fn table_id(event: &Event) -> Parsed<u64> {
    Reader(&event.body).le(6)
}

impl<'a> Rows<'a> {
    pub(crate) fn read(event: &'a Event, action: Action) -> Parsed<Self> {
        let mut reader = Reader(&event.body);
        // Skip the table id.
        reader.take(6)?;
        let checks_foreign_keys = reader.le(2)? & NO_FOREIGN_KEY_CHECKS == 0;
        // Version 2 has extra data, whose length counts its own two bytes.
        if matches!(event.kind, 30..=32 | PARTIAL_UPDATE | 169..=171) {
            let extra = reader.le(2)?.saturating_sub(2);
            reader.take(extra as usize)?;
        }

        let width = reader.packed()? as usize;
        let first = reader.take(width.div_ceil(8))?;
        let second = if action == Action::Update { reader.take(first.len())? } else { first };
        // The types from 166 are MariaDB's compressed events.
        let images = if event.kind >= 166 { inflate(reader.0)?.into() } else { reader.0.into() };
        Ok(Self {
            action,
            checks_foreign_keys,
            is_partial: event.kind == PARTIAL_UPDATE,
            width,
            present: [first, second],
            images,
        })
    }

    /// Returns a reader over the event's row images, to pass to [`Self::next`].
    pub(crate) fn images(&self) -> Reader<'_> {
        Reader(&self.images)
    }

    /// Reads the before and after images of the next row. An insert leaves the before image empty,
    /// and a delete leaves the after image empty.
    pub(crate) fn next<'r>(
        &self,
        storage: &[Storage],
        reader: &mut Reader<'r>,
        [before, after]: &mut [Vec<Field<'r>>; 2],
    ) -> Parsed<()> {
        let unread_before = reader.0.len();
        if storage.len() != self.width {
            return Err(Malformed("its number of columns differs from that of its table map"));
        }
        if self.action != Action::Insert {
            read_image(storage, self.present[0], reader, before)?;
        }

        if self.action != Action::Delete {
            let is_json = |column: &Storage| matches!(column, Storage::Json { .. });
            // A partial update has a bit for each JSON column, which is set if the field holds edits
            // instead of a document.
            let partial = match self.is_partial && reader.packed()? & 1 == 1 {
                true => reader
                    .take(storage.iter().filter(|column| is_json(column)).count().div_ceil(8))?,
                false => &[],
            };
            read_image(storage, self.present[1], reader, after)?;
            let documents =
                (0..storage.len()).filter(|at| !partial.is_empty() && is_json(&storage[*at]));
            for (_, at) in documents.enumerate().filter(|(nth, _)| bit(partial, *nth)) {
                after[at] = edited(&before[at], &after[at]);
            }

            // An update leaves out only columns that it did not change.
            for (new, old) in
                after.iter_mut().zip(&*before).filter(|(new, _)| **new == Field::Absent)
            {
                new.clone_from(old);
            }
        }

        if reader.0.len() == unread_before {
            Err(Malformed("it has a row without columns"))
        } else {
            Ok(())
        }
    }
}

fn edited<'r>(before: &Field<'r>, after: &Field<'r>) -> Field<'r> {
    match (before, after) {
        (Field::Stored(document), Field::Stored(edits)) => {
            json::edited(document, edits).map_or_else(Field::Invalid, Field::Text)
        }
        (_, Field::Stored(_)) => Field::Invalid(Malformed(
            "it is a partial JSON update without the old document; set binlog_row_image=FULL or \
             binlog_row_value_options=''",
        )),
        _ => after.clone(),
    }
}

#[inline]
fn read_image<'r>(
    storage: &[Storage],
    present: &[u8],
    reader: &mut Reader<'r>,
    fields: &mut Vec<Field<'r>>,
) -> Parsed<()> {
    let count = (0..storage.len()).filter(|index| bit(present, *index)).count();
    // The bitmap of NULLs covers only the columns that are present.
    let nulls = reader.take(count.div_ceil(8))?;
    let mut nth = 0;
    fields.clear();
    for (index, storage) in storage.iter().enumerate() {
        if !bit(present, index) {
            fields.push(Field::Absent);
            continue;
        }
        fields.push(if bit(nulls, nth) {
            Field::Null
        } else {
            Field::Stored(read_field(*storage, reader)?)
        });
        nth += 1;
    }
    Ok(())
}

#[inline]
fn read_field<'r>(storage: Storage, reader: &mut Reader<'r>) -> Parsed<&'r [u8]> {
    use Storage as S;
    let size = match storage {
        S::Int(size) | S::Enum(size) | S::Set(size) => size,
        S::Year => 1,
        S::Date => 3,
        S::Float => 4,
        S::Double => 8,
        S::OldTime { digits } => [3, 4, 4, 5, 5, 5, 6][usize::from(digits)],
        S::OldDateTime { digits } => [8, 6, 6, 7, 7, 7, 8][usize::from(digits)],
        S::Decimal { precision, scale } => {
            value::decimal_size(precision - scale) + value::decimal_size(scale)
        }
        S::Bit { bits } => bits.div_ceil(8),
        S::Time { digits } => 3 + digits.div_ceil(2),
        S::Timestamp { digits } | S::OldTimestamp { digits } => 4 + digits.div_ceil(2),
        S::DateTime { digits } => 5 + digits.div_ceil(2),
        S::Fixed(size) => return reader.prefixed(1 + usize::from(size > 255)),
        S::Varying { prefix, .. }
        | S::Json { prefix }
        | S::Geometry { prefix }
        | S::Vector { prefix } => {
            return reader.prefixed(prefix.into());
        }
    };
    reader.take(size.into())
}
