//! Recognizes a connection pooler, whose server sessions also serve other clients.

use super::set_search_path;

/// A query that returns a search path, unless the server session was started by this login.
///
/// A pooler starts its sessions itself, and applies a client's name with `SET`. Such a session can
/// be older than the settings of its role or database, so the search path is read from the catalog.
pub(super) const POOLED_PATH: &str = "
    SELECT CASE WHEN source IN ('client', 'session') THEN setting ELSE coalesce(
        (SELECT substr(item, 13) FROM pg_catalog.pg_db_role_setting, unnest(setconfig) item
         WHERE item ~ '^search_path='
           AND (setrole = 0 OR pg_get_userbyid(setrole) = session_user)
           AND setdatabase IN (0, (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database()))
         ORDER BY setrole DESC, setdatabase DESC LIMIT 1),
        CASE WHEN source IN ('global', 'database', 'user', 'database user') THEN boot_val ELSE setting END) END
    FROM pg_catalog.pg_settings
    WHERE name = 'search_path' AND NOT EXISTS (SELECT FROM pg_catalog.pg_settings
        WHERE name = 'application_name' AND source = 'client' AND setting = 'highwater')";

/// A pooler between a [`Session`](super::Session) and its server.
///
/// A client cannot find out the pooler's mode. It must assume that each transaction runs in another
/// server session, and that nothing may outlast a transaction.
pub struct Pooler {
    /// The statement that gives a transaction the search path of a new direct session. It is empty,
    /// or ends with a semicolon.
    pub set_search_path: String,
}

impl Pooler {
    /// Returns the pooler for which [`POOLED_PATH`] has returned `path`.
    pub(super) fn with_path(path: &str) -> Self {
        Self { set_search_path: set_search_path(path) }
    }
}
