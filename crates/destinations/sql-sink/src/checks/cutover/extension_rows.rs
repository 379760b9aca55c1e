//! Copies the rows that users have added to the tables of PostgreSQL's extensions.
//!
//! As for `pg_dump`, these are the rows of each table in `pg_extension.extconfig` that meet its
//! `extcondition`. The trail lacks them, so they are compared and copied as a whole. A row of the
//! target is deleted only if the source once had it (rule R13).

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::rules::shape;
use highwater_database::Service;
use highwater_pipeline_traits::connector::{Pipeline, is_set};
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Difference, Impact};
use highwater_pipeline_traits::selection::{Narrowing, omitted_extension_tables, selected};
use highwater_pipeline_traits::text::plain;
use highwater_verify::{Cause, Database, Engine, Error, TableName};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use crate::checks::stored::document::StoredDocument;
use crate::shared::sql::bookkeeping::Document;

const ENGINE: Engine = Engine::Postgres;
const WRITE_PRIVILEGES: &str = "SELECT, INSERT, UPDATE, DELETE";

/// The most rows of one table. They are held in memory.
const MAX_ROWS: usize = 100_000;

/// The extensions whose rows start jobs, which must not run in a copy.
const SCHEDULERS: [&str; 3] = ["pg_cron", "pg_partman", "pgagent"];

/// The extensions whose rows need a restore procedure of their own.
const UNSUPPORTED: [&str; 1] = ["timescaledb"];

/// The prefixes of the settings that may hide values.
const HIDING_PREFIXES: [&str; 4] = ["column.", "field.", "transforms", shape::SETTING];

/// Lists the extensions' configuration tables, each as the JSON of a [`ConfigurationTable`].
const CONFIGURATION_TABLES: &str = "SELECT json_build_object('extension', extname, 'schema', nspname, 'table', relname,
        'condition', condition, 'is_empty', pg_relation_size(c.oid) = 0, 'user', quote_ident(current_user),
        'owner_grant', (SELECT format('GRANT %I TO %I', rolname, current_user) FROM pg_roles r
            WHERE r.oid = relowner AND {is grantable}),
        'columns', (SELECT coalesce(json_object_agg(quote_ident(attname), format_type(atttypid, -1)), '{}')
            FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = ''),
        'key', ARRAY(SELECT quote_ident(attname) FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid
            WHERE conrelid = c.oid AND contype = 'p' AND attnum = ANY (conkey)),
        'identities', ARRAY(SELECT quote_ident(attname) FROM pg_attribute WHERE attrelid = c.oid AND attidentity = 'a'))
    FROM pg_extension, unnest(extconfig, extcondition) config (id, condition)
    JOIN pg_class c ON c.oid = id AND relkind = 'r' JOIN pg_namespace n ON n.oid = relnamespace ORDER BY extname, id";

/// A stored format: the hashes of the rows that the source had at the last copy, by table.
type CopiedRows = BTreeMap<String, BTreeSet<String>>;

fn hash(row: &str) -> String {
    base16ct::lower::encode_string(&Sha256::digest(row)[..16])
}

fn joined<T>(items: impl IntoIterator<Item = T>, each: impl FnMut(T) -> String) -> String {
    items.into_iter().map(each).collect::<Vec<_>>().join(", ")
}

/// Returns the rows of `own` that `other` lacks. A table without a key can have equal rows.
fn subtract_rows(own: &[String], other: &[String]) -> Vec<String> {
    let mut counts = BTreeMap::<&String, isize>::new();
    for row in other.iter() {
        *counts.entry(row).or_default() += 1;
    }

    let mut rest = Vec::new();
    for row in own {
        let count = counts.entry(row).or_default();
        *count -= 1;
        if *count < 0 {
            rest.push(row.clone());
        }
    }
    rest
}

