//! Processes the SQL statements in the binary log: DDL, and writes that used statement-based
//! logging.

use highwater_cdc::Op;
use highwater_cdc::defaults;
use highwater_cdc::schema::{SchemaAction, SchemaChange, new_id};
use highwater_cdc::settings::ChangeHandling;
use highwater_cdc::source::{Name as _, NoRow, TableJobs};
use highwater_connector::TableDescription;

use super::known::CheckedDefinition;
use super::listing::described_table;
use super::plan::{Consumers, DdlOutcome, DdlPlan, TableChange};
use super::renames::follow_renames;
use super::restore::{restore_error, sign_of_restore};
use super::stale::{StaleFinding, end_jobs, is_withheld, note_merged, queue_first};
use super::{Cursor, Known, Tracker, restart};
use crate::binlog::event::Event;
use crate::binlog::statement::{Effect, Query};
use crate::catalog::{DictionaryLookup, Outlook};
use crate::error::{Result, code};
use crate::name::TableName;
use crate::offset::{Location, Start};
use crate::output::{Ddl, Described, OpenTransaction, Table};
use crate::schema::Definition;
use crate::source::Context;

/// A logged SQL statement that is being processed, and the transaction that contains it.
struct Statement<'a> {
    open: &'a mut OpenTransaction,
    event: &'a Event,
    text: &'a str,
    /// Whether the statement's text may contain column values, such as a default or a partition
    /// bound.
    has_values: bool,
}

/// The state of a table before a statement altered it, renamed it or created it.
#[derive(Default)]
struct Predecessor {
    known: Option<Known>,
    /// The snapshot jobs to move to the table's new name. Set only if the table was renamed and
    /// consumers identify tables by id.
    jobs: Option<TableJobs<Cursor>>,
    /// Whether the statement replaces another table of the same name, which must be reported to
    /// consumers as dropped.
    replaces_table: bool,
    /// Whether the table that had the name becomes a work table, which is not captured.
    is_rebuild: bool,
}

impl Tracker {
    pub(crate) async fn statement(
        &mut self,
        cx: &mut Context,
        open: &mut OpenTransaction,
        event: &Event,
    ) -> Result<()> {
        let Some((text, effects)) = self.catalog.statement(event, &open.start).await? else {
            return Ok(());
        };
        if cx.settings.stops_at_restore {
            check_restore(cx, event, &effects, &open.start).await?;
        }

        let mut plan = DdlPlan::default();
        let mut writes = Vec::new();
        let mut has_values = false;
        for (name, effect) in effects {
            if matches!(effect, Effect::Write | Effect::WriteColumn(_) | Effect::Call) {
                writes.push((name, effect));
                continue;
            }
            if effect == Effect::CreateTemporary {
                self.note_temporary(name);
                continue;
            }
            self.follow_parent(cx, &name, &effect);
            has_values |= matches!(effect, Effect::Create { .. } | Effect::Alter(_));
            self.has_seen_ddl |= cx.settings.filter.has_database(&name.database);
            self.follow_work_tables(cx, &name, &effect);
            plan.add(name, effect, cx.state.tables().keys());
        }

        let statement = &mut Statement { open, event, text: &text, has_values };
        for name in follow_renames(cx, &plan) {
            self.displace(cx, statement, &name)?;
        }

        // In a swap, each name is both taken and given, so all tables are looked up first.
        let predecessors: Vec<_> =
            plan.0.iter().map(|change| predecessor(cx, &plan, change)).collect();
        for (change, predecessor) in plan.0.iter().zip(predecessors) {
            if !cx.settings.filter.matches(&change.name) {
                let origin = statement.open.id_origin(&change.name);
                follow_departed(cx, &plan, change, predecessor.known.as_ref(), &origin);
            } else if !change.is_gone() {
                self.follow(cx, statement, change, predecessor).await?;
            }
        }

        for change in plan.0.iter().filter(|change| change.is_gone()) {
            self.follow_removal(cx, statement, change, plan.successor(&change.name))?;
        }
        self.follow_writes(cx, statement.open, event, &writes)
    }

