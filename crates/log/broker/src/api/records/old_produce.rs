//! Rejects Produce requests of versions 0 to 2. The broker still advertises these versions, because
//! librdkafka otherwise disables compression (KAFKA-18659).

use bytes::{BufMut, Bytes, BytesMut};
use highwater_protocol::{ErrorCode, Message, ProduceRequest, Reader, RequestHeader};

use crate::api::call::{Call, Reply, RequestError};

/// The Produce version whose decoder is used for requests of versions 0 to 2. Version 3 differs
/// from them only by a transactional id at the start of the request.
const READ_AS: i16 = 3;
/// The encoding of a null transactional id.
const NO_TRANSACTION: &[u8] = &[0xff, 0xff];

/// Responds with `UNSUPPORTED_VERSION` for every partition, in the response format of the request's
/// version.
pub(crate) fn refuse(call: Call, mut frame: Bytes) -> Result<Reply, RequestError> {
    RequestHeader::decode(&mut frame)?;
    // Prepend the field that version 3 added, so that its decoder can be used.
    let body = Bytes::from([NO_TRANSACTION, &frame].concat());
    let request = ProduceRequest::decode(&mut Reader::new(body), READ_AS)?;
    if request.acks == 0 {
        return Err(RequestError::Unanswered);
    }
    Ok(Reply::Ready(with_length_prefix(&encode_error_response(call, &request)).into()))
}

fn encode_error_response(call: Call, request: &ProduceRequest) -> BytesMut {
    let mut out = BytesMut::new();
    out.put_i32(call.correlation_id);
    put_count(&mut out, request.topic_data.len());
    for topic in &request.topic_data {
        // The name was decoded with a 16-bit length, so the conversion cannot fail.
        out.put_u16(u16::try_from(topic.name.len()).unwrap_or(0));
        out.put_slice(topic.name.as_bytes());
        put_count(&mut out, topic.partition_data.len());
        for partition in &topic.partition_data {
            out.put_i32(partition.index);
            out.put_i16(ErrorCode::UNSUPPORTED_VERSION.0);
            out.put_i64(-1); // base offset
            if call.version >= 2 {
                out.put_i64(-1); // log append time
            }
        }
    }

    if call.version >= 1 {
        out.put_i32(0); // throttle time
    }
    out
}

fn put_count(out: &mut BytesMut, count: usize) {
    out.put_i32(i32::try_from(count).unwrap_or(i32::MAX));
}

fn with_length_prefix(body: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(4 + body.len());
    put_count(&mut out, body.len());
    out.put_slice(body);
    out.freeze()
}
