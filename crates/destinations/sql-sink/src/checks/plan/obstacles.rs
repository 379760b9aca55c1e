//! Finds features of existing target tables, such as triggers and foreign keys, that would block
//! replication or alter the copied values. Chooses sink settings that bypass them where possible.

use std::collections::BTreeSet;

use highwater_database::Service;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{REJECTED, SchemaLevel};
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::{Choice, RETRY, Remedy};
use highwater_pipeline_traits::text::printable;
use highwater_verify::{Database, Engine, TableName};
use serde_json::Value;

use super::hidden_triggers::ShownGrants;
use super::target_checks::MYSQL_USER;
use crate::checks::administration::{ReplicaRole, owner_grants};
use crate::shared::settings::ISOLATION;

pub(crate) const CHECKS_KEY: &str = "foreign.key.checks";
pub(crate) const SUSPEND_KEY: &str = "foreign.key.suspend.enabled";

/// Settings that `highwater replicate` gives every new sink. They are not the sink's defaults, so
/// that existing sinks keep their behaviour.
pub(crate) const NEW_SINK: [(&str, &str); 2] =
    [("convert.char.padding", "trim"), ("unique.checks.deferred", "true")];

/// The further setting of a new sink in a pipeline file.
pub(crate) const NEW_SINK_OF_FILE: (&str, &str) = (ISOLATION, "true");

/// Maximum number of object names listed in one message. The suggested SQL still covers all
/// objects.
const MAX_LISTED_NAMES: usize = 20;

/// A problem that prevents replication to the target database, with its remedy.
pub(crate) struct TargetObstacle {
    pub(crate) exit: Exit,
    pub(crate) what: String,
    /// Instructions that tell the user how to fix the problem. Empty if the statements in `sql` are
    /// enough.
    pub(crate) advice: Remedy,
    /// The SQL statements that fix the problem in the target database.
    pub(crate) sql: Vec<String>,
}

/// Fails with one error that reports all obstacles, if there are any.
pub(crate) fn report(obstacles: &[TargetObstacle]) -> Result<(), CommandError> {
    let Some(first) = obstacles.first() else { return Ok(()) };
    let shown = |text: &str| printable(text.as_bytes());
    let what = match obstacles.len() {
        1 => shown(&first.what),
        count => (1..).zip(obstacles).fold(
            format!("the target is not ready, for {count} reasons"),
            |text, (number, obstacle)| format!("{text}\n  {number}. {}", shown(&obstacle.what)),
        ),
    };

    let advice = obstacles.iter().map(|obstacle| obstacle.advice.clone());
    let mut steps: Vec<_> = advice.filter(|advice| !advice.command.is_empty()).collect();
    let statements = obstacles.iter().flat_map(|obstacle| &obstacle.sql);

    let sql: Vec<_> = statements.map(|sql| format!("{};", shown(sql))).collect();
    if !sql.is_empty() {
        steps.push(
            remedy!["run this SQL in the target as an administrator, then ", RETRY].with_sql(sql),
        );
    }

    let remedy = steps.into_iter().reduce(|earlier, step| remedy![earlier, "; ", step]);
    Err(CommandError::unchanged(first.exit, REJECTED, what).remedy(remedy.unwrap_or_default()))
}

/// Joins names with commas for a message. A long list is shortened and ends with "and N more".
pub(crate) fn listed(names: &[String]) -> String {
    let more = names.len().saturating_sub(MAX_LISTED_NAMES);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    names[..names.len().min(MAX_LISTED_NAMES)].join(", ") + &more
}

