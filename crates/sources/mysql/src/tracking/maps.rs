//! Determines the column names and types of row events, from their table map event and the stored
//! table definition.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use highwater_cdc::settings::ChangeHandling;
use highwater_connector::advice;
use highwater_connector::remedy::RESTART_CONNECTOR;

use super::known::{Drift, UNLOGGED};
use super::listing::{APPEARED, described_table};
use super::stale::{StaleFinding, queue_again};
use super::{Known, Tracker};
use crate::binlog::charset::Charsets;
use crate::binlog::event::Event;
use crate::binlog::table_map::{MapHead, TableMap};
use crate::catalog::{DictionaryLookup, Outlook};
use crate::error::{Result, code, unreadable};
use crate::name::TableName;
use crate::offset::Start;
use crate::output::{OpenTransaction, Table};
use crate::preflight;
use crate::schema::{Definition, Layout};
use crate::source::Context;

/// The minimum interval between data dictionary lookups for a table whose id in table map events
/// keeps changing. The id changes whenever the server reopens the table.
const RECHECK_PAUSE: Duration = Duration::from_secs(2);

/// The reason reported for rows whose size is unknown because of MariaDB's old temporal format.
const OLD_FORMAT: &str = "it has a column in the old temporal format, and was altered or dropped before the column's precision was read";

/// The information needed to deliver a captured table's row events, derived from one table map
/// event.
#[derive(Debug)]
pub(crate) struct Mapped {
    pub(crate) name: TableName,
    pub(crate) rows: MappedRows,
    /// The schema used to encode the table's records. It is initialized when the first row is
    /// delivered.
    pub(crate) table: OnceLock<Table>,
    /// The cascading foreign keys that a change to this table can trigger.
    pub(crate) cascades: Vec<highwater_connector::Cascade>,
}

#[derive(Debug)]
pub(crate) enum MappedRows {
    Decoded(Box<Layout>),
    /// The rows belong to a sequence and are not delivered.
    Ignored,
    /// The columns could not be determined.
    Unnamed(DecodeObstacle),
}

/// The reason that the columns of row events cannot be determined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DecodeObstacle {
    /// The table was altered again or dropped before the connector could look up its columns.
    LaterChange,
    /// The table has a date or time column in the old storage format, and was altered or dropped
    /// before the connector could look up that column's size.
    OldFormat,
    /// The rows contradict the data dictionary.
    Mismatch,
}

struct CachedMap {
    mapped: Arc<Mapped>,
    /// The table id from the table map event. Set only if the event lacks full column metadata,
    /// because a new id may then be the only sign of an unlogged `ALTER TABLE`.
    table_id: Option<u64>,
    /// The time of the last data dictionary lookup that a changed table id caused.
    rechecked: Option<Instant>,
    /// The binary log file of the event, kept only if the table has excluded or masked columns.
    file: Option<Arc<str>>,
}

impl CachedMap {
    /// Returns true if an equal table map with this table id, in this file, needs no new lookup in
    /// the data dictionary.
    fn covers(&self, id: u64, file: &str) -> bool {
        let Some(table_id) = self.table_id else { return true };
        match &self.file {
            // A missed move would deliver a hidden value under another name, so there is no pause.
            // A restarted server reuses table ids, but it also begins a new file.
            Some(own) => table_id == id && **own == *file,
            None => {
                table_id == id || self.rechecked.is_some_and(|time| time.elapsed() < RECHECK_PAUSE)
            }
        }
    }
}

/// A cache of decoded table map events for captured tables, keyed by each event's bytes.
#[derive(Default)]
pub(super) struct Cache(HashMap<Box<[u8]>, CachedMap>);

impl Cache {
    pub(super) fn forget(&mut self, name: &TableName) {
        self.0.retain(|_, cached| cached.mapped.name != *name);
    }
}

/// The result of comparing a table map with the stored definition and the dictionary.
#[derive(Default)]
struct MapComparison {
    /// The definition of the rows, if it can be determined.
    rows: Option<Definition>,
    /// The definition that replaces the stored one.
    replacement: Option<Known>,
    /// Whether the table was altered without a logged statement.
    is_altered: bool,
    /// Whether the row events match both the stored table definition and an altered definition, so
    /// that the correct one is unknown.
    is_ambiguous: bool,
}

