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

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::apply::Applied;
use highwater_cdc::batch::{TableChange, TableEvent, TableVersion};
use highwater_cdc::decode::Operation;
use highwater_cdc::source::warning_code;
use highwater_connector::{
    RebuildLedger, RebuildStore, SinkContext, TableDescription, TopicPartition, schema_topic,
};
use highwater_sink_task::copy::CopyStatus;
use highwater_sink_task::selection::Selection;
use highwater_sink_task::{
    Claim, CommitPolicy, Destination, Entry, ErrorCodes, Reporter, Round, Store, Traffic,
    TrailItem, TrailReader, Written,
};
use sha2::{Digest as _, Sha256};

use super::layout::Layout;
use super::pattern::Resemblance;
use super::placement::NO_KEY;
use super::report::facts_with_stops;
use super::upkeep::Upkeep;
use super::{Cache, IdFormat, IdPage, one_trail};
use crate::Result;

/// The most records in a batch, and the most keys that one request deletes.
const BATCH_RECORDS: usize = 10_000;

/// The [`Store`] of one connector. It reads original records, so the connector must reject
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
impl<C: Cache> Store for InvalidatingSink<C> {
    type Reader = TrailReader;
    type Destination = Invalidator<C>;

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
            stops: BTreeMap::new(),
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
    /// The reason for each table whose keys cannot be deleted.
    stops: BTreeMap<String, String>,
    /// For each prefix, the number of keys that its last sweep has left although they may be rows.
    ambiguous_keys: BTreeMap<String, usize>,
    /// The epoch of the last sweep of all tables. The worker has `None` instead if a table has
    /// stopped since.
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

    /// Continues with another version of a table, which stops or resumes it if its template
    /// requires that.
    async fn follow_version(
        &mut self,
        table: &TableVersion,
        outdated: &mut Outdated,
    ) -> Result<()> {
        let source = table.description.table.clone();
        let layout = Layout::new(self.copy_name(&source), Arc::clone(&table.stored));
        // The earlier versions are fetched only if the present name has no template.
        let mut ids = self.ids_of(&layout, &[]);
        if ids == Ok(None) {
            let all = self.context.table_descriptions(&schema_topic(&self.trail.topic)).await?;
            ids = self.ids_of(&layout, &all);
        }
        match &ids {
            Err(reason) => {
                self.stops.insert(source.clone(), reason.clone());
            }
            // The changes since the stop have deleted nothing.
            Ok(_) => {
                if self.stops.remove(&source).is_some() {
                    outdated.tables.insert(source.clone());
                }
            }
        }
        self.tables.insert(source, CachedTable { layout, ids: ids.ok().flatten() });
        Ok(())
    }

    /// Adds the keys that a record outdates. If they are unknown, it adds their table, or else all
    /// tables.
    async fn add_record(&mut self, change: &TableChange, outdated: &mut Outdated) -> Result<()> {
        let keys = match change.event() {
            // The snapshot's end causes the sweep.
            TableEvent::SnapshotBegin => AffectedKeys::Known,
            TableEvent::Row => self.add_row(change, outdated).await?,
            _ => AffectedKeys::Unknown,
        };
        if keys == AffectedKeys::Known {
            return Ok(());
        }

        match change.table_name() {
            Some(table) => {
                outdated.tables.insert(table.to_owned());
            }
            None => outdated.has_all_tables = true,
        }
        Ok(())
    }

