//! The flashback query that reads a table, and the decoding of its rows.

use highwater_oracle::delivery::{DATE_MASK, Form, TIMESTAMP_MASK, TIMESTAMP_TZ_MASK};
use highwater_oracle::schema::ColumnType;
use highwater_oracle::{ColumnLayout, ColumnValue, SessionError, TableRead, TableRow, TableRows};

use crate::cells::Cells;
use crate::statement::{Binds, Statement, any_of, joined, qualified, quoted};

/// Builds the query for the rows of a read, up to and including the key or ROWID `last`.
///
/// A query by key needs no end: it follows the key's index, and is closed when enough rows have
/// arrived.
pub(crate) fn query(
    read: &TableRead<'_>,
    last: Option<&[String]>,
    converts_national: bool,
) -> Statement {
    let mut binds = Binds::default();
    let table = format!("{} AS OF SCN {} T", qualified(read.table), binds.add(read.as_of));
    let mut conditions = conditions(read.rows, &mut binds);
    conditions.extend(last.map(|last| up_to(order_of(read), last, &mut binds)));
    let (hint, order) = match read.rows {
        TableRows::Behind { order: [], .. } => (String::new(), " ORDER BY ROWID".to_owned()),
        TableRows::Behind { order, .. } => {
            let key = joined(order.iter().map(|column| quoted(&column.name)), ", ");
            let hint = format!("/*+ FIRST_ROWS(1000) INDEX_ASC(T ({})) */ ", key.replace("*/", ""));
            // The select list has the key twice, so its bare name would be ambiguous (ORA-00960).
            let qualified = order.iter().map(|column| format!("T.{}", quoted(&column.name)));
            (hint, format!(" ORDER BY {}", joined(qualified, ", ")))
        }
        TableRows::Keyed(_) | TableRows::Meeting(_) | TableRows::At(_) => Default::default(),
    };
    let values =
        read.columns.iter().map(|column| value(column, read.large_max_bytes, converts_national));
    let columns = values.chain(order_of(read).iter().map(frontier)).chain([as_text("ROWID")]);
    let from = format!("{table} WHERE {}{order}", joined(conditions, " AND "));
    Statement::select(&format!("{hint}{}", joined(columns, ", ")), &from).with(binds)
}

const fn order_of<'a>(read: &TableRead<'a>) -> &'a [ColumnLayout] {
    match read.rows {
        TableRows::Behind { order, .. } => order,
        TableRows::Keyed(_) | TableRows::Meeting(_) | TableRows::At(_) => &[],
    }
}

fn conditions(rows: TableRows<'_>, binds: &mut Binds) -> Vec<String> {
    match rows {
        TableRows::Behind { order, frontier, condition, .. } => {
            let after_frontier = match (order, frontier.first()) {
                (_, None) => "1 = 1".to_owned(),
                ([], Some(row_id)) => format!("ROWID > {}", binds.add(&**row_id)),
                _ => {
                    let key = Vec::from_iter(order.iter().zip(frontier));
                    format!("{} AND {}", index_bound(&key, ">=", binds), after(&key, binds))
                }
            };
            [after_frontier]
                .into_iter()
                .chain(condition.map(|condition| format!("({condition})")))
                .collect()
        }
        TableRows::Keyed(key) => {
            key.iter().map(|(column, text)| compared((column, text), "=", binds)).collect()
        }
        TableRows::Meeting(condition) => vec![format!("({condition})")],
        TableRows::At(row_id) => vec![format!("ROWID = {}", binds.add(row_id))],
    }
}

/// Builds the condition for rows up to and including `last`. It negates the condition that starts
/// the next range, so that every row is in exactly one of the two ranges.
fn up_to(order: &[ColumnLayout], last: &[String], binds: &mut Binds) -> String {
    if let ([], [row_id]) = (order, last) {
        return format!("ROWID <= {}", binds.add(&**row_id));
    }
    let key = Vec::from_iter(order.iter().zip(last));
    format!("{} AND NOT {}", index_bound(&key, "<=", binds), after(&key, binds))
}

/// Builds a comparison on the key's first column, which limits the index range scan.
fn index_bound(key: &[(&ColumnLayout, &String)], operator: &str, binds: &mut Binds) -> String {
    joined(key.first().map(|first| compared(*first, operator, binds)), "")
}

/// Builds the condition for rows whose key is greater than `key`. Oracle has no `>` for tuples, so
/// the comparison is written column by column.
fn after(key: &[(&ColumnLayout, &String)], binds: &mut Binds) -> String {
    let above_at = |place: usize| {
        let term =
            |(nth, part): (usize, &_)| compared(*part, if nth < place { "=" } else { ">" }, binds);
        format!("({})", joined(key.iter().enumerate().take(place + 1).map(term), " AND "))
    };
    any_of((0..key.len()).map(above_at))
}