/// PostgreSQL query for the table features that affect replication, such as triggers, rules and
/// foreign keys.
///
/// It covers the tables in the JSON array `{tables}` and their partitions. Each result row has the
/// feature's kind, its description, and the SQL that fixes it. Foreign keys and deferrable indexes
/// are found through their internal triggers.
const POSTGRES: &str = "WITH named AS (SELECT c.oid AS id FROM json_array_elements({tables}) t
        JOIN pg_catalog.pg_namespace n ON nspname::text = t ->> 0
        JOIN pg_catalog.pg_class c ON relnamespace = n.oid AND relname::text = t ->> 1),
    tree AS (SELECT id FROM named UNION SELECT relid FROM named, pg_partition_tree(id)),
    tables AS (SELECT c.oid AS id, format('%I.%I', nspname, relname) AS name, relkind, relpersistence,
            relowner, relforcerowsecurity
        FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace WHERE c.oid IN (TABLE tree))
    SELECT 'storage', name || ' (unlogged)', format('ALTER TABLE %s SET LOGGED', name) FROM tables WHERE relpersistence = 'u'
    UNION ALL SELECT 'view', name, '' FROM tables WHERE relkind NOT IN ('r', 'p') AND id IN (TABLE named)
    UNION ALL SELECT 'policy', name, CASE WHEN relforcerowsecurity OR NOT {is grantable}
            THEN format('ALTER ROLE %I BYPASSRLS', current_user) ELSE format('GRANT %I TO %I', rolname, current_user) END
        FROM tables JOIN pg_catalog.pg_roles r ON r.oid = relowner WHERE id IN (TABLE named) AND row_security_active(id)
    UNION ALL SELECT CASE WHEN NOT tgisinternal AND tgenabled <> 'O' THEN 'firing' WHEN NOT tgisinternal THEN 'link'
            WHEN contype = 'f' THEN 'link' ELSE 'deferrable' END,
        CASE WHEN contype = 'f' THEN format('foreign key %I of %s', conname, conrelid::regclass)
            ELSE format('trigger %I of %s', tgname, name) END,
        CASE WHEN contype = 'f' THEN (SELECT format('ALTER TABLE %s DROP CONSTRAINT IF EXISTS %I', k.conrelid::regclass, k.conname)
                WHERE k.conparentid = 0)
            WHEN tgenabled <> 'O' THEN format('ALTER TABLE %s ENABLE TRIGGER %I', name, tgname)
            WHEN tgparentid = 0 THEN format('DROP TRIGGER %I ON %s', tgname, name) END
        FROM tables JOIN pg_catalog.pg_trigger ON tgrelid = id AND tgenabled <> 'D' AND tgname NOT LIKE 'highwater_watch_%'
        LEFT JOIN pg_catalog.pg_constraint k ON k.oid = tgconstraint
    UNION ALL SELECT CASE ev_enabled WHEN 'O' THEN 'link' ELSE 'firing' END, format('rule %I of %s', rulename, name),
        CASE ev_enabled WHEN 'O' THEN format('DROP RULE %I ON %s', rulename, name)
            ELSE format('ALTER TABLE %s ENABLE RULE %I', name, rulename) END
        FROM tables JOIN pg_catalog.pg_rewrite ON ev_class = id AND ev_type <> '1' AND ev_enabled <> 'D'";

/// PostgreSQL query for the owners of the tables in the JSON array `{tables}`. It also has the
/// owners of their schemas, or of the database if a schema does not exist.
const POSTGRES_OWNERS: &str = "SELECT unnest(ARRAY[relowner, coalesce(nullif(nspowner, to_regrole('pg_database_owner')), datdba)])
    FROM json_array_elements({tables}) t JOIN pg_catalog.pg_database ON datname = current_database()
    LEFT JOIN pg_catalog.pg_namespace n ON nspname::text = coalesce(nullif(t ->> 0, ''), 'public')
    LEFT JOIN pg_catalog.pg_class ON relnamespace = n.oid AND relname::text = t ->> 1";

/// A feature of a target table that affects replication, such as a trigger or a foreign key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TableFeature {
    /// The kind of feature: `storage`, `view`, `policy`, `firing`, `link` or `deferrable`, as the
    /// [`POSTGRES`] query returns it, or `hidden` for a MySQL table whose triggers are not listed. A `link` is
    /// a foreign key, trigger or rule that the sink can suspend. A `firing` one runs even then.
    kind: String,
    description: String,
    /// The SQL that fixes it, which may be empty.
    removal: String,
}

