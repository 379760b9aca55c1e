//! The checks before a start, and the warnings that they share with a running task.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_cdc::source::Name as _;
use highwater_connector::definitions::NOT_CAPTURED;
use highwater_connector::remedy::{Advice, DISCARDS};
use highwater_connector::{ConnectorError, Finding, Severity, advice};
use tokio::time::{Instant, timeout_at};

use super::catalog::{self, Hierarchy, Observed, UPDATED};
use super::deletes::DeleteRules;
use super::fields::Field;
use super::journal;
use super::settings::{
    JOURNAL_TABLES, REQUESTED_FIELDS, Settings, TEXT_FIELDS, TRACKED_ROWS, qualified,
};
use crate::client::Client;
use crate::dictionary::Definition;
use crate::error::Error;
use crate::source::class_changes::{self, Base, HIDDEN_BASE};
use crate::source::table::CLASS;
use crate::source::validation::TableValidator;

/// Number of tables that are checked at a time.
const MAX_CONCURRENT_CHECKS: usize = 4;

/// The time from the start of all checks until that of the base tables is given up. The worker waits
/// only a little longer for the result.
const BASES_TIMEOUT: Duration = Duration::from_secs(9);

const REPAIR: &str = "highwater pipeline repair then removes the rows that remain";

fn warning(code: &'static str, what: String, reason: &str, remedy: impl Into<Advice>) -> Finding {
    Finding::new(Severity::Warning, code, what, reason, remedy)
}

/// Returns true for an error that affects the whole instance rather than one table.
pub(super) const fn is_instance_wide(error: &Error) -> bool {
    matches!(error, Error::Unavailable(_) | Error::Login(_))
}

/// Returns the fields that would be delivered if access rules did not hide them.
pub(super) fn hidden_fields<'a>(observed: &'a Observed, settings: &Settings) -> Vec<&'a String> {
    let Observed { table, dictionary, shown, .. } = observed;
    let listed = dictionary.iter().flat_map(Definition::active);
    let hidden = listed.filter(|it| !shown.is_empty() && !shown.contains(*it));
    hidden
        .filter(|it| {
            !observed.omits(it, settings) && !settings.column_rules(&table.name, it).is_excluded
        })
        .collect()
}

/// Returns warnings about field types and fields that the user cannot read.
pub(super) fn of_definition(observed: &Observed, settings: &Settings) -> Vec<Finding> {
    let Observed { table, dictionary, .. } = observed;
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
        .about(name)
    });
    let hidden = hidden_fields(observed, settings);
    let hidden = hidden.first().map(|first| missing_field(name, first, hidden.len() - 1));
    // Only a complete definition proves that the table has no update timestamp.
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
    ).about(table)
}

pub(super) fn hidden_rows(table: &str, count: usize) -> Option<Finding> {
    (count > 0).then(|| {
        warning(
            "SNOW_ROWS_HIDDEN",
            format!("the instance counted but hid at least {count} rows of {table}"),
            "access rules hide these rows from the user, so they are not delivered",
            format!("grant the user read access to {table}, and request a snapshot of the table, {DISCARDS}"),
        ).about(table)
    })
}

pub(super) fn no_deletes(tables: &str, why: &str) -> Finding {
    warning(
        "SOURCE_DELETES",
        format!("deletes are not captured for {tables}: {why}"),
        "deleted rows remain in copies until they are repaired",
        "grant the user read, query_match and query_range access to sys_audit_delete",
    )
    .about(tables)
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
        .about(format!("{table}:class"))
    })
}

/// Warns that rows which leave `tables` by a change of class are not deleted.
pub(super) fn missed_departures(tables: &str, why: &str) -> Finding {
    class_changes::warning(tables, why, &format!("{REPAIR}; or set {TRACKED_ROWS}=0"))
}

pub(super) fn unreadable_base(base: &str, error: &Error) -> String {
    format!("the base table {base} cannot be read: {error}")
}

/// Warns if a table's rows have classes, but its base table is unknown.
pub(super) fn hidden_base(base: &Base, observed: &Observed) -> Option<Finding> {
    let is_listed = observed.dictionary.as_ref().is_ok_and(|it| it.columns.contains_key(CLASS));
    let has_classes = is_listed || observed.shown.contains(CLASS);
    (*base == Base::Unknown && has_classes)
        .then(|| missed_departures(&observed.table.name, HIDDEN_BASE))
}

pub(super) fn too_many_ids(table: &str, limit: usize) -> Finding {
    let mut finding =
        missed_departures(table, &format!("the limit of {limit} stored IDs is reached"));
    finding.remedy =
        advice!("raise {TRACKED_ROWS}; {REPAIR}; or set it to 0, which discards all IDs");
    finding
}

pub(super) const HIDDEN_DELETES: &str = "access rules hide rows of sys_audit_delete";

/// The result of one table's checks.
struct TableCheck {
    findings: Vec<Finding>,
    observed: Observed,
    /// The reason that some deletes may be missed.
    missed_deletes: Option<Finding>,
}

