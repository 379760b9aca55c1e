//! A source, a worker and a store in memory, for histories in which tables must wait.
//!
//! Each change has a serial number, and the store appends it to its table's list. A repeated, missing or
//! reordered change therefore shows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::apply::Applied;
use highwater_connector::{
    Column, Config, ConnectorError, ErrorKind, HW_HEADER, LogRecord, Receipt, SinkContext,
    SinkOffsets, SinkRecord, SinkTask, SourceBarrier, TableDescription, TableIdentity,
    TopicPartition,
};
use highwater_sink_task::selection::Selection;
use highwater_sink_task::{
    Abilities, Claim, CommitPolicy, CopySink, CopyTask, Entry, ErrorCodes, Reporter, Round,
    TableStore, TrailItem, TrailReader, Written, rebuilds_of,
};
use parking_lot::Mutex;
use serde_json::json;

use crate::memory::Result;

pub(crate) const TABLES: usize = 4;
/// The table that needs a review while [`World::is_reviewed`] is false.
pub(crate) const LATER_TABLE: usize = TABLES - 1;

/// The serial numbers of each table's changes, in order.
pub(crate) type Changes = [Vec<i64>; TABLES];

fn trail() -> TopicPartition {
    TopicPartition::new("shop", 0)
}

/// The way in which a store stops a table.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Refusing {
    InPlace,
    /// It fails, and loses what it has not committed.
    AtRecord,
    /// It finds out only when it commits.
    AtCommit,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct StoreKind {
    pub(crate) abilities: Abilities,
    pub(crate) refusing: Refusing,
    pub(crate) policy: CommitPolicy,
    pub(crate) has_probe: bool,
}

/// All that survives a crash.
#[derive(Default)]
pub(crate) struct World {
    records: Vec<LogRecord>,
    first_offset: i64,
    descriptions: Vec<TableDescription>,
    pub(crate) written: Changes,
    /// The tables and serial numbers of each source transaction.
    pub(crate) transactions: Vec<Vec<(usize, i64)>>,
    pub(crate) is_reviewed: bool,
    pub(crate) can_read_again: bool,

    pub(crate) refused_tables: BTreeSet<usize>,
    pub(crate) refused_changes: BTreeSet<i64>,
    /// Whether the next commit succeeds, but its answer is lost.
    pub(crate) loses_answer: bool,
    pub(crate) stored: Changes,
    pub(crate) gaps: BTreeSet<String>,
    pub(crate) notes: BTreeMap<String, String>,
    checkpoint: Applied,
    rewound: Option<i64>,
}

impl World {
    pub(crate) fn new() -> Self {
        let mut world = Self { is_reviewed: true, ..Self::default() };
        for table in 0..TABLES {
            world.describe(table, format!("s.t{table}"));
        }
        world
    }

    fn describe(&mut self, table: usize, name: String) {
        let column = |name: &str| Column {
            name: name.to_owned(),
            id: Some(name.to_owned()),
            source_type: "integer".to_owned(),
            json_type: "string".to_owned(),
            key: name == "id",
            ..Column::default()
        };
        let revision = self.descriptions.len() as u32 + 1;
        self.descriptions.push(TableDescription {
            table: name,
            version: 1,
            columns: vec![column("id"), column("serial")],
            identity: TableIdentity { id: Some(table.to_string()), revision, ..Default::default() },
            ..TableDescription::default()
        });
    }

    /// Gives a table a new name. Only its id shows that it is the same table.
    pub(crate) fn rename(&mut self, table: usize) {
        self.describe(table, format!("s.t{table}_{}", self.descriptions.len()));
    }

