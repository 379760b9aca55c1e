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
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::PASSWORD;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::operator::{Event, Operator};
use highwater_pipeline_traits::remedy::{RETRY, Remedy};
use highwater_pipeline_traits::server::status::warnings;
use highwater_pipeline_traits::server::watch::Watch;
use highwater_pipeline_traits::server::{Server, configs};
use highwater_pipeline_traits::text::plain;
use serde_json::Value;

use self::findings::FindingsReview;
use self::plan::{EXCLUDED_COLUMNS, SourceConfigBuilder};

pub(crate) use findings::is_login_refused;
pub use plan::SourceRequest;
pub use replica_identity::{consents_to_identity, may_lack_identity};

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
    let password_key = plan.key(PASSWORD);
    let with_password = Remedy::password(plan.form.password_variable(), "the password");
    if stored.is_none() {
        enable_recovery(api, plan).await?;
    }

    loop {
        let config = Value::from(plan.config(stored)?);
        let review = match review_config(api, plan, &config, stored).await {
            // A source that requires a password does not try to log in without one.
            Err(error) if config[password_key].is_null() && error.is_about(password_key) => {
                if !operator.can_prompt() {
                    return Err(error.remedy(with_password));
                }
                ask_password(operator, plan, &config)?;
                continue;
            }
            review => review?,
        };

        let needs_password = is_login_refused(kind, &review.findings, password_key);
        if needs_password && !plan.given.contains_key(password_key) && operator.can_prompt() {
            ask_password(operator, plan, &config)?;
            continue;
        }

        let next = if needs_password { with_password } else { review.next_step(kind) };
        plan.left_out = report_and_require_ready(operator, &review, stored, next)?;
        if plan.excludes_tables && !kind.is_queryable() {
            operator.warn("the names of --exclude-tables cannot be confirmed, and a mistyped table is captured");
        }
        if let Some(stored) = stored {
            Box::pin(consequences::report(api, plan, stored, &config)).await;
        }
        return Ok(config);
    }
}

fn ask_password(
    operator: &dyn Operator,
    plan: &mut SourceConfigBuilder,
    config: &Value,
) -> Result<(), CommandError> {
    let prompt = format!("Password for user {}:", plain(&config[plan.key("database.user")]));
    let key = plan.key(PASSWORD);
    plan.given.insert(key.to_owned(), operator.ask_password(&prompt)?.into());
    Ok(())
}

/// Has the server check a configuration against the database, for every entry point.
async fn review_config(
    api: &dyn Server,
    plan: &SourceConfigBuilder,
    config: &Value,
    stored: Option<&Value>,
) -> Result<FindingsReview, CommandError> {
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
    Ok(review)
}

/// Reports the findings, and fails with the `next` step if one is an error. Returns the sentences about
/// the selected tables and columns that are not delivered.
fn report_and_require_ready(
    operator: &dyn Operator,
    review: &FindingsReview,
    stored: Option<&Value>,
    next: Remedy,
) -> Result<Vec<String>, CommandError> {
    operator.report(Event::Findings(&review.findings));
    review.report_deletes(operator);
    review.report_extension_tables(operator);
    review.require_ready(stored, next)?;
    if stored.is_none() {
        review.report_unlimited_wal(operator);
    }
    Ok(review.report_left_out(operator))
}

/// Lets a new source recover by itself, unless the operator has decided or the source cannot.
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
    let review = review_config(api, plan, config, stored).await?;
    let mut next = Remedy::from(RETRY);
    if review.has_foreign_position(plan.form.kind()) {
        next = next.then(Remedy::either(
            ". If the pipeline's data folder was lost, give its file to highwater run or \
             highwater pipeline apply with --recover",
            ". Or choose another name",
        ));
    }

    report_and_require_ready(api.operator(), &review, stored, next)?;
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