    fn follow_work_tables(&mut self, cx: &Context, name: &TableName, effect: &Effect) {
        match effect {
            Effect::Create { .. } => self.note_work_table(cx, name),
            Effect::RenameTo(to) => self.note_work_table(cx, to),
            _ => {}
        }
    }

    /// Processes a DDL statement that creates, alters or renames a table or sequence, if the
    /// resulting name is captured.
    ///
    /// Stores the new definition and writes the statement's records. If rows that were already
    /// delivered are now out of date, the table is handled as stale.
    async fn follow(
        &mut self,
        cx: &mut Context,
        statement: &mut Statement<'_>,
        change: &TableChange,
        Predecessor { known: source, jobs, replaces_table, is_rebuild }: Predecessor,
    ) -> Result<()> {
        let name = &change.name;
        let settled = self.settle(cx, statement.open, change, source.as_ref()).await?;
        let old = cx.state.tables().get(name).cloned();
        let is_delivered = cx.output.history.knows(&name.to_string());
        if let Some(old) = old.as_ref().and_then(Known::definition).filter(|_| replaces_table)
            && let Some(change) =
                self.describe_drop(cx, statement.open, name, old, change.is_renamed())
        {
            let table = Table::without_columns(cx, name)?;
            let ddl = Ddl { logged: None, change: Some(&change) };
            statement.open.emit_ddl(cx, &table, &ddl, statement.event)?;
        }

        if settled.known == Known::Sequence {
            self.stop_tracking(cx, name, None)?;
            self.store(cx, name, Some(Known::Sequence));
            return Ok(());
        }

        // Whether consumers see the same table before and after the statement.
        let is_continued = jobs.is_some() || change.source() == Some(name) && old.is_some();
        if let Some(jobs) = jobs {
            end_jobs(cx, name);
            cx.jobs.set(name, jobs);
        }

        let key = |known: &Known| known.traced().map(|definition| definition.key.clone());
        // A running snapshot must restart if the key, its order or the table's name changes, because its
        // progress is a key, and its marks have the table's name.
        let is_reordered = source
            .as_ref()
            .and_then(Known::traced)
            .is_some_and(|table| table.is_reordered_by(&change.alteration));
        if change.is_renamed()
            || is_reordered
            || source.as_ref().and_then(key) != key(&settled.known)
        {
            cx.jobs.change_job(name, restart);
        }

        self.invalidate_running_read(name);
        self.store(cx, name, Some(settled.known.clone()));
        self.release_withheld(cx, name, &Start::File(statement.open.end.clone(), None)).await?;
        cx.warnings.clear(code::TABLE_CHANGED, name);
        let known = cx.state.tables().get(name).cloned().unwrap_or(Known::Unknown);
        let described = self.announce(cx, statement, change, &known)?;
        if is_rebuild && !replaces_table && described.is_some() {
            self.drop_retired(cx, statement, name, old.as_ref(), &known)?;
        }
        let source = source.filter(|_| is_continued);

        // Constant defaults in the `ddl` record can make a new snapshot unnecessary.
        if cx.settings.applies_defaults
            && cx.shared().handling(ChangeHandling::Warn) == ChangeHandling::Snapshot
            && let Some((source, described)) = source.as_ref().zip(described)
            && let Some(values) = change.constant_defaults(source, &settled, consumers(cx))
            && deliver_defaults(cx, statement, &described, &values).await?
        {
            return Ok(());
        }

        let reason = match source {
            Some(source) => change.stale_reason(&source, &settled, consumers(cx)),
            None if old.is_some() || is_delivered => Some(change.replacement_reason().to_owned()),
            None => {
                // A table that is renamed into the selection has rows that were never delivered.
                if change.source().is_some() {
                    queue_first(cx, name, false);
                }
                None
            }
        };
        let Some(reason) = reason else { return Ok(()) };
        self.handle_stale(cx, name, StaleFinding::changed(cx, name, &statement.open.end, &reason))
    }