    /// Commits a transaction that changes these keys of these tables.
    pub(crate) fn commit(&mut self, changes: &[(usize, u8)]) {
        let position = self.transactions.len();
        let mut transaction = Vec::new();
        for (index, (table, key)) in changes.iter().enumerate() {
            let id = Some(table.to_string());
            let description = self.descriptions.iter().rfind(|it| it.identity.id == id).unwrap();
            let name = &description.table["s.".len()..];
            let source =
                json!({"connector": "postgresql", "name": "shop", "schema": "s", "table": name});
            let serial = self.records.len() as i64;
            let row = json!({"id": key, "serial": serial});
            let count = changes.len();
            let hw = format!(
                r#"{{"v":1,"g":"01","lane":"pg","pos":"{position:08}","i":{index},"n":{count},"tv":1}}"#
            );
            let value = format!(r#"{{"before":null,"after":{row},"source":{source},"op":"c"}}"#);
            self.records.push(LogRecord {
                from: trail(),
                offset: serial,
                timestamp: serial,
                key: Some(json!({"id": key}).to_string().into()),
                value: Some(value.into()),
                headers: vec![(HW_HEADER.to_owned(), hw.into())],
            });
            self.written[*table].push(serial);
            transaction.push((*table, serial));
        }
        self.transactions.push(transaction);
    }

    /// Writes the last transaction again, as a source does after a crash.
    pub(crate) fn repeat(&mut self) {
        for (_, serial) in self.transactions.last().into_iter().flatten() {
            let offset = self.records.len() as i64;
            self.records.push(LogRecord { offset, ..self.records[*serial as usize].clone() });
        }
    }

    pub(crate) fn delete_before(&mut self, offset: i64) {
        self.first_offset = self.first_offset.max(offset);
    }

    fn refusal(&self, (table, serial): (usize, i64)) -> Option<ConnectorError> {
        let is_row = self.refused_changes.contains(&serial);
        let kind = if is_row { ErrorKind::Data } else { ErrorKind::Sink };
        (is_row || self.refused_tables.contains(&table))
            .then(|| ConnectorError::stop("REFUSED", kind, "the target refuses it", "accept it"))
    }
}

#[derive(Clone)]
struct Model {
    world: Arc<Mutex<World>>,
    kind: StoreKind,
}

#[async_trait]
impl SinkContext for Model {
    fn rewind(&self, _partition: &TopicPartition, offset: i64) {
        self.world.lock().rewound = Some(offset);
    }

    fn request_commit(&self) {}

    async fn report(&self, _record: &SinkRecord, error: ConnectorError) -> Result<()> {
        Err(error)
    }

    fn keeps_dead_letters(&self) -> bool {
        false
    }

    async fn publish(&self, _receipts: &[Receipt]) -> Result<()> {
        Ok(())
    }

    async fn source_barrier(&self, _topic: &str) -> Result<Option<SourceBarrier>> {
        let replaces_rows = self.world.lock().can_read_again;
        Ok(Some(SourceBarrier { replaces_rows, ..SourceBarrier::default() }))
    }

    async fn first_offset(&self, _partition: &TopicPartition) -> Result<i64> {
        Ok(self.world.lock().first_offset)
    }

    async fn table_descriptions(&self, _topic: &str) -> Result<Vec<TableDescription>> {
        Ok(self.world.lock().descriptions.clone())
    }
}

#[async_trait]
impl CopySink for Model {
    type Reader = TrailReader;
    type Store = ModelStore;

    const ERRORS: ErrorCodes = ErrorCodes::new("INTERRUPTED", "LOST", "the committed rows");

    fn policy(&self) -> CommitPolicy {
        self.kind.policy
    }

    fn selection(&self) -> Selection {
        if self.world.lock().is_reviewed {
            return Selection::default();
        }
        let reviewed = (0..LATER_TABLE).map(|table| (format!("s.t{table}"), ["id", "serial"]));
        let shape = json!({"*": {"new": "hold", "reviewed": BTreeMap::from_iter(reviewed)}});
        Selection::read(&Config::default().with("shape", &shape.to_string())).unwrap()
    }

    async fn connect(&mut self, context: &Arc<dyn SinkContext>) -> Result<TrailReader> {
        Ok(TrailReader::new(context))
    }

    async fn claim(
        &mut self,
        _context: &Arc<dyn SinkContext>,
        _partitions: &[TopicPartition],
        reporter: Reporter,
    ) -> Result<Claim<ModelStore>> {
        let world = self.world.lock();
        let store =
            ModelStore { model: self.clone(), reporter, pending: Vec::new(), gaps: Vec::new() };
        let mut claim = Claim::new(store, [(trail(), world.checkpoint.clone())].into());
        claim.omissions = world.notes.values().cloned().collect();
        Ok(claim)
    }
}

struct ModelStore {
    model: Model,
    reporter: Reporter,
    /// The uncommitted changes, with the names of their tables.
    pending: Vec<(String, (usize, i64))>,
    gaps: Vec<String>,
}

fn change_of(entry: &Entry<TrailItem>) -> Option<(String, (usize, i64))> {
    let change = entry.item.as_ref()?.as_ref().unwrap();
    let table = &change.table().unwrap().description;
    let row = change.rows(|value| value.text).unwrap().after.unwrap();
    let serial = row[1].text().unwrap().parse().unwrap();
    Some((table.table.clone(), (table.identity.id.as_ref().unwrap().parse().unwrap(), serial)))
}

#[async_trait]
impl TableStore for ModelStore {
    type Item = TrailItem;

    fn abilities(&self) -> Abilities {
        self.model.kind.abilities
    }

