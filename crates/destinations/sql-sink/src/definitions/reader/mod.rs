//! Reads the definitions of tables and related objects from a PostgreSQL or MySQL catalog.

mod mysql;
mod postgres;

use std::collections::BTreeSet;

use highwater_database::{Cause, ReadOnlySession, TextRows};

pub(super) use self::postgres::decoded;
use super::model::{DefinedTable, DefinitionCatalog, OtherObject};
use crate::error::{Result, SinkError, code, retry, stop};
use crate::shared::record::TableName;
use crate::shared::target::Target;
use crate::shared::types::Engine;

/// The database session through which a catalog is queried for table definitions.
pub(super) enum CatalogSession<'a> {
    /// A read-only session, separate from the sink's. In PostgreSQL, the definitions that it
    /// returns have schema-qualified names.
    Separate(&'a mut ReadOnlySession),
    /// The sink's own session, which also sees the changes of its open transaction.
    Own(&'a mut Target, Engine),
}

impl CatalogSession<'_> {
    pub(super) fn engine(&self) -> Engine {
        match self {
            Self::Separate(session) => session.engine(),
            Self::Own(_, engine) => *engine,
        }
    }

    pub(super) fn literal(&self, text: &str) -> String {
        match self {
            Self::Separate(session) => session.engine().literal(text),
            Self::Own(..) => crate::shared::sql::literal(text),
        }
    }

    pub(super) async fn rows(&mut self, sql: &str) -> Result<TextRows> {
        match self {
            Self::Separate(session) if session.engine() == Engine::Postgres => {
                let settings =
                    "SET LOCAL search_path = ''; SET LOCAL standard_conforming_strings = on";
                session.rows(&format!("{settings}; {sql}")).await.map_err(unreadable_catalog)
            }
            Self::Separate(session) => session.rows(sql).await.map_err(unreadable_catalog),
            Self::Own(target, _) => target.query(sql).await,
        }
    }

    /// Returns the rows of leading queries that share a few round trips. The caller must run the
    /// others alone. Each query must have several columns.
    async fn leading_results(&mut self, queries: &[String]) -> Result<Vec<TextRows>> {
        match self {
            Self::Separate(session) => {
                session.leading_results(queries).await.map_err(unreadable_catalog)
            }
            Self::Own(target, _) => target.leading_results(queries).await,
        }
    }

    /// Returns a `DefinitionCatalog` that has the database's engine and default schema, but no tables yet.
    pub(super) async fn empty_catalog(&mut self) -> Result<DefinitionCatalog> {
        let engine = self.engine();
        let sql = match engine {
            Engine::Postgres => "SELECT current_schema(), ''",
            Engine::MySql => "SELECT DATABASE(), VERSION()",
        };
        let facts = match self {
            Self::Separate(session) => session.rows(sql).await.map_err(unreadable_catalog)?,
            Self::Own(target, _) => target.query(sql).await?,
        };
        let [default_schema, version] = <[String; 2]>::try_from(facts.concat()).unwrap_or_default();
        let is_mariadb = version.contains("MariaDB");

        Ok(DefinitionCatalog {
            engine,
            foreign: None,
            is_mariadb,
            default_schema,
            tables: Vec::new(),
            prerequisites: Vec::new(),
            collations: Vec::new(),
            unread: Vec::new(),
            has_unread_constraints: false,
        })
    }

    /// Adds to `catalog` the definitions of the tables in `names` that exist. Also adds the objects
    /// that tables can depend on, such as types and collations.
    pub(super) async fn fill(
        &mut self,
        catalog: &mut DefinitionCatalog,
        names: &[TableName],
    ) -> Result<()> {
        let names = names.iter().map(|name| catalog.full_name(name)).collect();
        catalog.tables = self.tables(&names).await?;
        match catalog.engine {
            Engine::Postgres => catalog.prerequisites = postgres::prerequisites(self).await?,
            Engine::MySql => catalog.collations = mysql::collations(self).await?,
        }
        Ok(())
    }

    /// Reads the definitions of the tables in `names`, and skips those that do not exist. Every
    /// name must include a schema.
    pub(super) async fn tables(
        &mut self,
        names: &BTreeSet<TableName>,
    ) -> Result<Vec<DefinedTable>> {
        match self.engine() {
            _ if names.is_empty() => Ok(Vec::new()),
            Engine::Postgres => postgres::tables(self, names).await,
            Engine::MySql => mysql::tables(self, names).await,
        }
    }

    pub(super) async fn others(&mut self) -> Result<Vec<OtherObject>> {
        match self.engine() {
            Engine::Postgres => postgres::others(self).await,
            Engine::MySql => mysql::others(self).await,
        }
    }
}

/// Converts a database error from reading a catalog to a `SinkError`.
pub(super) fn unreadable_catalog(error: highwater_database::Error) -> SinkError {
    let what = format!("the definitions cannot be read: {}", error.what);
    match error.cause {
        Cause::Connection => retry(code::CONNECTION, what),
        Cause::Login => stop(code::LOGIN, what, "check the user and the password"),
        _ => stop(code::TABLE, what, "fix the cause in the database"),
    }
}
