//! The decoder behind `highwater oracle decode`: reads a LogMiner row as one JSON line, and writes
//! the parsed result as another.

use serde_json::{Map, Value, json};

use super::error::StatementError;
use super::{
    Columns, Literal, LobPiece, Quoting, WrittenColumn, WrittenRow, read_ddl, read_lob, read_row,
    read_string_begin, read_string_write, read_xml_begin, read_xml_write,
};
use crate::Verb;

/// Decodes one row.
///
/// `line` is a JSON object with `sql` (or `csf_parts`, the texts of continued rows), `op_code`, and
/// an `id` that is echoed. The result holds the parsed row, or an `error` with `code`, `message`
/// and `at`. `at` is a byte offset into the SQL, or into the line if that is not JSON.
#[must_use]
pub fn decode_line(line: &str, quoting: Quoting) -> String {
    let value = serde_json::from_str::<Value>(line);
    let mut answer = Map::new();
    let id = value.as_ref().ok().and_then(|value| value.get("id")).cloned();
    answer.insert("id".to_owned(), id.unwrap_or_default());
    match value.map_err(|error| DecodeFault::line(&error)).and_then(|value| decode(&value, quoting))
    {
        Ok(read) => answer.extend(read),
        Err(fault) => drop(answer.insert("error".to_owned(), fault.json())),
    }
    Value::Object(answer).to_string()
}

/// The reason why a line could not be decoded.
struct DecodeFault {
    code: &'static str,
    message: String,
    at: usize,
}

impl DecodeFault {
    /// Converts the syntax error of an input line that is not valid JSON. The message gives a
    /// position and quotes no value.
    fn line(error: &serde_json::Error) -> Self {
        let at = error.column().saturating_sub(1);
        Self { code: "no_json", message: format!("the line is not valid JSON: {error}"), at }
    }

    fn member(code: &'static str, message: &str) -> Self {
        Self { code, message: message.to_owned(), at: 0 }
    }

    fn json(&self) -> Value {
        json!({ "code": self.code, "message": self.message, "at": self.at })
    }
}

impl From<StatementError> for DecodeFault {
    fn from(error: StatementError) -> Self {
        let message = format!("expected {}", error.expected);
        Self { code: error.kind.text(), message, at: error.at }
    }
}

type Members = Map<String, Value>;

fn decode(line: &Value, quoting: Quoting) -> Result<Members, DecodeFault> {
    let sql = sql(line)
        .ok_or_else(|| DecodeFault::member("no_sql", "the line has no string field sql"))?;
    let code = line.get("op_code").and_then(Value::as_u64);
    let code = code.ok_or_else(|| {
        DecodeFault::member("no_op_code", "the line has no numeric field op_code")
    })?;
    // The numbers are LogMiner's `OPERATION_CODE` values.
    Ok(match code {
        1 => row(&sql, quoting, Verb::Insert)?,
        2 => row(&sql, quoting, Verb::Delete)?,
        3 => row(&sql, quoting, Verb::Update)?,
        5 => ddl(&sql)?,
        9 if sql.is_empty() => bare("lob_locator"),
        9 | 10 | 11 | 28 | 29 => lob(&sql, code)?,
        68 => column("xml_begin", "xml", read_xml_begin(&sql)?),
        70 => xml_write(&sql)?,
        91 => column("str32k_begin", "str32k", read_string_begin(&sql)?),
        92 => string_write(&sql)?,
        _ => bare(unparsed_operation_name(code)),
    })
}

/// Returns a row's SQL, or the joined SQL of continued rows. Null counts as empty.
fn sql(line: &Value) -> Option<String> {
    if let Some(parts) = line.get("csf_parts") {
        return parts.as_array()?.iter().map(Value::as_str).collect();
    }
    match line.get("sql")? {
        Value::Null => Some(String::new()),
        sql => sql.as_str().map(str::to_owned),
    }
}

/// Returns the name of an operation code whose SQL is not parsed.
const fn unparsed_operation_name(code: u64) -> &'static str {
    match code {
        0 => "internal",
        6 => "start",
        7 => "commit",
        25 => "select_for_update",
        34 => "missing_scn",
        36 => "rollback",
        71 => "xml_end",
        93 => "str32k_end",
        255 => "unsupported",
        _ => "other",
    }
}

/// Returns the JSON members that every decoded line has. The row values and the ROWID are initially
/// null.
fn members(op: &str, owner: Option<&str>, table: Option<&str>) -> Members {
    let mut members = Members::new();
    members.insert("op".to_owned(), op.into());
    members.insert("owner".to_owned(), owner.into());
    members.insert("table".to_owned(), table.into());
    for name in ["before", "after", "where_rowid"] {
        members.insert(name.to_owned(), Value::Null);
    }
    members
}

