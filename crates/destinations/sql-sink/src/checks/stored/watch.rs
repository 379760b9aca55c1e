//! The *watch*: triggers that record which rows of a sink's copies anybody else writes.
//!
//! A rehearsal starts it before it compares the rows, so that the cut-over need not read them again. The
//! triggers write in the writer's own transaction, so no committed write is late or missing.
//!
//! Each written key becomes a note in `highwater_tables`. A table has a fixed number of notes, chosen by the
//! key's hash. An empty note stands for any row: the key is of an unusual type, or two keys share the note.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_database::{Address, WritableSession};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::refused;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::text::hex;
use highwater_verify::{Cause, Database, Engine, Error, NamedKey, TableName};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::document::StoredDocument;
use crate::shared::sql::bookkeeping::{Document, RowGroup, StoredRow, TABLES, WATCH_PREFIX};
use crate::shared::sql::privileges::closed_function;

/// The most notes of one table.
const SLOTS: u32 = 65_536;

/// The longest wait for a table's lock. The sink's writes queue behind the waiting statement.
const LOCK_SECONDS: u32 = 5;

/// Lists the columns of each primary key, and whether the column prints its values as a change record does.
const POSTGRES_KEYS: &str = "
    SELECT nspname, relname, attname, (atttypid = ANY ('{int2,int4,int8,text,varchar,uuid}'::regtype[]))::int
    FROM pg_index JOIN pg_class c ON c.oid = indrelid JOIN pg_namespace n ON n.oid = relnamespace
    JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey[:indnkeyatts - 1]) WHERE indisprimary";

const MYSQL_KEYS: &str = "
    SELECT table_schema, table_name, column_name,
        data_type IN ('tinyint', 'smallint', 'mediumint', 'int', 'bigint', 'char', 'varchar', 'uuid')
    FROM information_schema.columns WHERE table_schema = DATABASE() AND column_key = 'PRI'";

/// Lists the parts of each table's signature. `TRUNCATE` and a rewrite change the file, and a trigger that
/// was ever disabled has a new `xmin`. `{name}` is the trigger's name.
const POSTGRES_SIGNATURES: [&str; 1] = ["
    SELECT nspname, root.relname, concat_ws(' ', c.oid, c.relfilenode, c.relnatts, t.oid, t.xmin)
    FROM pg_trigger own JOIN pg_class root ON root.oid = own.tgrelid JOIN pg_namespace n ON n.oid = relnamespace,
        LATERAL (SELECT root.oid UNION SELECT relid FROM pg_partition_tree(root.oid)) tree(id)
    JOIN pg_class c ON c.oid = id LEFT JOIN pg_trigger t ON t.tgrelid = id AND t.tgname = '{name}'
    WHERE own.tgname = '{name}'"];

const MYSQL_SIGNATURES: [&str; 3] = [
    "SELECT table_schema, table_name, CONCAT_WS(' ', create_time, create_options)
     FROM information_schema.tables WHERE table_schema = DATABASE()",
    "SELECT table_schema, table_name, CONCAT_WS(' ', ordinal_position, column_name, column_type)
     FROM information_schema.columns WHERE table_schema = DATABASE()",
    "SELECT trigger_schema, event_object_table, CONCAT_WS(' ', trigger_name, created)
     FROM information_schema.triggers WHERE trigger_schema = DATABASE() AND trigger_name LIKE '{name}%'",
];

/// MySQL fires no trigger when a partition is emptied or exchanged.
const MYSQL_PARTITIONED: &str = "SELECT table_name FROM information_schema.tables
    WHERE table_schema = DATABASE() AND create_options LIKE '%partitioned%'";

/// A copy that has the triggers.
#[derive(Serialize, Deserialize)]
pub(crate) struct WatchedTable {
    schema: String,
    table: String,
    /// The number that the table's notes have in their keys.
    number: usize,
    /// A hash of the catalog's entries that change when a statement bypasses the triggers.
    signature: String,
    /// The number of changed rows that earlier checks have counted.
    pub(crate) changed_rows: usize,
}

impl WatchedTable {
    pub(crate) fn name(&self) -> TableName {
        TableName { schema: self.schema.clone(), table: self.table.clone() }
    }
}

/// The rows of one table that others have written. `None` stands for any row.
pub(crate) type WrittenKeys = Option<Vec<NamedKey>>;

/// The watch of one sink's copies.
pub(crate) struct Watch<'a> {
    sink: &'a str,
    /// The name of PostgreSQL's function and triggers, and the start of the names of MySQL's triggers.
    name: String,
}

impl<'a> Watch<'a> {
    pub(crate) fn of(sink: &'a str) -> Self {
        Self { sink, name: format!("{WATCH_PREFIX}{}", hex(&Sha256::digest(sink)[..6])) }
    }

