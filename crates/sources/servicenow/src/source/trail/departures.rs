//! Deletes the rows that leave a table by a change of their class.
//!
//! A row's *class* is the most specific table that has it, such as `incident`. When it changes, the
//! instance records no delete, and only the *base table*, such as `task`, still shows the row. The
//! source therefore *tracks* the IDs that it has delivered of each table (`tracking`). It deletes a
//! tracked row that is seen in an outside class, once a lookup confirms that it has left.
//!
//! A *family* is the tracked tables that have one base table. They share its polls, so that the
//! instance lists each changed row once, however many of its classes are selected.
//!
//! A base table can be far larger than the selected ones. Its slow or failing polls therefore delay
//! only these deletes.
//!
//! A family works in *rounds*, and rests between them. A round has the [`Part`]s in their order,
//! and each *step* of a part reads at most one page. A *barrier* is a time up to which all changes
//! are requested. A family *passes* it by completing a round that began after all its tables had
//! passed it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::source::QualifiedName;
use highwater_connector::ConnectorError;
use tokio::time::Instant;

use super::catalog::{self, DELETED_CLASS};
use super::checks;
use super::offset::{FamilyPosition, ReadUntil};
use super::output::warn;
use super::poll::Polled;
use super::scan::Scan;
use super::task::{Result, Trail};
use crate::client::Client;
use crate::clock::Second;
use crate::error::Error;
use crate::row::Row;
use crate::source::class_changes::{self, Departures};
use crate::source::detached::{CHECK_PAUSE, Detached};
use crate::source::page::PositionedRow;
use crate::source::stepped_reader::{PollStep, SteppedReader};
use crate::source::table::{CLASS, DELETED_ID, Table};

/// A row that was seen in some class, either in the base table or in the record of its delete.
struct Sighting {
    id: String,
    class: String,
    time: Second,
}

fn sightings(page: &[PositionedRow], id_column: &str, class_column: &str) -> Vec<Sighting> {
    let mut sightings = Vec::new();
    for listed in page {
        let row = listed.row();
        if let Some((id, class)) = row.text(id_column).zip(row.text(class_column)) {
            let time = listed.cursor.second;
            sightings.push(Sighting { id: id.to_owned(), class: class.to_owned(), time });
        }
    }
    sightings
}

/// The parts of a family's round, in their order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// Lists the IDs of the tables whose rows were delivered before they were tracked.
    Ids,
    /// Polls the base table for changed rows, whose class shows whether they have left.
    BaseRows,
    /// Finds the rows that were deleted in their new class before the base table showed them.
    Deletes,
}

/// The response to a step, with the reader or scan that continues after it.
enum Fetched {
    Ids(QualifiedName, Box<Scan>, Vec<Row>),
    Step(Box<SteppedReader>, PollStep),
}

/// The next action of a family. `Ids`, `BaseRows` and `Deletes` send the next request of that part.
enum Stage {
    /// The next step begins a round.
    Resting,
    Ids(QualifiedName, Box<Scan>),
    BaseRows,
    Deletes,
    /// A request of this part runs in the background.
    Waiting(Part, Detached<Fetched>),
}

/// The reason that a step has failed.
enum StepError {
    /// A request has failed, which usually concerns only the family.
    Request(Error),
    /// The trail or the state cannot be written, which stops the task.
    Task(ConnectorError),
}

/// The state in memory of one family's polls. The stored positions are in [`FamilyPosition`].
pub(super) struct Family {
    /// The settings that list the changed rows of the base table.
    listing: Table,
    /// The readers of the base table and of `sys_audit_delete`. A request takes its reader, which
    /// is put back only after its page is handled. After a failure, a new reader therefore starts
    /// at the stored position and reads that page again.
    base_rows: Option<SteppedReader>,
    deletes: Option<SteppedReader>,
    stage: Stage,
    /// The time of the next step.
    due: Instant,
    /// The part that got no usable response, until it succeeds. Meanwhile, a warning is shown, and
    /// barriers neither wait for the family nor shorten its rest.
    stalled: Option<Part>,
    /// The barrier that the current round passes.
    barrier: Option<Second>,
    /// The newest barrier that a round has passed.
    passed: Option<Second>,
}

impl Family {
    /// Returns true if a barrier must still wait for this family.
    pub(super) fn delays(&self, barrier: Second) -> bool {
        self.stalled.is_none() && self.passed < Some(barrier)
    }

    /// Sets the stage and the time of its step. `Resting` ends the round, which passes its barrier.
    fn enter(&mut self, stage: Stage) {
        let pause = match stage {
            Stage::Resting => {
                self.passed = self.passed.max(self.barrier.take());
                class_changes::pause(&self.listing)
            }
            Stage::Waiting(..) => CHECK_PAUSE,
            Stage::Ids(..) | Stage::BaseRows | Stage::Deletes => Duration::ZERO,
        };
        self.stage = stage;
        self.due = Instant::now() + pause;
    }
}