fn bare(op: &str) -> Members {
    members(op, None, None)
}

fn row(sql: &str, quoting: Quoting, verb: Verb) -> Result<Members, DecodeFault> {
    let row = read_row(sql, quoting)?;
    if row.verb != verb {
        return Err(
            StatementError::unexpected(0, "a statement that matches the operation code").into()
        );
    }

    let op = match verb {
        Verb::Insert => "insert",
        Verb::Delete => "delete",
        Verb::Update => "update",
    };
    let mut members = members(op, Some(&row.owner), Some(&row.table));
    if verb != Verb::Insert {
        members.insert("before".to_owned(), columns(&row.before));
    }
    if verb != Verb::Delete {
        members.insert("after".to_owned(), columns(&row.after));
    }
    members.insert("where_rowid".to_owned(), row.row_id.as_deref().into());
    Ok(members)
}

fn columns(columns: &Columns<'_>) -> Value {
    columns.iter().map(|(name, value)| (name.clone().into_owned(), literal(value))).collect()
}

fn literal(value: &Literal<'_>) -> Value {
    let call = |name: &str, value: &str| json!({ "fn": name, "v": value });
    let masked = |name: &str, value: &str, mask: Option<&str>| match mask {
        Some(mask) => json!({ "fn": name, "v": value, "fmt": mask }),
        None => call(name, value),
    };
    match value {
        Literal::Null => Value::Null,
        Literal::Unsupported => json!({ "unsupported": true }),
        Literal::Text(text) => text.as_ref().into(),
        Literal::National(text) => call("UNISTR", text),
        Literal::Date { value, mask } => masked("TO_DATE", value, Some(mask)),
        Literal::Timestamp { value, mask } => masked("TO_TIMESTAMP", value, mask.as_deref()),
        Literal::TimestampTz { value, mask } => masked("TO_TIMESTAMP_TZ", value, mask.as_deref()),
        Literal::YearToMonth(value) => call("TO_YMINTERVAL", value),
        Literal::DayToSecond(value) => call("TO_DSINTERVAL", value),
        Literal::Raw(hex) => json!({ "fn": "HEXTORAW", "hex": hex }),
        Literal::EmptyClob => json!({ "fn": "EMPTY_CLOB" }),
        Literal::EmptyBlob => json!({ "fn": "EMPTY_BLOB" }),
        Literal::Json(value) => hinted(literal(value)),
        Literal::Other(text) => json!({ "raw": text }),
    }
}

fn hinted(value: Value) -> Value {
    let mut members = match value {
        Value::Object(members) => members,
        plain => Members::from_iter([("v".to_owned(), plain)]),
    };
    members.insert("hint".to_owned(), "JSON".into());
    members.into()
}

/// Returns the JSON output for a redo row that writes a large object, XML document or extended
/// string. The output identifies the table row, and includes `details` as an additional field.
fn written(op: &str, row: Option<&WrittenRow<'_>>, details: (&str, Value)) -> Members {
    let owner = row.map(|row| row.owner.as_ref());
    let mut members = members(op, owner, row.map(|row| row.table.as_ref()));
    if let Some(row) = row {
        members.insert("before".to_owned(), columns(&row.before));
        members.insert("where_rowid".to_owned(), row.row_id.as_deref().into());
    }
    members.insert(details.0.to_owned(), details.1);
    members
}

fn column(op: &str, member: &str, begun: WrittenColumn<'_>) -> Members {
    written(op, Some(&begun.row), (member, json!({ "column": begun.column })))
}

fn lob(sql: &str, code: u64) -> Result<Members, DecodeFault> {
    let lob = read_lob(sql)?;
    let mut details = Members::from_iter([("column".to_owned(), lob.column.as_deref().into())]);
    let (op, codes) = match &lob.piece {
        LobPiece::Locator => ("lob_locator", 9..=9),
        LobPiece::Write { data, amount, offset } => {
            details.extend([data_member(data)]);
            details.extend(numbers([("amount", *amount), ("offset", *offset)]));
            ("lob_write", 10..=10)
        }
        LobPiece::Trim { length } => {
            details.extend(numbers([("length", *length)]));
            ("lob_trim", 11..=11)
        }
        LobPiece::Erase { amount, offset } => {
            details.extend(numbers([("amount", *amount), ("offset", *offset)]));
            ("lob_erase", 28..=29)
        }
    };
    if !codes.contains(&code) {
        return Err(StatementError::unexpected(0, "a block that matches the operation code").into());
    }

    let mut members = written(op, lob.row.as_ref(), ("lob", details.into()));
    if lob.piece.amount_differs() {
        members.insert("check".to_owned(), "amount_mismatch".into());
    }
    Ok(members)
}

