//! Keeps a first copy from replacing data that is not the sink's, unless the operator consents.
//!
//! Highwater deletes only what it can prove that it created (rule R14). The operator's *consent* is the option
//! `overwrite`. It covers one act, so a restart that applies a pipeline file again cannot reuse it (rule R15).
//! With consent, the sink *adopts* the existing data.
//!
//! A shared store records the *rights* to its addresses under the connector's name. They outlive the
//! connector, so a new sink of the same name would inherit them. A `Succession` ends those that the plan has
//! not checked. A *takeover* is `--recover`, which recreates a lost pipeline.

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{ReplicateOptions, rejected};
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::Choice;

use super::settings::unusable;
use super::{CommandResult, StoreKind};
use crate::keyed::{KeyedStore, OwnPlaces, Table, has_position, start_over};

/// Whether the server has a plan's sink already.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SinkAge {
    /// Whatever the store has under the sink's name is from an earlier connector.
    New,
    Stored,
}

/// The pending step that ends an earlier connector's rights, before a new sink gets its name.
pub(super) struct Succession<S> {
    store: S,
    /// The tables whose addresses the plan has checked. Only their rights pass to the new sink.
    kept: Vec<Table>,
}

impl<S: KeyedStore> Succession<S> {
    /// Rejects a new sink whose name may be in use on another server. `tables` is `None` if the plan
    /// cannot list them. Returns `None` if no right has to end.
    pub(super) async fn plan(
        store: &mut S,
        tables: Option<&[Table]>,
        options: &ReplicateOptions,
    ) -> CommandResult<Option<Self>> {
        if !S::RECORDS_OWNERS {
            return Ok(None);
        }

        let state = store.state().await.map_err(unusable)?;
        if !options.overwrite && state.as_deref().is_some_and(has_position) {
            let what = "the target has the checkpoint of another connector with this name, which may \
                        be running on another server";
            let remedy = remedy![
                "give the pipeline or the destination another name; or, if that connector no longer \
                 exists, add ",
                Choice::Overwrite
            ];
            return Err(rejected(what, remedy));
        }

        // Without a list of tables, the consent covers all that the earlier connector has written.
        if tables.is_none() && has_consent(options) {
            return Ok(None);
        }
        Ok(Some(Self { store: store.clone(), kept: tables.unwrap_or_default().to_vec() }))
    }

    pub(super) async fn run(self) -> CommandResult<()> {
        start_over(self.store, &self.kept).await.map_err(unusable)
    }
}

/// Returns true if a restart applies a pipeline file again. Its `overwrite` does not cover the data that
/// has appeared since the first time.
const fn is_reapplied_file(options: &ReplicateOptions) -> bool {
    options.is_from_file && options.was_applied
}

const fn has_consent(options: &ReplicateOptions) -> bool {
    options.overwrite && !is_reapplied_file(options)
}

/// Returns the `tables` whose existing data the sink must adopt.
pub(super) async fn occupied_tables<K: StoreKind>(
    store: &mut K::Store,
    tables: &[Table],
    age: SinkAge,
    options: &ReplicateOptions,
) -> CommandResult<Vec<Table>> {
    let state = store.state().await.map_err(unusable)?;
    let own = OwnPlaces::parse(state.as_deref())
        .map_err(|what| rejected(&what, "give the destination another name"))?;

    // A stored sink without a state has committed nothing, so its consent still applies.
    let is_past_first_start =
        (age == SinkAge::Stored && state.is_some()) || is_reapplied_file(options);

    let mut occupied = Vec::new();
    for table in tables {
        if own.has(table) {
            continue;
        }
        if let Some(data) = K::existing_data(store, table).await.map_err(unusable)? {
            let what = conflict(&data, table);
            // A takeover sets `overwrite` only for the lost pipeline's own data. The store records
            // that as this connector's, so this data is foreign.
            if options.is_takeover {
                return Err(takeover_does_not_cover(&what));
            }
            if is_past_first_start {
                return Err(consent_has_ended(&what));
            }
            if !options.overwrite {
                return Err(consent_is_missing(&what));
            }
            occupied.push(table.clone());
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
    if has_consent(options) {
        return Ok(());
    }

    for table in tables {
        if let Some(data) = K::inherited_data(store, table).await.map_err(unusable)? {
            let what = conflict(&data, table);
            if is_reapplied_file(options) {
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

fn takeover_does_not_cover(what: &str) -> CommandError {
    let what = format!("{what}, and --recover replaces only the lost pipeline's own data");
    let remedy = remedy![
        "use the earlier names of the pipeline and the destination, choose other keys or indexes, or \
         delete that data; or add this destination after the recovery, with ",
        Choice::Overwrite
    ];
    rejected(&what, remedy)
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
