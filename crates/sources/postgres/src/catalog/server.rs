//! Queries about the server, its slots and its open transactions.

use std::time::Duration;

use highwater_connector::ConnectorError;
use highwater_database::Service;
use tokio::time::Instant;

use super::Catalog;
use crate::client::session_mark::Owner;
use crate::error::unreadable;
use crate::offset::lsn::Lsn;
use crate::offset::xid::Visibility;
use crate::preflight::retained_wal::WalRetention;
use crate::preflight::role::{ForeignOwner, Role};
use crate::preflight::start_decision::Slot;
use crate::preflight::{Capacity, WalSenders};

/// The pause between two checks of the flushed WAL position.
const FLUSH_PAUSE: Duration = Duration::from_millis(20);

/// The transaction snapshot of a query, with the WAL position and the time at which it was taken.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct QueryPoint {
    pub(crate) visibility: Visibility,
    /// A WAL position after the start of every commit record that the query could see. Once the
    /// replication stream reaches this position, it has sent all those transactions.
    pub(crate) barrier: Lsn,
    /// The server's clock, in microseconds since 1970.
    pub(crate) time_us: i64,
    /// The snapshot and the barrier after the empty transaction of [`Catalog::settle`], if it ran one.
    after_flush: Option<(Visibility, Lsn)>,
}

impl QueryPoint {
    /// Returns a barrier for a later query, if no transaction of the application has ended since this
    /// settled point.
    pub(crate) fn barrier_for(&self, later: &Visibility) -> Option<Lsn> {
        if later.replayed.is_some() {
            return None;
        }
        if *later == self.visibility {
            return Some(self.barrier);
        }

        let (visibility, barrier) = self.after_flush.as_ref()?;
        (visibility == later).then_some(*barrier)
    }
}

/// A session that holds a slot and has a connector's mark, which is an advisory lock.
pub(crate) struct SlotReader {
    pub(crate) pid: i32,
    pub(crate) mark: i32,
    /// The time in the client's last status update, in microseconds since 1970. It is visible only
    /// with the privileges of `pg_read_all_stats`.
    pub(crate) heard_us: Option<i64>,
    /// The age of that time by the server's clock.
    pub(crate) silent_seconds: Option<f64>,
}

impl Catalog {
    /// Returns the server's replication settings and the number of slots in use.
    pub(crate) async fn capacity(&self) -> Result<Capacity, ConnectorError> {
        let row = self
            .one(
                "reading the server's settings",
                "SELECT current_setting('wal_level'), current_setting('max_replication_slots')::int8,
                        (SELECT count(*) FROM pg_replication_slots), pg_is_in_recovery(),
                        current_setting('hot_standby_feedback')::bool,
                        coalesce(current_setting('synchronized_standby_slots', true), '') <> '',
                        (extract(epoch FROM pg_postmaster_start_time()) * 1e6)::int8,
                        ARRAY(SELECT name FROM regexp_split_to_table(
                                  lower(current_setting('synchronized_standby_slots', true)), '[\", ]+') name
                              WHERE name <> '' AND NOT EXISTS (
                                  SELECT FROM pg_replication_slots WHERE slot_name::text = name AND active)),
                        CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() ELSE false END,
                        pg_is_in_recovery() AND NOT EXISTS (SELECT FROM pg_stat_wal_receiver),
                        ARRAY(SELECT rolname::text FROM pg_roles WHERE rolname ~ '(superuser|admin)$'),
                        EXISTS (SELECT FROM pg_stat_get_wal_senders() w JOIN pg_stat_activity a USING (pid)
                                WHERE datid IS NULL AND application_name !~ 'basebackup|receivewal|barman'),
                        current_setting('pg_failover_slots.synchronize_slot_names', true) IS NOT NULL,
                        (SELECT setting::int8 FROM pg_settings WHERE name = 'max_slot_wal_keep_size' AND setting <> '-1'),
                        (SELECT setting::int8 FROM pg_settings WHERE name = 'idle_replication_slot_timeout' AND setting <> '0')",
                &[],
            )
            .await?;
        Ok(Capacity {
            wal_level: row.get(0),
            slots: row.get(1),
            slots_used: row.get(2),
            in_recovery: row.get(3),
            has_standby_feedback: row.get(4),
            waits_for_standbys: row.get(5),
            version: self.version,
            started_us: row.get(6),
            absent_standbys: row.get(7),
            is_replay_paused: row.get(8),
            lacks_primary: row.get(9),
            service: Service::of_postgres(&row.get::<_, Vec<String>>(10)),
            has_standby: row.get(11),
            copies_slots: row.get(12),
            slot_limit_mb: row.get(13),
            slot_idle_seconds: row.get(14),
        })
    }

