//! The settings with which one connection formats the records of a topic partition and issues
//! resume tokens.

use std::sync::Arc;

use highwater_access::VisibleColumns;
use highwater_cdc::columns::Concealment;
use highwater_cdc::decode::{ChangeEvent, DedupState, JournalField};
use highwater_cdc::rules::events::When;
use highwater_cdc::rules::shape::TrailShaper;
use highwater_cdc::rules::{Aliases, Rules};
use highwater_kafka_client::{KafkaError, ReadRecord, TopicDescription};
use serde_json::Value;
use uuid::Uuid;

use super::sharding::{self, Share};
use super::table_aliases::{MissingAliases, TableAliases};
use crate::format::batch::{Batch, Run};
use crate::format::redaction::Redaction;
use crate::position::fingerprint::Fingerprint;
use crate::position::shard::Shard;
use crate::position::token::{RecordPosition, Sealer, SnapshotsEnd};
use crate::resource::contract::ContractHash;
use crate::resource::encoding::Encoding;
use crate::resource::{BASE, Resource};
use crate::source::cursor::concealment;
use crate::source::log::{TopicPartition, decode};

/// The settings that determine the content of a connection's records and of their resume tokens.
#[derive(Clone, Debug)]
pub(crate) struct StreamContext {
    pub(crate) stream: String,
    pub(crate) source: TopicPartition,
    pub(crate) topic_id: Uuid,
    /// The topic's partition count.
    pub(crate) partitions: i32,
    pub(crate) encoding: Arc<Encoding>,
    pub(crate) rules: Arc<Rules>,
    pub(crate) when: Arc<When>,
    pub(super) shaper: Option<Arc<TrailShaper>>,
    /// Whether a record that cannot be shaped becomes a gap.
    pub(super) sends_shape_gaps: bool,
    pub(crate) redaction: Redaction,
    pub(crate) shard: Option<Shard>,
    /// A cache of former table and column names. Present only if the stream has masks, rules
    /// or typed values, or the connection reads a shard.
    pub(crate) aliases: Option<Arc<TableAliases>>,
    /// A hash of the client's read permissions (grants), or `None` if the client needs no grant.
    grants: Option<u64>,
    /// True if masks or grants can hide values from some readers.
    is_restricted: bool,
    /// True if the server counts how many records of each transaction the stream's filter rules let
    /// through.
    pub(crate) counts: bool,
    /// The value of the CloudEvents `source` attribute, or `None` if records are not wrapped in
    /// CloudEvents.
    pub(crate) event_source: Option<String>,
    /// Whether the log may begin with records that the stream must not offer.
    pub(crate) skips_hidden_history: bool,
    pub(crate) contract: ContractHash,
    pub(crate) sealer: Sealer,
}

impl StreamContext {
    /// Creates the context for a stream resource and a client's grants.
    pub(crate) fn of(
        stream: &str,
        topic: &TopicDescription,
        resource: &Resource,
        sight: Option<VisibleColumns>,
        shard: Option<Shard>,
        aliases: TableAliases,
    ) -> Self {
        let needs_aliases = !resource.masks.is_empty()
            || !resource.rules.is_empty()
            || !resource.when.is_empty()
            || !resource.shape.is_empty()
            || resource.encoding().typed_values
            || shard.is_some();
        Self {
            aliases: needs_aliases.then(|| Arc::new(aliases)),
            rules: Arc::new(resource.rules.clone()),
            when: Arc::new(resource.when.clone()),
            counts: resource.reads_trail()
                && (resource.require_grants
                    || !resource.rules.is_empty()
                    || !resource.when.is_empty()
                    || !resource.shape.is_empty()
                    || shard.is_some()),
            shard,
            grants: sight.as_ref().map(VisibleColumns::digest),
            redaction: Redaction { sight, masks: resource.masks.clone() },
            is_restricted: resource.is_restricted(),
            event_source: resource.cloud_events_format.then(|| format!("{BASE}/{stream}")),
            contract: resource.contract(),
            ..Self::new(stream, topic, resource.source().partition, resource.encoding().clone())
        }
    }

