//! Compares the configuration with the tables and their capture instances.

use highwater_cdc::filter::work_table_notice;
use highwater_cdc::source::{CodedWarning, Name as _, warning_code};
use highwater_connector::definitions::NOT_CAPTURED;
use highwater_connector::{ConnectorError, Finding, Severity, advice};

use super::{capture_instances, row_security, sql_warning};
use crate::catalog::instances::Candidate;
use crate::catalog::{Catalog, Database};
use crate::client::Connection;
use crate::client::sql::{self, After, remedy};
use crate::error::{Result, code, unprepared};
use crate::offset::Lsn;
use crate::output::delivered_columns;
use crate::schema::{Column, Instance, Layout, TableName, UserTable};
use crate::settings::{DIALECT, Settings};

/// Returns the selected tables that have no capture instance.
pub(super) fn untracked<'a>(settings: &Settings, all: &'a [UserTable]) -> Vec<&'a TableName> {
    let selected = all.iter().filter(|table| settings.selects(&table.name, all));
    selected.filter(|table| !table.is_tracked).map(|table| &table.name).collect()
}

/// Joins the first ten names for a message, and counts the rest.
fn listed(tables: &[&TableName]) -> String {
    let names: Vec<_> = tables.iter().take(10).map(ToString::to_string).collect();
    let rest = tables.len() - names.len();
    names.join(", ") + &if rest > 0 { format!(" and {rest} more") } else { String::new() }
}

/// Returns an error if no captured table is selected, or if an include pattern matches no captured
/// table.
pub(crate) fn missing(
    settings: &Settings,
    database: &Database,
    all: &[UserTable],
) -> Option<ConnectorError> {
    let renames = settings.listed.renames();
    let names = |only_tracked: bool| -> Vec<String> {
        let tables =
            all.iter().filter(|table| table.is_tracked || !only_tracked).map(|table| &table.name);
        let mut names = Vec::new();
        for name in tables.filter(|name| settings.selects(name, all)).map(TableName::plain) {
            names.extend(renames.other_names(&name).map(str::to_owned));
            names.push(name);
        }
        names
    };
    // With several databases (`version_base` is not 0), a pattern may be meant for another one.
    let include = (settings.version_base == 0).then_some(&settings.tables.include);
    let unmatched =
        |names: &[String]| include.map(|patterns| patterns.unmatched(names)).unwrap_or_default();
    let Database { name, user, .. } = database;
    let tracked = names(true);
    if !tracked.is_empty() && unmatched(&tracked).is_empty() {
        return None;
    }

    let unknown = unmatched(&names(false));
    let untracked = untracked(settings, all);
    if unknown.is_empty() && !untracked.is_empty() {
        let what = format!("change data capture is not enabled for {}", listed(&untracked));
        let sql = database.script(untracked.into_iter().map(remedy::enable_table));
        return Some(unprepared(code::CDC_DISABLED, what, sql));
    }

    let named: Option<Vec<_>> = unknown.iter().map(|pattern| literal_name(pattern)).collect();
    let (subject, objects) = match named {
        Some(named) if !named.is_empty() => {
            (listed(&Vec::from_iter(&named)), named.iter().map(sql::table).collect())
        }
        Some(_) => ("the table lists".to_owned(), vec!["SCHEMA::dbo".to_owned()]),
        None => (unknown.join(", "), vec!["SCHEMA::dbo".to_owned()]),
    };
    let grants = database.script(objects.iter().map(|object| database.grant_select(object)));
    Some(ConnectorError {
        remedy: advice!(
            "correct table.include.list, whose patterns match schema.table; or, if the tables \
             exist, grant SELECT on them as a database administrator: <sql>{}</sql>",
            grants.join("; ")
        ),
        ..DIALECT
            .wrong_config(format!("no table that user {user} can see in {name} matches {subject}"))
    })
}

/// Returns the table name if `pattern` is a literal name such as `dbo\.orders`, and `None` if it
/// uses other regular expression syntax.
fn literal_name(pattern: &str) -> Option<TableName> {
    let (schema, table) = pattern.split_once(r"\.").or(pattern.split_once('.'))?;
    let is_plain = |letter: char| letter.is_alphanumeric() || "_- #@".contains(letter);
    let is_literal =
        [schema, table].iter().all(|part| !part.is_empty() && part.chars().all(is_plain));
    is_literal.then(|| TableName { schema: schema.to_owned(), table: table.to_owned() })
}

