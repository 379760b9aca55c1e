//! Finds the objects that Highwater has created in a PostgreSQL target, and that a web role may use.
//!
//! The *web roles* `anon` and `authenticated` serve a public API. To *close* an object is to revoke the
//! grants that reach them. New objects are closed at their creation. Older open ones are only reported,
//! because an application may rely on the grant by now.

use std::collections::{BTreeMap, BTreeSet};

use super::CreationStore;
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::settings::Settings;
use crate::shared::sql::privileges::exposed_objects_query;
use crate::shared::types::Engine;

impl CreationStore<'_> {
    /// Returns the statement that closes each exposed object, by the object's name.
    pub(crate) async fn exposed_objects(
        &mut self,
        settings: &Settings,
    ) -> Result<BTreeMap<String, String>> {
        let mut exposed = BTreeMap::new();
        if settings.engine() != Engine::Postgres {
            return Ok(exposed);
        }
        let rows = self.target.query(&exposed_objects_query()).await?;
        if rows.is_empty() {
            return Ok(exposed);
        }

        // The rows have all exposed objects. Highwater's own are its bookkeeping tables, the copies that it
        // has created, and the objects in its ledger, which lists them by address (`CATALOG:OID`).
        let mappings = self.target.mappings(None).await?.into_iter();
        let mut copies: Vec<_> =
            mappings.filter(|it| it.is_created && !it.is_adopted).map(|it| it.table).collect();
        let mut addresses = BTreeSet::new();
        // The reverse pipeline of a cut-over adopts tables. Its records also list objects that the old
        // database has always had.
        if !settings.adopts_tables {
            let records = self.records().await?;
            addresses.extend(records.ledger.addresses().map(str::to_owned));
            copies.extend(records.managed.into_iter().map(|table| table.name));
        }

        let default_schema = self.target.default_schema().await?;
        let mut names = BTreeSet::new();
        for TableName { schema, table } in copies {
            names.insert([schema.unwrap_or_else(|| default_schema.clone()), table]);
        }

        // `schema` and `table` name the table to which the object belongs, as a sequence does.
        for [schema, table, address, name, revocation] in
            rows.into_iter().flat_map(<[String; 5]>::try_from)
        {
            if table.starts_with("highwater_")
                || addresses.contains(&address)
                || names.contains(&[schema, table])
            {
                exposed.insert(name, revocation);
            }
        }
        Ok(exposed)
    }
}