    /// Reports the end of the table that an online rebuild has retired, after `successor` has taken its name.
    /// Consumers that know tables by name ignore that. A copy would otherwise keep the former table for good.
    fn drop_retired(
        &self,
        cx: &mut Context,
        statement: &mut Statement<'_>,
        name: &TableName,
        retired: Option<&Known>,
        successor: &Known,
    ) -> Result<()> {
        let retired = retired.and_then(Known::definition);
        let Some((retired, successor)) = retired.zip(successor.definition()) else { return Ok(()) };
        let are_distinct =
            retired.id.is_some() && successor.id.is_some() && retired.id != successor.id;
        if cx.shared().is_per_table || !are_distinct {
            return Ok(());
        }

        let Some(change) = self.describe_drop(cx, statement.open, name, retired, true) else {
            return Ok(());
        };
        let table = Table::without_columns(cx, name)?;
        let ddl = Ddl { logged: None, change: Some(&change) };
        statement.open.emit_ddl(cx, &table, &ddl, statement.event)?;
        Ok(())
    }

    /// Determines the definition that a statement gives a table.
    async fn settle(
        &mut self,
        cx: &mut Context,
        open: &OpenTransaction,
        change: &TableChange,
        source: Option<&Known>,
    ) -> Result<CheckedDefinition> {
        if change.outcome == DdlOutcome::Sequence || source == Some(&Known::Sequence) {
            return Ok(CheckedDefinition { known: Known::Sequence, is_unproven: false });
        }

        let name = &change.name;
        let origin = open.id_origin(&change.name);
        let outlook = self.catalog.outlook(name, &Start::File(open.end.clone(), None)).await?;
        // A new table that the user may not read is reported at its first row.
        let is_denied =
            outlook.as_ref().is_some_and(|found| found.current == DictionaryLookup::Denied);
        let is_created = matches!(change.outcome, DdlOutcome::Created { .. });
        let is_unchanged = outlook.as_ref().is_some_and(|found| found.later.is_empty());
        let predicted = match is_created && !is_unchanged {
            true => self.predict_created(cx, change, &open.end, &origin).await?,
            false => change.predict(source, &origin),
        };
        let predicted = predicted.filter(|_| source.is_some() || !is_denied);
        if is_created && outlook.is_none() && !cx.output.history.knows(&name.to_string()) {
            self.short_lived.insert(name.clone());
        }

        let prior = match source.and_then(Known::definition) {
            Some(prior) => prior.clone(),
            None if change.source() == Some(name) => described_table(cx, name),
            None => Definition::default(),
        };
        Ok(Known::settle(predicted, &prior, outlook.as_ref(), &origin))
    }

    /// Derives a table's definition from its `CREATE TABLE` statement at position `at`, for a table
    /// that has since been altered or dropped.
    ///
    /// Looks up the database's default character set, or the table named by `LIKE`, if the
    /// statement depends on them.
    async fn predict_created(
        &mut self,
        cx: &mut Context,
        change: &TableChange,
        at: &Location,
        origin: &str,
    ) -> Result<Option<Definition>> {
        let Some(template) = &change.alteration.template else {
            let mut change = change.clone();
            if change.alteration.charset.as_ref().is_none_or(String::is_empty) {
                change.alteration.charset =
                    Some(self.catalog.database_charset(&change.name.database, at).await?);
            }
            return Ok(change.predict(None, origin));
        };

        if let Some(stored) = cx.state.tables().get(template).and_then(Known::traced) {
            return Ok(Some(stored.copied(origin)));
        }

        Ok(match self.catalog.outlook(template, &Start::File(at.clone(), None)).await? {
            Some(Outlook { current: DictionaryLookup::Table(current), later, .. }) => {
                current.before(&later).map(|table| {
                    Definition { has_listed_keys: false, ..table }
                        .adopt(&Definition::default(), origin)
                })
            }
            _ => None,
        })
    }

