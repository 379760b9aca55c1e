//! Copies PostgreSQL's unlogged tables while the applications pause for the cut-over, because their
//! changes are not in the WAL.

use std::collections::BTreeSet;

use highwater_cdc::columns::ColumnRules;
use highwater_cdc::schema::{ColumnSchema, LogicalType, Mask};
use highwater_connector::{Config, Dialect};
use highwater_database::{Fields, ReadOnlySession, WritableSession};
use highwater_pipeline_traits::connector::{Connector, Pipeline, is_set};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{
    CUTOVER_REFUSED, CutoverTarget as _, Difference, Impact, Marker, refused,
};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::text::{plain, printable, shell_word};
use highwater_verify::{CopyOptions, Database, Engine, Error, Listed, Scope, TableName};

use super::{SqlCutover, unlogged_names};
use crate::checks::plan::target_checks::unlogged_tables;
use crate::checks::stored::marker;
use crate::shared::sql::bookkeeping::SingleRow;
use crate::shared::sql::privileges::closed_to_web_roles;
use crate::shared::types::{ColumnType, SqlType, declare};

/// The number of rows that are read at a time.
const PAGE_ROWS: usize = 500;

/// The length of SQL text at which the collected rows are sent to the target.
const BATCH_BYTES: usize = 1 << 20;

/// The exclusion lists, which a table escapes if it is renamed.
const EXCLUSIONS: [&str; 2] = ["table.exclude.list", "schema.exclude.list"];

/// Returns a text that changes with every write to a table, and reveals none of its values.
async fn row_versions(source: &mut Database, table: &TableName) -> Result<String, Error> {
    let sql = format!(
        "SELECT concat(count(*), ' ', sum(hashtextextended(xmin::text, 0))) FROM ONLY {}",
        table.quoted(source.engine)
    );
    source.value(&sql).await
}

/// Lists the marker's tables that have been written, or are no longer unlogged under their names.
pub(super) async fn written(source: &mut Database, marker: &Marker) -> Result<Vec<String>, Error> {
    let mut suspects = marker.unlogged_tables.clone();
    for table in unlogged_tables(source).await? {
        let name = table.to_string();
        if let Some(copied) = suspects.get(&name)
            && *copied == row_versions(source, &table).await?
        {
            suspects.remove(&name);
        }
    }
    Ok(suspects.into_keys().collect())
}

/// A column whose values are copied.
struct UnloggedColumn {
    name: String,
    parsed: ColumnType,
    /// The column's place in the primary key.
    key: Option<usize>,
    mask: Option<Mask>,
}

impl UnloggedColumn {
    /// Returns the expression for the text that the target's engine accepts.
    fn select_expression(&self, target: Engine) -> String {
        let name = Engine::Postgres.quoted(&self.name);
        match (target, self.parsed.kind) {
            (Engine::MySql, SqlType::Boolean) => format!("{name}::int"),
            (Engine::MySql, SqlType::ZonedTimestamp(_)) => format!("{name} AT TIME ZONE 'UTC'"),
            _ if self.parsed.is_padded && self.mask.is_none() => format!("{name}::text"),
            _ => name,
        }
    }

    fn literal(&self, target: Engine, value: Option<String>) -> String {
        let text = match (&self.mask, value) {
            (Some(Mask::Constant(text)), _) => text.clone(),
            (Some(Mask::Applied), _) | (_, None) => return "NULL".to_owned(),
            (Some(Mask::Hash(hash)), Some(text)) => hash.of(&text),
            (Some(Mask::Truncate(most)), Some(text)) => {
                // Binary data is `\x` and two digits for each byte.
                let is_binary = matches!(self.parsed.kind, SqlType::Binary(_));
                let units = text.encode_utf16().take(if is_binary { 2 + 2 * most } else { *most });
                char::decode_utf16(units).flatten().collect()
            }
            (None, Some(text)) => text,
        };
        match (target, self.parsed.kind) {
            (Engine::MySql, SqlType::Binary(_)) => {
                format!("x{}", target.literal(text.trim_start_matches("\\x")))
            }
            (Engine::MySql, SqlType::Bits(1..=64)) => format!("b{}", target.literal(&text)),
            _ => target.literal(&text),
        }
    }
}

