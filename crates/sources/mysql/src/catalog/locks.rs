//! Limits how long a query waits for another session's table lock, because such a wait delays
//! change delivery for all tables.

use highwater_database::mysql::{ClientError, Connection, Flavor};

use crate::name::TableName;

/// Returns true for the error of a query that gave up waiting for a lock.
pub(crate) const fn is_locked(error: &ClientError) -> bool {
    // The second number is that of MySQL's `MAX_EXECUTION_TIME`.
    matches!(error, ClientError::Server(1205 | 3024, _))
}

/// Rewrites a `SELECT` statement so that it waits at most a second for a lock.
pub(crate) fn with_brief_wait(flavor: Flavor, select: &str) -> String {
    match flavor {
        Flavor::MariaDb => format!("SET STATEMENT lock_wait_timeout = 1 FOR {select}"),
        Flavor::MySql => {
            select.replacen("SELECT", "SELECT /*+ SET_VAR(lock_wait_timeout = 1) */", 1)
        }
    }
}

/// Tests whether a table is locked by running a `SELECT` that returns no rows. Fails at once if it
/// is. On MySQL the test uses a 50 ms timeout, so a slow server can also appear locked.
pub(crate) async fn probe(session: &mut Connection, name: &TableName) -> Result<(), ClientError> {
    let select = match session.flavor {
        Flavor::MariaDb => "SET STATEMENT lock_wait_timeout = 0 FOR SELECT",
        // MySQL's `lock_wait_timeout` is at least a second.
        Flavor::MySql => "SELECT /*+ MAX_EXECUTION_TIME(50) */",
    };
    session.query(&format!("{select} * FROM {} LIMIT 0", name.sql())).await.map(drop)
}

/// Returns true if the user may read all columns of these tables, and none of them stays locked.
pub(super) async fn probe_all(
    session: &mut Connection,
    names: &[&TableName],
) -> Result<bool, ClientError> {
    let select =
        |name: &&TableName| format!("SELECT 1 FROM (SELECT * FROM {} LIMIT 0) t", name.sql());
    let union = names.iter().map(select).collect::<Vec<_>>().join(" UNION ALL ");
    // While the query waits for one table, it holds metadata locks on the others.
    let sql = match session.flavor {
        Flavor::MariaDb => format!("SET STATEMENT lock_wait_timeout = 0 FOR {union}"),
        Flavor::MySql => union.replacen("SELECT", "SELECT /*+ MAX_EXECUTION_TIME(200) */", 1),
    };
    match session.query(&sql).await {
        Err(ClientError::Server(..)) => Ok(false),
        rows => rows.map(|_| true),
    }
}
