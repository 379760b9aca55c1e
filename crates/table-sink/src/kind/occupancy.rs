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

    let mut occupied = Vec::new();
    for table in tables {
        if own.has(&table) {
            continue;
        }
        if let Some(data) = K::existing_data(store, &table).await.map_err(unusable)? {
            require_consent(options, &table.name, &data)?;
            occupied.push(table);
        }
    }
    Ok(occupied)
}

fn require_consent(
    options: &ReplicateOptions,
    table: &str,
    data: &str,
) -> Result<(), CommandError> {
    let what =
        format!("the target already has {data}, which the copy of {table} would replace or remove");
    if !options.overwrite {
        let remedy = remedy![
            "choose other keys or indexes; or, to replace that data, add ",
            Choice::Overwrite
        ];
        return Err(rejected(&what, remedy));
    }

    // A restart applies a file again, although nobody has seen this data.
    if options.is_from_file && options.was_applied {
        let what = format!("{what}, and the file's overwrite: true has been used before");
        return Err(rejected(&what, "to replace that data, give the destination another name"));
    }
    Ok(())
}
