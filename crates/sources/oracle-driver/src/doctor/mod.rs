//! `highwater doctor` for Oracle. It gathers facts with one query per view, and pure functions
//! check them. It may use the modules at the crate root except `driver` and `session`.

mod codes;
mod container_rules;
mod database_rules;
mod facts;
mod grant_rules;
mod hazards;
mod inquiry;
mod redo_rules;
mod table_rules;
mod tables;

use std::time::{Duration, Instant};

use highwater_connector::Finding;
use highwater_oracle::SessionError;
use highwater_oracle::position::Position;
use highwater_oracle::settings::Settings;

use crate::link::{Link, Login};
use facts::Facts;
pub(crate) use hazards::hazards;
use inquiry::Inquiry;

/// The input of the doctor's rules.
struct RuleInput<'a> {
    settings: &'a Settings,
    stored: Option<&'a Position>,
    facts: Facts,
}

/// Checks the database and returns the doctor's findings. Implements
/// [`Sessions::examine`](highwater_oracle::Sessions::examine).
pub(crate) fn examine(
    mut login: Login,
    settings: &Settings,
    stored: Option<&Position>,
    time_limit: Duration,
) -> Result<Vec<Finding>, SessionError> {
    let deadline = Instant::now() + time_limit;
    login.queries.timeout = time_limit;
    let facts = Facts::gather(Inquiry::new(Link::open(&login)?, deadline), settings);
    let input = RuleInput { settings, stored, facts };
    let rules = [
        grant_rules::findings,
        database_rules::findings,
        container_rules::findings,
        redo_rules::findings,
        table_rules::findings,
        column_findings,
    ];
    Ok(rules
        .iter()
        .flat_map(|rule| rule(&input))
        .chain(input.facts.hazards.iter().cloned())
        .collect())
}

fn column_findings(input: &RuleInput<'_>) -> Vec<Finding> {
    crate::definitions::findings(input.settings, input.facts.definitions.as_deref())
}
