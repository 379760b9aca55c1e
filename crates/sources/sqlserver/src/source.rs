//! The running source for one database. It alternates between polling the change tables and reading
//! snapshot chunks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::source::{CapturedTables, Context, DatabaseSource, Name as _, Status};
use highwater_connector::{ConnectorError, Retry, SourceOffset, TableDescription, by_itself};

use crate::changes::{Barrier, Polling};
use crate::error::Result;
use crate::output::Table;
use crate::preflight::Session;
use crate::schema::TableName;
use crate::settings::{Settings, VERSIONS};
use crate::snapshot::Snapshots;
use crate::startup::is_lost_position;
use crate::tracking::Notices;
use crate::tracking::state::{Cursor, Entry, TableState};

/// The source that reads a database's change tables.
pub struct SqlServer {
    pub(crate) settings: Arc<Settings>,
    pub(crate) context: Context<Self>,
    pub(crate) session: Session,
    /// The current version of each captured table.
    pub(crate) tables: BTreeMap<TableName, Arc<Table>>,
    pub(crate) polling: Polling,
    pub(crate) barrier: Barrier,
    pub(crate) snapshots: Snapshots,
    pub(crate) notices: Notices,
}

impl CapturedTables<TableName> for SqlServer {
    fn captured(&self) -> Vec<TableName> {
        self.tables.keys().cloned().collect()
    }

    /// Returns the table's names for matching against patterns. Debezium's patterns are matched
    /// against `database.schema.table`.
    fn pattern_names(&self, name: &TableName) -> Vec<String> {
        vec![self.settings.full_name(&name.plain()), name.plain()]
    }
}

#[async_trait]
impl DatabaseSource for SqlServer {
    type Cursor = Cursor;
    type TableState = TableState;
    type Header = ();
    type Entry = Entry;
    /// Represents the end of the transaction log as the server's current local time, because no
    /// query returns the log's last LSN.
    type LogEnd = i64;

    const OPENS_WHEN_COMPLETE: bool = true;

    async fn open(context: Context<Self>, stored: Option<SourceOffset>) -> Result<Self> {
        Self::start(context, stored.as_ref()).await
    }

    fn context(&mut self) -> &mut Context<Self> {
        &mut self.context
    }

    async fn read_changes(&mut self, wait: Duration) -> Result<()> {
        self.announce().await?;
        self.poll(wait).await
    }

    fn next_job(&mut self) -> Option<TableName> {
        self.choose_job()
    }

    async fn read_chunk(&mut self, table: &TableName) -> Result<bool> {
        self.snapshot_step(table).await
    }

    async fn log_end(&mut self) -> Result<i64> {
        self.open_barrier().await
    }

    async fn has_passed(&mut self, time: &i64) -> Result<bool> {
        self.has_read_until(*time).await
    }

    fn status(&mut self) -> Status {
        self.report_wrapped_times();
        self.change_status()
    }

    fn snapshot_obstacle(&self, table: &TableName) -> Option<String> {
        self.obstacle(table).map(|obstacle| format!("waiting {obstacle}"))
    }

    async fn before_signal(&mut self) -> Result<()> {
        self.follow_catalog().await.map(drop)
    }

    /// Selects the stored schema versions that belong to this database, and subtracts
    /// `version_base` from their numbers. Each database has its own range of version numbers.
    fn own_descriptions(
        settings: &Settings,
        stored: Vec<TableDescription>,
    ) -> Vec<TableDescription> {
        let own = stored.into_iter().filter_map(|description| {
            let version = description.version.checked_sub(settings.version_base)?;
            (version < VERSIONS).then_some(TableDescription { version, ..description })
        });
        own.collect()
    }

    /// If the stored position is no longer available and `snapshot.mode` allows a new snapshot,
    /// makes `error` retryable. The task then restarts, and takes the snapshot at startup.
    fn amend_error(settings: &Settings, error: ConnectorError) -> ConnectorError {
        if is_lost_position(settings, &error) {
            ConnectorError { retry: Retry::Backoff, remedy: by_itself(), ..error }
        } else {
            error
        }
    }
}
