//! One side of a comparison: a read-only session, and the identity of its database.

use std::time::Duration;

use highwater_database::{Address, ReadOnlySession, TextRows};

use crate::batch::unless_rejected;
use crate::form::{RowHash, postgres_hash};
use crate::{Engine, Error};

/// A read-only connection to the source or the target database.
pub struct Database {
    pub(crate) session: ReadOnlySession,
    /// The kind of database.
    pub engine: Engine,
    /// The name of the database that the connection URL specifies.
    pub name: String,
    /// The server's identity, which is equal for two sessions only if they are on the same server.
    pub server: String,
    /// The result of [`Self::hash_sample`], once it has been read.
    hash_sample: Option<TextRows>,
}

impl Database {
    /// Opens a read-only connection. `role` names the database in errors, such as `source`.
    /// `timeout` limits each statement.
    ///
    /// # Errors
    /// If the server is unreachable, the login is rejected, or the database does not exist.
    pub async fn connect(
        address: &Address,
        role: &'static str,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let mut session = ReadOnlySession::connect(address, role, timeout).await?;
        let engine = session.engine();
        // Copies of one backup share PostgreSQL's system identifier and MariaDB's default server ID.
        let server = match engine {
            Engine::Postgres => "pg_postmaster_start_time()",
            Engine::MySql => "CONCAT_WS(' ', @@hostname, @@port, @@datadir, @@server_id)",
        };
        // A pooler can give a database another name, and MySQL can ignore the case of names.
        let name = match engine {
            Engine::Postgres => "current_database()",
            Engine::MySql => "DATABASE()",
        };
        let row = session.rows(&format!("SELECT {server}, {name}")).await?.concat();
        let [server, name] = <[String; 2]>::try_from(row).unwrap_or_default();
        Ok(Self { session, engine, name, server, hash_sample: None })
    }

    /// Runs a statement and returns its rows. NULL becomes an empty string.
    ///
    /// # Errors
    /// If the statement fails or the connection breaks.
    pub async fn rows(&mut self, sql: &str) -> Result<TextRows, Error> {
        self.session.rows(sql).await
    }

    /// Returns the first field of a query's first row, or an empty string.
    ///
    /// # Errors
    /// If the statement fails or the connection breaks.
    pub async fn value(&mut self, sql: &str) -> Result<String, Error> {
        self.session.value(sql).await
    }

    /// Returns PostgreSQL's encoding and its hash of a fixed text, or no row if it has no such hash.
    async fn hash_sample(&mut self) -> Result<TextRows, Error> {
        if let Some(sample) = &self.hash_sample {
            return Ok(sample.clone());
        }
        let hash = postgres_hash("'a text of more than two blocks, and a rest'");
        let sql = format!("SELECT current_setting('server_encoding'), {hash}");
        let sample = unless_rejected(self.rows(&sql).await)?.unwrap_or_default();
        Ok(self.hash_sample.insert(sample).clone())
    }
}

/// Returns the fastest hash that both databases compute alike.
///
/// With another byte order, PostgreSQL's hash would differ for equal rows. With another encoding it
/// could also be equal for different rows: `é` in UTF-8 has the bytes of `Ã©` in Latin-1.
pub(crate) async fn shared_hash([source, target]: &mut [Database; 2]) -> Result<RowHash, Error> {
    if source.engine != Engine::Postgres || target.engine != Engine::Postgres {
        return Ok(RowHash::Portable);
    }
    let (original, copy) = tokio::join!(source.hash_sample(), target.hash_sample());
    let original = original?;
    Ok(if original == copy? && !original.is_empty() {
        RowHash::Postgres
    } else {
        RowHash::Portable
    })
}

/// Returns the session under a database.
pub const fn session_of(database: &mut Database) -> &mut ReadOnlySession {
    &mut database.session
}
