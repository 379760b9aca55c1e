//! Runs a reader's polls one request at a time, for callers that schedule the polls themselves.
//!
//! A *poll* lists, page by page, the rows that have changed since the previous one. The reader
//! calls it a *sweep*.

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
    state: PollState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PollState {
    /// The first step opens the reader, which begins its first poll.
    Unopened,
    Polling,
    BetweenPolls,
}

/// The result of one step.
pub(super) enum PollStep {
    /// The next page of the current poll.
    Rows(Vec<PositionedRow>),
    /// No poll is in progress, and the table is read up to this second, if one is known.
    End(Option<Second>),
}

impl SteppedReader {
    /// Creates a reader that continues after the second `until`, up to which the table was read.
    pub(super) fn new(client: &Arc<Client>, table: Table, until: i64) -> Self {
        let cursor = Cursor { second: Second(until), id: String::new() };
        let reader = Reader::new(Arc::clone(client), Arc::new(table), Some(&cursor));
        Self { reader, state: PollState::Unopened }
    }

    /// Returns the next page of the current poll, or its end. Starts a poll if none is in progress.
    pub(super) async fn step(&mut self) -> Result<PollStep, Error> {
        match self.state {
            PollState::Unopened => {
                self.reader.open().await?;
                self.state = PollState::Polling;
            }
            PollState::BetweenPolls => {
                // No poll begins within the same second of the instance's clock as the previous
                // one. The step then returns the previous end again.
                let has_begun = self.reader.sweep_again().await?;
                self.state = if has_begun { PollState::Polling } else { PollState::BetweenPolls };
            }
            PollState::Polling => {}
        }

        if self.state == PollState::Polling {
            if let Some(rows) = self.reader.next_page().await? {
                return Ok(PollStep::Rows(rows));
            }
            self.reader.end_sweep()?;
            self.state = PollState::BetweenPolls;
        }
        Ok(PollStep::End(self.reader.read_status.borrow().read_until))
    }

    /// Does what [`Self::step`] does, and returns the reader unless it has failed.
    pub(super) async fn into_step(mut self) -> Result<(Self, PollStep), Error> {
        let step = self.step().await?;
        Ok((self, step))
    }
}
