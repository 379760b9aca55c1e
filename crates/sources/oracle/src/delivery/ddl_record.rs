//! Builds the records for TRUNCATE and other DDL statements. These records contain no row data
//! (rule R2).

use std::sync::Arc;

use highwater_cdc::schema::SchemaChange;
use highwater_cdc::{Change, Op, Origin};
use highwater_connector::{Position, SourceRecord};

use super::image::RowImage;
use super::output::Delivery;
use super::position_text;
use super::source::{Source, Transaction};
use crate::schema::Layouts;
use crate::{OracleError, RedoPoint, TableName, TransactionKey};

/// The effect of a DDL statement on a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DdlEffect {
    /// The table was truncated.
    Truncated,
    /// The table was created, altered or dropped.
    Defined,
}

/// A DDL statement on a captured table, with the information needed to build its records.
#[derive(Clone, Copy, Debug)]
pub struct DdlEvent<'a> {
    /// Redo position of the DDL row.
    pub at: RedoPoint,
    /// The transaction of the DDL.
    pub transaction: TransactionKey,
    /// Time of the row, in microseconds since 1970.
    pub time_us: i64,
    /// The user who ran the DDL, if the redo records it.
    pub user: Option<&'a str>,
    /// The table that the DDL statement affects.
    pub table: &'a Arc<TableName>,
    /// The table layout version to use for the DDL record. It is the version after the DDL, or the
    /// last version if the table no longer exists.
    pub version: u32,
    /// The effect on the table.
    pub effect: DdlEffect,
    /// The SQL text of the DDL statement.
    pub sql: &'a str,
    /// Whether `sql` was generated from `change`. Generated SQL replaces an original statement that
    /// may contain values of excluded or masked columns.
    pub is_inferred: bool,
    /// The schema change in structured form. `None` if the statement does not change the table's
    /// description.
    pub change: Option<&'a SchemaChange>,
}

impl Delivery {
    /// Appends the records of a DDL to `out`. A per-table topic receives only TRUNCATE, because its
    /// consumers expect rows. Table descriptions report other DDL.
    ///
    /// # Errors
    /// Fails if the table version is unknown or the table has no topic.
    pub fn ddl(
        &mut self,
        ddl: &DdlEvent<'_>,
        layouts: &Layouts,
        position: &Arc<dyn Position>,
        now_ms: i64,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), OracleError> {
        let op: Op<'_, RowImage<'_>> = match ddl.effect {
            DdlEffect::Truncated if self.output.debezium.skips_truncate => return Ok(()),
            DdlEffect::Truncated => Op::Truncate,
            DdlEffect::Defined if self.output.topics.are_per_table() => return Ok(()),
            DdlEffect::Defined => {
                Op::Ddl { statement: ddl.sql, is_inferred: ddl.is_inferred, change: ddl.change }
            }
        };
        let (lane, place) = position_text::place(&ddl.at, &ddl.transaction);
        let version = (ddl.table, ddl.version);
        let shape = self.shape(version, layouts, (&place, 0), || Arc::clone(position), out)?;
        let xid = &ddl.transaction.xid.to_string();
        let origin = Origin {
            lane: lane.as_deref(),
            position: &place,
            count: Some(1),
            xid: Some(xid),
            time_us: ddl.time_us,
            ..Origin::default()
        };
        let transaction = Some(Transaction {
            xid,
            commit: &ddl.at,
            user: ddl.user,
            time_us: ddl.time_us,
            index: 0,
        });
        let is_debezium = self.output.debezium.options.has_defaults;
        let RedoPoint { scn, address, .. } = ddl.at;
        let pdb = ddl.table.pdb.as_deref();
        let source = Source { scn, address, transaction, row_id: None, pdb, is_debezium };
        let now_us = now_ms.saturating_mul(1_000);
        let change = Change { op, table: &shape.schema, row_id: None, origin, source, now_us };
        self.records.records(&change, |_| Arc::clone(position), out)?;
        // A DDL is a transaction of its own.
        out.last_mut().into_iter().for_each(|record| record.boundary = true);
        Ok(())
    }
}
