//! Property tests: encodings round-trip, and no input makes the double panic.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, mpsc};

use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::tns::call::session::Session;
use crate::tns::conversation::Conversation;
use crate::tns::datatype::number;
use crate::tns::double::Server;
use crate::tns::wire::link::Link;
use crate::tns::wire::packet::{CONNECT, Framing};
use crate::tns::wire::reader::Reader;
use crate::tns::wire::writer::Writer;
use crate::tns::{Backend, Column, ColumnType, ListenerConfig, Ora, Reply, Statements, Value};

/// Pattern for decimal text in the form of a bind value.
const NUMBER: &str = r"0|-?([1-9][0-9]{0,18}(\.[0-9]{0,18}[1-9])?|0\.0{0,80}[0-9]{0,37}[1-9]|[1-9][0-9]{0,37}0{0,80})";

fn time() -> impl Strategy<Value = DateTime> {
    let nanoseconds = prop_oneof![Just(0), 0..1_000_000_000];
    (-4712..9999_i16, 1..=12_i8, 1..=28_i8, 0..24_i8, 0..60_i8, 0..60_i8, nanoseconds)
        .prop_map(|(y, mo, d, h, mi, s, n)| DateTime::new(y, mo, d, h, mi, s, n).unwrap())
}

fn typed_value() -> impl Strategy<Value = (Value, ColumnType)> {
    use ColumnType as Type;
    let offset = (-720..=840).prop_map(|minutes| Offset::from_seconds(minutes * 60).unwrap());
    let duration = any::<i64>().prop_map(SignedDuration::from_nanos);
    prop_oneof![
        NUMBER.prop_map(|text| (Value::Number(text), Type::Number)),
        (".+", select(&[Type::Varchar, Type::NationalVarchar][..]))
            .prop_map(|(text, kind)| (Value::Text(text), kind)),
        vec(any::<u8>(), 1..9).prop_map(|bytes| (Value::Raw(bytes), Type::Raw)),
        time().prop_map(|at| (Value::Time(at), Type::Timestamp)),
        (time(), offset).prop_map(|(at, by)| (Value::Zoned(at, by), Type::TimestampTz)),
        any::<f32>().prop_map(|float| (Value::Float(float), Type::BinaryFloat)),
        any::<f64>().prop_map(|double| (Value::Double(double), Type::BinaryDouble)),
        any::<i32>().prop_map(|months| (Value::Months(months), Type::IntervalYearToMonth)),
        duration.prop_map(|duration| (Value::Duration(duration), Type::IntervalDayToSecond)),
    ]
}

/// Generates mostly zeros and ones, like real requests. Uniformly random bytes would fail at the
/// first integer.
fn noise() -> impl Strategy<Value = Vec<u8>> {
    vec(prop_oneof![12 => Just(0), 3 => Just(1), 1 => any::<u8>()], 0..90)
}

/// A backend that answers every statement with one row.
struct OneRow;

impl Backend for OneRow {
    fn open(&self, _: &str, _: &str) -> Result<Box<dyn Statements>, Ora> {
        Ok(Box::new(Self))
    }
}

impl Statements for OneRow {
    fn execute(&mut self, sql: &str, binds: &[Value]) -> Reply {
        let column = Column { name: sql.to_owned(), kind: ColumnType::Varchar };
        Reply::Rows(vec![column], Box::new([Ok(binds.to_vec())].into_iter()))
    }
}

/// Serves, on this thread, a client that is treated as logged on, sends `sent` and disconnects.
/// Returns the responses.
fn converse(sent: &[u8]) -> Vec<u8> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    client.write_all(sent).and_then(|()| client.shutdown(Shutdown::Write)).unwrap();
    let server = Server::new(ListenerConfig::default(), Arc::new(OneRow));
    let link = Link::new(listener.accept().unwrap().0, None, mpsc::channel().1).unwrap();
    if let Ok(Some(mut conversation)) = Conversation::begin(&server, link) {
        let version = server.listening.profile.field_version();
        conversation.session = Some(Session::new(Box::new(OneRow), version));
        let _ = conversation.hold();
    }
    let mut answers = Vec::new();
    let _ = client.read_to_end(&mut answers);
    answers
}

