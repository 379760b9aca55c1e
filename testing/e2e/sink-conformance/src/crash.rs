//! Wrappers that make one call to a store or its destination fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use highwater_connector::{ConnectorError, ErrorKind, SinkContext, TopicPartition};
use highwater_sink_task::copy::Defect;
use highwater_sink_task::selection::Selection;
use highwater_sink_task::{
    Abilities, Claim, CommitPolicy, CopySink, Entry, ErrorCodes, Reporter, Round, TableStore,
    Traffic, Written,
};

use crate::Result;

/// The code of the injected error.
const CRASH: &str = "CRASH";

/// Counts the points before and after each call, across tasks, and fails at one of them.
pub(crate) struct Countdown {
    pub(crate) point: Option<usize>,
    passed: AtomicUsize,
}

impl Countdown {
    pub(crate) fn never() -> Arc<Self> {
        Arc::new(Self { point: None, passed: AtomicUsize::new(0) })
    }

    pub(crate) fn to(point: usize) -> Arc<Self> {
        Arc::new(Self { point: Some(point), passed: AtomicUsize::new(0) })
    }

    pub(crate) fn has_fired(&self) -> bool {
        self.point.is_some_and(|point| self.passed.load(Ordering::SeqCst) > point)
    }

    /// Counts one point, and fails if it is the chosen one.
    fn pass(&self) -> Result<()> {
        let point = self.passed.fetch_add(1, Ordering::SeqCst);
        if self.point == Some(point) {
            return Err(ConnectorError::again(
                CRASH,
                ErrorKind::Sink,
                "the suite injected a crash",
            ));
        }
        Ok(())
    }

    /// Runs `call` between two crash points.
    async fn around<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        self.pass()?;
        let outcome = call.await;
        self.pass().and(outcome)
    }
}

pub(crate) struct Crashing<T> {
    pub(crate) inner: T,
    pub(crate) countdown: Arc<Countdown>,
    /// Replaces a store's own selection.
    pub(crate) selection: Selection,
}

// It keeps the default `batch_bytes`, so that a scenario's large transaction spans batches in every store.
#[async_trait]
impl<S: CopySink> CopySink for Crashing<S> {
    type Reader = S::Reader;
    type Store = Crashing<S::Store>;

    const ERRORS: ErrorCodes = S::ERRORS;
    const KEEPS_STATUS: bool = S::KEEPS_STATUS;

    fn policy(&self) -> CommitPolicy {
        self.inner.policy()
    }

    fn trusts_group(&self) -> bool {
        self.inner.trusts_group()
    }

    fn selection(&self) -> Selection {
        self.selection.clone()
    }

    async fn connect(&mut self, context: &Arc<dyn SinkContext>) -> Result<S::Reader> {
        self.countdown.around(self.inner.connect(context)).await
    }

    async fn claim(
        &mut self,
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        reporter: Reporter,
    ) -> Result<Claim<Self::Store>> {
        let Claim { store, checkpoints, recreated, end_offset, omissions, copies } =
            self.countdown.around(self.inner.claim(context, partitions, reporter)).await?;
        let store = Crashing {
            inner: store,
            countdown: Arc::clone(&self.countdown),
            selection: Selection::default(),
        };
        Ok(Claim { store, checkpoints, recreated, end_offset, omissions, copies })
    }

    fn disconnect(&mut self) {
        self.inner.disconnect();
    }
}

#[async_trait]
impl<D: TableStore> TableStore for Crashing<D> {
    type Item = D::Item;

    fn abilities(&self) -> Abilities {
        self.inner.abilities()
    }

    fn needs_next(entry: &Entry<D::Item>) -> bool {
        D::needs_next(entry)
    }

    async fn recover(&mut self) -> Result<()> {
        self.countdown.around(self.inner.recover()).await
    }

    async fn prepare(&mut self, batch: &mut [Entry<D::Item>], round: &mut Round) -> Result<usize> {
        self.countdown.around(self.inner.prepare(batch, round)).await
    }

    async fn write(
        &mut self,
        batch: &mut Vec<Entry<D::Item>>,
        round: &mut Round,
    ) -> Result<Written> {
        self.countdown.around(self.inner.write(batch, round)).await
    }

    async fn commit(&mut self, round: &Round) -> Result<()> {
        self.countdown.around(self.inner.commit(round)).await
    }

    async fn note_gap(&mut self, table: &str, round: &mut Round) -> Result<()> {
        self.countdown.around(self.inner.note_gap(table, round)).await
    }

    async fn probe(
        &mut self,
        table: &str,
        entry: Option<&Entry<D::Item>>,
    ) -> Result<Option<ConnectorError>> {
        self.inner.probe(table, entry).await
    }

    async fn accepts_correction(&mut self, table: &str, entry: &Entry<D::Item>) -> Result<bool> {
        self.inner.accepts_correction(table, entry).await
    }

    async fn wanted_reads(&mut self) -> Result<BTreeMap<String, Defect>> {
        self.inner.wanted_reads().await
    }

    async fn note_uncaptured(&mut self, tables: &[String], round: &mut Round) -> Result<()> {
        self.inner.note_uncaptured(tables, round).await
    }

    async fn maintain(&mut self) -> Result<()> {
        self.countdown.around(self.inner.maintain()).await
    }

    async fn check(&mut self, round: &mut Round, traffic: Traffic) -> Result<()> {
        self.countdown.around(self.inner.check(round, traffic)).await
    }

    async fn fail(&mut self, error: ConnectorError) -> ConnectorError {
        // A process that has crashed cleans nothing up.
        if error.code == CRASH { error } else { self.inner.fail(error).await }
    }
}
