//! Rules for the captured tables: DOC-3 and 5 to 8. Each rule yields at most one finding, however
//! many tables violate it.

use highwater_connector::{Finding, Severity};
use highwater_oracle::engine::is_unsupported;
use highwater_oracle::schema::{ColumnType, KeySource};
use highwater_oracle::transaction::lob_assembler::LobMode;
use highwater_oracle::{Code, ColumnLayout, OracleError, SupplementalLogging, TableName};

use super::RuleInput;
use super::codes::{ADVICE, LOGGING, STOPS, TABLES};
use super::tables::Table;
use crate::statement::{joined, qualified, quoted};

/// Maximum number of tables named in a finding.
const MAX_NAMED_TABLES: usize = 20;

const SUSPENDED_REASON: &str = "these tables are not captured until this is fixed; the others are";

const UNREADABLE_REASON: &str = "LogMiner does not return readable changes for such tables";

/// A description of a table's problem, and its remedy.
type Violation = Option<(String, String)>;

/// A rule: severity, code, summary, reason, and the check of one table.
type Rule =
    (Severity, &'static str, &'static str, &'static str, fn(&RuleInput<'_>, &Table) -> Violation);

const RULES: [Rule; 8] = [
    (
        Severity::Error,
        LOGGING,
        "no supplemental logging",
        "the key of an updated row cannot be determined",
        |input, table| logs_only(SupplementalLogging::None, input, table),
    ),
    (
        Severity::Warning,
        LOGGING,
        "supplemental logging of only the key",
        "updates do not include unchanged columns",
        |input, table| logs_only(SupplementalLogging::PrimaryKey, input, table),
    ),
    (Severity::Error, TABLES, "unsupported types", UNREADABLE_REASON, unsupported),
    (Severity::Error, TABLES, "names longer than 30 characters", UNREADABLE_REASON, long_names),
    (
        Severity::Error,
        TABLES,
        "RAW columns larger than 4000 bytes",
        "LogMiner returns such values in pieces, which the connector does not reassemble",
        extended_raw_columns,
    ),
    (Severity::Error, Code::Decode.text(), "no usable key", STOPS, keyless),
    (
        Severity::Warning,
        ADVICE,
        "row movement with ROWID as the key",
        "the key of a row changes when the row moves",
        moving_row_ids,
    ),
    (
        Severity::Note,
        ADVICE,
        "large objects",
        "cdc.lob.mode controls how large objects are delivered",
        large_objects,
    ),
];

pub(super) fn findings(input: &RuleInput<'_>) -> Vec<Finding> {
    match input.facts.tables.as_deref() {
        None => Vec::new(),
        Some([]) => vec![no_tables()],
        Some(tables) => RULES.iter().filter_map(|rule| apply(rule, input, tables)).collect(),
    }
}

fn no_tables() -> Finding {
    let what = "no table visible to the user matches cdc.tables.include after cdc.tables.exclude is applied";
    let remedy =
        "use patterns that match the full name PDB.OWNER.TABLE, or OWNER.TABLE without containers";
    Finding::new(
        Severity::Warning,
        TABLES,
        what,
        "nothing is captured until a matching table is created",
        remedy,
    )
}

fn apply(
    &(severity, code, what, reason, test): &Rule,
    input: &RuleInput<'_>,
    tables: &[Table],
) -> Option<Finding> {
    // A connector that has already started can suspend such a table and capture the others, so the
    // error becomes a warning.
    let is_suspended = severity == Severity::Error
        && code != TABLES
        && input.stored.is_some()
        && input.settings.lets_tables_wait();
    let (severity, reason) =
        if is_suspended { (Severity::Warning, SUSPENDED_REASON) } else { (severity, reason) };

    let mut faults = tables.iter().filter_map(|table| test(input, table));
    let (named, mut remedies): (Vec<_>, Vec<_>) = faults.by_ref().take(MAX_NAMED_TABLES).unzip();
    remedies.dedup();
    let count = named.len() + faults.count();
    let more = if count > MAX_NAMED_TABLES { ", …" } else { "" };
    let what = format!("{what} in {count} of {} tables: {}{more}", tables.len(), named.join(", "));
    (count > 0).then(|| Finding::new(severity, code, what, reason, remedies.join("\n")))
}