/// Tries to read each captured table, and returns the errors that a running task would encounter.
pub(super) async fn unreadable(
    settings: &Settings,
    database: &Database,
    catalog: &Catalog,
    connection: &mut Connection,
) -> Result<Vec<ConnectorError>> {
    let mut errors = Vec::new();
    for (name, instance) in catalog.preferred() {
        let layout = catalog.layout(instance, database);
        if layout.is_ok() && settings.source.snapshot.streams() {
            let after = After::Transaction(Lsn::ZERO);
            match connection.all(sql::changes(&instance.name, "NULL", after, Lsn::ZERO, 0)).await {
                Err(failure) if failure.is_missing_column() => {
                    errors.push(database.outdated(&failure));
                }
                Err(failure) => errors.push(database.cdc_failure(failure)),
                Ok(_) => {}
            }
        }

        let rules = &settings.source.options.columns;
        match layout
            .and_then(|layout| delivered_columns(settings, rules, name, layout).map(|_| layout))
        {
            Ok(layout) if settings.source.snapshot.reads_data() => {
                let [_, list] = sql::select_lists(layout, |_| true);
                let trial = sql::chunk(name, &list, &[], &[], None, Some(0));
                match connection.all(trial).await {
                    Err(failure) if failure.is_denied() => errors.push(denied(database, name)),
                    other => drop(other?),
                }
                errors.extend(row_security::filtered(settings, connection, name, instance).await?);
            }
            other => errors.extend(other.err()),
        }
    }
    errors.dedup_by(|left, right| left.what == right.what);
    Ok(errors)
}

pub(crate) fn denied(database: &Database, name: &TableName) -> ConnectorError {
    let grant = database.grant_select(&sql::table(name));
    database.denied(&format!("cannot read {name}"), vec![grant])
}

pub(super) fn with_large_columns<'a>(
    catalog: &'a Catalog,
    database: &Database,
) -> Option<&'a TableName> {
    let has_large = |instance: &&Instance| {
        let layout = catalog.layout(instance, database);
        layout.is_ok_and(|layout| layout.columns.iter().any(|column| column.sql_type.is_large()))
    };
    catalog.tables().find(|(_, instances)| instances.iter().any(has_large)).map(|(name, _)| name)
}

fn work_tables(catalog: &Catalog) -> Option<Finding> {
    let reason = "such a table holds another table's rows, and that table's rules miss it";
    let remedy = "to capture it, add its full name to table.include.list";
    let what = work_table_notice(&catalog.work_tables)?;
    Some(Finding::new(Severity::Warning, code::ADVICE, what, reason, remedy))
}

pub(super) fn not_captured(finding: Finding) -> Finding {
    Finding { code: NOT_CAPTURED.into(), ..finding }
}

/// Returns a note that names the computed columns which no list excludes.
fn computed_columns(settings: &Settings, catalog: &Catalog) -> Option<Finding> {
    let names = catalog.computed.iter().flat_map(|(table, columns)| {
        let wanted = columns.iter().filter(|column| settings.delivers(&table.plain(), column));
        wanted.map(move |column| format!("{table}.{column}"))
    });
    let names = names.collect::<Vec<_>>().join(", ");
    let what = format!("change tables have no values of these computed columns: {names}");
    let reason = "they are not delivered";
    let remedy = "compute them in the destination";
    (!names.is_empty()).then(|| Finding::new(Severity::Note, NOT_CAPTURED, what, reason, remedy))
}

/// Returns a warning if delivered non-Unicode columns have another collation than the database.
///
/// See Microsoft's page "Known issues, limitations, and errors with CDC".
fn foreign_collations(
    settings: &Settings,
    database: &Database,
    table: &TableName,
    layout: &Layout,
) -> Option<Finding> {
    let default = database.collation.as_ref()?;
    let differing = |column: &Column| {
        let (name, sql_type) = column.source.as_ref()?;
        let collation = sql_type.collation.as_ref().filter(|own| *own != default)?;
        let is_narrow = matches!(sql_type.name.as_str(), "char" | "varchar" | "text");
        (is_narrow && settings.delivers(&table.plain(), name))
            .then(|| format!("{name} ({collation})"))
    };
    let columns: Vec<_> = layout.columns.iter().filter_map(differing).collect();
    let what = format!(
        "changes of {table} may have wrong non-ASCII characters, because these columns do not have \
         the database's collation {default}: {}",
        columns.join(", ")
    );
    let reason = "SQL Server can lose such characters when it fills the change table; snapshots \
                  read them correctly";
    let remedy = "change the columns to nchar or nvarchar with ALTER TABLE, or list them in \
                  column.exclude.list";
    let finding = Finding::new(Severity::Warning, code::ADVICE, what, reason, remedy);
    (!columns.is_empty()).then(|| finding.about(format!("{table}:collation")))
}