    async fn write(&mut self, batch: &mut Vec<Entry<TrailItem>>, _: &mut Round) -> Result<Written> {
        for (at, entry) in batch.iter().enumerate() {
            let Some((table, change)) = change_of(entry) else { continue };
            let refusing = self.model.kind.refusing;
            let refusal = self.model.world.lock().refusal(change);
            let Some(error) = refusal.filter(|_| !matches!(refusing, Refusing::AtCommit)) else {
                self.pending.push((table, change));
                continue;
            };

            let Err(error) = rebuilds_of(&self.reporter).excuse(&entry.record, error) else {
                continue;
            };
            self.reporter.stop_table(&table, Some(entry.record.offset), error.clone());
            return match refusing {
                Refusing::InPlace => Ok(Written::Before(at)),
                Refusing::AtRecord | Refusing::AtCommit => Err(error),
            };
        }
        Ok(Written::All)
    }

    async fn commit(&mut self, round: &Round) -> Result<()> {
        let mut world = self.model.world.lock();
        for (table, change) in &self.pending {
            if let (Refusing::AtCommit, Some(error)) =
                (self.model.kind.refusing, world.refusal(*change))
            {
                self.reporter.stop_table(table, None, error.clone());
                return Err(error);
            }
        }

        for (_, (table, serial)) in self.pending.drain(..) {
            world.stored[table].push(serial);
        }
        world.gaps.extend(self.gaps.drain(..));
        world.checkpoint = round.checkpoints()[&trail()].clone();
        for (id, note) in round.omissions() {
            match note {
                Some(note) => world.notes.insert(id, note),
                None => world.notes.remove(&id),
            };
        }
        if std::mem::take(&mut world.loses_answer) {
            return Err(Model::ERRORS.interrupted("the answer is lost"));
        }
        Ok(())
    }

    async fn note_gap(&mut self, table: &str, _round: &mut Round) -> Result<()> {
        self.gaps.push(table.to_owned());
        Ok(())
    }

    async fn probe(
        &mut self,
        _table: &str,
        entry: Option<&Entry<TrailItem>>,
    ) -> Result<Option<ConnectorError>> {
        let change = entry.and_then(change_of).filter(|_| self.model.kind.has_probe);
        Ok(change.and_then(|(_, change)| self.model.world.lock().refusal(change)))
    }
}

/// Runs the task as the worker does.
pub(crate) struct Worker {
    model: Model,
    task: Option<CopyTask<Model>>,
    position: i64,
    /// The first offset that the log must keep, as the task has last reported it.
    pub(crate) needed_from: i64,
}

impl Worker {
    pub(crate) fn new(world: &Arc<Mutex<World>>, kind: StoreKind) -> Self {
        let model = Model { world: Arc::clone(world), kind };
        Self { model, task: None, position: 0, needed_from: 0 }
    }

    pub(crate) fn crash(&mut self) {
        self.task = None;
    }

    pub(crate) fn fact(&self, name: &str) -> Option<String> {
        let facts = self.task.as_ref()?.facts();
        facts.into_iter().find(|(own, _)| *own == name).map(|(_, text)| text)
    }

    /// Offers up to `count` records, and lets `pause` pass.
    pub(crate) async fn poll(&mut self, count: usize, pause: Duration) {
        let must_open = self.task.as_ref().is_none_or(SinkTask::needs_reopening);
        if self.task.is_none() {
            let task = self.task.insert(CopyTask::new(self.model.clone()));
            task.start(Arc::new(self.model.clone())).await.unwrap();
        }
        let task = self.task.as_mut().unwrap();
        if must_open {
            task.close(&[trail()]).await;
            task.open(&[(trail(), 0)].into()).await.unwrap();
            let mut world = self.model.world.lock();
            let wanted = world.rewound.take().unwrap();
            self.position = wanted.max(world.first_offset);
            task.moved(&trail(), wanted, self.position).unwrap();
        }

        let unread = self.model.world.lock().records[self.position as usize..].to_vec();
        let records: Vec<_> = unread.into_iter().take(count).map(SinkRecord::raw).collect();
        if !records.is_empty() {
            self.position += task.put(&records).await.unwrap() as i64;
        }
        tokio::time::sleep(pause).await;

        let accepted = SinkOffsets::from([(trail(), self.position)]);
        task.pre_commit(&accepted).await.unwrap();
        let progress = task.progress(&accepted).unwrap();
        let confirmed = progress.confirmed.get(&trail()).copied().unwrap_or(0);
        self.needed_from = progress.needed_from.map_or(confirmed, |offset| offset.min(confirmed));
        if let Some(failure) = task.trouble() {
            assert!(format!("{failure:?}").contains("the answer is lost"), "{failure:?}");
            self.crash();
        }
    }

    /// Runs until every pause between two attempts of a table has passed several times.
    pub(crate) async fn settle(&mut self) {
        for seconds in [1, 1, 5, 5, 5, 5, 30, 30, 30, 30, 700, 5, 5, 5, 5, 5, 5] {
            self.poll(usize::MAX, Duration::from_secs(seconds)).await;
        }
    }
}
