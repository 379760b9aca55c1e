//! Decoding of a change into its row values, without the enclosing record.

use std::sync::Arc;

use bytes::Bytes;
use highwater_connector::SourceOffset;

use super::event;
use super::image::Statement;
use super::output::Delivery;
use crate::schema::Layouts;
use crate::{Change, OracleError};

impl Delivery {
    /// Returns the before and after rows of a change as JSON object members, byte for byte as they
    /// appear in its record.
    ///
    /// # Errors
    /// Fails if the change cannot be decoded.
    pub fn decode(&mut self, change: &Change, layouts: &Layouts) -> Result<Bytes, OracleError> {
        let version = (&change.table, change.table_version);
        // Any table description is discarded, so its position does not matter.
        let dummy_position = || Arc::new(SourceOffset::default()) as _;
        let shape = self.shape(version, layouts, ("", 0), dummy_position, &mut Vec::new())?;
        let read = event::read(&shape, change, self.output.quoting)?;
        let before = &read.before;
        let after = &read.after;
        let statement = Statement { verb: change.verb, before, after, lobs: &change.lobs };
        let encoder = &mut self.records.encoder;
        let op = event::operation((&shape, &statement), &mut self.images, &self.output, encoder)?;
        encoder.rows(&shape.schema, &op)
    }
}
