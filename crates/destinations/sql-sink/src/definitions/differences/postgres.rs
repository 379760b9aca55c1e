//! Reads the items of a PostgreSQL database, and the dependencies between them.

use std::collections::BTreeMap;

use super::DefinitionInventory;
use crate::definitions::reader::{CatalogSession, decoded};
use crate::error::Result;

/// Lists the address of an object, and that of one that depends on it. What depends on a column also
/// depends on its relation. A view takes the place of the rule that holds its query.
const DEPENDENCIES: &str = "
    SELECT DISTINCT concat_ws(':', refclassid, refobjid, nullif(part, 0)),
        coalesce('pg_class'::regclass::oid || ':' || ev_class, concat_ws(':', classid, objid, nullif(objsubid, 0)))
    FROM pg_depend LEFT JOIN pg_rewrite r ON (r.tableoid, r.oid, rulename) = (classid, objid, '_RETURN'),
        unnest(ARRAY[0, refobjsubid]) part
    WHERE refobjid >= 16384 ORDER BY 1, 2";

/// Reads the database. Its policies get the names that `roles` has as `OLD=NEW,OLD=NEW`.
pub(super) async fn read(
    reader: &mut CatalogSession<'_>,
    roles: &str,
) -> Result<DefinitionInventory> {
    let sql = include_str!("postgres.sql").replace(":'roles'", &reader.literal(roles));
    let items = decoded(&reader.rows(&sql).await?.concat())?;
    let mut dependents = BTreeMap::<_, Vec<_>>::new();
    for row in reader.rows(DEPENDENCIES).await? {
        if let Ok([needed, dependent]) = <[String; 2]>::try_from(row) {
            dependents.entry(needed).or_default().push(dependent);
        }
    }
    Ok(DefinitionInventory { items, dependents, ..DefinitionInventory::default() })
}
