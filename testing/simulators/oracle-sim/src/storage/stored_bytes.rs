//! Oracle's internal formats, which LogMiner shows when its dictionary does not fit the redo.
//!
//! The character sets are AL32UTF8 and AL16UTF16, and the database's time zone is UTC.

use highwater_oracle::schema::ColumnType as Declared;
use jiff::SignedDuration;
use jiff::civil::DateTime;

use crate::storage::column::Column;
use crate::storage::number;

impl Column {
    /// Returns the stored bytes of a value. A type whose format is not modelled has its text.
    pub(crate) fn stored_bytes(&self, text: &str) -> Vec<u8> {
        let bytes = match self.layout().column_type() {
            Declared::Number => number::encode(text),
            Declared::Nvarchar2 => Some(text.encode_utf16().flat_map(u16::to_be_bytes).collect()),
            Declared::Raw => base16ct::mixed::decode_vec(text).ok(),
            Declared::Date | Declared::Timestamp { .. } | Declared::TimestampWithLocalTimeZone => {
                text.parse().ok().map(moment)
            }
            Declared::TimestampWithTimeZone => zoned(text),
            _ => None,
        };
        bytes.unwrap_or_else(|| text.into())
    }
}

fn moment(at: DateTime) -> Vec<u8> {
    let year = [at.year() / 100, at.year() % 100].map(|part| (part + 100) as u8);
    let rest = [at.month(), at.day(), at.hour() + 1, at.minute() + 1, at.second() + 1];

    let mut bytes = [&year[..], &rest.map(i8::cast_unsigned)].concat();
    if at.subsec_nanosecond() != 0 {
        bytes.extend(at.subsec_nanosecond().to_be_bytes());
    }
    bytes
}

fn zoned(text: &str) -> Option<Vec<u8>> {
    let (local, zone) = text.rsplit_once(' ')?;
    let zone: i64 = zone.replace(':', "").parse().ok()?;
    let offset = SignedDuration::from_mins(zone / 100 * 60 + zone % 100);

    let mut bytes = moment(local.parse::<DateTime>().ok()? - offset);
    bytes.resize(11, 0);
    bytes.extend([(zone / 100 + 20) as u8, (zone % 100 + 60) as u8]);
    Some(bytes)
}
