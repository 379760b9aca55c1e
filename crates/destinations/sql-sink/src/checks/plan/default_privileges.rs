//! Names the roles to which a PostgreSQL target's default privileges give rows that the source protects.

use std::collections::BTreeSet;

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Database, Engine, Listed, TableName, TargetNames};

use crate::checks::plan::obstacles::listed;
use crate::shared::sql::privileges::reaches_web_role;

const ROW_SECURITY_TABLES: &str = "SELECT nspname, relname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE relrowsecurity";

/// Warns about those of the source's `tables` whose copies do not exist yet.
pub(crate) async fn warn_of_default_readers(
    operator: &dyn Operator,
    [source, target]: [&mut Database; 2],
    tables: &[Listed],
    names: &TargetNames,
) -> Result<(), CommandError> {
    if [source.engine, target.engine] != [Engine::Postgres; 2] {
        return Ok(());
    }

    // Each row has a schema and a role that may read its new tables. The schema is empty for the defaults
    // of the whole database. Grants that reach `anon` or `authenticated` are left out, because the sink
    // revokes them when it creates a table.
    let sql = format!(
        "SELECT nspname, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
         FROM pg_default_acl LEFT JOIN pg_namespace n ON n.oid = defaclnamespace, aclexplode(nullif(defaclacl, '{{}}'))
         WHERE pg_get_userbyid(defaclrole) = current_user AND defaclobjtype = 'r' AND grantee <> defaclrole
             AND privilege_type = 'SELECT' AND NOT {}",
        reaches_web_role("grantee")
    );
    let defaults: Vec<_> =
        target.rows(&sql).await?.into_iter().flat_map(<[String; 2]>::try_from).collect();
    if defaults.is_empty() {
        return Ok(());
    }

    let existing: BTreeSet<_> = target.tables().await?.into_iter().map(|it| it.name).collect();
    let selected: BTreeSet<_> =
        tables.iter().flat_map(|table| table.ancestors.iter().chain([&table.name])).collect();
    let mut readers = BTreeSet::new();
    let mut readable = BTreeSet::new();
    let protected = source.rows(ROW_SECURITY_TABLES).await?;
    for [schema, table] in protected.into_iter().flat_map(<[String; 2]>::try_from) {
        let table = TableName { schema, table };
        let copy = names.of(&table);
        if !selected.contains(&table) || existing.contains(&copy) {
            continue;
        }

        for [default_schema, role] in &defaults {
            if default_schema.is_empty() || *default_schema == copy.schema {
                readers.insert(role.clone());
                readable.insert(table.to_string());
            }
        }
    }

    if !readers.is_empty() {
        operator.warn(&safe(format!(
            "the target's default privileges let {} read the copies of these tables, which have row \
             security in the source: {}. To prevent that, change them with ALTER DEFAULT PRIVILEGES, or \
             REVOKE the grants on the copies",
            listed(&Vec::from_iter(readers)),
            listed(&Vec::from_iter(readable))
        )));
    }
    Ok(())
}
