//! The reader of a sink that takes one trail in the default format.

use std::sync::Arc;

use highwater_cdc::batch::{TableChange, TrailDecoder};
use highwater_cdc::debezium::destination::DEFAULT_PLACEHOLDER;
use highwater_connector::{Hw, SinkContext, SinkRecord};

use crate::{Decoded, Reader};

/// The reason why a record is no change of a table.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BadRecord {
    /// The record is not a change event, for this reason.
    #[error("{0}")]
    Unreadable(String),
    /// The record is from a per-table topic, or a converter has written its values.
    #[error("it is not a trail's record with the source's own text")]
    Foreign,
}

/// The item of a [`TrailReader`]. `None` only moves the checkpoint.
pub type TrailItem = Option<Result<TableChange, BadRecord>>;

/// Decodes the records of a trail. It reads the original record, so the sink must reject transforms.
pub struct TrailReader {
    context: Arc<dyn SinkContext>,
    decoder: TrailDecoder,
}

impl TrailReader {
    /// Creates a reader for a source that has its default placeholder.
    pub fn new(context: &Arc<dyn SinkContext>) -> Self {
        Self::with_placeholder(context, DEFAULT_PLACEHOLDER)
    }

    /// Creates a reader for a source that sends `placeholder` in place of a value.
    pub fn with_placeholder(context: &Arc<dyn SinkContext>, placeholder: &str) -> Self {
        Self { context: Arc::clone(context), decoder: TrailDecoder::new(placeholder) }
    }
}

fn require_trail(change: TableChange) -> Result<TableChange, BadRecord> {
    let is_readable = change.is_from_trail() && (change.has_source_text() || !change.has_rows());
    if is_readable { Ok(change) } else { Err(BadRecord::Foreign) }
}

impl Reader for TrailReader {
    type Item = TrailItem;

    fn start_generation(&mut self) {
        self.decoder.forget_tables();
    }

    async fn read(
        &mut self,
        record: &SinkRecord,
        hw: Option<&Hw>,
    ) -> crate::Result<Decoded<TrailItem>> {
        let record = &record.original;
        let change = match hw.and_then(|hw| self.decoder.decode_similar(record, hw)) {
            Some(change) => Ok(change),
            None => Box::pin(self.decoder.decode(&*self.context, record)).await?,
        };
        let change = change.map_err(|error| BadRecord::Unreadable(error.detail));
        Ok(Decoded::new(Some(change.and_then(require_trail))))
    }
}