/// An unlogged table, and its copy.
struct UnloggedTable {
    name: TableName,
    copy: TableName,
    columns: Vec<UnloggedColumn>,
}

impl UnloggedTable {
    /// Returns the name under which the operator accepts the columns that are not `proven`, if any.
    fn unproven(&self, proven: Option<&BTreeSet<String>>) -> Option<String> {
        // A weaker mask may have taken the place of the former rule, so masked columns count too.
        let names = self.columns.iter().map(|column| &*column.name);
        let names: Vec<_> =
            names.filter(|it| proven.is_none_or(|all| !all.contains(*it))).collect();
        if names.is_empty() {
            return None;
        }

        let name = format!("values of {} ({})", self.name, names.join(", "));
        Some(printable(name.as_bytes()))
    }

    /// Returns the statement for a copy that the schema level has not created.
    fn create_table_sql(&self, engine: Engine, collation: &str) -> String {
        let mut key: Vec<_> = self.columns.iter().filter(|column| column.key.is_some()).collect();
        key.sort_by_key(|column| column.key);
        let definition = |column: &UnloggedColumn| {
            let declared = declare(engine, &column.parsed, column.key.map_or(0, |_| key.len()));
            let is_text =
                matches!(ColumnType::parse(engine.into(), &declared).kind, SqlType::Text(_));
            format!(
                "{} {declared}{}",
                engine.quoted(&column.name),
                if is_text { collation } else { "" }
            )
        };

        let mut parts: Vec<_> = self.columns.iter().map(definition).collect();
        let key: Vec<_> = key.iter().map(|column| engine.quoted(&column.name)).collect();
        if !key.is_empty() {
            parts.push(format!("PRIMARY KEY ({})", key.join(", ")));
        }
        let kind = if engine == Engine::Postgres { "UNLOGGED TABLE" } else { "TABLE" };
        format!("CREATE {kind} {} ({})", self.copy.quoted(engine), parts.join(", "))
    }

    /// Copies the rows. `prefix` precedes each statement in the target.
    async fn fill(
        &self,
        reader: &mut ReadOnlySession,
        writer: &mut WritableSession,
        engine: Engine,
        prefix: &str,
    ) -> Result<(), Error> {
        let list = |part: &dyn Fn(&UnloggedColumn) -> String| {
            self.columns.iter().map(part).collect::<Vec<_>>().join(", ")
        };

        let selection = list(&|it| it.select_expression(engine));
        let from = self.name.quoted(Engine::Postgres);
        reader.rows(&format!("DECLARE unlogged NO SCROLL CURSOR WITH HOLD FOR SELECT {selection} FROM ONLY {from}")).await?;
        let start = format!(
            "{prefix}INSERT INTO {} ({}) {}VALUES ",
            self.copy.quoted(engine),
            list(&|it| engine.quoted(&it.name)),
            if engine == Engine::Postgres { "OVERRIDING SYSTEM VALUE " } else { "" }
        );

        loop {
            let mut statements = Vec::<String>::new();
            let mut add = |row: Fields| {
                let values =
                    self.columns.iter().zip(row).map(|(it, value)| it.literal(engine, value));
                let values = values.collect::<Vec<_>>().join(", ");
                match statements.last_mut().filter(|sql| sql.len() < BATCH_BYTES) {
                    Some(sql) => sql.extend([", (", &values, ")"]),
                    None => statements.push(format!("{start}({values})")),
                }
            };

            reader.each(&format!("FETCH {PAGE_ROWS} FROM unlogged"), &mut add).await?;
            if statements.is_empty() {
                return reader.rows("CLOSE unlogged").await.map(drop);
            }

            for sql in statements {
                writer.rows(&sql).await?;
            }
        }
    }
}

