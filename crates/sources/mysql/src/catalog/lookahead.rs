//! Finds a table's definition at an earlier position in the binary log.
//!
//! The data dictionary shows only current definitions. To derive an earlier definition, the
//! connector needs the DDL statements logged since that position. It reads those statements on a
//! second connection.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use highwater_database::mysql::Connection;

use super::dictionary::{
    DictionaryLookup, database_charset, definition, definitions, load_charsets,
};
use super::log_end;
use crate::binlog::charset::Charsets;
use crate::binlog::event::Event;
use crate::binlog::statement::{Alteration, Effect, ForeignKey, Query};
use crate::client::Endpoint;
use crate::error::{Result, unreadable};
use crate::name::TableName;
use crate::offset::{Location, Start};
use crate::schema::rename_columns;

/// The query connection is reopened after a binary log scan that takes longer than this, because
/// the server may close a connection that was idle for so long.
const LONG_SCAN: Duration = Duration::from_secs(30);

/// The name that a table has at the end of the binary log, and the alterations made to the table
/// since an earlier position.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Successor {
    name: TableName,
    alterations: Vec<Alteration>,
}

/// A table's current entry in the server's data dictionary, and the alterations logged for the
/// table since an earlier position in the binary log.
#[derive(Debug)]
pub(crate) struct Outlook {
    /// The name that the table has now.
    pub(crate) name: TableName,
    pub(crate) current: DictionaryLookup,
    pub(crate) later: Vec<Alteration>,
}

/// The effect on a table of a DDL statement that is in the binary log, but that the connector has
/// not processed yet.
struct PendingEffect {
    /// The end of the statement's transaction.
    end: Location,
    /// The sequence number of this effect among the scanned effects on all tables.
    number: usize,
    effect: Effect,
}

/// Reads ahead in the binary log, and caches the DDL statements between the connector's current
/// position and the end of the log.
#[derive(Default)]
pub(crate) struct Lookahead {
    pub(crate) charsets: Charsets,
    /// The location up to which statements have been scanned. `None` before the first scan.
    scanned: Option<Location>,
    /// The scanned effects by table, in log order. A name with an empty table stands for its database.
    effects: HashMap<TableName, Vec<PendingEffect>>,
    /// The number of the last scanned effect.
    count: usize,
}

impl Lookahead {
    /// Decodes the SQL statement in a query event, and returns its text and its effects on tables.
    /// Returns `None` for other event types.
    pub(crate) async fn statement(
        &mut self,
        endpoint: &Endpoint,
        event: &Event,
        at: &Location,
    ) -> Result<Option<(String, Vec<(TableName, Effect)>)>> {
        let Some(query) = Query::read(event).map_err(|why| unreadable(at, why))? else {
            return Ok(None);
        };

        let charset = self
            .charsets
            .name(query.collation)
            .filter(|_| !query.text.is_ascii())
            .unwrap_or_default()
            .to_owned();
        if self.charsets.get(&charset).is_none() {
            load_charsets(
                &mut endpoint.connect().await?,
                &mut self.charsets,
                vec![charset.clone()],
            )
            .await?;
        }

        let decoded = || self.charsets.get(&charset).unwrap_or_default().lossy(&query.text);
        let text = query.generated_text().map_or_else(decoded, str::to_owned);
        let effects = query.effects(&text, endpoint.folds_case);
        Ok(Some((text, effects)))
    }

    /// Returns the current definition of the table that was called `name` at binlog position
    /// `start`, and the alterations logged since.
    ///
    /// Returns `None` if the table has since been dropped, or renamed to a name that the user may
    /// not read.
    pub(crate) async fn outlook(
        &mut self,
        endpoint: &Endpoint,
        session: &mut Connection,
        name: &TableName,
        start: &Start,
    ) -> Result<Option<Outlook>> {
        let from = self.advance(start);
        let mut successor = self.successor(name, &from);
        // Repeated until no statement slips in between the dictionary and the end of the log.
        while let Some(expected) = successor {
            let mut current = definition(session, &expected.name).await?;
            self.scan_to_end(endpoint, session, start).await?;
            successor = self.successor(name, &from);
            if successor.as_ref() == Some(&expected) {
                // A grant on one table does not follow the table to its new name.
                if current == DictionaryLookup::Denied && expected.name != *name {
                    return Ok(None);
                }
                if let DictionaryLookup::Table(table) = &mut current {
                    self.rewind_parents(&mut table.foreign_keys, &from);
                }
                return Ok(Some(Outlook {
                    name: expected.name,
                    current,
                    later: expected.alterations,
                }));
            }
        }
        Ok(None)
    }

    /// Returns the result of [`Self::outlook`] for those of many tables that no statement has named
    /// since `start`. It may omit any table.
    pub(crate) async fn outlooks(
        &mut self,
        endpoint: &Endpoint,
        session: &mut Connection,
        names: &[&TableName],
        start: &Start,
    ) -> Result<HashMap<TableName, Outlook>> {
        let found = definitions(session, names, true).await?;
        let mut outlooks = HashMap::new();
        if found.is_empty() {
            return Ok(outlooks);
        }

        let from = self.advance(start);
        self.scan_to_end(endpoint, session, start).await?;
        for (name, mut current) in found {
            let names = [&name, &TableName::new(&name.database, "")];
            let effects = names.map(|name| self.effects.get(name));
            if effects.into_iter().flatten().flatten().any(|pending| pending.end > from) {
                continue;
            }
            if let DictionaryLookup::Table(table) = &mut current {
                self.rewind_parents(&mut table.foreign_keys, &from);
            }
            outlooks.insert(name.clone(), Outlook { name, current, later: Vec::new() });
        }
        Ok(outlooks)
    }

