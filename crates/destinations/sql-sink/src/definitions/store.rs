//! Records which objects Highwater has created in the target, in extra rows of the bookkeeping
//! table `highwater_tables`.

mod exposure;
mod ownership;

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::Generation;
use serde::{Deserialize, Serialize};

pub(super) use self::ownership::{DefinitionOwners, mysql_key};
use super::changes::CreatedObjects;
use super::differences::DefinitionLedger;
use crate::error::Result;
use crate::shared::evolve::{PreparedTable, TableMapping};
use crate::shared::record::{TableName, source_table};
use crate::shared::settings::CopyLevel;
use crate::shared::sql::bookkeeping::{
    RowContents, RowGroup, RowKey, SingleRow, StoredRow, TABLES, joined_mappings, split_into_parts,
};
use crate::shared::sql::{MAX_KEYS, Marker, literal};
use crate::shared::target::{HAS_SNAPSHOT, Target};

/// The pipeline-wide state of schema copying, which is stored in the target's `highwater_tables`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SchemaCopyState {
    /// Whether all source columns are replicated, because `highwater replicate` found no rule that
    /// excludes or masks one.
    pub(super) has_all_columns: bool,
    /// The views, triggers and policies that releases up to 0.6.0 meant to create, each as
    /// `KIND SCHEMA.NAME`.
    pub(super) dumped: BTreeSet<String>,
    /// Whether a rehearsal or a cut-over has given the tables their full schema. A sink of a lower level
    /// then keeps it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_full: bool,
}

impl CreationStore<'_> {
    /// Returns the level at which the sink keeps its tables.
    pub(super) async fn level(&mut self, configured: CopyLevel) -> Result<CopyLevel> {
        let is_raised = configured == CopyLevel::Tables && self.pipeline().await?.is_full;
        Ok(if is_raised { CopyLevel::Full } else { configured })
    }
}

/// A target table that Highwater has created.
pub(super) struct ManagedTable {
    pub(super) source: TableName,
    /// The target table's name as the sink uses it. The schema may be omitted.
    pub(super) name: TableName,
    /// The names of the columns that appear in the table's change records. Empty until the first
    /// record arrives.
    pub(super) delivered: Vec<String>,
    /// The names of the columns for which the records have no values.
    pub(super) withheld: Vec<String>,
    /// The names of the columns whose drop needs consent.
    pub(super) adopted: Vec<String>,
    pub(super) created: CreatedObjects,
    /// Whether the target has a row for `created`. A table that the sink has created starts without.
    pub(super) is_stored: bool,
}

impl ManagedTable {
    /// Returns a table that others may refer to. It counts as lagging, so it is not compared itself.
    pub(super) fn unexamined(source: TableName, name: TableName) -> Self {
        Self {
            source,
            name,
            delivered: Vec::new(),
            withheld: Vec::new(),
            adopted: Vec::new(),
            created: CreatedObjects::default(),
            is_stored: false,
        }
    }
}

/// Everything that is stored about the objects that one sink has created.
#[derive(Default)]
pub(super) struct CreationRecords {
    pub(super) managed: Vec<ManagedTable>,
    pub(super) ledger: DefinitionLedger,
}

impl CreationRecords {
    /// Returns the query for the rows of the sink whose name is the literal `connector`.
    pub(super) fn query(connector: &str) -> String {
        format!(
            "SELECT {} FROM {TABLES} WHERE connector = {connector} AND ({} OR {})",
            StoredRow::COLUMNS,
            RowGroup::SchemaCopy.condition(),
            RowGroup::Mappings.condition()
        )
    }

    /// Parses the result of [`Self::query`]. The objects of an unreadable record count as the user's.
    pub(super) fn parse(rows: Vec<Vec<String>>) -> Self {
        let rows = StoredRow::parse_all(rows);
        let mappings = joined_mappings(&rows).into_values();
        let mappings: Vec<_> =
            mappings.filter_map(|json| serde_json::from_str(&json).ok()).collect();

        let notes = notes_of(rows);
        Self { ledger: ledger_of(&notes), managed: CreationStore::combine(notes, &mappings) }
    }
}

/// The contents of notes in `highwater_tables`. The parts of a long note are in order.
type Notes = BTreeMap<RowKey, String>;

