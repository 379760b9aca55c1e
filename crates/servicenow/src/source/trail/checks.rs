//! The checks before a start, and the warnings that they share with a running task.

use futures_util::future::join_all;
use highwater_cdc::source::Name as _;
use highwater_connector::remedy::internal::DISCARDS;
use highwater_connector::{ConnectorError, Finding, Severity};

use super::catalog::{self, CLASS, Hierarchy, Observed, UPDATED};
use super::fields::Field;
use super::settings::{Settings, TEXT_FIELDS, qualified};
use crate::client::Client;
use crate::error::Error;
use crate::source::validation::TableValidator;

/// Number of tables that are checked at a time.
const AT_ONCE: usize = 4;

fn warning(code: &'static str, what: String, reason: &str, remedy: impl Into<String>) -> Finding {
    Finding::new(Severity::Warning, code, what, reason, remedy)
}

/// Returns true for an error that has nothing to do with one table.
pub(super) const fn is_general(error: &Error) -> bool {
    matches!(error, Error::Unavailable(_) | Error::Login(_))
}

pub(super) fn of_definition(observed: &Observed) -> Vec<Finding> {
    let Observed { table, dictionary, shown, .. } = observed;
    let name = &table.name;
    let untyped = match dictionary {
        Err(why) => Some(format!("all new fields of {name} are text: {why}")),
        Ok(definition) => (definition.gap.as_deref())
            .or_else(|| {
                definition.columns.values().any(String::is_empty).then_some("types are hidden")
            })
            .map(|why| format!("some fields of {name} may be text: {why}")),
    };
    let untyped = untyped.map(|what| {
        warning(
            "SNOW_DICTIONARY_UNREADABLE",
            what,
            "the user may not read their types in the dictionary",
            "grant the user read access to sys_db_object and sys_dictionary before the first start",
        )
    });
    let listed = dictionary.iter().flat_map(|it| it.columns.keys());
    let hidden: Vec<_> = listed.filter(|it| !shown.is_empty() && !shown.contains(*it)).collect();
    let hidden = hidden.first().map(|first| missing_field(name, first, hidden.len() - 1));
    let is_proven = dictionary.as_ref().is_ok_and(|it| it.gap.is_none());
    let inserts_only = (table.time_column != UPDATED && !is_proven).then(|| {
        warning(
            "SNOW_COLUMN_HIDDEN",
            format!("rows of {name} have no {UPDATED}, so their updates are not captured"),
            "the table is polled by the time of creation",
            format!("if the table has that field, grant the user read access to {name}.{UPDATED}"),
        )
    });
    [untyped, hidden, inserts_only].into_iter().flatten().collect()
}

pub(super) fn missing_field(table: &str, field: &str, others: usize) -> Finding {
    let others = if others > 0 { format!(" and {others} more fields") } else { String::new() };
    warning(
        "SNOW_COLUMN_HIDDEN",
        format!("rows of {table} are returned without {field}{others}"),
        "access rules hide these values, so they are not delivered",
        format!(
            "grant the user read access to the fields, and request a snapshot of the table, {DISCARDS}"
        ),
    )
}

pub(super) fn hidden_rows(table: &str, count: usize) -> Option<Finding> {
    (count > 0).then(|| {
        warning(
            "SNOW_ROWS_HIDDEN",
            format!("the instance counted but hid at least {count} rows of {table}"),
            "access rules hide these rows from the user, so they are not delivered",
            format!("grant the user read access to {table}, and request a snapshot of the table, {DISCARDS}"),
        )
    })
}

pub(super) fn no_deletes(tables: &str, why: &str) -> Finding {
    warning(
        "SOURCE_DELETES",
        format!("deletes are not captured for {tables}: {why}"),
        "deleted rows remain in copies until they are repaired",
        "grant the user read and query_range access to sys_audit_delete",
    )
}

/// Warns if neither the hierarchy nor the rows show which tables extend a table.
pub(super) fn unknown_classes(
    table: &str,
    hierarchy: &Hierarchy,
    fields: &[Field],
) -> Option<Finding> {
    (!hierarchy.is_readable && fields.iter().all(|field| field.name != CLASS)).then(|| {
        warning(
            "SOURCE_DELETES",
            format!("if other tables extend {table}, deletes of their rows are missed"),
            "the instance records a delete under the row's own class, which the user cannot see",
            "grant the user read access to sys_db_object",
        )
    })
}

