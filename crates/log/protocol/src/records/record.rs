//! Decoded records.

use bytes::Bytes;

use super::walk::{RecordView, Walk};
use super::{BatchError, BatchHeader};

/// One record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The record's offset.
    pub offset: i64,
    /// The timestamp in milliseconds since 1970, or -1.
    pub timestamp: i64,
    /// The key, or `None` for a null key.
    pub key: Option<Bytes>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in order. Names may repeat.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

/// The records of a batch; see [`Batch::records`](super::Batch::records).
#[derive(Clone, Debug)]
pub struct Records {
    body: Bytes,
    walk: Walk,
}

impl Records {
    pub(super) fn new(header: &BatchHeader, body: Bytes) -> Self {
        Self { body, walk: Walk::new(header) }
    }

    /// Returns the size of all the batch's records after decompression, in bytes.
    pub fn body_size(&self) -> usize {
        self.body.len()
    }

    /// Returns the next record, and separately its headers as `header` converts them. This saves a
    /// reader with its own header type an allocation per record.
    #[inline]
    pub fn next_with<H>(
        &mut self,
        header: impl Fn(&[u8], Option<Bytes>) -> H,
    ) -> Option<Result<(Record, Vec<H>), BatchError>> {
        let view = self.walk.next(&self.body)?;
        Some(view.map(|view| to_record(&self.body, view, header)))
    }
}

impl Iterator for Records {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let view = self.walk.next(&self.body)?;
        Some(view.map(|view| {
            let header = |name: &[u8], value| (self.body.slice_ref(name), value);
            let (record, headers) = to_record(&self.body, view, header);
            Record { headers, ..record }
        }))
    }
}

/// Converts a view into `body` to a record that shares its memory, and to a list of its headers.
#[inline]
fn to_record<H>(
    body: &Bytes,
    view: RecordView<'_>,
    header: impl Fn(&[u8], Option<Bytes>) -> H,
) -> (Record, Vec<H>) {
    let slice = |bytes: &[u8]| body.slice_ref(bytes);
    // `collect` would reserve room for at least four, and most records have one.
    let mut headers = Vec::with_capacity(view.headers.size_hint().0);
    headers.extend(view.headers.map(|(name, value)| header(name, value.map(slice))));

    let record = Record {
        offset: view.time.offset,
        timestamp: view.time.timestamp,
        key: view.key.map(slice),
        value: view.value.map(slice),
        headers: Vec::new(),
    };
    (record, headers)
}
