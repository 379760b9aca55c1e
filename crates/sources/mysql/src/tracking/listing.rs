//! Compares the stored table definitions with the settings and the data dictionary. This happens at
//! startup, before a snapshot, and when a barrier is requested.

use std::collections::BTreeSet;

use highwater_cdc::source::{CapturedTables, Name as _};

use super::known::{Drift, UNLOGGED, described_columns};
use super::stale::{StaleFinding, queue_again, queue_first};
use super::{Job, Known, Tracker};
use crate::catalog::{DictionaryLookup, Outlook};
use crate::error::{Result, code};
use crate::name::TableName;
use crate::offset::{Location, Start};
use crate::output::topic;
use crate::schema::Definition;
use crate::source::Context;

/// The snapshot reason reported for a new table whose creation the connector did not see in the
/// binary log.
pub(super) const APPEARED: &str = "it appeared without a statement that the connector read";

const GONE: &str = "it was dropped or renamed without a statement that the connector read";

/// The binary log position at which stored table definitions are compared with the data dictionary.
pub(crate) struct ComparisonPoint {
    pub(crate) location: Location,
    pub(crate) start: Start,
    /// Whether the connector has read to the end of the binary log. If so, all unread row events
    /// were written after any schema change that the data dictionary shows.
    pub(crate) is_current: bool,
}

impl ComparisonPoint {
    /// Creates a `ComparisonPoint` at `location`, which must be the current end of the binary log.
    pub(crate) fn current(location: &Location) -> Self {
        Self {
            location: location.clone(),
            start: Start::File(location.clone(), None),
            is_current: true,
        }
    }

    fn id_origin(&self, cx: &Context, name: &TableName) -> String {
        let steps = cx.state.header().own.steps;
        format!("{} {} {steps} {name}", cx.output.generation(), self.location)
    }
}

/// The way to handle a captured table that is not yet in the connector's stored state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewTableHandling {
    /// The connector is new, or its table selection has changed. The table gets its first snapshot.
    First,
    /// The offset was imported, and consumers have the table's rows already.
    Imported,
    /// The table is new on the server. It gets a snapshot, unless its `CREATE TABLE` may be in the
    /// unread part of the binary log.
    Appeared,
}

/// Resolves the table names in a signal, such as a snapshot request, against the captured tables.
pub(crate) struct Captured<'a>(pub(crate) &'a Context);

impl CapturedTables<TableName> for Captured<'_> {
    fn captured(&self) -> Vec<TableName> {
        let tables = self.0.state.tables().iter().filter(|(_, known)| **known != Known::Sequence);
        tables.map(|(name, _)| name.clone()).collect()
    }
}

/// Returns the table and column ids from the newest schema published under `name`. The result is
/// empty if there is none, or if that table has been dropped or renamed.
pub(super) fn described_table(cx: &Context, name: &TableName) -> Definition {
    let history = &cx.output.history;
    let newest = history.newest(&name.to_string()).filter(|newest| {
        let latest = newest.identity.id.as_deref().and_then(|id| history.by_id(id));
        !newest.identity.is_dropped && latest.is_none_or(|latest| latest.table == newest.table)
    });
    newest.as_deref().map(described_columns).unwrap_or_default()
}

impl Tracker {
    /// Reconciles the stored tables with the settings and the dictionary when the task starts.
    pub(crate) async fn open(&mut self, cx: &mut Context, vantage: &ComparisonPoint) -> Result<()> {
        self.recall_renames(cx, vantage).await?;

        let has_new_selection = cx.state.header().own.fingerprint != cx.settings.fingerprint;
        if has_new_selection || cx.offset.is_moved {
            cx.state.header_mut().own.fingerprint.clone_from(&cx.settings.fingerprint);
        }

        let stored = cx.state.tables().keys().chain(cx.jobs.tables().keys());
        for name in stored.cloned().collect::<BTreeSet<_>>() {
            let prior = described_table(cx, &name);
            let origin = vantage.id_origin(cx, &name);
            let known = cx.state.tables().get(&name);
            if cx.settings.filter.finished.contains(&name) {
                cx.state.set_table(&name, None);
            } else if !cx.settings.filter.matches(&name) {
                cx.state.set_table(&name, None);
                cx.jobs.remove(&name);
            } else if let Some(known) = known {
                // The column rules may have changed, and state from release 0.2.0 has no ids.
                let known = known.upgraded(&prior, &origin).unwrap_or_else(|| known.clone());
                cx.output.restore_topic(&name);
                self.store(cx, &name, Some(known));
            }
        }

        let newcomer = match cx.offset.state {
            None if !cx.offset.is_first => NewTableHandling::Imported,
            _ if has_new_selection => NewTableHandling::First,
            _ => NewTableHandling::Appeared,
        };
        self.reconcile_tables(cx, vantage, newcomer).await?;
        // A table that a cut-over leaves in the old database was not dropped.
        if cx.offset.is_first && !cx.settings.is_handover {
            self.empty_missing_tables(cx, vantage).await?;
        }
        self.review_all(cx, vantage).await
    }

