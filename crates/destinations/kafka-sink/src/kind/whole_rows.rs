//! Finds the tables whose updates can lack values. The format `row` is rejected for them, like a
//! webhook that replaces documents. Other formats mark such values, so they only get a note.

use std::collections::BTreeSet;

use highwater_connector::qualified_name;
use highwater_database::{Service, TakesEffect};
use highwater_pipeline_traits::kind::{
    Draft, ReceivedTable, ReceivedTables, copied_tables, rejected,
};
use highwater_pipeline_traits::server::Server;
use highwater_verify::{Database, Engine, session_of};

use super::CommandResult;

/// The columns whose values PostgreSQL can move to a TOAST table, and then omits unless they change.
/// A partitioned table has no TOAST table, so those of its partitions count.
const OMITTABLE_COLUMNS: &str = "
    SELECT nspname::text, relname::text, attname::text, format('%I.%I', nspname, relname)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_attribute ON attrelid = c.oid
    WHERE relreplident <> 'f' AND attlen = -1 AND NOT attisdropped
        AND (relkind = 'r' AND reltoastrelid <> 0 OR relkind = 'p' AND c.oid IN (
            SELECT pg_partition_ancestors(oid)::oid FROM pg_class WHERE relispartition AND reltoastrelid <> 0))";

/// Returns true if the sink receives no partitioned table above this one.
pub(super) fn is_outermost(table: &ReceivedTable, received: &ReceivedTables) -> bool {
    !table.parents.iter().any(|parent| received.tables.contains_key(parent))
}

/// The newly copied tables whose updates can omit values.
#[derive(Default)]
pub(super) struct Omissions {
    /// The statements that make the source log whole rows.
    statements: BTreeSet<String>,
    /// The tables whose replica identity those statements set.
    tables: BTreeSet<String>,
}

impl Omissions {
    pub(super) async fn find(
        api: &dyn Server,
        draft: &Draft,
        source: &mut Database,
        received: &ReceivedTables,
        publishes_roots: bool,
    ) -> CommandResult<Self> {
        // Tables that are already copied only get the sink's warning, so that they do not block other edits.
        let copied = copied_tables(api, draft).await?;

        let mut found = Self::default();
        if source.engine == Engine::Postgres {
            let rows = source.rows(OMITTABLE_COLUMNS).await?;
            for [schema, table, column, quoted] in
                rows.into_iter().flat_map(<[String; 4]>::try_from)
            {
                let name = qualified_name(&schema, &table);
                let Some(table) = received.tables.get(&name) else { continue };
                // A partitioned table's own identity matters only if changes arrive under its name.
                if table.is_partitioned && !(publishes_roots && is_outermost(table, received)) {
                    continue;
                }

                let mut sent = table.columns.iter();
                if !copied.contains(&name) && sent.any(|it| it.name == column && !it.is_key) {
                    found.statements.insert(format!("ALTER TABLE {quoted} REPLICA IDENTITY FULL"));
                    found.tables.insert(name);
                }
            }
        } else if copied.is_empty()
            && !source.value("SELECT @@GLOBAL.binlog_row_image").await?.starts_with("FULL")
        {
            found.statements.insert(match Service::detect(session_of(source)).await? {
                Some(service) => {
                    let steps =
                        service.set(Engine::MySql, "binlog_row_image", "FULL", TakesEffect::AtOnce);
                    format!("-- {steps}")
                }
                None => "SET GLOBAL binlog_row_image = 'FULL'".to_owned(),
            });
        }
        Ok(found)
    }

    /// Fails unless the format `row` would get every value.
    pub(super) fn require_none(self) -> CommandResult<()> {
        if self.statements.is_empty() {
            return Ok(());
        }

        let mut error = rejected(
            "the format row replaces each row whole, but the source's updates can omit unchanged values",
            format!(
                "use the format debezium, or run in the source database: {}",
                Vec::from_iter(self.statements).join("; ")
            ),
        );
        error.details.tables_without_old_rows.extend(self.tables);
        Err(error)
    }

    /// Returns the note for a copy in a format that marks omitted values.
    pub(super) fn into_note(self) -> Option<String> {
        if self.statements.is_empty() {
            return None;
        }

        Some(format!(
            "The source's updates can omit unchanged long values. A compacted topic then loses them, and \
             the pipeline is degraded. To prevent that, run in the source database: {}",
            Vec::from_iter(self.statements).join("; ")
        ))
    }
}
