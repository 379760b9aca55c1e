//! Batch compression codecs, with a limit on the decompressed size.

use std::io::{self, Read, Write};

use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use zstd::zstd_safe::CParameter;

use super::{BatchError, lz4, snappy};

/// The largest size that a zstd frame may declare for it to be allocated before decompression.
const TRUSTED_SIZE: usize = 1 << 20;

/// The match table of zstd's level 1 has 2^12 entries instead of up to 2^15, so that it fits into
/// the processor's first-level cache. Change records mostly repeat the record before them.
const FAST_HASH_LOG: u32 = 12;

/// The compression codec of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Compression {
    /// No compression.
    #[default]
    None = 0,
    /// gzip.
    Gzip = 1,
    /// Snappy: blocks in the framing of the Java library, or one raw block.
    Snappy = 2,
    /// An LZ4 frame.
    Lz4 = 3,
    /// Zstandard; needs Produce 7 and Fetch 10.
    Zstd = 4,
}

impl Compression {
    /// All codecs.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Converts the codec id in a batch's attributes.
    pub(crate) fn from_id(id: i16) -> Result<Self, BatchError> {
        Self::ALL.into_iter().find(|codec| *codec as i16 == id).ok_or(BatchError::Codec { id })
    }

    pub(crate) fn compress(self, bytes: &[u8]) -> Result<Vec<u8>, BatchError> {
        self.compress_at(None, bytes)
    }

    /// Compresses at `level`, if the codec has levels. `None` uses the codec's default.
    pub(crate) fn compress_at(
        self,
        level: Option<i32>,
        bytes: &[u8],
    ) -> Result<Vec<u8>, BatchError> {
        let compressed = match self {
            Self::None => Ok(bytes.to_vec()),
            Self::Gzip => gzip(level, bytes),
            Self::Snappy => snappy::compress(bytes),
            Self::Lz4 => lz4::compress(bytes),
            // Level 3 is Kafka's default.
            Self::Zstd => zstd_frame(level.unwrap_or(3), bytes),
        };
        compressed.map_err(|error| self.failed(&error))
    }

    /// Decompresses to at most `limit` bytes.
    pub(crate) fn decompress(self, bytes: &[u8], limit: usize) -> Result<Vec<u8>, BatchError> {
        let bounded = match self {
            Self::None => read_bounded(bytes, limit),
            Self::Gzip => read_bounded(MultiGzDecoder::new(bytes), limit),
            Self::Snappy => snappy::decompress(bytes, limit),
            Self::Lz4 => lz4::decompress(bytes, limit),
            Self::Zstd => match unzstd_in_one_step(bytes, limit) {
                Some(body) => Ok(Some(body)),
                None => {
                    zstd::Decoder::with_buffer(bytes).and_then(|zstd| read_bounded(zstd, limit))
                }
            },
        };
        bounded.map_err(|error| self.failed(&error))?.ok_or(BatchError::TooLarge { limit })
    }

    fn failed(self, error: &io::Error) -> BatchError {
        BatchError::Compressed { codec: self, reason: error.to_string() }
    }
}

/// Reads `reader` to its end. Returns `None` if it yields more than `limit` bytes.
fn read_bounded(reader: impl Read, limit: usize) -> io::Result<Option<Vec<u8>>> {
    let mut out = Vec::new();
    reader.take(limit as u64 + 1).read_to_end(&mut out)?;
    Ok((out.len() <= limit).then_some(out))
}

/// Decompresses a zstd frame that declares a small size, which avoids the copies of a stream.
/// Returns `None` for any other input, valid or not.
fn unzstd_in_one_step(bytes: &[u8], limit: usize) -> Option<Vec<u8>> {
    let size = small_zstd_size(bytes, limit)?;
    zstd::bulk::decompress(bytes, size).ok().filter(|body| body.len() == size)
}

/// Returns the decompressed size that a zstd frame declares, if it is small and within `limit`.
pub(super) fn small_zstd_size(frame: &[u8], limit: usize) -> Option<usize> {
    let declared = zstd::zstd_safe::get_frame_content_size(frame).ok()??;
    usize::try_from(declared).ok().filter(|size| *size <= limit.min(TRUSTED_SIZE))
}

fn zstd_frame(level: i32, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut compressor = zstd::bulk::Compressor::new(level)?;
    if level == 1 {
        compressor.set_parameter(CParameter::HashLog(FAST_HASH_LOG))?;
    }
    compressor.compress(bytes)
}

fn gzip(level: Option<i32>, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let level = level.and_then(|level| u32::try_from(level).ok());
    let level = level.map_or_else(flate2::Compression::default, flate2::Compression::new);
    let mut encoder = GzEncoder::new(Vec::new(), level);
    encoder.write_all(bytes)?;
    encoder.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that would yield a gigabyte, and counts the bytes read.
    struct Bomb<'a>(io::Take<io::Repeat>, &'a mut u64);

    impl Read for Bomb<'_> {
        fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
            let given = self.0.read(room)?;
            *self.1 += given as u64;
            Ok(given)
        }
    }

    #[test]
    fn no_more_is_decompressed_than_the_limit_and_one_byte() {
        let mut given = 0;
        let bomb = Bomb(io::repeat(0).take(1 << 30), &mut given);
        assert!(matches!(read_bounded(bomb, 100_000), Ok(None)));
        assert_eq!(given, 100_001);
    }

    #[test]
    fn every_zstd_frame_of_a_batch_is_read() {
        let frames = [[1; 100], [2; 100]].map(|part| Compression::Zstd.compress(&part).unwrap());
        let body = Compression::Zstd.decompress(&frames.concat(), 1000);
        assert_eq!(body, Ok([[1; 100], [2; 100]].concat()));
    }

    #[test]
    fn the_fast_zstd_level_finds_repeats_and_declares_its_size() {
        let rows: Vec<_> = (0..5000).map(|id| format!(r#"{{"id":{id},"state":"paid"}}"#)).collect();
        let body = rows.concat().into_bytes();

        let frame = Compression::Zstd.compress_at(Some(1), &body).unwrap();

        assert!(frame.len() < body.len() / 4);
        assert_eq!(small_zstd_size(&frame, usize::MAX), Some(body.len()));
        assert_eq!(Compression::Zstd.decompress(&frame, body.len()), Ok(body));
    }

    #[test]
    fn exactly_the_limit_is_allowed() {
        for codec in Compression::ALL {
            let compressed = codec.compress(&[7; 1000]).unwrap();
            assert_eq!(codec.decompress(&compressed, 1000), Ok(vec![7; 1000]));
            let error = BatchError::TooLarge { limit: 999 };
            assert_eq!(codec.decompress(&compressed, 999), Err(error));
        }
    }
}