    /// Compares all captured tables with the data dictionary, and publishes any schema changes. The
    /// connector must have read to the end of the binary log.
    pub(crate) async fn check_all(&mut self, cx: &mut Context, location: &Location) -> Result<()> {
        self.reconcile_tables(cx, &ComparisonPoint::current(location), NewTableHandling::Appeared)
            .await?;
        self.describe_all(cx, location)
    }

    async fn reconcile_tables(
        &mut self,
        cx: &mut Context,
        vantage: &ComparisonPoint,
        newcomer: NewTableHandling,
    ) -> Result<()> {
        let mut names = BTreeSet::from_iter(self.catalog.tables().await?);
        self.work_tables.clear();
        names.iter().for_each(|name| self.note_work_table(cx, name));
        // An entry of the include list may follow a renamed table. While the log has unread statements,
        // a new table under that entry's name is added only by its own statement.
        let renames = cx.settings.filter.listed.renames();
        if !vantage.is_current {
            names.retain(|name| renames.pairs().all(|(listed, _)| listed != name.plain()));
        }

        names.extend(cx.state.tables().keys().cloned());
        names.retain(|name| cx.settings.filter.matches(name));
        let (stored, new): (Vec<_>, Vec<_>) =
            names.iter().partition(|name| cx.state.tables().contains_key(*name));
        let listed = self.catalog.all_listed(&stored).await?;
        let mut outlooks = self.catalog.outlooks(&new, &vantage.start).await?;
        for name in &names {
            match cx.state.tables().get(name).cloned() {
                None => self.add(cx, vantage, name, newcomer, outlooks.remove(name)).await?,
                Some(known) if cx.offset.is_moved => self.reread(cx, vantage, name, &known).await?,
                Some(known) if listed.get(name).is_some_and(|it| known.is_listed_as(it)) => {
                    self.release_withheld(cx, name, &vantage.start).await?;
                }
                Some(_) => self.check(cx, vantage, name).await?,
            }
        }
        Ok(())
    }

    /// Starts to track a table. Its `outlook` is looked up unless the caller has it.
    async fn add(
        &mut self,
        cx: &mut Context,
        vantage: &ComparisonPoint,
        name: &TableName,
        newcomer: NewTableHandling,
        mut outlook: Option<Outlook>,
    ) -> Result<()> {
        let is_delivered = cx.output.history.knows(&name.to_string());
        if is_delivered {
            // Once the table is stored, a restart would give it its old topic, which may be another's now.
            topic(&mut cx.output, name)?;
        }
        if outlook.is_none() {
            outlook = self.catalog.outlook(name, &vantage.start).await?;
        }

        let departed = cx.state.header().own.departed.get(&name.to_string()).cloned();
        let prior = match departed {
            Some(departed) => {
                cx.state.header_mut().own.departed.remove(&name.to_string());
                departed
            }
            None => described_table(cx, name),
        };
        let known =
            Known::settle(None, &prior, outlook.as_ref(), &vantage.id_origin(cx, name)).known;
        match newcomer {
            _ if known == Known::Sequence => {}
            NewTableHandling::First => queue_first(cx, name, is_delivered),
            NewTableHandling::Imported => {}
            NewTableHandling::Appeared
                if known.traced().is_none() || self.catalog.may_be_created(name) =>
            {
                return Ok(());
            }
            // Its changes may have been delivered already, so the snapshot does not skip changes as a first one does.
            NewTableHandling::Appeared
                if cx.shared().snapshot.reads_data()
                    && cx.jobs.job(name).is_none_or(Job::is_baseline) =>
            {
                queue_again(cx, name, APPEARED)
            }
            NewTableHandling::Appeared => {}
        }

        cx.warnings.clear(code::PRIVILEGE, name);
        self.store(cx, name, Some(known));
        Ok(())
    }