    /// Creates a context for one partition of a topic, without filter rules, column masks or read
    /// restrictions.
    pub(crate) fn new(
        stream: &str,
        topic: &TopicDescription,
        partition: i32,
        encoding: Encoding,
    ) -> Self {
        let source = TopicPartition { topic: topic.name.clone(), partition };
        Self {
            stream: stream.to_owned(),
            sealer: Sealer::new(stream, &source, topic.id),
            source,
            topic_id: topic.id,
            partitions: topic.partitions,
            contract: ContractHash::of(&encoding),
            encoding: Arc::new(encoding),
            rules: Arc::default(),
            when: Arc::default(),
            shaper: None,
            sends_shape_gaps: true,
            counts: false,
            shard: None,
            redaction: Redaction::default(),
            aliases: None,
            is_restricted: false,
            grants: None,
            skips_hidden_history: false,
            event_source: None,
        }
    }

    /// Formats a metadata record as a `Run` that contains only this record.
    pub(crate) fn run_of(&self, record: &Value) -> Option<Run> {
        let mut batch = Batch::new(self.event_source.clone());
        batch.add(record);
        batch.take()
    }

    /// Returns true if the connection receives the change. A change that must end the connection
    /// counts as received even if the rules exclude it, so that the error is raised.
    pub(crate) fn shows(&self, record: &ReadRecord, change: &ChangeEvent<'_>) -> bool {
        concealment(record) != Concealment::LeftOut
            && self.redaction.shows(change)
            && (self.selects(change)
                || self.ungranted_test(change).is_some()
                || self.fails_at_schema_change(record, change))
            && self.has_part(record, change)
    }

    fn selects(&self, change: &ChangeEvent<'_>) -> bool {
        let aliases = self.aliases_of(change);
        self.rules.show(change, aliases.as_deref()) && self.when.show(change, aliases.as_deref())
    }

    /// Returns true if the shape and the shard leave something of a change. One that ends the
    /// connection counts, so that an attempt is made to send it.
    fn has_part(&self, record: &ReadRecord, change: &ChangeEvent<'_>) -> bool {
        let share = match &self.shaper {
            Some(shaper) => self.with_shaped(shaper, record, change, |shaped| shaped.share),
            None => Ok(Some(self.share(change))),
        };
        !matches!(share, Ok(None | Some(Share::Nothing)))
    }

    /// Returns a column of this row that a rule compares and the client may not read. Such a row
    /// ends the connection whatever its values, because the rule's result would reveal them.
    pub(super) fn ungranted_test(&self, change: &ChangeEvent<'_>) -> Option<String> {
        let sight = self.redaction.sight.as_ref()?;
        let (table, _) = change.table_key().filter(|(table, _)| !sight.has_table(table))?;
        let aliases = self.aliases_of(change).unwrap_or_default();
        let mut columns = self.rules.compared_columns(table, &aliases);
        columns.find(|column| !sight.has_column(table, column)).map(str::to_owned)
    }

    #[inline]
    pub(super) fn share(&self, change: &ChangeEvent<'_>) -> Share {
        let Some(shard) = self.shard else { return Share::Whole };
        sharding::share(shard, change, &self.redaction, self.aliases_of(change).as_deref())
    }

    /// Returns true for DDL after which the rows that this connection has received belong to other
    /// shards.
    pub(super) fn reassigns_rows(&self, change: &ChangeEvent<'_>) -> bool {
        let receives = |table| {
            let aliases = self.aliases_of(change);
            let aliases = aliases.as_deref();
            self.redaction.sight.as_ref().is_none_or(|sight| sight.has_some_of(table))
                && (self.rules.show(change, aliases) || self.rules.selects_table(table, aliases))
        };
        self.shard.is_some()
            && sharding::changes_key(change, &self.redaction)
            && change.qualified_table().is_some_and(receives)
    }

    pub(crate) fn aliases_of(&self, change: &ChangeEvent<'_>) -> Option<Arc<Aliases>> {
        JournalField::aliases(change, self.aliases.as_ref()?.of(change))
    }

