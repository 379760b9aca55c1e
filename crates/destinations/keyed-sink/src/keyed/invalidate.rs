//! A destination that only deletes the keys of changed rows from an application's cache.
//!
//! Each table has a *template* for its keys, such as `order:{id}`. A change deletes the old and the
//! new key of its row. Where rows may have changed without a record for each, a *sweep* lists and
//! deletes all keys of the template. A table is *stopped* while its template does not fit its key.
//!
//! Deleting a key again is harmless, so the offset stays in the consumer group, and no task is
//! fenced. The only other state is the *epoch*: the id of the server that has received all deletes,
//! with a hash of the templates, the lists of tables and the shaping rules. The worker stores it. If
//! the epoch differs or is missing, all tables are swept.
//!
//! A table that waits needs no position either. Its name is stored with the epoch, and each pass
//! through the trail begins with a sweep of those tables.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::apply::Applied;
use highwater_cdc::batch::{TableChange, TableEvent, TableVersion};
use highwater_cdc::decode::Operation;
use highwater_cdc::source::warning_code;
use highwater_connector::{
    ConnectorError, RebuildLedger, RebuildStore, SinkContext, TableDescription, TopicPartition,
    schema_topic,
};
use highwater_sink_task::copy::CopyStatus;
use highwater_sink_task::selection::Selection;
use highwater_sink_task::{
    Abilities, Claim, CommitPolicy, CopySink, Entry, ErrorCodes, Reporter, Round, TableStore,
    Traffic, TrailItem, TrailReader, Written,
};
use sha2::{Digest as _, Sha256};

use super::layout::Layout;
use super::pattern::Resemblance;
use super::placement::NO_KEY;
use super::stops::{newest_named, newest_version, stop_error};
use super::upkeep::Upkeep;
use super::{Cache, IdFormat, IdPage, one_trail};
use crate::Result;

/// The most records in a batch, and the most keys that one request deletes.
const BATCH_RECORDS: usize = 10_000;

/// The [`CopySink`] of one connector. It reads original records, so the connector must reject
/// transforms.
pub struct InvalidatingSink<C> {
    cache: C,
    selection: Selection,
}

impl<C: Cache> InvalidatingSink<C> {
    /// Creates a sink of all tables, without connecting.
    pub fn new(cache: C) -> Self {
        Self { cache, selection: Selection::default() }
    }

    /// Applies the sink's lists of tables and columns, and its shaping rules.
    #[must_use]
    pub fn with_selection(self, selection: Selection) -> Self {
        Self { selection, ..self }
    }
}

#[async_trait]
impl<C: Cache> CopySink for InvalidatingSink<C> {
    type Reader = TrailReader;
    type Store = Invalidator<C>;

    const ERRORS: ErrorCodes = C::ERRORS;

    fn policy(&self) -> CommitPolicy {
        CommitPolicy::EachBatch { records: BATCH_RECORDS }
    }

    fn trusts_group(&self) -> bool {
        true
    }

    fn selection(&self) -> Selection {
        self.selection.clone()
    }

    async fn connect(&mut self, context: &Arc<dyn SinkContext>) -> Result<TrailReader> {
        self.cache.clone().server_id().await.map(|_| TrailReader::new(context))
    }

    async fn claim(
        &mut self,
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        reporter: Reporter,
    ) -> Result<Claim<Invalidator<C>>> {
        let trail = one_trail(partitions, C::REJECTED)?;
        let invalidator = Invalidator {
            cache: self.cache.clone(),
            trail: trail.clone(),
            context: Arc::clone(context),
            reporter,
            selection: self.selection.clone(),
            tables: HashMap::new(),
            waiting: BTreeSet::new(),
            ambiguous_keys: BTreeMap::new(),
            epoch: None,
            upkeep: Upkeep::default(),
            rows: 0,
        };
        Ok(Claim::new(invalidator, [(trail.clone(), Applied::default())].into()))
    }
}

/// One version of a table. It has no `ids` if the cache has no valid template for it.
struct CachedTable {
    layout: Layout,
    ids: Option<IdFormat>,
    /// The effect of a row if there are no `ids`.
    keys: AffectedKeys,
}

/// The keys that a batch has outdated.
#[derive(Default)]
struct Outdated {
    ids: HashSet<String>,
    /// The source's names of the tables of which any key may be outdated.
    tables: HashSet<String>,
    /// Whether any key of any table may be outdated.
    has_all_tables: bool,
}

impl Outdated {
    fn needs_sweep(&self) -> bool {
        self.has_all_tables || !self.tables.is_empty()
    }
}