/// Returns a connector's column rules, unless they may miss a value that should be hidden.
fn column_rules(connector: &Connector, table: &TableName) -> Result<ColumnRules, CommandError> {
    let refusal = |cause: String| {
        refused(
            &format!(
                "the unlogged table {table} is not copied, because connector {} {cause}",
                connector.name
            ),
            format!(
                "correct the setting, leave the unlogged tables out, or alter them with SET LOGGED; then {RETRY}"
            ),
        )
    };

    let mut config = Config::default();
    for (key, value) in connector.config.as_object().into_iter().flatten() {
        let value = plain(value);
        if ["transforms", "snapshot.select.statement.overrides"].contains(&&**key)
            && !value.is_empty()
        {
            return Err(refusal(format!("has the setting {key}")));
        }
        if key.starts_with("column.") {
            config = config.with(key, &value);
        }
    }

    ColumnRules::read(&config)
        .map_err(|it| refusal(format!("has a column rule that {}", it.message)))
}

/// Reads the columns that the rules let through, and tells the comparison to ignore the hidden ones.
async fn read_columns(
    source: &mut Database,
    table: &TableName,
    rules: &[ColumnRules; 2],
    options: &mut CopyOptions,
) -> Result<Vec<UnloggedColumn>, Error> {
    let id = format!("{}::regclass::oid", source.engine.literal(&table.quoted(source.engine)));
    // List the table and its ancestors. The second column is true for the table itself and for its
    // partitioned parents, and false for parents by inheritance.
    let parents = format!(
        "WITH RECURSIVE up(id) AS (SELECT {id} UNION SELECT inhparent FROM up JOIN pg_inherits ON inhrelid = id)
         SELECT nspname || '.' || relname, relkind = 'p' OR id = {id} FROM up JOIN pg_class c ON c.oid = id
         JOIN pg_namespace n ON n.oid = relnamespace"
    );

    let mut names = Vec::new();
    let mut related = Vec::new();
    for [name, is_own] in source.rows(&parents).await?.into_iter().flat_map(<[String; 2]>::try_from)
    {
        if is_own == "t" {
            names.push(name);
        } else {
            related.push(name);
        }
    }

    let sql = format!(
        "SELECT attname, format_type(atttypid, atttypmod), array_position(conkey, attnum) FROM pg_attribute
         LEFT JOIN pg_constraint ON conrelid = attrelid AND contype = 'p'
         WHERE attrelid = {id} AND attnum > 0 AND NOT attisdropped AND attgenerated = '' ORDER BY attnum"
    );

    let mut columns = Vec::new();
    let mut has_whole_key = true;
    for [name, declared, key] in
        source.rows(&sql).await?.into_iter().flat_map(<[String; 3]>::try_from)
    {
        let parsed = ColumnType::parse(Dialect::Postgres, &declared);
        let (kind, length) = match parsed.kind {
            SqlType::Text(length) => (LogicalType::Text, length.map(|length| length as usize)),
            SqlType::Binary(_) => (LogicalType::Binary, None),
            _ => (LogicalType::Other, None),
        };
        let [by_source, by_sink] = rules.each_ref().map(|rules| {
            let mut column = ColumnSchema::new(&name, kind.clone(), true);
            rules.apply_any(&names, &related, &mut column, length);
            column
        });

        let is_left_out = by_source.is_excluded
            || by_sink.is_excluded
            || match by_source.mask {
                // Masked text does not fit any other type.
                Some(_) => kind == LogicalType::Other,
                None => options.ignores(table, &name),
            };
        if is_left_out || by_source.mask.is_some() {
            has_whole_key &= key.is_empty();
            options
                .base
                .ignored_columns
                .extend(names.iter().map(|table| format!("{table}.{name}")));
        }

        if !is_left_out {
            columns.push(UnloggedColumn {
                name,
                parsed,
                key: key.parse().ok(),
                mask: by_source.mask,
            });
        }
    }

    // A part of a key does not identify rows.
    if !has_whole_key {
        for column in &mut columns {
            column.key = None;
        }
    }
    Ok(columns)
}

