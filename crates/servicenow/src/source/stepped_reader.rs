//! Runs a reader's polls one request at a time, for callers that schedule the polls themselves.

use std::sync::Arc;

use super::page::PositionedRow;
use super::reader::Reader;
use super::table::Table;
use super::window::Cursor;
use crate::client::Client;
use crate::clock::Second;
use crate::error::Error;

/// A reader, and the progress of its current poll.
pub(super) struct SteppedReader {
    pub(super) reader: Reader,
    /// Whether the reader has been opened, which happens in its first step.
    is_open: bool,
    is_sweeping: bool,
}

pub(super) enum PollStep {
    Rows(Vec<PositionedRow>),
    /// The poll is complete up to this second.
    End(Option<Second>),
}

impl SteppedReader {
    pub(super) fn new(client: &Arc<Client>, table: Table, until: i64) -> Self {
        let cursor = Cursor { second: Second(until), id: String::new() };
        let reader = Reader::new(Arc::clone(client), Arc::new(table), Some(&cursor));
        Self { reader, is_open: false, is_sweeping: false }
    }

    /// Returns the next page of the current poll, or its end. Starts a poll if none is in progress.
    pub(super) async fn step(&mut self) -> Result<PollStep, Error> {
        if !self.is_open {
            self.reader.open().await?;
            (self.is_open, self.is_sweeping) = (true, true);
        } else if !self.is_sweeping {
            self.is_sweeping = self.reader.sweep_again().await?;
        }
        if self.is_sweeping {
            if let Some(rows) = self.reader.next_page().await? {
                return Ok(PollStep::Rows(rows));
            }
            self.reader.end_sweep()?;
            self.is_sweeping = false;
        }
        Ok(PollStep::End(self.reader.read_status.borrow().read_until))
    }

    /// Does what [`Self::step`] does, and returns the reader unless it has failed.
    pub(super) async fn into_step(mut self) -> Result<(Self, PollStep), Error> {
        let step = self.step().await?;
        Ok((self, step))
    }
}
