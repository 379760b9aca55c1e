//! Gives each table of a plan its address in the store, or rejects the plan. No I/O.

use highwater_control::error::CommandError;
use highwater_control::kind::rejected;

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

    let mut tables: Vec<Table> = Vec::new();
    for PlannedTable { source, name, fields, masked_key, .. } in planned {
        if let (Some(column), Contents::Nothing) = (masked_key, contents) {
            let what = format!(
                "column {column} is part of the key of {source}, so with its mask no key of the \
                 application would be deleted"
            );
            return Err(rejected(&what, "remove that mask; this destination stores no values"));
        }

        let address = store.locate(name, fields).map_err(|reason| {
            about_places::<K>(&format!("table {source} has no valid place: {reason}"))
        })?;
        // One key of a cache may well depend on several tables.
        let earlier = tables.iter().find(|other| other.address.overlaps(&address));
        if let (Some(other), false) = (earlier, contents == Contents::Nothing) {
            return Err(about_places::<K>(&format!(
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
fn about_places<K: StoreKind>(what: &str) -> CommandError {
    let file_keys = K::form().file_keys;
    match file_keys.iter().find(|(member, _)| matches!(*member, "keys" | "indexes")) {
        Some((member, key)) => {
            let remedy =
                format!("change {member}, which is the setting {key}; or leave the table out");
            rejected(what, remedy).about_keys([*key])
        }
        None => rejected(what, "rename the table for this destination, or leave it out"),
    }
}
