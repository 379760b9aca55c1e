//! Converts row fields to text. A value gives the same text whether it comes from the binary log or
//! from a query.

use std::net::{Ipv4Addr, Ipv6Addr};

use highwater_cdc::source::{RowFault, SourceRow, SourceSettings};
use highwater_cdc::{Cell, Row, Scratch, ValueError};
use highwater_database::mysql::reader::{Malformed, Parsed, Reader, little_endian};

use super::{Column, Definition, Kind};
use crate::binlog::charset::{Charset, Charsets};
use crate::binlog::rows::Field;
use crate::binlog::table_map::Storage;
use crate::binlog::{json, value};

/// A table definition, with the storage formats and character sets needed to decode its rows.
#[derive(Debug)]
pub(crate) struct Layout {
    pub(crate) definition: Definition,
    /// The binary log encoding of each column. Empty for the rows of a query.
    pub(crate) storage: Vec<Storage>,
    charsets: Vec<Charset>,
    row_end: Option<usize>,
}

impl Layout {
    /// Creates a layout. The character sets of its columns must already be loaded.
    pub(crate) fn new(definition: Definition, storage: Vec<Storage>, charsets: &Charsets) -> Self {
        let charsets = definition
            .columns
            .iter()
            .map(|column| charsets.get(&column.charset).unwrap_or_default())
            .collect();
        // The table map lacks the fractional digits of old temporal formats.
        let completed = |(storage, column): (Storage, &Column)| match column.kind {
            Kind::Time(digits) | Kind::DateTime(digits) | Kind::Timestamp(digits) => {
                storage.with_digits(digits)
            }
            _ => storage,
        };
        let storage = storage.into_iter().zip(&definition.columns).map(completed).collect();
        let row_end = definition.row_end.as_ref().and_then(|name| definition.index_of(name));
        Self { definition, storage, charsets, row_end }
    }

