//! Schedules the readers of a table: changed rows, deleted rows, changes of class and a requested
//! snapshot.
//!
//! Only one request runs at a time, and pages are emitted in the order in which they were fetched.
//! A snapshot row or a delete therefore never follows a newer version of its row. A slow poll of the
//! base table is `detached`, because its rows are looked up again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::class_feed::{ClassFeed, ClassStep};
use super::lookup::existing_ids;
use super::offset::ClassProgress;
use super::page::PositionedRow;
use super::reader::Reader;
use super::table::{DELETED_ID, Table};
use crate::client::Client;
use crate::error::Error;

/// Time to wait before checking again whether the instance's clock has reached the next second.
const CLOCK_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Feed {
    Changes,
    Deletes,
    /// The rows of the base table that have left this table.
    ClassChanges,
    Snapshot,
}

pub(super) enum Event {
    Page(Feed, Vec<PositionedRow>),
    ClassChanges(ClassStep),
    /// The snapshot is complete, or has failed with this error.
    SnapshotEnded(Option<Error>),
}

/// The state of one reader. A sweep is one poll of the table, and a reader rests between sweeps.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Unopened,
    Sweeping,
    Resting,
}

struct ScheduledReader {
    feed: Feed,
    reader: Reader,
    stage: Stage,
    due: Instant,
}

pub(super) struct Feeds {
    client: Arc<Client>,
    table: Arc<Table>,
    queue: VecDeque<ScheduledReader>,
    classes: Option<ClassFeed>,
}

impl Feeds {
    pub(super) fn new(
        client: Arc<Client>,
        table: Arc<Table>,
        readers: Vec<(Feed, Reader)>,
        classes: ClassProgress,
    ) -> Self {
        let due = Instant::now();
        let classes = table.follows_class_changes.then(|| ClassFeed::new(classes, due));
        let scheduled =
            |(feed, reader)| ScheduledReader { feed, reader, stage: Stage::Unopened, due };
        Self { client, table, queue: readers.into_iter().map(scheduled).collect(), classes }
    }

    /// Reads pages of rows and sends them to `events`, until a read fails or the receiver is
    /// dropped.
    ///
    /// Nothing is sent before the table's startup checks have passed. The next page is requested
    /// only when the channel has room for it.
    pub(super) async fn run(mut self, events: mpsc::Sender<Result<Event, Error>>) {
        while let Ok(permit) = events.reserve().await {
            let event = self.next().await;
            let has_failed = event.is_err();
            permit.send(event);
            if has_failed {
                return;
            }
        }
    }

    /// Runs one step of the reader that is due first.
    async fn next(&mut self) -> Result<Event, Error> {
        // At the start all are due at once. The readers then go first, because they check the table.
        if let Some(classes) = &mut self.classes
            && self.queue.iter().all(|reader| classes.due < reader.due)
        {
            sleep_until(classes.due).await;
            let step = classes.step(&self.client, &self.table).await?;
            self.classes.take_if(|classes| classes.is_needless);
            return Ok(Event::ClassChanges(step));
        }

        let first = (0..self.queue.len()).min_by_key(|at| self.queue[*at].due);
        let mut next = first.and_then(|at| self.queue.remove(at)).ok_or(Error::Panicked)?;
        if next.due > Instant::now() {
            sleep_until(next.due).await;
        }

        let rows = match (next.step().await, next.feed) {
            (Ok(None), _) => return Ok(Event::SnapshotEnded(None)),
            (Err(error @ (Error::Unavailable(_) | Error::Login(_))), _) => return Err(error),
            // A bad request must not stop the table's changes.
            (Err(error), Feed::Snapshot) => return Ok(Event::SnapshotEnded(Some(error))),
            (Err(error), Feed::Deletes) => return Err(Error::Deletes(Box::new(error))),
            (Err(error), Feed::Changes | Feed::ClassChanges) => return Err(error),
            (Ok(Some(rows)), Feed::Deletes) => {
                still_deleted(&self.client, &self.table, rows).await?
            }
            (Ok(Some(rows)), _) => rows,
        };
        let event = Event::Page(next.feed, rows);
        self.queue.push_back(next);
        Ok(event)
    }
}

/// Filters rows of `sys_audit_delete`, and keeps only the deletes whose row is still absent
/// from the table. A deleted row may have been restored or imported again.
pub(super) async fn still_deleted(
    client: &Client,
    table: &Table,
    mut audits: Vec<PositionedRow>,
) -> Result<Vec<PositionedRow>, Error> {
    let ids: Vec<_> = audits.iter().map(deleted_id).collect();
    let existing = existing_ids(client, table, &ids).await?;
    audits.retain(|audit| {
        let id = deleted_id(audit);
        !id.is_empty() && !existing.contains(&id)
    });
    Ok(audits)
}

/// Returns the ID of the deleted row that a row of `sys_audit_delete` refers to.
pub(super) fn deleted_id(audit: &PositionedRow) -> String {
    audit.row().text(DELETED_ID).unwrap_or_default().to_owned()
}

impl ScheduledReader {
    /// Advances this reader by at most one page of rows, and returns the rows. Returns `None` if
    /// the reader is a snapshot that has finished.
    async fn step(&mut self) -> Result<Option<Vec<PositionedRow>>, Error> {
        let mut rows = Vec::new();
        let mut pause = Duration::ZERO;
        if self.stage == Stage::Unopened {
            self.reader.open().await?;
            self.stage = Stage::Sweeping;
        } else if self.stage == Stage::Resting && !self.reader.sweep_again().await? {
            pause = CLOCK_PAUSE;
        } else if let Some(page) = self.reader.next_page().await? {
            (rows, self.stage) = (page, Stage::Sweeping);
        } else if self.feed == Feed::Snapshot {
            return Ok(None);
        } else {
            (pause, self.stage) = (self.reader.end_sweep()?, Stage::Resting);
        }
        self.due = Instant::now() + pause;
        Ok(Some(rows))
    }
}