async fn fetch_ids(
    client: Arc<Client>,
    table: QualifiedName,
    mut scan: Box<Scan>,
) -> Result<Fetched, Error> {
    let rows = scan.next_page(&client).await?;
    Ok(Fetched::Ids(table, scan, rows))
}

async fn fetch_step(reader: SteppedReader) -> Result<Fetched, Error> {
    let (reader, step) = reader.into_step().await?;
    Ok(Fetched::Step(Box::new(reader), step))
}

impl Trail {
    /// Returns the tables of the family with this base table.
    fn members(&self, base: &str) -> impl Iterator<Item = &Polled> {
        let tables = self.tables.values();
        tables.filter(move |polled| self.tracking(&polled.name).is_some_and(|it| it.base == base))
    }

    fn member_names(&self, base: &str) -> String {
        Vec::from_iter(self.members(base).map(|polled| polled.name.table.as_str())).join(", ")
    }

    /// Returns the newest barrier that all tables of a family have passed.
    fn passed_by_members(&self, base: &str) -> Option<Second> {
        self.members(base).map(|polled| polled.passed).min().flatten()
    }

    pub(super) fn family_position(&self, base: &str) -> Option<FamilyPosition> {
        self.context.state.header().own.families.get(base).copied()
    }

    /// Changes the family's stored positions. An unchanged state is not written again.
    fn move_position(&mut self, base: &str, change: impl FnOnce(&mut FamilyPosition)) {
        let Some(before) = self.family_position(base) else { return };
        let mut after = before;
        change(&mut after);
        if after != before {
            self.context.state.header_mut().own.families.insert(base.to_owned(), after);
        }
    }

    /// Begins to poll the base table of `member`, unless that already happens.
    pub(super) fn add_family(&mut self, base: &str, member: &Table) -> Result<()> {
        if self.family_position(base).is_none() {
            // The family starts just before the time up to which its table can be polled now.
            let start = ReadUntil::new(self.now()?.minus(member.lag + 1).0);
            let position = FamilyPosition { base_rows: start, deletes: start };
            self.context.state.header_mut().own.families.insert(base.to_owned(), position);
        }

        let listing = member.base_listing(base);
        let listing = listing.map_err(|error| self.context.settings.failure(base, &error))?;
        self.families.entry(base.to_owned()).or_insert_with(|| Family {
            listing,
            base_rows: None,
            deletes: None,
            stage: Stage::Resting,
            due: Instant::now(),
            stalled: None,
            barrier: None,
            passed: None,
        });
        Ok(())
    }

    /// Continues the stored families, and forgets those that have no table any more.
    pub(super) fn resume_families(&mut self) -> Result<()> {
        let bases: Vec<_> = self.context.state.header().own.families.keys().cloned().collect();
        for base in bases {
            let member = self.members(&base).next().map(|polled| polled.table.clone());
            match member {
                Some(member) => self.add_family(&base, &member)?,
                None => drop(self.context.state.header_mut().own.families.remove(&base)),
            }
        }
        Ok(())
    }

    /// Returns the base table of a family whose next step is due no later than `limit`.
    pub(super) fn due_family(&self, limit: Instant) -> Option<String> {
        let due = self.families.iter().filter(|(base, family)| self.is_due(base, family, limit));
        due.min_by_key(|(_, family)| family.due).map(|(base, _)| base.clone())
    }

    fn is_due(&self, base: &str, family: &Family, limit: Instant) -> bool {
        // A barrier that only the family has yet to pass ends its rest early.
        let is_forced = matches!(family.stage, Stage::Resting)
            && self.passed_by_members(base).is_some_and(|barrier| family.delays(barrier));
        (is_forced || family.due <= limit) && self.members(base).all(|it| self.accepts_changes(it))
    }

    /// Returns true if a table is described, and its first snapshot is complete.
    fn accepts_changes(&self, polled: &Polled) -> bool {
        polled.schema.is_some() && self.context.jobs.job(&polled.name).is_none_or(|it| !it.is_first)
    }

    /// Performs the next step of a family's round, which reads at most one page.
    pub(super) async fn poll_family(&mut self, base: &str) -> Result<()> {
        // The family is taken out of the map, so that both it and `self` can be changed.
        let Some(mut family) = self.families.remove(base) else { return Ok(()) };
        match self.next_request(&mut family) {
            Stage::Waiting(part, request) => self.receive(&mut family, part, request).await?,
            stage => family.enter(stage),
        }
        self.families.insert(base.to_owned(), family);
        Ok(())
    }