/// Returns the warnings about tables and capture instances, for the task's status and `highwater
/// doctor`. `first` is the lowest unread LSN, and `used` returns the instance from which a table
/// is read once the connector has caught up.
pub(crate) fn warnings<'a>(
    settings: &Settings,
    database: &Database,
    catalog: &Catalog,
    all: &[UserTable],
    first: Lsn,
    used: impl Fn(&TableName) -> Option<Candidate<'a>>,
) -> Vec<Finding> {
    let warning = |what: String, reason: &str, remedy: &str| {
        Finding::new(Severity::Warning, code::ADVICE, what, reason, remedy)
    };
    let mut findings = Vec::new();
    let untracked = untracked(settings, all);
    if let Some(error) = missing(settings, database, all) {
        findings.push(Finding { severity: Severity::Warning, ..Finding::from_error(&error) });
    } else if !untracked.is_empty() {
        let names: Vec<_> = untracked.iter().map(ToString::to_string).collect();
        let what = format!("change data capture is not enabled for {}", names.join(", "));
        let sql = untracked.into_iter().map(remedy::enable_table).collect();
        let finding =
            not_captured(sql_warning(what, "their rows are not delivered", database, sql));
        let finding = finding.about(CodedWarning::subject_of(&names));
        let is_listed = !settings.tables.include.is_empty();
        findings.push(if is_listed {
            finding
        } else {
            Finding { severity: Severity::Note, ..finding }
        });
    }

    findings.extend(work_tables(catalog));
    findings.extend(computed_columns(settings, catalog));
    findings.extend(capture_instances::list_warnings(settings, catalog));
    let hidden = catalog
        .instances
        .iter()
        .filter(|instance| instance.table.is_none() && settings.instances.accepts(&instance.name));
    findings.extend(hidden.filter(|_| settings.tables.include.is_empty()).map(|instance| {
        let what = format!(
            "user {} cannot see the table of capture instance {}",
            database.user, instance.name
        );
        let remedy = "grant SELECT on the table, or set table.include.list";
        not_captured(warning(what, "it is not captured", remedy))
    }));

    // Collects the qualified names of all columns, to find the patterns that match none.
    let mut columns = Vec::new();
    for table in catalog.names() {
        let Some(used) = used(table) else { continue };
        let Ok(layout) = catalog.layout(used.instance, database) else { continue };

        let plain = [table.plain(), settings.full_name(&table.plain())];
        let uncaptured = layout.missing.iter().map(|column| &column.name);
        for column in layout.columns.iter().map(|column| &column.name).chain(uncaptured) {
            columns.extend(plain.iter().map(|table| format!("{table}.{column}")));
        }

        let usage = capture_instances::Usage { settings, database, catalog, table, used, first };
        findings.extend(usage.finding());
        findings.extend(foreign_collations(settings, database, table, layout));
        // See "Data type considerations" on Microsoft's page "Track data changes".
        findings.extend(layout.column_set.iter().map(|column| {
            warning(
                format!("{table} has the column set {column}, so changes may be missing"),
                "SQL Server does not support change data capture through a column set",
                "compare the copy regularly, or exclude the table",
            )
            .about(format!("{table}:column-set"))
        }));
        if layout.key.is_empty() {
            findings.push(warning(
                format!("{table} has no primary key or unique index among its captured columns"),
                "its snapshot cannot resume, and is exact only if the table is not written meanwhile",
                "add a primary key",
            ).about(format!("{table}:key")));
        }
    }

    for (table, computed) in &catalog.computed {
        columns.extend(computed.iter().map(|column| format!("{}.{column}", table.plain())));
    }

    let unmatched = settings.source.options.columns.unmatched(&columns);
    // With several databases (`version_base` is not 0), a pattern may be meant for another one.
    findings.extend(unmatched.into_iter().filter(|_| settings.version_base == 0).map(|pattern| {
        let what = format!("the column pattern {pattern} matches no captured column");
        let finding = warning(what, "the rule has no effect", "write it as schema.table.column");
        Finding { code: warning_code::WITHOUT_EFFECT.into(), ..finding.about(pattern) }
    }));
    findings
}
