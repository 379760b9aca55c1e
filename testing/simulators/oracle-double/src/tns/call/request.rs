//! Decoding of client requests.

use std::io;

use crate::tns::call::binds::Binds;
use crate::tns::call::execution::Execution;
use crate::tns::call::piggyback;
use crate::tns::handshake::logon::Credentials;
use crate::tns::handshake::negotiation;
use crate::tns::wire::message::{self, FieldVersion};
use crate::tns::wire::reader::Field::Integer;
use crate::tns::wire::reader::{Reader, malformed};

const EXECUTE_AGAIN: u8 = 4;
const FETCH: u8 = 5;
const LOG_OFF: u8 = 9;
const COMMIT: u8 = 14;
const ROLL_BACK: u8 = 15;
const EXECUTE_AGAIN_AND_FETCH: u8 = 78;
const EXECUTE: u8 = 94;
const AUTHENTICATE: u8 = 115;
const ASK_CHALLENGE: u8 = 118;
const PING: u8 = 147;

pub(crate) enum Request {
    Protocol,
    DataTypes(FieldVersion),
    Challenge,
    /// `Protocol`, `DataTypes` and `Challenge` in one request.
    FastLogon(FieldVersion),
    Authenticate(Credentials),
    Execute(Execution),
    /// A ping, commit or rollback. These do nothing, because the double never writes data.
    Nothing,
    LogOff,
    /// A break marker that arrived after the call that it was meant to cancel had been answered.
    Break,
}

/// The connection state needed to decode a request.
pub(crate) struct Context<'a> {
    pub(crate) version: FieldVersion,
    /// Returns the binds of an open cursor.
    pub(crate) binds: &'a dyn Fn(u64) -> Option<Binds>,
}

impl Context<'_> {
    /// Reads a request. Also returns the cursors that its piggyback calls close.
    pub(crate) fn read(&self, input: &mut Reader) -> io::Result<(Request, Vec<u64>)> {
        let mut closed = Vec::new();
        loop {
            match input.byte()? {
                message::PIGGYBACK => closed.extend(piggyback::read(self.function(input)?, input)?),
                kind => return Ok((self.message(kind, input)?, closed)),
            }
        }
    }

    fn message(&self, kind: u8, input: &mut Reader) -> io::Result<Request> {
        match kind {
            message::PROTOCOL => negotiation::skip_protocol(input).map(|()| Request::Protocol),
            message::DATA_TYPES => negotiation::read_data_types(input).map(Request::DataTypes),
            message::FAST_LOGON => self.fast_logon(input).map(Request::FastLogon),
            message::FUNCTION => self.call(input),
            _ => Err(malformed(format!("message {kind} is not implemented"))),
        }
    }

    fn function(&self, input: &mut Reader) -> io::Result<u8> {
        let [function, _sequence] = input.array()?;
        input.skip_if(self.version >= FieldVersion::TOKENS, &[Integer]).map(|()| function)
    }

    fn call(&self, input: &mut Reader) -> io::Result<Request> {
        match self.function(input)? {
            ASK_CHALLENGE => Credentials::read(input).map(|_| Request::Challenge),
            AUTHENTICATE => Credentials::read(input).map(Request::Authenticate),
            EXECUTE => Execution::read(input, self.version).map(Request::Execute),
            EXECUTE_AGAIN => self.again(input, false).map(Request::Execute),
            EXECUTE_AGAIN_AND_FETCH => self.again(input, true).map(Request::Execute),
            FETCH => Execution::read_fetch(input).map(Request::Execute),
            COMMIT | ROLL_BACK | PING => Ok(Request::Nothing),
            LOG_OFF => Ok(Request::LogOff),
            function => Err(malformed(format!("function {function} is not implemented"))),
        }
    }

    fn again(&self, input: &mut Reader, fetches: bool) -> io::Result<Execution> {
        let cursor = input.integer()?;
        let binds = (self.binds)(cursor).ok_or_else(|| malformed("a cursor that is not open"))?;
        Execution::read_again(input, cursor, &binds, fetches)
    }

    fn fast_logon(&self, input: &mut Reader) -> io::Result<FieldVersion> {
        let [_version, _flags, _more_flags, _protocol] = input.array()?;
        negotiation::skip_protocol(input)?;
        // Skip the character sets that the client expects. The embedded call uses an older field
        // version.
        let [.., version, _data_types] = input.array::<7>()?;
        let offered = negotiation::read_data_types(input)?;
        let old = Self { version: FieldVersion(version), ..*self };
        match (input.byte()?, old.call(input)?) {
            (message::FUNCTION, Request::Challenge) => Ok(offered),
            _ => Err(malformed("a fast logon that asks for no challenge")),
        }
    }
}
