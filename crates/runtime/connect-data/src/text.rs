//! Formats values as text, either in Connect's format (used by the header converter) or in Java's
//! (used by the string converter). Also quotes row data and names in messages.

mod message;

use std::fmt::Write;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::date_format::DateFormat;
use crate::error::DataError;
use crate::float_text;
use crate::logical::DAY;
use crate::value::Value;
pub use message::{
    ROW_DATA_HIDDEN, ROW_DATA_START, ends_in_row_data, hide_row_data, row_data, shell_word,
    show_row_data,
};

/// The text formats of dates and times.
pub(crate) struct Forms {
    pub(crate) date: DateFormat,
    pub(crate) time: DateFormat,
    pub(crate) timestamp: DateFormat,
    java: DateFormat,
}

/// The parsed date, time and timestamp patterns. Always `Some` in practice, because the patterns
/// are constants that a test checks.
pub(crate) static FORMS: LazyLock<Option<Forms>> = LazyLock::new(|| {
    let form = |pattern| DateFormat::new(pattern).ok();
    Some(Forms {
        date: form("yyyy-MM-dd")?,
        time: form("HH:mm:ss.SSS'Z'")?,
        timestamp: form("yyyy-MM-dd'T'HH:mm:ss.SSS'Z'")?,
        java: form("EEE MMM dd HH:mm:ss zzz yyyy")?,
    })
});

/// Formats a value as Connect does: lists in brackets, maps in braces, and nested strings in
/// quotes.
///
/// # Errors
/// Fails if a date cannot be formatted.
pub fn of(value: &Value) -> Result<String, DataError> {
    let mut text = String::new();
    append(&mut text, value, false)?;
    Ok(text)
}

/// Appends a value to `out`. `embedded` is true for a value nested in another.
fn append(out: &mut String, value: &Value, embedded: bool) -> Result<(), DataError> {
    if append_scalar(out, value) {
        return Ok(());
    }

    match value {
        Value::Null => out.push_str("null"),
        Value::String(text) if embedded => {
            quote(out, &text.replace('\\', "\\\\").replace('"', "\\\""))
        }
        Value::String(text) => out.push_str(text),
        Value::Bytes(bytes) if embedded => quote(out, &STANDARD.encode(bytes)),
        Value::Bytes(bytes) => out.push_str(&STANDARD.encode(bytes)),
        Value::Moment(ms) => out.push_str(&format_time(*ms)?),
        Value::Array(items) => {
            append_list(out, "[]", ",", items.iter(), |out, item| append(out, item, true))?
        }
        Value::Map(entries) => append_list(out, "{}", ",", entries.iter(), |out, (key, value)| {
            append(out, key, true)?;
            out.push(':');
            append(out, value, true)
        })?,
        Value::Struct(row) => append_list(out, "{}", ",", row.entries(), |out, (field, value)| {
            append(out, &Value::String(field.name.clone()), true)?;
            out.push(':');
            let value = if value.is_null() { field.schema.default_value() } else { value };
            append(out, value, true)
        })?,
        _ => {}
    }
    Ok(())
}

fn quote(out: &mut String, text: &str) {
    let _ = write!(out, "\"{text}\"");
}

/// Appends a number or boolean, whose text is the same in Connect's and Java's formats. Returns
/// false for any other value.
fn append_scalar(out: &mut String, value: &Value) -> bool {
    let _ = match value {
        Value::Boolean(value) => write!(out, "{value}"),
        Value::Int8(value) => write!(out, "{value}"),
        Value::Int16(value) => write!(out, "{value}"),
        Value::Int32(value) => write!(out, "{value}"),
        Value::Int64(value) => write!(out, "{value}"),
        Value::Float32(value) => write!(out, "{}", float_text::of_f32(*value)),
        Value::Float64(value) => write!(out, "{}", float_text::of_f64(*value)),
        Value::Decimal(value) => write!(out, "{value}"),
        _ => return false,
    };
    true
}

/// Formats Unix milliseconds as Connect does: as a time of day if before 1970-01-02, as a date if
/// exactly midnight, and otherwise as a timestamp.
fn format_time(ms: i64) -> Result<String, DataError> {
    let form = FORMS.as_ref().map(|forms| {
        if ms < DAY {
            &forms.time
        } else if ms % DAY == 0 {
            &forms.date
        } else {
            &forms.timestamp
        }
    });
    form.and_then(|form| form.format(ms)).ok_or_else(out_of_range)
}

fn out_of_range() -> DataError {
    DataError::unfit("the timestamp is outside the years 1583 to 9999")
}

/// Formats a value as Java's `toString` does.
///
/// # Errors
/// Fails for bytes, for which Java would print only the array's address, and for a date that cannot
/// be formatted.
pub fn java(value: &Value) -> Result<String, DataError> {
    let mut text = String::new();
    append_java(&mut text, value)?;
    Ok(text)
}

fn append_java(out: &mut String, value: &Value) -> Result<(), DataError> {
    if append_scalar(out, value) {
        return Ok(());
    }

    match value {
        Value::Null => out.push_str("null"),
        Value::String(text) => out.push_str(text),
        Value::Moment(ms) => {
            let text = FORMS.as_ref().and_then(|forms| forms.java.format(*ms));
            out.push_str(&text.ok_or_else(out_of_range)?);
        }
        Value::Array(items) => append_list(out, "[]", ", ", items.iter(), append_java)?,
        Value::Map(entries) => {
            append_list(out, "{}", ", ", entries.iter(), |out, (key, value)| {
                append_java(out, key)?;
                out.push('=');
                append_java(out, value)
            })?
        }
        Value::Struct(row) => {
            out.push_str("Struct");
            let given = row.entries().filter(|(_, value)| !value.is_null());
            append_list(out, "{}", ",", given, |out, (field, value)| {
                out.push_str(&field.name);
                out.push('=');
                append_java(out, value)
            })?;
        }
        _ => {
            return Err(DataError::unfit(
                "bytes cannot be converted to text (Kafka Connect would write their memory address)",
            ));
        }
    }
    Ok(())
}

/// Appends `items`, separated by `separator` and enclosed in the two characters of `brackets`.
fn append_list<T>(
    out: &mut String,
    brackets: &str,
    separator: &str,
    items: impl Iterator<Item = T>,
    mut append_item: impl FnMut(&mut String, T) -> Result<(), DataError>,
) -> Result<(), DataError> {
    let (open, close) = brackets.split_at(1);
    out.push_str(open);
    for (index, part) in items.enumerate() {
        if index > 0 {
            out.push_str(separator);
        }
        append_item(out, part)?;
    }
    out.push_str(close);
    Ok(())
}
