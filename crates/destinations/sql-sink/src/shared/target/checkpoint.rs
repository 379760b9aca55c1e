//! The sink's bookkeeping tables in the target. They store the checkpoint of each topic partition,
//! and the source table of each target table.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::apply::{Applied, LastRecord, PositionLost, StoredMarks};
use highwater_connector::remedy::Action;
use highwater_connector::{CONNECTOR_NAME, Retry, TopicPartition, advice};

use super::Target;
use super::copy_state::DIFFERS;
use crate::error::{Result, SinkError, code, position_lost, retry, stop};
use crate::shared::record::TableName;
use crate::shared::settings::Settings;
use crate::shared::sql::bookkeeping::{
    IS_REGISTRATION, OFFSETS, Registration, RowContents, RowKey, TABLES,
};
use crate::shared::sql::privileges::{BackupRoles, bookkeeping_privileges};
use crate::shared::sql::{SNAPSHOT_KEYS, SnapshotKeys, Statement, literal};
use crate::shared::types::Engine;

/// The name and column definitions of each of the sink's bookkeeping tables. `{text}` stands for
/// the collation, and `{hash}` for a type that holds 32 bytes.
const OWN_TABLES: [(&str, &str); 3] = [
    (
        OFFSETS,
        "connector varchar(255){text} NOT NULL, topic varchar(249){text} NOT NULL, kafka_partition integer NOT NULL, \
         topic_id varchar(64), next_offset bigint, last_offset bigint, last_timestamp bigint, generation varchar(16), \
         lane_marks text{text}, epoch bigint NOT NULL, owner varchar(64) NOT NULL, commits bigint NOT NULL, \
         PRIMARY KEY (connector, topic, kafka_partition)",
    ),
    (
        TABLES,
        "connector varchar(255){text} NOT NULL, target_table varchar(300){text} NOT NULL, \
         source_name text{text} NOT NULL, source_table text{text} NOT NULL, PRIMARY KEY (target_table, connector)",
    ),
    (
        SNAPSHOT_KEYS,
        "connector_id bigint NOT NULL, table_id bigint NOT NULL, key_hash {hash} NOT NULL, PRIMARY KEY (table_id, key_hash)",
    ),
];

/// Returns true for the name of one of the sink's own tables.
pub(crate) fn is_own_table(name: &str) -> bool {
    OWN_TABLES.iter().any(|(own, _)| *own == name)
}

/// Returns the statement that creates [`TABLES`] in a MySQL database that has no sink yet.
pub(crate) fn mysql_registry_definition(is_mariadb: bool) -> String {
    let [_, (table, columns), _] = OWN_TABLES;
    let collation = if is_mariadb { "utf8mb4_nopad_bin" } else { "utf8mb4_0900_bin" };
    let columns = columns.replace("{text}", &format!(" CHARACTER SET utf8mb4 COLLATE {collation}"));
    format!("CREATE TABLE IF NOT EXISTS {table} ({columns}) ENGINE=InnoDB")
}

/// The sink's progress in one topic partition. It is stored in the target, in the same transaction
/// as the rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoint {
    pub(crate) applied: Applied,
    /// The fencing epoch. It increases whenever a task claims the partition, and only that task can
    /// store the checkpoint.
    epoch: i64,
    /// The number of times that this checkpoint has been committed. If the target later shows a
    /// different number, the target was restored from a backup.
    pub(crate) commits: i64,
}

pub(crate) type Checkpoints = BTreeMap<TopicPartition, Checkpoint>;

/// A task's claim on a checkpoint, which its other sessions can check.
pub(crate) struct Fence {
    partition: TopicPartition,
    owner: String,
}

fn or_null(text: Option<impl ToString>) -> String {
    text.map_or("NULL".to_owned(), |text| literal(&text.to_string()))
}

impl Target {
    /// Creates the bookkeeping tables that do not exist yet.
    pub(super) async fn prepare_own_tables(&mut self) -> Result<()> {
        let (hash, options) = match self.engine() {
            Engine::Postgres => ("bytea", ""),
            Engine::MySql => ("binary(32)", " ENGINE=InnoDB"),
        };
        let names =
            OWN_TABLES.map(|(table, _)| TableName { schema: None, table: table.to_owned() });
        let described = self.describe_all(&names.each_ref()).await?;
        let existing = described.into_iter().collect::<Result<Vec<_>>>()?;

        for (name, (table, columns)) in names.iter().zip(OWN_TABLES) {
            if existing.iter().all(|own| own.name != *name) {
                let columns = columns.replace("{text}", self.collation()).replace("{hash}", hash);
                let sql = format!("CREATE TABLE IF NOT EXISTS {table} ({columns}){options}");
                self.define(name, &sql, |_| true).await?;
            }
        }
        Ok(())
    }

