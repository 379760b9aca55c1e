//! Checks the target database before replication starts. A target is rejected if replicating to it
//! would damage the source, overwrite existing rows, or fail.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::name_pattern;
use highwater_pipeline_traits::connector::{Connector, is_merging};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::rejected;
use highwater_pipeline_traits::remedy::{Choice, OVERWRITE, Remedy};
use highwater_pipeline_traits::selection::{Narrowing, name_filter, selected};
use highwater_pipeline_traits::{reads_only, remedy};
use highwater_verify::{Cause, Database, Engine, Error, Listed, TableName, TargetNames};
use serde::Deserialize;
use serde_json::Value;

use super::copies::{awaited_tables, remove_written};
use super::earlier_copy::{self, Differences, Pair};
use super::folded_names;
use super::obstacles::{self, Features, TargetObstacle, listed};
use super::offers::{Candidates, OfferedTables};
use super::overwrite::OverwriteGuard;
use super::registrations::{full_name, is_named, written_by_others};
use super::replaced::{any_row, find_rows};
use crate::checks::stored::config::sink_address;
use crate::shared::sql::bookkeeping::OFFSETS;

/// A query for the MySQL session's account, in `GRANT` syntax.
pub(crate) const MYSQL_USER: &str =
    "SELECT CONCAT(QUOTE(REGEXP_REPLACE(CURRENT_USER(), '@[^@]*$', '')), '@',
    QUOTE(SUBSTRING_INDEX(CURRENT_USER(), '@', -1)))";

/// The planned pipeline's settings, as input to the checks of the target database.
pub(crate) struct CheckSetup<'a> {
    /// The source connector's configuration.
    pub(crate) config: &'a Value,
    /// The source connector's configuration from an earlier run. It shows which target tables the
    /// sink has already written. `None` if the sink has written no table.
    pub(crate) earlier: Option<&'a Value>,
    /// The sink's own selection in that earlier run.
    pub(crate) earlier_narrowing: &'a Narrowing,
    pub(crate) narrowing: &'a Narrowing,
    /// The name of the sink connector.
    pub(crate) sink: &'a str,
    /// The sink's `table.name.format`.
    pub(crate) format: Option<&'a str>,
    /// Whether the sink has `schema.evolution=follow`. Such a sink applies schema changes, and
    /// writes a partition's rows to the partitioned table.
    pub(crate) follows: bool,
    /// Whether the target is the old database of a cut-over, which is read-only for other users.
    pub(crate) is_reversal: bool,
    pub(crate) may_overwrite: bool,
    /// Whether the sink writes the names of a PostgreSQL target in lower case.
    pub(crate) folds_names: bool,
    /// The sink's configuration, if the sink does not exist yet.
    pub(crate) new_sink: Option<&'a Value>,
    /// The configuration of an existing sink that gets the settings which its new tables need.
    pub(crate) growing_sink: Option<&'a Value>,
}

impl CheckSetup<'_> {
    /// Returns those of `tables` in which the sink joins another one. It replaces no rows there, so it
    /// needs neither an empty table nor a consent.
    pub(crate) async fn merged(
        &self,
        target: &mut Database,
        tables: &[&TableName],
    ) -> Result<BTreeSet<TableName>, CommandError> {
        if !self.new_sink.or(self.growing_sink).is_some_and(is_merging) {
            return Ok(BTreeSet::new());
        }

        let written = written_by_others(target, self.sink).await?;
        let mut merged: BTreeSet<_> = tables.iter().copied().cloned().collect();
        merged.retain(|table| written.iter().any(|name| is_named(table, name)));
        Ok(merged)
    }
}

/// The information collected by a successful check of the target database.
#[derive(Default)]
pub(crate) struct CheckedTarget {
    /// The settings that a new sink needs for this target.
    pub(crate) sink_settings: Vec<(&'static str, &'static str)>,
    /// The differences from an earlier copy, if a new sink overwrites one.
    pub(crate) earlier_copy: Differences,
    pub(crate) offered: OfferedTables,
}