async fn check(client: &Client, settings: &Settings, name: &str) -> Result<TableCheck, Error> {
    let observed = Observed::read(client, settings, name).await?;
    let validator = TableValidator { client, table: &observed.table };
    validator.probe(&observed.sample).await?;

    let mut findings = of_definition(&observed, settings);
    // Hidden entries of other tables do not matter, and the snapshot counts the selected ones.
    if name != journal::TABLE || settings.has_whole_journal() || observed.sample.is_empty() {
        findings.extend(hidden_rows(name, validator.hidden_rows().await));
    }

    let missed_deletes = if settings.shared.skipped.delete {
        None
    } else {
        check_deletes(client, settings, &observed).await?
    };
    Ok(TableCheck { findings, observed, missed_deletes })
}

async fn check_deletes(
    client: &Client,
    settings: &Settings,
    observed: &Observed,
) -> Result<Option<Finding>, Error> {
    let name = &observed.table.name;
    if let Some(table) = &catalog::deletes(&observed.table, &[name.clone()].into()) {
        let validator = TableValidator { client, table };
        let unreadable = match async { validator.probe(&validator.sample().await?).await }.await {
            Ok(_) => (validator.hidden_rows().await > 0).then(|| HIDDEN_DELETES.to_owned()),
            Err(error) if is_instance_wide(&error) => return Err(error),
            Err(error) => Some(Error::Deletes(Box::new(error)).to_string()),
        };
        if let Some(why) = unreadable {
            return Ok(Some(no_deletes(name, &why)));
        }
    }

    let hierarchy = catalog::classes(client, name).await?;
    let lineage = observed.dictionary.as_ref().map_or(&[][..], |it| &it.lineage);
    let related: Vec<_> = hierarchy.classes.iter().chain(lineage).cloned().collect();
    let unrecorded =
        DeleteRules::read(client, &related).await?.finding(name, &hierarchy.classes, lineage);
    let unknown = unknown_classes(name, &hierarchy, &observed.fields(&[], settings));
    // Report one finding, and prefer a warning to a note.
    Ok(unrecorded.into_iter().chain(unknown).min_by_key(|it| it.severity == Severity::Note))
}

/// Checks that the user can poll the base table of each table that extends another.
async fn check_bases(client: &Client, tables: &[Observed]) -> Result<Vec<Finding>, Error> {
    let mut findings = Vec::new();
    let mut families = BTreeMap::<_, Vec<_>>::new();
    for observed in tables {
        let base = Base::read(client, &observed.table.name).await?;
        findings.extend(hidden_base(&base, observed));
        if let Base::Table(base) = base {
            families.entry(base).or_default().push(&observed.table);
        }
    }

    for (base, members) in families {
        let Some(member) = members.first() else { continue };
        let table = &member.base_listing(&base)?;
        let problem = match base_problem(TableValidator { client, table }).await {
            Ok(problem) => problem,
            Err(error @ Error::Login(_)) => return Err(error),
            Err(error) => Some(unreadable_base(&base, &error)),
        };
        let names: Vec<_> = members.iter().map(|table| table.name.as_str()).collect();
        findings.extend(problem.map(|why| missed_departures(&names.join(", "), &why)));
    }
    Ok(findings)
}

async fn base_problem(validator: TableValidator<'_>) -> Result<Option<String>, Error> {
    let sample = validator.sample().await?;
    validator.probe(&sample).await?;
    if sample.iter().any(|row| !row.0.contains_key(CLASS)) {
        return Err(Error::ColumnHidden(CLASS.to_owned()));
    }

    let is_hiding = validator.hidden_rows().await > 0;
    Ok(is_hiding.then(|| class_changes::hidden_rows(&validator.table.name)))
}

