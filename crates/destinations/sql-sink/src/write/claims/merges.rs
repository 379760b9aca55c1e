//! Stops the sink before a change of one source table reaches the row of another in a merged table.
//!
//! Once a table has a second source, each of its writers lists the keys that it writes, and looks them up
//! before it writes them. A table with one source costs nothing, so its first rows are *unlisted*.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use highwater_connector::advice;
use highwater_connector::remedy::RESTART;
use highwater_connector::text::row_data;

use crate::error::{Result, SinkError, code, retry, stop};
use crate::shared::evolve::TableMapping;
use crate::shared::record::{Action, Row, Shape};
use crate::shared::settings::{InsertMode, Settings};
use crate::shared::sql::{Binding, RowOwners, Statement};
use crate::shared::target::{EarlierRows, Merges};
use crate::write::conversion::convert_batch;
use crate::write::session::WriteSession;
use crate::write::tables::MappingStore;
use crate::write::{Entry, EntryFailure, untolerated};

/// A name format that gives each table of each source its own copy.
const SEPARATE_NAMES: &str = "${source.name}_${source.schema}_${source.table}";

/// The source of a merged table's unlisted rows, as one source table sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Unlisted {
    Own,
    Foreign,
    /// Several source tables have written unlisted rows. Only an insert shows that a row is another's.
    Unknown,
}

impl Unlisted {
    /// `own` and `others` are the sinks' notes. A sink without one has listed nothing. `is_first` is
    /// true for the first source table that the own sink has written to the table.
    fn of(own: Option<EarlierRows>, is_first: bool, others: &[Option<EarlierRows>]) -> Self {
        let (may_be_own, may_be_siblings) = match own.unwrap_or(EarlierRows::OfFirstTable) {
            EarlierRows::None => (false, false),
            EarlierRows::OfFirstTable => (is_first, !is_first),
            EarlierRows::OfSeveralTables => (true, true),
        };
        let may_be_foreign =
            may_be_siblings || others.iter().any(|rows| *rows != Some(EarlierRows::None));

        match (may_be_own, may_be_foreign) {
            (_, false) => Self::Own,
            (false, true) => Self::Foreign,
            (true, true) => Self::Unknown,
        }
    }
}

/// One source table's part in a merged table.
#[derive(Clone)]
struct Share {
    table: String,
    owner: String,
    unlisted: Unlisted,
}

/// The rows whose keys one binding's changes in a batch reach.
struct ReachedRows<'a> {
    binding: &'a Binding,
    /// The index of the first change.
    at: usize,
    /// The rows whose keys are new in the source.
    inserted: Vec<&'a Row>,
    removed: Vec<&'a Row>,
    updated: Vec<&'a Row>,
}

/// One writer's knowledge of the merged tables.
#[derive(Default)]
pub(crate) struct MergeGuard {
    merges: Option<Merges>,
    /// The shares by `Shape::id`.
    shares: HashMap<u64, Share>,
    /// The other sinks of the target when the writer first looked.
    other_sinks: Option<Vec<String>>,
}

impl MergeGuard {
    /// Records that the table of `shape` is merged, if it has another source. Call it after the sink has
    /// registered the table, so that of two sinks that begin together, one sees the other.
    pub(crate) async fn join(
        &mut self,
        session: &mut WriteSession,
        shape: &Shape,
        rows: EarlierRows,
    ) -> Result<()> {
        let Some((_, source)) = &shape.source else { return Ok(()) };
        let is_merging = !session.settings.deletes_rows();
        if !can_collide(&session.settings, shape) {
            return Ok(());
        }

        if is_merging || self.other_sinks.is_none() {
            self.other_sinks = Some(session.target.sinks_of_other_topics().await?);
        }
        let sinks = self.other_sinks.as_deref().unwrap_or_default();
        let mut is_merged = rows == EarlierRows::OfSeveralTables;
        if !is_merged && !sinks.is_empty() {
            let writers = session.target.listed_writers(&shape.table, &shape.copy_name()).await?;
            // An exact copy may have replaced another pipeline of the same source table.
            is_merged = writers.iter().any(|(sink, other)| {
                sinks.contains(sink) && (is_merging || other.as_ref() != Some(source))
            });
        }

        if is_merged {
            let rows = if is_merging { rows } else { EarlierRows::OfFirstTable };
            self.note(session, shape, rows).await?;
        }
        Ok(())
    }

