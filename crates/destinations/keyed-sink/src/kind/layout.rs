//! Gives each table of a plan its address in the store, or rejects the plan. No I/O.
//!
//! An *address* is an index, or a form of keys such as `order:{id}`. A plan is rejected if a table has no key
//! or no valid address, or if the rows of two tables could replace each other.

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::rejected;

use super::catalog::PlannedTable;
use super::settings::invalid;
use super::{CommandResult, Contents, StoreKind};
use crate::keyed::{KeyedStore as _, Table};

const LISTED_TABLES: usize = 10;

/// Returns the copy of each planned table, in the same order.
pub(super) fn place_tables<K: StoreKind>(
    store: &K::Store,
    planned: &[PlannedTable],
    contents: Contents,
) -> CommandResult<Vec<Table>> {
    require_keys::<K>(planned)?;

    let only_invalidates = contents == Contents::Nothing;
    let mut tables: Vec<Table> = Vec::new();
    for PlannedTable { source, name, fields, masked_key, .. } in planned {
        if only_invalidates && let Some(column) = masked_key {
            let what = format!(
                "column {column} is part of the key of {source}, so with its mask no key of the \
                 application would be deleted"
            );
            return Err(rejected(&what, "remove that mask; this destination stores no values"));
        }

        let address = store.locate(name, fields).map_err(|reason| {
            address_error::<K>(&format!("table {source} has no valid place: {reason}"))
        })?;
        // One key of a cache may well depend on several tables.
        if !only_invalidates
            && let Some(other) = tables.iter().find(|other| other.address.overlaps(&address))
        {
            return Err(address_error::<K>(&format!(
                "the rows of {} and {name} could replace each other in {}",
                other.name,
                K::location(store, name).unwrap_or_default()
            )));
        }
        tables.push(Table::new(name.clone(), fields.clone(), address));
    }

    K::check_tables(store, &tables).map_err(|problem| invalid(&[problem]))?;
    Ok(tables)
}

fn require_keys<K: StoreKind>(planned: &[PlannedTable]) -> CommandResult<()> {
    let keyless = planned.iter().filter(|table| !table.fields.iter().any(|field| field.is_key));
    let keyless: Vec<_> = keyless.map(|table| table.source.as_str()).collect();
    if keyless.is_empty() {
        return Ok(());
    }

    let mut names = keyless[..keyless.len().min(LISTED_TABLES)].join(", ");
    if keyless.len() > LISTED_TABLES {
        names = format!("{names} and {} more", keyless.len() - LISTED_TABLES);
    }
    let what =
        format!("{} needs a key for each row, and there is none in {names}", K::PROFILE.product);
    Err(rejected(&what, "add a primary key, or leave the table out of this destination's tables"))
}

/// Returns an error that points to the setting with the store's templates.
fn address_error<K: StoreKind>(what: &str) -> CommandError {
    // Each pair has a key of the pipeline file, and the connector setting that it stands for.
    let file_keys = K::form().file_keys;
    match file_keys.iter().find(|(file_key, _)| matches!(*file_key, "keys" | "indexes")) {
        Some((file_key, key)) => {
            let remedy =
                format!("change {file_key}, which is the setting {key}; or leave the table out");
            rejected(what, remedy).about_keys([*key])
        }
        None => rejected(what, "rename the table for this destination, or leave it out"),
    }
}