/// The triggers, foreign keys and other features of the existing target tables that affect
/// replication.
pub(crate) struct Features {
    engine: Engine,
    all: BTreeSet<TableFeature>,
    /// The statements with which the user can get the rights of the tables' owners.
    owner_grants: Vec<String>,
}

impl Features {
    /// Reads the triggers, foreign keys and other features of `tables` from the target database.
    /// Tables that do not exist are skipped.
    pub(crate) async fn read(
        target: &mut Database,
        tables: &BTreeSet<&TableName>,
    ) -> Result<Self, CommandError> {
        let engine = target.engine;
        let mut grants = Vec::new();
        let rows = match engine {
            Engine::Postgres => {
                let names = tables.iter().map(|name| vec![&*name.schema, &*name.table]);
                let names = engine.literal(&names.collect::<Value>().to_string());
                grants = owner_grants(target, &POSTGRES_OWNERS.replace("{tables}", &names)).await?;
                let sql = POSTGRES.replace("{is grantable}", Service::IS_GRANTABLE_ROLE);
                target.rows(&sql.replace("{tables}", &names)).await?
            }
            Engine::MySql => mysql_features(target, tables).await?,
        };

        let feature = |row: Vec<String>| {
            let [kind, description, removal] = row.try_into().ok()?;
            Some(TableFeature { kind, description, removal })
        };
        Ok(Self {
            engine,
            all: rows.into_iter().filter_map(feature).collect(),
            owner_grants: grants,
        })
    }

    fn of(&self, kind: &'static str) -> impl Iterator<Item = &TableFeature> {
        self.all.iter().filter(move |feature| feature.kind == kind)
    }

    fn names(&self, kind: &'static str) -> String {
        let mut names: Vec<_> = self.of(kind).map(|it| it.description.clone()).collect();
        names.dedup();
        listed(&names)
    }

    fn obstacle(
        &self,
        kind: &'static str,
        problem: &str,
        advice: impl Into<Remedy>,
    ) -> Option<TargetObstacle> {
        self.of(kind).next()?;
        let mut sql: Vec<_> = self.of(kind).map(|feature| feature.removal.clone()).collect();
        sql.dedup();
        sql.retain(|statement| !statement.is_empty());
        let what = format!("{problem}: {}", self.names(kind));
        Some(TargetObstacle { exit: Exit::Refused, what, advice: advice.into(), sql })
    }

    /// Returns the problems that no sink setting can bypass: unsuitable table storage, views in
    /// place of tables, and row-level security.
    pub(crate) fn unwritable(&self) -> impl Iterator<Item = TargetObstacle> {
        let obstacles = [
            self.obstacle("storage", "these tables cannot commit with the sink's checkpoint", ""),
            self.obstacle(
                "view",
                "these names belong to views or other objects that are not ordinary tables",
                remedy!["replace them with tables, or leave them out with ", Choice::Tables],
            ),
            self.obstacle("policy", "row-level security restricts the user in these tables", ""),
        ];
        obstacles.into_iter().flatten()
    }

