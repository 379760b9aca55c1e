//! Engine startup, from the stored position or from an initial one.

use std::sync::Arc;

use highwater_cdc::source::Warnings;
use highwater_connector::{SourceOffset, TableDescription};

use super::defaults::DictionaryDefaults;
use super::journal_restore::JournalTopic;
use super::lob_reselect::Reselector;
use super::migration::{Following, Migrations, OnTableChange, RenameWarnings, TrailEnd};
use super::notifications::TableScans;
use super::output::RecordOutput;
use super::queries::Queries;
use super::snapshot_cleanup::{SnapshotCleanup, TopicSearch};
use super::state::{
    Departures, Joins, OutdatedCopies, Redefinitions, Schema, SnapshotSchedule, StaleMarks,
    Successors, WaitingTables,
};
use super::stream::{ChangeStream, enabled_threads};
use super::{Engine, EngineSettings, RecordPosition, Stopped};
use crate::OracleError;
use crate::delivery::{HeartbeatReason, TopicNames};
use crate::mining::MiningError;
use crate::mining::first_start::FirstStart;
use crate::mining::logs::topology::Topology;
use crate::position::{Position, ResumePoint};
use crate::schema::{LayoutVersion, Layouts, Skipped};
use crate::session::Session;
use crate::snapshot::{Snapshot, SnapshotMode};

const STANDBY_WARNING: &str = "a standby does not list the primary's open transactions, so one that was \
    open at this first start arrives without its earlier changes; request a snapshot after such transactions have ended";

/// The stored state from which an engine starts.
#[derive(Clone, Debug, Default)]
pub struct EngineStart {
    /// The stored offset; `None` at the first start.
    pub offset: Option<SourceOffset>,
    /// All table descriptions that are stored.
    pub tables: Vec<TableDescription>,
    /// Offset of the last record in the signal topic.
    pub last_signal: Option<u64>,
}

impl<O: RecordOutput> Engine<O> {
    /// Opens an engine at the stored offset. Its first records carry the starting position.
    ///
    /// # Errors
    /// Fails if the database is not the offset's, the database or a table cannot be captured, the
    /// offset is invalid, or redo is missing.
    pub fn open(
        settings: EngineSettings,
        session: Box<dyn Session>,
        start: EngineStart,
        journal: &dyn JournalTopic,
        outlet: O,
    ) -> Result<Self, Stopped> {
        Self::open_in(OnTableChange::Fail, settings, session, start, false, journal, outlet)
    }

    /// Opens an engine like [`Engine::open`], in the given mode. If `starts_over`, every position
    /// records that gap records are due, until the task has written them.
    ///
    /// # Errors
    /// As for [`Engine::open`].
    pub fn open_in(
        mode: OnTableChange,
        settings: EngineSettings,
        mut session: Box<dyn Session>,
        start: EngineStart,
        starts_over: bool,
        journal: &dyn JournalTopic,
        outlet: O,
    ) -> Result<Self, Stopped> {
        let mut position = begin(&settings, &mut *session, &start)?;
        Arc::make_mut(&mut position.base).is_starting_over |= starts_over;
        let snapshot = Snapshot::read(position.base.snapshot.as_deref())?;

        let stored = start.tables.iter().map(LayoutVersion::read).collect::<Result<Vec<_>, _>>()?;
        let skipped = skipped(&start, &position);
        let filter = settings.tables.clone();
        let following = Following::recall(&mut *session, &filter, &stored, &mut position, skipped)
            .map_err(|error| OracleError::from(MiningError::from(error)))?;
        let session = following.wrap(session, &filter);

        let settings = Arc::new(settings);
        let (stream, tombstones) = ChangeStream::open(
            Arc::clone(&settings),
            session,
            position,
            &start.tables,
            journal,
            outlet,
        )?;

        let columns = settings.columns.clone();
        let mut layouts = Layouts::new(
            settings.keys.clone(),
            Arc::new(move |table: &_, column: &str| columns.excludes(table, column)),
        );
        let described = stored.iter().filter(|version| !version.identity.is_sighting);
        let described = described.map(|version| version.table.clone()).collect();
        layouts.skipped = skipped;
        layouts.restore(stored, stream.miner().cursor());
        layouts.restore_renames(stream.stored().base.renamed_columns.as_deref());

        let migrations = Migrations::new(mode, &start);
        let mut engine = Self {
            schema: Schema::new(Arc::clone(&settings), layouts),
            defaults: DictionaryDefaults::new(settings.output.quoting),
            reselector: Reselector::new(Arc::clone(&settings)),
            snapshots: SnapshotSchedule::new(Arc::clone(&settings), snapshot.0),
            cleanup: SnapshotCleanup::new(Arc::clone(&settings)),
            scans: TableScans::new(Arc::clone(&settings)),
            stale: StaleMarks::read(stream.progress()),
            outdated: OutdatedCopies::default(),
            joins: Joins::default(),
            waiting: WaitingTables::default(),
            redefinitions: Redefinitions::default(),
            successors: Successors::default(),
            departures: Departures::default(),
            following,
            trail_end: TrailEnd::new(settings.output.generation),
            rename_warnings: RenameWarnings::new(Arc::clone(&settings), migrations.rereads),
            migrations,
            warnings: Warnings::default(),
            has_found_changes: false,
            stream,
            settings,
        };

        engine.note_joined(&described)?;
        // The tombstones precede all records of this generation, and carry the position as it was
        // loaded.
        let loaded: RecordPosition = Arc::new(engine.stream.stored().clone());
        engine.stream.emit_journal_records(tombstones, &loaded);
        engine.load_captured_layouts(&loaded)?;
        engine.check_tables(&described)?;
        engine.reread_stale(|table| !described.contains(table));
        if engine.migrations.rereads {
            engine.departures.find(&mut engine.stream, &engine.schema)?;
        }
        engine.snapshots.restart_replayed(engine.stream.offset_mut());

        engine.migrations.is_running = true;
        engine.stream.emit_heartbeat(HeartbeatReason::Start);
        engine.stream.report_startup();
        if start.offset.is_none() {
            engine.report_first_start()?;
        }
        Ok(engine)
    }