#[derive(Deserialize)]
struct ConfigurationTable {
    extension: String,
    schema: String,
    table: String,
    /// A `WHERE` clause, or nothing.
    condition: String,
    is_empty: bool,
    user: String,
    /// The statement that gives the user the owner's rights, if it may run that itself.
    owner_grant: Option<String>,
    /// The type of each stored column. The names of all columns are quoted.
    columns: BTreeMap<String, String>,
    key: Vec<String>,
    /// The columns that no update may set.
    identities: Vec<String>,
}

impl ConfigurationTable {
    async fn list(database: &mut Database) -> Result<Vec<Self>, CommandError> {
        if database.engine != ENGINE {
            return Ok(Vec::new());
        }
        let sql = CONFIGURATION_TABLES.replace("{is grantable}", Service::IS_GRANTABLE_ROLE);
        let rows = database.rows(&sql).await?.concat();
        let tables: Result<_, _> = rows.iter().map(|json| serde_json::from_str(json)).collect();
        Ok(tables.map_err(std::io::Error::from)?)
    }

    fn name(&self) -> TableName {
        TableName { schema: self.schema.clone(), table: self.table.clone() }
    }

    /// Returns the SQL for the row `t` as one text.
    fn image(&self) -> String {
        format!(
            "ARRAY[{}]::text[]::text",
            joined(self.columns.keys(), |it| format!("t.{it}::text"))
        )
    }

    async fn rows(&self, database: &mut Database) -> Result<Vec<String>, Error> {
        let sql = format!(
            "SELECT {} FROM (SELECT * FROM ONLY {} {}\n) t LIMIT {MAX_ROWS} + 1",
            self.image(),
            self.name().quoted(ENGINE),
            self.condition
        );
        Ok(database.rows(&sql).await?.concat())
    }

    fn difference(&self, cause: &str, impact: Impact) -> Difference {
        let what = format!("of extension {} are not copied, because {cause}", self.extension);
        Difference::new(&format!("rows of {}", self.name()), what, impact)
    }

    /// Describes a failed statement. The server's message can quote a value, but no rule hides one.
    fn failure(&self, error: Error, privileges: &str) -> Result<Difference, Error> {
        let cause = match (error.cause, &self.owner_grant) {
            (Cause::Connection, _) => return Err(error),
            (Cause::Denied, Some(grant)) => format!("of the {} (run there: {grant};)", error.what),
            (Cause::Denied, None) => format!(
                "of the {} (run there: GRANT USAGE ON SCHEMA {} TO {user}; GRANT {privileges} ON {} TO {user};)",
                error.what,
                ENGINE.quoted(&self.schema),
                self.name().quoted(ENGINE),
                user = self.user
            ),
            _ => format!("of the {}", error.what),
        };
        Ok(self.difference(&cause, Impact::Essential))
    }
}

/// The rows in which the copy of one table differs.
struct OutdatedTable<'a> {
    source: &'a ConfigurationTable,
    copy: &'a ConfigurationTable,
    wanted: Vec<String>,
    missing: Vec<String>,
    /// The target's rows that the source has changed or deleted.
    stale: Vec<String>,
}