/// The settings that name a source connector's database and trail. Other connectors lack them.
#[derive(Deserialize)]
struct CaptureSettings<'a> {
    #[serde(rename = "topic.prefix")]
    trail: &'a str,
    #[serde(rename = "database.hostname")]
    host: &'a str,
    #[serde(rename = "database.port")]
    port: Option<&'a str>,
    #[serde(rename = "database.dbname")]
    database: Option<&'a str>,
    #[serde(rename = "database.include.list")]
    patterns: Option<&'a str>,
}

impl CaptureSettings<'_> {
    fn reads(&self, [host, port, database]: &[String; 3]) -> bool {
        let mut patterns = self.patterns.unwrap_or_default().split(',');
        self.host == host.as_str()
            && self.port.is_none_or(|own_port| own_port == port.as_str())
            && (self.database == Some(database.as_str())
                || patterns.any(|pattern| pattern == name_pattern(database)))
    }
}

/// Rejects a target database that this server already replicates to the source database, because
/// changes would loop.
pub(crate) fn reject_cycle(
    connectors: &[Connector],
    source: &Endpoint,
    target: &Endpoint,
) -> Result<(), CommandError> {
    let captures: Vec<_> =
        connectors.iter().filter_map(|it| CaptureSettings::deserialize(&it.config).ok()).collect();

    // Follows the pipelines from the target, breadth first, to every database that its changes
    // reach.
    let mut reached = vec![target.place().map(str::to_owned)];
    let mut next = 0;
    while let Some(place) = reached.get(next).cloned() {
        next += 1;
        let trails = captures.iter().filter(|it| it.reads(&place)).map(|it| it.trail);
        let sinks = trails
            .flat_map(|trail| connectors.iter().filter(move |it| reads_only(&it.config, trail)));
        for sink in sinks {
            match sink_address(&sink.config) {
                Some(place) if place == source.place() => {
                    let name = &sink.name;
                    let what = format!(
                        "connector {name} already writes the target's changes into the source, so changes would circulate forever"
                    );
                    return Err(rejected(
                        &what,
                        "remove that pipeline first, or choose another target",
                    ));
                }
                place => reached.extend(place.filter(|it| !reached.contains(it))),
            }
        }
    }
    Ok(())
}

