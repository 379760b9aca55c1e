//! Applies a stream's `shape`, after its `rules` and before its shards and `masks`. No I/O.

use std::sync::Arc;

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::shape::{
    DestinationShape, STOPPED, ShapeError, ShapedRecord, TableShape, TrailShaper,
};
use highwater_cdc::rules::{Aliases, Lineage};
use highwater_connector::{LogRecord, TableDescription, TopicPartition};
use highwater_kafka_client::ReadRecord;

use super::sharding::{self, Share};
use super::stream_context::StreamContext;
use crate::format::close_reason::{CloseCode, CloseReason};
use crate::resource::contract::ContractHash;

/// A change after the stream's shape, if it has one.
pub(super) struct ShapedChange<'a> {
    pub(super) change: &'a ChangeEvent<'a>,
    pub(super) aliases: Option<&'a Aliases>,
    pub(super) share: Share,
}

/// Adds the rules, the key and the reviewed names to a stream's contract.
///
/// A review releases tables or columns, whose earlier rows a client that resumed would never get.
fn shaped_contract(contract: ContractHash, shape: &DestinationShape) -> ContractHash {
    let spec = shape.spec();
    // A plan stores what it releases, so its file can drop the item again without a new contract.
    let released = spec.released().filter(|_| !spec.is_labelled());
    let with_rules = released.fold(contract.and(&shape.digest()), ContractHash::and);
    spec.reviewed().map_or(with_rules, |reviewed| with_rules.and(reviewed))
}

impl StreamContext {
    /// Adds the stream's shape. A position is valid only under the same shape.
    pub(crate) fn shaped_by(mut self, shape: DestinationShape) -> Self {
        if !shape.is_empty() {
            self.contract = shaped_contract(self.contract, &shape);
            self.shaper = Some(Arc::new(TrailShaper::new(shape)));
        }
        self
    }

    /// Returns the stream's shape, if it has a condition.
    pub(crate) fn filtering_shape(&self) -> Option<&DestinationShape> {
        self.shaper.as_deref().map(TrailShaper::shape).filter(|shape| shape.spec().has_filters())
    }

    /// Makes a record that cannot be shaped an error instead of a gap, for the author of the rules.
    pub(crate) fn without_gaps(mut self) -> Self {
        self.sends_shape_gaps = false;
        self
    }

    /// Shapes a record, or replaces it with a gap, so that the other tables continue.
    ///
    /// A connection cannot remember a stopped table. It therefore fails at a schema change after which
    /// the condition would select other rows.
    fn shaped_or_gap(
        &self,
        shaper: &TrailShaper,
        lineage: &Lineage,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
    ) -> Result<ShapedRecord, ShapeError> {
        let is_ddl = change.operation == Operation::Ddl;
        match shaper.apply(lineage, record, change) {
            Ok(shaped) if is_ddl && shaped.table.iter().any(|it| it.condition().is_some()) => {
                shaper.error_before(lineage, change).map_or(Ok(shaped), Err)
            }
            Ok(shaped) => Ok(shaped),
            Err(error) if !self.sends_shape_gaps => Err(error),
            // The rules suit the new version, so its rows would not become gaps.
            Err(error) if is_ddl && shaper.table(lineage, change).is_ok() => Err(error),
            Err(error) => {
                let gap = shaper.gap(lineage, record, change, &error).ok_or(error)?;
                Ok(ShapedRecord { table: None, record: Some(gap) })
            }
        }
    }

    /// Returns true for a schema change that ends the connection. It does so even if the rules exclude
    /// DDL, because it affects all later rows of the table. The rules are therefore evaluated as for a
    /// gap.
    pub(super) fn fails_at_schema_change(
        &self,
        record: &ReadRecord,
        change: &ChangeEvent<'_>,
    ) -> bool {
        let Some(shaper) = &self.shaper else { return false };
        if change.operation != Operation::Ddl {
            return false;
        }

        let any_row = ChangeEvent { operation: Operation::Gap, ..change.clone() };
        self.rules.show(&any_row, self.aliases_of(change).as_deref())
            && self.with_shaped(shaper, record, change, |_| ()).is_err()
    }