impl OutdatedTable<'_> {
    /// Returns the parts of a `WITH` clause that change the rows. Their names end with `number`.
    fn change_clauses(&self, number: usize) -> String {
        let Self { source, copy, .. } = self;
        let name = copy.name().quoted(ENGINE);
        let array = |rows: &[String]| {
            format!("unnest(ARRAY[{}]::text[])", joined(rows, |it| ENGINE.literal(it)))
        };
        let is_stale = format!("{} IN (SELECT {})", source.image(), array(&self.stale));
        let names = joined(source.columns.keys(), String::clone);
        let values = joined((1..).zip(source.columns.keys()), |(at, column)| {
            format!(
                "(image::text[])[{at}]::{}",
                copy.columns.get(column).map_or("text", String::as_str)
            )
        });

        // A changed row is updated, because its deletion could cascade to the application's rows.
        let mut is_gone = is_stale.clone();
        let mut on_conflict = String::new();
        if !copy.key.is_empty() {
            let key = copy.key.join(", ");
            let assigned = source.columns.keys().filter(|it| !copy.identities.contains(it));
            is_gone += &format!(" AND ({key}) NOT IN (SELECT {key} FROM new{number})");
            // The rows of the extension's own script are as old as the extension.
            on_conflict = format!(
                "ON CONFLICT ({key}) DO UPDATE SET {} WHERE {is_stale}
                     OR t.xmin = (SELECT xmin FROM pg_extension WHERE extname = {})",
                joined(assigned, |it| format!("{it} = excluded.{it}")),
                ENGINE.literal(&copy.extension)
            );
        }

        // The count makes the deletion precede the insertion.
        format!(
            "new{number} ({names}) AS (SELECT {values} FROM {} image),
             deleted{number} AS (DELETE FROM ONLY {name} t WHERE {is_gone} RETURNING 1),
             inserted{number} AS (INSERT INTO {name} AS t ({names}) OVERRIDING SYSTEM VALUE
                 SELECT * FROM new{number} WHERE (SELECT count(*) FROM deleted{number}) >= 0 {on_conflict})",
            array(&self.missing)
        )
    }
}

/// One copy of the rows of a pipeline's extensions.
struct ExtensionCopy<'a> {
    pipeline: &'a Pipeline,
    endpoint: &'a Endpoint,
    source: Database,
    target: Database,
    copied: CopiedRows,
    differences: Vec<Difference>,
}

impl ExtensionCopy<'_> {
    /// Returns the reason why a table's rows must not be copied, if there is one.
    fn obstacle(&self, table: &ConfigurationTable) -> Option<&'static str> {
        let configs = [&self.pipeline.source.config, &self.pipeline.sink.config];
        let settings = configs.into_iter().filter_map(|it| it.as_object()).flatten();
        let mut rules =
            settings.filter(|(key, _)| HIDING_PREFIXES.iter().any(|it| key.starts_with(it)));

        if rules.any(|(_, value)| !plain(value).trim().is_empty()) {
            Some(
                "the pipeline's rules may hide their values (pg_dump --data-only --table copies them)",
            )
        } else if UNSUPPORTED.contains(&&*table.extension) {
            Some("that extension has its own procedure for a restore")
        } else {
            None
        }
    }

    /// Remembers the source's rows, so that a later copy may delete those that the source no longer has.
    fn record(&mut self, table: &ConfigurationTable, rows: &[String]) {
        // The hash of a hidden value could be guessed.
        if self.obstacle(table).is_none() {
            self.copied.insert(table.name().to_string(), rows.iter().map(|it| hash(it)).collect());
        }
    }

    /// Returns the rows to change (`None` if there are none), or as the inner error the reason that they
    /// cannot be changed.
    async fn compare<'t>(
        &mut self,
        source: &'t ConfigurationTable,
        copy: Option<&'t ConfigurationTable>,
    ) -> Result<Result<Option<OutdatedTable<'t>>, Difference>, Error> {
        let copied_hashes =
            self.copied.get(&source.name().to_string()).cloned().unwrap_or_default();
        let wanted = match source.rows(&mut self.source).await {
            Err(error) if source.is_empty && error.cause == Cause::Denied => Vec::new(),
            Err(error) => return source.failure(error, "SELECT").map(Err),
            Ok(rows) => rows,
        };
        if wanted.is_empty() && copied_hashes.is_empty() {
            return Ok(Ok(None));
        }

        let Some(copy) = copy else {
            return Ok(Err(source.difference("the target lacks that table", Impact::Minor)));
        };

        let present = match source.rows(&mut self.target).await {
            Err(error) => return copy.failure(error, WRITE_PRIVILEGES).map(Err),
            Ok(rows) => rows,
        };
        if wanted.len().max(present.len()) > MAX_ROWS {
            let cause =
                format!("there are more than {MAX_ROWS} (pg_dump --data-only --table copies them)");
            return Ok(Err(source.difference(&cause, Impact::Essential)));
        }

        // The deletion takes all equal rows, so those that remain are inserted again.
        let surplus = subtract_rows(&present, &wanted).into_iter();
        let stale: BTreeSet<_> = surplus.filter(|row| copied_hashes.contains(&hash(row))).collect();
        let remaining: Vec<_> = present.into_iter().filter(|row| !stale.contains(row)).collect();
        let missing = subtract_rows(&wanted, &remaining);
        if missing.is_empty() && stale.is_empty() {
            self.record(source, &wanted);
            return Ok(Ok(None));
        }

        Ok(match self.obstacle(source) {
            Some(cause) => Err(source.difference(cause, Impact::Essential)),
            None => Ok(Some(OutdatedTable {
                source,
                copy,
                wanted,
                missing,
                stale: Vec::from_iter(stale),
            })),
        })
    }

    /// Changes the tables of one extension in one statement, at whose end their foreign keys are checked.
    async fn write(&mut self, tables: &[OutdatedTable<'_>]) -> Result<(), Error> {
        let mut sql = format!(
            "WITH {} SELECT",
            joined(tables.iter().enumerate(), |(at, it)| it.change_clauses(at))
        );
        if is_set(&self.pipeline.sink.config, "foreign.key.checks", "false") {
            sql.insert_str(0, "SET LOCAL session_replication_role = replica; ");
        }
        let outcome = self.endpoint.connect_writable(STATEMENT_TIMEOUT).await?.rows(&sql).await;

        for OutdatedTable { source, copy, wanted, .. } in tables {
            if let Err(error) = &outcome {
                self.differences.push(copy.failure(error.clone(), WRITE_PRIVILEGES)?);
                continue;
            }

            self.record(source, wanted);
            if !subtract_rows(wanted, &source.rows(&mut self.target).await?).is_empty() {
                let cause = "the target has rows of its own with their keys";
                self.differences.push(source.difference(cause, Impact::Essential));
            }
        }
        Ok(())
    }
}

