//! Writes the logical decoding messages that an outbox destination has asked for to the trail.
//!
//! `open` is the transaction that is being decoded. The builder holds back its newest change in
//! `pending`, until it knows whether that is the transaction's last one. A restart resumes at
//! `delivery.at`, which has two parts: the *floor*, before which all transactions are delivered,
//! and the delivered part of an unfinished transaction.
//!
//! A record has two positions. Its [`Origin`] identifies it for consumers, which drop duplicates by
//! it. Its `position` is where the source resumes once the record is stored.

use bytes::Bytes;
use highwater_cdc::Origin;
use highwater_cdc::rules::events::outbox::message::{LANE, TrailMessage};
use highwater_connector::{ConnectorError, SourceItem, SourceRecord};

use super::errors::outbox_message_too_large;
use super::{EventBuilder, partial};
use crate::offset::lsn::Lsn;
use crate::output::now_us;

impl EventBuilder {
    pub(super) fn is_outbox_prefix(&self, prefix: &str) -> bool {
        self.delivery.output.settings.outbox_prefixes.iter().any(|wanted| wanted == prefix)
    }

    /// Processes a message that ends at `lsn`.
    pub(super) fn outbox_message(
        &mut self,
        is_transactional: bool,
        lsn: Lsn,
        (prefix, content): (&str, &[u8]),
        out: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        // A message's number is part of its identity. Messages with other prefixes are numbered
        // too, so that the identity survives a change of the list of prefixes.
        if is_transactional && let Some(open) = &mut self.open {
            open.messages = open.messages.saturating_add(1);
        }
        if !self.is_outbox_prefix(prefix) {
            return Ok(());
        }

        let message = TrailMessage { prefix: prefix.as_bytes(), content, is_transactional };
        let record = if is_transactional {
            self.transactional_record(&message, lsn)?
        } else {
            self.non_transactional_record(&message, lsn)?
        };
        let Some(record) = record else { return Ok(()) };

        let value_bytes = record.value.as_ref().map_or(0, Bytes::len);
        let size = value_bytes + prefix.len() + content.len();
        if size > self.delivery.output.settings.record_limit {
            return Err(outbox_message_too_large(
                &self.delivery.output.settings.prefix,
                prefix,
                size,
            ));
        }

        if !is_transactional {
            // The message is complete by itself, so its record moves the floor past it. From there
            // the server does not send it again.
            self.reached(lsn)?;
            let at = self.delivery.at;
            let (_, unfinished_transaction) = at;
            // A task may stop at a boundary, but not while a partly delivered transaction remains.
            let boundary = unfinished_transaction.is_none();
            let position = self.delivery.tracker.position(at);
            out.push(SourceItem::Record(SourceRecord { position, boundary, ..record }));
            // `yielded` is the position of the last record that the task has received.
            self.yielded = Some(at);
        } else if let Some(open) = &mut self.open {
            open.has_records = true;
            out.push(SourceItem::Record(record));
        }
        Ok(())
    }

    /// Returns the record of a message in the open transaction, unless it was delivered before a
    /// restart.
    ///
    /// The record precedes the change that is held back, because only the transaction's last record
    /// may move the position past the commit. A restart can therefore repeat it, with the same
    /// identity.
    fn transactional_record(
        &mut self,
        message: &TrailMessage<'_>,
        lsn: Lsn,
    ) -> Result<Option<SourceRecord>, ConnectorError> {
        let Some(open) = self.open.as_ref() else { return Ok(None) };
        // `index` counts the transaction's changes so far, of which the first `skip` were delivered
        // before a restart. So were the messages among them.
        if open.index < open.skip {
            return Ok(None);
        }

        // The position covers the changes before the one that is held back, which is not in the
        // trail yet.
        let (floor, delivered_part) = self.delivery.at;
        let held_header = self.pending.as_ref().and_then(|last| last.hw.as_ref());
        let before_held =
            held_header.map_or(delivered_part, |hw| partial(open.commit_lsn, hw.index));
        let position = self.delivery.tracker.position((floor, before_held));

        let origin = Origin {
            lane: Some(LANE),
            position: &open.position,
            // The number of the transaction's changes that are certain to precede it in the trail.
            index: open.index.saturating_sub(1),
            xid: Some(&open.xid_text),
            time_us: open.time.unix_us(),
            sequence: Some((floor.0, open.commit_lsn.0)),
            ..Origin::default()
        };
        let source = self.delivery.output.source(Some(open.xid), lsn);
        self.delivery.output.outbox_message(message, origin, open.messages, source, &position)
    }

    /// Returns the record of a message outside a transaction, unless it was delivered before a
    /// restart. It is no event, but its destination must be able to report it.
    fn non_transactional_record(
        &mut self,
        message: &TrailMessage<'_>,
        lsn: Lsn,
    ) -> Result<Option<SourceRecord>, ConnectorError> {
        let floor = self.floor();
        if lsn <= floor {
            return Ok(None);
        }

        // The next commit may start at `lsn`, and must have another position.
        let sortable = Lsn(lsn.0 - 1).sortable();
        let origin = Origin {
            lane: Some(LANE),
            position: &sortable,
            time_us: now_us(),
            sequence: Some((floor.0, lsn.0)),
            ..Origin::default()
        };
        let position = self.delivery.tracker.position(self.delivery.at);
        let source = self.delivery.output.source(None, lsn);
        // It is the only message at its position.
        let number = 1;
        self.delivery.output.outbox_message(message, origin, number, source, &position)
    }
}