fn notes_of(rows: Vec<StoredRow>) -> Notes {
    rows.into_iter()
        .filter_map(|row| Some((row.contents.key()?, row.contents.text().to_owned())))
        .collect()
}

fn parse_created(json: &str) -> Option<CreatedObjects> {
    serde_json::from_str(json).ok()
}

fn ledger_of(notes: &Notes) -> DefinitionLedger {
    let parts = notes.iter().filter(|(key, _)| matches!(key, RowKey::Ledger { .. }));
    let json: String = parts.map(|(_, text)| text.as_str()).collect();
    serde_json::from_str(&json).unwrap_or_default()
}

pub(crate) struct CreationStore<'a> {
    pub(crate) target: &'a mut Target,
    pub(crate) connector: &'a str,
}

impl CreationStore<'_> {
    async fn notes(&mut self, condition: &str) -> Result<Notes> {
        let sql = format!(
            "SELECT {} FROM {TABLES} WHERE connector = {} AND {condition}",
            StoredRow::COLUMNS,
            literal(self.connector)
        );
        Ok(notes_of(StoredRow::parse_all(self.target.query(&sql).await?)))
    }

    pub(super) async fn pipeline(&mut self) -> Result<SchemaCopyState> {
        let json = self.target.own_row(&SingleRow::SchemaCopy.key()).await?;
        Ok(json.and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default())
    }

    pub(super) async fn set_pipeline(&mut self, pipeline: &SchemaCopyState) -> Result<()> {
        let json = serde_json::to_string(pipeline).unwrap_or_default();
        self.target.store_row(&SingleRow::SchemaCopy.key(), &json).await
    }

    pub(super) async fn records(&mut self) -> Result<CreationRecords> {
        Ok(CreationRecords::parse(
            self.target.query(&CreationRecords::query(&literal(self.connector))).await?,
        ))
    }

    pub(super) async fn ledger(&mut self) -> Result<DefinitionLedger> {
        Ok(ledger_of(&self.notes(&RowGroup::Ledger.condition()).await?))
    }

    /// Replaces the ledger. No transaction may be open.
    pub(super) async fn set_ledger(&mut self, ledger: &DefinitionLedger) -> Result<()> {
        let json = serde_json::to_string(ledger).unwrap_or_default();
        let stored = self.notes(&RowGroup::Ledger.condition()).await?.len();
        let mut parts = split_into_parts(&json);
        // The surplus rows of a longer, earlier ledger are emptied.
        parts.resize(parts.len().max(stored), "");

        if let [text] = parts[..] {
            return self.target.store_row(&RowKey::Ledger { part: 0 }, text).await;
        }
        self.target.execute("BEGIN").await?;
        for (part, text) in parts.into_iter().enumerate() {
            self.target.store_row(&RowKey::Ledger { part }, text).await?;
        }
        self.target.execute("COMMIT").await.map(drop)
    }

    /// Records that the objects with these keys are about to be created.
    pub(super) async fn claim(&mut self, keys: Vec<String>) -> Result<()> {
        if keys.is_empty() {
            return Ok(());
        }
        let mut ledger = self.ledger().await?;
        ledger.claims.extend(keys);
        self.set_ledger(&ledger).await
    }

    /// Records that a detached partition is Highwater's, if its partitioned table `root` is. The
    /// record is stored under the name `recorded`.
    pub(crate) async fn inherit(
        &mut self,
        root: &TableName,
        table: &TableName,
        recorded: &TableName,
    ) -> Result<()> {
        let Some(created) = self.created(root).await? else { return Ok(()) };
        let source = table.clone();
        let target = table.clone();
        self.set_created(recorded, &CreatedObjects { source, target, prepared: None, ..created })
            .await
    }

    /// Tells the running sink that the types which it has cached are about to change.
    pub(super) async fn announce_narrowing(&mut self) -> Result<()> {
        self.target.store_row(&SingleRow::Narrowing.key(), &Generation::mint().to_string()).await
    }

    /// Returns a value that differs after each [`Self::announce_narrowing`].
    ///
    /// Creates the row with an empty value, because `READ COMMITTED` cannot lock a missing row.
    pub(super) async fn last_narrowing(&mut self) -> Result<String> {
        let last = self.target.own_row(&SingleRow::Narrowing.key()).await?;
        if last.is_none() {
            let insertion =
                self.target.row_insertion(RowContents::note(SingleRow::Narrowing.key(), ""));
            self.target.run(&[insertion]).await?;
        }
        Ok(last.unwrap_or_default())
    }

    /// Returns the newest value of [`Self::last_narrowing`]. The next announcement waits until the
    /// open MySQL transaction ends.
    pub(super) async fn hold_narrowing(&mut self) -> Result<String> {
        let key = SingleRow::Narrowing.literal();
        let rows = self.notes(&format!("target_table = {key} LOCK IN SHARE MODE")).await?;
        Ok(rows.into_values().next().unwrap_or_default())
    }

    /// Records that the sink has emptied a PostgreSQL copy, and no longer writes it.
    pub(crate) async fn set_emptied(&mut self, copy: &Marker) -> Result<()> {
        self.target.store_row(&RowKey::Emptied { oid: copy.table.clone() }, "{}").await
    }

    /// Returns true if the table whose OID the SQL expression `oid` yields is an emptied copy.
    pub(super) async fn is_emptied(&mut self, oid: &str) -> Result<bool> {
        let key = format!("concat('{}', {oid}::oid)", RowGroup::Emptied.prefix());
        Ok(!self.notes(&format!("target_table = {key}")).await?.is_empty())
    }

    /// Lists the partitioned PostgreSQL tables that the sink writes under their source's names, and
    /// that are not among the `managed` ones.
    pub(super) async fn prepared_roots(
        &mut self,
        managed: &[ManagedTable],
    ) -> Result<BTreeSet<TableName>> {
        let sql =
            "SELECT nspname, relname FROM pg_partitioned_table JOIN pg_class c ON c.oid = partrelid
            JOIN pg_namespace n ON n.oid = relnamespace WHERE NOT relispartition";
        let rows = self.target.query(sql).await?.into_iter().flat_map(<[String; 2]>::try_from);
        let mut roots: BTreeSet<_> =
            rows.map(|[schema, table]| TableName { schema: Some(schema), table }).collect();
        roots.retain(|name| managed.iter().all(|table| table.name != *name));
        if !roots.is_empty() {
            let mappings = self.target.mappings(None).await?;
            roots.retain(|name| {
                let copies = mappings.iter().filter(|it| it.table == *name && !it.is_dropped);
                copies.filter_map(|it| it.origin.as_ref()).any(|(_, it)| source_table(it) == *name)
            });
        }
        Ok(roots)
    }

    /// Returns the record of the indexes and other objects that Highwater created for `table`.
    /// Returns `None` if the user created the table.
    pub(super) async fn created(&mut self, table: &TableName) -> Result<Option<CreatedObjects>> {
        let json = self.target.own_row(&RowKey::created(table)).await?;
        Ok(json.and_then(|json| parse_created(&json)))
    }

    /// Returns the source table from which `table` was created before the pipeline started.
    pub(crate) async fn prepared(&mut self, table: &TableName) -> Result<Option<PreparedTable>> {
        Ok(self.created(table).await?.and_then(|created| created.prepared))
    }

    /// Finds the table that was prepared for the PostgreSQL table `oid`, unless it has been renamed.
    pub(crate) async fn prepared_for(
        &mut self,
        oid: u32,
    ) -> Result<Option<(TableName, PreparedTable)>> {
        let notes = RowGroup::SchemaCopy.condition();
        let condition = format!("{notes} AND source_name LIKE '%\"oid\":{oid},%'");
        for (row, json) in self.notes(&condition).await? {
            if let Ok(CreatedObjects { target, prepared: Some(prepared), .. }) =
                serde_json::from_str(&json)
                && prepared.oid == Some(oid)
                && row == RowKey::created(&target)
            {
                return Ok(Some((target, prepared)));
            }
        }
        Ok(None)
    }

    /// Records the defaults of renamed columns under their new names too. A default that differs from
    /// the source's would otherwise count as the user's own, and stay.
    pub(crate) async fn carry_defaults(
        &mut self,
        table: &TableName,
        renames: &[[&str; 2]],
    ) -> Result<()> {
        let Some(mut created) = self.created(table).await? else { return Ok(()) };

        let applied = created.defaults.clone();
        for [old, new] in renames {
            if let Some(default) = applied.get(*old) {
                created.defaults.insert((*new).to_owned(), default.clone());
            }
        }
        self.set_created(table, &created).await
    }

    pub(crate) async fn manages(&mut self, table: &TableName) -> Result<bool> {
        Ok(self.created(table).await?.is_some())
    }

    pub(super) async fn set_created(
        &mut self,
        table: &TableName,
        created: &CreatedObjects,
    ) -> Result<()> {
        let json = serde_json::to_string(created).unwrap_or_default();
        // MySQL may reject a long text, and the failure of a queued write would end the session.
        if split_into_parts(&json).len() > 1 {
            self.target.end_prefetch().await?;
        }
        self.target.store_row(&RowKey::created(table), &json).await
    }

    /// Lists the tables that `highwater replicate` or the sink has created.
    pub(super) async fn managed(&mut self) -> Result<Vec<ManagedTable>> {
        let condition = format!(
            "{} AND target_table NOT LIKE {}",
            RowGroup::SchemaCopy.condition(),
            RowGroup::Ledger.pattern()
        );
        let rows = self.notes(&condition).await?;
        let mappings = self.target.mappings(None).await?;
        let mut managed = Self::combine(rows, &mappings);

        // A table that has replaced a copy is somebody else's, until the sink has claimed it.
        let marked = mappings.iter().filter(|it| !it.is_dropped);
        let marked = marked.filter_map(|it| Some((&it.table, it.marker.as_ref()?)));
        let marked: Vec<_> = marked.filter(|(_, marker)| !marker.table.is_empty()).collect();
        for group in marked.chunks(MAX_KEYS) {
            for at in self.target.replaced(group).await? {
                managed.retain(|table| group.get(at).is_none_or(|(name, _)| table.name != **name));
            }
        }
        Ok(managed)
    }

    /// Like [`Self::managed`], for the tables of `mappings` only. There must be at least one.
    pub(super) async fn managed_among(
        &mut self,
        mappings: &[TableMapping],
    ) -> Result<Vec<ManagedTable>> {
        let names: Vec<_> =
            mappings.iter().map(|mapping| RowKey::created(&mapping.table).literal()).collect();
        Ok(Self::combine(
            self.notes(&format!("target_table IN ({})", names.join(", "))).await?,
            mappings,
        ))
    }

    /// Joins the tables' records in `rows` with the sink's mappings.
    fn combine(mut rows: Notes, mappings: &[TableMapping]) -> Vec<ManagedTable> {
        let mut managed = Vec::new();
        for mapping in
            mappings.iter().filter(|mapping| mapping.member.is_none() && !mapping.is_dropped)
        {
            let stored =
                rows.remove(&RowKey::created(&mapping.table)).and_then(|json| parse_created(&json));
            let is_stored = stored.is_some();
            let created = match stored {
                Some(created) => created,
                None if mapping.is_created => {
                    CreatedObjects { may_retype: true, ..CreatedObjects::default() }
                }
                None => continue,
            };

            let Some((_, origin)) = &mapping.origin else { continue };
            if mapping.is_shared || mapping.table != mapping.wanted {
                continue;
            }

            let names = mapping.columns.iter().map(|column| column.name.clone());
            let delivered = names.filter(|name| mapping.column_named(name).is_some()).collect();
            managed.push(ManagedTable {
                source: source_table(origin),
                name: mapping.table.clone(),
                delivered,
                withheld: mapping.withheld_columns(),
                adopted: mapping.adopted_columns(),
                created,
                is_stored,
            });
        }

        for held in mappings.iter().filter(|mapping| mapping.is_held) {
            rows.remove(&RowKey::created(&held.table));
        }

        // The remaining records are of tables that have had no change record, and so have no mapping.
        for (row, json) in rows {
            let Some(created) =
                parse_created(&json).filter(|created| row == RowKey::created(&created.target))
            else {
                continue;
            };

            let source = created.source.clone();
            let name = created.target.clone();
            managed.push(ManagedTable {
                source,
                name,
                delivered: created.adopted_columns.clone(),
                withheld: Vec::new(),
                adopted: created.adopted_columns.clone(),
                created,
                is_stored: true,
            });
        }
        managed
    }

    /// Returns true if the sink is in the middle of a table's snapshot.
    pub(super) async fn has_running_snapshot(&mut self) -> Result<bool> {
        let states = RowGroup::States.condition();
        Ok(!self.notes(&format!("{states} AND {HAS_SNAPSHOT}")).await?.is_empty())
    }
}