pub(super) const HIDDEN_DELETES: &str = "access rules hide rows of sys_audit_delete";

/// The result of one table's checks.
struct Checked {
    findings: Vec<Finding>,
    fields: Vec<String>,
    /// The reason that deletes cannot be read.
    no_deletes: Option<String>,
}

async fn check(client: &Client, settings: &Settings, name: &str) -> Result<Checked, Error> {
    let observed = Observed::read(client, settings, name).await?;
    let validator = TableValidator { client, table: &observed.table };
    validator.probe(&observed.sample).await?;
    let mut findings = of_definition(&observed);
    findings.extend(hidden_rows(name, validator.hidden_rows().await));
    let fields = observed.fields(&[], settings);
    let mut no_deletes = None;
    let audit = catalog::deletes(&observed.table, &[name.to_owned()].into());
    if let Some(table) = audit.as_ref().filter(|_| !settings.shared.skipped.delete) {
        findings.extend(unknown_classes(name, &catalog::classes(client, name).await?, &fields));
        let validator = TableValidator { client, table };
        no_deletes = match async { validator.probe(&validator.sample().await?).await }.await {
            Ok(_) => (validator.hidden_rows().await > 0).then(|| HIDDEN_DELETES.to_owned()),
            Err(error) if is_general(&error) => return Err(error),
            Err(error) => Some(Error::Deletes(Box::new(error)).to_string()),
        };
    }
    let fields = fields.into_iter().map(|field| field.name).collect();
    Ok(Checked { findings, fields, no_deletes })
}

pub(super) async fn examine(settings: &Settings) -> Result<Vec<Finding>, ConnectorError> {
    let client = settings.client(AT_ONCE)?;
    let names = catalog::selected(&client, settings).await?;
    let results = join_all(names.iter().map(|name| check(&client, settings, name))).await;
    let mut findings = Vec::new();
    let mut fields = Vec::new();
    let mut has_deletes = Vec::new();
    for (name, result) in names.iter().zip(results) {
        match result {
            Err(error) if is_general(&error) => return Err(settings.failure(name, &error)),
            Err(error) => findings.push(Finding::from_error(&settings.failure(name, &error))),
            Ok(checked) => {
                findings.extend(checked.findings);
                fields.extend(checked.fields.into_iter().map(|field| (name, field)));
                match checked.no_deletes {
                    Some(why) => findings.push(no_deletes(name, &why)),
                    None => has_deletes.push(&**name),
                }
            }
        }
    }

    let note =
        |what, reason, remedy| Finding::new(Severity::Note, "SOURCE_DELETES", what, reason, remedy);
    findings.extend((!has_deletes.is_empty()).then(|| match settings.shared.skipped.delete {
        true => note(
            "deletes are not captured, because of skipped.operations".to_owned(),
            "deleted rows remain in copies",
            "to capture them, remove d from skipped.operations",
        ),
        false => note(
            format!("deletes are captured from sys_audit_delete for {}", has_deletes.join(", ")),
            "the instance records none for the table cleaner, and for tables with no_audit_delete",
            "highwater verify finds rows that were deleted without a record",
        ),
    }));
    findings.extend(unmatched(settings, &fields));
    Ok(findings)
}

/// Warns of each rule that names none of the `fields` (rule U5).
fn unmatched(settings: &Settings, fields: &[(&String, String)]) -> Vec<Finding> {
    let full = |(table, field): &(&String, String)| format!("{}.{field}", qualified(table).plain());
    let names: Vec<_> = fields.iter().map(full).collect();
    let rules = settings.shared.options.columns.unmatched(&names).into_iter().map(|pattern| {
        let what = format!("the column pattern {pattern} matches no captured column");
        let remedy = "write it as public.table.field";
        warning("CONFIG_INVALID", what, "the rule has no effect", remedy).about(pattern)
    });
    let is_unknown = |item: &&str| {
        fields.iter().all(|(table, field)| item != field && *item != format!("{table}.{field}"))
    };
    let texts = settings.text_fields().into_iter().filter(is_unknown).map(|item| {
        let what = format!("{item} in {TEXT_FIELDS} matches no captured field");
        warning("CONFIG_INVALID", what, "it has no effect", "write it as table.field")
    });
    rules.chain(texts).collect()
}