/// Names the fields whose values a copy does not get as the instance shows them.
fn uncopied_value_notes(tables: &[Observed], settings: &Settings) -> Vec<Finding> {
    let mut journals = Vec::new();
    let mut omitted = Vec::new();
    let mut amounts = Vec::new();
    for observed in tables {
        let table = &observed.table.name;
        for Field { name, .. } in observed.all_fields(&[], settings) {
            let declared = observed.dictionary.as_ref().ok().and_then(|it| it.columns.get(&name));
            let list = match declared.map_or("", String::as_str) {
                _ if settings.column_rules(table, &name).is_excluded => continue,
                _ if observed.omits(&name, settings) => &mut omitted,
                "currency" | "price" => &mut amounts,
                "" if journal::STOCK_FIELDS.contains(&name.as_str()) => &mut journals,
                kind if journal::TYPES.contains(&kind) => &mut journals,
                _ => continue,
            };
            list.push(format!("{table}.{name}"));
        }
    }

    let mut findings = Vec::new();
    let mut note = |what: String, reason: &str, remedy: String| {
        findings.push(Finding::new(Severity::Note, NOT_CAPTURED, what, reason, remedy));
    };
    let has_journal = tables.iter().any(|it| it.table.name == journal::TABLE);
    if !has_journal && !journals.is_empty() {
        note(
            format!("the entries of {} are not copied", journals.join(", ")),
            "journal fields are empty in their own table",
            format!("to copy them, add {} to the tables", journal::TABLE),
        );
    } else if has_journal && journals.is_empty() && !settings.has_whole_journal() {
        note(
            format!("the rows of {} are not copied", journal::TABLE),
            "no captured table has a selected journal field",
            format!("add the tables of the entries, or set {JOURNAL_TABLES}=all"),
        );
    }
    if !omitted.is_empty() {
        note(
            format!("the values of {} are not copied", omitted.join(", ")),
            "passwords and other omitted types are left out",
            format!("to copy one, add it to {REQUESTED_FIELDS}"),
        );
    }
    if !amounts.is_empty() {
        note(
            format!("the currency codes of {} are not copied", amounts.join(", ")),
            "the instance converts amounts into the currency of the user's locale",
            "keep that locale unchanged".to_owned(),
        );
    }
    findings
}

pub(super) async fn examine(settings: &Settings) -> Result<Vec<Finding>, ConnectorError> {
    let bases_deadline = Instant::now() + BASES_TIMEOUT;
    let client = settings.client(MAX_CONCURRENT_CHECKS)?;
    let names = catalog::selected(&client, settings).await?;
    let results = join_all(names.iter().map(|name| check(&client, settings, name))).await;
    let mut findings = Vec::new();
    let mut fields = Vec::new();
    let mut tables_with_deletes = Vec::new();
    let mut tables = Vec::new();
    for (name, result) in names.iter().zip(results) {
        match result {
            Err(error) if is_instance_wide(&error) => return Err(settings.failure(name, &error)),
            Err(error) => findings.push(Finding::from_error(&settings.failure(name, &error))),
            Ok(checked) => {
                findings.extend(checked.findings);
                let field_names =
                    checked.observed.all_fields(&[], settings).into_iter().map(|it| it.name);
                fields.extend(
                    field_names.chain(checked.observed.inactive()).map(|field| (name, field)),
                );
                tables.push(checked.observed);
                match checked.missed_deletes {
                    Some(finding) => findings.push(finding),
                    None => tables_with_deletes.push(&**name),
                }
            }
        }
    }

    let note =
        |what, reason, remedy| Finding::new(Severity::Note, "SOURCE_DELETES", what, reason, remedy);
    findings.extend((!tables_with_deletes.is_empty()).then(|| match settings.shared.skipped.delete {
        true => note(
            "deletes are not captured, because of skipped.operations".to_owned(),
            "deleted rows remain in copies",
            "to capture them, remove d from skipped.operations",
        ),
        false => note(
            format!("deletes are captured from sys_audit_delete for {}", tables_with_deletes.join(", ")),
            "the instance records none for the table cleaner, or for scripts that turn off the workflow",
            "highwater verify finds rows that were deleted without a record",
        ),
    }));
    if settings.tracked_rows() > 0 {
        match timeout_at(bases_deadline, check_bases(&client, &tables)).await {
            Ok(checked) => {
                findings
                    .extend(checked.map_err(|error| settings.failure("sys_db_object", &error))?);
            }
            Err(_) => findings.push(note(
                "the base tables were not checked, because the instance did not answer in time"
                    .to_owned(),
                "they show the rows that change their class",
                "the running task warns if it cannot read one",
            )),
        }
    }
    findings.extend(uncopied_value_notes(&tables, settings));
    findings.extend(unmatched(settings, &fields));
    Ok(findings)
}

/// Warns of each column setting that matches none of the `fields`, which are pairs of table and
/// field name (rule U5 in `internals/invariants.md`).
fn unmatched(settings: &Settings, fields: &[(&String, String)]) -> Vec<Finding> {
    let full_name =
        |(table, field): &(&String, String)| format!("{}.{field}", qualified(table).plain());
    let names: Vec<_> = fields.iter().map(full_name).collect();
    let rules = settings.shared.options.columns.unmatched(&names).into_iter().map(|pattern| {
        let what = format!("the column pattern {pattern} matches no captured column");
        let remedy = "write it as public.table.field";
        warning("CONFIG_INVALID", what, "the rule has no effect", remedy).about(pattern)
    });
    let is_unknown = |item: &&str| {
        fields.iter().all(|(table, field)| item != field && *item != format!("{table}.{field}"))
    };
    let lists = [TEXT_FIELDS, REQUESTED_FIELDS].into_iter().flat_map(|key| {
        settings.list(key).into_iter().filter(is_unknown).map(move |item| {
            let what = format!("{item} in {key} matches no captured field");
            warning("CONFIG_INVALID", what, "it has no effect", "write it as table.field")
        })
    });
    rules.chain(lists).collect()
}
