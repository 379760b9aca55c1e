//! From the messages of the stream to records, without any I/O.
//!
//! The builder counts the events of each transaction, skips those that a stored offset covers,
//! holds one record back so that the last one can bear the count, and gives each record the
//! position that holds once it is safe. The same messages give the same records with the same
//! identities, wherever it begins.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::{Op, Origin};
use highwater_connector::{ConnectorError, ErrorKind, Position, SourceItem, SourceRecord};

use crate::catalog::relation::{Known, RelationFacts};
use crate::error::{code, unreadable};
use crate::filter::Filter;
use crate::lsn::Lsn;
use crate::offset::{Partial, PgPosition, Positions, Reached, StoredOffset};
use crate::output::row::{self, Image, RowError};
use crate::output::{Output, too_large};
use crate::pgoutput::{self, Message, PgTime, Relation, Tuple};
use crate::schema::column_type::domain_json_type;
use crate::schema::ddl;
use crate::schema::table_schema::Table;
use crate::table_name::TableName;

/// The lane of every PostgreSQL source (rule P5).
pub(crate) const LANE: &str = "pg";

/// A transaction whose messages are coming.
#[derive(Debug)]
struct Open {
    commit_lsn: Lsn,
    /// The same as position text.
    position: String,
    time: PgTime,
    xid: u32,
    xid_text: String,
    /// Events so far.
    index: u64,
    /// Events that a stored offset covers.
    skip: u64,
}

/// Turns pgoutput messages into records.
#[derive(Debug)]
pub(crate) struct EventBuilder {
    output: Output,
    filter: Filter,
    positions: Positions,
    points: HashMap<TableName, Lsn>,
    relations: HashMap<u32, Known>,
    domains: HashMap<u32, &'static str>,
    /// Every transaction whose commit record starts below it was yielded, or is safe.
    floor: Lsn,
    partial: Option<Partial>,
    open: Option<Open>,
    /// The newest record, held back until it is known whether it ends its transaction.
    pending: Option<SourceRecord>,
    /// Reused space for the records of one event.
    parts: Vec<SourceRecord>,
    /// The position of the last record that was yielded.
    yielded: Option<Reached>,
}

impl EventBuilder {
    /// Returns a builder that begins at a stored offset.
    pub(crate) fn new(output: Output, filter: Filter, offset: &StoredOffset) -> Self {
        let point =
            |table: &crate::offset::TableProgress| Some((table.table.clone(), table.point?));
        Self {
            output,
            filter,
            positions: Positions::new(offset),
            points: offset.snapshot.iter().filter_map(point).collect(),
            relations: HashMap::new(),
            domains: HashMap::new(),
            floor: offset.lsn,
            partial: offset.partial,
            open: None,
            pending: None,
            parts: Vec::new(),
            yielded: None,
        }
    }

    /// Takes one message that stands at `lsn` and adds what it gives to `out`.
    ///
    /// # Errors
    /// When the message does not belong here, or gives something that cannot be delivered.
    pub(crate) fn apply(
        &mut self,
        message: &Message,
        lsn: Lsn,
        out: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        match message {
            Message::Begin { commit_lsn, commit_time, xid } => {
                self.begin(*commit_lsn, *commit_time, *xid)
            }
            Message::Commit { end_lsn, .. } => self.commit(*end_lsn, out),
            Message::Relation(relation) => {
                self.relation(relation.clone(), RelationFacts::default());
                Ok(())
            }
            Message::Type { oid, schema, name } => {
                self.domains.insert(*oid, domain_json_type(schema, name));
                Ok(())
            }
            // Neither carries rows: where a change came from is told nowhere yet, and messages of
            // pg_logical_emit_message are covered by the positions around them.
            Message::Origin { .. } | Message::Logical { .. } => Ok(()),
            Message::Insert { relation, .. }
            | Message::Update { relation, .. }
            | Message::Delete { relation, .. } => self.event(*relation, message, lsn, out),
            Message::Truncate { relations, .. } => {
                relations.iter().try_for_each(|relation| self.event(*relation, message, lsn, out))
            }
            other => {
                Err(unreadable(format!("the stream holds {other:?}, which was not asked for")))
            }
        }
    }

    /// Takes the shape of a table, with what the catalog adds.
    pub(crate) fn relation(&mut self, relation: Relation, facts: RelationFacts) {
        let name = TableName::new(relation.schema.as_str(), relation.table.as_str());
        // A table that is gone is captured if it was.
        let known = !facts.exists && self.output.history.knows(&name.to_string());
        let captured = self.filter.captures(&name, &facts.ancestors) || known;
        let point = self.points.get(&name).copied().unwrap_or_default();
        let oid = relation.oid;
        let known = Known { relation, name, facts, captured, point, table: None };
        self.relations.insert(oid, known);
    }