    pub(crate) const fn record(&self) -> StoredDocument<'a> {
        StoredDocument { document: Document::Watch, sink: self.sink }
    }

    /// Replaces any earlier watch with one of `tables`. Returns each table that cannot be watched, with the cause.
    ///
    /// A new trigger waits for the transactions that have written its table, so each write is either
    /// recorded, or visible to a comparison that begins later.
    pub(crate) async fn start(
        &self,
        target: &Endpoint,
        tables: &[TableName],
        timeout: Duration,
    ) -> Result<Vec<(TableName, String)>, CommandError> {
        self.remove(target.address(), timeout).await?;
        let mut reader = Database::connect(target.address(), "target", timeout).await?;
        let mut writer = target.connect_writable(timeout).await?;
        let engine = target.engine;
        let keys = printable_keys(&mut reader).await?;

        let mut partitioned = Vec::new();
        let mut schema = reader.name.clone();
        if engine == Engine::MySql {
            partitioned = reader.rows(MYSQL_PARTITIONED).await?.concat();
        } else {
            let sql = format!(
                "SELECT nspname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
                 WHERE c.oid = to_regclass('{TABLES}')"
            );
            schema = reader.value(&sql).await?;
            if let Some(cause) = attempt(&mut writer, engine, &[self.function(&schema)]).await? {
                return Ok(tables.iter().map(|table| (table.clone(), cause.clone())).collect());
            }
        }

        let mut started = Vec::new();
        let mut unwatched = Vec::new();
        for (number, table) in tables.iter().enumerate() {
            let key = keys.get(table).map(Vec::as_slice).unwrap_or_default();
            let failure = if engine == Engine::Postgres {
                attempt(&mut writer, engine, &[self.postgres_trigger(&schema, table, number, key)])
                    .await?
            } else if table.schema != schema || partitioned.contains(&table.table) {
                Some("it is partitioned, or in another database".to_owned())
            } else {
                attempt(&mut writer, engine, &self.mysql_triggers(table, number, key)).await?
            };
            match failure {
                None => started.push((number, table.clone())),
                Some(cause) => unwatched.push((table.clone(), cause)),
            }
        }

        let mut signatures = self.signatures(&mut reader).await?;
        let mut watched = Vec::new();
        for (number, name) in started {
            let Some(signature) = signatures.remove(&name) else { continue };
            let TableName { schema, table } = name;
            watched.push(WatchedTable { schema, table, number, signature, changed_rows: 0 });
        }
        self.record().store(target, &watched).await?;
        Ok(unwatched)
    }

    /// Returns what others have written to each of the `watched` tables.
    pub(crate) async fn written(
        &self,
        target: &mut Database,
        watched: &[WatchedTable],
    ) -> Result<Vec<WrittenKeys>, Error> {
        let sql = format!(
            "SELECT target_table, source_name FROM {TABLES} WHERE connector = {} AND {}",
            target.engine.literal(self.sink),
            RowGroup::Written.condition()
        );
        let notes = keys_by_table(target.rows(&sql).await?);
        let signatures = self.signatures(target).await?;

        let written = watched.iter().map(|table| {
            if signatures.get(&table.name()) != Some(&table.signature) {
                return None;
            }
            notes.get(&table.number).cloned().unwrap_or(Some(Vec::new()))
        });
        Ok(written.collect())
    }

    /// Removes the triggers and their notes, if there are any.
    pub(crate) async fn remove(
        &self,
        address: &Address,
        timeout: Duration,
    ) -> Result<(), CommandError> {
        let mut reader = Database::connect(address, "target", timeout).await?;
        let engine = reader.engine;
        let name = &self.name;
        let sql = match engine {
            // One table is locked at a time, because the sink may be writing several.
            Engine::Postgres => format!(
                "SELECT statement FROM (
                    SELECT 1, format('DROP TRIGGER IF EXISTS %I ON %s', tgname, tgrelid::regclass)
                    FROM pg_trigger WHERE tgname = '{name}' AND tgparentid = 0
                    UNION ALL SELECT 2, format('DROP FUNCTION IF EXISTS %s CASCADE', oid::regprocedure)
                    FROM pg_proc WHERE proname = '{name}') removals(step, statement) ORDER BY step"
            ),
            Engine::MySql => format!(
                "SELECT CONCAT('DROP TRIGGER IF EXISTS ', trigger_name) FROM information_schema.triggers
                 WHERE trigger_schema = DATABASE() AND trigger_name LIKE '{name}%'"
            ),
        };
        let removals = reader.rows(&sql).await?.concat();
        let has_record = self.record().read::<Vec<WatchedTable>>(&mut reader).await?.is_some();
        if removals.is_empty() && !has_record {
            return Ok(());
        }

        let mut writer = WritableSession::connect(address, "target", timeout).await?;
        if let Some(cause) = attempt(&mut writer, engine, &removals).await? {
            return Err(refused(
                &format!("the triggers {name} of a rehearsal cannot be dropped: {cause}"),
                format!(
                    "end the target's open transactions, use the rehearsal's user, then {RETRY}"
                ),
            ));
        }
        if super::has_table(&mut reader, TABLES).await? {
            // A record without its notes would claim that nobody has written.
            for group in [RowGroup::Document(Document::Watch), RowGroup::Written] {
                let sink = engine.literal(self.sink);
                let condition = group.condition();
                writer
                    .rows(&format!("DELETE FROM {TABLES} WHERE connector = {sink} AND {condition}"))
                    .await?;
            }
        }
        Ok(())
    }

    async fn signatures(
        &self,
        target: &mut Database,
    ) -> Result<BTreeMap<TableName, String>, Error> {
        let queries = match target.engine {
            Engine::Postgres => &POSTGRES_SIGNATURES[..],
            Engine::MySql => &MYSQL_SIGNATURES[..],
        };

        let mut parts = BTreeMap::<_, BTreeSet<_>>::new();
        for sql in queries {
            let rows = target.rows(&sql.replace("{name}", &self.name)).await?;
            for [schema, table, part] in rows.into_iter().flat_map(<[String; 3]>::try_from) {
                parts.entry(TableName { schema, table }).or_default().insert(part);
            }
        }
        let digest =
            |parts: BTreeSet<String>| hex(&Sha256::digest(Vec::from_iter(parts).join("\0"))[..16]);
        Ok(parts.into_iter().map(|(table, parts)| (table, digest(parts))).collect())
    }

    /// Returns the statements that create PostgreSQL's trigger function. Its arguments are the table's
    /// number and the key's columns. It runs as its owner, because the writer may not write the notes.
    fn function(&self, schema: &str) -> String {
        let engine = Engine::Postgres;
        let function = format!("{}.{}()", engine.quoted(schema), self.name);
        let notes = format!("{}.{TABLES}", engine.quoted(schema));
        let body = format!(
            "DECLARE keys text[] := ARRAY['']; key text;
             BEGIN
                 IF to_regclass({notes_literal}) IS NULL THEN RETURN NULL; END IF;
                 BEGIN
                     keys := ARRAY(SELECT DISTINCT coalesce(
                             (SELECT jsonb_object_agg(part, image ->> part) FROM unnest(TG_ARGV[1:]) part)::text, '')
                         FROM unnest(ARRAY[to_jsonb(OLD), to_jsonb(NEW)]) image WHERE image IS NOT NULL);
                 EXCEPTION WHEN data_exception THEN NULL;
                 END;
                 FOREACH key IN ARRAY keys LOOP
                     INSERT INTO {notes} AS note ({columns}) VALUES ({sink}, concat('{prefix}', TG_ARGV[0], '.',
                         abs(hashtext(coalesce(nullif(key, ''), pg_backend_pid()::text)) % {SLOTS})), key, '')
                     ON CONFLICT (target_table, connector) DO UPDATE SET source_name = ''
                     WHERE note.source_name <> excluded.source_name;
                 END LOOP;
                 RETURN NULL;
             END",
            notes_literal = engine.literal(&notes),
            columns = StoredRow::COLUMNS,
            sink = engine.literal(self.sink),
            prefix = RowGroup::Written.prefix(),
        );
        format!(
            "CREATE FUNCTION {function} RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
             SET search_path = pg_catalog, pg_temp AS {}; {}",
            engine.literal(&body),
            closed_function(&function)
        )
    }

    /// Returns the statements that create a table's trigger, which its partitions inherit. It also fires
    /// under `session_replication_role = replica`.
    fn postgres_trigger(
        &self,
        schema: &str,
        table: &TableName,
        number: usize,
        key: &[String],
    ) -> String {
        let engine = Engine::Postgres;
        let name = &self.name;
        let table = table.quoted(engine);
        let mut arguments = vec![number.to_string()];
        arguments.extend(key.iter().map(|column| engine.literal(column)));
        format!(
            "CREATE TRIGGER {name} AFTER INSERT OR UPDATE OR DELETE ON {table} FOR EACH ROW
             WHEN (current_setting('highwater.sink', true) IS DISTINCT FROM {})
             EXECUTE FUNCTION {}.{name}({}); ALTER TABLE {table} ENABLE ALWAYS TRIGGER {name}",
            engine.literal(self.sink),
            engine.quoted(schema),
            arguments.join(", ")
        )
    }

    /// Returns the statements that create a table's triggers. These ignore a renamed column (1054), which
    /// changes the signature, and a dropped `highwater_tables` (1146).
    fn mysql_triggers(&self, table: &TableName, number: usize, key: &[String]) -> Vec<String> {
        let engine = Engine::MySql;
        let sink = engine.literal(self.sink);
        let note = |image: &&str| {
            let field = |column: &String| {
                format!(
                    "{}, CAST({image}.{} AS CHAR)",
                    engine.literal(column),
                    engine.quoted(column)
                )
            };
            let fields = key.iter().map(field).collect::<Vec<_>>().join(", ");
            let json = format!("JSON_OBJECT({fields})");
            let (text, slot) =
                if key.is_empty() { ("''", "CONNECTION_ID()") } else { (&*json, &*json) };
            format!(
                "INSERT INTO {TABLES} ({}) VALUES ({sink}, CONCAT('{}{number}.', CRC32({slot}) % {SLOTS}), {text}, '')
                 ON DUPLICATE KEY UPDATE source_name = IF(source_name = VALUES(source_name), source_name, '');",
                StoredRow::COLUMNS,
                RowGroup::Written.prefix()
            )
        };

        let trigger = |event: &str, images: &[&str]| {
            format!(
                "CREATE TRIGGER {}_{number}_{event} AFTER {event} ON {} FOR EACH ROW BEGIN
                 DECLARE CONTINUE HANDLER FOR 1054, 1146 BEGIN END;
                 IF NOT (CAST(@highwater_sink AS BINARY) <=> CAST({sink} AS BINARY)) THEN {} END IF; END",
                self.name,
                table.quoted(engine),
                images.iter().map(note).collect::<String>()
            )
        };
        vec![
            trigger("insert", &["NEW"]),
            trigger("update", &["OLD", "NEW"]),
            trigger("delete", &["OLD"]),
        ]
    }
}

