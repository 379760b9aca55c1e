//! Finds the rows that leave a table by a change of class, for the source that writes no trail.
//!
//! That source stores nothing about single rows. It polls the *base table* of the hierarchy, such
//! as `task`, for changed rows of other classes. It then asks `sys_audit` for their *entries*,
//! which show that a row once had one of the table's classes.
//!
//! It stores two positions: `read_until` in the base table, and `audit_until` in the audit. An
//! entry up to `audit_until` has caused its delete. A poll's *horizon* is the time up to which it
//! is complete. Its *overlap* is the time before its position that it reads again.
//!
//! A class is *unaudited* if it is not known to have auditing turned on. A row can move to it
//! without an entry, and so without a delete. One such class is stored, so that the warning
//! survives a restart.
//!
//! The table's poller calls [`ClassFeed::step`] whenever the feed is due. A slow request continues
//! in the background between steps. A `listing` is the settings that poll the base table, and
//! `table` is always the captured table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::Finding;
use tokio::time::Instant;

use super::class_audit::{self, AUDIT, ClassAudit, Entry};
use super::class_changes::{self, Base, Departures, HIDDEN_BASE};
use super::detached::{CHECK_PAUSE, Detached};
use super::offset::ClassProgress;
use super::page::PositionedRow;
use super::stepped_reader::{PollStep, SteppedReader};
use super::table::{CLASS, MOD_COUNT, Table};
use super::validation::TableValidator;
use crate::client::Client;
use crate::clock::Second;
use crate::error::Error;
use crate::query::is_literal;
use crate::row::Row;

/// Maximum number of audit entries that are remembered as emitted. Beyond it, deletes can repeat.
const REMEMBERED_ENTRIES: usize = 100_000;

/// Maximum number of rows after the end of a poll that are searched for unhandled entries.
const MAX_NEWER_ROWS: usize = 1_000;

/// The pause after a failure, such as a missing permission.
const RETRY_PAUSE: Duration = Duration::from_secs(300);

/// The result of [`ClassFeed::step`].
pub(super) struct ClassStep {
    /// The rows of the base table that have left the table.
    pub(super) departed: Vec<PositionedRow>,
    /// The progress to store once the deletes of these rows are emitted.
    pub(super) progress: ClassProgress,
    pub(super) warnings: Vec<Finding>,
}

/// The state of the reader of the base table.
enum BaseReader {
    /// There is no reader yet, or it has failed. The next step creates one at `read_until`.
    Closed,
    /// The next step sends a request.
    Idle(Box<SteppedReader>),
    /// A request runs in the background, and returns the reader with its result.
    Reading(Detached<(SteppedReader, PollStep)>),
}

pub(super) struct ClassFeed {
    /// The time of the next step.
    pub(super) due: Instant,
    /// Whether the table has turned out to extend no other.
    pub(super) is_needless: bool,
    progress: ClassProgress,
    base: BaseReader,
    audit: ClassAudit,
    /// The time of each entry after `progress.audit_until` that has caused a delete, by its ID.
    emitted: BTreeMap<String, Second>,
    /// The reason that an earlier page may have had further departures. It is never cleared,
    /// because those rows may remain in copies.
    doubt: Option<String>,
    /// The cause in the current warning that changes of class may be missed. The end of each poll
    /// replaces it.
    problem: Option<String>,
}

impl ClassFeed {
    pub(super) fn new(progress: ClassProgress, due: Instant) -> Self {
        Self {
            due,
            is_needless: false,
            base: BaseReader::Closed,
            audit: ClassAudit::new(progress.unaudited.clone()),
            progress,
            emitted: BTreeMap::new(),
            doubt: None,
            problem: None,
        }
    }

