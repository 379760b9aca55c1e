//! Rules for missing privileges (DOC-4) and for checks that could not run.

use highwater_connector::{Finding, Severity};
use highwater_oracle::Code;

use super::RuleInput;
use super::codes::{NOT_EXAMINED, STOPS};
use crate::grants::{DOCTOR_VIEWS, Grant, Grantee, PACKAGES, TABLE_PRIVILEGES};
use crate::statement::joined;

pub(super) fn findings(input: &RuleInput<'_>) -> Vec<Finding> {
    let (of_doctor, of_task) =
        input.facts.denied.iter().partition(|view| DOCTOR_VIEWS.contains(view));
    let views = |views: Vec<&'static str>| views.into_iter().map(Grant::View);
    let needed = views(of_task).chain(packages(input)).chain(privileges(input, &["LOGMINING"]));
    let privilege_code = Code::Privilege.text();

    // SET CONTAINER is needed only when connected to the root container.
    let container_privilege = &["SET CONTAINER"][..usize::from(input.facts.is_cdb_root())];
    let missing_for_snapshots =
        privileges(input, &[&TABLE_PRIVILEGES[..], container_privilege].concat());
    let snapshot_reason =
        "snapshots fail unless access to each table was granted individually, in each container";

    let found = [
        missing_grants_finding(input, (Severity::Error, privilege_code, STOPS), needed.collect()),
        missing_grants_finding(
            input,
            (Severity::Warning, privilege_code, snapshot_reason),
            missing_for_snapshots,
        ),
        missing_grants_finding(
            input,
            (Severity::Warning, NOT_EXAMINED, "some advisory checks are skipped"),
            views(of_doctor).collect(),
        ),
        failed_checks_finding(&input.facts.failures),
    ];
    found.into_iter().flatten().collect()
}

fn packages(input: &RuleInput<'_>) -> Vec<Grant> {
    // The second package, DBMS_LOGMNR_D, is needed only for dictionary builds.
    let needed = &PACKAGES[..if input.settings.builds.is_some() { 2 } else { 1 }];
    missing(needed, input.facts.packages.as_deref()).map(Grant::Package).collect()
}

fn privileges(input: &RuleInput<'_>, needed: &[&'static str]) -> Vec<Grant> {
    missing(needed, input.facts.privileges.as_deref()).map(Grant::Privilege).collect()
}

/// Returns the `needed` names that are not `held`, or none if `held` could not be read.
fn missing(needed: &[&'static str], held: Option<&[String]>) -> impl Iterator<Item = &'static str> {
    needed
        .iter()
        .copied()
        .filter(move |name| held.is_some_and(|held| !held.iter().any(|it| it == name)))
}

fn missing_grants_finding(
    input: &RuleInput<'_>,
    (severity, code, reason): (Severity, &'static str, &str),
    grants: Vec<Grant>,
) -> Option<Finding> {
    let user = &input.settings.database.user;
    // `V$DATABASE` may itself be denied. The user's name then decides.
    let is_common = input.facts.database.as_ref().map_or(user.contains("##"), |it| it.is_cdb_root);
    let grantee = Grantee { user, platform: input.facts.platform, is_common };
    let what = format!("user {user} lacks {}", joined(&grants, ", "));
    let remedy = joined(grants.iter().map(|grant| grantee.sql(*grant)), "\n");
    (!grants.is_empty()).then(|| Finding::new(severity, code, what, reason, remedy))
}

fn failed_checks_finding(failures: &[String]) -> Option<Finding> {
    let what = format!("some checks could not be run: {}", failures.join("; "));
    let remedy =
        "run highwater oracle check --file FILE, which has a longer timeout than the server";
    let reason = "there may be more problems than are listed";
    (!failures.is_empty())
        .then(|| Finding::new(Severity::Warning, NOT_EXAMINED, what, reason, remedy))
}
