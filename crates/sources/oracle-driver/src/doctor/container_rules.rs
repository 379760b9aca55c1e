//! Rules for pluggable databases: they must be visible to the user (DOC-4), open, and set to reopen
//! after a restart (DOC-21).

use highwater_connector::{Finding, Severity};
use highwater_oracle::{Code, OracleError};

use super::RuleInput;
use super::codes::{ADVICE, stop};
use crate::containers::{Containers, Pdb};
use crate::grants::container_data;

pub(super) fn findings(input: &RuleInput<'_>) -> Vec<Finding> {
    let Some(containers) = &input.facts.containers else { return Vec::new() };
    let captured = containers.pdbs.iter().filter(|pdb| pdb.is_among(&input.settings.database.pdbs));
    let of_each = captured.flat_map(|pdb| [check_is_open(pdb), check_saved_state(input, pdb)]);
    of_each.chain([check_visible(input, containers)]).flatten().collect()
}

fn check_visible(input: &RuleInput<'_>, containers: &Containers) -> Option<Finding> {
    let database = &input.settings.database;
    let error = containers.check_named(&database.pdbs).err()?;
    let remedy = match containers.has_root {
        true => format!("correct cdc.database.pdbs, or run: {}", container_data(&database.user)),
        false => "correct cdc.database.pdbs, or connect to the root container as a common user"
            .to_owned(),
    };
    Some(stop(OracleError::new(Code::Topology, error.message, remedy)))
}

fn check_is_open(Pdb { name, is_open, .. }: &Pdb) -> Option<Finding> {
    let what = format!("pluggable database {name} is closed or restricted");
    let remedy = format!("ALTER PLUGGABLE DATABASE {name} OPEN FORCE;");
    (!is_open).then(|| stop(OracleError::new(Code::TransientDatabase, what, remedy)))
}

fn check_saved_state(input: &RuleInput<'_>, Pdb { name, .. }: &Pdb) -> Option<Finding> {
    let is_saved = input.facts.saved_states.as_ref()?.contains(name);
    let what = format!("pluggable database {name} has no saved state");
    let reason =
        "after an instance restart, the connector waits until the pluggable database is opened";
    let remedy = format!("ALTER PLUGGABLE DATABASE {name} SAVE STATE;");
    (!is_saved).then(|| Finding::new(Severity::Warning, ADVICE, what, reason, remedy))
}
