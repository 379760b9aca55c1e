//! Compares a command's connector with the stored one, whose secrets the command sees masked.

use highwater_connector::SourceKind;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::server::configs::{self, changed_keys};
use serde_json::Value;

use crate::model::intent::{PartDifference, PartIntent};
use crate::plan::defaults::for_whole_rows;
use crate::source::is_login_refused;
use crate::source::plan::SourceConfigBuilder;

/// Returns the part as unchanged if it differs only in a password whose stored value still logs in.
/// Otherwise reports the settings that are replaced.
pub(crate) async fn keep_valid_login(
    api: &dyn Server,
    kind: &dyn SourceKind,
    mut part: PartIntent,
    password_key: &str,
) -> PartIntent {
    let PartDifference::Changed(stored) = &part.difference else { return part };

    let mut changed = changed_keys(&part.config, stored, password_key);
    // Any other masked secret looks like a change too, which would restart the connector.
    if !changed.is_empty() && configs::is_stored(api, &part.config).await.unwrap_or(false) {
        part.difference = PartDifference::Same;
        return part;
    }

    if stored[password_key] != part.config[password_key] {
        let findings: Option<Vec<Value>> =
            configs::check(api, &part.name, stored, true).await.ok().flatten();
        if findings.is_none_or(|it| is_login_refused(kind, &it, password_key)) {
            changed.push(password_key);
        }
    }

    if changed.is_empty() {
        part.difference = PartDifference::Same;
    } else {
        api.operator().note(&format!("connector {}: replacing {}", part.name, changed.join(", ")));
    }
    part
}

/// Makes a `stored` source send whole rows, for a destination that cannot keep unchanged values.
pub(crate) fn require_whole_rows(
    plan: &mut SourceConfigBuilder,
    stored: Option<&serde_json::Value>,
) {
    let setting = for_whole_rows(
        plan.form,
        |key| stored?.get(key)?.as_str(),
        |key| plan.given.contains_key(key),
    );
    plan.given.extend(setting.map(|(key, value)| (key, value.into())));
}