/// Builds a SQL comparison of a key column with a bind value. Dates use a format with a signed
/// year, so that BC dates compare in the right order.
fn compared((column, text): (&ColumnLayout, &String), operator: &str, binds: &mut Binds) -> String {
    let bind = binds.add(&**text);
    let value = match Form::of(column) {
        Form::Integer | Form::Decimal => format!("TO_NUMBER({bind})"),
        Form::Date => format!("TO_DATE({bind}, '{DATE_MASK}')"),
        Form::Timestamp => format!("TO_TIMESTAMP({bind}, '{TIMESTAMP_MASK}')"),
        Form::Raw => format!("HEXTORAW({bind})"),
        // A comparison with CHAR includes the padding blanks, which the text has.
        _ => bind,
    };
    format!("{} {operator} {value}", quoted(&column.name))
}

/// Returns the expression that renders a key column as the text that [`compared`] binds.
fn frontier(column: &ColumnLayout) -> String {
    let name = quoted(&column.name);
    match Form::of(column) {
        Form::Date => format!("TO_CHAR({name}, '{DATE_MASK}')"),
        Form::Timestamp => format!("TO_CHAR({name}, '{TIMESTAMP_MASK}')"),
        Form::Raw => format!("RAWTOHEX({name})"),
        _ => name,
    }
}

/// Returns the SELECT expression for a column.
///
/// Times are converted to text in LogMiner's format, because the driver would drop the time zone.
/// For a LOB, the length is selected first, to distinguish an empty value from NULL. The content of
/// a LOB longer than `max_length` is not selected.
fn value(column: &ColumnLayout, max_length: u64, converts_national: bool) -> String {
    let name = quoted(&column.name);
    let large = |lob: &str| {
        format!(
            "DBMS_LOB.GETLENGTH({lob}), CASE WHEN DBMS_LOB.GETLENGTH({lob}) <= {max_length} THEN {lob} END"
        )
    };
    let is_converted = converts_national && column.column_type().is_national();
    match Form::of(column) {
        Form::Text if is_converted || column.column_type() == ColumnType::Boolean => {
            format!("TO_CHAR({name})")
        }
        Form::Clob if is_converted => large(&format!("TO_CLOB({name})")),
        Form::Date => format!("TO_CHAR({name}, '{DATE_MASK}')"),
        Form::Timestamp | Form::LocalTimestamp => format!("TO_CHAR({name}, '{TIMESTAMP_MASK}')"),
        Form::ZonedTimestamp => format!("TO_CHAR({name}, '{TIMESTAMP_TZ_MASK}')"),
        Form::Float | Form::YearToMonth | Form::DayToSecond => format!("TO_CHAR({name})"),
        Form::Clob | Form::Blob => large(&name),
        Form::Xml => large(&format!("XMLSERIALIZE(CONTENT {name} AS CLOB)")),
        _ if matches!(column.column_type(), ColumnType::RowId | ColumnType::Urowid) => {
            as_text(&name)
        }
        _ => name,
    }
}

/// Casts a ROWID to text. `ROWIDTOCHAR` does not accept the longer ROWID of an index-organised
/// table.
fn as_text(row_id: &str) -> String {
    format!("CAST({row_id} AS VARCHAR2(4000))")
}

/// Decodes a result row. `forms` gives the representation in which each of the read's columns was
/// selected.
pub(crate) fn row(
    row: &mut Cells,
    read: &TableRead<'_>,
    forms: &[Form],
) -> Result<TableRow, SessionError> {
    let values = forms
        .iter()
        .map(|form| cell(row, *form, read.large_max_bytes))
        .collect::<Result<_, _>>()?;
    let mut frontier: Vec<_> =
        order_of(read).iter().map(|_| row.text()).collect::<Result<_, _>>()?;
    let row_id = row.text()?;
    if frontier.is_empty() {
        frontier.push(row_id.clone());
    }
    Ok(TableRow { values, row_id, frontier })
}

fn cell(row: &mut Cells, form: Form, max_length: u64) -> Result<ColumnValue, SessionError> {
    let length: Option<u64> = if form.is_large() { row.optional_number()? } else { None };
    let is_empty = length == Some(0);
    let (bytes_before, value) = match form {
        Form::Raw | Form::Blob => {
            (row.bytes, row.raw()?.or(is_empty.then(Vec::new)).map(ColumnValue::Bytes))
        }
        _ => (row.bytes, row.optional()?.or(is_empty.then(String::new)).map(ColumnValue::Text)),
    };
    // A CLOB's length is in characters, so check its bytes too.
    let is_too_large =
        length.is_some_and(|length| length.max((row.bytes - bytes_before) as u64) > max_length);
    Ok(if is_too_large { ColumnValue::TooLarge } else { value.unwrap_or(ColumnValue::Null) })
}