    /// Returns the privileges of the connection's user.
    pub(crate) async fn role(&self) -> Result<Role, ConnectorError> {
        let row = self.one("reading the user's privileges", ROLE, &[]).await?;
        let owners = OWNERS.replace("{is grantable}", Service::IS_GRANTABLE_ROLE);
        let owners = self.rows("reading the owners", &owners, &[]).await?;
        let owners = owners.iter().map(|row| ForeignOwner {
            name: row.get(0),
            is_grantable: row.get(1),
            tables: row.get(2),
            forced_tables: row.get(3),
            schemas: row.get(4),
            publications: row.get(5),
            owns_database: row.get(6),
        });
        Ok(Role {
            can_replicate: row.get(0),
            is_administrator: row.get(1),
            can_create: row.get(2),
            service: Service::of_postgres(&row.get::<_, Vec<String>>(3)),
            closed_schemas: row.get(4),
            owners: owners.collect(),
        })
    }

    /// Returns true if the server accepts `sql`, which is then rolled back. Managed services allow
    /// statements for which the catalog shows no privilege.
    pub(crate) async fn accepts(&self, sql: &str) -> bool {
        // The statements of one message share a transaction, which an error also ends.
        let probe = format!("SET LOCAL lock_timeout = 1000; {sql}; ROLLBACK");
        self.statement("trying a statement", &probe).await.is_ok()
    }

    /// Returns the maximum and the current number of WAL senders.
    pub(crate) async fn wal_senders(&self) -> Result<WalSenders, ConnectorError> {
        let sql = "SELECT current_setting('max_wal_senders')::int8,
                          (SELECT count(*) FROM pg_stat_get_wal_senders())";
        let row = self.one("counting WAL senders", sql, &[]).await?;
        Ok(WalSenders { senders: row.get(0), senders_used: row.get(1) })
    }

    /// Returns the replication slot `name`, if it exists.
    pub(crate) async fn slot(&self, name: &str) -> Result<Option<Slot>, ConnectorError> {
        let sql = "SELECT plugin::text, database::text, wal_status, restart_lsn::text,
                          confirmed_flush_lsn::text, active_pid,
                          coalesce(to_jsonb(s) ->> 'invalidation_reason',
                                   CASE to_jsonb(s) ->> 'conflicting' WHEN 'true' THEN 'conflicting' END),
                          (to_jsonb(s) ->> 'failover' = 'true') IS TRUE,
                          (to_jsonb(s) ->> 'synced' = 'true') IS TRUE
                   FROM pg_replication_slots s WHERE slot_name::text = $1";
        let rows = self.rows("reading the slot", sql, &[&name]).await?;
        Ok(rows.first().map(|row| Slot {
            plugin: row.get(0),
            database: row.get(1),
            wal_status: row.get(2),
            restart_lsn: lsn(row.get(3)),
            confirmed_flush: lsn(row.get(4)),
            active_pid: row.get(5),
            invalidation: row.get(6),
            is_failover: row.get(7),
            is_synced: row.get(8),
        }))
    }

    /// Returns the session that holds the slot `name`, if it has the mark of `owner`.
    pub(crate) async fn slot_reader(
        &self,
        name: &str,
        Owner(owner): Owner,
    ) -> Result<Option<SlotReader>, ConnectorError> {
        let sql = "SELECT l.pid, l.objid::int8::int4, (extract(epoch FROM heard) * 1e6)::int8,
                          extract(epoch FROM clock_timestamp() - heard)::float8
                   FROM pg_replication_slots s JOIN pg_locks l ON l.pid = s.active_pid
                   LEFT JOIN (SELECT pid, coalesce(reply_time, backend_start) AS heard
                              FROM pg_stat_replication WHERE state IS NOT NULL) r ON r.pid = l.pid
                   WHERE slot_name::text = $1 AND locktype = 'advisory' AND objsubid = 2
                       AND classid::int8 = $2::int4";
        let rows = self.rows("reading the slot's session", sql, &[&name, &owner]).await?;
        Ok(rows.first().map(|row| SlotReader {
            pid: row.get(0),
            mark: row.get(1),
            heard_us: row.get(2),
            silent_seconds: row.get(3),
        }))
    }

    /// Terminates `reader`. The mark is checked again, because process ids are reused.
    pub(crate) async fn end_reader(&self, reader: &SlotReader) -> Result<(), ConnectorError> {
        let sql = "SELECT pg_terminate_backend(pid) FROM pg_locks
                   WHERE pid = $1 AND locktype = 'advisory' AND objsubid = 2 AND objid::int8 = $2::int4";
        self.rows("ending a dead session", sql, &[&reader.pid, &reader.mark]).await.map(drop)
    }