/// Checks the target for the selected `tables`, and changes nothing in either database.
pub(crate) async fn check_target(
    source: &mut Database,
    target: &mut Database,
    tables: &[Listed],
    setup: &CheckSetup<'_>,
    guard: &mut OverwriteGuard,
) -> Result<CheckedTarget, CommandError> {
    let names = target.target_names(source, setup.format).await?.folded(setup.folds_names);
    let earlier_names = setup.earlier_narrowing.rename(names.clone());
    let names = setup.narrowing.rename(names);
    let all = source.tables().await?;
    let offsets_table = names.unqualified(OFFSETS);
    let existing: BTreeSet<TableName> =
        target.tables().await?.into_iter().map(|table| table.name).collect();

    // The source table whose name the target table has.
    let copied_table = |table: &Listed| {
        if setup.follows && !existing.contains(&names.of(&table.name)) {
            root_of(table, &all).clone()
        } else {
            table.name.clone()
        }
    };

    let owners: BTreeSet<TableName> = tables.iter().map(copied_table).collect();
    let copies = distinct_copies(&owners, &names, &offsets_table)?;
    reject_source(source, target, copies.keys(), setup).await?;

    // A table that has stopped alone reports its own cause, which must not block an edit for the others.
    let stopped = if setup.new_sink.is_none() {
        awaited_tables(target, setup.sink).await?
    } else {
        Vec::new()
    };
    let running = || copies.keys().filter(|copy| !stopped.iter().any(|it| is_named(copy, it)));

    let wanted = running().map(|copy| (copy, existing.contains(copy)));
    let mut problems = Vec::from_iter(missing_privileges(target, wanted, setup).await?);

    // The copies that the sink has already written may have rows.
    let written =
        setup.earlier.map(|config| selected(config, &all)).transpose()?.unwrap_or_default();
    let written = setup.earlier_narrowing.tables(written);
    let written: BTreeSet<_> = written
        .iter()
        .map(|table| earlier_names.of(&copied_table(table)))
        .chain([offsets_table])
        .collect();
    for table in &owners {
        let old = earlier_names.of(table);
        if written.contains(&old) {
            check_new_name(&old, &names.of(table), &existing, setup)?;
        }
    }

    // The cut-over fills the copy of an unlogged table, and the sink never writes to it.
    let unlogged: Vec<_> = unlogged_tables(source).await?.iter().map(|it| names.of(it)).collect();
    let of_sink = running().filter(|copy| !unlogged.contains(copy));
    let features = Features::read(target, &of_sink.collect()).await?;
    if setup.new_sink.is_some() && !setup.folds_names {
        problems.extend(folded_names::check(source, target, tables, &names).await?);
    }

    problems.extend(features.unwritable());

    // The joining tables are the copies that this sink has not written yet.
    let mut joining: Vec<_> = copies.keys().filter(|copy| !written.contains(*copy)).collect();
    // A table that returns to the source's or the sink's selection still has the sink's rows.
    if setup.earlier.is_some() || !setup.earlier_narrowing.is_empty() {
        remove_written(target, setup.sink, &mut joining).await?;
    }

    let merged = setup.merged(target, &joining).await?;
    guard.check(target, &joining, &existing, &merged).await?;
    let suspension = joining_suspension(target, setup, &joining, &mut problems).await?;
    joining.retain(|copy| !merged.contains(*copy));
    let joining_copies: BTreeSet<_> = joining.iter().copied().collect();
    if !setup.may_overwrite {
        joining.retain(|copy| existing.contains(*copy));
        problems.extend(filled_tables(target, joining, problems.is_empty()).await?);
    }

    let mut checked = conclude(target, setup, &features, problems).await?;
    let mut candidates = Candidates::new();
    for table in tables {
        // The sink writes a partitioned table, even if the target has the source's partitions.
        let original = if setup.follows { root_of(table, &all) } else { &table.name };
        let candidate = candidates.entry(names.of(original)).or_default();
        candidate.source = Some(full_name(source, original));
        candidate.is_joining |= joining_copies.contains(&names.of(&copied_table(table)));
    }

    candidates.retain(|copy, _| existing.contains(copy) && !merged.contains(copy));
    checked.offered = OfferedTables::choose(target, setup, guard, &candidates).await?;
    checked.sink_settings.extend(suspension);

    if let Some(sink) = setup.new_sink
        && setup.may_overwrite
        && !setup.is_reversal
    {
        let owners = all.iter().filter(|table| owners.contains(&table.name));
        let pairs: Vec<_> =
            owners.map(|table| Pair { table, copy: names.of(&table.name) }).collect();
        checked.earlier_copy =
            earlier_copy::compare(source, target, &pairs, [setup.config, sink]).await?;
    }
    Ok(checked)
}

/// Returns the source table of each copy. No two tables may share a copy, and none may take the name
/// of the sink's own table.
fn distinct_copies<'a>(
    owners: &'a BTreeSet<TableName>,
    names: &TargetNames,
    offsets_table: &TableName,
) -> Result<BTreeMap<TableName, Option<&'a TableName>>, CommandError> {
    let mut copies = BTreeMap::from([(offsets_table.clone(), None)]);
    for table in owners {
        let copy = names.of(table);
        if let Some(other) = copies.insert(copy.clone(), Some(table)) {
            let other = other.map_or_else(|| "the sink's offsets".to_owned(), ToString::to_string);
            return Err(rejected(
                &format!("{other} and {table} would both be written to {copy}"),
                remedy![
                    "leave one out with ",
                    Choice::Tables,
                    ", or add ",
                    Choice::sink_setting("table.name.format", "${source.schema}_${source.table}")
                ],
            ));
        }
    }
    Ok(copies)
}