    /// Corrects the privileges on the bookkeeping tables, which an earlier release may have created.
    pub(super) async fn protect_own_tables(&mut self, settings: &Settings) -> Result<()> {
        if self.engine() != Engine::Postgres {
            return Ok(());
        }

        let backup_roles =
            if settings.adopts_tables { BackupRoles::All } else { BackupRoles::Owners };
        match self.execute(bookkeeping_privileges(backup_roles)).await {
            // PostgreSQL rejects the second of two concurrent grants, and another task makes the same.
            Err(error) if error.retry == Retry::Never => {
                let connector = &self.connector;
                tracing::warn!(
                    connector,
                    cause = error.what,
                    "the sink's tables keep their privileges"
                );
                Ok(())
            }
            outcome => outcome.map(drop),
        }
    }

    fn row_condition(&self, partition: &TopicPartition) -> String {
        let connector = literal(&self.connector);
        let topic = literal(&partition.topic);
        format!(
            "connector = {connector} AND topic = {topic} AND kafka_partition = {}",
            partition.partition
        )
    }

    /// Inserts a row for this connector into a bookkeeping table, unless a row with the same key
    /// exists.
    async fn insert_once(&mut self, table: &str, columns: &str, values: &str) -> Result<u64> {
        let on_conflict = self.keep_existing_clause();
        let connector = literal(&self.connector);
        self.execute(format!(
            "INSERT INTO {table} (connector, {columns}) VALUES ({connector}, {values}) {on_conflict}"
        ))
        .await
    }

    /// Makes this task the owner of a topic partition's checkpoint, and returns the checkpoint. The
    /// previous owner can no longer commit.
    pub(crate) async fn claim(&mut self, partition: &TopicPartition) -> Result<Checkpoint> {
        let row = self.row_condition(partition);
        let owner = literal(&self.owner);
        // A stalled task would otherwise keep its locks.
        let sql = format!("SELECT owner FROM {OFFSETS} WHERE {row} AND owner <> {owner}");
        for previous in self.query(&sql).await?.concat() {
            self.end_session(&previous).await?;
        }

        let values = format!("{}, {}, 0, '', 0", literal(&partition.topic), partition.partition);
        self.insert_once(OFFSETS, "topic, kafka_partition, epoch, owner, commits", &values).await?;
        self.execute(format!(
            "UPDATE {OFFSETS} SET epoch = epoch + 1, owner = {owner} WHERE {row}"
        ))
        .await?;
        let condition = format!("{row} AND owner = {owner}");
        self.read_checkpoint(partition, &condition).await?.ok_or_else(|| fenced_error(partition))
    }

    /// Returns a topic partition's checkpoint without claiming it.
    pub(crate) async fn peek(&mut self, partition: &TopicPartition) -> Result<Option<Checkpoint>> {
        self.read_checkpoint(partition, &self.row_condition(partition)).await
    }

    async fn read_checkpoint(
        &mut self,
        partition: &TopicPartition,
        condition: &str,
    ) -> Result<Option<Checkpoint>> {
        let columns = "topic_id, next_offset, last_offset, last_timestamp, generation, lane_marks, epoch, commits";
        let rows =
            self.query(&format!("SELECT {columns} FROM {OFFSETS} WHERE {condition}")).await?;
        let Ok([topic_id, next, last, timestamp, generation, marks, epoch, commits]) =
            <[String; 8]>::try_from(rows.concat())
        else {
            return Ok(None);
        };

        let stored: StoredMarks =
            serde_json::from_str(if marks.is_empty() { "{}" } else { &marks }).map_err(|_| {
                let what = format!("lane_marks of {partition} in {OFFSETS} is not readable");
                position_lost(PositionLost(what))
            })?;
        let last_record = last.parse().ok().zip(timestamp.parse().ok());
        Ok(Some(Checkpoint {
            applied: Applied {
                topic_id: Some(topic_id).filter(|id| !id.is_empty()),
                next_offset: next.parse().ok(),
                last_record: last_record
                    .map(|(offset, timestamp)| LastRecord { offset, timestamp }),
                marks: stored.restore(generation.parse().ok()),
            },
            epoch: epoch.parse().unwrap_or_default(),
            commits: commits.parse().unwrap_or_default(),
        }))
    }