/// Copies the rows of the selected tables, and returns the differences that remain. `is_final` tells
/// whether the applications are about to move.
pub(crate) async fn copy(
    [source, endpoint]: [&Endpoint; 2],
    pipeline: &Pipeline,
    narrowing: &Narrowing,
    is_final: bool,
) -> Result<Vec<Difference>, CommandError> {
    if source.engine != ENGINE {
        return Ok(Vec::new());
    }

    let mut source = Database::connect(source.address(), "source", STATEMENT_TIMEOUT).await?;
    let config = &pipeline.source.config;
    let mut omitted = omitted_extension_tables(&mut source, config).await?;
    if omitted.is_empty() {
        return Ok(Vec::new());
    }

    let chosen = narrowing.tables(selected(config, &source.tables().await?)?);
    omitted.retain(|name| chosen.iter().any(|table| table.name == *name));
    let mut tables = ConfigurationTable::list(&mut source).await?;
    tables.retain(|it| {
        omitted.contains(&it.name()) && (is_final || !SCHEDULERS.contains(&&*it.extension))
    });

    let mut target = Database::connect(endpoint.address(), "target", STATEMENT_TIMEOUT).await?;
    let copies = ConfigurationTable::list(&mut target).await?;
    let document = StoredDocument { document: Document::Extensions, sink: &pipeline.sink.name };
    let earlier: CopiedRows = document.read(&mut target).await?.unwrap_or_default();

    let mut run = ExtensionCopy {
        pipeline,
        endpoint,
        source,
        target,
        copied: earlier.clone(),
        differences: Vec::new(),
    };

    let mut outdated = Vec::new();
    for table in &tables {
        match run.compare(table, copies.iter().find(|it| it.name() == table.name())).await? {
            Ok(rows) => outdated.extend(rows),
            Err(difference) => run.differences.push(difference),
        }
    }

    for group in
        outdated.chunk_by(|first, second| first.source.extension == second.source.extension)
    {
        run.write(group).await?;
    }

    if run.copied != earlier {
        document.store(endpoint, &run.copied).await?;
    }
    Ok(run.differences)
}