    /// Writes the `ddl`, truncate and schema change records for a statement whose table still
    /// exists afterwards. Returns the schema version in the `ddl` record, if it has one.
    fn announce(
        &mut self,
        cx: &mut Context,
        Statement { open, event, text, has_values }: &mut Statement<'_>,
        change: &TableChange,
        known: &Known,
    ) -> Result<Option<Described>> {
        let name = &change.name;
        let history = &cx.output.history;
        let id = known.definition().and_then(|definition| definition.id.as_deref());
        let earlier =
            id.and_then(|id| history.by_id(id)).or_else(|| history.newest(&name.to_string()));
        let shape = known.traced().map(|definition| Self::newest_shape(cx, name, definition));
        // Whether the table has, or may have, hidden columns. The statement's text could reveal their values.
        let has_hidden = earlier.as_deref().is_some_and(has_hidden_columns)
            || known.definition().is_some_and(|definition| !definition.withheld.is_empty())
            || shape.as_ref().map_or(!cx.shared().options.columns.is_empty(), |shape| {
                !shape.followed.hidden.is_empty()
            });
        let is_new = earlier.is_none() && !has_hidden;
        if is_withheld(cx, name) && change.is_truncated {
            note_merged(cx, name);
        }

        // Before its first snapshot, consumers need neither a new table's DDL nor a truncate.
        if is_withheld(cx, name) && (is_new || change.is_truncated)
            || change.is_truncated && cx.shared().skipped.truncate
        {
            return Ok(None);
        }

        // A hidden key column is reported at the first row.
        let definition =
            known.traced().filter(|_| shape.is_some_and(|shape| shape.check().is_ok()));
        if change.is_truncated {
            let table = match definition {
                Some(definition) => self.table_for_rows(cx, open, event, name, definition)?,
                None => Table::without_columns(cx, name)?,
            };
            open.emit_schema_change(cx, &table, text, event);
            return open.emit(cx, &table, Op::<NoRow>::Truncate, event, 0).map(|()| None);
        }

        // A table's own topic needs no description before its first row.
        let described = match definition.filter(|_| !is_new || !cx.shared().is_per_table) {
            Some(definition) => self.describe_in(cx, open, name, definition)?,
            None => Described {
                table: Table::without_columns(cx, name)?,
                change: None,
                is_fresh: false,
            },
        };
        let ddl = Ddl {
            logged: (!(has_hidden && *has_values)).then_some(*text),
            change: described.change.as_ref(),
        };
        open.emit_schema_change(cx, &described.table, &ddl.statement(name), event);
        open.emit_ddl(cx, &described.table, &ddl, event)?;
        Ok(Some(described))
    }

    /// Applies a change that drops a table or renames it away from `change.name`. `successor` is
    /// the table's new name, if it was renamed.
    fn follow_removal(
        &mut self,
        cx: &mut Context,
        statement: &mut Statement<'_>,
        change: &TableChange,
        successor: Option<&TableName>,
    ) -> Result<()> {
        let name = &change.name;
        let Some(old) = cx.state.tables().get(name).cloned() else { return Ok(()) };
        let is_followed =
            cx.shared().follows_ids && successor.is_some_and(|to| cx.settings.filter.matches(to));
        if is_followed || old == Known::Sequence {
            return self.stop_tracking(cx, name, None);
        }

        self.store(cx, name, None);
        let dropped = old.definition().filter(|_| change.outcome == DdlOutcome::Dropped);
        let change =
            dropped.and_then(|table| self.describe_drop(cx, statement.open, name, table, false));
        if change.is_some() || !is_withheld(cx, name) {
            let Statement { open, event, text, has_values } = statement;
            // The text may quote a value of a column that is hidden under the table's new name.
            let logged = (!*has_values || cx.shared().options.columns.is_empty()).then_some(*text);
            let table = Table::without_columns(cx, name)?;
            let ddl = Ddl { logged, change: change.as_ref() };
            open.emit_schema_change(cx, &table, &ddl.statement(name), event);
            open.emit_ddl(cx, &table, &ddl, event)?;
        }
        let stale =
            StaleFinding::changed(cx, name, &statement.open.end, "it was dropped or renamed");
        self.stop_tracking(cx, name, Some(stale))
    }