    /// Forgets the scanned statements if all precede `start`, and returns its location.
    fn advance(&mut self, start: &Start) -> Location {
        let from = match start {
            Start::File(location, _) => location.clone(),
            Start::After(_) => Location::default(),
        };
        if self.scanned.as_ref().is_some_and(|scanned| *scanned <= from) {
            (self.scanned, self.effects) = (Some(from.clone()), HashMap::new());
        }
        from
    }

    async fn scan_to_end(
        &mut self,
        endpoint: &Endpoint,
        session: &mut Connection,
        start: &Start,
    ) -> Result<()> {
        let began = Instant::now();
        self.scan(endpoint, start, log_end(session).await?).await?;
        if began.elapsed() > LONG_SCAN {
            *session = endpoint.reader().await?;
        }
        Ok(())
    }

    /// Returns the default character set that a database had at binlog position `from`. Returns an
    /// empty string if the database has since been altered or dropped.
    pub(crate) async fn database_charset(
        &mut self,
        endpoint: &Endpoint,
        session: &mut Connection,
        database: &str,
        from: &Location,
    ) -> Result<String> {
        let charset = database_charset(session, database).await?;
        self.scan(endpoint, &Start::File(from.clone(), None), log_end(session).await?).await?;
        let mut effects = self.effects.get(&TableName::new(database, "")).into_iter().flatten();
        Ok(if effects.any(|pending| pending.end > *from) { String::new() } else { charset })
    }

    /// Undoes later renames in `keys`, so that each foreign key names its parent table and columns
    /// as they were at binlog position `from`.
    fn rewind_parents(&self, keys: &mut [ForeignKey], from: &Location) {
        if keys.is_empty() {
            return;
        }

        let all = self
            .effects
            .iter()
            .flat_map(|(name, all)| all.iter().map(move |pending| (name, pending)));
        let mut later: Vec<_> = all.filter(|(_, pending)| pending.end > *from).collect();
        later.sort_by_key(|(_, pending)| std::cmp::Reverse(pending.number));
        for (name, pending) in later {
            for key in keys.iter_mut() {
                match &pending.effect {
                    Effect::RenameTo(to) if key.parent == *to => key.parent = name.clone(),
                    Effect::Alter(alteration) if key.parent == *name => {
                        let undone = alteration.renames().map(|(from, to)| (to, from));
                        rename_columns(&mut key.parent_columns, undone);
                    }
                    _ => {}
                }
            }
        }
    }

    /// Returns true if the scanned part of the binary log has a `CREATE TABLE` statement for
    /// `name`.
    pub(crate) fn may_be_created(&self, name: &TableName) -> bool {
        let mut effects = self.effects.get(name).into_iter().flatten();
        effects.any(|pending| matches!(pending.effect, Effect::Create { .. }))
    }

    async fn scan(&mut self, endpoint: &Endpoint, start: &Start, end: Location) -> Result<()> {
        let start = self
            .scanned
            .clone()
            .map_or_else(|| start.clone(), |scanned| Start::File(scanned, None));
        if matches!(&start, Start::File(from, _) if *from >= end) {
            return Ok(());
        }

        let mut dump = endpoint.scan(&start).await?;
        while let Some(transaction) = dump.next_transaction().await? {
            for (_, event) in transaction.body.events.iter().flatten() {
                let statement = self.statement(endpoint, event, &transaction.end).await?;
                let (_, effects) = statement.unwrap_or_default();
                for (name, effect) in effects.into_iter().filter(|(_, of)| concerns_columns(of)) {
                    // For a table that had the new name before, the rename counts as a drop.
                    let displaced = if let Effect::RenameTo(to) = &effect {
                        Some((to.clone(), Effect::Drop))
                    } else {
                        None
                    };
                    for (name, effect) in displaced.into_iter().chain([(name, effect)]) {
                        self.count += 1;
                        let end = transaction.end.clone();
                        let number = self.count;
                        self.effects.entry(name).or_default().push(PendingEffect {
                            end,
                            number,
                            effect,
                        });
                    }
                }
            }
        }

        // A server that skips every transaction by its GTID need not say how far it got.
        let at = dump.assembler.at.clone();
        self.scanned = Some(if matches!(start, Start::After(_)) { at.max(end) } else { at });
        Ok(())
    }

    /// Follows a table through the scanned statements after `from`. Returns `None` if it is dropped or
    /// replaced.
    fn successor(&self, name: &TableName, from: &Location) -> Option<Successor> {
        let mut table = Successor { name: name.clone(), alterations: Vec::new() };
        let mut last_number = 0;
        loop {
            let is_past =
                |pending: &PendingEffect| pending.end <= *from || pending.number <= last_number;
            let next = [&table.name, &TableName::new(&table.name.database, "")]
                .into_iter()
                .filter_map(|name| self.effects.get(name))
                .filter_map(|effects| effects.get(effects.partition_point(is_past)))
                .min_by_key(|pending| pending.number);
            let Some(next) = next else { return Some(table) };
            last_number = next.number;
            match &next.effect {
                Effect::Alter(alteration) => table.alterations.push(alteration.clone()),
                Effect::RenameTo(to) => table.name = to.clone(),
                Effect::Create { may_exist: true, .. } | Effect::AlterDatabase => {}
                _ => return None,
            }
        }
    }
}

/// Returns true if the effect can change a table's definition, or change which table a name refers
/// to.
const fn concerns_columns(effect: &Effect) -> bool {
    match effect {
        Effect::Alter(alteration) => {
            !alteration.is_empty()
                || alteration.changes_unique_keys
                || alteration.changes_foreign_keys
                || alteration.charset.is_some()
        }
        Effect::Truncate | Effect::ReplaceRows | Effect::CreateTemporary => false,
        Effect::Write | Effect::WriteColumn(_) | Effect::Call => false,
        _ => true,
    }
}