/// Whether the keys that a record outdates are known.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AffectedKeys {
    /// They have been added to [`Outdated`], if there are any.
    Known,
    /// The record's table needs a sweep.
    Unknown,
    /// The record's table has been stopped, and the record must wait.
    Stopped,
}

/// The writer of an [`InvalidatingSink`].
pub struct Invalidator<C> {
    cache: C,
    trail: TopicPartition,
    context: Arc<dyn SinkContext>,
    reporter: Reporter,
    selection: Selection,
    /// The version of each table's last row, by its name in the source.
    tables: HashMap<String, CachedTable>,
    /// The tables of which the engine has withheld records since their last sweep.
    waiting: BTreeSet<String>,
    /// For each prefix, the number of keys that its last sweep has left although they may be rows.
    ambiguous_keys: BTreeMap<String, usize>,
    /// The epoch of the last sweep of all tables.
    epoch: Option<String>,
    /// Only its timer is used, to pace the checks of the epoch.
    upkeep: Upkeep,
    /// The row changes whose keys this task has invalidated, without snapshot rows.
    rows: u64,
}

impl<C: Cache> Invalidator<C> {
    /// Returns a table's name after the destination's renames, by which templates are chosen.
    fn copy_name(&self, source: &str) -> String {
        self.selection.copy_name(source).unwrap_or_else(|| source.to_owned())
    }

    /// Returns the form of a table's keys, `None` if it has no template, or the reason to stop it.
    ///
    /// A migration does not rename the application's keys, so a table keeps the template of a
    /// former name. Those names are taken from the descriptions in `all`.
    fn ids_of(
        &self,
        layout: &Layout,
        all: &[TableDescription],
    ) -> Result<Option<IdFormat>, String> {
        let id = &layout.description.identity.id;
        let versions = all.iter().filter(|it| id.is_some() && it.identity.id == *id);
        let former_names = versions.map(|version| self.copy_name(&version.table));
        let ids = std::iter::once(layout.name.clone())
            .chain(former_names)
            .find_map(|name| self.cache.ids(&name, &layout.fields).transpose());
        match ids.transpose() {
            // No template can fit a table without a key, so that is the more useful reason.
            Err(_) if !layout.has_key() => Err(NO_KEY.to_owned()),
            ids => ids,
        }
    }

    /// Returns the reason why the keys of a table's version cannot be deleted.
    fn refusal_of(&self, version: &TableDescription, all: &[TableDescription]) -> Option<String> {
        if version.identity.is_dropped {
            return None;
        }
        self.ids_of(&Layout::new(self.copy_name(&version.table), version.clone()), all).err()
    }

    async fn all_descriptions(&self) -> Result<Vec<TableDescription>> {
        self.context.table_descriptions(&schema_topic(&self.trail.topic)).await
    }

    /// Continues with another version of a table, or stops the table at `offset` if its template does
    /// not fit. If it fits a later version, a sweep replaces the rows of this one.
    async fn follow_version(&mut self, table: &TableVersion, offset: i64) -> Result<AffectedKeys> {
        let source = table.description.table.clone();
        let layout = Layout::new(self.copy_name(&source), Arc::clone(&table.stored));
        // The other versions are fetched only if the present name has no template that fits.
        let mut ids = self.ids_of(&layout, &[]);
        let mut keys = AffectedKeys::Known;
        if !matches!(ids, Ok(Some(_))) {
            let all = self.all_descriptions().await?;
            ids = self.ids_of(&layout, &all);
            if ids.is_err() {
                keys = AffectedKeys::Unknown;
                if let Some(reason) = self.refusal_of(newest_version(&all, &table.stored), &all) {
                    let error = stop_error(C::REJECTED, &reason);
                    self.reporter.stop_table(&source, Some(offset), error);
                    return Ok(AffectedKeys::Stopped);
                }
            }
        }
        self.tables.insert(source, CachedTable { layout, ids: ids.ok().flatten(), keys });
        Ok(keys)
    }

    /// Adds the keys that a record outdates. If they are unknown, it adds their table, or else all
    /// tables.
    async fn add_record(
        &mut self,
        change: &TableChange,
        offset: i64,
        outdated: &mut Outdated,
    ) -> Result<AffectedKeys> {
        let keys = match change.event() {
            // The snapshot's end causes the sweep.
            TableEvent::SnapshotBegin => AffectedKeys::Known,
            TableEvent::Row => self.add_row(change, offset, outdated).await?,
            _ => AffectedKeys::Unknown,
        };
        if keys == AffectedKeys::Unknown {
            match change.table_name() {
                Some(table) => _ = outdated.tables.insert(table.to_owned()),
                None => outdated.has_all_tables = true,
            }
        }
        Ok(keys)
    }

