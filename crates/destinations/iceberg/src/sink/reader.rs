//! Admits records without parsing them. The writer does that, because an event borrows from its record.

use highwater_connector::{Hw, SinkRecord};
use highwater_sink_task::{Decoded, Reader};

use super::errors::{Result, not_a_trail};

/// The writer's work for one entry.
#[derive(Clone, Copy, Default)]
pub(crate) enum Item {
    /// The entry only moves the checkpoint.
    #[default]
    Pass,
    Apply {
        starts_generation: bool,
    },
}

#[derive(Default)]
pub(crate) struct RawReader {
    starts_generation: bool,
}

impl Reader for RawReader {
    type Item = Item;

    fn start_generation(&mut self) {
        self.starts_generation = true;
    }

    async fn read(&mut self, record: &SinkRecord, _hw: Option<&Hw>) -> Result<Decoded<Item>> {
        // The original record would still have the values that a transform hides.
        if !record.is_raw() {
            return Err(not_a_trail("the Iceberg sink does not support transforms".to_owned()));
        }
        let starts_generation = std::mem::take(&mut self.starts_generation);
        Ok(Decoded::new(Item::Apply { starts_generation }))
    }
}
