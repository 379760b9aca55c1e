//! Decodes records into the items that the writer applies.

use std::sync::Arc;

use highwater_cdc::direct;
use highwater_connector::{ConnectorError, Hw, LogRecord, SinkContext, SinkRecord};
use highwater_sink_task::{Decoded, Reader};

use super::Item;
use crate::error::code;
use crate::shared::record::{ChangeDecoder, key_change};
use crate::shared::settings::Settings;

pub(crate) struct SqlReader {
    settings: Arc<Settings>,
    context: Arc<dyn SinkContext>,
    decoder: ChangeDecoder,
}

impl SqlReader {
    pub(super) fn new(settings: Arc<Settings>, context: Arc<dyn SinkContext>) -> Self {
        Self { decoder: ChangeDecoder::new(&settings), settings, context }
    }
}

impl Reader for SqlReader {
    type Item = Item;

    fn reads_raw(record: &LogRecord) -> bool {
        ChangeDecoder::reads_raw(record)
    }

    fn start_generation(&mut self) {
        self.decoder.start_generation(&self.settings);
    }

    async fn read(
        &mut self,
        record: &SinkRecord,
        hw: Option<&Hw>,
    ) -> Result<Decoded<Item>, ConnectorError> {
        let outcome = self.decoder.decode((&self.settings, &*self.context), record, hw).await;
        let mut decoded =
            Decoded::new(Item { key_change: key_change(record, hw), ..Item::default() });
        decoded.is_key_change = decoded.item.key_change.is_some();
        match outcome {
            Ok(read) => {
                decoded.is_trail = Some(read.is_trail);
                decoded.is_delete = read.is_delete;
                decoded.item.is_insert = read.is_insert;
                decoded.item.change = read.change;
                // Transforms would not see the rows of a direct copy, which needs the table's columns.
                if !record.is_raw()
                    && record.original.headers.iter().any(|(name, _)| name == direct::HEADER)
                    && let Some(change) = &mut decoded.item.change
                {
                    change.shape = change.shape.bare();
                }
                decoded.item.parent_change = read.parent_change;
            }
            Err(error) if error.code == code::RECORD => {
                decoded.is_trail = None;
                decoded.item.problem = Some(Box::new(error));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(decoded)
    }
}