    /// Decides whether a new sink must disable foreign key checks and triggers in the target
    /// database. Returns the setting to add, unless the `sink` configuration already has it.
    ///
    /// Adds an entry to `obstacles` if they must be disabled but cannot be.
    pub(crate) async fn suspension(
        &self,
        target: &mut Database,
        sink: &Value,
        obstacles: &mut Vec<TargetObstacle>,
    ) -> Result<Option<(&'static str, &'static str)>, CommandError> {
        let checks_setting =
            sink[CHECKS_KEY].as_str().map(|text| text.eq_ignore_ascii_case("true"));
        if checks_setting == Some(true) {
            return Ok(None);
        }

        let problem = "these would fire for the sink's writes, and change the copy";
        obstacles.extend(match self.engine {
            Engine::Postgres => self.obstacle("firing", problem, ""),
            Engine::MySql => self.obstacle(
                "firing",
                problem,
                "MySQL cannot suspend triggers, so save their definitions with SHOW CREATE TRIGGER, and create them \
                 again after the cut-over",
            ),
        });

        let hidden = self.obstacle(
            "hidden",
            "these tables may have triggers that would change the copy, because MySQL shows triggers only to a \
             user with the TRIGGER privilege",
            // That setting would also let foreign keys stop the first copy.
            match self.of("link").next() {
                None => remedy!["to accept any triggers, add ", Choice::sink_setting(CHECKS_KEY, "true")],
                Some(_) => Remedy::default(),
            },
        );

        obstacles.extend(hidden.map(|hidden| TargetObstacle { exit: Exit::Denied, ..hidden }));

        // Deferrable indexes only benefit from the suspension, so a missing privilege is no obstacle for them.
        let is_needed =
            checks_setting.is_some() || self.of("link").chain(self.of("firing")).next().is_some();
        let is_useful = is_needed || self.of("deferrable").next().is_some();
        let mut role = ReplicaRole::Allowed;
        if is_useful && self.engine == Engine::Postgres {
            role = ReplicaRole::of(target).await?;
        }
        let may_suspend = role == ReplicaRole::Allowed;
        if is_needed && !may_suspend {
            obstacles.extend(self.role_obstacle(target, role, checks_setting).await?);
        }

        Ok(Some(if is_useful && may_suspend {
            (CHECKS_KEY, "false")
        } else {
            (SUSPEND_KEY, "true")
        }))
    }

    /// Returns the obstacle for a user who lacks `role`. `checks_setting` is the value of [`CHECKS_KEY`].
    async fn role_obstacle(
        &self,
        target: &mut Database,
        role: ReplicaRole,
        checks_setting: Option<bool>,
    ) -> Result<Option<TargetObstacle>, CommandError> {
        if let ReplicaRole::Forbidden(service) = role {
            return Ok(self.forbidden_role_obstacle(service, checks_setting));
        }

        let user = target.value("SELECT quote_ident(current_user)").await?;
        let mut what = format!(
            "user {user} may not set session_replication_role, which suspends foreign keys and triggers"
        );
        if self.of("link").next().is_some() {
            what += &format!(": {}", self.names("link"));
        }
        let supports_grant_query = "SELECT current_setting('server_version_num')::int >= 150000";
        let (advice, sql) = if let ReplicaRole::Grantable(grant) = role {
            ("", grant)
        } else if target.value(supports_grant_query).await? == "t" {
            ("", format!("GRANT SET ON PARAMETER session_replication_role TO {user}"))
        } else {
            (
                "before PostgreSQL 15, connect as a superuser, or make the role the default of a user that only \
                 the sink uses, because it affects all sessions of that user",
                format!(
                    "ALTER ROLE {user} IN DATABASE {} SET session_replication_role = replica",
                    self.engine.quoted(&target.name)
                ),
            )
        };
        Ok(Some(TargetObstacle { exit: Exit::Denied, what, advice: advice.into(), sql: vec![sql] }))
    }

    /// Returns the obstacle on a service where foreign keys and triggers can only be dropped.
    fn forbidden_role_obstacle(
        &self,
        service: Service,
        checks_setting: Option<bool>,
    ) -> Option<TargetObstacle> {
        let cause = format!("{} forbids session_replication_role", service.name());
        if checks_setting.is_some() {
            return Some(TargetObstacle {
                exit: Exit::Denied,
                what: format!("{cause}, which {CHECKS_KEY}=false needs"),
                advice: "remove that setting".into(),
                sql: Vec::new(),
            });
        }

        self.obstacle(
            "link",
            &format!("{cause}, so the sink cannot suspend these"),
            remedy![
                "save their definitions, and create them again after the cut-over; with ",
                Choice::SchemaLevel(SchemaLevel::Full),
                ", the cut-over creates those of the source"
            ],
        )
    }