    /// Reads at most one page. A failure becomes a warning, and does not move the position.
    pub(super) async fn step(
        &mut self,
        client: &Arc<Client>,
        table: &Table,
    ) -> Result<ClassStep, Error> {
        // A row that left before the first start was never emitted.
        let from = *self.progress.read_until.get_or_insert(client.now()?.minus(table.lag + 1));
        let read = match std::mem::replace(&mut self.base, BaseReader::Closed) {
            BaseReader::Closed => self.open(client, table, from).await.map(|()| Vec::new()),
            BaseReader::Idle(base) => {
                self.receive(client, table, Detached::spawn(base.into_step())).await
            }
            BaseReader::Reading(request) => self.receive(client, table, request).await,
        };

        let departed = match read {
            Ok(departed) => departed,
            Err(error @ (Error::Login(_) | Error::Panicked)) => return Err(error),
            Err(error) => {
                self.problem = Some(format!("its base table or {AUDIT} cannot be read: {error}"));
                self.due = Instant::now() + RETRY_PAUSE;
                Vec::new()
            }
        };
        let remedy = format!(
            "also grant read and query_match access to {AUDIT}, or set \
             snow.table.{}.deletes.class.changes=false",
            table.alias
        );
        let problem =
            self.problem.as_ref().map(|why| class_changes::warning(&table.name, why, &remedy));
        let warnings = problem.into_iter().chain(self.audit.warning(table)).collect();
        self.progress.unaudited = self.audit.first_unaudited().cloned();
        Ok(ClassStep { departed, progress: self.progress.clone(), warnings })
    }

    /// Finds the base table and creates its reader. Schedules a retry if the base table is hidden.
    async fn open(
        &mut self,
        client: &Arc<Client>,
        table: &Table,
        from: Second,
    ) -> Result<(), Error> {
        match Base::read(client, &table.name).await? {
            Base::Itself => {
                self.is_needless = true;
                self.progress = ClassProgress::default();
                self.problem = None;
            }
            Base::Unknown => {
                self.problem = has_classes(client, table).await?.then(|| HIDDEN_BASE.to_owned());
                self.due = Instant::now() + RETRY_PAUSE;
            }
            Base::Table(base) => {
                class_audit::check_lookups(client).await?;
                let reader = SteppedReader::new(client, table.base_listing(&base)?, from.0);
                self.base = BaseReader::Idle(Box::new(reader));
                self.due = Instant::now();
            }
        }
        Ok(())
    }

    /// Waits briefly for a request, and returns the rows of its page that have left `table`.
    ///
    /// After an error `base` stays `Closed`. The reader already counts the page as read, so only a
    /// new reader fetches it again.
    async fn receive(
        &mut self,
        client: &Client,
        table: &Table,
        mut request: Detached<(SteppedReader, PollStep)>,
    ) -> Result<Vec<PositionedRow>, Error> {
        let mut departed = Vec::new();
        let Some(result) = request.result().await else {
            self.base = BaseReader::Reading(request);
            self.due = Instant::now() + CHECK_PAUSE;
            return Ok(departed);
        };

        let (base, step) = result?;
        let listing = &base.reader.table;
        match step {
            PollStep::Rows(page) => {
                let last = page.last().map(|row| row.cursor.second);
                departed = self.departures_in(client, table, &listing.name, page).await?;
                self.progress.read_until = self.progress.read_until.max(last);
                self.due = Instant::now();
            }
            PollStep::End(horizon) => {
                // Without new classes, this only checks the unaudited ones again.
                self.audit.check_classes(client, table, &listing.name, BTreeSet::new()).await?;
                let hidden =
                    self.audit.has_hidden_entries.then(|| class_changes::hidden_rows(AUDIT));
                self.problem = class_changes::blind_spot(&base).or(self.doubt.clone()).or(hidden);
                if let Some(horizon) = horizon {
                    self.advance_audit_position(client, table, listing, horizon).await?;
                }
                self.due = Instant::now() + class_changes::pause(table);
            }
        }
        self.base = BaseReader::Idle(Box::new(base));
        Ok(departed)
    }