    /// Returns the WAL retention and lag of a replication slot, if it exists.
    pub(crate) async fn wal_retention(
        &self,
        name: &str,
    ) -> Result<Option<WalRetention>, ConnectorError> {
        let rows = self.rows("reading the slot's WAL retention", WAL_RETENTION, &[&name]).await?;
        let bytes = |number: Option<i64>| number.and_then(|number| u64::try_from(number).ok());
        Ok(rows.first().map(|row| WalRetention {
            wal_status: row.get(0),
            restart_lsn: lsn(row.get(1)),
            held: bytes(row.get(2)),
            behind: bytes(row.get(3)),
            limit: bytes(row.get(4)),
            lag_seconds: row.get(5),
            invalidation: row.get(6),
        }))
    }

    /// Returns the replay position of a standby, or `None` on a primary.
    pub(super) async fn replayed(&self) -> Result<Option<Lsn>, ConnectorError> {
        let sql = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()::text END";
        Ok(lsn(self.one("reading the replay position", sql, &[]).await?.get(0)))
    }

    /// Returns the open transaction's snapshot, with the current WAL position and time.
    ///
    /// On a standby, `replayed` is the WAL replay position. The caller must read it before the
    /// snapshot is taken.
    pub(super) async fn point(&self, replayed: Option<Lsn>) -> Result<QueryPoint, ConnectorError> {
        let sql = "SELECT pg_current_snapshot()::text, (extract(epoch FROM now()) * 1e6)::int8,
                          CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()
                               ELSE pg_current_wal_insert_lsn() END::text";
        let row = self.one("taking a snapshot", sql, &[]).await?;
        let parsed = Visibility::parse(row.get(0)).zip(lsn(row.get(2)));
        let (mut visibility, barrier) =
            parsed.ok_or_else(|| unreadable("the server's snapshot cannot be parsed"))?;
        visibility.replayed = replayed;
        Ok(QueryPoint { visibility, barrier, time_us: row.get(1), after_flush: None })
    }

    /// Waits until the server has flushed its WAL up to `point.barrier`, so that the replication
    /// stream can reach that position. On timeout, lowers `point.barrier` to the flushed position.
    ///
    /// The stream sends only flushed WAL. An idle server keeps its last records unflushed for up to
    /// 15 seconds if no commit follows them, such as those of a read that prunes a page. Meanwhile the
    /// flushed position can be inside a record, where the stream cannot arrive. An empty transaction
    /// makes the server flush them.
    ///
    /// Lowering the position is safe, because asynchronous commits are flushed within three times
    /// `wal_writer_delay` (PostgreSQL manual, "Asynchronous Commit"). After that time, the unflushed
    /// WAL contains no visible commit.
    pub(crate) async fn settle(&self, point: &mut QueryPoint) -> Result<(), ConnectorError> {
        if point.visibility.replayed.is_some() {
            return Ok(());
        }

        let sql = "SELECT pg_current_wal_flush_lsn()::text, pg_current_wal_insert_lsn()::text,
                          3 * setting::int8
                   FROM pg_settings WHERE name = 'wal_writer_delay'";
        let began = Instant::now();
        let mut last_inserted = None;
        let mut has_forced_flush = false;
        let mut after_flush = None;
        let flushed = loop {
            let waited = began.elapsed();
            let row = self.one("reading the flushed WAL position", sql, &[]).await?;
            let flushed = lsn(row.get(0)).unwrap_or_default();
            let inserted = lsn(row.get(1));
            let limit = Duration::from_millis(row.get::<_, i64>(2).unsigned_abs());
            if flushed >= point.barrier || waited >= limit {
                break flushed;
            }

            // No WAL was written since the last check, so the server is idle and needs the empty transaction.
            if inserted == last_inserted && !has_forced_flush {
                has_forced_flush = true;
                // After a failure, the server's next flush ends the wait.
                after_flush = Box::pin(self.commit_empty_transaction()).await.ok();
            }
            last_inserted = inserted;
            tokio::time::sleep(FLUSH_PAUSE).await;
        };

        point.barrier = point.barrier.min(flushed);
        point.after_flush = after_flush.filter(|(_, barrier)| *barrier <= flushed);
        Ok(())
    }

    /// Commits a transaction that has an id and no changes, and returns the snapshot and the WAL
    /// position after it. Such a commit needs no privilege, and waits for no standby.
    async fn commit_empty_transaction(&self) -> Result<(Visibility, Lsn), ConnectorError> {
        // This connection may be inside a snapshot's transaction.
        let other = Self::connect(&self.login).await?;
        other.statement("flushing the WAL", "SELECT pg_current_xact_id()").await?;

        let point = other.point(None).await?;
        Ok((point.visibility, point.barrier))
    }

