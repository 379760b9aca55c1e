//! A sink's side of a direct copy; see [`highwater_cdc::direct`].
//!
//! The sink sees an offer only through its own selection and shaping. Dropping an offer, a stream or
//! a receipt tells the source that the sink was interrupted.

use bytes::Bytes;
use highwater_cdc::direct::{self, Answer, Column, Offer, Request, Rows};
use highwater_connector::LogRecord;
use tokio::sync::{mpsc, oneshot};

use crate::Entry;
use crate::selection::DirectSelection;

/// The number of batches that wait for the sink.
const QUEUED_BATCHES: usize = 2;

/// Returns the id of the offer that a record announces.
#[inline]
pub fn offer_id(record: &LogRecord) -> Option<&Bytes> {
    record.headers.iter().find(|(name, _)| name == direct::HEADER).map(|(_, id)| id)
}

/// The consequence for a sink that does not copy an offered table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum Sequel {
    /// The source has received the sink's answer, and sends a snapshot through the trail.
    Snapshot,
    /// The source no longer waits, so the table's changes may arrive before its rows. The sink must
    /// report its copy as incomplete until a snapshot has ended.
    Missed,
}

impl Sequel {
    const fn of(is_answer_received: bool) -> Self {
        if is_answer_received { Self::Snapshot } else { Self::Missed }
    }
}

/// The result of a sink's search for the offer that an entry announces.
#[derive(Debug)]
pub enum TakenOffer {
    /// The source waits for the sink's decision.
    Open(TableOffer),
    /// The sink leaves the table out, or the record is a repeat.
    Unwanted,
    /// The sink gets no rows for this record.
    Closed(Sequel),
}

impl TakenOffer {
    /// Takes the offer that `entry` announces to `sink`.
    pub fn of<T>(entry: &Entry<T>, sink: &str) -> Self {
        let offer = offer_id(&entry.record).and_then(|id| direct::take(sink, id));
        let selection = entry.direct.clone();

        let Some(offer) = offer else {
            let is_unwanted = selection.is_left_out() || entry.hw.is_none();
            return if is_unwanted { Self::Unwanted } else { Self::Closed(Sequel::Missed) };
        };
        if selection.is_left_out() {
            // The sink stores the omission, and so reports the table if its lists are widened.
            let _ = offer.answer.send(Answer::Unwanted);
            return Self::Unwanted;
        }

        let offered: Vec<_> = offer.columns.iter().map(|column| column.name.clone()).collect();
        let offer = TableOffer { names: selection.names(&offered), offered, selection, offer };
        if !offer.selection.is_decided() {
            return Self::Closed(offer.decline("the sink has no description of it".to_owned()));
        }
        Self::Open(offer)
    }
}

/// A table whose rows the source can send now.
#[derive(Debug)]
pub struct TableOffer {
    offer: Offer,
    selection: DirectSelection,
    /// The source's names of its cells.
    offered: Vec<String>,
    /// The sink's names of the cells that it receives.
    names: Vec<String>,
}

impl TableOffer {
    /// Returns the name of each cell of a row, as the table's records would have it.
    pub fn cell_names(&self) -> &[String] {
        &self.names
    }

    /// Returns the columns that the sink may request as `COPY` data, or `None` if it must take cells.
    pub fn copy_columns(&self) -> Option<Vec<&Column>> {
        let kept = self.offer.columns.iter().filter(|column| self.selection.keeps(&column.name));
        let kept: Vec<_> = kept.collect();
        let has_copy_data = !kept.is_empty() && kept.iter().all(|column| column.has_copy_data());
        has_copy_data.then_some(kept)
    }

    /// Returns the number of connections with which the source reads.
    pub const fn connections(&self) -> usize {
        self.offer.connections
    }

    /// Asks the source to send the rows through the trail. The reason completes the sentence "the table
    /// takes the trail, because …", and must not quote a value.
    pub fn decline(self, reason: String) -> Sequel {
        Sequel::of(self.offer.answer.send(Answer::Declined(reason)).is_ok())
    }

    /// Requests batches of cells, which a `CellReader` reads.
    pub fn accept_cells(self) -> (RowStream, Receipt) {
        let (queue, receipt) = accept(self.offer, Vec::new(), false);
        let cells = Some(CellSelection { selection: self.selection, offered: self.offered });
        (RowStream { queue, cells }, receipt)
    }

    /// Requests `COPY` data of some of [`Self::copy_columns`].
    pub fn accept_copy_data(self, columns: Vec<String>, is_binary: bool) -> (RowStream, Receipt) {
        let (queue, receipt) = accept(self.offer, columns, is_binary);
        (RowStream { queue, cells: None }, receipt)
    }
}

fn accept(offer: Offer, columns: Vec<String>, is_binary: bool) -> (mpsc::Receiver<Rows>, Receipt) {
    let (rows, queue) = mpsc::channel(QUEUED_BATCHES);
    let (reply, outcome) = oneshot::channel();
    // If the source has left, the queue is closed at once.
    let _ = offer.answer.send(Answer::Accepted(Request { columns, is_binary, rows, outcome }));
    (queue, Receipt(reply))
}

#[derive(Debug)]
struct CellSelection {
    selection: DirectSelection,
    offered: Vec<String>,
}

/// The rows of an accepted offer.
#[derive(Debug)]
pub struct RowStream {
    queue: mpsc::Receiver<Rows>,
    /// `None` for `COPY` data.
    cells: Option<CellSelection>,
}

impl RowStream {
    /// Returns the next batch, which may be empty, or the end. The end has the number of rows that the
    /// source has read, before any condition of the sink. The call can be cancelled.
    ///
    /// # Errors
    /// With the reason for [`Receipt::reject`], if the rows are incomplete.
    pub async fn next(&mut self) -> Result<Rows, String> {
        let rows = self.queue.recv().await.ok_or("its source was interrupted")?;
        match (rows, &self.cells) {
            (Rows::Batch(batch), Some(CellSelection { selection, offered })) => {
                selection.apply(offered, batch).map(Rows::Batch)
            }
            (rows, _) => Ok(rows),
        }
    }

    /// Tells the source that no more rows are wanted, and discards the queued ones.
    pub fn close(&mut self) {
        self.queue.close();
        while self.queue.try_recv().is_ok() {}
    }
}

/// The handle with which the sink must tell the source how an accepted offer has ended.
#[derive(Debug)]
pub struct Receipt(oneshot::Sender<Result<(), String>>);

impl Receipt {
    /// Reports that the rows are committed, and with them a checkpoint after the announcing record.
    pub fn confirm(self) {
        let _ = self.0.send(Ok(()));
    }

    /// Asks the source to send the rows through the trail, as [`TableOffer::decline`] does.
    pub fn reject(self, reason: String) -> Sequel {
        Sequel::of(self.0.send(Err(reason)).is_ok())
    }
}
