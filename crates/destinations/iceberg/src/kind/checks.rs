//! Checks the source and the existing tables before a pipeline starts.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::{name_part, qualified_name};
use highwater_pipeline_traits::connector::is_set;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Draft, rejected};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::{Choice, RENAME, Remedy};
use highwater_pipeline_traits::selection::qualified;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::server::tables::trail_id;
use highwater_pipeline_traits::text::{plain, printable};
use highwater_verify::{Database, Engine, Listed};

use super::lake::{LakeReader, NAMESPACE};
use crate::settings::{DEFAULT_DECIMAL, STRING_COLUMNS, column_key, table_key};

const REPLACED_CLUSTER: &str = "iceberg.replaced.cluster";

pub(super) const PUBLISH_GENERATED: &str = "publish.generated.columns";

/// The `pg_attribute` condition for a generated column that can be published: a stored one, from PostgreSQL 18 on.
const PUBLISHABLE: &str =
    "attgenerated = 's' AND current_setting('server_version_num')::int >= 180000";
/// The condition for `money`, and for a `numeric` with no precision or one above Iceberg's limit of 38. The precision
/// is the high 16 bits of `atttypmod - 4`.
const UNBOUNDED: &str = "atttypid = 'money'::regtype OR atttypid = 'numeric'::regtype AND (atttypmod < 0 OR (atttypmod - 4) >> 16 > 38)";
/// The condition for a domain over `numeric` or `money`. The sink cannot tell these domains from text, so the default
/// decimal type does not apply to them.
const DECIMAL_DOMAIN: &str = "atttypid IN (SELECT oid FROM pg_type WHERE typtype = 'd' AND typoutput IN ('numeric_out'::regproc, 'cash_out'::regproc))";

/// Returns the table and the name of each column of a PostgreSQL source that meets a condition.
async fn columns_where(
    source: &mut Database,
    condition: &str,
) -> Result<Vec<(String, String)>, CommandError> {
    let query = format!(
        "SELECT nspname, relname, attname
         FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
         WHERE ({condition}) AND NOT attisdropped AND NOT relispartition ORDER BY 1, 2, 3"
    );
    let name = |row: &Vec<String>| {
        let [schema, table, column] = &row[..] else { return None };
        Some((qualified_name(schema, table), name_part(column).to_string()))
    };
    Ok(source.rows(&query).await?.iter().filter_map(name).collect())
}

/// Returns true if a PostgreSQL source must publish stored generated columns. A new publication also
/// gets the option for later columns, because changing it reads every table again.
pub(super) async fn needs_generated(
    source: &mut Database,
    draft: &Draft,
) -> Result<bool, CommandError> {
    if draft.stored_source.is_some() {
        return Ok(!columns_where(source, PUBLISHABLE).await?.is_empty());
    }
    Ok(source.value("SELECT current_setting('server_version_num')::int >= 180000").await? == "t")
}

/// Warns of PostgreSQL's generated columns, which an Iceberg table cannot compute, and of the numbers
/// that become strings. The status names the latter for every source.
pub(super) async fn warn_of_columns(
    operator: &dyn Operator,
    source: &mut Database,
    draft: &Draft,
) -> Result<(), CommandError> {
    if source.engine != Engine::Postgres {
        return Ok(());
    }

    let tables: BTreeSet<_> =
        draft.tables.iter().flatten().map(|table| qualified(&table.name)).collect();
    let selected = |columns: Vec<(String, String)>| -> Vec<_> {
        columns
            .into_iter()
            .filter(|(table, _)| tables.contains(table))
            .map(|(table, name)| format!("{table}.{name}"))
            .collect()
    };
    let is_published = is_set(&draft.source_config, PUBLISH_GENERATED, "true");
    let omitted = format!("attgenerated <> '' AND NOT ({is_published} AND {PUBLISHABLE})");
    let generated = selected(columns_where(source, &omitted).await?);
    if !generated.is_empty() {
        operator.warn(&format!(
            "these generated columns are not copied unless they are stored and the publication includes them, which needs PostgreSQL 18: {}",
            printable(generated.join(", ").as_bytes())
        ));
    }

    let given = &draft.options.sink_settings;
    if draft.stored_sink.is_some() {
        return Ok(());
    }

    let string_columns = given.get(STRING_COLUMNS).map(plain).unwrap_or_default();
    let has_default = given.contains_key(DEFAULT_DECIMAL);
    let without_decimal_type = format!("{DECIMAL_DOMAIN} OR NOT {has_default} AND ({UNBOUNDED})");
    let mut numbers = selected(columns_where(source, &without_decimal_type).await?);
    numbers.retain(|name| {
        !given.contains_key(&column_key(name))
            && !generated.contains(name)
            && string_columns.split(',').all(|it| it.trim() != name)
    });
    if let Some(first) = numbers.first() {
        let warning = format!(
            "these numeric columns become strings: {}; choose a type with a sink setting such as {}=decimal(38,9), or, except for domains, with {DEFAULT_DECIMAL} before the tables are created",
            numbers.join(", "),
            column_key(first)
        );
        operator.warn(&printable(warning.as_bytes()));
    }
    Ok(())
}

