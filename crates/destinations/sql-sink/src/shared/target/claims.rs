//! Stores and reads the evidence on which a sink may claim an existing table (rule R14).
//!
//! An *offer* lets a sink claim one table once. An apply stores offers for the tables that it has
//! checked, and the sink deletes each when it first writes the table.

use std::collections::BTreeMap;

use highwater_connector::Generation;
use serde::{Deserialize, Serialize};

use super::Target;
use super::other_writers::spellings;
use crate::error::Result;
use crate::shared::evolve::TableMapping;
use crate::shared::record::{TableName, source_table};
use crate::shared::sql::bookkeeping::{
    OFFSETS, RowContents, RowGroup, RowKey, SingleRow, StoredRow, TABLES, joined_mappings,
};
use crate::shared::sql::{MARKER, SinkDialect as _, Table, literal};
use crate::shared::types::Engine;

/// The condition under which a sink may claim a table. A later variant allows more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Offer {
    /// The table had rows at an apply, and no consent covered them.
    Withheld,
    /// The table was empty at an apply, and must still be empty.
    Empty,
    /// An operator has agreed that the source replaces the table's rows.
    Rows,
    /// The sink wrote the table before its offsets were reset.
    Own,
}

/// One sink's unused offers.
#[derive(Default)]
pub(crate) struct Offers {
    by_name: BTreeMap<String, Offer>,
    default_schema: String,
    ignores_case: bool,
    /// Whether an apply has checked the target. Otherwise the sink is a plain connector.
    pub(crate) is_planned: bool,
    /// Whether an apply has stored offers. Releases up to 0.6.0 stored none.
    pub(crate) has_offers: bool,
    /// Whether an operator has let the sink overwrite a database that was cut over.
    pub(crate) is_exempt: bool,
}

impl Offers {
    /// Returns the names under which a table has offers.
    fn names_of(&self, table: &TableName) -> impl Iterator<Item = String> {
        let exact = spellings(table, &self.default_schema).into_iter().map(|it| it.to_string());
        let mut names: Vec<_> = exact.collect();
        if self.ignores_case {
            names.extend(names.clone().iter().map(|name| name.to_lowercase()));
        }
        names.into_iter().filter(|name| self.by_name.contains_key(name))
    }

    pub(crate) fn get(&self, table: &TableName) -> Option<Offer> {
        self.names_of(table).filter_map(|name| self.by_name.get(&name).copied()).max()
    }
}

impl Target {
    pub(crate) async fn offers(&mut self) -> Result<Offers> {
        let flags = [SingleRow::Planned, SingleRow::SchemaCopy, SingleRow::Exempt];
        let sql = format!(
            "SELECT {} FROM {TABLES} WHERE connector = {} AND ({} OR target_table IN ({}))",
            StoredRow::COLUMNS,
            literal(&self.connector),
            RowGroup::Offers.condition(),
            flags.map(SingleRow::literal).join(", ")
        );

        let mut offers = Offers::default();
        for row in StoredRow::parse_all(self.query(&sql).await?) {
            match row.contents {
                RowContents::Note(RowKey::Offer(table), json) => {
                    offers.by_name.extend(serde_json::from_str(&json).ok().map(|it| (table, it)));
                }
                RowContents::Note(RowKey::Single(SingleRow::Exempt), json) => {
                    offers.is_exempt = json != "[]";
                }
                RowContents::Note(RowKey::Single(SingleRow::Planned), _) => {
                    offers.is_planned = true;
                    offers.has_offers = true;
                }
                // The pipelines of releases up to 0.6.0 have only the note of their schema copy.
                RowContents::Note(..) => offers.is_planned = true,
                _ => {}
            }
        }

        if !offers.by_name.is_empty() {
            offers.default_schema = self.default_schema().await?;
            offers.ignores_case = self.engine() == Engine::MySql;
        }
        Ok(offers)
    }

    /// Stores an offer for the table with this printed name.
    pub(crate) async fn store_offer(&mut self, table: String, offer: Offer) -> Result<()> {
        let json = serde_json::to_string(&offer).unwrap_or_default();
        self.store_row(&RowKey::Offer(table), &json).await
    }

    /// Deletes the offers of a table that the sink has claimed.
    pub(crate) async fn use_offer(&mut self, offers: &mut Offers, table: &TableName) -> Result<()> {
        for name in Vec::from_iter(offers.names_of(table)) {
            offers.by_name.remove(&name);
            let key = RowKey::Offer(name);
            self.write_row(&key, None, vec![self.row_deletion(&key).into()]).await?;
        }
        Ok(())
    }

