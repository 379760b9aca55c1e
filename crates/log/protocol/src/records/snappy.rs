//! Snappy in both batch formats: Java's xerial framing of raw blocks, and librdkafka's single raw
//! block.

use std::io;

use snap::raw::{Decoder, Encoder, decompress_len};

/// The xerial header: the magic bytes, version 1, and minimum compatible version 1.
const FRAME_HEADER: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";

/// The xerial magic bytes. As in Java's reader, the versions after them are ignored.
const MAGIC: &[u8] = b"\x82SNAPPY\0";

/// The block size of Java's writer, in bytes before compression.
const BLOCK: usize = 32 << 10;

/// Compresses in Java's framing, which every client reads.
pub(super) fn compress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = Encoder::new();
    let mut out = FRAME_HEADER.to_vec();
    for block in bytes.chunks(BLOCK) {
        let compressed = encoder.compress_vec(block)?;
        let length = u32::try_from(compressed.len()).map_err(io::Error::other)?;
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&compressed);
    }
    Ok(out)
}

/// Decompresses either format. Returns `None` if the result exceeds `limit` bytes.
pub(super) fn decompress(bytes: &[u8], limit: usize) -> io::Result<Option<Vec<u8>>> {
    let mut out = Vec::new();
    if !bytes.starts_with(MAGIC) {
        return Ok(decompress_block(bytes, &mut out, limit)?.then_some(out));
    }
    let mut rest = bytes.get(FRAME_HEADER.len()..).ok_or_else(truncated_error)?;
    while !rest.is_empty() {
        let (length, after) = rest.split_first_chunk::<4>().ok_or_else(truncated_error)?;
        let length = usize::try_from(u32::from_be_bytes(*length)).map_err(io::Error::other)?;
        let (compressed, after) = after.split_at_checked(length).ok_or_else(truncated_error)?;
        if !decompress_block(compressed, &mut out, limit)? {
            return Ok(None);
        }
        rest = after;
    }
    Ok(Some(out))
}

/// Decompresses one raw block into `out`. Returns false if `out` would exceed `limit`.
fn decompress_block(compressed: &[u8], out: &mut Vec<u8>, limit: usize) -> io::Result<bool> {
    let start = out.len();
    let length = decompress_len(compressed)?;
    if length > limit.saturating_sub(start) {
        return Ok(false);
    }
    out.resize(start + length, 0);
    if let Some(room) = out.get_mut(start..) {
        Decoder::new().decompress(compressed, room)?;
    }
    Ok(true)
}

fn truncated_error() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "a block is truncated")
}