impl Tracker {
    /// Processes a table map event, and returns the information needed to decode the row events
    /// that follow. Returns `None` if the table is not captured.
    pub(crate) async fn map(
        &mut self,
        cx: &mut Context,
        open: &OpenTransaction,
        head: &MapHead<'_>,
        event: &Event,
    ) -> Result<Option<Arc<Mapped>>> {
        // The key omits the first six bytes, which are the table id.
        let cached = self.maps.0.get(&event.body[6..]);
        if let Some(cached) = cached.filter(|cached| cached.covers(head.id, &open.start.file)) {
            return Ok(Some(Arc::clone(&cached.mapped)));
        }

        let rechecked = cached.map(|_| Instant::now());
        let name = head.name().folded(self.catalog.endpoint.folds_case);
        if !cx.settings.filter.matches(&name) {
            return Ok(None);
        }

        let map = head.columns(self.catalog.endpoint.flavor);
        let map = map.map_err(|why| unreadable(&open.start, why))?;
        self.catalog.load_collations(&map).await?;
        // Boxed, so that the future of every event does not have to hold this rare one.
        let rows = Box::pin(self.resolve_columns(cx, open, &name, &map)).await?;
        let cascades = self.cascades(cx, &name);
        let stored = cx.state.tables().get(&name).and_then(Known::definition);
        let hides = stored.is_some_and(|table| !table.restricted.is_empty());
        let file = hides.then(|| Arc::clone(&open.start.file));
        let mapped = Arc::new(Mapped { name, rows, cascades, table: OnceLock::new() });
        let table_id = (!map.is_complete()).then_some(head.id);
        let cached = CachedMap { mapped: Arc::clone(&mapped), table_id, rechecked, file };
        self.maps.0.insert(event.body[6..].into(), cached);
        Ok(Some(mapped))
    }

    /// Determines the columns of the rows that follow `map`, and responds to any unlogged change that this
    /// reveals.
    async fn resolve_columns(
        &mut self,
        cx: &mut Context,
        open: &OpenTransaction,
        name: &TableName,
        map: &TableMap,
    ) -> Result<MappedRows> {
        let stored = cx.state.tables().get(name).cloned();
        let origin = open.id_origin(name);
        let is_listed = match &stored {
            Some(Known::Sequence) => return Ok(MappedRows::Ignored),
            Some(stored) => stored.is_listed_as(&self.catalog.listed(name).await?),
            None => false,
        };
        let outlook = match is_listed {
            true => None,
            false => self.catalog.outlook(name, &Start::File(open.start.clone(), None)).await?,
        };
        let known = stored.unwrap_or_else(|| self.discover(cx, name, outlook.as_ref(), &origin));
        let drift = known.drift(outlook.as_ref(), &origin);
        let found = compare(map, &known, drift, self.catalog.charsets(), &origin);
        if found.replacement.is_some() && cx.state.tables().contains_key(name) {
            self.store(cx, name, found.replacement);
        }
        if found.is_altered {
            self.handle_stale(cx, name, StaleFinding::changed(cx, name, &open.start, UNLOGGED))?;
        }

        match (found.rows, outlook) {
            _ if cx.state.tables().get(name) == Some(&Known::Sequence) => Ok(MappedRows::Ignored),
            (Some(definition), _) if definition.lacks_digits_for(map) => {
                Ok(MappedRows::Unnamed(DecodeObstacle::OldFormat))
            }
            (None, _) if map.has_names() && !map.is_complete() => {
                Ok(MappedRows::Unnamed(DecodeObstacle::OldFormat))
            }
            (Some(definition), _) => {
                let storage = map.columns.iter().map(|column| column.storage).collect();
                self.catalog
                    .layout(definition, storage)
                    .await
                    .map(Box::new)
                    .map(MappedRows::Decoded)
            }
            (None, Some(Outlook { current: DictionaryLookup::Denied, .. })) => {
                let session = self.catalog.session().await?;
                Err(preflight::cannot_select(session, std::slice::from_ref(name)).await?)
            }
            (None, outlook) => {
                let changes_later =
                    !is_listed && outlook.is_none_or(|found| !found.later.is_empty());
                let is_explained = found.is_ambiguous || changes_later;
                Ok(MappedRows::Unnamed(if is_explained {
                    DecodeObstacle::LaterChange
                } else {
                    DecodeObstacle::Mismatch
                }))
            }
        }
    }

