//! The functions that a query may call. Times and intervals in tables are stored as text in the
//! formats of a capture session, so conversions return their input.

use super::relation::Environment;
use crate::tns::datatype::rowid;
use crate::{Ora, Value};

/// Checks a call when it is parsed, so that a query without rows fails too.
pub(super) fn check(name: &str, arguments: usize) -> Result<(), Ora> {
    let allowed = match name {
        "TRIM" | "CAST" | "RAWTOHEX" | "HEXTORAW" | "CHARTOROWID" | "TO_CLOB" | "XMLSERIALIZE"
        | "SYS_EXTRACT_UTC" | "TIMESTAMP_TO_SCN" | "DBMS_LOB.GETLENGTH" => 1..=1,
        "TO_CHAR" | "TO_NUMBER" | "TO_DATE" | "TO_TIMESTAMP" => 1..=3,
        "SYS_CONTEXT" | "SUBSTR" => 2..=3,
        _ => return Err(Ora::new(904, format!("\"{name}\": invalid identifier"))),
    };
    allowed
        .contains(&arguments)
        .then_some(())
        .ok_or_else(|| Ora::new(909, "invalid number of arguments"))
}

pub(super) fn call(
    name: &str,
    arguments: &[Value],
    environment: &dyn Environment,
) -> Result<Value, Ora> {
    use Value::{Null, Number, Raw, Text};
    Ok(match (name, arguments) {
        (_, [Null, ..]) => Null,
        ("TRIM", [Text(text)]) => Text(text.trim().to_owned()),
        ("SUBSTR", [Text(text), Number(start), length @ ..]) => {
            let skipped = start.parse::<usize>().unwrap_or(1).saturating_sub(1);
            let taken = match length {
                [Number(length)] => length.parse().unwrap_or(0),
                _ => usize::MAX,
            };
            Text(text.chars().skip(skipped).take(taken).collect())
        }
        ("TO_NUMBER", [Text(digits)]) => Number(digits.clone()),
        ("TO_CHAR", [Text(text), Text(mask)]) if mask.contains("YYYY") => {
            Text(match (mask.starts_with('S'), text.strip_prefix('-')) {
                (true, None) => format!(" {text}"),
                (false, Some(unsigned)) => unsigned.to_owned(),
                _ => text.clone(),
            })
        }
        ("TO_CHAR" | "TO_CLOB" | "XMLSERIALIZE" | "CAST", [text @ Text(_), ..])
        | ("SYS_EXTRACT_UTC", [text]) => text.clone(),
        ("TO_DATE" | "TO_TIMESTAMP", [Text(text), Text(_)]) => Text(text.trim_start().to_owned()),
        ("RAWTOHEX", [Raw(bytes)]) => Text(base16ct::upper::encode_string(bytes)),
        ("HEXTORAW", [Text(digits)]) => Raw(base16ct::mixed::decode_vec(digits)
            .map_err(|_| Ora::new(1465, "invalid hex number"))?),
        ("CHARTOROWID", [Text(text)]) => {
            Raw(rowid::digits(text).ok_or_else(|| Ora::new(1410, "invalid ROWID"))?)
        }
        ("DBMS_LOB.GETLENGTH", [Text(text)]) => Number(text.encode_utf16().count().to_string()),
        ("DBMS_LOB.GETLENGTH", [Raw(bytes)]) => Number(bytes.len().to_string()),
        _ => return environment.call(name, arguments),
    })
}
