//! Rules for missing privileges (DOC-4) and for checks that could not run.

use highwater_connector::{Finding, Severity};
use highwater_oracle::Code;

use super::RuleInput;
use super::codes::{NOT_EXAMINED, STOPS};
use crate::grants::{Grant, Grantee, OF_DOCTOR, OF_TABLES, PACKAGES};
use crate::statement::joined;

pub(super) fn findings(case: &RuleInput<'_>) -> Vec<Finding> {
    let (of_doctor, of_task) = case.facts.denied.iter().partition(|view| OF_DOCTOR.contains(view));
    let views = |views: Vec<&'static str>| views.into_iter().map(Grant::View);
    let needed = views(of_task).chain(packages(case)).chain(privileges(case, &["LOGMINING"]));
    let refused = Code::Privilege.text();
    let entering = &["SET CONTAINER"][..usize::from(case.facts.is_cdb_root())];
    let reading = privileges(case, &[&OF_TABLES[..], entering].concat());
    let unread =
        "snapshots fail unless access to each table was granted individually, in each container";
    let found = [
        lacking(case, (Severity::Error, refused, STOPS), needed.collect()),
        lacking(case, (Severity::Warning, refused, unread), reading),
        lacking(
            case,
            (Severity::Warning, NOT_EXAMINED, "some advisory checks are skipped"),
            views(of_doctor).collect(),
        ),
        unanswered(&case.facts.failures),
    ];
    found.into_iter().flatten().collect()
}

fn packages(case: &RuleInput<'_>) -> Vec<Grant> {
    let needed = &PACKAGES[..if case.settings.builds.is_some() { 2 } else { 1 }];
    missing(needed, case.facts.packages.as_deref()).map(Grant::Package).collect()
}

fn privileges(case: &RuleInput<'_>, needed: &[&'static str]) -> Vec<Grant> {
    missing(needed, case.facts.privileges.as_deref()).map(Grant::Privilege).collect()
}

fn missing(needed: &[&'static str], held: Option<&[String]>) -> impl Iterator<Item = &'static str> {
    needed
        .iter()
        .copied()
        .filter(move |name| held.is_some_and(|held| !held.iter().any(|it| it == name)))
}

fn lacking(
    case: &RuleInput<'_>,
    (severity, code, reason): (Severity, &'static str, &str),
    grants: Vec<Grant>,
) -> Option<Finding> {
    let user = &case.settings.database.user;
    // `V$DATABASE` may itself be denied. The user's name then decides.
    let is_common = case.facts.database.as_ref().map_or(user.contains("##"), |it| it.is_cdb_root);
    let grantee = Grantee { user, platform: case.facts.platform, is_common };
    let what = format!("user {user} lacks {}", joined(&grants, ", "));
    let remedy = joined(grants.iter().map(|grant| grantee.sql(*grant)), "\n");
    (!grants.is_empty()).then(|| Finding::new(severity, code, what, reason, remedy))
}

fn unanswered(failures: &[String]) -> Option<Finding> {
    let what = format!("some checks could not be run: {}", failures.join("; "));
    let remedy =
        "run highwater oracle check --file FILE, which has a longer timeout than the server";
    let reason = "there may be more problems than are listed";
    (!failures.is_empty())
        .then(|| Finding::new(Severity::Warning, NOT_EXAMINED, what, reason, remedy))
}