    /// Returns the record's table version if its former table and column names are not loaded yet.
    /// Masks and filter rules need those names to match renamed tables and columns.
    pub(crate) fn missing_aliases(&self, change: &ChangeEvent<'_>) -> Option<MissingAliases> {
        self.aliases.as_ref()?.missing(change)
    }

    pub(crate) async fn load_aliases(&self, missing: &MissingAliases) -> Result<(), KafkaError> {
        match &self.aliases {
            Some(aliases) => aliases.load(missing).await,
            None => Ok(()),
        }
    }

    /// Adds a record to the duplicate-suppression state with [`Self::advance`]. If filter rules
    /// need the former names of the record's table and columns, loads those names first.
    pub(crate) async fn load_and_advance(
        &self,
        dedup: &mut DedupState,
        record: &ReadRecord,
        change: &ChangeEvent<'_>,
    ) -> Result<(), KafkaError> {
        if let Some(missing) = self.missing_aliases(change)
            && self.counts
        {
            self.load_aliases(&missing).await?;
        }
        self.advance(dedup, record, change, self.counts);
        Ok(())
    }

    /// Returns the hash that identifies a record in its resume token.
    ///
    /// If masks, grants or the source hide values, only the record's ID is hashed. Anyone can decode a token,
    /// and could guess hidden values from a hash of the content.
    pub(crate) fn fingerprint(&self, record: &ReadRecord, change: &ChangeEvent<'_>) -> Fingerprint {
        let is_whole = !self.is_restricted && concealment(record) == Concealment::Unchanged;
        Fingerprint::of(is_whole.then_some(record), &change.id)
    }

    /// Adds a record to the duplicate-suppression state. If `counts` is set, also counts the
    /// record toward its transaction, unless it is a duplicate or is filtered out.
    pub(crate) fn advance(
        &self,
        dedup: &mut DedupState,
        record: &ReadRecord,
        change: &ChangeEvent<'_>,
        counts: bool,
    ) {
        let counts = counts && !dedup.is_duplicate(&change.hw) && self.shows(record, change);
        dedup.advance(&change.hw);
        if counts {
            dedup.count(&change.hw);
        }
    }

    /// Decodes a record and returns its resume token, or `None` if the record cannot be decoded.
    pub(crate) fn pos_after(
        &self,
        record: &ReadRecord,
        dedup: &DedupState,
        snapshots_until: Option<SnapshotsEnd>,
    ) -> Option<String> {
        Some(self.pos(record, &decode(record).ok()?, dedup, snapshots_until))
    }

    /// Returns a copy of the resume token `pos` that also records that no offset between its record
    /// and `next` has anything to deliver. Returns `None` if the token is invalid.
    pub(crate) fn pos_up_to(&self, pos: &str, next: i64) -> Option<String> {
        let (position, dedup) = self.sealer.open(pos).ok()?;
        let vacant = u32::try_from(next - position.offset - 1).unwrap_or(0).max(position.vacant);
        Some(self.sealer.seal(&RecordPosition { vacant, ..position }, &dedup))
    }

    /// Returns true if the client still has all the read permissions that it had when this resume
    /// position was issued.
    pub(crate) fn has_grants_of(&self, position: &RecordPosition) -> bool {
        self.redaction
            .sight
            .as_ref()
            .is_none_or(|sight| position.grants.is_some_and(|it| sight.has_grown_from(it)))
    }

    /// Returns the resume token (`pos`) of a record. `dedup` is the duplicate-suppression state
    /// after that record.
    pub(crate) fn pos(
        &self,
        record: &ReadRecord,
        change: &ChangeEvent<'_>,
        dedup: &DedupState,
        snapshots_until: Option<SnapshotsEnd>,
    ) -> String {
        let position = RecordPosition {
            offset: record.offset,
            leader_epoch: record.leader_epoch,
            contract: self.contract,
            fingerprint: self.fingerprint(record, change),
            grants: self.grants,
            vacant: 0,
            shard: self.shard,
            snapshots_until,
        };
        self.sealer.seal(&position, dedup)
    }
}