    /// Returns the rows of a page of the base table that have left `table`, and remembers their
    /// entries.
    async fn departures_in(
        &mut self,
        client: &Client,
        table: &Table,
        base: &str,
        mut page: Vec<PositionedRow>,
    ) -> Result<Vec<PositionedRow>, Error> {
        let rows: Vec<_> = page.iter().map(PositionedRow::row).collect();
        let mut candidates = in_other_classes(&rows, table);
        let mut entries = self.new_entries(client, table, &candidates).await?;

        // A row that was never updated has always had its class.
        let updated = rows.iter().filter(|row| row.text(MOD_COUNT) != Some("0"));
        let classes = updated.filter_map(|row| candidates.get(row.text("sys_id")?).cloned());
        let classes = BTreeSet::from_iter(classes);
        self.audit.check_classes(client, table, base, classes).await?;

        // Most candidates were never in the table. Only an entry shows that one was.
        let once_in_table: BTreeSet<_> = entries.iter().map(|entry| &entry.row).collect();
        candidates.retain(|id, _| once_in_table.contains(id));
        // A row has departed if its class is outside the table and a lookup no longer finds it
        // there. A row of a hidden class is kept and causes a doubt. The first doubt stays.
        let Departures { ids: departed, doubt } =
            class_changes::departed(client, table, base, &candidates).await?;
        self.doubt = self.doubt.take().or(doubt);

        if self.emitted.len() > REMEMBERED_ENTRIES {
            self.emitted.clear();
        }
        entries.retain(|entry| departed.contains(&entry.row));
        self.emitted.extend(entries.into_iter().map(|entry| (entry.id, entry.time)));
        page.retain(|row| departed.contains(&row.cursor.id));
        Ok(page)
    }

    /// Returns the entries of these rows that have not caused a delete yet.
    async fn new_entries(
        &mut self,
        client: &Client,
        table: &Table,
        rows: &BTreeMap<String, String>,
    ) -> Result<Vec<Entry>, Error> {
        let ids: Vec<_> = rows.keys().map(String::as_str).collect();
        let since = self.progress.audit_until.map_or(table.start, |until| until.plus(1));
        let mut entries = self.audit.entries(client, table, &ids, since).await?;
        entries.retain(|entry| !self.emitted.contains_key(&entry.id));
        Ok(entries)
    }

    /// Moves the stored position of the audit past the emitted entries, after a poll up to
    /// `horizon`. A restart then does not delete their rows again.
    async fn advance_audit_position(
        &mut self,
        client: &Client,
        table: &Table,
        listing: &Table,
        horizon: Second,
    ) -> Result<(), Error> {
        // The next poll reads the overlap again, so only older entries are final.
        let settled = horizon.minus(listing.overlap);
        let Some(until) = self.emitted.values().copied().filter(|time| *time <= settled).max()
        else {
            return Ok(());
        };

        // A row can leave the table before `until`, and then be updated so often that its timestamp
        // stays after each poll's horizon. Moving the position past its entry would lose its
        // delete, so the rows after the horizon are searched for such entries first.
        let call = listing.list(&format!("{}>{horizon}", listing.time_column), MAX_NEWER_ROWS);
        let (newer, count) = client.rows(&call).await?;
        // An incomplete list could lack such a row, so the position stays.
        if newer.len() >= MAX_NEWER_ROWS || count > Some(newer.len()) {
            return Ok(());
        }

        let waiting = self.new_entries(client, table, &in_other_classes(&newer, table)).await?;
        if waiting.iter().all(|entry| entry.time > until) {
            self.progress.audit_until = Some(until);
            self.emitted.retain(|_, time| *time > until);
        }
        Ok(())
    }
}

/// Returns the class of each row of the base table by its ID, unless the class is one of the
/// table's.
fn in_other_classes(rows: &[Row], table: &Table) -> BTreeMap<String, String> {
    let listed = rows.iter().filter_map(|row| row.text("sys_id").zip(row.text(CLASS)));
    listed
        .filter(|(id, class)| {
            // An ID that is not literal cannot be put into a query. `deleted_classes` has the
            // table's own classes: itself and its configured child tables.
            is_literal(id) && table.deleted_classes.iter().all(|own| own != class)
        })
        .map(|(id, class)| (id.to_owned(), class.to_owned()))
        .collect()
}

/// Returns true if the table's rows show that it is part of a hierarchy.
async fn has_classes(client: &Client, table: &Table) -> Result<bool, Error> {
    let mut table = table.cursors_only();
    table.columns.push(CLASS.to_owned());
    let sample = TableValidator { client, table: &table }.sample().await?;
    Ok(sample.iter().any(|row| row.0.contains_key(CLASS)))
}