/// Runs statements that lock a table. Returns the cause if the target rejects one.
async fn attempt(
    writer: &mut WritableSession,
    engine: Engine,
    statements: &[String],
) -> Result<Option<String>, Error> {
    for sql in statements {
        let outcome = if engine == Engine::Postgres {
            writer.rows(&format!("SET LOCAL lock_timeout = '{LOCK_SECONDS}s'; {sql}")).await
        } else {
            writer.rows(&format!("SET lock_wait_timeout = {LOCK_SECONDS}")).await?;
            writer.rows(sql).await
        };
        match outcome {
            Ok(_) => {}
            Err(error) if error.cause == Cause::Connection => return Err(error),
            Err(error) => return Ok(Some(error.what)),
        }
    }
    Ok(None)
}

/// Returns the columns of each primary key by which a comparison can find a row.
async fn printable_keys(target: &mut Database) -> Result<BTreeMap<TableName, Vec<String>>, Error> {
    let sql = if target.engine == Engine::Postgres { POSTGRES_KEYS } else { MYSQL_KEYS };
    let mut keys = BTreeMap::<_, Vec<_>>::new();
    let mut unprintable = BTreeSet::new();
    let rows = target.rows(sql).await?.into_iter().flat_map(<[String; 4]>::try_from);
    for [schema, table, column, is_printable] in rows {
        let name = TableName { schema, table };
        if is_printable != "1" {
            unprintable.insert(name.clone());
        }
        keys.entry(name).or_default().push(column);
    }
    keys.retain(|name, _| !unprintable.contains(name));
    Ok(keys)
}

/// Groups the notes, each a row's key and its text, by the numbers of their tables.
fn keys_by_table(notes: Vec<Vec<String>>) -> BTreeMap<usize, WrittenKeys> {
    let mut tables = BTreeMap::new();
    for [name, text] in notes.into_iter().flat_map(<[String; 2]>::try_from) {
        let Some(Ok(number)) = name.split('.').nth(1).map(str::parse) else { continue };
        let written = tables.entry(number).or_insert(Some(Vec::new()));
        match (written.as_mut(), serde_json::from_str(&text)) {
            (Some(keys), Ok(key)) => keys.push(key),
            _ => *written = None,
        }
    }
    tables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_without_a_key_stands_for_its_whole_table() {
        let notes = [
            ["=written.0.7", r#"{"id": "1"}"#],
            ["=written.1.7", ""],
            ["=written.1.8", r#"{"id": "1"}"#],
            ["=written.2.7", r#"{"id": null}"#],
        ];
        let tables = keys_by_table(notes.map(|note| note.map(String::from).into()).into());

        let key = NamedKey::from([("id".to_owned(), "1".to_owned())]);
        assert_eq!(tables, BTreeMap::from([(0, Some(vec![key])), (1, None), (2, None)]));
    }
}