    /// Reads a definition again after an operator has moved the offset, because the stored one
    /// belongs to another point of the log.
    async fn reread(
        &mut self,
        cx: &mut Context,
        vantage: &ComparisonPoint,
        name: &TableName,
        stored: &Known,
    ) -> Result<()> {
        let Some(prior) = stored.definition() else { return Ok(()) };
        let outlook = self.catalog.outlook(name, &vantage.start).await?;
        let origin = vantage.id_origin(cx, name);
        let mut earlier = None;
        if let Some(Outlook { current: DictionaryLookup::Table(current), later, .. }) = &outlook {
            // After a move backwards, the stored ids are those of the present columns.
            earlier = prior.refined(&[], current).and_then(|current| current.before(later));
        }

        let is_moved_back = earlier.is_some();
        let known = match earlier {
            Some(earlier) => Known::of(Definition { is_untraced: false, ..earlier }),
            None => Known::settle(None, prior, outlook.as_ref(), &origin).known,
        };
        let reason = match (outlook.map(|found| found.current), stored.traced().zip(known.traced()))
        {
            (Some(DictionaryLookup::Missing), _) => Some(GONE),
            (_, Some((old, new))) if !is_moved_back && !old.decodes_like(new) => {
                Some("the offset was moved across a change of its columns")
            }
            _ => None,
        };
        self.store(cx, name, Some(known));
        let Some(reason) = reason else { return Ok(()) };
        self.handle_stale(
            cx,
            name,
            StaleFinding::changed(cx, name, &vantage.location, reason).lenient(),
        )
    }

    /// Does [`Self::check`] for many tables, with few queries for those that have not changed.
    pub(crate) async fn check_each(
        &mut self,
        cx: &mut Context,
        vantage: &ComparisonPoint,
        names: &[TableName],
    ) -> Result<()> {
        let listed = self.catalog.all_listed(&Vec::from_iter(names)).await?;
        for name in names {
            let stored_and_listed = cx.state.tables().get(name).zip(listed.get(name));
            if stored_and_listed.is_some_and(|(known, listed)| known.is_listed_as(listed)) {
                self.release_withheld(cx, name, &vantage.start).await?;
            } else {
                self.check(cx, vantage, name).await?;
            }
        }
        Ok(())
    }

    /// Compares a table's stored definition with the data dictionary, and handles any change that
    /// was not logged.
    pub(crate) async fn check(
        &mut self,
        cx: &mut Context,
        vantage: &ComparisonPoint,
        name: &TableName,
    ) -> Result<()> {
        let Some(known) = cx.state.tables().get(name).cloned() else {
            // An operator may request a table that a grant has only now made visible.
            let is_requested = cx.jobs.job(name).is_some_and(Job::is_optional);
            return if is_requested {
                self.add(cx, vantage, name, NewTableHandling::Appeared, None).await
            } else {
                Ok(())
            };
        };

        if known.is_listed_as(&self.catalog.listed(name).await?) {
            return self.release_withheld(cx, name, &vantage.start).await;
        }

        let outlook = self.catalog.outlook(name, &vantage.start).await?;
        let stale =
            |cx: &Context, reason| StaleFinding::changed(cx, name, &vantage.location, reason);
        let reason = match known.drift(outlook.as_ref(), &vantage.id_origin(cx, name)) {
            Drift::None => return Ok(()),
            Drift::Refined(new) => {
                self.store(cx, name, Some(new));
                return self.release_withheld(cx, name, &vantage.start).await;
            }
            Drift::Gone if vantage.is_current => {
                return self.stop_tracking(cx, name, Some(stale(cx, GONE)));
            }
            Drift::Gone => GONE,
            // Unread rows may still have the old columns. The snapshot takes the new ones.
            Drift::Altered(_) if !vantage.is_current => UNLOGGED,
            Drift::Altered(new) => {
                self.store(cx, name, Some(new));
                self.release_withheld(cx, name, &vantage.start).await?;
                UNLOGGED
            }
        };
        // A queued snapshot that has not begun will repair the table anyway.
        if !cx.jobs.job(name).is_some_and(|job| job.repairs() && job.cursor.began.is_none()) {
            self.handle_stale(cx, name, stale(cx, reason))?;
        }
        Ok(())
    }

    /// Tells consumers to remove the rows of previously delivered tables that were dropped before
    /// the connector started over.
    async fn empty_missing_tables(
        &mut self,
        cx: &mut Context,
        vantage: &ComparisonPoint,
    ) -> Result<()> {
        for description in cx.output.history.current() {
            let Some(name) = TableName::parse(&description.table) else { continue };
            if cx.settings.filter.matches(&name)
                && !cx.state.tables().contains_key(&name)
                && let outlook = self.catalog.outlook(&name, &vantage.start).await?
                && outlook.is_none_or(|found| found.current != DictionaryLookup::Denied)
            {
                let stale = StaleFinding::changed(cx, &name, &vantage.location, GONE).lenient();
                self.stop_tracking(cx, &name, Some(stale))?;
            }
        }
        Ok(())
    }
}
