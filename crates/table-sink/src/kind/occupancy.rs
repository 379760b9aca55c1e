//! Keeps a first copy from replacing data that is not the sink's, unless the operator consents (rules
//! R14 and R15).

use highwater_control::error::CommandError;
use highwater_control::kind::{ReplicateOptions, rejected};
use highwater_control::remedy;
use highwater_control::remedy::Choice;

use super::settings::unusable;
use super::{CommandResult, StoreKind};
use crate::keyed::{KeyedStore as _, OwnPlaces, Table};

/// Returns the `tables` whose existing data the sink must adopt.
pub(super) async fn occupied_tables<K: StoreKind>(
    store: &mut K::Store,
    tables: Vec<Table>,
    options: &ReplicateOptions,
) -> CommandResult<Vec<Table>> {
    let state = store.state().await.map_err(unusable)?;
    let own = OwnPlaces::parse(state.as_deref())
        .map_err(|what| rejected(&what, "give the destination another name"))?;

    // A restart applies a file again, although nobody has seen the data that has appeared since.
    let has_run = state.is_some() || (options.is_from_file && options.was_applied);

    let mut occupied = Vec::new();
    for table in tables {
        if own.has(&table) {
            continue;
        }
        if let Some(data) = K::existing_data(store, &table).await.map_err(unusable)? {
            let what = conflict(&data, &table);
            if has_run {
                return Err(consent_has_ended(&what));
            }
            if !options.overwrite {
                return Err(consent_is_missing(&what));
            }
            occupied.push(table);
        }
    }
    Ok(occupied)
}

/// Rejects a new sink that would replace data under the rights of an earlier one with its name. Those
/// rights outlive their pipeline, after which an application may have written there.
pub(super) async fn check_inherited_data<K: StoreKind>(
    store: &mut K::Store,
    tables: &[Table],
    options: &ReplicateOptions,
) -> CommandResult<()> {
    let is_repeated = options.is_from_file && options.was_applied;
    if options.overwrite && !is_repeated {
        return Ok(());
    }

    for table in tables {
        if let Some(data) = K::inherited_data(store, table).await.map_err(unusable)? {
            let what = conflict(&data, table);
            if is_repeated {
                return Err(consent_has_ended(&what));
            }
            return Err(consent_is_missing(&what));
        }
    }
    Ok(())
}

fn conflict(data: &str, table: &Table) -> String {
    let name = &table.name;
    format!("the target already has {data}, which the copy of {name} would replace or remove")
}

fn consent_is_missing(what: &str) -> CommandError {
    let remedy =
        remedy!["choose other keys or indexes; or, to replace that data, add ", Choice::Overwrite];
    rejected(what, remedy)
}

fn consent_has_ended(what: &str) -> CommandError {
    let what = format!("{what}, and overwrite applies only to a destination's first start");
    let remedy = remedy![
        "choose other keys or indexes, or delete that data; or give the destination another name, \
         with ",
        Choice::Overwrite
    ];
    rejected(&what, remedy)
}