    /// Stores the checkpoints and commits the open transaction. Fails without committing if another
    /// task has claimed one of their partitions.
    pub(crate) async fn commit(
        &mut self,
        checkpoints: &[(&TopicPartition, &Checkpoint)],
    ) -> Result<()> {
        let statements: Vec<_> = checkpoints
            .iter()
            .map(|(partition, checkpoint)| self.checkpoint_update(partition, checkpoint))
            .collect();
        let counts = self.run(&statements).await?;
        match checkpoints.iter().zip(counts).find(|(_, count)| *count != 1) {
            Some(((partition, _), _)) => Err(fenced_error(partition)),
            None => self.execute("COMMIT").await.map(drop),
        }
    }

    /// Returns the statement that stores a checkpoint. It changes no row if the claim is lost.
    fn checkpoint_update(
        &self,
        partition: &TopicPartition,
        checkpoint: &Checkpoint,
    ) -> Statement<'static> {
        let Checkpoint { applied, epoch, commits } = checkpoint;
        let Applied { topic_id, next_offset, last_record, marks } = applied;
        Statement::from(format!(
            "UPDATE {OFFSETS} SET topic_id = {}, next_offset = {}, last_offset = {}, last_timestamp = {}, \
             generation = {}, lane_marks = {}, commits = commits + 1 WHERE {} AND epoch = {epoch} \
             AND commits = {commits} AND owner = {}",
            or_null(topic_id.as_ref()),
            or_null(*next_offset),
            or_null(last_record.map(|last| last.offset)),
            or_null(last_record.map(|last| last.timestamp)),
            or_null(marks.generation),
            or_null(serde_json::to_string(&StoredMarks::of(marks)).ok()),
            self.row_condition(partition),
            literal(&self.owner),
        ))
    }

    /// Checks that this connection still owns the partition's checkpoint in the target, and that
    /// the stored commit count is unchanged.
    pub(crate) async fn confirm(
        &mut self,
        partition: &TopicPartition,
        checkpoint: &Checkpoint,
    ) -> Result<()> {
        let row = self.row_condition(partition);
        let owner = literal(&self.owner);
        let sql = format!("SELECT commits FROM {OFFSETS} WHERE {row} AND owner = {owner}");
        let is_stored = self.query(&sql).await?.concat() == [checkpoint.commits.to_string()];
        if is_stored { Ok(()) } else { Err(fenced_error(partition)) }
    }

    pub(crate) fn fence(&self, partition: &TopicPartition) -> Fence {
        Fence { partition: partition.clone(), owner: self.owner.clone() }
    }

    /// Fails if another task has claimed the checkpoint. Otherwise, a claim waits until the open
    /// transaction ends.
    pub(crate) async fn hold(&mut self, Fence { partition, owner }: &Fence) -> Result<()> {
        let row = self.row_condition(partition);
        let owner = literal(owner);
        let lock = match self.engine() {
            Engine::Postgres => "FOR SHARE",
            Engine::MySql => "LOCK IN SHARE MODE",
        };
        let sql = format!("SELECT 1 FROM {OFFSETS} WHERE {row} AND owner = {owner} {lock}");
        if self.query(&sql).await?.is_empty() { Err(fenced_error(partition)) } else { Ok(()) }
    }

    /// Updates the checkpoints to the offsets that an operator has set.
    ///
    /// Moving an offset back also clears the state that detects duplicates (`lane_marks`), so that
    /// the records are applied again.
    pub(crate) async fn move_checkpoints(
        &mut self,
        wanted: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<()> {
        let mut moved = Checkpoints::new();
        let mut skipped = BTreeSet::new();
        for (partition, offset) in wanted {
            if offset.is_none() {
                // This also replaces marks that are not readable.
                self.execute(format!(
                    "UPDATE {OFFSETS} SET lane_marks = NULL WHERE {}",
                    self.row_condition(partition)
                ))
                .await?;
            }

            let old = self.claim(partition).await?;
            if let Some(last) = old.applied.last_record.filter(|last| *offset <= Some(last.offset))
            {
                self.note_rewind(last.timestamp).await?;
            }
            if old.applied.next_offset.is_some() && *offset > old.applied.next_offset {
                skipped.insert(&partition.topic);
            }
            moved.insert(
                partition.clone(),
                Checkpoint { applied: old.applied.moved_to(*offset), ..old },
            );
        }

        self.execute("BEGIN").await?;
        // A running snapshot may now miss records, so it must not delete rows.
        self.void_snapshots().await?;
        for topic in skipped {
            self.note_skipped_in(topic).await?;
        }

        // A reset forgets which tables were written, but keeps the warnings about incomplete
        // copies.
        if wanted.values().any(Option::is_none) {
            self.offer_own_tables().await?;
            self.execute(format!(
                "DELETE FROM {TABLES} WHERE connector = {} AND ({IS_REGISTRATION} OR NOT {DIFFERS})",
                literal(&self.connector)
            ))
            .await?;
            self.forget_dropped_tables().await?;
        }
        self.commit(&moved.iter().collect::<Vec<_>>()).await
    }

    /// Marks all running snapshots as incomplete.
    ///
    /// When a complete snapshot ends, the sink deletes the target rows that the snapshot lacked,
    /// and clears any warning that the table differs from its source. An incomplete snapshot does
    /// neither.
    pub(crate) async fn void_snapshots(&mut self) -> Result<()> {
        self.execute(SnapshotKeys::discard_all(&self.connector)).await?;
        self.note_skipped_records().await
    }

    /// Reserves a target table for the rows of one source table.
    ///
    /// Fails if the table is reserved for a different source table, because a truncate or a
    /// snapshot of one would delete the other's rows. Several connectors may write the same source
    /// table to the target table.
    pub(crate) async fn reserve(
        &mut self,
        table: &TableName,
        origin: &(String, String),
    ) -> Result<()> {
        let (server, source) = origin;
        let key = RowKey::registration(table);
        let mut is_reserved = false;
        for row in self.named_rows(&key).await? {
            // A note that has the table's name conflicts too. It has no source table.
            let connector = &row.connector;
            let other_server = row.contents.text();
            let other = row.contents.source_table();
            let is_own = *connector == self.connector;
            is_reserved |= is_own;
            // Another connector may read the same source table from another server, but this one may not.
            if other == source && (!is_own || other_server == server) {
                continue;
            }

            let what = format!(
                "table {table} is the copy of {other} from {other_server}, written by {connector}, so it cannot also be \
                 the copy of {source} from {server}"
            );
            let remedy = advice!(
                "give them different tables with collection.name.format; or, if their keys never overlap, merge them: {}; or, if the first \
                 is no longer copied: <sql>DELETE FROM {TABLES} WHERE target_table = {}</sql>",
                Action::set_all(&[
                    ("truncate.enabled", "false"),
                    ("snapshot.delete.enabled", "false")
                ]),
                key.literal()
            );
            return Err(stop(code::TABLE, what, remedy));
        }

        if !is_reserved {
            self.remember(table, origin).await?;
        }
        Ok(())
    }

    /// Records in the target that this connector writes the table.
    pub(crate) async fn remember(
        &mut self,
        table: &TableName,
        origin: &(String, String),
    ) -> Result<()> {
        let key = RowKey::registration(table);
        if self.prefetched_rows(&key).is_some_and(|rows| self.own_text(rows).is_some()) {
            return Ok(());
        }

        let (server, source) = origin.clone();
        let contents =
            RowContents::Registration(Registration { table: table.to_string(), server, source });
        let statements = vec![self.row_insertion(contents.clone())];
        self.write_row(&key, Some(contents), statements).await
    }

    /// Returns true if the target has a bookkeeping row which says that this connector writes
    /// `table`.
    pub(crate) async fn remembers(&mut self, table: &TableName) -> Result<bool> {
        let rows = self.named_rows(&RowKey::registration(table)).await?;
        Ok(self.own_text(&rows).is_some())
    }
}

fn fenced_error(partition: &TopicPartition) -> SinkError {
    let mut error = retry(
        code::FENCED,
        format!(
            "another task has taken over partition {partition} in the target, or the target was restored"
        ),
    );
    error.remedy = advice!(
        "if this repeats, make sure that only one server runs {CONNECTOR_NAME}; {}",
        error.remedy
    );
    error
}
