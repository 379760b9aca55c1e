//! LZ4 frames.

use std::io::{self, ErrorKind, Read, Write};

use lz4_flex::frame::{self, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};

pub(super) fn compress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    // Kafka's block size. A reader allocates a whole block for each batch.
    let frame = FrameInfo::new().block_size(BlockSize::Max64KB);
    let mut encoder = FrameEncoder::with_frame_info(frame, Vec::new());
    encoder.write_all(bytes)?;
    encoder.finish().map_err(io::Error::other)
}

/// Decompresses a frame. Returns `None` if the result exceeds `limit` bytes.
///
/// A stored frame may lack its end mark, or have an empty block before it. The blocks up to that
/// point are returned, and the batch's record count shows whether they are complete.
pub(super) fn decompress(bytes: &[u8], limit: usize) -> io::Result<Option<Vec<u8>>> {
    let mut out = Vec::new();
    if let Err(error) = FrameDecoder::new(bytes).take(limit as u64 + 1).read_to_end(&mut out)
        && (out.is_empty() || !is_irregular_end(&error))
    {
        return Err(error);
    }
    Ok((out.len() <= limit).then_some(out))
}

fn is_irregular_end(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<frame::Error>());
    let is_empty_block = matches!(cause, Some(frame::Error::InvalidBlockInfo));
    is_empty_block || error.kind() == ErrorKind::UnexpectedEof
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: [u8; 1000] = [7; 1000];
    const END_MARK: [u8; 4] = [0; 4];
    const EMPTY_BLOCK: [u8; 4] = [0, 0, 0, 0x80];

    fn frame_that_ends_with(end: &[u8]) -> Vec<u8> {
        let frame = compress(&BODY).unwrap();
        [frame.strip_suffix(&END_MARK).unwrap(), end].concat()
    }

    #[test]
    fn a_frame_without_its_end_mark_is_read() {
        let body = decompress(&frame_that_ends_with(&[]), BODY.len());
        assert_eq!(body.unwrap(), Some(BODY.to_vec()));
    }

    #[test]
    fn a_frame_that_ends_with_an_empty_block_is_read() {
        let frame = frame_that_ends_with(&[EMPTY_BLOCK, END_MARK].concat());
        assert_eq!(decompress(&frame, BODY.len()).unwrap(), Some(BODY.to_vec()));
    }

    #[test]
    fn a_damaged_frame_is_rejected() {
        let whole = frame_that_ends_with(&END_MARK);
        assert!(decompress(&whole[..whole.len() / 2], BODY.len()).is_err());

        let oversized_block = frame_that_ends_with(&[0xff; 4]);
        assert!(decompress(&oversized_block, BODY.len()).is_err());
    }
}
