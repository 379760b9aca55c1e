//! Finds a table's definition at an earlier point of the binary log.
//!
//! The dictionary shows the present. It describes earlier rows only as far as the statements between
//! them and the end of the log allow, so those are read on a second connection.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use highwater_database::mysql::Connection;

use super::dictionary::{DictionaryLookup, definition, load_charsets};
use super::{Source, log_end};
use crate::binlog::charset::Charsets;
use crate::binlog::event::Event;
use crate::binlog::statement::{Effect, Query};
use crate::error::{Result, unreadable};
use crate::name::TableName;
use crate::position::{Location, Start};

/// Scan duration after which the server may be about to close the idle session.
const LONG_SCAN: Duration = Duration::from_secs(30);

/// A table's name at the end of the log, and the columns added by then. `None` if its columns
/// changed in any other way.
type Successor = Option<(TableName, Vec<String>)>;

/// The statements between the stream's position and the end of the log, and the character sets
/// needed to decode them.
#[derive(Default)]
pub(crate) struct Lookahead {
    pub(crate) charsets: Charsets,
    /// The location up to which statements have been scanned. `None` before the first scan.
    scanned: Option<Location>,
    /// The effects on each table name, each with the end location of its transaction and a global
    /// sequence number.
    effects: HashMap<TableName, Vec<(Location, usize, Effect)>>,
    count: usize,
}

impl Lookahead {
    /// Returns the text and the effects of a query event, or `None` for another event.
    pub(crate) async fn statement(
        &mut self,
        source: &Source,
        (event, at): (&Event, &Location),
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
            load_charsets(&mut source.connect().await?, &mut self.charsets, vec![charset.clone()])
                .await?;
        }
        let decoded = || self.charsets.get(&charset).unwrap_or_default().lossy(&query.text);
        let text = query.generated_text().map_or_else(decoded, str::to_owned);
        let effects = query.effects(&text, source.folds_case);
        Ok(Some((text, effects)))
    }

    /// Returns the definition that table `name` had at `start`, or `None` if later statements make
    /// it impossible to determine.
    pub(crate) async fn definition_at(
        &mut self,
        (source, session): (&Source, &mut Connection),
        name: &TableName,
        start: &Start,
    ) -> Result<Option<DictionaryLookup>> {
        let from = match start {
            Start::File(location, _) => location.clone(),
            Start::After(_) => Location::default(),
        };
        if self.scanned.as_ref().is_some_and(|scanned| *scanned <= from) {
            (self.scanned, self.effects) = (Some(from.clone()), HashMap::new());
        }
        let mut successor = self.successor(name, &from);
        // Repeated until no statement slips in between the dictionary and the end of the log.
        while let Some((current, added)) = successor.clone() {
            let found = definition(session, &current).await?;
            let began = Instant::now();
            self.scan(source, start, log_end(session).await?).await?;
            if began.elapsed() > LONG_SCAN {
                *session = source.reader().await?;
            }
            if std::mem::replace(&mut successor, self.successor(name, &from)) == successor {
                let DictionaryLookup::Table(now) = found else { return Ok(Some(found)) };
                return Ok(now.without(&added).map(DictionaryLookup::Table));
            }
        }
        Ok(None)
    }

    /// Returns true if a statement that was scanned may have created the table.
    pub(crate) fn may_be_created(&self, name: &TableName) -> bool {
        self.effects.get(name).into_iter().flatten().any(|it| matches!(it.2, Effect::Create { .. }))
    }

    async fn scan(&mut self, source: &Source, start: &Start, end: Location) -> Result<()> {
        let start = self.scanned.clone().map_or_else(|| start.clone(), |it| Start::File(it, None));
        if matches!(&start, Start::File(from, _) if *from >= end) {
            return Ok(());
        }
        let mut dump = source.scan(&start).await?;
        while let Some(transaction) = dump.next_transaction().await? {
            for (_, event) in transaction.body.events.iter().flatten() {
                let effects =
                    self.statement(source, (event, &transaction.end)).await?.unwrap_or_default().1;
                for (name, effect) in effects.into_iter().filter(|it| concerns_columns(&it.1)) {
                    // Another table takes the new name.
                    let taken = if let Effect::RenameTo(to) = &effect {
                        Some((to.clone(), Effect::Drop))
                    } else {
                        None
                    };
                    for (name, effect) in taken.into_iter().chain([(name, effect)]) {
                        self.count += 1;
                        self.effects.entry(name).or_default().push((
                            transaction.end.clone(),
                            self.count,
                            effect,
                        ));
                    }
                }
            }
        }
        // A server that skips every transaction by its GTID need not say how far it got.
        let at = dump.assembler.at.clone();
        self.scanned = Some(if matches!(start, Start::After(_)) { at.max(end) } else { at });
        Ok(())
    }

    fn successor(&self, name: &TableName, from: &Location) -> Successor {
        let (mut name, mut added, mut last) = (name.clone(), Vec::new(), 0);
        loop {
            let database = TableName::new(&name.database, "");
            let next = [&name, &database]
                .into_iter()
                .filter_map(|it| self.effects.get(it))
                .filter_map(|it| {
                    it.get(it.partition_point(|(end, number, _)| end <= from || *number <= last))
                })
                .min_by_key(|it| it.1);
            let Some((_, number, effect)) = next else { return Some((name, added)) };
            last = *number;
            match effect {
                Effect::Alter(columns) => added.extend(columns.clone()?),
                Effect::RenameTo(to) => name = to.clone(),
                Effect::Create { may_exist: true } => {}
                _ => return None,
            }
        }
    }
}

/// Returns true if the effect can change which columns a name has. `Retype` comes with an `Alter`.
fn concerns_columns(effect: &Effect) -> bool {
    match effect {
        Effect::Alter(Some(added)) => !added.is_empty(),
        Effect::Retype { .. }
        | Effect::Truncate
        | Effect::ReplaceRows
        | Effect::Write
        | Effect::Call => false,
        _ => true,
    }
}