    /// Returns the ids of all running and prepared transactions that have been assigned an id.
    pub(crate) async fn running_xids(&self) -> Result<Vec<u32>, ConnectorError> {
        let sql = "SELECT transactionid::text::oid FROM pg_locks
                   WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock' AND granted";
        let rows = self.rows("listing running transactions", sql, &[]).await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    /// Returns the running transactions that have written to a table or its partitions.
    pub(crate) async fn writers(&self, oid: u32) -> Result<Vec<u32>, ConnectorError> {
        let rows =
            self.rows("listing the transactions that write to a table", WRITERS, &[&oid]).await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    /// Describes the five oldest open transactions. Creating a slot waits for them to end.
    pub(crate) async fn open_transactions(&self) -> Result<Vec<String>, ConnectorError> {
        let sql = "SELECT format('transaction %s of process %s (user %s, open for %s s)',
                          backend_xid, pid, usename, extract(epoch FROM now() - xact_start)::int8)
                   FROM pg_stat_activity
                   WHERE backend_xid IS NOT NULL AND pid <> pg_backend_pid()
                   ORDER BY xact_start LIMIT 5";
        let rows = self.rows("looking for open transactions", sql, &[]).await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }
}

/// SQL query for the amount of WAL that a replication slot retains.
///
/// `max_slot_wal_keep_size` is in megabytes, and -1 means unlimited. The query ignores slots of
/// other plugins or databases, so that no error message advises dropping such a slot.
const WAL_RETENTION: &str = "
    SELECT s.wal_status, s.restart_lsn::text, (w.lsn - s.restart_lsn)::int8,
           (w.lsn - s.confirmed_flush_lsn)::int8,
           (SELECT nullif(setting::int8, -1) * 1048576 FROM pg_settings
            WHERE name = 'max_slot_wal_keep_size'),
           (SELECT extract(epoch FROM r.flush_lag)::float8 FROM pg_stat_replication r
            WHERE r.pid = s.active_pid),
           coalesce(to_jsonb(s) ->> 'invalidation_reason',
                    CASE to_jsonb(s) ->> 'conflicting' WHEN 'true' THEN 'conflicting' END)
    FROM pg_replication_slots s, (
        SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()
                    ELSE pg_current_wal_lsn() END AS lsn) w
    WHERE s.slot_name::text = $1 AND s.plugin = 'pgoutput' AND s.database = current_database()";

/// Query for the privileges of the session's user. Managed services grant them through roles such
/// as `rds_replication` and `cloudsqlsuperuser`.
const ROLE: &str = "
    WITH member AS (SELECT rolname::text FROM pg_roles WHERE pg_has_role(oid, 'MEMBER'))
    SELECT rolsuper OR rolreplication OR EXISTS (SELECT FROM member WHERE rolname ~ '^rds_(replication|superuser)$'),
           rolsuper OR EXISTS (SELECT FROM member WHERE rolname ~ '(superuser|pg_admin)$'),
           has_database_privilege(current_database(), 'CREATE'),
           ARRAY(SELECT rolname::text FROM pg_roles WHERE rolname ~ '(superuser|admin)$'),
           ARRAY(SELECT nspname::text FROM pg_namespace WHERE NOT has_schema_privilege(oid, 'USAGE'))
    FROM pg_roles WHERE rolname = session_user";

/// Query for the ordinary roles whose rights the session's user lacks, each as a [`ForeignOwner`].
const OWNERS: &str = "
    SELECT rolname::text, {is grantable},
           coalesce(tables, '{}'), coalesce(forced, '{}'),
           ARRAY(SELECT nspname::text FROM pg_namespace WHERE nspowner = r.oid),
           ARRAY(SELECT pubname::text FROM pg_publication WHERE pubowner = r.oid),
           r.oid = (SELECT datdba FROM pg_database WHERE datname = current_database())
    FROM pg_roles r LEFT JOIN (
        SELECT relowner, array_agg(oid) AS tables, array_agg(oid) FILTER (WHERE relforcerowsecurity) AS forced
        FROM pg_class WHERE relkind IN ('r', 'p') GROUP BY 1) owned ON relowner = r.oid
    WHERE NOT rolsuper AND rolname !~ '^pg_' AND NOT pg_has_role(r.oid, 'USAGE') ORDER BY 1";

const WRITERS: &str = "
    WITH RECURSIVE locks AS MATERIALIZED (SELECT * FROM pg_locks WHERE granted),
    tree(oid) AS (SELECT $1::oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = tree.oid)
    SELECT DISTINCT x.transactionid::text::oid FROM locks l JOIN locks x USING (virtualtransaction)
    WHERE l.relation IN (SELECT oid FROM tree) AND l.mode = 'RowExclusiveLock'
      AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
      AND x.locktype = 'transactionid' AND x.mode = 'ExclusiveLock'";

fn lsn(text: Option<String>) -> Option<Lsn> {
    text.and_then(|text| text.parse().ok())
}
