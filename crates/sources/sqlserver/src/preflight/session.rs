//! A database connection, together with the database's settings and capture instances.

use super::tables;
use crate::catalog::history::{self, Clock};
use crate::catalog::{Catalog, Database, instances, user_tables};
use crate::client::Connection;
use crate::client::sql::remedy;
use crate::error::{Result, code, unprepared};
use crate::offset::Offset;
use crate::settings::Settings;

/// A connection to a database that has CDC, and its catalog.
pub(crate) struct Session {
    pub(crate) connection: Connection,
    pub(crate) database: Database,
    pub(crate) clock: Clock,
    pub(crate) catalog: Catalog,
}

impl Session {
    pub(crate) async fn open(settings: &Settings) -> Result<Self> {
        Self::new(Connection::open(&settings.login).await?, settings).await
    }

    pub(super) async fn new(mut connection: Connection, settings: &Settings) -> Result<Self> {
        let database = Database::read(&mut connection).await?;
        if !database.has_cdc {
            let all = user_tables(&mut connection).await?;
            let mut sql = vec![database.platform.enable_database(&database.name)];
            sql.extend(tables::untracked(settings, &all).into_iter().map(remedy::enable_table));
            sql.extend((database.user != "dbo").then(|| database.grant_select("SCHEMA::cdc")));
            let what = format!("change data capture is not enabled in database {}", database.name);
            return Err(unprepared(code::CDC_DISABLED, what, database.script(sql)));
        }

        let clock = Clock::read(&mut connection, settings).await?;
        let mut catalog = Catalog::default();
        catalog
            .refresh(&mut connection, settings)
            .await
            .map_err(|failure| database.cdc_failure(failure))?;
        Ok(Self { connection, database, clock, catalog })
    }

    /// Checks that the connector can resume at `offset`. Fails if the database was restored or CDC
    /// cleanup removed unread changes. Does not use the stored table state.
    pub(crate) async fn check(&mut self, offset: &Offset) -> Result<()> {
        let oldest = history::compare(&mut self.connection, &self.database, offset).await?;
        let database_error = || {
            Some(instances::cleaned(format!("database {}", self.database.name), offset, oldest?))
        };
        instances::cleaned_table(&self.catalog, offset).or_else(database_error).map_or(Ok(()), Err)
    }

    /// Looks up the offset's commit in `cdc.lsn_time_mapping` and saves it in the offset, so that a
    /// later database restore can be detected. Does nothing if the offset already has one.
    pub(crate) async fn anchor(&mut self, offset: &mut Offset) -> Result<()> {
        if offset.anchor.is_none() {
            let next = history::commits(&mut self.connection, offset.lsn, 1).await?.pop();
            offset.anchor = next.filter(|commit| commit.lsn == offset.lsn);
        }
        Ok(())
    }
}