    /// Starts tracking a table that first appears in a row event, and returns its definition.
    /// Raises a warning instead if the user cannot see the table in the data dictionary.
    fn discover(
        &mut self,
        cx: &mut Context,
        name: &TableName,
        outlook: Option<&Outlook>,
        origin: &str,
    ) -> Known {
        let known = Known::settle(None, &described_table(cx, name), outlook, origin).known;
        match outlook.map(|found| &found.current) {
            Some(DictionaryLookup::Denied | DictionaryLookup::Missing) => {
                let text = advice!(
                    "{name} is not in the dictionary for this user, so no snapshot has its earlier rows; \
                     grant SELECT on it and {RESTART_CONNECTOR}"
                );
                cx.warnings.warn(code::PRIVILEGE, code::PRIVILEGE, name, text);
            }
            current => {
                self.store(cx, name, Some(known.clone()));
                if matches!(current, Some(DictionaryLookup::Table(_)))
                    && cx.shared().snapshot.reads_data()
                {
                    queue_again(cx, name, APPEARED);
                }
            }
        }
        known
    }

    /// Responds to row events whose column names cannot be determined.
    pub(crate) fn handle_undecodable_rows(
        &mut self,
        cx: &mut Context,
        open: &mut OpenTransaction,
        event: &Event,
        name: &TableName,
        obstacle: DecodeObstacle,
    ) -> Result<()> {
        // Consumers have no earlier rows of a table that came and went, and it will have no later ones.
        let is_short_lived = self.short_lived.contains(name);
        let fallback = if is_short_lived { ChangeHandling::Warn } else { ChangeHandling::Fail };
        let (reason, handling) = match obstacle {
            DecodeObstacle::LaterChange => (
                "it was altered or dropped before its columns were read",
                cx.shared().handling(fallback),
            ),
            DecodeObstacle::OldFormat => (OLD_FORMAT, cx.shared().handling(fallback)),
            DecodeObstacle::Mismatch => (
                "its rows do not fit the dictionary",
                cx.shared().change_handling.unwrap_or(ChangeHandling::Fail),
            ),
        };
        let prevention = Some(match obstacle {
            DecodeObstacle::OldFormat => "rebuild old tables with ALTER TABLE … FORCE",
            DecodeObstacle::LaterChange | DecodeObstacle::Mismatch => {
                "set binlog_row_metadata to FULL"
            }
        });
        let mut what =
            format!("rows of {name} at {} cannot be decoded, because {reason}", open.start);
        what.extend(
            (obstacle != DecodeObstacle::OldFormat)
                .then_some(", and binlog_row_metadata was not FULL"),
        );
        if is_short_lived && handling == ChangeHandling::Warn {
            // The drop clears the warnings whose subject is the table.
            let text = format!(
                "{}: the rows of {name}, which has been dropped, could not be decoded and are left out",
                code::LAYOUT
            );
            self.notice(cx, code::LAYOUT, format!("rows of {name}"), text);
        }

        self.skip_changes(
            cx,
            open,
            event,
            name,
            StaleFinding {
                code: code::LAYOUT,
                reason: reason.to_owned(),
                what,
                handling,
                prevention,
            },
        )
    }
}

/// Decides which table definition applies to the row events that follow a table map.
///
/// An unlogged `ALTER TABLE` has no position in the binary log, so the rows may match both the old
/// and the new definition. If the two would decode the rows differently, neither is chosen.
fn compare(
    map: &TableMap,
    known: &Known,
    drift: Drift,
    charsets: &Charsets,
    origin: &str,
) -> MapComparison {
    // Returns the rows' definition if `known` matches the map.
    let fit = |known: &Known| {
        let own = known.traced().filter(|own| map.has_names() || own.decodes(map))?;
        let rows = Definition::of_map(map, Some(own), charsets)?;
        rows.has_names_of(own).then(|| rows.adopt(own, origin))
    };
    let mut found = MapComparison { rows: fit(known), ..MapComparison::default() };
    match drift {
        Drift::None | Drift::Gone => {}
        Drift::Refined(new) => (found.rows, found.replacement) = (fit(&new), Some(new)),
        Drift::Altered(new) => {
            let rows = fit(&new);
            let differ = |(old, new): (&Definition, &Definition)| !old.decodes_like(new);
            if !map.is_complete() && found.rows.as_ref().zip(rows.as_ref()).is_some_and(differ) {
                return MapComparison { is_ambiguous: true, ..MapComparison::default() };
            }
            if rows.is_some() {
                (found.rows, found.replacement) = (rows, Some(new));
            }
            found.is_altered = found.rows.is_some();
        }
    }

    // If no definition matches, a map with column names can still decode the rows.
    let prior = found.replacement.as_ref().unwrap_or(known);
    if let (None, true, Some(own)) = (&found.rows, map.has_names(), prior.definition()) {
        found.is_altered = !own.is_untraced;
        found.rows =
            Definition::of_map(map, Some(own), charsets).map(|rows| rows.adopt(own, origin));
        found.replacement = found.rows.clone().map(|rows| Known::of(rows.uncertain()));
    }
    found
}