    /// Takes the family's stage, and returns the next one, which the caller must enter. That is
    /// `Waiting` if a request was sent now, or is still running.
    fn next_request(&mut self, family: &mut Family) -> Stage {
        let base = &family.listing.name.clone();
        let Some(position) = self.family_position(base) else { return Stage::Resting };
        match std::mem::replace(&mut family.stage, Stage::Resting) {
            Stage::Resting => {
                family.barrier = self.passed_by_members(base);
                self.next_id_scan(family)
            }
            Stage::Ids(table, scan) => {
                let request = fetch_ids(Arc::clone(&self.client), table, scan);
                Stage::Waiting(Part::Ids, Detached::spawn(request))
            }
            Stage::BaseRows => {
                let reader = family.base_rows.take().unwrap_or_else(|| {
                    let listing = family.listing.clone();
                    SteppedReader::new(&self.client, listing, position.base_rows.second)
                });
                Stage::Waiting(Part::BaseRows, Detached::spawn(fetch_step(reader)))
            }
            Stage::Deletes => {
                let reader = family.deletes.take().or_else(|| {
                    let audit = catalog::all_deletes(&family.listing)?;
                    Some(SteppedReader::new(&self.client, audit, position.deletes.second))
                });
                let Some(reader) = reader else { return Stage::Resting };
                Stage::Waiting(Part::Deletes, Detached::spawn(fetch_step(reader)))
            }
            waiting @ Stage::Waiting(..) => waiting,
        }
    }

    /// Returns the scan of the next table whose IDs are incomplete, or else `BaseRows`. The base
    /// table must wait, because a row whose ID is not tracked yet would get no delete.
    fn next_id_scan(&mut self, family: &mut Family) -> Stage {
        let pending = self
            .members(&family.listing.name)
            .find_map(|it| Some((it.name.clone(), self.pending_id_scan(it)?)));
        let Some((table, scan)) = pending else {
            self.record_outcome(family, Part::Ids, None);
            return Stage::BaseRows;
        };
        Stage::Ids(table, Box::new(scan))
    }

    /// Waits briefly for a request, and handles its result. A failed request becomes a warning. It
    /// moves no position, so the deletes arrive once a later request succeeds.
    async fn receive(
        &mut self,
        family: &mut Family,
        part: Part,
        mut request: Detached<Fetched>,
    ) -> Result<()> {
        let Some(result) = request.result().await else {
            family.enter(Stage::Waiting(part, request));
            return Ok(());
        };

        let handled = match result {
            Ok(fetched) => self.handle(family, part, fetched).await,
            Err(error) => Err(StepError::Request(error)),
        };
        match handled {
            Ok(stage) => family.enter(stage),
            Err(StepError::Task(error)) => return Err(error),
            Err(StepError::Request(error @ (Error::Login(_) | Error::Panicked))) => {
                return Err(self.context.settings.failure(&family.listing.name, &error));
            }
            Err(StepError::Request(error)) => {
                self.fail_part(family, part, &error, request.elapsed())
            }
        }
        Ok(())
    }

    /// Warns of a part that has failed after `elapsed`, and chooses what follows it.
    fn fail_part(&mut self, family: &mut Family, part: Part, error: &Error, elapsed: Duration) {
        let problem = match part {
            Part::Ids => format!("the IDs of their rows cannot be listed: {error}"),
            Part::BaseRows => checks::unreadable_base(&family.listing.name, error),
            Part::Deletes => format!("sys_audit_delete cannot be read: {error}"),
        };
        self.record_outcome(family, part, Some(problem));

        if matches!(error, Error::Unavailable(_)) {
            family.stalled = Some(part);
            family.enter(Stage::Resting);
            // Queries that time out burden the instance, so the rest is as long as the attempt.
            let rest = elapsed.min(self.context.settings.dictionary_interval);
            family.due = family.due.max(Instant::now() + rest);
        } else {
            // The deletes do not depend on the base table's rows, but both depend on the IDs.
            family.enter(if part == Part::BaseRows { Stage::Deletes } else { Stage::Resting });
        }
    }

    /// Replaces a part's warning with `problem`, or removes it for `None`. Ends the part's stall.
    fn record_outcome(&mut self, family: &mut Family, part: Part, problem: Option<String>) {
        family.stalled.take_if(|stalled| *stalled == part);

        let base = &family.listing.name;
        let finding = problem.map(|why| {
            let tables = self.member_names(base);
            match part {
                Part::Ids | Part::BaseRows => checks::missed_departures(&tables, &why),
                Part::Deletes => {
                    checks::no_deletes(&format!("rows that have just left {tables}"), &why)
                }
            }
        });
        let kind = match part {
            Part::Ids => "listing of IDs",
            Part::BaseRows => "base table",
            Part::Deletes => "deletes of other classes",
        };
        warn(&mut self.context, kind, base, finding);
    }