    /// Adds the old and the new key of a change.
    async fn add_row(
        &mut self,
        change: &TableChange,
        outdated: &mut Outdated,
    ) -> Result<AffectedKeys> {
        let Some(table) = change.table_of_rows() else {
            return Ok(AffectedKeys::Unknown);
        };
        let source = &table.description.table;
        if self.tables.get(source).is_none_or(|known| !known.layout.is_of(table)) {
            Box::pin(self.follow_version(table, outdated)).await?;
        }
        let Some(CachedTable { layout, ids }) = self.tables.get(source) else {
            return Ok(AffectedKeys::Unknown);
        };
        let Ok(rows) = layout.rows(change) else { return Ok(AffectedKeys::Unknown) };

        // A foreign key's action can change the rows of other tables without any record.
        outdated.tables.extend(change.cascaded_tables().into_iter().map(str::to_owned));
        let Some(ids) = ids else { return Ok(AffectedKeys::Known) };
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
        let all = self.context.table_descriptions(&schema_topic(&self.trail.topic)).await?;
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
            // The sweep has left a stopped table's keys, so the next task must sweep again.
            self.save_epoch(self.stops.is_empty().then(|| epoch.clone())).await?;
            self.epoch = Some(epoch);
            self.publish_status();
        }
        Ok(())
    }

    /// Returns the reason for each table whose template does not fit its newest version.
    async fn find_stops(&self) -> Result<BTreeMap<String, String>> {
        let mut stops = BTreeMap::new();
        let all = self.context.table_descriptions(&schema_topic(&self.trail.topic)).await?;
        for description in current_versions(&all) {
            let layout = Layout::new(self.copy_name(&description.table), description.clone());
            if let Err(reason) = self.ids_of(&layout, &all) {
                stops.insert(description.table.clone(), reason);
            }
        }
        Ok(stops)
    }

    /// Ends the stops of the tables that were dropped, renamed or corrected. No row may follow to
    /// do that.
    async fn review_stops(&mut self, outdated: &mut Outdated) -> Result<()> {
        let stops = self.find_stops().await?;
        for table in self.stops.keys().filter(|table| !stops.contains_key(*table)) {
            // Rows of the unfit version may still be unread. They must stop the table again.
            self.tables.remove(table);
            outdated.tables.insert(table.clone());
        }
        self.stops = stops;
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

        let stops = self.stops.iter().map(|(table, why)| (table.as_str(), why.as_str())).collect();
        self.reporter.publish(self.rows, facts_with_stops(status, &stops, 0));
    }

    /// Stores the epoch in the worker. After `None`, the next task sweeps all tables.
    async fn save_epoch(&self, epoch: Option<String>) -> Result<()> {
        let Some(ledger) = ledger_of(&*self.context) else { return Ok(()) };
        ledger.edit_rebuilds(&|it: &mut RebuildLedger| it.target_server.clone_from(&epoch)).await?;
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
impl<C: Cache> Destination for Invalidator<C> {
    type Item = TrailItem;

    async fn recover(&mut self) -> Result<()> {
        if let Some(ledger) = ledger_of(&*self.context) {
            // An edit that changes nothing reads the ledger.
            self.epoch = ledger.edit_rebuilds(&|_: &mut RebuildLedger| {}).await?.target_server;
        }
        // A task with a stopped table stores no epoch, and this task must report that table again.
        if self.epoch.is_none() {
            self.stops = self.find_stops().await?;
        }
        self.sweep_if_epoch_changed().await
    }

    async fn write(
        &mut self,
        batch: &mut Vec<Entry<TrailItem>>,
        _round: &mut Round,
    ) -> Result<Written> {
        let had_stops = !self.stops.is_empty();
        let mut outdated = Outdated::default();
        for entry in batch.iter() {
            // The worker has skipped a bad record, whose table is unknown.
            outdated.has_all_tables |= entry.follows_skip;
            match &entry.item {
                Some(Ok(change)) => self.add_record(change, &mut outdated).await?,
                // An unreadable record may have changed any row. Deleting too much is harmless, so it
                // is no error.
                Some(Err(_)) => outdated.has_all_tables = true,
                None => {}
            }
        }

        // A stopped table's keys are not deleted, so a later task must begin with a full sweep.
        // That is stored before the offset passes the records.
        if !had_stops && !self.stops.is_empty() {
            self.save_epoch(None).await?;
        }
        // A schema change may have corrected a stopped table. Each one causes a sweep, so
        // `needs_sweep` covers them.
        if outdated.needs_sweep() && !self.stops.is_empty() {
            self.review_stops(&mut outdated).await?;
        }
        self.invalidate(outdated).await.map(|()| Written::All)
    }

    async fn commit(&mut self, _round: &Round) -> Result<()> {
        self.publish_status();
        Ok(())
    }

    async fn check(&mut self, _round: &mut Round, _traffic: Traffic) -> Result<()> {
        if self.upkeep.is_due() { self.sweep_if_epoch_changed().await } else { Ok(()) }
    }
}