    /// Returns the text of a field of a row event.
    #[inline]
    fn stored_text<'s>(
        &'s self,
        index: usize,
        bytes: &'s [u8],
        scratch: &'s mut Scratch,
    ) -> Parsed<&'s str> {
        let storage = self.storage[index];
        let out = &mut scratch.text;
        let bytes = match storage {
            Storage::Varying { is_compressed: true, .. } => {
                scratch.bytes = value::uncompressed(bytes)?.into_owned();
                &scratch.bytes
            }
            _ => bytes,
        };
        out.clear();
        let unknown_label = Malformed("it is not among the column's labels");
        match &self.definition.columns[index].kind {
            Kind::Text(_) => return self.charsets[index].decode(bytes, out),
            Kind::Int { is_unsigned, .. } => value::integer(bytes, *is_unsigned, out),
            Kind::Float => value::float(f32::from_le_bytes(Reader(bytes).array()?), out),
            Kind::Double => value::float(f64::from_le_bytes(Reader(bytes).array()?), out),
            Kind::Decimal { precision, scale } => value::decimal(bytes, *precision, *scale, out)?,
            Kind::Year | Kind::Date | Kind::Time(_) | Kind::DateTime(_) | Kind::Timestamp(_) => {
                value::temporal(storage, bytes, out)?;
            }
            // Index 0 is the empty string that replaces an invalid value.
            Kind::Enum(labels) => match (little_endian(bytes) as usize).checked_sub(1) {
                Some(index) => return labels.get(index).map(String::as_str).ok_or(unknown_label),
                None => return Ok(""),
            },
            Kind::Set(labels) => {
                let members = little_endian(bytes);
                for bit in (0..64).filter(|bit| members >> bit & 1 == 1) {
                    out.extend((!out.is_empty()).then_some(','));
                    out.push_str(labels.get(bit).ok_or(unknown_label)?);
                }
            }
            Kind::Json => json::write(bytes, out)?,
            Kind::Uuid => out.push_str(&uuid::Uuid::from_bytes(value::padded(bytes)).to_string()),
            Kind::Inet4 => out.push_str(&Ipv4Addr::from(value::padded::<4>(bytes)).to_string()),
            Kind::Inet6 => out.push_str(&Ipv6Addr::from(value::padded::<16>(bytes)).to_string()),
            kind => binary(kind, bytes, out)?,
        }
        Ok(out)
    }

    /// Converts the value of column `index` in a query result to text. The query must select
    /// floating-point columns as doubles.
    pub(crate) fn selected(&self, index: usize, bytes: &[u8]) -> Parsed<String> {
        self.selected_text(index, bytes, &mut String::new()).map(str::to_owned)
    }

    /// Returns the text of [`Self::selected`]. It is built in `out` only if it differs from `bytes`.
    #[inline]
    pub(crate) fn selected_text<'s>(
        &self,
        index: usize,
        bytes: &'s [u8],
        out: &'s mut String,
    ) -> Parsed<&'s str> {
        let invalid = Malformed("it is not a valid value of its type");
        let text = || str::from_utf8(bytes).map_err(|_| invalid);

        out.clear();
        match &self.definition.columns[index].kind {
            Kind::Text(_) | Kind::Enum(_) | Kind::Set(_) => {
                return self.charsets[index].decode(bytes, out);
            }
            // ZEROFILL pads numbers.
            Kind::Int { .. } | Kind::Year | Kind::Decimal { .. } => {
                let digits = text()?.trim_start_matches('0');
                if !digits.is_empty() && !digits.starts_with('.') {
                    return Ok(digits);
                }
                out.extend(["0", digits]);
            }
            Kind::Float => value::float(text()?.parse::<f64>().map_err(|_| invalid)? as f32, out),
            Kind::Double => value::float(text()?.parse::<f64>().map_err(|_| invalid)?, out),
            Kind::Timestamp(_) => {
                out.extend([text()?, if bytes.starts_with(b"0000") { "" } else { "+00" }])
            }
            Kind::Inet6 => {
                out.push_str(&text()?.parse::<Ipv6Addr>().map_err(|_| invalid)?.to_string())
            }
            Kind::Date
            | Kind::Time(_)
            | Kind::DateTime(_)
            | Kind::Json
            | Kind::Uuid
            | Kind::Inet4 => return text(),
            kind => binary(kind, bytes, out)?,
        }
        Ok(out)
    }

    /// Returns an owned copy of the field in column `index`, decoding a binlog value to text.
    pub(crate) fn owned(&self, index: usize, field: &Field<'_>) -> Field<'static> {
        match field {
            Field::Absent => Field::Absent,
            Field::Null => Field::Null,
            Field::Text(text) => Field::Text(text.clone()),
            Field::Invalid(why) => Field::Invalid(*why),
            Field::Stored(bytes) => {
                let text =
                    self.stored_text(index, bytes, &mut Scratch::default()).map(str::to_owned);
                text.map_or_else(Field::Invalid, Field::Text)
            }
        }
    }

    /// Returns true for an old version of a row in a system-versioned table.
    #[inline]
    pub(crate) fn is_history(&self, fields: &[Field<'_>]) -> bool {
        // A current row ends at the greatest timestamp, in 2038 or in 2106, or at the greatest id.
        let is_current = |end: &[u8]| {
            end.get(..4).is_some_and(|head| matches!(head, [0x7F | 0xFF, 0xFF, 0xFF, 0xFF]))
        };
        matches!(self.row_end.and_then(|at| fields.get(at)), Some(Field::Stored(end)) if !is_current(end))
    }
}

/// Appends the text of a binary value whose encoding is the same in query results and in the binary
/// log.
fn binary(kind: &Kind, bytes: &[u8], out: &mut String) -> Parsed<()> {
    match kind {
        Kind::Bit(count) => value::bits(bytes, *count, out),
        Kind::Vector => value::vector(bytes, out)?,
        Kind::Binary(size) => value::hex(bytes, (*size).into(), out),
        _ => value::hex(bytes, 0, out),
    }
    Ok(())
}

/// An error message that explains why a row cannot be delivered. The message never includes column
/// values.
#[derive(Clone, Debug)]
pub(crate) struct RowError(pub(crate) String);

impl From<ValueError> for RowError {
    fn from(error: ValueError) -> Self {
        Self(match error {
            ValueError::Unrepresentable(column, _) => {
                format!(
                    "the value of column {column} cannot be represented in the configured modes"
                )
            }
            ValueError::SchemaMismatch(_) => {
                format!(
                    "{error}; BIGINT UNSIGNED above 2^63 needs bigint.unsigned.handling.mode=precise"
                )
            }
        })
    }
}

/// The field values of one row, with the layout needed to decode them for a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Image<'a> {
    pub(crate) layout: &'a Layout,
    pub(crate) fields: &'a [Field<'a>],
    /// The cell to report for a column that the row image omits.
    pub(crate) absent: Cell<'static>,
    /// Whether records encode dates as numbers. If so, an invalid date such as `0000-00-00` cannot
    /// be represented.
    pub(crate) has_modes: bool,
}

