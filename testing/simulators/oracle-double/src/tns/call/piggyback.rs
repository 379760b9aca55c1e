//! Piggyback calls, which precede another call and get no response.

use std::io;

use crate::tns::wire::reader::Field::{Byte, Counted, Integer, Pointer};
use crate::tns::wire::reader::{Reader, malformed};

const CLOSE_CURSORS: u8 = 105;
const SET_TRACING: u8 = 135;
const SET_SCHEMA: u8 = 152;
const SET_KEYS: u8 = 154;

/// Reads a piggyback call. Returns the cursors that it closes and ignores everything else.
pub(crate) fn read(function: u8, input: &mut Reader) -> io::Result<Vec<u64>> {
    match function {
        CLOSE_CURSORS => return input.pointer().and_then(|n| input.list(n, Reader::integer)),
        SET_TRACING => skip_tracing(input)?,
        SET_SCHEMA => input.skip(&[Byte, Counted])?,
        SET_KEYS => skip_keys(input)?,
        _ => return Err(malformed(format!("piggyback {function} is not implemented"))),
    }
    Ok(Vec::new())
}

/// Skips the client identifier, module, action and similar attributes: nine lengths followed by the
/// values.
fn skip_tracing(input: &mut Reader) -> io::Result<()> {
    const ATTRIBUTES: u64 = 9;
    input.skip(&[Byte, Pointer])?;
    let lengths = input.list(ATTRIBUTES, Reader::pointer)?;
    lengths.into_iter().try_for_each(|length| input.announced(length).map(drop))
}

/// Skips a namespace and a list of keys, each with a value and flags.
fn skip_keys(input: &mut Reader) -> io::Result<()> {
    let (namespace, keys) = (input.pointer()?, input.pointer()?);
    input.skip(&[Integer, Byte])?;
    input.announced(namespace)?;
    input.list(keys, |input| input.skip(&[Counted, Counted, Integer])).map(drop)
}