    fn report_first_start(&mut self) -> Result<(), Stopped> {
        self.stream.notify_progress(self.snapshots.progress(), "STARTED", Vec::new());
        if self.stream.miner().topology().is_standby() {
            self.warnings.ask_for_review("standby", "start", STANDBY_WARNING.to_owned());
        }
        if let Some(scn) = self.settings.mining.start_scn {
            // A task that restarts before such a transaction commits cannot recognize it.
            tracing::warn!(
                "a transaction that was open at cdc.start.scn={scn} and has already committed \
                     arrives without its earlier changes"
            );
            let current = self.stream.query(|session| session.current_scn())?;
            self.stream.transactions_mut().set_first_backlog(scn..=current);
        }
        Ok(())
    }

    /// Returns the position at which the engine starts. Call this before the engine reads any redo.
    ///
    /// On a connector's first start, the caller must store this position before mining begins.
    /// Otherwise a restart would choose a later starting point and lose the changes in between.
    ///
    /// The position keeps the previous run's journal generation (its run number). Storing the
    /// position therefore does not validate unacknowledged records that remain in the journal
    /// topic.
    pub fn position(&self) -> SourceOffset {
        self.stream.stored().write()
    }

    /// Gives the engine what only a task has: access to the tables' topics, and the knowledge
    /// whether an update may lack the large objects that it leaves alone.
    pub(crate) fn attach_to_task(
        &mut self,
        topics: Box<dyn TopicSearch>,
        omits_unchanged_lobs: bool,
    ) {
        self.cleanup.topic_search = Some(topics);
        self.reselector.omits_unchanged_lobs = omits_unchanged_lobs;
    }

    pub(crate) fn topic_names(&self) -> &TopicNames {
        &self.settings.output.topics
    }

    fn load_captured_layouts(&mut self, position: &RecordPosition) -> Result<(), Stopped> {
        // With cdc.start.scn, the statements that began the stored versions may be mined again.
        if self.schema.layouts.skipped == Skipped::Unknown
            && self.settings.mining.start_scn.is_none()
        {
            for version in self.schema.layouts.start_over(self.stream.mined_to()) {
                if self.settings.tables.captures(&version.table) {
                    self.describe(&version, position);
                }
            }
        }
        self.stream.miner_mut().take_table_changes();
        self.follow_objects();
        self.note_successors();
        self.following.note_objects(&self.settings.tables, self.stream.objects());
        for table in self.stream.objects().tables() {
            self.load_layout(&table, position)?;
        }
        Ok(())
    }
}

/// Returns the stored position, or the initial one on a first start.
fn begin(
    settings: &EngineSettings,
    session: &mut dyn Session,
    start: &EngineStart,
) -> Result<Position, Stopped> {
    let topology = Topology::probe(session, &settings.mining, None).map_err(OracleError::from)?;
    let identity = topology.database.identity;
    let Some(offset) = &start.offset else {
        let first =
            FirstStart::take(session, &settings.mining, &topology).map_err(OracleError::from)?;
        let resume = ResumePoint { scn: first.cursor.scn, address: None };
        let mut position =
            Position::first(identity, resume, first.floor, &enabled_threads(&topology));
        let base = Arc::make_mut(&mut position.base);
        // Skip signals sent to an earlier incarnation of the connector, such as one that stops its
        // snapshot.
        base.signal_offset = start.last_signal;
        base.snapshot = (settings.snapshot.mode != SnapshotMode::OnSignal).then(|| {
            let mut snapshot = Snapshot::default();
            // All tables, without a row condition.
            snapshot.0.begin(None, None);
            snapshot.write()
        });
        return Ok(position);
    };

    let mut position = Position::read(offset)?;
    position.check_identity(identity)?;
    // A signal offset beyond the topic's end belongs to a different topic, as after a takeover from
    // another connector. All signals in this topic are then new.
    if position.base.signal_offset > start.last_signal {
        Arc::make_mut(&mut position.base).signal_offset = None;
    }
    Ok(position)
}

/// Returns the redo that was skipped before a start at `position`.
fn skipped(start: &EngineStart, position: &Position) -> Skipped {
    // The descriptions of an interrupted start over may not have been stored either.
    if start.offset.is_none() || position.base.is_starting_over {
        return Skipped::Unknown;
    }
    position.base.skipped_from.map_or(Skipped::Nothing, Skipped::From)
}