    /// Records that the table of `shape` is merged.
    pub(crate) async fn note(
        &mut self,
        session: &mut WriteSession,
        shape: &Shape,
        rows: EarlierRows,
    ) -> Result<()> {
        self.merges = None;
        session.target.note_merge(&shape.table, rows).await
    }

    /// Lets a renamed source table keep its rows in a table that it shares with others of its source.
    /// Owners are names, because a recovery gives all tables new ids.
    pub(crate) async fn follow_rename(
        &mut self,
        session: &mut WriteSession,
        mappings: &mut MappingStore,
        before: &Shape,
        after: &Shape,
    ) -> Result<()> {
        self.merges = None;
        let is_own = |it: &&TableMapping| it.table == after.table && it.origin == before.source;
        for mapping in Vec::from_iter(mappings.iter().filter(is_own).cloned()) {
            let renamed = TableMapping { origin: after.source.clone(), ..mapping };
            mappings.store(session, &renamed).await?;
        }

        let table = session.target.merges().await?.name_of(&after.table);
        let sql = RowOwners::transfer(&table, &later_owner(before), &later_owner(after));
        session.target.execute(sql).await.map(drop)
    }

    /// Fails if a change of `batch` would reach another source table's row. Otherwise returns the
    /// statements that list the batch's rows once they are written.
    pub(crate) async fn check(
        &mut self,
        session: &mut WriteSession,
        mappings: &MappingStore,
        batch: &mut [Entry],
    ) -> Result<Vec<Statement<'static>>, EntryFailure> {
        let merges = match self.merges.take() {
            Some(merges) => merges,
            None => {
                self.shares.clear();
                session.target.merges().await.map_err(EntryFailure::at(0))?
            }
        };
        let merges = &*self.merges.insert(merges);

        let settings = Arc::clone(&session.settings);
        let is_merged = |binding: &Binding| {
            merges.notes(&binding.table.name).is_some() && can_collide(&settings, &binding.shape)
        };
        let merged: Vec<_> = bindings(batch).into_iter().filter(|it| is_merged(it)).collect();
        let merged: Vec<_> = merged.iter().map(|binding| binding.shape.id).collect();
        if merged.is_empty() {
            return Ok(Vec::new());
        }

        convert_batch(&settings, batch);
        let mut listing = Vec::new();
        for rows in reached_rows(batch, &merged, merges.rewound_from_ms) {
            let checked = async {
                let shape = &rows.binding.shape;
                let share = match self.shares.get(&shape.id) {
                    Some(share) => share.clone(),
                    None => read_share(session, mappings, merges, shape).await?,
                };
                self.shares.insert(shape.id, share.clone());
                check_rows(session, &share, &rows).await
            };
            listing.extend(checked.await.map_err(untolerated).map_err(EntryFailure::at(rows.at))?);
        }
        Ok(listing)
    }

    /// Fails with a retryable error if a table of the written `batch` has been replaced, or may have
    /// gained another source. The transaction's locks keep the tables from being replaced afterwards.
    pub(crate) async fn confirm(
        &mut self,
        session: &mut WriteSession,
        batch: &[Entry],
    ) -> Result<()> {
        let written = bindings(batch);
        let Some(merges) = self.merges.as_ref().filter(|_| !written.is_empty()) else {
            return Ok(());
        };

        let markers: BTreeMap<_, _> =
            written.iter().map(|it| (&it.table.name, &it.table.marker)).collect();
        let markers: Vec<_> = markers.into_iter().filter(|(_, it)| !it.table.is_empty()).collect();
        if !session.target.has_changed(&markers, &merges.version).await? {
            return Ok(());
        }

        self.merges = None;
        let what = "a table was replaced or has gained a writer, so the transaction starts again";
        Err(retry(code::INTERRUPTED, what))
    }
}

/// Returns true if the changes of `shape` find rows by a key.
fn can_collide(settings: &Settings, shape: &Shape) -> bool {
    let only_inserts = settings.insert_mode == InsertMode::Insert && !settings.deletes;
    shape.source.is_some() && !shape.key.is_empty() && !only_inserts
}

