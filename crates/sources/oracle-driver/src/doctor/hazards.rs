//! Database settings under which the redo can lack changes, or fail to identify their rows. The
//! doctor and a running task both report them.

use std::collections::BTreeSet;

use highwater_connector::{Finding, Severity};
use highwater_oracle::{SessionError, TableName};

use super::codes::{ADVICE, LOGGING};
use crate::cells::Cells;
use crate::containers::Containers;
use crate::grants::Platform;
use crate::link::Link;
use crate::statement::{Statement, is_in, joined, literal};

/// Maximum number of tables named in a finding.
const MAX_NAMED_TABLES: usize = 20;

/// Maximum number of items in an IN list (ORA-01795).
const IN_LIST: usize = 1_000;

/// Returns the warnings for the captured `tables`.
pub(crate) fn hazards(
    link: &mut Link,
    containers: &Containers,
    tables: &BTreeSet<TableName>,
) -> Result<Vec<Finding>, SessionError> {
    let owners = Vec::from_iter(BTreeSet::from_iter(tables.iter().map(|it| literal(&it.owner))));
    let matching = |link: &mut Link, from: &str| {
        let from = format!("{from} AND {}", is_in("OWNER", &owners, IN_LIST));
        let found = link.list(Statement::select("CON_ID, OWNER, TABLE_NAME", &from), |row| {
            let pdb = containers.name_of(row.number()?);
            Ok(TableName { pdb, owner: row.text()?, table: row.text()? })
        });
        found.map(|found| {
            found.into_iter().filter(|it| tables.contains(it)).collect::<BTreeSet<_>>()
        })
    };

    let mut findings = Vec::new();
    // The STANDBY NOLOGGING modes also leave loads out of the redo.
    if !link.one(Statement::select("FORCE_LOGGING", "V$DATABASE"), |row| row.is("YES"))? {
        let unlogged = matching(link, "CDB_TABLES WHERE LOGGING = 'NO'")?;
        let amazon = Statement::select("USERNAME", "ALL_USERS WHERE USERNAME = 'RDSADMIN'");
        let is_rds = !link.list(amazon, Cells::text)?.is_empty();
        findings.push(force_logging_finding(
            &unlogged,
            if is_rds { Platform::Rds } else { Platform::OnPremises },
        ));
    }

    let deferrable = "CDB_CONSTRAINTS WHERE CONSTRAINT_TYPE = 'P' AND DEFERRABLE = 'DEFERRABLE'";
    findings.extend(deferrable_keys(&matching(link, deferrable)?));

    let keys = format!(
        "CDB_CONSTRAINTS WHERE CONSTRAINT_TYPE = 'P' AND STATUS = 'ENABLED' AND {}",
        is_in("OWNER", &owners, IN_LIST)
    );
    let unvalidated =
        link.list(Statement::select("CON_ID, OWNER, TABLE_NAME, VALIDATED", &keys), |row| {
            let pdb = containers.name_of(row.number()?);
            let table = TableName { pdb, owner: row.text()?, table: row.text()? };
            Ok((row.is("NOT VALIDATED")? && tables.contains(&table)).then_some(table))
        })?;
    findings.extend(unvalidated_keys(&unvalidated.into_iter().flatten().collect()));
    Ok(findings)
}

fn force_logging_finding(unlogged: &BTreeSet<TableName>, platform: Platform) -> Finding {
    let mut what = "the database is not in FORCE LOGGING mode".to_owned();
    if !unlogged.is_empty() {
        what +=
            &format!(", and these captured tables are NOLOGGING: {}", format_table_list(unlogged));
    }
    let reason = "a direct-path load into a NOLOGGING table or partition writes no rows to the redo, \
                  so they are never captured";
    Finding::new(Severity::Warning, LOGGING, what, reason, platform.force_logging())
}

fn deferrable_keys(tables: &BTreeSet<TableName>) -> Option<Finding> {
    let what = format!("the primary key of {} is deferrable", format_table_list(tables));
    let reason = "if a row takes a key that another row keeps, and gives it up again in one transaction, \
                  consumers that apply changes by key lose the other row";
    let remedy = "if applications do that, recreate the primary key as NOT DEFERRABLE, or name another \
                  unique key in cdc.key.columns";
    (!tables.is_empty()).then(|| Finding::new(Severity::Warning, ADVICE, what, reason, remedy))
}

fn unvalidated_keys(tables: &BTreeSet<TableName>) -> Option<Finding> {
    let what = format!("the primary key of {} is not validated", format_table_list(tables));
    let reason = "rows from before the key may share it, and consumers that apply changes by key keep only \
                  one of them";
    let remedy =
        "run ALTER TABLE ... MODIFY PRIMARY KEY VALIDATE, or name a unique key in cdc.key.columns";
    (!tables.is_empty()).then(|| Finding::new(Severity::Warning, ADVICE, what, reason, remedy))
}

fn format_table_list(tables: &BTreeSet<TableName>) -> String {
    joined(tables.iter().take(MAX_NAMED_TABLES), ", ")
        + if tables.len() > MAX_NAMED_TABLES { ", …" } else { "" }
}
