//! Headers that give a change's position, under the names that other LogMiner connectors use.
//! Numbers are decimal text, as Kafka Connect's `SimpleHeaderConverter` writes them.

use bytes::Bytes;
use highwater_connector::Json;

use super::shape::Shape;
use crate::{Committed, Scn};

/// A record header's name and value.
pub(crate) type Header = (&'static str, Bytes);

/// Header values shared by all records of a transaction.
#[derive(Clone, Debug)]
pub(crate) struct TransactionHeaders {
    commit_scn: Bytes,
    xid: Bytes,
    count: Bytes,
}

impl TransactionHeaders {
    pub(crate) fn of(json: &mut Json, committed: &Committed, xid: &str) -> Self {
        json.discard();
        json.raw(xid);
        Self {
            xid: json.finish(),
            commit_scn: number(json, committed.commit.scn.0),
            count: number(json, committed.count),
        }
    }

    /// Returns the headers for the records of a change.
    pub(crate) fn change(
        &self,
        json: &mut Json,
        shape: &Shape,
        scn: Scn,
        index: u64,
        is_split: bool,
    ) -> Vec<Header> {
        let mut headers = Vec::with_capacity(7);
        headers.extend([
            ("cdc.scn", number(json, scn.0)),
            ("cdc.commit_scn", self.commit_scn.clone()),
            ("cdc.xid", self.xid.clone()),
            ("cdc.event_index", number(json, index)),
            ("cdc.event_count", self.count.clone()),
            ("cdc.schema_version", shape.version_text.clone()),
        ]);
        if is_split {
            headers.push(("cdc.split", Bytes::from_static(b"true")));
        }
        headers
    }
}

/// Returns the headers for a snapshot row read at `scn`.
pub(crate) fn snapshot(json: &mut Json, shape: &Shape, scn: Scn) -> Vec<Header> {
    vec![
        ("cdc.scn", number(json, scn.0)),
        ("cdc.snapshot", Bytes::from_static(b"true")),
        ("cdc.schema_version", shape.version_text.clone()),
    ]
}

/// Formats a number as decimal text, using the JSON writer's buffer.
fn number(json: &mut Json, number: u64) -> Bytes {
    json.discard();
    json.int(i128::from(number));
    json.finish()
}
