//! Finds the session whose lock a statement of the sink waits for. The queries run on the
//! watchdog's connection, a second one that checks the target while the sink's own is busy.
//!
//! The holder's statement is never read, because it can quote values.

use std::fmt;
use std::time::Duration;

use highwater_database::{mysql, postgres};
use tokio::time::timeout;

/// The time for the search, which must end well before the watchdog takes the target for silent.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);

/// The MySQL queries for a wait of the session `$1`, the most informative first. Each returns the
/// fields of a [`LockWait`], and fails on a server that lacks its views or for a user who may not read them.
const MYSQL_QUERIES: [&str; 5] = [
    // MariaDB's row locks.
    "SELECT '', h.id, h.user, '' FROM information_schema.innodb_lock_waits
     JOIN information_schema.innodb_trx w ON w.trx_id = requesting_trx_id
     JOIN information_schema.innodb_trx b ON b.trx_id = blocking_trx_id
     JOIN information_schema.processlist h ON h.id = b.trx_mysql_thread_id
     WHERE w.trx_mysql_thread_id = $1",
    // MySQL's row locks.
    "SELECT '', h.processlist_id, h.processlist_user, '' FROM performance_schema.data_lock_waits
     JOIN performance_schema.threads w ON w.thread_id = requesting_thread_id
     JOIN performance_schema.threads h ON h.thread_id = blocking_thread_id
     WHERE w.processlist_id = $1",
    // Metadata locks, such as those of DDL. The view lists every holder, also one whose lock does not
    // conflict, so the strongest lock comes first.
    "SELECT wanted.object_name, h.processlist_id, h.processlist_user, '' FROM performance_schema.metadata_locks wanted
     JOIN performance_schema.metadata_locks held USING (object_type, object_schema, object_name)
     JOIN performance_schema.threads w ON w.thread_id = wanted.owner_thread_id
     JOIN performance_schema.threads h ON h.thread_id = held.owner_thread_id AND h.thread_id <> w.thread_id
     WHERE w.processlist_id = $1 AND wanted.lock_status = 'PENDING' AND held.lock_status = 'GRANTED'
     ORDER BY FIELD(held.lock_type, 'SHARED_WRITE', 'SHARED_UPGRADABLE', 'SHARED_READ_ONLY',
         'SHARED_NO_WRITE', 'SHARED_NO_READ_WRITE', 'EXCLUSIVE') DESC",
    // The last two show only that the session waits: for a table, or for a row.
    "SELECT '', '', '', '' FROM information_schema.processlist WHERE id = $1 AND state LIKE 'Waiting for%lock'",
    "SELECT '', '', '', '' FROM information_schema.innodb_trx WHERE trx_mysql_thread_id = $1 AND trx_state = 'LOCK WAIT'",
];

/// A wait for a lock. A field is empty if the target does not show it to the sink's user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LockWait {
    table: String,
    /// The process id or connection id of a session that holds the lock, or is ahead in its queue.
    session: String,
    user: String,
    application: String,
}

impl LockWait {
    /// `owner` is the name of the sink's connection, as an SQL literal.
    pub(super) async fn in_postgres(session: &postgres::Session, owner: &str) -> Option<Self> {
        // A wait for a row is one for a transaction. The waiter then holds a lock of the type `tuple`.
        let sql = format!(
            "SELECT (SELECT relation::regclass::text FROM pg_catalog.pg_locks l WHERE l.pid = w.pid
                     AND relation IS NOT NULL AND (NOT granted OR locktype = 'tuple') LIMIT 1),
                 h.pid, h.usename, h.application_name
             FROM pg_catalog.pg_stat_activity w
             LEFT JOIN pg_catalog.pg_stat_activity h ON h.pid = (pg_blocking_pids(w.pid))[1]
             WHERE w.application_name = {owner} AND w.wait_event_type = 'Lock'"
        );
        Self::parse(timeout(SEARCH_TIMEOUT, session.rows(&sql)).await.ok()?.ok()?)
    }

    /// `owner` is the name of the sink's connection, as an SQL literal.
    pub(super) async fn in_mysql(connection: &mut mysql::Connection, owner: &str) -> Option<Self> {
        let search = async {
            for query in MYSQL_QUERIES {
                // The sink's connection holds a named lock, so `IS_USED_LOCK` returns its id.
                let sql = query.replace("$1", &format!("IS_USED_LOCK({owner})"));
                if let Some(wait) = connection.rows(&sql).await.ok().and_then(Self::parse) {
                    return Some(wait);
                }
            }
            None
        };
        timeout(SEARCH_TIMEOUT, search).await.ok()?
    }

    fn parse(rows: Vec<Vec<String>>) -> Option<Self> {
        let [table, session, user, application] = rows.into_iter().next()?.try_into().ok()?;
        Some(Self { table, session, user, application })
    }
}

impl fmt::Display for LockWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a lock")?;
        if !self.table.is_empty() {
            write!(f, " on table {}", self.table)?;
        }
        if self.session.is_empty() {
            return f.write_str(" in the target, held by another session");
        }

        write!(f, " in the target, held by session {}", self.session)?;
        // A background process, such as autovacuum, has no user.
        if !self.user.is_empty() {
            write!(f, " of user {}", self.user)?;
        }
        if !self.application.is_empty() {
            write!(f, " ({})", self.application)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_described_by_as_much_as_the_target_shows() {
        let described = |row: [&str; 4]| {
            LockWait::parse(vec![row.map(String::from).into()]).unwrap().to_string()
        };

        assert_eq!(
            described(["orders", "71", "ann", "psql"]),
            "a lock on table orders in the target, held by session 71 of user ann (psql)"
        );
        assert_eq!(described(["", "71", "", ""]), "a lock in the target, held by session 71");
        assert_eq!(described([""; 4]), "a lock in the target, held by another session");
    }
}
