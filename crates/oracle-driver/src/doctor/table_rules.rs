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
const NAMED: usize = 20;

const WAITS: &str = "these tables are not captured until this is fixed; the others are";

const IGNORED: &str = "LogMiner does not return readable changes for such tables";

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
        |case, table| logs_only(SupplementalLogging::None, case, table),
    ),
    (
        Severity::Warning,
        LOGGING,
        "supplemental logging of only the key",
        "updates do not include unchanged columns",
        |case, table| logs_only(SupplementalLogging::PrimaryKey, case, table),
    ),
    (Severity::Error, TABLES, "unsupported types", IGNORED, unsupported),
    (Severity::Error, TABLES, "names longer than 30 characters", IGNORED, long_names),
    (
        Severity::Error,
        TABLES,
        "RAW columns larger than 4000 bytes",
        "LogMiner returns such values in pieces, which the connector does not reassemble",
        extended,
    ),
    (Severity::Error, Code::Decode.text(), "no usable key", STOPS, keyless),
    (
        Severity::Warning,
        ADVICE,
        "row movement with ROWID as the key",
        "the key of a row changes when the row moves",
        moving,
    ),
    (
        Severity::Note,
        ADVICE,
        "large objects",
        "cdc.lob.mode controls how large objects are delivered",
        large,
    ),
];

pub(super) fn findings(case: &RuleInput<'_>) -> Vec<Finding> {
    match case.facts.tables.as_deref() {
        None => Vec::new(),
        Some([]) => vec![no_tables()],
        Some(tables) => RULES.iter().filter_map(|rule| apply(rule, case, tables)).collect(),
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
    case: &RuleInput<'_>,
    tables: &[Table],
) -> Option<Finding> {
    // A connector that has already started lets such a table wait.
    let waits = severity == Severity::Error
        && code != TABLES
        && case.stored.is_some()
        && case.settings.lets_tables_wait();
    let (severity, reason) = if waits { (Severity::Warning, WAITS) } else { (severity, reason) };
    let mut faults = tables.iter().filter_map(|table| test(case, table));
    let (named, mut remedies): (Vec<_>, Vec<_>) = faults.by_ref().take(NAMED).unzip();
    remedies.dedup();
    let count = named.len() + faults.count();
    let more = if count > NAMED { ", …" } else { "" };
    let what = format!("{what} in {count} of {} tables: {}{more}", tables.len(), named.join(", "));
    (count > 0).then(|| Finding::new(severity, code, what, reason, remedies.join("\n")))
}

fn logs_only(level: SupplementalLogging, case: &RuleInput<'_>, table: &Table) -> Violation {
    let logged = match (table.layout.logging, case.facts.logging?) {
        (SupplementalLogging::None, of_all) | (_, of_all @ SupplementalLogging::All) => of_all,
        (own, _) => own,
    };
    let name = &table.layout.name;
    (logged == level)
        .then(|| (name.to_string(), alter(case, name, "ADD SUPPLEMENTAL LOG DATA (ALL) COLUMNS")))
}

fn alter(case: &RuleInput<'_>, table: &TableName, how: &str) -> String {
    let pdb = table.pdb.as_deref().filter(|_| case.facts.is_cdb_root());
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

fn is_excluded(case: &RuleInput<'_>, table: &Table, column: &str) -> bool {
    case.settings.tables.columns.excludes(&table.layout.name, column)
}

fn unsupported(case: &RuleInput<'_>, table: &Table) -> Violation {
    let remedy = "change the columns, or list the tables in cdc.tables.exclude; for types other than \
                  BOOLEAN, JSON and VECTOR, listing the columns in cdc.columns.exclude is enough; \
                  for BOOLEAN, set cdc.lob.mode=reselect and cdc.on.decode.error=fail";
    columns(table, remedy, |column| {
        let is_queried =
            column.column_type() == ColumnType::Boolean && case.settings.captures_booleans();

        column.column_type() != ColumnType::Raw
            && !is_queried
            && is_unsupported(column, is_excluded(case, table, &column.name))
    })
}

fn long_names(_: &RuleInput<'_>, table: &Table) -> Violation {
    let name = &table.layout.name;
    let remedy = "shorten the names, or list the tables in cdc.tables.exclude";
    let is_long = highwater_oracle::engine::is_too_long_for_logminer;
    let own = is_long(&name.table).then(|| (name.to_string(), remedy.to_owned()));
    columns(table, remedy, |column| is_long(&column.name)).or(own)
}

fn extended(case: &RuleInput<'_>, table: &Table) -> Violation {
    columns(table, "convert the columns to BLOB, or list them in cdc.columns.exclude", |column| {
        column.column_type() == ColumnType::Raw
            && is_unsupported(column, is_excluded(case, table, &column.name))
    })
}

fn key(case: &RuleInput<'_>, table: &Table) -> Result<KeySource, OracleError> {
    Ok(case.settings.keys.choose(&table.layout, |column| is_excluded(case, table, column))?.source)
}

fn keyless(case: &RuleInput<'_>, table: &Table) -> Violation {
    let remedy = match case.settings.keys.choose(&table.layout, |_| false) {
        Ok(_) => {
            "stop excluding or masking the key column, or specify another key in cdc.key.columns"
        }
        Err(_) => "add a primary key, specify a key in cdc.key.columns, or set cdc.key.missing",
    };
    key(case, table).err().map(|error| (error.what, remedy.to_owned()))
}

fn moving(case: &RuleInput<'_>, table: &Table) -> Violation {
    let name = &table.layout.name;
    let moves = table.has_row_movement && key(case, table) == Ok(KeySource::RowId);
    moves.then(|| (name.to_string(), alter(case, name, "DISABLE ROW MOVEMENT")))
}

fn large(case: &RuleInput<'_>, table: &Table) -> Violation {
    let effect = match case.settings.lobs.mode {
        LobMode::Skip => "set cdc.lob.mode if you need these values; records currently omit them",
        LobMode::Inline => {
            "set cdc.lob.mode=reselect if applications edit parts of these values; such an edit is marked unavailable"
        }
        LobMode::Reselect => {
            "no action is needed; a value that is incomplete in the redo is read from its table"
        }
    };
    columns(table, effect, |it| it.column_type().is_lob() && !is_excluded(case, table, &it.name))
}