    /// Calls `work` with the shaped form of a change. Returns `None` if the change is left out.
    pub(super) fn with_shaped<T>(
        &self,
        shaper: &TrailShaper,
        record: &ReadRecord,
        change: &ChangeEvent<'_>,
        work: impl FnOnce(ShapedChange<'_>) -> T,
    ) -> Result<Option<T>, CloseReason> {
        let original = LogRecord {
            from: TopicPartition::new(self.source.topic.as_str(), self.source.partition),
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.clone(),
            value: record.value.clone(),
            headers: record.headers.clone(),
        };
        let shaped =
            self.with_lineage(|lineage| self.shaped_or_gap(shaper, lineage, &original, change));
        let shaped = shaped.map_err(|error| {
            let remedy = format!(
                "{}; if the rules stay as they are, take a new snapshot of the table; a client then \
                 starts again with begin=snapshot",
                error.remedy
            );
            CloseReason::closed(CloseCode::Undecodable, STOPPED, error.what, remedy)
        })?;
        let Some(mut sent) = shaped.record else { return Ok(None) };

        let mut aliases = self.aliases_of(change);
        if let Some(table) = &shaped.table {
            sent = table.with_target_name(sent);
            aliases = self.shaped_aliases(table, aliases);
        }

        let LogRecord { offset, key, value, headers, .. } = &sent;
        let change = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers)
            .map_err(|error| CloseReason::undecodable(&self.source, &error))?;
        let aliases = aliases.as_deref();
        let share = match self.shard {
            Some(shard) => sharding::share(shard, &change, &self.redaction, aliases),
            None => Share::Whole,
        };
        Ok(Some(work(ShapedChange { change: &change, aliases, share })))
    }

    /// Returns a table version as the client sees it, with its aliases. Returns `None` if the shape
    /// does not fit it, which its first row reports.
    pub(super) fn shaped_table(
        &self,
        table: &Arc<TableDescription>,
    ) -> Option<(Arc<TableDescription>, Option<Arc<Aliases>>)> {
        let aliases =
            self.aliases.as_ref().and_then(|it| it.of_version((&table.table, table.version)));
        let shape = match &self.shaper {
            Some(shaper) => self.with_lineage(|all| shaper.shape().bind(all, table, &[])).ok()?,
            None => None,
        };
        let Some(shape) = shape else { return Some((Arc::clone(table), aliases)) };

        let mut shown = shape.description().clone();
        if let Some(name) = shape.qualified_target_name() {
            shown.table = name;
        }
        Some((Arc::new(shown), self.shaped_aliases(&shape, aliases)))
    }

    fn shaped_aliases(
        &self,
        table: &TableShape,
        source: Option<Arc<Aliases>>,
    ) -> Option<Arc<Aliases>> {
        let is_needed =
            !self.redaction.masks.is_empty() || self.encoding.typed_values || self.shard.is_some();
        if is_needed { source.map(|source| table.aliases(&source)) } else { None }
    }

    fn with_lineage<T>(&self, work: impl FnOnce(&Lineage) -> T) -> T {
        match self.aliases.as_ref().and_then(|aliases| aliases.loaded_topic()) {
            Some(topic) => topic.with_lineage(work),
            None => work(&Lineage::default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::rules::shape::ShapeSpec;

    use super::*;

    const PLAIN: ContractHash = ContractHash([0; 8]);

    fn shape(text: &str) -> DestinationShape {
        DestinationShape::new(ShapeSpec::parse(text).unwrap(), None).unwrap()
    }

    #[test]
    fn releasing_a_column_invalidates_positions() {
        let held = shape(r#"{"*": {"new": "hold", "reviewed": {"s.t": ["id"]}}}"#);
        let released = shape(r#"{"*": {"new": "hold", "reviewed": {"s.t": ["id", "state"]}}}"#);
        assert_ne!(shaped_contract(PLAIN, &held), shaped_contract(PLAIN, &released));
    }

    #[test]
    fn rules_from_before_reviews_keep_their_contract() {
        let stored = shape(r#"{"t": {"where": "id > 1"}}"#);
        assert_eq!(shaped_contract(PLAIN, &stored), PLAIN.and(&stored.digest()));
    }
}
