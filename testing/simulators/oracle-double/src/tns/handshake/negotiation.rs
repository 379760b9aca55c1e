//! The two exchanges before the logon, which negotiate character sets and capabilities.

use std::io;

use crate::tns::Profile;
use crate::tns::wire::message::{self, FieldVersion};
use crate::tns::wire::reader::{Reader, malformed};
use crate::tns::wire::writer::Writer;

pub(crate) const AL32UTF8: u16 = 873;
pub(crate) const AL16UTF16: u16 = 2000;
const PROTOCOL_VERSION: u8 = 6;
const BANNER: &[u8] = b"x86_64/Linux 2.4.xx\0";
/// Length of the block that describes the server's number representation. The block ends with the
/// national character set.
const LAYOUT_LENGTH: u16 = 11;

/// Indexes into the compile-time capabilities.
const FIELD_VERSION: usize = 7;
const FAILOVER: usize = 54;
const TAKES_FAILOVER_KEYS: u8 = 0x04;
/// An index into the runtime capabilities.
const STRINGS: usize = 6;
const STRINGS_OF_32K: u8 = 0x04;

/// Skips the client's protocol versions and its name, each terminated by a zero byte.
pub(crate) fn skip_protocol(input: &mut Reader) -> io::Result<()> {
    while input.byte()? != 0 {}
    while input.byte()? != 0 {}
    Ok(())
}

pub(crate) fn write_protocol(profile: Profile, out: &mut Writer) {
    out.byte(message::PROTOCOL).raw(&[PROTOCOL_VERSION, 0]).raw(BANNER);
    // Flags, and an empty list of conversions.
    out.raw(&AL32UTF8.to_le_bytes()).zeros(1).word(0);
    out.word(LAYOUT_LENGTH).zeros(usize::from(LAYOUT_LENGTH) - size_of::<u16>()).word(AL16UTF16);
    write_capabilities(profile, out);
}

fn write_capabilities(profile: Profile, out: &mut Writer) {
    let (mut compiled, mut running) = ([0; FAILOVER + 1], [0; STRINGS + 1]);
    compiled[FIELD_VERSION] = profile.field_version().0;
    compiled[FAILOVER] = if profile == Profile::V23 { TAKES_FAILOVER_KEYS } else { 0 };
    running[STRINGS] = STRINGS_OF_32K;
    out.string(&compiled).string(&running);
}

/// Reads the data types message. Returns the client's highest field version.
pub(crate) fn read_data_types(input: &mut Reader) -> io::Result<FieldVersion> {
    let _character_sets_and_flags = input.array::<5>()?;
    let (compiled, running) = (input.string()?, input.string()?);
    skip_time_zone(&running, input)?;
    skip_conversions(input)?;
    let version = compiled.get(FIELD_VERSION).ok_or_else(|| malformed("too few capabilities"))?;
    Ok(FieldVersion(*version))
}

/// Skips the time zone. The Node.js driver sends it in a fast logon, before it can know that this
/// server has no time zone.
fn skip_time_zone(running: &[u8], input: &mut Reader) -> io::Result<()> {
    const TIME_ZONE: usize = 1;
    const LENGTH: u64 = 11;
    input.raw(if running.get(TIME_ZONE) == Some(&1) { LENGTH } else { 0 }).map(drop)
}

/// Skips the list of types, each with an optional conversion type and its representation.
fn skip_conversions(input: &mut Reader) -> io::Result<()> {
    while input.word()? != 0 {
        if input.word()? != 0 {
            input.array::<4>()?;
        }
    }
    Ok(())
}

/// Writes an empty list of type conversions.
pub(crate) fn write_data_types(out: &mut Writer) {
    out.byte(message::DATA_TYPES).word(0);
}
