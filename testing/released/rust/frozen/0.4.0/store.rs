//! Claims the file, writes to a copy in memory, and commits that copy.

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{ConnectorError, ErrorKind, SinkContext, SinkRecord, TopicPartition};
use highwater_destination::{
    ChangeReader, Claim, CommitPolicy, Destination, Entry, ErrorCodes, Reader, Reporter, Round,
    Store, Written,
};

use crate::file::{self, Contents};

pub(crate) type Result<T> = std::result::Result<T, ConnectorError>;
type Item = <ChangeReader as Reader>::Item;

pub(crate) fn stop(kind: ErrorKind, what: impl Into<String>) -> ConnectorError {
    let remedy = "replicate into an empty, allowed folder under a new name";
    ConnectorError::stop("JSON_REJECTED", kind, what, remedy)
}

fn retry(cause: impl ToString) -> ConnectorError {
    JsonStore::ERRORS.interrupted(cause.to_string())
}

/// The target of one connector.
pub struct JsonStore {
    /// The connector's name.
    pub connector: String,
    /// The file, after the server's allow-list has accepted it.
    pub path: PathBuf,
}

#[async_trait]
impl Store for JsonStore {
    type Reader = ChangeReader;
    type Destination = Writer;

    const ERRORS: ErrorCodes = ErrorCodes::new("JSON_RETRY", "JSON_POSITION_LOST", "the file");

    fn policy(&self) -> CommitPolicy {
        CommitPolicy::EachBatch { records: 10_000 }
    }

    async fn connect(&mut self, context: &Arc<dyn SinkContext>) -> Result<ChangeReader> {
        Ok(ChangeReader::new(context))
    }

    async fn claim(
        &mut self,
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        reporter: Reporter,
    ) -> Result<Claim<Writer>> {
        let [partition] = partitions else {
            return Err(stop(ErrorKind::Configuration, "the sink reads only one trail"));
        };
        let owner = Some(format!("{} {partition}", self.connector));
        let take_over = move |stored: Contents| {
            let is_own = stored.owner.is_none() || stored.owner == owner;
            is_own.then_some(Contents { owner, epoch: stored.epoch + 1, ..stored })
        };
        let Some(mut contents) = file::update(&self.path, take_over).await.map_err(retry)? else {
            return Err(stop(ErrorKind::Configuration, "the file belongs to another pipeline"));
        };
        let mut applied = contents.checkpoint.restore();
        if applied.identify_topic(&**context, partition).await? {
            // A running snapshot has lost rows with the old topic, so its end must delete nothing.
            contents.tables.values_mut().for_each(|table| table.unseen.clear());
        }
        let context = Arc::clone(context);
        let writer = Writer { path: self.path.clone(), contents, context, reporter };
        Ok(Claim::new(writer, [(partition.clone(), applied)].into()))
    }
}

pub struct Writer {
    path: PathBuf,
    contents: Contents,
    context: Arc<dyn SinkContext>,
    reporter: Reporter,
}

#[async_trait]
impl Destination for Writer {
    type Item = Item;

    async fn write(&mut self, batch: &mut Vec<Entry<Item>>, _: &mut Round) -> Result<Written> {
        let tables = &mut self.contents.tables;
        for (at, Entry { record, item, .. }) in batch.iter().enumerate() {
            let applied = match item {
                Some(Ok(change)) => {
                    tables.entry(change.table.table.clone()).or_default().apply(change)
                }
                Some(Err(reason)) => Err(reason.as_str()),
                None => Ok(()),
            };
            let Err(reason) = applied else { continue };
            let error = stop(ErrorKind::Data, format!("record {}: {reason}", record.offset));
            // The worker returns the error unless errors.tolerance lets it skip the record.
            if let Err(error) = self.context.report(&SinkRecord::raw(record.clone()), error).await {
                batch.truncate(at);
                return Ok(Written::Until(error));
            }
        }
        Ok(Written::All)
    }

    async fn commit(&mut self, round: &Round) -> Result<()> {
        let checkpoint = round.checkpoints().values().next().map(Into::into).unwrap_or_default();
        let next = Contents { checkpoint, ..self.contents.clone() };
        let if_owner = move |stored: Contents| (stored.epoch == next.epoch).then_some(next);
        let stored = file::update(&self.path, if_owner).await.map_err(retry)?;
        let stored = stored.ok_or_else(|| retry("another task has claimed the file"))?;
        self.reporter.publish(stored.tables.values().map(|it| it.written).sum(), Vec::new());
        Ok(())
    }
}