/// Returns a violation if the table's effective supplemental logging level is exactly `level`.
fn logs_only(level: SupplementalLogging, input: &RuleInput<'_>, table: &Table) -> Violation {
    // The higher of the table's and the database's levels applies.
    let logged = match (table.layout.logging, input.facts.logging?) {
        (SupplementalLogging::None, database_level)
        | (_, database_level @ SupplementalLogging::All) => database_level,
        (table_level, _) => table_level,
    };
    let name = &table.layout.name;
    (logged == level)
        .then(|| (name.to_string(), alter(input, name, "ADD SUPPLEMENTAL LOG DATA (ALL) COLUMNS")))
}

fn alter(input: &RuleInput<'_>, table: &TableName, how: &str) -> String {
    let pdb = table.pdb.as_deref().filter(|_| input.facts.is_cdb_root());
    let enter = pdb.map(|pdb| format!("ALTER SESSION SET CONTAINER = {};\n", quoted(pdb)));
    format!("{}ALTER TABLE {} {how};", enter.unwrap_or_default(), qualified(table))
}

/// Returns a violation that names the table and its columns for which `is_at_fault` is true.
/// Returns `None` if there are no such columns.
fn columns(table: &Table, remedy: &str, is_at_fault: impl Fn(&ColumnLayout) -> bool) -> Violation {
    let found: Vec<_> = table.layout.columns.iter().filter(|it| is_at_fault(it)).collect();
    let names = joined(found.iter().map(|it| format!("{} {}", it.name, it.type_name)), ", ");
    (!found.is_empty()).then(|| (format!("{} ({names})", table.layout.name), remedy.to_owned()))
}

fn is_excluded(input: &RuleInput<'_>, table: &Table, column: &str) -> bool {
    input.settings.tables.columns.excludes(&table.layout.name, column)
}

fn unsupported(input: &RuleInput<'_>, table: &Table) -> Violation {
    let remedy = "change the columns, or list the tables in cdc.tables.exclude; for types other than \
                  BOOLEAN, JSON and VECTOR, listing the columns in cdc.columns.exclude is enough; \
                  for BOOLEAN, set cdc.lob.mode=reselect and cdc.on.decode.error=fail";
    columns(table, remedy, |column| {
        let is_queried =
            column.column_type() == ColumnType::Boolean && input.settings.captures_booleans();

        column.column_type() != ColumnType::Raw
            && !is_queried
            && is_unsupported(column, is_excluded(input, table, &column.name))
    })
}

fn long_names(_: &RuleInput<'_>, table: &Table) -> Violation {
    let name = &table.layout.name;
    let remedy = "shorten the names, or list the tables in cdc.tables.exclude";
    let is_long = highwater_oracle::engine::is_too_long_for_logminer;
    let own = is_long(&name.table).then(|| (name.to_string(), remedy.to_owned()));
    columns(table, remedy, |column| is_long(&column.name)).or(own)
}

fn extended_raw_columns(input: &RuleInput<'_>, table: &Table) -> Violation {
    columns(table, "convert the columns to BLOB, or list them in cdc.columns.exclude", |column| {
        column.column_type() == ColumnType::Raw
            && is_unsupported(column, is_excluded(input, table, &column.name))
    })
}

fn key(input: &RuleInput<'_>, table: &Table) -> Result<KeySource, OracleError> {
    Ok(input
        .settings
        .keys
        .choose(&table.layout, |column| is_excluded(input, table, column))?
        .source)
}

fn keyless(input: &RuleInput<'_>, table: &Table) -> Violation {
    let remedy = match input.settings.keys.choose(&table.layout, |_| false) {
        Ok(_) => {
            "stop excluding or masking the key column, or specify another key in cdc.key.columns"
        }
        Err(_) => "add a primary key, specify a key in cdc.key.columns, or set cdc.key.missing",
    };
    key(input, table).err().map(|error| (error.what, remedy.to_owned()))
}

fn moving_row_ids(input: &RuleInput<'_>, table: &Table) -> Violation {
    let name = &table.layout.name;
    let moves = table.has_row_movement && key(input, table) == Ok(KeySource::RowId);
    moves.then(|| (name.to_string(), alter(input, name, "DISABLE ROW MOVEMENT")))
}

fn large_objects(input: &RuleInput<'_>, table: &Table) -> Violation {
    let effect = match input.settings.lobs.mode {
        LobMode::Skip => "set cdc.lob.mode if you need these values; records currently omit them",
        LobMode::Inline => {
            "set cdc.lob.mode=reselect if applications edit parts of these values; such an edit is marked unavailable"
        }
        LobMode::Reselect => {
            "no action is needed; a value that is incomplete in the redo is read from its table"
        }
    };
    columns(table, effect, |it| it.column_type().is_lob() && !is_excluded(input, table, &it.name))
}