impl Image<'_> {
    #[inline]
    fn text<'s>(&'s self, index: usize, scratch: &'s mut Scratch) -> Result<Cell<'s>, RowError> {
        let text = match self.fields.get(index) {
            Some(Field::Stored(bytes)) => self.layout.stored_text(index, bytes, scratch),
            Some(Field::Text(text)) => Ok(text.as_str()),
            Some(Field::Invalid(why)) => Err(*why),
            Some(Field::Null) => return Ok(Cell::Null),
            Some(Field::Absent) | None => return Ok(self.absent),
        };
        text.map(Cell::Text).map_err(|Malformed(why)| {
            let name = &self.layout.definition.columns[index].name;
            RowError(format!("the value of column {name} cannot be read: {why}"))
        })
    }

    /// Returns 1970-01-01 if `cell` is an invalid date such as `0000-00-00`, and `None` otherwise.
    /// Debezium makes the same substitution.
    fn epoch_for(&self, index: usize, cell: Cell<'_>) -> Option<Cell<'static>> {
        let epoch = match self.layout.definition.columns[index].kind {
            Kind::Date => "1970-01-01",
            Kind::DateTime(_) | Kind::Timestamp(_) => "1970-01-01 00:00:00",
            _ => return None,
        };
        let is_invalid = |text: &str| {
            text.get(..10).is_none_or(|date| date.parse::<jiff::civil::Date>().is_err())
        };
        matches!(cell, Cell::Text(text) if is_invalid(text)).then_some(Cell::Text(epoch))
    }
}

impl SourceRow for Image<'_> {
    fn size(self) -> usize {
        self.fields.iter().map(Field::size).sum()
    }

    fn values(self) -> impl std::fmt::Debug {
        self.fields
    }

    fn fault(RowError(cause): RowError, _: &SourceSettings) -> RowFault {
        RowFault { cause, fix: "stop capturing the column or the table".into() }
    }
}

impl Row for Image<'_> {
    type Error = RowError;

    #[inline]
    fn cell<'s>(&'s self, index: usize, scratch: &'s mut Scratch) -> Result<Cell<'s>, RowError> {
        let cell = self.text(index, scratch)?;
        let column = &self.layout.definition.columns[index];
        Ok(match self.has_modes.then(|| self.epoch_for(index, cell)).flatten() {
            // Only the zero value of a TIMESTAMP is invalid, and no other value is the epoch.
            Some(epoch) if !column.is_nullable && matches!(column.kind, Kind::Timestamp(_)) => {
                epoch
            }
            // The column becomes null or the epoch, as in Debezium, and `hw.states` lists it.
            Some(_) => Cell::Unavailable,
            None => cell,
        })
    }

    fn key_cell<'s>(
        &'s self,
        index: usize,
        scratch: &'s mut Scratch,
    ) -> Result<Cell<'s>, RowError> {
        let cell = self.text(index, scratch)?;
        Ok(self.has_modes.then(|| self.epoch_for(index, cell)).flatten().unwrap_or(cell))
    }
}
