//! Keeps a PostgreSQL target's default privileges from opening the copy of a table with row security.
//!
//! A *default reader* is a role that `ALTER DEFAULT PRIVILEGES` lets read the sink's new tables, and that
//! row security would restrict. Each copy is closed to them once, so that an operator's later grant stays.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use highwater_database::{Address, Cause, Error, ReadOnlySession, SessionKeeper};

use super::apply::Applier;
use super::session::WriteSession;
use crate::definitions::CATALOG_TIMEOUT;
use crate::error::Result;
use crate::shared::evolve::TableMapping;
use crate::shared::record::{TableName, source_table};
use crate::shared::sql::{SinkDialect as _, literal};
use crate::shared::types::Engine;

/// The time after which the sink notices new default privileges, and newly enabled row security.
const INTERVAL: Duration = Duration::from_mins(1);

const DEFAULT_READERS: &str = "
    SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
    FROM pg_default_acl, aclexplode(nullif(defaclacl, '{}'))
    WHERE pg_get_userbyid(defaclrole) = current_user AND defaclobjtype = 'r' AND privilege_type = 'SELECT'
        AND grantee <> defaclrole AND grantee NOT IN (SELECT oid FROM pg_roles WHERE rolsuper OR rolbypassrls)";

const RESTRICTED_TABLES: &str = "SELECT nspname, relname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE relrowsecurity";

/// One writer's search for such copies.
pub(super) struct RowSecurityGuard {
    keeper: SessionKeeper,
    /// The default readers, as SQL.
    readers: Vec<String>,
    checked_at: Option<Instant>,
    /// The ids of the source tables that had no row security at the last search.
    unrestricted: BTreeSet<String>,
    /// Whether the source has rejected the login. Further attempts could lock the account.
    is_refused: bool,
}

impl RowSecurityGuard {
    pub(super) fn new() -> Self {
        Self {
            keeper: SessionKeeper::for_task(),
            readers: Vec::new(),
            checked_at: None,
            unrestricted: BTreeSet::new(),
            is_refused: false,
        }
    }

    /// Closes the copies that need it. Call this between the creation of a table and its first rows.
    pub(super) async fn close_copies(&mut self, applier: &mut Applier) -> Result<()> {
        let Applier { session, tables, is_cut_over, .. } = applier;
        let has_catalog = matches!(session.settings.schema_copy.source, Some(Address::Postgres(_)));
        if session.engine() != Engine::Postgres || !has_catalog || *is_cut_over || self.is_refused {
            return Ok(());
        }

        if self.checked_at.is_none_or(|at| at.elapsed() >= INTERVAL) {
            self.checked_at = Some(Instant::now());
            self.readers = session.target.query(DEFAULT_READERS).await?.concat();
            self.unrestricted.clear();
        }
        if self.readers.is_empty() {
            return Ok(());
        }

        tables.mappings.read_if_empty(session).await?;
        let is_unchecked = |it: &&TableMapping| {
            let is_open = it.has_own_table() && !it.is_adopted && !it.is_closed;
            is_open && !it.columns.is_empty() && !self.unrestricted.contains(&it.id)
        };
        let unchecked: Vec<_> = tables.mappings.iter().filter(is_unchecked).cloned().collect();
        if unchecked.is_empty() {
            return Ok(());
        }

        let restricted = self.restricted_tables(session).await;
        for mapping in unchecked {
            let source = mapping.origin.as_ref().map(|(_, table)| source_table(table));
            if source.is_some_and(|table| restricted.contains(&table)) {
                self.revoke(session, &mapping.table).await?;
                tables
                    .mappings
                    .store(session, &TableMapping { is_closed: true, ..mapping })
                    .await?;
            } else {
                self.unrestricted.insert(mapping.id);
            }
        }
        Ok(())
    }

    /// Asks the source. The trail can outlive it, so a failure only leaves the tables to the next search.
    async fn restricted_tables(&mut self, session: &WriteSession) -> Vec<TableName> {
        let Some(address) = session.settings.current_source().await else { return Vec::new() };
        self.read_source(&address).await.unwrap_or_else(|error| {
            let connector = &session.settings.connector;
            tracing::warn!(
                connector,
                error = error.what,
                "the source's row security is not readable"
            );
            self.is_refused = matches!(error.cause, Cause::Login);
            Vec::new()
        })
    }

    async fn read_source(&self, address: &Address) -> Result<Vec<TableName>, Error> {
        let connect = Box::pin(ReadOnlySession::connect(address, "source", CATALOG_TIMEOUT));
        let mut lease = self.keeper.lease(address, connect).await?;
        let rows = lease.session.rows(RESTRICTED_TABLES).await?;
        self.keeper.keep(lease).await;

        let names = rows.into_iter().flat_map(<[String; 2]>::try_from);
        Ok(names.map(|[schema, table]| TableName { schema: Some(schema), table }).collect())
    }

    async fn revoke(&self, session: &mut WriteSession, table: &TableName) -> Result<()> {
        let copy = format!("to_regclass({})", literal(&Engine::Postgres.qualified(table)));
        let sql = format!(
            "SELECT oid::regclass FROM pg_class WHERE pg_get_userbyid(relowner) = current_user
             AND oid IN (SELECT {copy} UNION SELECT relid FROM pg_partition_tree({copy}))"
        );
        let owned = session.target.query(&sql).await?.concat().join(", ");
        if owned.is_empty() {
            return Ok(());
        }

        let sql = format!("REVOKE SELECT ON {owned} FROM {} CASCADE", self.readers.join(", "));
        let connector = &session.settings.connector;
        tracing::info!(connector, sql, "closing the copy of a table with row security");
        session.target.execute(sql).await.map(drop)
    }
}
