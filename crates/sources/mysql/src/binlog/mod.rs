//! Decodes the binary log. No I/O. Uses `offset`.
//!
//! `event` turns packets into verified events, and `transaction` groups them. `statement` finds the
//! tables that SQL text affects. `table_map` and `rows` split row events, and `value`, `json` and
//! `charset` turn the fields into text.

pub(crate) mod charset;
pub(crate) mod event;
pub(crate) mod json;
pub(crate) mod rows;
pub(crate) mod statement;
pub(crate) mod table_map;
pub(crate) mod transaction;
pub(crate) mod value;

use std::io::Read;

use highwater_database::mysql::reader::{Malformed, Parsed, Reader};

/// Inflates MariaDB's compressed form: a header byte, the plain length, and deflate data.
fn inflate(bytes: &[u8]) -> Parsed<Vec<u8>> {
    const NO_WRAPPER: u8 = 8;
    let mut reader = Reader(bytes);
    let header = reader.byte()?;
    // The header's low three bits give the size of the length. Its high four bits are 8 for zlib.
    let length = reader.be(usize::from(header & 7))?;
    let decoder: Box<dyn Read> = match header & NO_WRAPPER {
        0 => Box::new(flate2::bufread::ZlibDecoder::new(reader.0)),
        _ => Box::new(flate2::bufread::DeflateDecoder::new(reader.0)),
    };
    let mut plain = Vec::new();
    match decoder.take(length + 1).read_to_end(&mut plain) {
        Ok(read) if read as u64 == length && header >> 4 == 8 => Ok(plain),
        _ => Err(Malformed("its compressed data is damaged")),
    }
}