/// Fails if the source connector captures one of the `copies`.
async fn reject_source(
    source: &mut Database,
    target: &mut Database,
    mut copies: impl Iterator<Item = &TableName>,
    setup: &CheckSetup<'_>,
) -> Result<(), CommandError> {
    let is_captured = match source.engine {
        Engine::Postgres => source.name == target.name,
        Engine::MySql => {
            let databases = name_filter(setup.config, "database")?;
            copies.any(|copy| databases.accepts(&copy.schema))
        }
    };
    if is_captured && (source.server == target.server || is_standby_of(source, target).await) {
        return Err(rejected(
            "the target is a database that the source connector captures, so the sink would overwrite the source's tables or feed its own writes back",
            "choose another database as the target; it can be on the same server",
        ));
    }
    Ok(())
}

/// Fails if a changed `rename` gives the copy `old` a name to which the sink cannot move it.
fn check_new_name(
    old: &TableName,
    new: &TableName,
    existing: &BTreeSet<TableName>,
    setup: &CheckSetup<'_>,
) -> Result<(), CommandError> {
    if old == new || !existing.contains(old) {
        return Ok(());
    }

    if !setup.follows {
        let what = format!("the sink may not rename tables, so {old} cannot become {new}");
        return Err(rejected(&what, "keep the earlier name, or set schema.evolution to follow"));
    }

    if existing.contains(new) {
        let what = format!("{old} cannot become {new}, because the target has such a table");
        return Err(rejected(&what, "choose another name, or drop that table"));
    }
    Ok(())
}

/// Returns the setting with which an existing sink bypasses the triggers and foreign keys of the
/// prepared tables that are `joining` its copy, as a new sink would.
async fn joining_suspension(
    target: &mut Database,
    setup: &CheckSetup<'_>,
    joining: &[&TableName],
    found: &mut Vec<TargetObstacle>,
) -> Result<Option<(&'static str, &'static str)>, CommandError> {
    let Some(sink) = setup.growing_sink else { return Ok(None) };
    let features = Features::read(target, &joining.iter().copied().collect()).await?;

    let setting = features.suspension(target, sink, found).await?;
    Ok(setting.filter(|(key, _)| *key == obstacles::CHECKS_KEY))
}

/// Finishes the check of the target database, and returns the settings that a new sink needs. Fails
/// if `found` contains a problem, or if choosing the settings reveals one.
pub(crate) async fn conclude(
    target: &mut Database,
    setup: &CheckSetup<'_>,
    features: &Features,
    mut found: Vec<TargetObstacle>,
) -> Result<CheckedTarget, CommandError> {
    let mut sink_settings = Vec::new();
    if let Some(sink) = setup.new_sink {
        sink_settings.extend(obstacles::NEW_SINK);
        sink_settings.extend(features.suspension(target, sink, &mut found).await?);
    }

    features.prepend_owner_grants(&mut found);
    obstacles::report(&found).map(|()| CheckedTarget { sink_settings, ..CheckedTarget::default() })
}