fn numbers<const N: usize>(numbers: [(&str, u64); N]) -> impl Iterator<Item = (String, Value)> {
    numbers.into_iter().map(|(name, number)| (name.to_owned(), number.into()))
}

fn data_member(data: &Literal<'_>) -> (String, Value) {
    match data {
        Literal::Raw(hex) => ("hex".to_owned(), hex.as_ref().into()),
        Literal::Text(text) | Literal::National(text) => ("data".to_owned(), text.as_ref().into()),
        _ => ("data".to_owned(), Value::Null),
    }
}

fn piece(op: &str, member: &str, data: &Literal<'_>, amount: Option<u64>) -> Members {
    let details = [data_member(data), ("amount".to_owned(), amount.into())];
    written(op, None, (member, Value::Object(Members::from_iter(details))))
}

fn xml_write(sql: &str) -> Result<Members, DecodeFault> {
    let read = read_xml_write(sql)?;
    Ok(piece("xml_write", "xml", &read.data, read.amount))
}

fn string_write(sql: &str) -> Result<Members, DecodeFault> {
    let read = read_string_write(sql)?;
    Ok(piece("str32k_write", "str32k", &Literal::Text(read.text), read.amount))
}

fn ddl(sql: &str) -> Result<Members, DecodeFault> {
    let head = read_ddl(sql)?;
    let mut members = members("ddl", head.owner.as_deref(), head.table.as_deref());
    members.insert("ddl_kind".to_owned(), head.kind.text().into());
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(line: &str) -> Value {
        serde_json::from_str(&decode_line(line, Quoting::Strict)).unwrap()
    }

    #[test]
    fn a_line_that_cannot_be_read_gets_an_error() {
        for (line, code, at) in [
            ("", "no_json", 0),
            ("{\"id\":\"a\",", "no_json", 9),
            ("[1]", "no_sql", 0),
            ("{\"op_code\":1}", "no_sql", 0),
            ("{\"sql\":7,\"op_code\":1}", "no_sql", 0),
            ("{\"csf_parts\":[\"a\",1],\"op_code\":1}", "no_sql", 0),
            ("{\"sql\":\"x\",\"op_code\":-1}", "no_op_code", 0),
            ("{\"sql\":\"insert into nothing\",\"op_code\":1}", "unexpected_token", 12),
        ] {
            let error = &decoded(line)["error"];
            assert_eq!((&error["code"], &error["at"]), (&json!(code), &json!(at)), "{line}");
        }
    }

    #[test]
    fn id_is_echoed_even_with_an_error() {
        assert_eq!(decoded("{\"id\":[7]}")["id"], json!([7]));
        assert_eq!(decoded("{\"sql\":\"commit\",\"op_code\":7}")["id"], Value::Null);
    }

    #[test]
    fn sql_that_contradicts_the_op_code_is_rejected() {
        let delete = "delete from \\\"A\\\".\\\"B\\\" where ROWID = 'x'";
        let trim = "dbms_lob.trim(loc_c, 1);";
        for (sql, code) in [(delete, 1), (delete, 3), (trim, 10), (trim, 29), ("commit", 2)] {
            let line = format!("{{\"sql\":\"{sql}\",\"op_code\":{code}}}");
            assert_eq!(decoded(&line)["error"]["code"], "unexpected_token", "{line}");
        }
    }

    #[test]
    fn null_sql_is_accepted_only_for_operations_without_text() {
        for (code, op) in [(9, "lob_locator"), (71, "xml_end"), (93, "str32k_end")] {
            assert_eq!(decoded(&format!("{{\"sql\":null,\"op_code\":{code}}}"))["op"], op);
        }
        assert_eq!(decoded("{\"sql\":null,\"op_code\":1}")["error"]["code"], "unexpected_token");
    }

    #[test]
    fn binary_lob_data_is_shown_as_hex() {
        let line = r#"{"sql":" buf_b := HEXTORAW('0aff'); \n dbms_lob.write(loc_b, 2, 5, buf_b);","op_code":10}"#;
        let lob = json!({ "column": null, "hex": "0aff", "amount": 2, "offset": 5 });
        assert_eq!(decoded(line)["lob"], lob);
    }
}
