//! Reads the definitions of the captured tables, for copies of the schema and lists of tables.
//!
//! `tables` needs only the views that a task reads. `objects` adds defaults, indexes, constraints
//! and the rest from inside each container, because the `CDB_` views lack the LONG columns.

mod objects;
mod tables;

use highwater_connector::definitions::{Definitions, Delivery, Detail, NOT_CAPTURED, Table};
use highwater_connector::{Dialect, Finding, Severity};
use highwater_oracle::SessionError;
use highwater_oracle::settings::Settings;

use crate::containers::Containers;
use crate::instance;
use crate::link::{Link, Login};
use crate::statement::{Statement, joined, quoted};

pub(crate) use objects::VIEWS;
pub(crate) use tables::read as tables;

/// The code of the warning about a column pattern.
const ADVICE: &str = "ORACLE_ADVICE";

/// Implements [`Sessions::definitions`](highwater_oracle::Sessions::definitions).
pub(crate) fn read(
    login: &Login,
    settings: &Settings,
    detail: Detail,
) -> Result<Definitions, SessionError> {
    let mut link = Link::open(login)?;
    let containers = Containers::read(&mut link)?;
    containers.check_named(&settings.database.pdbs)?;
    containers.check_open(&settings.database.pdbs)?;

    let mut definitions = Definitions::new(Dialect::Oracle, instance::database(&mut link)?.name);
    let mut all = tables(&mut link, &containers, settings)?;
    tables::add_keys(&mut link, &containers, settings, &mut all)?;

    // Enter each container in turn. Below `Detail::Tables`, columns and keys are enough.
    let groups = all.chunk_by_mut(|first, second| first.name.container == second.name.container);
    for tables in groups.filter(|_| detail >= Detail::Tables) {
        let container = tables.first().and_then(|table| table.name.container.clone());
        if let Some(pdb) = container.as_ref().filter(|_| containers.has_root) {
            link.execute(Statement::new(format!("ALTER SESSION SET CONTAINER = {}", quoted(pdb))))?;
            link.set_formats()?;
        }
        let is_common = containers.has_root;
        let source = objects::Source { link: &mut link, settings, container, is_common };
        objects::read(source, tables, &mut definitions, detail)?;
    }
    definitions.tables = all;
    Ok(definitions)
}

/// Returns a pattern without the escapes and the open qualifiers that the command line adds.
fn readable(pattern: &str) -> String {
    pattern.replace(r"([^.]*\.)?", "").replace(r"[^.]*\.", "").replace(r"\.", ".")
}

/// Names the patterns that select no table. Such a table may yet be created, so this is no error.
fn missing_tables(settings: &Settings, tables: &[Table]) -> Option<Finding> {
    let names: Vec<_> = tables.iter().map(|table| table.name.dotted()).collect();
    let unmatched = settings.tables.tables.unmatched(&names);
    let unmatched = joined(unmatched.into_iter().map(readable), ", ");
    (!unmatched.is_empty()).then(|| {
        Finding::new(
            Severity::Note,
            NOT_CAPTURED,
            format!("no captured table matches {unmatched}"),
            "nothing is delivered for that name until such a table is created",
            "correct the name if it is mistyped",
        )
    })
}

/// Returns the doctor's findings about columns that the redo lacks, and about patterns that match
/// nothing. `tables` is `None` if they could not be read.
pub(crate) fn findings(settings: &Settings, tables: Option<&[Table]>) -> Vec<Finding> {
    let filter = &settings.tables.columns;
    let reason = "the rule has no effect";
    let Some(tables) = tables else {
        let what = "the column patterns could not be compared with the tables";
        let reason = "a mistyped pattern hides nothing";
        let finding = Finding::new(Severity::Note, ADVICE, what, reason, "run the check again");
        return Vec::from_iter((!filter.is_empty()).then(|| finding.about("column.exclude.list")));
    };

    let columns =
        || tables.iter().flat_map(|table| table.columns.iter().map(move |it| (table, it)));
    // A pattern may leave out the container.
    let names = columns().filter(|_| !filter.is_empty()).flat_map(|(table, column)| {
        [table.name.dotted(), format!("{}.{}", table.name.schema, table.name.name)]
            .map(|table| format!("{table}.{}", column.name))
    });
    let names: Vec<_> = names.collect();
    let unmatched = filter.unmatched(&names).into_iter().map(|pattern| {
        let what = format!("the column pattern {pattern} matches no captured column");
        let remedy = "write it as OWNER.TABLE.COLUMN";
        Finding::new(Severity::Warning, ADVICE, what, reason, remedy).about(pattern)
    });
    let mut findings: Vec<_> = unmatched.chain(missing_tables(settings, tables)).collect();

    let virtual_columns = columns().filter(|(_, column)| column.delivery == Delivery::Uncaptured);
    let virtual_columns =
        virtual_columns.map(|(table, column)| format!("{}.{}", table.name.dotted(), column.name));
    let virtual_columns = joined(virtual_columns, ", ");
    findings.extend((!virtual_columns.is_empty()).then(|| {
        Finding::new(
            Severity::Note,
            NOT_CAPTURED,
            format!("the redo has no values of these virtual columns: {virtual_columns}"),
            "they are not delivered",
            "compute them in the destination",
        )
    }));
    findings
}
