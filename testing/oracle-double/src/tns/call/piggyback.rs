//! Calls that ride in front of another and get no answer.

use std::io;

use crate::tns::wire::reader::Field::{Byte, Counted, Integer, Pointer};
use crate::tns::wire::reader::{Reader, malformed};

const CLOSE_CURSORS: u8 = 105;
const SET_TRACING: u8 = 135;
const SET_SCHEMA: u8 = 152;
const SET_KEYS: u8 = 154;

/// Reads one; returns the cursors that it closes, for nothing else matters to the double.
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

/// Client identifier, module, action and the like: nine lengths, then what they announce.
fn skip_tracing(input: &mut Reader) -> io::Result<()> {
    const ATTRIBUTES: u64 = 9;
    input.skip(&[Byte, Pointer])?;
    let lengths = input.list(ATTRIBUTES, Reader::pointer)?;
    lengths.into_iter().try_for_each(|length| input.announced(length).map(drop))
}

/// A namespace, and keys with a value and flags each.
fn skip_keys(input: &mut Reader) -> io::Result<()> {
    let (namespace, keys) = (input.pointer()?, input.pointer()?);
    input.skip(&[Integer, Byte])?;
    input.announced(namespace)?;
    input.list(keys, |input| input.skip(&[Counted, Counted, Integer])).map(drop)
}
