//! Rejects the tables without a primary key, if a MySQL target refuses to create them.

use highwater_database::{Service, TakesEffect};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::rejected;
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::{Choice, RETRY};
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Database, Engine, session_of};

use crate::checks::plan::obstacles::listed;

/// With this setting, MySQL gives such a table an invisible key, which meets the requirement.
const GENERATES_KEYS: &str = "sql_generate_invisible_primary_key";

/// Lists those settings about keys that are on. The last one is MariaDB's.
const ENABLED_SETTINGS: &str = "SHOW VARIABLES WHERE value = 'ON' AND variable_name IN \
    ('sql_generate_invisible_primary_key', 'sql_require_primary_key', 'innodb_force_primary_key')";

/// Fails if the target would reject the copies of the source's `keyless` tables.
pub(super) async fn check(target: &mut Database, keyless: &[String]) -> Result<(), CommandError> {
    if target.engine != Engine::MySql || keyless.is_empty() {
        return Ok(());
    }

    let rows = target.rows(ENABLED_SETTINGS).await?;
    let enabled: Vec<_> = rows.iter().filter_map(|row| row.first()).map(String::as_str).collect();
    let Some(&setting) = enabled.first() else { return Ok(()) };
    if enabled.contains(&GENERATES_KEYS) {
        return Ok(());
    }

    let what = format!(
        "the target has {setting} on, and these tables have no primary key: {}",
        safe(listed(keyless))
    );
    let start = remedy!["give them a key in the source, or leave them out with ", Choice::Tables];
    let remedy = match Service::detect(session_of(target)).await? {
        Some(service) => {
            let change = service.set(Engine::MySql, setting, "OFF", TakesEffect::AtOnce);
            remedy![start, format!("; or {change}; then {RETRY}")]
        }
        None => remedy![
            start,
            format!("; or run this SQL in the target as an administrator; then {RETRY}")
        ]
        .with_sql(vec![format!("SET GLOBAL {setting} = OFF;")]),
    };
    Err(rejected(&what, remedy))
}