    /// Adds the old and the new key of a change.
    async fn add_row(
        &mut self,
        change: &TableChange,
        offset: i64,
        outdated: &mut Outdated,
    ) -> Result<AffectedKeys> {
        let Some(table) = change.table_of_rows() else {
            return Ok(AffectedKeys::Unknown);
        };
        let source = &table.description.table;
        if self.tables.get(source).is_none_or(|known| !known.layout.is_of(table))
            && Box::pin(self.follow_version(table, offset)).await? == AffectedKeys::Stopped
        {
            return Ok(AffectedKeys::Stopped);
        }
        let Some(CachedTable { layout, ids, keys }) = self.tables.get(source) else {
            return Ok(AffectedKeys::Unknown);
        };
        let Ok(rows) = layout.rows(change) else { return Ok(AffectedKeys::Unknown) };

        // A foreign key's action can change the rows of other tables without any record.
        outdated.tables.extend(change.cascaded_tables().into_iter().map(str::to_owned));
        let Some(ids) = ids else { return Ok(*keys) };
        // Such a record only reports foreign key actions. Its own row is not selected.
        if change.is_cascade_only {
            return Ok(AffectedKeys::Known);
        }

        for row in rows.before.iter().chain(&rows.after) {
            let Ok(key) = layout.key_of(row) else { return Ok(AffectedKeys::Unknown) };
            // An application may build its keys with or without Highwater's escaping.
            outdated.ids.extend([ids.id(&key), ids.unescaped_id(&key)]);
        }
        self.rows += u64::from(change.operation() != Operation::SnapshotRow);
        Ok(AffectedKeys::Known)
    }

    /// Deletes the known keys, and then sweeps the outdated tables.
    async fn invalidate(&mut self, mut outdated: Outdated) -> Result<()> {
        let ids = Vec::from_iter(std::mem::take(&mut outdated.ids));
        for chunk in ids.chunks(BATCH_RECORDS) {
            self.cache.delete(chunk).await?;
        }
        if !outdated.needs_sweep() {
            return Ok(());
        }

        // Keys can stem from any version of a table, also from one before a rename or a drop.
        let mut formats = Vec::new();
        let all = self.all_descriptions().await?;
        for description in &all {
            if (outdated.has_all_tables || outdated.tables.contains(&description.table))
                && let layout = Layout::new(self.copy_name(&description.table), description.clone())
                && let Ok(Some(ids)) = self.ids_of(&layout, &all)
                && !formats.contains(&ids)
            {
                formats.push(ids);
            }
        }
        for format in &formats {
            self.sweep(format).await?;
        }
        Ok(())
    }

    /// Deletes every key that has this form. A key that may instead be another of the
    /// application's, such as `tag:a:lock`, is only counted for a warning.
    async fn sweep(&mut self, format: &IdFormat) -> Result<()> {
        let mut cursor = None;
        let mut ambiguous = 0;
        loop {
            self.reporter.step()?;
            let IdPage { mut ids, next } =
                self.cache.list(format.prefix(), cursor.as_deref()).await?;
            ambiguous +=
                ids.iter().filter(|id| format.resemblance(id) == Resemblance::Ambiguous).count();
            ids.retain(|id| format.resemblance(id) == Resemblance::Row);
            if !ids.is_empty() {
                self.cache.delete(&ids).await?;
            }

            cursor = next;
            if cursor.is_none() {
                self.ambiguous_keys.insert(format.prefix().to_owned(), ambiguous);
                return Ok(());
            }
        }
    }

    /// Deletes all keys if the server or the rules have changed. Another server may have restored
    /// keys that were deleted, and other rules may have skipped changes.
    async fn sweep_if_epoch_changed(&mut self) -> Result<()> {
        let mut epoch = self.cache.server_id().await?;
        let shape = self.selection.shaping_rules().unwrap_or_default();
        let rules = [self.cache.templates(), self.selection.table_lists(), shape].join("\0");
        epoch.push('/');
        epoch.push_str(&base16ct::lower::encode_string(&Sha256::digest(rules.as_bytes())));
        if self.epoch.as_ref() != Some(&epoch) {
            self.invalidate(Outdated { has_all_tables: true, ..Outdated::default() }).await?;
            self.epoch = Some(epoch);
            self.save_epoch().await?;
            self.publish_status();
        }
        Ok(())
    }

    fn publish_status(&self) {
        let mut status = CopyStatus::default();
        for (prefix, count) in self.ambiguous_keys.iter().filter(|(_, count)| **count > 0) {
            let warning = format!(
                "the keys that start with {prefix} were invalidated, except about {count} with more \
                 colons than the template; if they cache rows, delete them, and make the application write \
                 a colon in a value as %3A"
            );
            status.warn(warning_code::NEEDS_REVIEW, prefix, warning);
        }

        self.reporter.publish(self.rows, status.into_facts(0));
    }

