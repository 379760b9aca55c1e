//! Record batches that are left out of an encoded message, so that the sender can add them without
//! copying.

use bytes::{BufMut, Bytes};

use crate::DecodeError;
use crate::reader::Reader;
use crate::wire::Counted;
use crate::writer::Writer;

/// The record batches of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Records {
    /// Batches contained in the message. Decoding always yields this variant.
    Here(Bytes),
    /// The byte length of batches that the sender inserts at the [`Gap`] left by encoding.
    Apart(usize),
}

/// A place in an encoded message at which the sender inserts bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// Number of encoded bytes before the gap.
    pub at: usize,
    /// Number of bytes to insert.
    pub len: usize,
}

impl Records {
    /// Returns the contained batches, or empty bytes for `Apart`.
    pub fn into_bytes(self) -> Bytes {
        match self {
            Self::Here(bytes) => bytes,
            Self::Apart(_) => Bytes::new(),
        }
    }
}

impl Default for Records {
    fn default() -> Self {
        Self::Here(Bytes::new())
    }
}

impl Counted for Records {
    fn read_counted(reader: &mut Reader) -> Result<Option<Self>, DecodeError> {
        Ok(Bytes::read_counted(reader)?.map(Self::Here))
    }

    fn write_counted(value: Option<&Self>, writer: &mut Writer<'_>) {
        match value {
            None => writer.length(None),
            Some(Self::Here(bytes)) => {
                writer.length(Some(bytes.len()));
                writer.out.put_slice(bytes);
            }
            Some(Self::Apart(len)) => {
                writer.length(Some(*len));
                writer.gaps.push(Gap { at: writer.out.len(), len: *len });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;
    use crate::{FetchResponse, FetchableTopicResponse, PartitionData, frame};

    fn answer(records: [Records; 3]) -> FetchResponse {
        let partition =
            |records| PartitionData { records: Some(records), ..PartitionData::default() };
        let partitions = records.map(partition).into();
        let responses = vec![FetchableTopicResponse { topic: "t".to_owned(), partitions }];
        FetchResponse { responses, ..Default::default() }
    }

    /// A response with its gaps filled equals one that was encoded with the batches inline.
    #[test]
    fn filled_gaps_equal_inline_records() {
        let one = Bytes::from(vec![1; 300]);
        let two = Bytes::from(vec![2; 70_000]);
        for version in 4..=12 {
            let mut whole = BytesMut::new();
            let mut around = BytesMut::new();
            let here = [one.clone(), Bytes::new(), two.clone()].map(Records::Here);
            frame::encode_response(&mut whole, version, 7, &answer(here));
            let apart = [Records::Apart(300), Records::default(), Records::Apart(70_000)];
            let gaps = frame::encode_around(&mut around, version, 7, &answer(apart));
            let mut filled = Vec::new();
            let mut from = 0;
            for (gap, bytes) in gaps.iter().zip([&one, &two]) {
                assert_eq!(gap.len, bytes.len());
                filled.extend_from_slice(&around[from..gap.at]);
                filled.extend_from_slice(bytes);
                from = gap.at;
            }
            filled.extend_from_slice(&around[from..]);
            assert_eq!(filled, whole, "version {version}");
        }
    }
}