    /// Stops capturing a renamed table whose listed name another table has taken. Its copies would
    /// become stale, so consumers are told to discard them, as after an online rebuild.
    fn displace(
        &mut self,
        cx: &mut Context,
        statement: &mut Statement<'_>,
        name: &TableName,
    ) -> Result<()> {
        let known = cx.state.tables().get(name).cloned();
        if let Some(old) = known.as_ref().and_then(Known::definition)
            && let Some(change) = self.describe_drop(cx, statement.open, name, old, true)
        {
            let table = Table::without_columns(cx, name)?;
            let ddl = Ddl { logged: None, change: Some(&change) };
            statement.open.emit_ddl(cx, &table, &ddl, statement.event)?;

            // It can return only as a new table, in which its columns must stay hidden.
            if !old.restricted.is_empty() {
                let id = Some(new_id(&[&statement.open.id_origin(name)]));
                let departed = Definition { id, former_name: Some(name.plain()), ..old.clone() };
                cx.state.header_mut().own.departed.insert(name.to_string(), departed);
            }
        }

        let reason = "another table took its listed name, so it is no longer captured";
        let stale = StaleFinding::changed(cx, name, &statement.open.end, reason);
        self.stop_tracking(cx, name, Some(stale))
    }

    /// Publishes a final schema version that marks the table as dropped, and returns that change.
    /// Returns `None` if no schema was ever published for the table.
    ///
    /// `is_rebuilt` is true if an online schema change has replaced the table.
    fn describe_drop(
        &self,
        cx: &mut Context,
        open: &OpenTransaction,
        name: &TableName,
        table: &Definition,
        is_rebuilt: bool,
    ) -> Option<SchemaChange> {
        let at = (&*self.era.position(open.position()), open.index);
        let history = &mut cx.output.history;
        let name = name.to_string();
        let id = table.id.as_deref();
        let resolved = if is_rebuilt {
            history.drop_rebuilt(&name, id, at)
        } else {
            history.drop_table(&name, id, at)
        }?;
        if resolved.fresh {
            cx.output.description(&resolved.description, open.after(open.index));
        }
        resolved.change
    }
}

/// Fails before a statement that begins the restore of a dump, and stores all that precedes it.
async fn check_restore(
    cx: &mut Context,
    event: &Event,
    effects: &[(TableName, Effect)],
    place: &Location,
) -> Result<()> {
    let is_from_dump = Query::read(event).ok().flatten().is_some_and(|query| query.is_from_dump());
    let history = &cx.output.history;
    let delivered = cx.state.tables().keys().filter(|name| history.knows(&name.to_string()));
    let Some(sign) = sign_of_restore(effects, is_from_dump, delivered) else { return Ok(()) };

    cx.checkpoint_and_wait().await?;
    Err(restore_error(&sign, place))
}

/// Adds the constant defaults of new columns to the `ddl` record that was just written. Returns true if
/// no reader needs a snapshot.
async fn deliver_defaults(
    cx: &mut Context,
    statement: &mut Statement<'_>,
    Described { table, change, is_fresh }: &Described,
    values: &[(String, String)],
) -> Result<bool> {
    let is_delivered = |name: &str| {
        table.schema.columns().iter().any(|column| column.name == name && !column.is_excluded)
    };
    let added_id = |column: &str| {
        let mut actions = change.iter().flat_map(|change| &change.actions);
        actions.find_map(|action| match action {
            SchemaAction::ColumnAdded { id, name, .. } if name == column => id.clone(),
            _ => None,
        })
    };
    let values = values.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let values: Vec<_> = values.filter(|(name, _)| is_delivered(name)).collect();
    // An earlier run may have written the record without the header.
    let is_new_record = *is_fresh && !statement.open.is_repeat();
    let header = defaults::encode(&mut cx.output, &cx.settings.shared, &table.schema, &values);
    let ids: Option<Vec<_>> = values.iter().map(|(name, _)| added_id(name)).collect();
    let Some((header, ids)) = header.zip(ids).filter(|_| is_new_record) else {
        return Ok(false);
    };
    if values.is_empty() {
        return Ok(true);
    }

    let Some(ddl) = cx.output.records.last_mut() else { return Ok(false) };
    ddl.headers.push((defaults::HEADER, header));
    // A reader that starts inside a running snapshot would meet the gap record.
    if cx.jobs.job(&table.name).is_some() || !cx.store.readers_apply_defaults().await {
        return Ok(false);
    }

    let columns: Vec<&str> = values.iter().map(|(name, _)| *name).collect();
    let what = &defaults::gap_text(&table.name.to_string(), &columns);
    let gap: Op<'_, NoRow> = Op::Gap { code: defaults::CODE, what };
    statement.open.emit(cx, table, gap, statement.event, 0)?;
    if let Some(gap) = cx.output.records.last_mut() {
        gap.headers.push((defaults::HEADER, defaults::GapHeader::encode(ids)));
    }
    Ok(true)
}