/// Checks that the target `tables` are empty, and returns an obstacle that names those with rows.
///
/// If `can_read` is false, tables that the user may not read are skipped, because the missing
/// privilege is reported separately.
pub(crate) async fn filled_tables(
    target: &mut Database,
    tables: Vec<&TableName>,
    can_read: bool,
) -> Result<Option<TargetObstacle>, CommandError> {
    let mut filled = Vec::new();
    let queries: Vec<_> = tables.iter().map(|table| any_row(target.engine, table, false)).collect();
    for (table, has_rows) in tables.into_iter().zip(find_rows(target, &queries).await) {
        match has_rows {
            Err(error) if !can_read && error.cause == Cause::Denied => {}
            has_rows => {
                if has_rows? {
                    filled.push(table.to_string());
                }
            }
        }
    }

    let subject = match &filled[..] {
        [] => return Ok(None),
        [table] => format!("table {table} already has"),
        _ => format!("tables {} already have", listed(&filled)),
    };
    Ok(Some(TargetObstacle {
        exit: Exit::Refused,
        what: format!("the target's {subject} rows, which the sink would replace or delete"),
        advice: remedy!["check that the source URL comes first; to replace the rows, ", OVERWRITE],
        sql: Vec::new(),
    }))
}

/// Returns the name of the topmost partitioned table that contains `table`. If `table` is not a
/// partition, returns the name of `table`.
pub(crate) fn root_of<'a>(table: &'a Listed, all: &[Listed]) -> &'a TableName {
    let is_root = |name: &&TableName| {
        all.iter().any(|other| other.ancestors.is_empty() && other.name == **name)
    };
    table.ancestors.iter().find(is_root).unwrap_or(&table.name)
}

/// Lists the unlogged tables of a source.
pub(crate) async fn unlogged_tables(source: &mut Database) -> Result<Vec<TableName>, Error> {
    if source.engine != Engine::Postgres {
        return Ok(Vec::new());
    }
    // A table that a foreign key refers to is usually the older one.
    let sql = "SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
               WHERE relkind = 'r' AND relpersistence = 'u' ORDER BY c.oid";
    let rows = source.rows(sql).await?.into_iter().flat_map(<[String; 2]>::try_from);
    Ok(rows.map(|[schema, table]| TableName { schema, table }).collect())
}

/// Returns true if the source is a PostgreSQL physical standby with the same system identifier as
/// the target.
async fn is_standby_of(source: &mut Database, target: &mut Database) -> bool {
    let sql = "SELECT system_identifier FROM pg_control_system()";
    if source.engine != Engine::Postgres || target.engine != Engine::Postgres {
        return false;
    }
    let standby = source.value(&format!("{sql} WHERE pg_is_in_recovery()")).await;
    standby.ok().zip(target.value(sql).await.ok()).is_some_and(|(standby, other)| standby == other)
}

/// Returns an obstacle if the target database's user lacks the privileges to write the existing
/// tables or to create the missing ones. Fails if the target is read-only.
pub(crate) async fn missing_privileges(
    target: &mut Database,
    tables: impl Iterator<Item = (&TableName, bool)>,
    setup: &CheckSetup<'_>,
) -> Result<Option<TargetObstacle>, CommandError> {
    let (read_only_query, user) = match target.engine {
        Engine::Postgres => (
            "SELECT (pg_is_in_recovery() OR current_setting('default_transaction_read_only')::bool)::int",
            "SELECT quote_ident(current_user)",
        ),
        Engine::MySql => ("SELECT @@GLOBAL.read_only NOT IN ('0', 'OFF')", MYSQL_USER),
    };

    // A reversal has already tested whether its user is exempt from MySQL's read_only.
    let is_exempt = setup.is_reversal && target.engine == Engine::MySql;
    if !is_exempt && target.value(read_only_query).await? == "1" {
        return Err(rejected(
            "the target is read-only",
            "choose a primary server that accepts writes",
        ));
    }

    let user = target.value(user).await?;
    let mut grants = BTreeSet::new();
    let mut tables: Vec<_> = tables.collect();

    if target.engine == Engine::Postgres {
        // One missing table stands for its schema, and the writable tables are found together.
        let mut schemas = BTreeSet::new();
        tables.retain(|&(table, exists)| exists || schemas.insert(&table.schema));
        let existing = tables.iter().filter(|(_, exists)| *exists);
        let queries: Vec<_> = existing.map(|(table, _)| writable_query(table)).collect();
        let mut found = find_rows(target, &queries).await.into_iter();
        tables.retain(|(_, exists)| !(*exists && matches!(found.next(), Some(Ok(true)))));
    }

    for (table, exists) in tables {
        let lacking = match target.engine {
            Engine::Postgres => postgres_lacks(target, table, exists).await?,
            Engine::MySql => mysql_lacks(target, table, exists, setup.follows).await,
        };
        grants.extend(lacking.map(|what| format!("GRANT {what} TO {user}")));
    }

    if grants.is_empty() {
        return Ok(None);
    }

    Ok(Some(TargetObstacle {
        exit: Exit::Denied,
        what: format!("user {user} cannot create or write the tables of the target"),
        advice: Remedy::default(),
        sql: grants.into_iter().collect(),
    }))
}