    /// Takes a row message of this size whose end was cut off because it was above the bound.
    ///
    /// # Errors
    /// When it belongs to a table whose changes are delivered.
    pub(crate) fn cut(&mut self, prefix: Bytes, size: usize) -> Result<(), ConnectorError> {
        let Some((oid, values)) = pgoutput::cut_row(prefix) else {
            return Err(unreadable(format!("the stream holds a message of {size} bytes, no row")));
        };
        let known = self.known(oid)?;
        if !known.captured || self.open.as_ref().is_some_and(|open| open.commit_lsn < known.point) {
            return Ok(());
        }
        let key = shown_key(&known.relation, &values);
        Err(too_large(&known.name, Some(key.as_bytes()), size, self.output.record_limit))
    }

    /// The server says that everything below `lsn` was sent.
    ///
    /// # Errors
    /// When a transaction that was delivered in part did not come.
    pub(crate) fn reached(&mut self, lsn: Lsn) -> Result<(), ConnectorError> {
        if self.open.is_some() || lsn <= self.floor {
            return Ok(());
        }
        match self.partial {
            Some(partial) if partial.commit_lsn < lsn => Err(vanished(partial)),
            _ => {
                self.floor = lsn;
                Ok(())
            }
        }
    }

    /// The position to store while idle (rule P1): no transaction is begun and unfinished, and
    /// `stored` covers every record that was yielded.
    pub(crate) fn idle(&self, stored: Reached) -> Option<PgPosition> {
        let covered = self.yielded.is_none_or(|yielded| yielded <= stored);
        let quiet = self.open.is_none() && covered && self.partial.is_none();
        (quiet && (self.floor, None) > stored).then(|| self.positions.at(self.floor, None))
    }

    /// Gives what is held back, when nothing more will come: it is not the last of its
    /// transaction.
    pub(crate) fn give_up(&mut self, out: &mut Vec<SourceItem>) {
        self.release(out);
    }

    /// Whether a transaction is begun and unfinished.
    pub(crate) const fn in_transaction(&self) -> bool {
        self.open.is_some()
    }

    /// Everything below was yielded.
    pub(crate) const fn floor(&self) -> Lsn {
        self.floor
    }

    fn known(&self, oid: u32) -> Result<&Known, ConnectorError> {
        self.relations
            .get(&oid)
            .ok_or_else(|| unreadable(format!("a row belongs to table {oid}, never described")))
    }

    fn begin(&mut self, commit_lsn: Lsn, time: PgTime, xid: u32) -> Result<(), ConnectorError> {
        if self.open.is_some() {
            return Err(unreadable("a transaction begins inside another"));
        }
        let skip = match self.partial {
            // The server sends no transaction below the position that was asked for; if it does,
            // all of it is safe.
            _ if commit_lsn < self.floor => u64::MAX,
            Some(partial) if partial.commit_lsn < commit_lsn => return Err(vanished(partial)),
            Some(partial) if partial.commit_lsn == commit_lsn => partial.event_index,
            _ => 0,
        };
        let position = commit_lsn.sortable();
        self.open = Some(Open {
            commit_lsn,
            position,
            time,
            xid,
            xid_text: xid.to_string(),
            index: 0,
            skip,
        });
        Ok(())
    }

    fn commit(&mut self, end_lsn: Lsn, out: &mut Vec<SourceItem>) -> Result<(), ConnectorError> {
        let open = self.open.take();
        let open = open.ok_or_else(|| unreadable("a transaction ends that did not begin"))?;
        if open.commit_lsn < self.floor {
            return Ok(());
        }
        if let Some(partial) = self.partial.take_if(|partial| partial.commit_lsn == open.commit_lsn)
            && open.index <= open.skip
        {
            return Err(changed(partial, open.index));
        }
        self.floor = self.floor.max(end_lsn);
        if let Some(mut last) = self.pending.take() {
            let position = self.positions.at(self.floor, None);
            self.yielded = Some(position.reached());
            last.position = Arc::new(position);
            last.boundary = true;
            if let Some(hw) = &mut last.hw {
                hw.count = Some(open.index);
            }
            out.push(SourceItem::Record(last));
        }
        Ok(())
    }

    fn event(
        &mut self,
        oid: u32,
        message: &Message,
        lsn: Lsn,
        out: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let known = self.known(oid)?;
        let open = self.open.as_ref();
        let open = open.ok_or_else(|| unreadable("a row stands outside of a transaction"))?;
        if !known.captured || open.commit_lsn < known.point || open.commit_lsn < self.floor {
            return Ok(());
        }
        let table = match &known.table {
            Some(table) => Arc::clone(table),
            None => self.resolve(oid, lsn, out)?,
        };
        let op = match message {
            Message::Insert { new, .. } => Image::after(&table, new).map(Op::Create),
            Message::Update { old, new, .. } => {
                row::update(&table, old.as_ref(), new, self.output.is_per_table())
            }
            Message::Delete { old, .. } => Image::before(&table, old).map(Op::Delete),
            _ => Ok(Op::Truncate),
        };
        self.emit(&table, op, lsn, out)
    }