fn consumers(cx: &Context) -> Consumers {
    match cx.shared() {
        settings if settings.is_per_table => Consumers::OfTopics,
        settings if settings.follows_ids => Consumers::ById,
        _ => Consumers::ByName,
    }
}

const fn has_hidden_columns(description: &TableDescription) -> bool {
    !description.identity.hidden.is_empty()
}

/// Returns the state that a table had before the DDL statement `change`.
///
/// If the table was renamed and consumers identify tables by id, its snapshot jobs are moved into
/// the result.
fn predecessor(cx: &mut Context, plan: &DdlPlan, change: &TableChange) -> Predecessor {
    let follows_ids = cx.shared().follows_ids;
    let filter = &cx.settings.filter;
    let Some(source) = change.source() else {
        // CREATE OR REPLACE drops the earlier table.
        return Predecessor { replaces_table: !cx.shared().is_per_table, ..Predecessor::default() };
    };

    // An online rebuild retires the table under a name whose later drop is not captured.
    let is_rebuild = plan
        .successor(&change.name)
        .is_some_and(|to| filter.is_work_table(to) && !filter.matches(to));
    let replaces_table = follows_ids && is_rebuild;
    let Some(known) = cx.state.tables().get(source).cloned() else {
        let departed = cx.state.header().own.departed.get(&source.to_string());
        return Predecessor {
            known: departed.cloned().map(Known::of),
            jobs: None,
            replaces_table,
            is_rebuild,
        };
    };

    let is_followed = follows_ids && change.is_renamed() && filter.matches(&change.name);
    Predecessor {
        known: Some(known),
        jobs: is_followed.then(|| cx.jobs.remove(source)),
        replaces_table,
        is_rebuild,
    }
}

/// Tracks a table with excluded or masked columns while it has a name that is not captured. Its
/// definition is kept in `Header::departed`, so that the columns stay hidden if it is renamed back.
fn follow_departed(
    cx: &mut Context,
    plan: &DdlPlan,
    change: &TableChange,
    source: Option<&Known>,
    origin: &str,
) {
    let hides = |table: &&Definition| {
        let described = table.id.as_deref().and_then(|id| cx.output.history.by_id(id));
        table.former_name.is_some() || described.as_deref().is_some_and(has_hidden_columns)
    };
    let table = source.and_then(Known::definition).filter(hides).map(|old| {
        let untraced = || Definition { is_untraced: true, ..old.clone() };
        let mut table = change.predict(source, origin).unwrap_or_else(untraced);
        table.columns.iter_mut().for_each(|column| column.default = None);
        // Consumers discard a table that another replaces, so it can return only as a new one.
        let is_replaced = |name: &&TableName| {
            cx.settings.filter.matches(name)
                && plan.0.iter().any(|other| other.name == **name && !other.is_gone())
        };
        if let Some(former) = change.source().filter(is_replaced) {
            (table.id, table.former_name) = (Some(new_id(&[origin])), Some(former.plain()));
        }
        table
    });
    let name = change.name.to_string();
    if cx.state.header().own.departed.get(&name) != table.as_ref() {
        let departed = &mut cx.state.header_mut().own.departed;
        departed.remove(&name);
        departed.extend(table.map(|table| (name, table)));
    }
}
