//! Checks the source connector of a pipeline.
//!
//! `plan` derives its configuration from a request, and `findings` interprets the server's checks of it.
//! `lists` keeps what an earlier run has hidden, and `sharing` what other readers need.
//! `consequences` reports what a change means for them. `replica_identity` prepares tables without a key.

pub(crate) mod consequences;
mod findings;
pub(crate) mod lists;
pub(crate) mod plan;
pub(crate) mod replica_identity;
pub(crate) mod sharing;
pub(crate) mod spelling;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::HashSet;

use highwater_connector::RECOVERY_POLICY;
use highwater_control::connector::PASSWORD;
use highwater_control::error::CommandError;
use highwater_control::internal::Client;
use highwater_control::operator::Event;
use highwater_control::remedy::{RETRY, Remedy};
use highwater_control::server::Server;
use highwater_control::server::configs;
use highwater_control::server::status::warnings;
use highwater_control::server::watch::Watch;
use highwater_control::text::plain;
use serde_json::Value;

use self::findings::FindingsReview;
use self::plan::{EXCLUDED_COLUMNS, SourceConfigBuilder};

pub(crate) use findings::is_login_refused;
pub use plan::SourceRequest;

/// Items for Highwater's other crates. They can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use super::replica_identity::{consents_to_identity, may_lack_identity};
}

/// The value of `recovery.policy` that a new pipeline gets.
pub(crate) const DEFAULT_POLICY: &str = "safe";

/// The setting with which a source replaces a slot that it does not know.
pub(crate) const ADOPT: &str = "slot.adopt";

/// Builds the source connector's configuration, and has the server check it against the database.
/// Prompts for a password if the database requires one. Creates nothing.
pub(crate) async fn checked_config(
    api: &dyn Server,
    plan: &mut SourceConfigBuilder,
    stored: Option<&Value>,
) -> Result<Value, CommandError> {
    let operator = api.operator();
    let kind = plan.form.kind();
    let [password_key, user_key] = [PASSWORD, "database.user"].map(|common| plan.key(common));
    let with_password = Remedy::password(plan.form.password_variable(), "the password");
    if stored.is_none() {
        enable_recovery(api, plan).await?;
    }

    loop {
        let config = Value::from(plan.config(stored)?);
        // An earlier pattern may match nothing today, after a rename, and must not count as mistyped.
        let mut proposed = config.clone();
        let added = plan.new_exclusions(stored);
        if !added.is_empty() {
            proposed[EXCLUDED_COLUMNS] = added.join(",").into();
        }

        let checked = configs::check(api, &plan.name, &proposed, true).await;
        // A source that requires a password does not try to log in without one.
        let lacks_password = config[password_key].is_null()
            && checked.as_ref().is_err_and(|error| error.is_about(password_key));
        let findings = match checked {
            Err(_) if lacks_password && operator.can_prompt() => Vec::new(),
            Err(error) if lacks_password => return Err(error.remedy(with_password)),
            checked => checked?.unwrap_or_default(),
        };
        let review = FindingsReview::of(api.operator(), plan, &proposed, stored, findings)?;
        if review.is_busy {
            operator.report(Event::SourceBusy);
        }

        let needs_password =
            lacks_password || is_login_refused(kind, &review.findings, password_key);
        if needs_password && !plan.given.contains_key(password_key) && operator.can_prompt() {
            let prompt = format!("Password for user {}:", plain(&config[user_key]));
            plan.given.insert(password_key.to_owned(), operator.ask_password(&prompt)?.into());
            continue;
        }

        operator.report(Event::Findings(&review.findings));
        let next = if needs_password { with_password } else { review.next_step(kind) };
        review.report_extension_tables(operator);
        review.report_tls_fallback(operator);
        review.require_ready(stored, next)?;
        plan.left_out = review.report_left_out(operator);
        review.report_deletes(operator);
        if plan.excludes_tables && !kind.is_queryable() {
            operator.warn("the names of --exclude-tables cannot be confirmed, and a mistyped table is captured");
        }
        if let Some(stored) = stored {
            Box::pin(consequences::report(api, plan, stored, &config)).await;
        }
        return Ok(config);
    }
}

/// Lets a new source recover by itself, unless the operator has decided or the server cannot.
async fn enable_recovery(
    api: &dyn Server,
    plan: &mut SourceConfigBuilder,
) -> Result<(), CommandError> {
    let class = plan.config(None)?.get("connector.class").map(plain).unwrap_or_default();
    if Client::new(api).plugin_has_key(&class, RECOVERY_POLICY).await {
        plan.given.entry(RECOVERY_POLICY).or_insert_with(|| DEFAULT_POLICY.into());
    }
    Ok(())
}

/// Has the server check a complete configuration against the database. Creates nothing.
pub(crate) async fn check_connector(
    api: &dyn Server,
    plan: &SourceConfigBuilder,
    config: &Value,
    stored: Option<&Value>,
) -> Result<(), CommandError> {
    // An earlier pattern may match nothing today, after a rename, and must not count as mistyped.
    let mut proposed = config.clone();
    let added = plan.new_exclusions(stored);
    if !added.is_empty() {
        proposed[EXCLUDED_COLUMNS] = added.join(",").into();
    }

    let findings = configs::check(api, &plan.name, &proposed, true).await?.unwrap_or_default();
    let review = FindingsReview::of(api.operator(), plan, &proposed, stored, findings)?;
    if review.is_busy {
        api.operator().report(Event::SourceBusy);
    }

    review.report_deletes(api.operator());
    review.report_extension_tables(api.operator());
    review.report_tls_fallback(api.operator());
    if review.has_foreign_position(plan.form.kind()) {
        let advice = ". If the pipeline's data folder was lost, give its file to highwater run or \
                      highwater pipeline apply with --recover";
        review.require_ready(stored, highwater_control::remedy![RETRY, advice])?;
    }

    review.require_ready(stored, RETRY.into())?;
    review.report_left_out(api.operator());
    if stored.is_none() {
        review.report_other_warnings(api.operator());
    }
    Ok(())
}

/// Reports a connector's current warnings, except those in `seen`.
pub async fn report_new_warnings(api: &dyn Server, name: &str, seen: &HashSet<String>) {
    let status = Watch::new(api, name).status().await.unwrap_or_default();
    for note in warnings(&status).into_iter().filter(|note| !seen.contains(*note)) {
        api.operator().warn(note);
    }
}
