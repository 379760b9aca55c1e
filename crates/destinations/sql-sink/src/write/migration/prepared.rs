//! Links a source table to the copy that was created for it before the pipeline started, if a
//! migration has changed the source table since. The usual steps then alter the copy.

use highwater_connector::advice;
use highwater_connector::remedy::RESTART;

use super::copies::match_existing_columns;
use super::{PlacementRequest, follows_tables};
use crate::definitions::may_prepare_tables;
use crate::error::{Result, code, stop};
use crate::shared::evolve::{FirstDescription, PreparedTable, TableMapping, source_oid};
use crate::shared::record::{Shape, TableName};
use crate::shared::settings::Settings;
use crate::write::session::WriteSession;
use crate::write::tables::MappingStore;

/// Stores and returns the first mapping of a source table. Returns `None` if the table has no
/// prepared copy, or if the record's names suffice to find its columns.
pub(super) async fn link_prepared_table(
    session: &mut WriteSession,
    mappings: &mut MappingStore,
    request: PlacementRequest<'_>,
) -> Result<Option<TableMapping>> {
    let PlacementRequest { shape, identity, .. } = request;
    let id = &identity.table_id;
    if !may_be_prepared(&session.settings, request) {
        return Ok(None);
    }

    let Some((name, prepared)) = find_prepared(session, request).await? else { return Ok(None) };
    if mappings.occupant(&name, id).is_some() {
        return Ok(None);
    }
    let Some(table) = session.target.describe(&name).await? else { return Ok(None) };

    let engine = session.engine();
    let first = FirstDescription { engine, prepared: &prepared, shape, table: &table };
    let changed = first.earlier_shape();
    if changed.is_none() && name == shape.table {
        return Ok(None);
    }

    let earlier = changed.as_ref().unwrap_or(shape).modified(|it| it.table.clone_from(&name));
    // A table with rows is not linked, because a guessed rename or drop could destroy values.
    // Its columns are then matched by name.
    if session.has_rows(&table).await? {
        if !session.has_written(&earlier).await? {
            check_filled_table(&earlier, shape)?;
        }
        return Ok(None);
    }

    let mut mapping = TableMapping::new(id, &earlier);
    match_existing_columns(session, &earlier, identity, &table, &mut mapping);
    mapping.is_prepared = true;
    // A prepared column that the source table no longer has counts as dropped.
    mapping.drops_inherited = true;

    // Record the defaults of renamed columns under their new names. They would otherwise count as
    // the user's own, and no longer follow the source.
    session.schema_store().carry_defaults(&name, &renames(&earlier, shape)).await?;
    mappings.store(session, &mapping).await?;
    Ok(Some(mapping))
}

fn may_be_prepared(settings: &Settings, request: PlacementRequest<'_>) -> bool {
    let PlacementRequest { shape, identity, .. } = request;
    let is_partition = identity.root.is_some();
    let is_described = shape.is_complete && !shape.columns.is_empty() && !identity.is_dropped;

    // Tables are prepared only with `schema.copy` on and within one engine. They are altered only
    // with `schema.evolution=follow` and a trail topic.
    may_prepare_tables(settings)
        && follows_tables(settings, identity)
        && settings.is_exact_copy()
        && is_described
        && !is_partition
}

/// Finds a prepared table under the record's name, or else under the name that its source table had.
async fn find_prepared(
    session: &mut WriteSession,
    request: PlacementRequest<'_>,
) -> Result<Option<(TableName, PreparedTable)>> {
    let PlacementRequest { shape, identity, .. } = request;
    let mut name = &shape.table;

    if session.target.describe(name).await?.is_none() {
        if shape.is_from_postgres()
            && let Some(oid) = source_oid(shape)
        {
            return session.schema_store().prepared_for(oid).await;
        }

        let Some(before) = &identity.before else { return Ok(None) };
        name = &before.table;
    }

    let prepared = session.schema_store().prepared(name).await?;
    Ok(prepared.map(|prepared| (name.clone(), prepared)))
}

/// Returns the old and the new name of each renamed column.
fn renames<'a>(earlier: &'a Shape, shape: &'a Shape) -> Vec<[&'a str; 2]> {
    let names = earlier.columns.iter().filter_map(|old| {
        let new = shape.column_by_id(old.id.as_deref()?)?;
        Some([old.name.as_str(), new.name.as_str()])
    });
    names.filter(|[old, new]| old != new).collect()
}

/// Fails if a prepared table with somebody else's rows has columns that its source has lost. Only an
/// empty table is altered without proof.
fn check_filled_table(earlier: &Shape, shape: &Shape) -> Result<()> {
    let names = earlier.columns.iter().map(|old| old.name.as_str());
    let lost: Vec<_> =
        names.filter(|name| shape.columns.iter().all(|new| new.name != *name)).collect();
    if lost.is_empty() {
        return Ok(());
    }

    let what = format!(
        "table {} has rows that the sink has not written, and the source has renamed or dropped \
         these columns since the table was created: {}",
        earlier.table,
        lost.join(", ")
    );
    let remedy = advice!("rename or drop those columns in the target too, then run {RESTART}");
    Err(stop(code::TABLE, what, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{identity, shape};

    #[test]
    fn a_table_with_rows_stops_the_sink_only_for_a_lost_name() {
        let earlier = shape("orders", identity("1"));
        let renamed = earlier.modified(|shape| shape.columns[1].name = "count".to_owned());

        assert_eq!(renames(&earlier, &renamed), [["n", "count"]]);
        assert!(check_filled_table(&earlier, &earlier).is_ok());

        let error = check_filled_table(&earlier, &renamed).unwrap_err();
        assert!(error.what.ends_with("created: n"), "{}", error.what);
    }
}