/// Returns the distinct bindings of a batch.
fn bindings(batch: &[Entry]) -> Vec<&Binding> {
    let mut all: Vec<_> = batch.iter().filter_map(|entry| entry.binding.as_deref()).collect();
    all.dedup_by_key(|binding| binding.shape.id);
    all.sort_by_key(|binding| binding.shape.id);
    all.dedup_by_key(|binding| binding.shape.id);
    all
}

/// Returns the number of leading entries among which no two source tables have the same key in one
/// target table. A batch is checked before it is written, so it must end there.
pub(crate) fn before_repeated_key(batch: &[Entry]) -> usize {
    let mut sources = HashMap::new();
    let has_second_source = bindings(batch).into_iter().any(|binding| {
        let source = &binding.shape.source;
        *sources.entry(&binding.table.name).or_insert(source) != source
    });
    if !has_second_source {
        return batch.len();
    }

    let mut owners = HashMap::new();
    let is_repeated = |entry: &'_ Entry| {
        let Some((binding, action)) = entry.action() else { return false };
        let Some(row) = action.row().filter(|_| !binding.shape.key.is_empty()) else {
            return false;
        };

        // The target's collation may ignore case and trailing spaces.
        let values = binding.shape.key.iter().filter_map(|at| row.get(*at)?.text());
        let key: Vec<_> = values.map(|text| text.trim_end().to_lowercase()).collect();
        let source = &binding.shape.source;
        owners.entry((binding.name.clone(), key)).or_insert_with(|| source.clone()) != source
    };
    batch.iter().position(is_repeated).unwrap_or(batch.len())
}

/// Sorts the rows that the changes of the `merged` shapes reach. Their tables are in the order of
/// their names, in which all writers lock them.
fn reached_rows<'a>(
    batch: &'a [Entry],
    merged: &[u64],
    rewound_from_ms: Option<i64>,
) -> Vec<ReachedRows<'a>> {
    let mut by_binding = BTreeMap::new();
    for (at, entry) in batch.iter().enumerate().filter(|(_, entry)| entry.problem.is_none()) {
        let Some((binding, action)) = entry.item.action() else { continue };
        if !merged.contains(&binding.shape.id) {
            continue;
        }

        let rows =
            by_binding.entry((&binding.name, binding.shape.id)).or_insert_with(|| ReachedRows {
                binding,
                at,
                inserted: Vec::new(),
                removed: Vec::new(),
                updated: Vec::new(),
            });
        // A replayed insert finds its own row.
        let is_replayed = rewound_from_ms.is_some_and(|time| entry.record.timestamp <= time);
        let is_new = match action {
            Action::Update { before: Some(before), .. } => {
                rows.removed.push(before);
                true
            }
            _ => entry.is_insert,
        };

        match action {
            Action::Delete(row) => rows.removed.push(row),
            _ if is_new && !is_replayed => rows.inserted.extend(action.row()),
            _ => rows.updated.extend(action.row()),
        }
    }
    by_binding.into_values().collect()
}

/// Returns the owner of the rows of a source table that is not the sink's first in its target table.
fn later_owner(shape: &Shape) -> String {
    let (trail, source) = shape.source.clone().unwrap_or_default();
    format!("{trail}\0{source}")
}

async fn read_share(
    session: &mut WriteSession,
    mappings: &MappingStore,
    merges: &Merges,
    shape: &Shape,
) -> Result<Share> {
    let (trail, _) = shape.source.clone().unwrap_or_default();
    let note = |sink: &String| merges.notes(&shape.table)?.get(sink).copied();

    let sinks = session.target.sinks_of_other_topics().await?;
    let writers = session.target.listed_writers(&shape.table, &shape.copy_name()).await?;
    let others: Vec<_> = writers
        .iter()
        .filter(|(sink, _)| sinks.contains(sink))
        .map(|(sink, _)| note(sink))
        .collect();

    // Only the first source table has a mapping with columns. Its rows stay its own after a rename.
    let first = mappings.iter().find(|it| it.table == shape.table && !it.columns.is_empty());
    let is_mapped = first.is_some_and(|mapping| mapping.origin == shape.source);
    let own = note(&session.settings.connector);
    Ok(Share {
        table: merges.name_of(&shape.table),
        owner: if is_mapped { trail } else { later_owner(shape) },
        unlisted: Unlisted::of(own, is_mapped || first.is_none(), &others),
    })
}