/// Returns a query that has the row `t` if the user may write an existing PostgreSQL table.
fn writable_query(table: &TableName) -> String {
    format!(
        "SELECT true FROM unnest('{{SELECT,INSERT,UPDATE,DELETE}}'::text[]) p HAVING bool_and(has_table_privilege({}, p))",
        Engine::Postgres.literal(&table.quoted(Engine::Postgres))
    )
}

/// Returns the PostgreSQL privileges that the user lacks to write or create a target table, in
/// `GRANT` syntax. Returns `None` if none is missing.
async fn postgres_lacks(
    target: &mut Database,
    table: &TableName,
    exists: bool,
) -> Result<Option<String>, CommandError> {
    let engine = target.engine;
    let schema = if table.schema.is_empty() { "public" } else { &table.schema };
    let needs = if exists { "TRUE" } else { "has_schema_privilege(oid, 'CREATE')" };
    let sql = format!(
        "SELECT has_schema_privilege(oid, 'USAGE') AND {needs} FROM pg_namespace WHERE nspname = {}",
        engine.literal(schema)
    );

    let (sql, grant) = match target.value(&sql).await?.as_str() {
        "f" => return Ok(Some(format!("USAGE, CREATE ON SCHEMA {}", engine.quoted(schema)))),
        "t" if !exists => return Ok(None),
        "t" => (
            writable_query(table),
            format!("SELECT, INSERT, UPDATE, DELETE ON {}", table.quoted(engine)),
        ),
        // The query has no row, so the schema does not exist.
        _ => (
            "SELECT has_database_privilege(current_database(), 'CREATE')".to_owned(),
            format!("CREATE ON DATABASE {}", engine.quoted(&target.name)),
        ),
    };
    if target.value(&sql).await? == "t" { Ok(None) } else { Ok(Some(grant)) }
}

/// Returns the MySQL privileges to grant if the user cannot write or create a target table, in
/// `GRANT` syntax.
///
/// The check prepares statements without running them, so it also covers privileges granted through
/// roles.
async fn mysql_lacks(
    target: &mut Database,
    table: &TableName,
    exists: bool,
    follows: bool,
) -> Option<String> {
    let engine = target.engine;
    let name = table.quoted(target.engine);
    let mut statements =
        vec![format!("INSERT INTO {name} () VALUES ()"), format!("DELETE FROM {name}")];
    if !exists {
        statements.push(format!("CREATE TABLE {name} (id INT)"));
    }

    for statement in statements {
        let prepared =
            target.rows(&format!("PREPARE probe FROM {}", engine.literal(&statement))).await;
        if prepared.is_err_and(|error| error.cause == Cause::Denied) {
            // Renaming a table needs DROP. The other privileges are for --schema full and the cut-over.
            let more = if follows {
                ", DROP, REFERENCES, TRIGGER, CREATE VIEW, CREATE ROUTINE"
            } else {
                ""
            };
            return Some(format!(
                "SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER{more} ON {}.*",
                engine.quoted(&table.schema)
            ));
        }
    }
    None
}
