//! Follows the definitions and identities of the captured tables, and responds to changes that have
//! no row events (rules R7 and R9). Uses `catalog`, `schema` and `output`.
//!
//! `statements` applies logged DDL, `maps` finds the columns of row events, and `listing` compares
//! the stored tables with the dictionary. `known` and `plan` hold their decisions. `describe` and
//! `stale` tell consumers about the results. `restore` recognizes the statements of a dump.
//! `renames` keeps a listed table captured under a new name. `direct` watches a direct copy.

mod cascades;
mod describe;
mod direct;
mod foreign_keys;
pub(crate) mod known;
mod listing;
mod maps;
mod plan;
mod renames;
mod renewal;
mod restore;
mod stale;
mod state;
mod statements;
mod writes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use highwater_cdc::filter::work_table_notice;
use highwater_cdc::source::warning_code;

use crate::catalog::Catalog;
use crate::name::TableName;
use crate::source::Context;
pub(crate) use cascades::{awaits_parent, forget_cascades, unread_parents};
pub(crate) use describe::{Era, next_point};
pub(crate) use direct::DirectWatch;
pub(crate) use known::Known;
pub(crate) use listing::{Captured, ComparisonPoint};
pub(crate) use maps::{Mapped, MappedRows};
pub(crate) use stale::{end_jobs, has_doubts, note_merged, queue_again};
pub(crate) use state::{
    Began, Cursor, DirectStage, Header, Intent, Job, Reach, restart, table_read, withdraw_offer,
};

/// Tracks the definitions and ids of the captured tables. This struct holds only the in-memory
/// state, which is not kept across restarts.
pub(crate) struct Tracker {
    pub(crate) catalog: Catalog,
    era: Era,
    maps: maps::Cache,
    /// The temporary tables of online schema change tools, such as gh-ost, that currently exist and
    /// are skipped, and that have not been reported to the operator yet.
    work_tables: BTreeSet<TableName>,
    /// The captured tables whose rows a foreign key can change without row events.
    pub(crate) cascading: BTreeSet<TableName>,
    /// The captured tables that were already dropped by the time the connector read their `CREATE
    /// TABLE` statement.
    short_lived: BTreeSet<TableName>,
    /// The names of the temporary tables that sessions in statement format have created.
    temporary: BTreeSet<TableName>,
    /// The stale mark that each table last received because changes may be missing from the log.
    doubts: BTreeMap<TableName, String>,
    /// The warnings about past events, oldest first.
    notices: VecDeque<stale::Notice>,
    /// The table whose snapshot chunk is being read. Reset to `None` if DDL or an unlogged change
    /// affects that table, which invalidates the chunk.
    pub(crate) undisturbed: Option<TableName>,
    /// The small tables that are being read together, as far as no row event, foreign key action or
    /// statement has affected them.
    pub(crate) unchanged: BTreeSet<TableName>,
    /// The table of a direct copy, from its gap record until its last row is read.
    pub(crate) direct: Option<DirectWatch>,
    /// Whether DDL was seen in a captured database. The monitor then runs its next preflight check
    /// early.
    pub(crate) has_seen_ddl: bool,
}

impl Tracker {
    pub(crate) fn new(catalog: Catalog, era: Era) -> Self {
        Self {
            catalog,
            era,
            maps: maps::Cache::default(),
            work_tables: BTreeSet::new(),
            cascading: BTreeSet::new(),
            short_lived: BTreeSet::new(),
            doubts: BTreeMap::new(),
            temporary: BTreeSet::new(),
            notices: VecDeque::new(),
            undisturbed: None,
            unchanged: BTreeSet::new(),
            direct: None,
            has_seen_ddl: false,
        }
    }

    /// Raises and clears the warnings about tables.
    pub(crate) fn update_warnings(&mut self, cx: &mut Context) {
        if let Some(notice) = work_table_notice(std::mem::take(&mut self.work_tables)) {
            cx.warnings.note(notice);
        }

        let renamed = renames::warnings(cx);
        cx.warnings.replace_general("renamed tables", warning_code::RULE_OUTDATED, renamed);

        let now = Instant::now();
        while let Some(notice) = self.notices.pop_front_if(|notice| notice.until <= now) {
            cx.warnings.clear(notice.code, notice.subject);
        }
    }

    /// Remembers `name` for a notice if the table is skipped because an online schema
    /// change tool, such as gh-ost, created it.
    fn note_work_table(&mut self, cx: &Context, name: &TableName) {
        self.work_tables.extend(cx.settings.filter.is_left_out(name).then(|| name.clone()));
    }

    /// Invalidates the snapshot chunk or the direct copy that is reading this table.
    fn invalidate_running_read(&mut self, name: &TableName) {
        self.undisturbed.take_if(|table| table == name);
        self.unchanged.remove(name);
        if let Some(watch) = &mut self.direct {
            watch.note_statement(name);
        }
    }
}