/// Fails if two tables would have the same copy.
pub(super) fn refuse_collisions(lake: &LakeReader, tables: &[Listed]) -> Result<(), CommandError> {
    let mut sources = BTreeMap::new();
    for source in
        tables.iter().filter(|table| table.ancestors.is_empty()).map(|table| qualified(&table.name))
    {
        let copy = lake.copy_name(&source);
        if let Some(other) = sources.insert(copy.clone(), source.clone()) {
            let what = format!("{other} and {source} would both become the Iceberg table {copy}");
            // Suggest a new name for one of the two. A table that already has the copy keeps the name. Otherwise, one
            // whose own name equals the copy's keeps it.
            let known = lake.state()?.tables;
            let rank = |name: &String| {
                (known.contains_key(name), name.ends_with(&format!(".{}", copy.table)))
            };
            let keeps_name = rank(&source) > rank(&other);
            let renamed = if keeps_name { other } else { source };
            let setting = sink_setting(&table_key(&renamed, "name"), &format!("{}_2", copy.table));
            return Err(rejected(&what, remedy!["add ", setting]));
        }
    }
    Ok(())
}

/// Fails if another sink of the same name has written the target, because a name is no proof (rule R14).
///
/// The sink checks the cluster too, but by then the source would hold a replication slot. Only a plan can
/// tell a new sink from one whose trail was recreated.
pub(super) async fn refuse_other_owner(
    api: &dyn Server,
    lake: &LakeReader,
    draft: &Draft,
) -> Result<(), CommandError> {
    let consent = &draft.sink_config[REPLACED_CLUSTER];
    if let Some(cluster) = lake.state()?.cluster
        && api.get("/").await?["kafka_cluster_id"] != cluster
    {
        if *consent == cluster {
            return Ok(());
        }
        let what = format!(
            "the target belongs to a connector {} of another server or data folder",
            draft.sink
        );
        let resume = "to continue that pipeline, use its --url or --data-dir; ";
        return Err(rejected(&what, other_owner_remedy(resume, &cluster)));
    }
    if draft.stored_sink.is_some() || draft.options.is_takeover {
        return Ok(());
    }

    // A takeover begins a new pass, so a consent that stays in a file is not used again (rule R15).
    let trail = trail_id(api, &draft.trail).await?;
    match lake.pass_of_other_trail(trail.as_deref())? {
        Some(pass) if *consent != pass => {
            let what = format!(
                "the target has the tables of an earlier connector {}, which may have copied another source",
                draft.sink
            );
            Err(rejected(&what, other_owner_remedy("", &pass)))
        }
        _ => Ok(()),
    }
}

/// Returns the choices for another sink's target. `consent` is the id that allows overwriting it.
fn other_owner_remedy(first_choice: &'static str, consent: &str) -> Remedy {
    let mut remedy = remedy![
        first_choice,
        "to keep both, ",
        RENAME,
        Remedy::from(" ").in_file(" and add "),
        sink_setting(NAMESPACE, "NAME"),
        "; to overwrite its tables, add ",
        sink_setting(REPLACED_CLUSTER, consent)
    ];
    remedy.form = "choose another location".into();
    remedy
}

/// Names a setting whose key or value may come from the source or the lake.
fn sink_setting(key: &str, value: &str) -> Choice {
    Choice::sink_setting(&printable(key.as_bytes()), &printable(value.as_bytes()))
}

/// Fails if the name of a table's copy belongs to a table that this sink did not create.
pub(super) fn refuse_foreign_tables(
    lake: &LakeReader,
    draft: &Draft,
    tables: &[Listed],
) -> Result<(), CommandError> {
    // Without a ledger, only the name connects a new sink with a table.
    let may_continue = draft.stored_sink.is_some()
        || draft.options.is_takeover
        || !draft.sink_config[REPLACED_CLUSTER].is_null()
        || lake.has_ledger()?;

    for source in tables.iter().map(|table| qualified(&table.name)) {
        let owner = match lake.table(&source)?.map(|table| table.connector) {
            Some(Some(other)) if other != draft.sink => format!("connector {other} writes it"),
            Some(Some(other)) if !may_continue => format!("an earlier connector {other} wrote it"),
            Some(None) => "Highwater did not create it".to_owned(),
            _ => continue,
        };
        let what =
            format!("the Iceberg table {} already exists, and {owner}", lake.copy_name(&source));
        let remedy = remedy![
            "add ",
            sink_setting(NAMESPACE, "NAME"),
            ", or choose another target; for an existing copy, add ",
            sink_setting(&table_key(&source, "name"), "NAME")
        ];
        return Err(rejected(&what, remedy));
    }
    Ok(())
}