    /// Lets the obstacles' SQL begin with the grants through which the user can run it.
    pub(crate) fn prepend_owner_grants(&self, obstacles: &mut [TargetObstacle]) {
        if let Some(first) = obstacles.iter_mut().find(|obstacle| !obstacle.sql.is_empty()) {
            first.sql = [self.owner_grants.clone(), std::mem::take(&mut first.sql)].concat();
        }
    }
}

/// Lists the features of MySQL tables that affect replication, in the row format of the
/// [`POSTGRES`] query.
///
/// Each database is queried by name, because MariaDB opens every table that a catalog query could
/// match.
async fn mysql_features(
    target: &mut Database,
    tables: &BTreeSet<&TableName>,
) -> Result<Vec<Vec<String>>, CommandError> {
    let engine = target.engine;
    let mut features = Vec::new();
    let folds_case = target.value("SELECT @@lower_case_table_names").await? != "0";
    let folded = |name: &str| if folds_case { name.to_lowercase() } else { name.to_owned() };
    let grants = ShownGrants::read(target, folds_case).await?;
    let user = target.value(MYSQL_USER).await?;

    for schema in tables.iter().map(|name| &name.schema).collect::<BTreeSet<_>>() {
        let written = tables.iter().filter(|name| name.schema == *schema);
        let written: BTreeSet<_> = written.map(|name| folded(&name.table)).collect();
        let quoted = |name: &str| format!("{}.{}", engine.quoted(schema), engine.quoted(name));
        let name = engine.literal(schema);
        let queries = [
            format!(
                "SELECT 'hidden', table_name, '' FROM information_schema.tables
                 WHERE table_schema = {name} AND table_type <> 'VIEW'"
            ),
            format!(
                "SELECT IF(t.engine IS NULL, 'view', 'storage'), table_name, t.engine FROM information_schema.tables t
                 LEFT JOIN information_schema.engines e ON e.engine = t.engine
                 WHERE table_schema = {name} AND NOT e.transactions <=> 'YES'"
            ),
            format!(
                "SELECT 'firing', event_object_table, trigger_name FROM information_schema.triggers
                 WHERE event_object_schema = {name} AND trigger_name NOT LIKE 'highwater_watch_%'"
            ),
            format!(
                "SELECT 'link', table_name, referenced_table_name FROM information_schema.key_column_usage
                 WHERE table_schema = {name} AND referenced_table_name IS NOT NULL"
            ),
        ];

        for sql in queries {
            for row in target.rows(&sql).await? {
                let Ok([kind, table, detail]) = <[String; 3]>::try_from(row) else { continue };
                let is_written = |name: &str| written.contains(&folded(name));
                // A foreign key counts if either of its two tables is written.
                if !is_written(&table) && (kind != "link" || !is_written(&detail)) {
                    continue;
                }

                let (description, removal) = match kind.as_str() {
                    "storage" => (
                        format!("{table} ({detail})"),
                        format!("ALTER TABLE {} ENGINE=InnoDB", quoted(&table)),
                    ),
                    "hidden" => {
                        let name = TableName { schema: schema.clone(), table };
                        let is_shown = |grants: &ShownGrants| grants.show_triggers(&name);
                        if name.table.starts_with("highwater_")
                            || grants.as_ref().is_none_or(is_shown)
                        {
                            continue;
                        }
                        let grant = format!("GRANT TRIGGER ON {} TO {user}", quoted(&name.table));
                        (name.table, grant)
                    }
                    "firing" => (
                        format!("trigger {detail} of {table}"),
                        format!("DROP TRIGGER {}", quoted(&detail)),
                    ),
                    _ => (table, String::new()),
                };
                features.push(vec![kind, description, removal]);
            }
        }
    }
    Ok(features)
}
