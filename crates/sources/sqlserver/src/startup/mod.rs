//! Resumes at the stored offset, or begins at the newest captured commit.

mod recovery;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::source::{Context, SnapshotMode, warning_code};
use highwater_connector::{ConnectorError, SourceOffset};

use crate::catalog::{history, user_tables};
use crate::changes::{Barrier, Polling};
use crate::client::NO_TLS;
use crate::error::{Result, code};
use crate::offset::{Lsn, Offset};
use crate::preflight::{Session, stored_offset, tables};
use crate::settings::Settings;
use crate::snapshot::Snapshots;
use crate::source::SqlServer;
use crate::tracking::Notices;

/// Returns true if `snapshot.mode` makes the connector respond to this error by starting over.
pub(crate) fn is_lost_position(settings: &Settings, error: &ConnectorError) -> bool {
    settings.source.snapshot.may_start_over()
        && [code::CLEANED, code::OTHER_DATABASE, code::OFFSET].contains(&error.code)
}

impl SqlServer {
    pub(crate) async fn start(
        context: Context<Self>,
        stored: Option<&SourceOffset>,
    ) -> Result<Self> {
        let settings = Arc::clone(&context.settings);
        settings.listed.recall(&context.output.history);
        let mut source = Self {
            session: Session::open(&settings).await?,
            settings: Arc::clone(&settings),
            context,
            tables: BTreeMap::new(),
            polling: Polling::default(),
            barrier: Barrier::default(),
            snapshots: Snapshots::default(),
            notices: Notices::default(),
        };
        let is_unattended =
            settings.recovers || settings.source.snapshot == SnapshotMode::WhenNeeded;
        let has_delivered = source.context.output.history.tables().next().is_some();
        source.notices.has_first_gaps = settings.follows_loss || is_unattended && has_delivered;

        let resumed = match stored_offset(&settings, stored) {
            Ok(Some(offset)) if settings.source.snapshot != SnapshotMode::Always => {
                source.resume(offset).await.map(|()| true)
            }
            other => other.map(|_| false),
        };
        match resumed {
            Ok(true) => {}
            Ok(false) => source.begin(stored.is_some()).await?,
            Err(error) if is_lost_position(&settings, &error) => {
                tracing::warn!("starting over with a new snapshot, because {}", error.what);
                source.begin(true).await?;
                source.context.warnings.note_recovery();
            }
            Err(error) => return Err(error),
        }

        if source.session.connection.is_downgraded {
            source.context.warnings.warn(
                "encryption",
                warning_code::NOT_ENCRYPTED,
                "",
                NO_TLS.to_owned(),
            );
        }

        // Release 0.2.0 stored only in the offset that a job has begun, and a repair depends on that.
        source.copy_progress_to_job();
        source.recover_notices();
        source.adopt_tables(true).await?;
        source.recover_drops().await?;
        source.context.save_state();
        source.recover_snapshots().await?;
        Ok(source)
    }

    async fn resume(&mut self, offset: Offset) -> Result<()> {
        self.context.resume(offset).await?;
        if !self.streams() {
            return Ok(());
        }
        if self.context.offset.state.is_none() {
            self.session.anchor(&mut self.context.offset).await?;
            self.session.check(&self.context.offset).await?;
        }
        self.compare_history().await?;
        // Without the lost table's rows, or with the rows of another capture instance, a transaction's
        // events would be numbered differently, and reuse the identities of delivered records. A new
        // generation prevents that.
        if self.has_lost_instance()? || self.has_unrepeatable_switch()? {
            self.context.offset.reopen();
            self.context.start_generation().await?;
        }
        Ok(())
    }

    /// Starts at the newest captured commit.
    async fn begin(&mut self, had_offset: bool) -> Result<()> {
        let Session { connection, database, catalog, .. } = &mut self.session;
        let all = user_tables(connection).await?;
        tables::missing(&self.settings, database, &all).map_or(Ok(()), Err)?;
        for (_, instance) in catalog.preferred() {
            catalog.layout(instance, database)?;
        }
        let anchor = history::newest(connection).await?;
        let lsn = anchor.map_or(Lsn::ZERO, |commit| commit.lsn);
        let offset = Offset { lsn, anchor, is_first: true, ..Offset::default() };
        self.context.begin(offset, had_offset).await
    }
}
