//! Runs snapshot jobs, one page at a time.

use std::sync::Arc;

use highwater_cdc::repair::Repair;
use highwater_cdc::schema::CHANGES_REPLACED;
use highwater_cdc::source::{self, Ending, Job, NoRow, SourceRow, Stamp, TableRead};
use highwater_cdc::{Op, ReadReason, SnapshotMark, attach_hidden_rows};
use serde::{Deserialize, Serialize};

use super::checks;
use super::journal::ChosenRow;
use super::output::{MISSING_FIELD, TableApi, warn};
use super::poll::Polled;
use super::scan::Scan;
use super::task::{Result, Trail};

/// The stored progress of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The position of the first page.
    began: Option<String>,
    last_id: Option<String>,
    /// Whether consumers have missed changes of the table, so that a gap record comes first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_gap: bool,
    /// Whether the instance has counted rows of an earlier page that it did not return.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_hidden_rows: bool,
}

impl Progress {
    pub(super) fn new(has_gap: bool) -> Self {
        Self { has_gap, ..Self::default() }
    }
}

impl source::Cursor for Progress {
    fn has_begun(&self) -> bool {
        self.began.is_some()
    }
}

/// The scan of a job, which is valid until anything else changes that job.
pub(super) struct RunningScan {
    table: String,
    job: Job<Progress>,
    scan: Scan,
}

impl Trail {
    /// Reads and writes the next page of the table's snapshot job, and stores the job's progress.
    pub(super) async fn read_snapshot(&mut self, polled: &mut Polled) -> Result<()> {
        if polled.schema.is_none() {
            self.refresh(polled, &[]).await?;
        }

        let Some(job) = self.context.jobs.job(&polled.name).cloned() else { return Ok(()) };
        let client = Arc::clone(&self.client);
        let name = polled.name.table.clone();
        let mut scan = match self.running.take().filter(|it| it.table == name && it.job == job) {
            Some(running) => running.scan,
            None => Scan::new(polled.table.clone(), job.cursor.last_id.as_deref()).with_gaps(),
        };
        // The definition can change between two pages.
        let condition = self.query(job.condition.as_deref().unwrap_or_default())?;
        scan.table.query = polled.table.query.intersection(&condition);
        scan.table.columns.clone_from(&polled.table.columns);

        let rows = match self.watch(scan.next_page(&client)).await {
            Ok(rows) => rows,
            Err(error) if job.is_optional() && !checks::is_instance_wide(&error) => {
                self.context.jobs.end(&polled.name, Ending::Failed, Some(error.to_string()));
                return Ok(());
            }
            Err(error) => return Err(self.context.settings.failure(&name, &error)),
        };
        if job.repairs() && job.cursor.began.is_none() {
            // This snapshot delivers the missing values, or raises the warning again.
            self.context.warnings.clear(MISSING_FIELD, &name);
        }

        self.prepare_for(polled, &rows).await?;
        // A new description can replace the job.
        if self.context.jobs.job(&polled.name) != Some(&job) {
            return Ok(());
        }

        let rows = self.choose(polled, rows).await?;
        let has_gap = job.cursor.has_gap || self.context.settings.follows_loss();
        if has_gap && job.is_first && job.cursor.began.is_none() {
            let what = &format!("a snapshot replaces the changes of {name} that were not read");
            self.write::<NoRow>(polled, Op::Gap { code: CHANGES_REPLACED, what }, None)?;
        }

        let from = self.context.output.records.len();
        let mut job = job;
        job.cursor.has_hidden_rows |= scan.may_lack_rows;
        let written = self.write_page(polled, &mut job, &rows, scan.is_complete());
        if let Some(repair) = Repair::of_job(&job) {
            self.context.output.records[from..].iter_mut().for_each(|it| repair.address(it));
        }

        written?;
        if scan.skipped.take().is_some() {
            self.write_gap(polled)?;
        }

        job.cursor.last_id = scan.last_id();
        self.context.jobs.change_job(&polled.name, |stored| stored.clone_from(&job));
        self.store_future(polled);
        if scan.hidden_rows > 0 || scan.is_complete() && job.replaces() {
            let finding = checks::hidden_rows(&name, scan.hidden_rows);
            warn(&mut self.context, "hidden rows", &name, finding);
        }

        match scan.is_complete() {
            true => self.context.jobs.end(&polled.name, Ending::Completed, None),
            false => self.running = Some(RunningScan { table: name, job, scan }),
        }
        Ok(())
    }

    fn write_page(
        &mut self,
        polled: &mut Polled,
        job: &mut Job<Progress>,
        rows: &[ChosenRow],
        is_last_page: bool,
    ) -> Result<()> {
        let stamp = &mut Stamp::new(self.next_position());
        let is_repeat = !job.is_first && !job.is_baseline();
        let read = TableRead { is_partial: !job.replaces(), is_repeat, has_key: true };
        let is_first_page = job.cursor.began.is_none();
        let point = job.cursor.began.get_or_insert_with(|| stamp.point.clone()).clone();
        if is_first_page {
            if let Some(op) = source::before_first_row(self.context.shared(), read).op(&point) {
                self.write_mark(polled, op, stamp, job)?;
            }

            let position = self.context.position();
            for repair in Repair::of_job(job).iter() {
                for key in &repair.removals {
                    let schema = polled.schema()?;
                    let origin = stamp.origin(job.mark());
                    self.context.output.removal(
                        schema,
                        (repair, key),
                        origin,
                        TableApi,
                        &position,
                    )?;
                }
            }
        }

        let is_last_table = self.context.jobs.waiting_count() == 1;
        let last = if is_last_table { SnapshotMark::Last } else { SnapshotMark::LastOfTable };
        for (number, chosen) in (1..).zip(rows) {
            job.rows += 1;
            let last = (is_last_page && number == rows.len()).then_some(last);
            let mark = self.context.jobs.row_mark(job, job.rows, last);
            let from = self.context.output.records.len();
            self.write_read(polled, Op::Read(polled.image(&chosen.row)), stamp, mark)?;
            self.add_journal_header(chosen, from);
            // After any other snapshot, consumers of changes still expect the row's change. So do
            // those that got an older version before a crash, and whose filter drops this one.
            if job.is_first && self.is_of_this_run(&point) {
                polled.remember(&chosen.row);
            }
        }

        match source::after_last_row(self.context.shared(), read).op(&point) {
            Some(op) if is_last_page => self.write_mark(polled, op, stamp, job),
            _ => Ok(()),
        }
    }

    /// Writes the begin or end mark of a job, with the reason for the read.
    fn write_mark(
        &mut self,
        polled: &Polled,
        op: Op<'_, NoRow>,
        stamp: &mut Stamp,
        job: &Job<Progress>,
    ) -> Result<()> {
        self.write_read(polled, op, stamp, job.mark())?;

        if let Some(mark) = self.context.output.records.last_mut() {
            ReadReason::of_job(job).attach(mark);
            if job.cursor.has_hidden_rows {
                attach_hidden_rows(mark);
            }
        }
        Ok(())
    }

    fn write_read<R: SourceRow>(
        &mut self,
        polled: &Polled,
        op: Op<'_, R>,
        stamp: &mut Stamp,
        mark: SnapshotMark,
    ) -> Result<()> {
        let origin = stamp.origin(mark);
        let offset = self.context.position();
        self.context.output.change(polled.schema()?, op, origin, TableApi, |_| Arc::clone(&offset))
    }
}