    /// Stores the epoch in the worker, followed by the waiting tables.
    async fn save_epoch(&self) -> Result<()> {
        let Some(ledger) = ledger_of(&*self.context) else { return Ok(()) };
        let parts = self.epoch.iter().chain(&self.waiting).map(String::as_str);
        let text = Some(Vec::from_iter(parts).join("\0"));
        ledger.edit_rebuilds(&|it: &mut RebuildLedger| it.target_server.clone_from(&text)).await?;
        Ok(())
    }
}

/// Returns the newest description of each table that exists.
fn current_versions(all: &[TableDescription]) -> Vec<&TableDescription> {
    let mut ordered = Vec::from_iter(all);
    ordered.sort_by_key(|it| (it.identity.revision, it.version));

    let mut newest = BTreeMap::new();
    for description in ordered {
        newest.insert(description.identity.id.as_ref().unwrap_or(&description.table), description);
    }
    newest.into_values().filter(|it| !it.identity.is_dropped).collect()
}

/// Returns the worker's record of the sink, which outlives its tasks.
fn ledger_of(context: &dyn SinkContext) -> Option<&dyn RebuildStore> {
    context.removal_evidence()?.rebuild_store()
}

#[async_trait]
impl<C: Cache> TableStore for Invalidator<C> {
    type Item = TrailItem;

    fn abilities(&self) -> Abilities {
        Abilities { keeps_current_rows: true, ..Abilities::default() }
    }

    async fn recover(&mut self) -> Result<()> {
        if let Some(ledger) = ledger_of(&*self.context) {
            // An edit that changes nothing reads the ledger.
            let stored = ledger.edit_rebuilds(&|_: &mut RebuildLedger| {}).await?.target_server;
            let mut parts = stored.iter().flat_map(|text| text.split('\0')).map(str::to_owned);
            self.epoch = parts.next();
            self.waiting = parts.collect();
        }
        let tables = self.waiting.iter().cloned().collect();
        self.invalidate(Outdated { tables, ..Outdated::default() }).await?;

        // That sweep cannot know the keys of a table without a description, as before its review.
        let all = self.all_descriptions().await?;
        self.waiting.retain(|table| all.iter().all(|it| it.table != *table));
        for version in current_versions(&all) {
            if let Some(reason) = self.refusal_of(version, &all) {
                self.reporter.stop_table(&version.table, None, stop_error(C::REJECTED, &reason));
                self.waiting.insert(version.table.clone());
            }
        }
        self.sweep_if_epoch_changed().await?;
        self.save_epoch().await
    }

    async fn write(
        &mut self,
        batch: &mut Vec<Entry<TrailItem>>,
        _round: &mut Round,
    ) -> Result<Written> {
        let mut outdated = Outdated::default();
        let mut written = Written::All;
        for (at, entry) in batch.iter().enumerate() {
            // The worker has skipped a bad record, whose table is unknown.
            outdated.has_all_tables |= entry.follows_skip;
            match &entry.item {
                Some(Ok(change)) => {
                    let keys = self.add_record(change, entry.record.offset, &mut outdated).await?;
                    if keys == AffectedKeys::Stopped {
                        written = Written::Before(at);
                        break;
                    }
                }
                // An unreadable record may have changed any row. Deleting too much is harmless, so it
                // is no error.
                Some(Err(_)) => outdated.has_all_tables = true,
                None => {}
            }
        }
        self.invalidate(outdated).await.map(|()| written)
    }

    async fn commit(&mut self, round: &Round) -> Result<()> {
        // The waiting tables are stored before the offset passes their records.
        let known = self.waiting.len();
        self.waiting.extend(round.tables_behind().into_keys());
        if self.waiting.len() > known {
            self.save_epoch().await?;
        }
        self.publish_status();
        Ok(())
    }

    async fn note_gap(&mut self, table: &str, _round: &mut Round) -> Result<()> {
        self.invalidate(Outdated { tables: [table.to_owned()].into(), ..Outdated::default() }).await
    }

    async fn probe(
        &mut self,
        table: &str,
        _entry: Option<&Entry<TrailItem>>,
    ) -> Result<Option<ConnectorError>> {
        let all = self.all_descriptions().await?;
        let reason = newest_named(&all, table).and_then(|newest| self.refusal_of(newest, &all));
        Ok(reason.map(|reason| stop_error(C::REJECTED, &reason)))
    }

    async fn check(&mut self, _round: &mut Round, _traffic: Traffic) -> Result<()> {
        if self.upkeep.is_due() { self.sweep_if_epoch_changed().await } else { Ok(()) }
    }
}