/// Fails if one of `rows` is another's. Otherwise returns the statements that list them.
async fn check_rows(
    session: &mut WriteSession,
    share: &Share,
    rows: &ReachedRows<'_>,
) -> Result<Vec<Statement<'static>>> {
    let owners = RowOwners::new(session.engine(), rows.binding, &share.table, &share.owner);
    let [inserted, removed, updated] =
        [&rows.inserted, &rows.removed, &rows.updated].map(|rows| owners.conditions(rows));
    session.target.execute(owners.lock()).await?;

    // A key that the batch also removes was in the source before, so its unlisted row may be the own.
    let key_of = |row: &&Row| rows.binding.shape.key_text(row);
    let reused: HashSet<_> = rows.removed.iter().map(key_of).collect();
    let mut new_rows = rows.inserted.clone();
    new_rows.retain(|row| share.unlisted == Unlisted::Unknown && !reused.contains(&key_of(row)));

    let all = || inserted.iter().chain(&removed).chain(&updated);
    let owns_unlisted = share.unlisted != Unlisted::Foreign;
    let mut queries: Vec<_> = all().map(|it| owners.foreign_row(it, owns_unlisted)).collect();
    queries.extend(owners.conditions(&new_rows).iter().map(|it| owners.foreign_row(it, false)));
    for query in queries {
        if let Some(key) = session.target.query(&query).await?.pop() {
            return Err(collision(rows.binding, &key));
        }
    }

    for condition in &removed {
        session.target.execute(owners.removal(condition)).await?;
    }
    Ok(all().map(|condition| owners.addition(condition).into()).collect())
}

fn collision(binding: &Binding, key: &[String]) -> SinkError {
    let shape = &binding.shape;
    let (trail, source) = shape.source.clone().unwrap_or_default();
    let columns = shape.key.iter().map(|at| &shape.columns[*at].name);
    let key: Vec<_> = columns.zip(key).map(|(name, value)| format!("{name}={value}")).collect();

    let what = format!(
        "table {} is merged from several sources, and a change of {source} from {trail} would reach \
         another source's row with the same key: {}",
        binding.table.name,
        row_data(key.join(", "))
    );
    let remedy = advice!(
        "if another pipeline writes that row, give it another key in that pipeline's source, and then \
         run {RESTART}; or, to give each source table of this sink a new copy and leave the present \
         tables as they are, set table.name.format to {SEPARATE_NAMES} and request a snapshot of \
         each table"
    );
    stop(code::TABLE, what, remedy)
}

#[cfg(test)]
mod tests {
    use super::EarlierRows::{OfFirstTable, OfSeveralTables};
    use super::*;
    use crate::write::test_support::{bind, binding, delete, table, upsert};

    #[test]
    fn unlisted_rows_belong_to_the_source_that_came_first() {
        let joined = Some(EarlierRows::None);
        for (own, is_first, others, expected) in [
            (None, true, vec![joined], Unlisted::Own),
            (joined, true, vec![None], Unlisted::Foreign),
            (joined, true, vec![joined, Some(OfFirstTable)], Unlisted::Foreign),
            (joined, true, vec![joined], Unlisted::Own),
            (Some(OfFirstTable), true, vec![], Unlisted::Own),
            (Some(OfFirstTable), false, vec![], Unlisted::Foreign),
            (Some(OfFirstTable), true, vec![None], Unlisted::Unknown),
            (Some(OfSeveralTables), false, vec![], Unlisted::Unknown),
        ] {
            assert_eq!(Unlisted::of(own, is_first, &others), expected, "{own:?} {others:?}");
        }
    }

    #[test]
    fn a_batch_ends_before_a_key_that_another_source_table_has_in_it() {
        let north = binding("users");
        let shape = north.shape.modified(|it| it.source = Some(("shop".into(), "south".into())));
        let south = bind(&shape, table("users"));
        let mut batch = vec![
            upsert(&north, ["1", "1"]),
            upsert(&south, ["2", "1"]),
            delete(&north, ["1", "?"]),
            upsert(&binding("orders"), ["2", "1"]),
        ];
        assert_eq!(before_repeated_key(&batch), 4);

        batch.insert(2, upsert(&south, ["1", "1"]));
        assert_eq!(before_repeated_key(&batch), 2);
    }
}