impl SqlCutover<'_> {
    /// Fails if a rule may have hidden some of the values under another name, unless the operator consents.
    async fn refuse_renames(
        &mut self,
        pipeline: &Pipeline,
        tables: &[UnloggedTable],
    ) -> Result<(), CommandError> {
        let mut hides_columns = !pipeline.sink.setting("field.exclude.list").is_empty();
        let mut hides_tables = false;
        let Some(first) = tables.first() else { return Ok(()) };

        for connector in [&pipeline.source, &pipeline.sink] {
            hides_columns |= !column_rules(connector, &first.name)?.is_empty();
            hides_tables |= EXCLUSIONS.iter().any(|key| !connector.setting(key).is_empty());
        }

        let mut source = self.connect_source().await?;
        let mut target = self.connect_target().await?;
        let proven =
            unlogged_names::unchanged(&mut source, &mut target, &pipeline.sink.name).await?;
        let unproven_names: Vec<_> = tables
            .iter()
            .filter(|table| hides_columns || hides_tables && !proven.contains_key(&table.name))
            .filter_map(|table| table.unproven(proven.get(&table.name)))
            .filter(|name| !self.log.accepts(name))
            .collect();

        if unproven_names.is_empty() {
            return Ok(());
        }

        let what = format!(
            "exclusions and masks do not follow renames in unlogged tables, and no record from the pipeline's creation \
             shows that these have kept their names: {}",
            unproven_names.join("; ")
        );
        let flags: String =
            unproven_names.iter().map(|it| format!(" --accept {}", shell_word(it))).collect();
        Err(refused(
            &what,
            format!("exclude what must stay hidden, then {RETRY}. To copy them, add{flags}"),
        ))
    }

    /// Fails if the copies have rows that no earlier run wrote, unless the operator consents.
    async fn refuse_foreign_rows(
        &mut self,
        sink: &str,
        tables: &[UnloggedTable],
        existing: &[Listed],
    ) -> Result<(), CommandError> {
        let mut target = self.connect_target().await?;
        let engine = target.engine;

        let filled_earlier =
            marker::read_rows::<Vec<String>>(&mut target, SingleRow::Unlogged, Some(sink))
                .await?
                .concat();

        let mut filled = Vec::new();
        for UnloggedTable { copy, .. } in tables {
            let name = copy.quoted(engine);
            if !filled_earlier.contains(&name)
                && existing.iter().any(|table| table.name == *copy)
                && !target.rows(&format!("SELECT 1 FROM {name} LIMIT 1")).await?.is_empty()
            {
                let what = "exist in the target, and the source's unlogged table replaces them";
                filled.push(Difference::new(&format!("rows of {copy}"), what, Impact::Essential));
            }
        }
        self.log.settle(&filled)
    }

    /// Describes the selected unlogged tables, and adds their hidden columns to `options`.
    async fn plan_unlogged(
        &mut self,
        pipeline: &Pipeline,
        scope: Scope<'_>,
        options: &mut CopyOptions,
    ) -> Result<Vec<UnloggedTable>, CommandError> {
        let mut source = self.connect_source().await?;
        let mut names = unlogged_tables(&mut source).await?;
        names.retain(|name| scope.tables.iter().any(|table| table.name == *name));
        let Some(first) = names.first() else { return Ok(Vec::new()) };
        let rules = [column_rules(&pipeline.source, first)?, column_rules(&pipeline.sink, first)?];

        let existing = self.connect_target().await?.tables().await?;
        let exists = |copy: &TableName| existing.iter().any(|table| table.name == *copy);
        let mut tables = Vec::new();

        for name in names {
            let copy = scope.names.of(&name);
            if !exists(&copy)
                && scope.tables.iter().any(|it| it.name == name && !it.ancestors.is_empty())
            {
                let what =
                    format!("the unlogged partition {name} has no table of its own in the target");
                return Err(refused(&what, format!("alter it with SET LOGGED, then {RETRY}")));
            }
            let columns = read_columns(&mut source, &name, &rules, options).await?;
            if !columns.is_empty() {
                tables.push(UnloggedTable { name, copy, columns });
            }
        }
        Ok(tables)
    }

    /// Adds the hidden columns of unlogged tables to `options`. No description in the trail lists them.
    pub(super) async fn ignore_unlogged_columns(
        &mut self,
        pipeline: &Pipeline,
        scope: Scope<'_>,
        options: &mut CopyOptions,
    ) -> Result<(), CommandError> {
        match self.plan_unlogged(pipeline, scope, options).await {
            // A rehearsal has listed this obstacle already.
            Err(error) if error.code == CUTOVER_REFUSED => Ok(()),
            planned => planned.map(drop),
        }
    }

    /// Returns the errors with which [`Self::copy_unlogged`] would refuse. Changes nothing.
    pub(super) async fn unlogged_obstacles(
        &mut self,
        pipeline: &Pipeline,
        mut options: CopyOptions,
    ) -> Result<Vec<CommandError>, CommandError> {
        let all = self.source_tables().await?;
        let captured = self.captured(pipeline, &all, &options).await?;
        let tables = match self.plan_unlogged(pipeline, captured.scope(), &mut options).await {
            Ok(tables) if tables.is_empty() => return Ok(Vec::new()),
            Ok(tables) => tables,
            Err(error) => return Ok(vec![error]),
        };

        let existing = self.connect_target().await?.tables().await?;
        let results = [
            self.refuse_renames(pipeline, &tables).await,
            self.refuse_foreign_rows(&pipeline.sink.name, &tables, &existing).await,
        ];
        Ok(results.into_iter().filter_map(Result::err).collect())
    }

    /// Replaces the rows in the copies of the selected unlogged tables, unless the target is live.
    /// The verification then proves that the copies are complete, and the marker shows later writes.
    pub(super) async fn copy_unlogged(
        &mut self,
        pipeline: &Pipeline,
        scope: Scope<'_>,
        options: &mut CopyOptions,
        marker: &mut Marker,
    ) -> Result<(), CommandError> {
        let tables = self.plan_unlogged(pipeline, scope, options).await?;
        if tables.is_empty() || marker.is_final() {
            return Ok(());
        }

        let existing = self.connect_target().await?.tables().await?;
        let exists = |copy: &TableName| existing.iter().any(|table| table.name == *copy);

        self.refuse_renames(pipeline, &tables).await?;
        self.refuse_foreign_rows(&marker.sink, &tables, &existing).await?;

        let copy_names: Vec<_> =
            tables.iter().map(|it| it.copy.quoted(self.target.engine)).collect();
        marker::store_row(&self.target, SingleRow::Unlogged, &marker.sink, &copy_names).await?;

        let mut source = self.connect_source().await?;
        for UnloggedTable { name, .. } in &tables {
            marker.unlogged_tables.insert(name.to_string(), row_versions(&mut source, name).await?);
        }

        let engine = self.target.engine;
        let mut writer = self.target.connect_writable(self.timeout).await?;
        let mut prefix = "";
        let mut collation = "";

        if engine == Engine::MySql {
            writer.rows("SET sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO', foreign_key_checks = 0").await?;
            let is_mariadb =
                writer.rows("SELECT VERSION()").await?.concat().concat().contains("MariaDB");
            collation =
                if is_mariadb { " COLLATE utf8mb4_nopad_bin" } else { " COLLATE utf8mb4_0900_bin" };
        } else if is_set(&pipeline.sink.config, "foreign.key.checks", "false") {
            prefix = "SET LOCAL session_replication_role = replica; ";
        }

        // Without the prefix, the target's triggers fire.
        if prefix.is_empty() {
            // A trigger of the target may write to rows that a rehearsal has compared.
            options.changes = None;
        }

        let only = if engine == Engine::Postgres { "ONLY " } else { "" };
        // Empty the copies in reverse order, so that a referencing table usually comes before its parent.
        for table in tables.iter().rev() {
            let schema = engine.quoted(&table.copy.schema);
            let missing_schema_query =
                format!("SELECT WHERE to_regnamespace({}) IS NULL", engine.literal(&schema));
            if engine == Engine::Postgres && !writer.rows(&missing_schema_query).await?.is_empty() {
                writer.rows(&format!("CREATE SCHEMA {schema}")).await?;
            }

            let sql = if exists(&table.copy) {
                format!("{prefix}DELETE FROM {only}{}", table.copy.quoted(engine))
            } else if engine == Engine::Postgres {
                closed_to_web_roles(&table.create_table_sql(engine, collation))
            } else {
                table.create_table_sql(engine, collation)
            };
            writer.rows(&sql).await?;
        }

        let mut reader =
            ReadOnlySession::connect(self.source.address(), "source", self.timeout).await?;
        for table in &tables {
            table.fill(&mut reader, &mut writer, engine, prefix).await?;
        }
        self.log.say("unlogged", &format!("{} tables copied", tables.len()));
        Ok(())
    }
}