    /// Processes the response to a request of `part`, and returns the next stage.
    async fn handle(
        &mut self,
        family: &mut Family,
        part: Part,
        fetched: Fetched,
    ) -> Result<Stage, StepError> {
        match fetched {
            Fetched::Ids(table, scan, rows) => {
                let continues = self.track_page(&table, &scan, &rows).await;
                if continues.map_err(StepError::Task)? {
                    return Ok(Stage::Ids(table, scan));
                }
                Ok(self.next_id_scan(family))
            }
            Fetched::Step(reader, step) if part == Part::BaseRows => {
                self.handle_base_rows(family, *reader, step).await
            }
            Fetched::Step(reader, step) => self.handle_deletes(family, *reader, step).await,
        }
    }

    async fn handle_base_rows(
        &mut self,
        family: &mut Family,
        reader: SteppedReader,
        step: PollStep,
    ) -> Result<Stage, StepError> {
        let Table { name: base, overlap, .. } = &family.listing;
        let stage = match step {
            PollStep::Rows(page) => {
                self.remove_departed(base, &sightings(&page, "sys_id", CLASS)).await?;
                if let Some(last) = page.last() {
                    self.move_position(base, |it| it.base_rows.pass_row(last.cursor.second.0));
                }
                Stage::BaseRows
            }
            PollStep::End(horizon) => {
                let horizon = horizon.map_or(0, |it| it.0);
                self.move_position(base, |it| it.base_rows.pass_poll(horizon, *overlap));
                self.record_outcome(family, Part::BaseRows, class_changes::blind_spot(&reader));
                Stage::Deletes
            }
        };
        family.base_rows = Some(reader);
        Ok(stage)
    }

    async fn handle_deletes(
        &mut self,
        family: &mut Family,
        reader: SteppedReader,
        step: PollStep,
    ) -> Result<Stage, StepError> {
        let Table { name: base, overlap, .. } = &family.listing;
        let stage = match step {
            PollStep::Rows(page) => {
                self.remove_departed(base, &sightings(&page, DELETED_ID, DELETED_CLASS)).await?;
                if let Some(last) = page.last() {
                    self.move_position(base, |it| it.deletes.pass_row(last.cursor.second.0));
                }
                Stage::Deletes
            }
            PollStep::End(horizon) => {
                let horizon = horizon.map_or(0, |it| it.0);
                self.move_position(base, |it| it.deletes.pass_poll(horizon, *overlap));
                self.record_outcome(family, Part::Deletes, class_changes::blind_spot(&reader));
                Stage::Resting
            }
        };
        family.deletes = Some(reader);
        Ok(stage)
    }

    /// Writes a delete for each sighted row in each table that it has left.
    async fn remove_departed(
        &mut self,
        base: &str,
        sightings: &[Sighting],
    ) -> Result<(), StepError> {
        let names: Vec<_> = self.members(base).map(|polled| polled.name.clone()).collect();
        for name in names {
            // The table is taken out of the map, so that both it and `self` can be changed.
            let Some(mut polled) = self.tables.remove(&name) else { continue };
            let removed = self.remove_from(&mut polled, base, sightings).await;
            self.tables.insert(name, polled);
            removed?;
        }
        Ok(())
    }

    async fn remove_from(
        &mut self,
        polled: &mut Polled,
        base: &str,
        sightings: &[Sighting],
    ) -> Result<(), StepError> {
        let client = Arc::clone(&self.client);
        let candidates = self.candidates(polled, sightings);
        let lookup = class_changes::departed(&client, &polled.table, base, &candidates);
        let Departures { ids: mut departed, doubt } =
            self.watch(lookup).await.map_err(StepError::Request)?;
        if let Some(why) = doubt {
            let finding = checks::missed_departures(&polled.name.table, &why);
            warn(&mut self.context, "hidden class", &polled.name.table, [finding]);
        }

        for Sighting { id, time, .. } in sightings {
            // A page can have a row twice, but it gets one delete.
            if departed.remove(id) {
                self.write_delete(polled, id, *time).map_err(StepError::Task)?;
            }
        }
        Ok(())
    }

    /// Returns the class by ID of each tracked row that was sighted in a class which is not known
    /// to be the table's own.
    fn candidates(&self, polled: &Polled, sightings: &[Sighting]) -> BTreeMap<String, String> {
        let ids = self.ids(&polled.name);
        let foreign = sightings.iter().filter(|it| !polled.classes.contains(&it.class));
        let tracked = foreign.filter(|it| ids.contains(&it.id));
        tracked.map(|it| (it.id.clone(), it.class.clone())).collect()
    }
}
