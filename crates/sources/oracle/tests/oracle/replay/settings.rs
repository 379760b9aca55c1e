//! The settings of an engine under test.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use highwater_connector::Generation;
use highwater_oracle::delivery::{
    DebeziumSettings, LargeObjects, OnDecodeError, Output, OversizedLob, OwnTopics, SplitLimits,
    TableTopics, TopicNames,
};
use highwater_oracle::engine::EngineSettings;
use highwater_oracle::mining::MiningSettings;
use highwater_oracle::mining::table_filter::{ColumnFilter, TableFilter};
use highwater_oracle::schema::{KeyRules, MissingKey};
use highwater_oracle::snapshot::{SnapshotMode, SnapshotSettings};
use highwater_oracle::statement::Quoting;
use highwater_oracle::transaction::age::{AgeAction, AgeLimit};
use highwater_oracle::transaction::buffer::BufferSettings;
use highwater_oracle::transaction::journal::JournalSettings;
use highwater_oracle::transaction::lob_assembler::{LobMode, LobSettings};
use highwater_oracle::transaction::orphans::{OrphanAction, OrphanSettings};

use crate::replay::runs::{Long, Reads};

/// The placeholder for an unavailable LOB value.
pub(crate) const UNAVAILABLE: &str = "__cdc_unavailable_value";

/// The placeholder for an unavailable binary LOB value, in base64.
pub(crate) const UNAVAILABLE_BYTES: &str = "X19jZGNfdW5hdmFpbGFibGVfdmFsdWU=";

/// Returns settings that capture the simulation's tables into a single topic.
pub(crate) fn engine(spill_dir: &Path, threads: u32, long: Long) -> EngineSettings {
    EngineSettings {
        mining: MiningSettings {
            is_rac_enabled: threads > 1,
            max_logs_per_step: 3,
            excluded_users: vec!["BATCH".to_owned()],
            // Small enough that steps overflow to disk.
            stage_max_bytes: 40_000,
            ..MiningSettings::default()
        },
        buffer: BufferSettings {
            // Small enough that transactions spill.
            memory_max_bytes: 20_000,
            spill_dir: spill_dir.to_owned(),
            spill_max_bytes: 1 << 30,
        },
        lobs: LobSettings { mode: LobMode::Inline, max_bytes: 1 << 20 },
        snapshot: SnapshotSettings {
            mode: SnapshotMode::OnSignal,
            chunk_rows: 3,
            retries: 50,
            held_chunks: 3,
            first_tables: Vec::new(),
            conditions: BTreeMap::new(),
        },
        keys: KeyRules::default(),
        tables: TableFilter::new(&[r"(.*\.)?SHOP\..*".to_owned()], &[], false).unwrap(),
        columns: ColumnFilter::default(),
        age: AgeLimit { max: None, action: AgeAction::Fail },
        orphans: OrphanSettings { interval: Duration::ZERO, action: OrphanAction::Release },
        journal: journal(long),
        output: Output {
            server: "shop".to_owned(),
            database: "SIM".to_owned(),
            generation: Generation::from_bits(7),
            topics: TopicNames::new(TableTopics::Trail("shop".into()), OwnTopics::of("shop")),
            has_tombstones: true,
            large: LargeObjects::Shown { placeholder: UNAVAILABLE.to_owned() },
            oversized: OversizedLob::Fail,
            quoting: Quoting::Strict,
            on_decode_error: OnDecodeError::Fail,
            split: SplitLimits { records: 50, bytes: 1 << 20 },
            debezium: DebeziumSettings::default(),
        },
        heartbeat_interval: Some(Duration::ZERO),
    }
}

/// Enables table reads. User exclusions are cleared, because a snapshot includes those users' rows.
pub(crate) fn reading(settings: &mut EngineSettings, reads: Reads) {
    if reads != Reads::Redo {
        settings.snapshot.mode = SnapshotMode::Initial;
        settings.mining.excluded_users.clear();
        settings.keys = KeyRules::parse("", MissingKey::None).unwrap();
    }
    if reads == Reads::TablesAndLobs {
        settings.lobs.mode = LobMode::Reselect;
    }
}

fn journal(long: Long) -> JournalSettings {
    const NEVER: Duration = Duration::from_secs(3_600);
    let (threshold, threshold_changes) = match long {
        Long::None => (NEVER, u64::MAX),
        Long::Above(changes) => (NEVER, changes),
        Long::All => (Duration::ZERO, u64::MAX),
    };
    // The chunk size is small enough that a transaction has several chunks.
    JournalSettings { server: "shop".to_owned(), threshold, threshold_changes, chunk_bytes: 300 }
}
