//! Writes parsed statements back as SQL that strict parsing reads identically.

use super::{Columns, Literal, RowStatement, WrittenColumn};
use crate::Verb;

impl RowStatement<'_> {
    /// Returns the statement as SQL.
    pub fn to_sql(&self) -> String {
        let table = format!("{}.{}", name(&self.owner), name(&self.table));
        let condition = condition(&self.before, self.row_id.as_deref());
        match self.verb {
            Verb::Insert => {
                let pairs = self.after.iter().map(|(column, value)| (name(column), literal(value)));
                let (names, values): (Vec<_>, Vec<_>) = pairs.unzip();
                format!("insert into {table}({}) values ({})", names.join(","), values.join(","))
            }
            Verb::Update => {
                format!("update {table} set {}{condition}", equations(&self.after).join(", "))
            }
            Verb::Delete => format!("delete from {table}{condition}"),
        }
    }
}

impl WrittenColumn<'_> {
    /// Returns a PL/SQL block that only selects this column's locator.
    pub(crate) fn to_sql(&self) -> String {
        let Self { column, row } = self;
        let column = name(column);
        let owner = name(&row.owner);
        let table = name(&row.table);
        let condition = condition(&row.before, row.row_id.as_deref());
        format!(
            "declare begin select {column} into loc from {owner}.{table}{condition} for update;"
        )
    }
}

fn condition(columns: &Columns<'_>, row_id: Option<&str>) -> String {
    let mut terms = equations(columns);
    terms.extend(row_id.map(|row_id| format!("ROWID = {}", quoted(row_id))));
    if terms.is_empty() { String::new() } else { format!(" where {}", terms.join(" and ")) }
}

fn equations(columns: &Columns<'_>) -> Vec<String> {
    columns.iter().map(|(column, value)| format!("{} = {}", name(column), literal(value))).collect()
}

fn literal(value: &Literal<'_>) -> String {
    match value {
        Literal::Null => "NULL".to_owned(),
        Literal::Unsupported => "Unsupported Type".to_owned(),
        Literal::Text(text) => quoted(text),
        Literal::National(text) => {
            let escaped: String = text.encode_utf16().map(|unit| format!("\\{unit:04X}")).collect();
            call("UNISTR", &escaped, None)
        }
        Literal::Date { value, mask } => call("TO_DATE", value, Some(mask)),
        Literal::Timestamp { value, mask } => call("TO_TIMESTAMP", value, mask.as_deref()),
        Literal::TimestampTz { value, mask } => call("TO_TIMESTAMP_TZ", value, mask.as_deref()),
        Literal::YearToMonth(text) => call("TO_YMINTERVAL", text, None),
        Literal::DayToSecond(text) => call("TO_DSINTERVAL", text, None),
        Literal::Raw(hex) => call("HEXTORAW", hex, None),
        Literal::EmptyClob => "EMPTY_CLOB()".to_owned(),
        Literal::EmptyBlob => "EMPTY_BLOB()".to_owned(),
        Literal::Json(inner) => format!("/* JSON */ {}", literal(inner)),
        Literal::Other(text) => text.to_string(),
    }
}

fn call(function: &str, value: &str, mask: Option<&str>) -> String {
    let mask = mask.map(|mask| format!(", {}", quoted(mask))).unwrap_or_default();
    format!("{function}({}{mask})", quoted(value))
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn name(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}