    /// Finds the table's current version. A new version is described first, and on a trail a DDL
    /// record announces it.
    fn resolve(
        &mut self,
        oid: u32,
        lsn: Lsn,
        out: &mut Vec<SourceItem>,
    ) -> Result<Arc<Table>, ConnectorError> {
        let known = self.known(oid)?;
        let (name, observed) = (known.name.clone(), known.seen(&self.domains));
        let (relation, facts) = (known.relation.clone(), known.facts.table.clone());
        let at = self.open.as_ref().map_or(("", 0), |open| (open.position.as_str(), open.index));
        let resolved = self.output.resolve(&name, observed, &facts, at);
        let description = resolved.description;
        if resolved.fresh {
            // The held record goes first, or the description's position would cover it unwritten.
            self.release(out);
            let position = Arc::new(self.positions.at(self.floor, at_index(self.open.as_ref())));
            out.push(SourceItem::Record(self.output.description(&description, position)));
        }
        let table = Arc::new(self.output.table(name, &description, Some(&relation), &facts)?);
        if let Some(known) = self.relations.get_mut(&oid) {
            known.table = Some(Arc::clone(&table));
        }
        if let Some(before) = resolved.before.filter(|_| !self.output.is_per_table()) {
            let statement = &ddl::inferred(&table.name, &before, &description);
            self.emit(&table, Ok(Op::Ddl { statement, is_inferred: true }), lsn, out)?;
        }
        Ok(table)
    }

    /// Counts one event, and makes its records unless a stored offset covers it.
    fn emit(
        &mut self,
        table: &Table,
        op: Result<Op<'_, Image<'_>>, RowError>,
        lsn: Lsn,
        out: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let Some(open) = &mut self.open else { return Ok(()) };
        let (index, commit_lsn, floor) = (open.index, open.commit_lsn, self.floor);
        open.index += 1;
        if index < open.skip {
            return Ok(());
        }
        let origin = Origin {
            lane: Some(LANE),
            position: &open.position,
            index,
            xid: Some(&open.xid_text),
            time_us: open.time.unix_us(),
            sequence: Some((floor.0, commit_lsn.0)),
            ..Origin::default()
        };
        let partial =
            |event_index| (event_index > 0).then_some(Partial { commit_lsn, event_index });
        let position = |is_last| -> Arc<dyn Position> {
            Arc::new(self.positions.at(floor, partial(index + u64::from(is_last))))
        };
        self.output.records(
            (table, op),
            (origin, Some(open.xid), lsn),
            position,
            &mut self.parts,
        )?;
        for record in self.parts.drain(..) {
            out.extend(self.pending.replace(record).map(SourceItem::Record));
        }
        self.yielded = Some((floor, partial(index + 1)));
        Ok(())
    }

    fn release(&mut self, out: &mut Vec<SourceItem>) {
        out.extend(self.pending.take().map(SourceItem::Record));
    }
}

/// The part of the open transaction that lies behind, if any.
fn at_index(open: Option<&Open>) -> Option<Partial> {
    let open = open?;
    let event_index = open.index.max(open.skip);
    (event_index > 0).then_some(Partial { commit_lsn: open.commit_lsn, event_index })
}

fn shown_key(relation: &Relation, values: &Tuple) -> String {
    let pairs = relation.columns.iter().zip(&values.0);
    let keys = pairs.filter(|(column, _)| column.key).map(|(column, cell)| match cell {
        pgoutput::Cell::Text(text) => {
            let text: String = String::from_utf8_lossy(text).chars().take(64).collect();
            format!("{}={text}", column.name)
        }
        _ => format!("{}=?", column.name),
    });
    let keys: Vec<String> = keys.collect();
    if keys.is_empty() { "not known".to_owned() } else { keys.join(", ") }
}

fn vanished(partial: Partial) -> ConnectorError {
    changed_error(format!(
        "the transaction at {} of which {} events were delivered does not come again",
        partial.commit_lsn, partial.event_index
    ))
}

fn changed(partial: Partial, found: u64) -> ConnectorError {
    changed_error(format!(
        "the transaction at {} has {found} events, and {} were delivered",
        partial.commit_lsn, partial.event_index
    ))
}

fn changed_error(what: String) -> ConnectorError {
    ConnectorError::stop(
        code::TRANSACTION,
        ErrorKind::Position,
        format!("{what}: the publication or its tables were altered"),
        "set the offset to the same lsn without commit_lsn and event_index; the transaction is \
         then delivered again as it now is",
    )
}

#[cfg(test)]
mod tests;