    /// Offers the tables that a sink's settings name, unless the sink has run before (rule R15).
    pub(crate) async fn offer_at_first_start(&mut self, tables: &[String]) -> Result<()> {
        let sql = format!("SELECT 1 FROM {OFFSETS} WHERE connector = {}", literal(&self.connector));
        if tables.is_empty() || !self.query(&sql).await?.is_empty() {
            return Ok(());
        }

        for table in tables {
            self.store_offer(table.clone(), Offer::Rows).await?;
        }
        Ok(())
    }

    /// Keeps the claims on the tables without a mapping, before a reset deletes their other rows.
    pub(super) async fn offer_own_tables(&mut self) -> Result<()> {
        let sql = format!(
            "SELECT {} FROM {TABLES} WHERE connector = {}",
            StoredRow::COLUMNS,
            literal(&self.connector)
        );
        let rows = StoredRow::parse_all(self.query(&sql).await?);
        let mappings = joined_mappings(&rows).into_values();
        let mapped: Vec<_> = mappings
            .filter_map(|json| serde_json::from_str(&json).ok())
            .map(|mapping: TableMapping| mapping.table.to_string())
            .collect();

        for table in rows.iter().filter_map(|row| written_table(&row.contents)) {
            if !mapped.contains(table) {
                self.store_offer(table.clone(), Offer::Own).await?;
            }
        }
        Ok(())
    }

    /// Lists the tables that the sink needs and may not claim.
    pub(crate) async fn unclaimed_tables(&mut self) -> Result<Vec<TableName>> {
        let stops = self.defects().await?.into_values().filter_map(|state| state.stop);
        let mut tables: Vec<_> = stops.map(|stop| stop.claim.table).collect();

        let offers = self.offers().await?;
        let offered = offers.by_name.keys().map(|name| source_table(name));
        tables.extend(offered.filter(|table| offers.get(table) == Some(Offer::Withheld)));
        Ok(tables)
    }

    /// Returns a text that differs for a later table of the same name.
    pub(crate) async fn incarnation(&mut self, table: &Table) -> Result<String> {
        match self.engine() {
            Engine::Postgres => Ok(table.marker.table.clone()),
            Engine::MySql => {
                let sql = super::mysql_catalog::creation_time(&table.name);
                Ok(self.query(&sql).await?.concat().concat())
            }
        }
    }

    /// Appends a new marker to the comment of a MySQL table. That commits an open transaction.
    pub(crate) async fn mark(&mut self, table: &TableName) -> Result<Table> {
        let own = self.query(&super::mysql_catalog::comment(table)).await?.concat().concat();
        let comment = format!("{own} {MARKER}{}", Generation::mint());
        let sql = format!(
            "ALTER TABLE {} COMMENT = {}",
            Engine::MySql.qualified(table),
            literal(comment.trim_start())
        );
        self.define(table, &sql, |table| !table.marker.table.is_empty()).await
    }

    /// Returns the OIDs of the PostgreSQL tables of which `table` is a partition.
    pub(crate) async fn ancestors(&mut self, table: &TableName) -> Result<Vec<String>> {
        if self.engine() != Engine::Postgres {
            return Ok(Vec::new());
        }

        let oid = format!("to_regclass({})", literal(&Engine::Postgres.qualified(table)));
        let sql =
            format!("SELECT relid::oid FROM pg_partition_ancestors({oid}) WHERE relid <> {oid}");
        Ok(self.query(&sql).await?.concat())
    }
}

/// Returns the name of the table that a row shows its sink to have written.
pub(crate) fn written_table(contents: &RowContents) -> Option<&String> {
    match contents {
        RowContents::Registration(registration) => Some(&registration.table),
        RowContents::Note(RowKey::State(table), json) => {
            super::TableState::parse(json).is_written.then_some(table)
        }
        _ => None,
    }
}

/// Returns the table that a row shows its sink to need, and to be unable to claim.
pub(crate) fn awaited_table(contents: &RowContents) -> Option<TableName> {
    let RowContents::Note(RowKey::State(_), json) = contents else { return None };
    Some(super::TableState::parse(json).stop?.claim.table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offer_covers_one_table_under_each_of_its_spellings() {
        let offers = |ignores_case| Offers {
            by_name: [("shop.notes".to_owned(), Offer::Rows)].into(),
            default_schema: "shop".to_owned(),
            ignores_case,
            ..Offers::default()
        };
        let name = |schema: Option<&str>, table: &str| TableName {
            schema: schema.map(str::to_owned),
            table: table.to_owned(),
        };

        assert_eq!(offers(false).get(&name(None, "notes")), Some(Offer::Rows));
        assert_eq!(offers(false).get(&name(Some("shop"), "notes")), Some(Offer::Rows));
        assert_eq!(offers(false).get(&name(Some("sales"), "notes")), None);
        assert_eq!(offers(false).get(&name(None, "Notes")), None);
        assert_eq!(offers(true).get(&name(None, "Notes")), Some(Offer::Rows));
    }
}