/// Returns a connect packet followed by a data packet for each request.
fn transcript(requests: &[Vec<u8>]) -> Vec<u8> {
    let (mut connect, descriptor) = (Writer::default(), b"(SID=ORCL)");
    connect.word(319).zeros(14).word(descriptor.len() as u16).word(28).raw(descriptor);
    let data =
        requests.iter().flat_map(|request| Framing::Accepted { unit: 512 }.data(request, false));
    Framing::Connecting.packet(CONNECT, 0, &connect.0).into_iter().chain(data).collect()
}

/// Returns three requests: a query with a bind, a re-execute and a fetch.
fn query() -> Vec<Vec<u8>> {
    let mut execute = Writer::default();
    execute.raw(&[3, 94, 0, 1, 0x20, 0, 1, 1, 1]).zeros(7).raw(&[1, 1, 1]).zeros(25).string(b"Q");
    execute.byte(1).zeros(12).byte(7).string(b"first");
    let again = [&[3, 4, 0, 1, 1, 1, 1, 0, 0, 7, 5], &b"again"[..]].concat();
    vec![execute.0, again, vec![3, 5, 0, 1, 1, 1, 9]]
}

fn says(answers: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(answers).contains(text)
}

#[test]
fn the_undamaged_transcript_is_valid() {
    let answers = converse(&transcript(&query()));
    assert!(says(&answers, "again") && says(&answers, "ORA-01403"));
}

#[test]
fn oversized_length_is_rejected_before_its_bytes_arrive() {
    let mut logon = Writer::default();
    logon.raw(&[3, 118, 0, 1, 1, 1]).zeros(5).byte(254).integer(u64::MAX);
    assert!(says(&converse(&transcript(&[logon.0])), "a request of more than"));
}

#[test]
fn number_encoding_matches_oracle_dump_output() {
    assert_eq!(number::encode("123.45").unwrap(), [194, 2, 24, 46]);
    assert_eq!(number::encode("-1.2345E+2").unwrap(), [61, 100, 78, 56, 102]);
    assert_eq!(number::encode(".01").unwrap(), [192, 2]);
    assert_eq!(["1e126", "1e-131", "", "1.2.3"].map(number::encode), [None, None, None, None]);
}

proptest! {
    #![proptest_config(highwater_testkit::config(500))]

    #[test]
    fn values_round_trip((value, kind) in typed_value()) {
        prop_assert_eq!(Value::decode(&value.encode(kind).unwrap(), kind), Some(value));
    }

    #[test]
    fn fields_round_trip(bits: u64, shift in 0..64, length in prop_oneof![0..300_usize, 32_760..32_770_usize]) {
        let bytes: Vec<u8> = (0..length).map(|at| at as u8).collect();
        let mut out = Writer::default();
        out.integer(bits >> shift).string(&bytes).counted(&bytes);
        let mut rest = &out.0[..];
        let mut input = Reader::new(&mut rest);
        prop_assert_eq!((input.integer()?, input.string()?, input.counted()?), (bits >> shift, bytes.clone(), bytes));
        prop_assert!(rest.is_empty());
    }

    #[test]
    fn decoding_arbitrary_values_never_panics(bytes in vec(any::<u8>(), 0..15), (value, kind) in typed_value(), at: usize, byte in prop_oneof![Just(0), Just(u8::MAX), any::<u8>()]) {
        Value::decode(&bytes, kind);
        let mut damaged = value.encode(kind).unwrap();
        let at = at % damaged.len();
        damaged[at] = byte;
        Value::decode(&damaged, kind);
    }

    #[test]
    fn arbitrary_requests_never_panic(kind in select(&[1, 2, 3, 3, 3, 17, 34][..]), function in select(&[4, 5, 78, 94, 105, 115, 118, 135, 152, 154][..]), rest in noise()) {
        converse(&transcript(&[query().remove(0), [vec![kind, function], rest].concat()]));
    }

    #[test]
    fn corrupted_transcripts_never_panic(damage in vec(any::<(usize, u8)>(), 1..4)) {
        let mut sent = transcript(&query());
        let length = sent.len();
        damage.into_iter().for_each(|(at, byte)| sent[at % length] = byte);
        converse(&sent);
    }
}
